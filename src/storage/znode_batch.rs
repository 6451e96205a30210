//! Decoded znodes on their way from the thread that reads a snapshot to the one that builds its
//! tree.

use std::io;

use crate::wire::StatPersisted;

const FULL_BYTES: usize = 256 << 10;

/// The fields of a fixed size.
pub(super) struct Fields {
    /// The offset in the snapshot.
    pub position: u64,
    pub acl_index: i64,
    pub stat: StatPersisted,
    pub digest: u32,
}

struct Entry {
    path_len: usize,
    data_len: Option<usize>,
    fields: Fields,
}

#[derive(Default)]
pub(super) struct ZnodeBatch {
    entries: Vec<Entry>,
    paths: String,
    values: Vec<u8>,
}

impl ZnodeBatch {
    #[inline]
    pub fn push(&mut self, path: &str, data: Option<&[u8]>, fields: Fields) {
        self.entries.push(Entry { path_len: path.len(), data_len: data.map(<[u8]>::len), fields });
        self.paths.push_str(path);
        self.values.extend_from_slice(data.unwrap_or_default());
    }

    pub fn is_full(&self) -> bool {
        size_of_val(&*self.entries) + self.paths.len() + self.values.len() >= FULL_BYTES
    }

    pub fn drain(
        &mut self,
        mut each: impl FnMut(&str, Option<&[u8]>, &Fields) -> io::Result<()>,
    ) -> io::Result<()> {
        let (mut paths, mut values) = (self.paths.as_str(), self.values.as_slice());
        for Entry { path_len, data_len, fields } in &self.entries {
            let path;
            (path, paths) = paths.split_at(*path_len);
            let data = data_len.and_then(|len| values.split_off(..len));
            each(path, data, fields)?;
        }
        self.entries.clear();
        self.paths.clear();
        self.values.clear();
        Ok(())
    }
}
