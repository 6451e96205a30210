//! The `ensembleId` file: the ensemble that this data belongs to. The format is in `FORMATS.md`.
//!
//! A member without the file is accepted by its peers, so its loss is not damage.

use crate::storage::disk::{self, Disk};
use crate::storage::error::{Result, StorageError};
use crate::storage::layout::{self, Layout};
use crate::storage::state_file::{self, Durability};
use crate::wire::identity::Ensemble;

pub(crate) const FILE_NAME: &str = "ensembleId";
/// The line is padded, so that it can be overwritten within one sector.
const LINE_LEN: usize = 127;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoredEnsemble {
    pub(crate) ensemble: Ensemble,
    pub(crate) location: Location,
}

/// The server lines with which an ID was stored. If a start finds others, the server has moved.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Location {
    /// Of the IDs and election addresses of this server and the voters.
    pub checksum: u32,
    /// The zxid of the reconfiguration that has set those lines; 0 if the operator has. A later
    /// reconfiguration can explain other lines at startup. Once the server has moved, this is
    /// `i64::MAX`, so that none does.
    pub reconfig: i64,
}

impl StoredEnsemble {
    pub fn load(disk: &dyn Disk, layout: &Layout) -> Option<Self> {
        let path = layout.snap_dir().join(FILE_NAME);
        let read = layout::read_if_present(disk, &path).transpose()?;
        let stored = read.ok().and_then(|bytes| Self::parse(&bytes));
        if stored.is_none() {
            log::warn!("Ignoring unreadable {}: the leader will send the ID again", path.display());
        }
        stored
    }

    /// Writes the file. A new or newly committed ID is synced: a proposal is acknowledged as
    /// durable, and a disk that had forgotten the commit could vote in another ensemble. A change
    /// of only the location is not synced, since the next leader repeats it.
    pub fn save(&self, disk: &dyn Disk, layout: &Layout) -> Result<()> {
        let path = layout.snap_dir().join(FILE_NAME);
        let saved = disk::read_all(disk, &path).ok().and_then(|bytes| Self::parse(&bytes));
        let durability = Durability::synced_if(saved.is_none_or(|it| it.ensemble != self.ensemble));
        layout::recreating(disk, &layout.snap_dir(), || {
            state_file::write(disk, &path, self.text().as_bytes(), durability)
                .map_err(StorageError::io("writing", &path))
        })
    }

    fn text(&self) -> String {
        let body =
            format!("{} {} {}", self.ensemble, self.location.checksum, self.location.reconfig);
        let line = format!("{body} {}", crc32fast::hash(body.as_bytes()));
        format!("{line:LINE_LEN$}\n")
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        let (body, crc) = str::from_utf8(bytes).ok()?.trim_end().rsplit_once(' ')?;
        if crc.parse() != Ok(crc32fast::hash(body.as_bytes())) {
            return None;
        }
        let mut fields = body.split(' ');
        let ensemble = Ensemble::parse(fields.next()?)?;
        let checksum = fields.next()?.parse().ok()?;
        let reconfig = fields.next()?.parse().ok()?;
        Some(Self { ensemble, location: Location { checksum, reconfig } })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::mem_disk::{MemDisk, Unsynced};

    #[test]
    fn the_format_is_stable_and_corruption_yields_no_other_id() {
        let body = "00000000000000ab,3,true,- 77 0";
        let text = format!("{body} {}\n", crc32fast::hash(body.as_bytes()));
        assert_eq!(
            StoredEnsemble::parse(text.as_bytes()).unwrap().text().trim_end(),
            text.trim_end()
        );
        for at in 0..text.trim_end().len() {
            let mut bytes = text.clone().into_bytes();
            bytes[at] ^= 1;
            assert_eq!(StoredEnsemble::parse(&bytes), None, "byte {at}");
        }
    }

    #[test]
    fn a_corrupt_file_counts_as_missing() {
        let (disk, layout) = (MemDisk::new(), Layout::new("/data", None));
        let ensemble = Ensemble::parse("dbb1e49f57b49b40,1,true,-").unwrap();
        StoredEnsemble { ensemble, location: Location::default() }.save(&disk, &layout).unwrap();
        disk.poke(&layout.snap_dir().join(FILE_NAME), 0, b"0");
        assert_eq!(StoredEnsemble::load(&disk, &layout), None);
    }

    #[test]
    fn a_commit_survives_a_power_failure() {
        let (disk, layout) = (MemDisk::new(), Layout::new("/data", None));
        for text in ["dbb1e49f57b49b40,1,false,-", "dbb1e49f57b49b40,1,true,-"] {
            let ensemble = Ensemble::parse(text).unwrap();
            let stored = StoredEnsemble { ensemble, location: Location::default() };
            stored.save(&disk, &layout).unwrap();
            disk.crash(Unsynced::Lost);
            assert_eq!(StoredEnsemble::load(&disk, &layout), Some(stored));
        }
    }
}
