//! The client identities of a forwarded request.

use std::borrow::Cow;
use std::sync::Arc;

use super::jute::{Reader, Record, Result, text};
use super::proto::Id;

/// An encoded list of identities, which is known to be complete.
#[derive(Debug, Clone, Copy)]
pub struct AuthInfo<'a> {
    /// `None` for a null list.
    count: Option<usize>,
    entries: &'a [u8],
}

impl<'a> AuthInfo<'a> {
    #[inline(always)]
    pub(super) fn read(reader: &mut Reader<'a>) -> Result<Self> {
        let count = reader.count()?;
        let rest = reader.rest();
        for _ in 0..count.unwrap_or(0) {
            let (_scheme, _id) = (reader.buffer()?, reader.buffer()?);
        }
        Ok(Self { count, entries: &rest[..rest.len() - reader.rest().len()] })
    }

    #[inline]
    pub(super) fn to_list(self) -> Option<Vec<Id>> {
        let mut reader = Reader::new(self.entries);
        self.count.map(|count| (0..count).map(|_| Id::read(&mut reader).expect(COMPLETE)).collect())
    }

    /// Replaces `ids` with this list. It reuses their memory if nothing else refers to it.
    pub(crate) fn decode_into(self, ids: &mut Arc<[Id]>) {
        let Some(ids) = Arc::get_mut(ids).filter(|ids| Some(ids.len()) == self.count) else {
            *ids = self.to_list().unwrap_or_default().into();
            return;
        };
        let mut reader = Reader::new(self.entries);
        for id in ids {
            overwrite(&mut id.scheme, &mut reader);
            overwrite(&mut id.id, &mut reader);
        }
    }
}

const COMPLETE: &str = "`AuthInfo::read` has found every field";

/// Most fields equal those of the previous request, and then need no validation and no copy.
fn overwrite(old: &mut Cow<'_, str>, reader: &mut Reader<'_>) {
    let new = reader.buffer().expect(COMPLETE).unwrap_or_default();
    if new != old.as_bytes() {
        text(new).as_ref().clone_into(old.to_mut());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reused_list_has_no_identity_of_the_previous_client() {
        let (admin, user) = (Id::new("digest", "super:hash"), Id::new("ip", "10.0.0.1"));
        let lists = [vec![], vec![Id::default()], vec![user.clone()], vec![user, admin]];
        for previous in &lists {
            for next in lists.iter().cloned().map(Some).chain([None]) {
                let bytes = next.to_bytes();
                let authinfo = AuthInfo::read(&mut Reader::new(&bytes)).unwrap();
                assert_eq!(authinfo.to_list(), next);
                let mut ids = previous.clone().into();
                authinfo.decode_into(&mut ids);
                assert_eq!(*ids, *next.unwrap_or_default());
            }
        }
    }

    #[test]
    fn a_list_that_is_still_in_use_is_not_overwritten() {
        let (first, second) = (Id::new("ip", "10.0.0.1"), Id::new("ip", "10.0.0.2"));
        let in_use: Arc<[Id]> = [first.clone()].into();
        let mut ids = Arc::clone(&in_use);
        let bytes = vec![second.clone()].to_bytes();
        AuthInfo::read(&mut Reader::new(&bytes)).unwrap().decode_into(&mut ids);
        assert_eq!((&*in_use, &*ids), (&[first][..], &[second][..]));
    }
}
