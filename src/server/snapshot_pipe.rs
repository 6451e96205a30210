//! Encodes a snapshot on a thread of its own, which can release the frozen view even while the
//! disk hangs.

use std::fmt;
use std::io::{self, ErrorKind, Write};
use std::thread::{self, Scope};
use std::time::Duration;

use crossbeam_channel::{Receiver, SendTimeoutError, Sender, bounded};

use crate::base::memory_gauge::MemoryGauge;
use crate::storage::compress::Finish;
use crate::storage::snapshot;
use crate::tree::FrozenTree;

const POLL_INTERVAL: Duration = Duration::from_millis(5);

enum Piece {
    Bytes(Vec<u8>),
    End,
}

/// A thread for a snapshot could not be started.
#[derive(Debug)]
pub(super) struct NoThread(pub io::Error);

impl fmt::Display for NoThread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "cannot start a thread: {}. Raise the thread limit (TasksMax in the systemd unit, the \
             container's PID limit, or ulimit -u)",
            self.0
        )
    }
}

impl std::error::Error for NoThread {}

pub(super) struct SnapshotPipe(Receiver<Piece>);

impl SnapshotPipe {
    pub fn start<'a>(
        scope: &'a Scope<'a, '_>,
        tree: FrozenTree,
        with_last_zxid: bool,
        memory: &'a MemoryGauge,
    ) -> Result<Self, NoThread> {
        let (pieces, receiver) = bounded(1);
        let encode =
            move || snapshot::write_file(&tree, with_last_zxid, &mut Writer { pieces, memory });
        // The reader notices a failure of the encoder by the missing end.
        let builder = thread::Builder::new().name("snapshot-encode".into());
        builder.spawn_scoped(scope, encode).map_err(NoThread)?;
        Ok(Self(receiver))
    }

    /// Fails with [`ErrorKind::OutOfMemory`] if the encoder has given up.
    pub fn copy_to(self, out: &mut dyn Finish) -> io::Result<()> {
        for piece in self.0 {
            match piece {
                Piece::Bytes(bytes) => out.write_all(&bytes)?,
                Piece::End => return out.finish(),
            }
        }
        Err(ErrorKind::OutOfMemory.into())
    }
}

struct Writer<'a> {
    pieces: Sender<Piece>,
    memory: &'a MemoryGauge,
}

impl Writer<'_> {
    fn send(&self, mut piece: Piece) -> io::Result<()> {
        while !self.memory.views_must_end() {
            match self.pieces.send_timeout(piece, POLL_INTERVAL) {
                Ok(()) => return Ok(()),
                Err(SendTimeoutError::Timeout(unsent)) => piece = unsent,
                Err(SendTimeoutError::Disconnected(_)) => return Err(ErrorKind::BrokenPipe.into()),
            }
        }
        Err(ErrorKind::OutOfMemory.into())
    }
}

impl Write for Writer<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.send(Piece::Bytes(bytes.to_vec())).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Finish for Writer<'_> {
    fn finish(&mut self) -> io::Result<()> {
        self.send(Piece::End)
    }
}
