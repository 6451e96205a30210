//! The ACL of a request or transaction, which is decoded only if it differs from the previous one.

use std::borrow::Cow;

use super::jute::{Put, Reader, Record, Result};
use super::proto::Acl;

/// `world:anyone` with all permissions.
const OPEN: &[u8] = b"\0\0\0\x01\0\0\0\x1f\0\0\0\x05world\0\0\0\x06anyone";

/// An encoded list of ACL entries, which is known to be complete.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EncodedAcl<'a>(Cow<'a, [u8]>);

impl<'a> EncodedAcl<'a> {
    #[inline]
    pub(crate) fn read(r: &mut Reader<'a>) -> Result<Self> {
        let from = r.rest();
        for _ in 0..r.count()?.unwrap_or(0) {
            let (_perms, _scheme, _id) = (r.i32()?, r.buffer()?, r.buffer()?);
        }
        Ok(Self(from[..from.len() - r.rest().len()].into()))
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.0
    }

    pub(crate) fn is_open(&self) -> bool {
        *self.0 == *OPEN
    }

    pub fn list(&self) -> Vec<Acl> {
        Vec::from_bytes(&self.0).expect("`EncodedAcl::read` has found every field")
    }
}

impl Default for EncodedAcl<'_> {
    fn default() -> Self {
        Self::from([])
    }
}

impl<T: AsRef<[Acl]>> From<T> for EncodedAcl<'_> {
    fn from(list: T) -> Self {
        let mut bytes = Vec::new();
        bytes.put_count(list.as_ref().len());
        list.as_ref().iter().for_each(|entry| entry.write(&mut bytes));
        Self(bytes.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::perms;

    #[test]
    fn only_the_open_list_is_open() {
        assert!(EncodedAcl::from(Acl::open_unsafe()).is_open());
        assert!(!EncodedAcl::from(Acl::world(perms::READ)).is_open());
    }

    #[test]
    fn a_list_ends_with_its_last_entry() {
        let list = [Acl::open_unsafe(), Acl::world(perms::READ)].concat();
        let bytes = [list.to_bytes(), vec![7]].concat();
        let mut reader = Reader::new(&bytes);
        assert_eq!(EncodedAcl::read(&mut reader).map(|acl| acl.list()), Ok(list));
        assert_eq!(reader.rest(), [7]);
        assert!(EncodedAcl::read(&mut Reader::new(&bytes[..bytes.len() - 2])).is_err());
    }
}
