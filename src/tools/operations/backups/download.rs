//! What a backup gets from a server: transactions, or a snapshot.

use std::fmt;
use std::io::{self, BufRead, BufReader, Read};
use std::time::{Duration, Instant};

use super::error::{Error, Result};
use super::manifest::Generation;
use super::store::{Ensemble, Incoming, Store, load_options};
use crate::admin::GAP_DENIED;
use crate::base::sys;
use crate::storage::compress::{GZIP_MAGIC, GzipReader, SNAPPY_MAGIC, SnappyReader};
use crate::storage::log_reader::HEADER;
use crate::storage::offline::point_in_time::HistoryError;
use crate::storage::{Compression, snapshot};
use crate::tools::console::output::Progress;
use crate::tools::remote::{self, Admin, Kind, Response};
use crate::tree::{DataTree, Values};
use crate::wire::parse_zxid;

/// A server responds only when it has written its snapshot, or has checked its logs.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(600);

/// Why the newest generation cannot be continued.
pub enum Gap {
    Corrupt(Error),
    NoTransactions,
    NotLogged,
    /// The server withholds its logs from this user.
    Denied,
    Behind(i64),
    Diverged(HistoryError),
    /// With the bytes of the tree.
    NoMemory(usize),
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const OTHER: &str = "It was restored or recovered, or belongs to another ensemble";
        match self {
            Self::Corrupt(error) => error.fmt(f),
            Self::NoTransactions => f.write_str("The server provides only snapshots"),
            Self::NotLogged => f.write_str(
                "The server's logs do not continue the backup. They were purged, or the server \
                 was resynced, restored or replaced",
            ),
            Self::Denied => f.write_str(
                "Superuser required: the server's logs have a znode that this user may not read. \
                 Run this command with the backup account, or as a superuser",
            ),
            Self::NoMemory(bytes) => write!(
                f,
                "Starting the next generation without a gap needs {} MB of memory, which are not \
                 available",
                bytes >> 20
            ),
            Self::Behind(zxid) => write!(f, "The server is only at zxid {zxid:#x}. {OTHER}"),
            Self::Diverged(error) => write!(f, "The server has another history: {error}. {OTHER}"),
        }
    }
}

/// A response to the `transactions` command.
pub struct Transactions {
    pub last_zxid: i64,
    pub digest: i64,
    /// The server's clock, and when it was read.
    pub time: i64,
    pub received: Instant,
    /// A time up to which the response has all transactions, even if one of the two hosts has a
    /// fast clock.
    pub until: i64,
    pub size: u64,
    pub body: Response,
}

impl Transactions {
    /// Returns `None` for a server that lacks the command. A server audits only some of the
    /// requests that are marked as those of a continuous backup.
    pub fn request(admin: &Admin, after: Option<i64>, is_continuous: bool) -> Result<Option<Self>> {
        let after = after.map(|zxid| format!("{zxid:#x}"));
        let mut parameters = Vec::from_iter(after.as_deref().map(|zxid| ("after", zxid)));
        if is_continuous {
            parameters.push(("follow", "true"));
        }
        let requested = sys::wall_clock_ms();
        let body = match admin.download("transactions", &parameters) {
            Err(error) if error.kind == Kind::Unsupported => return Ok(None),
            body => body?,
        };
        let time = header(&body, "time", |text| text.parse().ok())?;
        Ok(Some(Self {
            last_zxid: header(&body, "last_zxid", parse_zxid)?,
            digest: header(&body, "digest", |text| text.parse().ok())?,
            time,
            until: requested.min(time),
            received: Instant::now(),
            size: header(&body, "Content-Length", |text| text.parse().ok())?,
            body,
        }))
    }

    pub fn save(&mut self, store: &Store) -> Result<Incoming> {
        let mut file = store.incoming()?;
        let mut tee = file.tee(Transfer::new(&mut self.body, "transactions"));
        let copied = io::copy(&mut tee, &mut io::sink());
        tee.finish()?;
        copied.map_err(Error::Download)?;
        Ok(file)
    }

    pub fn ensemble(&self) -> Option<Ensemble> {
        Ensemble::parse(self.body.header("ensemble_id")?, self.body.header("voters")?)
    }

    pub fn is_empty(&self) -> bool {
        self.size <= HEADER.len() as u64
    }

    /// The gap that shows without a replay.
    pub fn gap_after(&self, generation: &Generation) -> Option<Gap> {
        if self.last_zxid < generation.last_zxid {
            Some(Gap::Behind(self.last_zxid))
        } else if let Some(cause) = self.body.header("gap") {
            Some(if cause == GAP_DENIED { Gap::Denied } else { Gap::NotLogged })
        } else if self.is_empty() && self.digest != generation.digest {
            Some(Gap::Diverged(HistoryError::DigestMismatch(self.last_zxid)))
        } else {
            None
        }
    }
}

pub fn header<T>(response: &Response, name: &str, parse: impl Fn(&str) -> Option<T>) -> Result<T> {
    let invalid = || remote::Error::failed(format_args!("The response has no valid {name} header"));
    Ok(response.header(name).and_then(parse).ok_or_else(invalid)?)
}

/// Reads a snapshot to its end. Java does not say how it is compressed, but its first byte does.
pub fn read_snapshot(input: impl Read, zxid: i64) -> io::Result<(DataTree, Compression)> {
    let mut input = BufReader::new(input);
    let options = load_options(Values::None);
    let read = |input: &mut dyn Read| snapshot::read_file(input, Some(zxid), options);
    let loaded = match input.fill_buf()?.first() {
        Some(byte) if *byte == GZIP_MAGIC[0] => {
            (read(&mut GzipReader::new(&mut input)?)?, Compression::Gzip)
        }
        Some(byte) if *byte == SNAPPY_MAGIC[0] => {
            (read(&mut SnappyReader::new(&mut input)?)?, Compression::Snappy)
        }
        _ => (read(&mut input)?, Compression::None),
    };
    io::copy(&mut input, &mut io::sink()).map(|_| loaded)
}

/// Reports the progress of a download.
pub struct Transfer<R> {
    input: R,
    what: &'static str,
    bytes: u64,
    progress: Progress,
}

impl<R> Transfer<R> {
    pub fn new(input: R, what: &'static str) -> Self {
        Self { input, what, bytes: 0, progress: Progress::start() }
    }
}

impl<R: Read> Read for Transfer<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.input.read(buffer)?;
        self.bytes += count as u64;
        self.progress.update(format_args!("Downloading {}: {} MiB", self.what, self.bytes >> 20));
        Ok(count)
    }
}
