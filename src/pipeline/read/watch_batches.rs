//! Splits a large setWatches into smaller ones, as the Java client does at 128 KB. Each path is
//! checked against the client's zxid on its own, so no change is missed between two batches.

use crate::wire::jute::Result as Decoded;
use crate::wire::{Put, Reader, code};

/// The number of lists of paths in a request.
pub(super) fn list_count(op: i32) -> usize {
    if op == code::SET_WATCHES2 { 5 } else { 3 }
}

/// The paths of a setWatches request that have not been handled yet.
#[derive(Debug)]
pub(crate) struct WatchBatches {
    body: Box<[u8]>,
    /// The number of remaining paths in each list, and the offset of the first.
    lists: Vec<(usize, usize)>,
}

impl WatchBatches {
    /// Fails if the body cannot be decoded, in which case no watch may be set.
    pub fn new(op: i32, body: &[u8]) -> Decoded<Self> {
        let mut r = Reader::new(body);
        r.i64()?;
        let mut lists = Vec::new();
        for _ in 0..list_count(op) {
            let count = r.count()?.unwrap_or(0);
            lists.push((count, body.len() - r.rest().len()));
            (0..count).try_for_each(|_| r.buffer().map(drop))?;
        }
        Ok(Self { body: body.into(), lists })
    }

    pub fn is_empty(&self) -> bool {
        self.lists.iter().all(|(count, _)| *count == 0)
    }

    /// Removes up to `paths` paths, and returns the body of a request for them.
    pub fn take(&mut self, mut paths: usize) -> Vec<u8> {
        let mut batch = self.body[..size_of::<i64>()].to_vec();
        for (left, start) in &mut self.lists {
            let mut r = Reader::new(&self.body[*start..]);
            let count = (0..paths.min(*left)).take_while(|_| r.buffer().is_ok()).count();
            let end = self.body.len() - r.rest().len();
            batch.put_count(count);
            batch.extend_from_slice(&self.body[*start..end]);
            (*left, *start, paths) = (*left - count, end, paths - count);
        }
        batch
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::Record;
    use crate::wire::proto::SetWatches2;

    fn request() -> SetWatches2 {
        let paths = |name: &str, count| (0..count).map(|i| format!("/{name}{i}")).collect();
        SetWatches2 {
            relative_zxid: 77,
            data: paths("d", 5),
            exist: paths("e", 0),
            child: paths("c", 3),
            persistent: paths("p", 1),
            persistent_recursive: paths("r", 4),
        }
    }

    #[test]
    fn the_batches_add_up_to_the_request() {
        for size in [1, 2, 5, 13, usize::MAX] {
            let mut batches = WatchBatches::new(code::SET_WATCHES2, &request().to_bytes()).unwrap();
            let (mut sum, mut count) = (SetWatches2::default(), 0);
            while !batches.is_empty() {
                let batch = SetWatches2::from_bytes(&batches.take(size)).unwrap();
                sum.relative_zxid = batch.relative_zxid;
                sum.data.extend(batch.data);
                sum.exist.extend(batch.exist);
                sum.child.extend(batch.child);
                sum.persistent.extend(batch.persistent);
                sum.persistent_recursive.extend(batch.persistent_recursive);
                count += 1;
            }
            assert_eq!((sum, count), (request(), 13_usize.div_ceil(size)));
        }
    }

    #[test]
    fn a_truncated_request_is_rejected() {
        let body = request().to_bytes();
        for len in 0..body.len() {
            assert!(WatchBatches::new(code::SET_WATCHES2, &body[..len]).is_err(), "{len}");
        }
    }
}
