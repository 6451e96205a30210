//! The `ensembleId` file: the ensemble that this data belongs to. The format is in `FORMATS.md`.
//!
//! A member without the file is accepted by its peers, so its loss is not damage.

use super::disk::{self, Disk};
use super::error::{Result, StorageError};
use super::layout::{self, Layout};
use crate::wire::identity::Ensemble;

pub(crate) const FILE_NAME: &str = "ensembleId";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoredEnsemble {
    pub(crate) ensemble: Ensemble,
    pub(crate) location: Location,
}

/// The server lines with which an ID was stored.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Location {
    pub checksum: u32,
    /// The zxid of the reconfiguration that has set them; 0 if the operator has.
    pub reconfig: i64,
}

impl Location {
    /// Whether the lines have changed other than by a reconfiguration, as in a copy.
    pub fn is_moved_to(self, now: Self) -> bool {
        now.checksum != self.checksum && [0, self.reconfig].contains(&now.reconfig)
    }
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

    /// Replaces the file atomically and durably.
    pub fn save(&self, disk: &dyn Disk, layout: &Layout) -> Result<()> {
        let path = layout.snap_dir().join(FILE_NAME);
        layout::recreating(disk, &layout.snap_dir(), || {
            disk::write_atomically(disk, &path, self.text().as_bytes())
                .map_err(StorageError::io("writing", &path))
        })
    }

    fn text(&self) -> String {
        let body =
            format!("{} {} {}", self.ensemble, self.location.checksum, self.location.reconfig);
        format!("{body} {}\n", crc32fast::hash(body.as_bytes()))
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

    #[test]
    fn the_format_is_stable_and_corruption_yields_no_other_id() {
        let body = "00000000000000ab,3,true,- 77 0";
        let text = format!("{body} {}\n", crc32fast::hash(body.as_bytes()));
        assert_eq!(StoredEnsemble::parse(text.as_bytes()).unwrap().text(), text);
        for at in 0..text.trim_end().len() {
            let mut bytes = text.clone().into_bytes();
            bytes[at] ^= 1;
            assert_eq!(StoredEnsemble::parse(&bytes), None, "byte {at}");
        }
    }
}
