//! Trees without values, for commands that verify data beside a running server.
//!
//! Each value is replaced with a *stand-in* of eight bytes: its length, and four bytes that give
//! the znode the same CRC. All digests are therefore those of the real tree. Data lengths and quota
//! usage are not, and writing a snapshot of such a tree panics.

use super::digest::{content_crc, is_exempt};

const LEN: usize = 8;
const CRC_POLYNOMIAL: u32 = 0xedb8_8320;

/// The values that a tree keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Values {
    All,
    None,
    /// Those of this znode, its ancestors and its descendants.
    Around(&'static str),
}

impl Values {
    fn keeps(&self, path: &str) -> bool {
        match self {
            Self::All => true,
            Self::Around(top) if is_within(path, top) || is_within(top, path) => true,
            // Startup reads `/zookeeper`, and a stand-in is valid for one encoding of its path.
            _ => is_exempt(path) || !path.is_ascii(),
        }
    }

    /// What to store for `data`: itself, or a stand-in, which is written to `buffer`.
    #[inline]
    pub(super) fn stored<'a>(
        &self,
        path: &str,
        data: Option<&'a [u8]>,
        buffer: &'a mut [u8; LEN],
    ) -> Option<&'a [u8]> {
        let value = data?;
        if self.keeps(path) || value.len() < LEN {
            return data;
        }
        let len = (value.len() as u32).to_le_bytes();
        let patch = rewind(!content_crc(path, data)) ^ !content_crc(path, Some(&len));
        buffer[..4].copy_from_slice(&len);
        buffer[4..].copy_from_slice(&patch.to_le_bytes());
        Some(buffer)
    }

    /// The length of the value for which `stored` is stored.
    pub(super) fn real_len(&self, path: &str, stored: &[u8]) -> usize {
        match *stored {
            [a, b, c, d, _, _, _, _] if !self.keeps(path) => {
                u32::from_le_bytes([a, b, c, d]) as usize
            }
            _ => stored.len(),
        }
    }
}

fn is_within(path: &str, top: &str) -> bool {
    let below = path.strip_prefix(top.trim_end_matches('/'));
    below.is_some_and(|below| below.is_empty() || below.starts_with('/'))
}

/// The CRC register that four zero bytes turn into this one.
fn rewind(register: u32) -> u32 {
    (0..32).fold(register, |r, _| if r >> 31 == 1 { (r ^ CRC_POLYNOMIAL) << 1 | 1 } else { r << 1 })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree::{DataTree, TreeBuilder, TreeOptions};
    use crate::wire::txn::{CreateTxn, SetDataTxn};
    use crate::wire::{Acl, Txn, TxnHeader};

    const PATHS: [&str; 8] =
        ["", "/a", "/a/b", "/a/bb", "/é", "/a/b/c", "/zookeeper", "/zookeeper/config"];

    /// Loads and changes a tree. Also returns its digest and real size after each step.
    fn replayed(values: Values) -> (DataTree, Vec<(i64, usize)>) {
        let mut builder = TreeBuilder::new(TreeOptions { values, ..TreeOptions::default() });
        for path in PATHS {
            builder.add_node(path, Some(&[7; 2000]), -1, &Default::default()).unwrap();
        }
        let mut tree = builder.finish(0, None).unwrap();
        let mut sums = vec![(tree.digest(), tree.memory_bytes_with_values())];
        for len in [None, Some(0), Some(7), Some(8), Some(9), Some(5000)] {
            for parent in PATHS {
                let data = || len.map(|len| vec![len as u8; len].into());
                let path = format!("{parent}/new");
                let create = CreateTxn {
                    path: path.clone().into(),
                    data: data(),
                    acl: Acl::open_unsafe().into(),
                    ephemeral: false,
                    parent_cversion: -1,
                };
                let set = SetDataTxn { path: parent.into(), data: data(), version: 1 };
                for txn in [Txn::Create(create), Txn::SetData(set), Txn::Delete(path.into())] {
                    let zxid = tree.last_zxid() + 1;
                    let header = TxnHeader { client_id: 1, cxid: 1, zxid, time: 1, op: txn.op() };
                    assert_eq!(tree.apply(&header, &txn, &mut |_| {}).err, 0);
                    sums.push((tree.digest(), tree.memory_bytes_with_values()));
                }
            }
        }
        (tree, sums)
    }

    #[test]
    fn only_the_values_differ_from_the_real_tree() {
        let rows: [(Values, &[&str]); 3] = [
            (Values::None, &["", "/a", "/a/b", "/a/bb", "/a/b/c", "/zookeeper"]),
            (Values::Around("/a/b"), &["/a/bb", "/zookeeper"]),
            (Values::Around("/"), &[]),
        ];
        for (values, replaced) in rows {
            let (tree, sums) = replayed(values);
            let (real, real_sums) = replayed(Values::All);
            assert_eq!(sums, real_sums);
            assert_eq!(tree.memory_bytes_with_values(), real.memory_bytes());
            assert!(real.freeze().has_data() && !tree.freeze().has_data());
            for path in PATHS {
                let len = tree.node(tree.lookup(path).unwrap()).data_len();
                assert_eq!(len, if replaced.contains(&path) { LEN } else { 5000 }, "{path}");
            }
        }
    }
}
