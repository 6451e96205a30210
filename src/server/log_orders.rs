//! The form in which the replica's orders travel to the log thread.
//!
//! Small transactions are copied into one buffer. Sharing each would move its cache lines and its
//! reference count between two cores, and the commit thread would wait for every one of them.

use crate::replica::LogOrder;
use crate::storage::state::ensemble_id::StoredEnsemble;
use crate::storage::{LogCommand, MemberState};
use crate::wire::session_key::SessionKey;
use crate::wire::{Put, Reader};

/// A larger transaction is shared instead of copied.
const COPIED_MAX: usize = 2048;
/// The zxid and the length that precede a copied transaction.
const PREFIX: usize = 12;

/// One or more [`LogOrder`]s.
#[derive(Debug)]
pub enum Packed<T = LogOrder> {
    Appends(Appends),
    MemberState(Box<MemberState>),
    EnsembleId(StoredEnsemble),
    SessionKey(Box<SessionKey>),
    Other(T),
}

/// Consecutive [`LogCommand::Append`]s.
#[derive(Debug)]
pub struct Appends(Vec<u8>);

impl Appends {
    /// The zxid and the bytes of each transaction.
    pub fn iter<'a>(&'a self) -> impl Iterator<Item = (i64, &'a [u8])> {
        let mut reader = Reader::new(&self.0);
        let read = |reader: &mut Reader<'a>| Some((reader.i64().ok()?, reader.buffer().ok()??));
        std::iter::from_fn(move || {
            (!reader.is_empty()).then(|| read(&mut reader).expect("`pack` writes whole entries"))
        })
    }
}

/// Empties `orders`, and returns them in the same order.
pub fn pack(orders: Vec<LogOrder>) -> Vec<Packed> {
    let (mut packed, mut orders) = (Vec::new(), orders.into_iter());
    loop {
        let run = orders.as_slice().iter().map_while(small_append);
        let len = run.clone().map(|(_, txn)| PREFIX + txn.len()).sum();
        if len > 0 {
            let (mut bytes, mut count) = (Vec::with_capacity(len), 0);
            for (zxid, txn) in run {
                bytes.put_i64(zxid);
                bytes.put_buffer(Some(txn));
                count += 1;
            }
            packed.push(Packed::Appends(Appends(bytes)));
            orders.by_ref().take(count).for_each(drop);
        }
        match orders.next() {
            Some(order) => packed.push(Packed::Other(order)),
            None => return packed,
        }
    }
}

fn small_append(order: &LogOrder) -> Option<(i64, &[u8])> {
    match order {
        LogOrder::Do(LogCommand::Append { zxid, txn }) if txn.len() <= COPIED_MAX => {
            Some((*zxid, txn))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every sequence of up to five orders of four kinds.
    #[test]
    fn packing_keeps_every_order_and_their_sequence() {
        let append =
            |zxid: i64, txn: &[u8]| LogOrder::Do(LogCommand::Append { zxid, txn: txn.into() });
        for (len, kinds) in (0..=5).flat_map(|len| (0..1 << (2 * len)).map(move |k| (len, k))) {
            let order = |i: i64| match kinds >> (2 * i) & 3 {
                0 => append(i, &[i as u8]),
                1 => append(i, &[i as u8; COPIED_MAX]),
                2 => append(i, &[i as u8; COPIED_MAX + 1]),
                _ => LogOrder::Do(LogCommand::Flush(i as u64)),
            };
            let orders: Vec<_> = (0..len).map(order).collect();
            let expected = format!("{orders:?}");
            let unpacked = pack(orders).into_iter().flat_map(|packed| match packed {
                Packed::Appends(run) => run.iter().map(|(zxid, txn)| append(zxid, txn)).collect(),
                Packed::MemberState(_) | Packed::EnsembleId(_) | Packed::SessionKey(_) => {
                    unreachable!()
                }
                Packed::Other(order) => {
                    assert!(small_append(&order).is_none());
                    vec![order]
                }
            });
            assert_eq!(format!("{:?}", Vec::from_iter(unpacked)), expected);
        }
    }
}
