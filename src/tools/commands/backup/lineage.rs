//! Tells an ensemble that has replaced the one in a backup from an unrelated one.
//!
//! The ID cannot: a restore on new hosts, a move and the loss of the ID files all change it. But
//! each of them keeps the server lines or the znodes. In doubt, the backup continues.

use crate::storage::RealDisk;
use crate::tools::operations::backups::error::Result;
use crate::tools::operations::backups::manifest::Generation;
use crate::tools::operations::backups::store::{Store, load_options};
use crate::tools::remote::Response;
use crate::tree::Values;
use crate::wire::parse_zxid;

/// The earliest transaction that has left a trace on a server.
#[derive(Clone, Copy)]
pub(super) struct Origin {
    zxid: i64,
    /// The ctime of its oldest znode; `None` if it has no znodes.
    time: Option<i64>,
}

impl Origin {
    /// Reads a response to the `transactions` command without `after`.
    pub fn of(response: &Response) -> Option<Self> {
        let zxid = response.header("oldest_czxid").or(response.header("last_zxid"))?;
        let time = response.header("oldest_ctime").and_then(|text| text.parse().ok());
        Some(Self { zxid: parse_zxid(zxid)?, time })
    }

    /// Whether the backup has passed this zxid, but none of its histories has the znode.
    pub fn is_foreign_to(self, store: &Store) -> bool {
        let has_passed = |generation: &&Generation| generation.last_zxid >= self.zxid;
        let mut witnesses = store.manifest.runs().filter_map(|run| run.iter().find(has_passed));
        store.manifest.generations.last().filter(has_passed).is_some()
            && witnesses.all(|generation| matches!(self.is_in(store, generation), Ok(false)))
    }

    fn is_in(self, store: &Store, generation: &Generation) -> Result<bool> {
        let Some(time) = self.time else { return Ok(false) };
        store.check_all(generation)?;
        if self.zxid > generation.snapshot.zxid() {
            let history = store.history(generation, generation.logs.len());
            return Ok(history.time_at(&RealDisk, self.zxid) == Some(time));
        }
        let state =
            store.history(generation, 0).state_at(&RealDisk, None, load_options(Values::None))?;
        let tree = state.replay.tree.freeze();
        let mut walk = tree.walk();
        while let Some(node) = walk.next_node() {
            if (node.stat.czxid, node.stat.ctime) == (self.zxid, time) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
