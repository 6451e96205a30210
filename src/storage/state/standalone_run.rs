//! The file `standaloneAfter`: the zxid at which a member was last started as a standalone server.
//! When it rejoins, its log from there on shows whether clients have written. If they have, or the
//! log cannot tell, the member has served alone. Only the alert `Writes discarded` and its
//! set-aside files depend on this.

use std::path::PathBuf;

use crate::storage::disk::Disk;
use crate::storage::error::Result;
use crate::storage::layout::{self, Layout};
use crate::storage::log_reader::LogCursor;
use crate::storage::state_file::{self, Durability};
use crate::wire::{Reader, Record as _, TxnHeader, code};

const FILE_NAME: &str = "standaloneAfter";

/// What a server logs although no client changes a znode.
const WITHOUT_CLIENT_WRITE: [i32; 4] =
    [code::CREATE_SESSION, code::CLOSE_SESSION, code::DELETE_CONTAINER, code::ERROR];

fn path(layout: &Layout) -> PathBuf {
    layout.snap_dir().join(FILE_NAME)
}

fn to_text(zxid: i64) -> String {
    format!("{zxid:016x}\n")
}

/// Records the start of a standalone run. Call only if the member has not served alone before.
pub(in crate::storage) fn record_start(disk: &dyn Disk, layout: &Layout, last_zxid: i64) {
    let path = path(layout);
    let text = to_text(last_zxid);
    if let Err(e) = state_file::write(disk, &path, text.as_bytes(), Durability::Unsynced) {
        log::warn!("Failed to write {}: {e}", path.display());
    }
}

/// Call before the history is truncated or replaced.
pub(super) fn forget(disk: &dyn Disk, layout: &Layout) -> Result<()> {
    layout::remove_if_present(disk, &path(layout))
}

/// Whether the log proves that no client has written between the recorded start and `last_zxid`.
pub(in crate::storage) fn has_only_read(disk: &dyn Disk, layout: &Layout, last_zxid: i64) -> bool {
    recorded_start(disk, layout).and_then(|start| last_before_write(disk, layout, start))
        == Some(last_zxid)
}

fn recorded_start(disk: &dyn Disk, layout: &Layout) -> Option<i64> {
    let text = String::from_utf8(layout::read_if_present(disk, &path(layout)).ok()??).ok()?;
    i64::from_str_radix(text.trim_end(), 16).ok().filter(|zxid| to_text(*zxid) == text)
}

/// The last zxid from `start` on that precedes any write or gap; `None` if a log is unreadable.
fn last_before_write(disk: &dyn Disk, layout: &Layout, start: i64) -> Option<i64> {
    let mut cursor = LogCursor::after(disk, &layout.log_dir(), Some(start)).ok()?;
    let mut last = start;
    while cursor.advance(disk).ok()? && cursor.gap().is_none() {
        let header = TxnHeader::read(&mut Reader::new(cursor.record().bytes)).ok()?;
        if !WITHOUT_CLIENT_WRITE.contains(&header.op) {
            break;
        }
        last = header.zxid;
    }
    Some(last)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::mem_disk::{Fault, MemDisk};

    #[test]
    fn a_run_whose_start_could_not_be_recorded_may_have_had_writes() {
        for is_recorded in [true, false] {
            let (disk, layout) = (MemDisk::new(), Layout::new("/data", None));
            disk.create_dir_all(&layout.snap_dir()).unwrap();
            if !is_recorded {
                disk.fail(1, Fault::NoSpace);
            }
            record_start(&disk, &layout, 0);
            assert_eq!(has_only_read(&disk, &layout, 0), is_recorded);
        }
    }
}
