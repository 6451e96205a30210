//! Decodes the client identities of forwarded requests into reused lists. Reuse has no effect on
//! any result.

use std::borrow::Cow;
use std::cell::RefCell;

use super::jute::{Reader, Result, text};
use super::proto::Id;

const SPARE_LISTS: usize = 256;
/// A list with more identities, or with a longer one, is not kept.
const MAX_IDS: usize = 4;
const MAX_ID_BYTES: usize = 128;

thread_local! {
    static SPARE: RefCell<Vec<Vec<Id>>> = const { RefCell::new(Vec::new()) };
}

#[inline]
pub(super) fn read(reader: &mut Reader<'_>) -> Result<Option<Vec<Id>>> {
    reader.count()?.map(|count| read_ids(reader, count)).transpose()
}

fn read_ids(reader: &mut Reader<'_>, count: usize) -> Result<Vec<Id>> {
    let mut ids = SPARE.with_borrow_mut(Vec::pop).unwrap_or_default();
    ids.truncate(count);
    for index in 0..count {
        if index == ids.len() {
            ids.push(Id::default());
        }
        overwrite(&mut ids[index].scheme, reader)?;
        overwrite(&mut ids[index].id, reader)?;
    }
    Ok(ids)
}

/// Most requests have the identities of an earlier one, which need no validation and no copy.
fn overwrite(old: &mut Cow<'_, str>, reader: &mut Reader<'_>) -> Result<()> {
    let new = reader.buffer()?.unwrap_or_default();
    if new != old.as_bytes() {
        text(new).as_ref().clone_into(old.to_mut());
    }
    Ok(())
}

pub(crate) fn recycle(ids: Vec<Id>) {
    let is_short = |id: &Id| id.scheme.len() + id.id.len() <= MAX_ID_BYTES;
    SPARE.with_borrow_mut(|spare| {
        if spare.len() < SPARE_LISTS && ids.len() <= MAX_IDS && ids.iter().all(is_short) {
            spare.push(ids);
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::Record;

    #[test]
    fn a_reused_list_has_no_identity_of_the_previous_client() {
        let (admin, user) = (Id::new("digest", "super:hash"), Id::new("ip", "10.0.0.1"));
        let lists = [vec![], vec![Id::default()], vec![user.clone()], vec![user, admin]];
        for previous in &lists {
            for next in lists.iter().cloned().map(Some).chain([None]) {
                recycle(previous.clone());
                assert_eq!(read(&mut Reader::new(&next.to_bytes())), Ok(next));
            }
        }
    }
}
