//! What comes in over a link between learner and leader. While the learner is being synchronised a
//! thread of the link's own reads: that may be a stream of any length, a snapshot among it. A
//! *steady* link brings nothing but small packets. From then on the commit thread takes them off
//! the socket itself when its poll tells of them: each would only be handed on to it, and to wake
//! it takes longer than to read. Java: the reading halves of `LearnerHandler` and `Learner`.

use std::io::{self, Read};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use mio::{Interest, Registry, Token};

use super::link_settings::{FIRST_LEARNER_LINK, LinkSettings};
use super::progress::TransferProgress;
use crate::base::large_snapshot;
use crate::quorum::leader::LinkId;
use crate::replica::LinkEvent;
use crate::storage::snapshot;
use crate::transport::stream::Stream;
use crate::tree::DataTree;
use crate::wire::quorum::{PacketBatch, PacketView, packet};
use crate::wire::{DecodeError, Reader};

/// How long to wait for the log to catch up before links are read again: the log sends no wake-up.
pub const CATCHING_UP: Duration = Duration::from_millis(10);

/// Bytes asked of the socket at once.
pub(crate) const READ_BYTES: usize = 64 << 10;

/// Bytes of a learner's packet beside its data: a client's identities, of which our own servers
/// take 64 KiB.
pub const MAX_AUTHINFO: usize = 1 << 20;

/// Packets as they arrive: complete ones only, so that nobody waits for half of the next.
pub struct PacketReader {
    input: Arc<Stream>,
    buf: Vec<u8>,
    /// The bytes of `buf` that have been read off the socket but not used yet.
    start: usize,
    end: usize,
    max_packet: usize,
}

impl PacketReader {
    pub fn new(input: Arc<Stream>, max_packet: usize) -> Self {
        Self { input, buf: Vec::new(), start: 0, end: 0, max_packet }
    }

    fn unread(&self) -> &[u8] {
        &self.buf[self.start..self.end]
    }

    /// Takes the complete packets. One that `ends_batch` is taken too, but is not in the batch. The
    /// error is that of the bytes after them.
    fn buffered(
        &mut self,
        mut ends_batch: impl FnMut(&PacketView<'_>) -> bool,
    ) -> (PacketBatch, io::Result<()>) {
        let unread = self.unread();
        let mut reader = Reader::new(unread);
        let (mut taken, mut batched) = (0, 0);
        let result = loop {
            match PacketView::read(&mut reader) {
                Ok(packet) => {
                    taken = unread.len() - reader.rest().len();
                    if ends_batch(&packet) {
                        break Ok(());
                    }
                    batched = taken;
                }
                Err(DecodeError::Truncated { needed, left })
                    if unread.len() - taken - left + needed <= self.max_packet =>
                {
                    break Ok(());
                }
                Err(e) => break Err(io::Error::new(io::ErrorKind::InvalidData, e)),
            }
        };
        let packets = PacketBatch::from_encoded(unread[..batched].to_vec());
        self.start += taken;
        (packets, result)
    }

    /// Waits for more bytes.
    fn fill(&mut self) -> io::Result<()> {
        self.make_room();
        let n = (&*self.input).read(&mut self.buf[self.end..])?;
        self.end += n;
        if n == 0 { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(()) }
    }

    /// Reports the packets that are here; the rest as [`Stream::read_now`].
    fn take_packets(&mut self, report: &mut impl FnMut(LinkEvent)) -> io::Result<(usize, bool)> {
        self.make_room();
        let taken = self.input.read_now(&mut self.buf[self.end..])?;
        self.end += taken.0;
        let (packets, parsed) = self.buffered(|_| false);
        // An empty batch reports part of a packet. `Progress` can also come from the writer.
        if !packets.is_empty() || taken.0 > 0 {
            report(LinkEvent::Packets(packets));
        }
        parsed.map(|()| taken)
    }

    fn make_room(&mut self) {
        self.buf.copy_within(self.start..self.end, 0);
        (self.start, self.end) = (0, self.end - self.start);
        if self.buf.len() - self.end < READ_BYTES {
            self.buf.resize(self.end + READ_BYTES, 0);
        }
    }
}

/// The bytes of the last read stay in the buffer, before `start`.
impl Read for PacketReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.start == self.end {
            self.fill()?;
        }
        let buffered = self.unread();
        let n = buffered.len().min(out.len());
        out[..n].copy_from_slice(&buffered[..n]);
        self.start += n;
        Ok(n)
    }
}

/// Why nothing more can be read.
fn reason(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => "connection closed by peer".into(),
        _ => error.to_string(),
    }
}

/// From such a packet on its link is steady: the learner has all that the leader had.
fn makes_steady(packet: &PacketView<'_>) -> bool {
    matches!(packet.kind, packet::ACK | packet::UPTODATE)
}

/// Reads, and reports, until the link is steady; or until it ends, of which it returns the reason.
pub fn read_until_steady(
    id: LinkId,
    input: &mut PacketReader,
    settings: &LinkSettings,
    report: &(impl Fn(LinkId, LinkEvent) + Sync),
) -> Result<(), String> {
    loop {
        while settings.holds_back(id) {
            thread::sleep(CATCHING_UP);
        }
        let batch = input.fill().and_then(|()| read_batch(id, input, settings, report));
        if batch.map_err(|e| reason(&e))? {
            // Of what the stream has taken off the socket already no poll would tell.
            let mut report = |event| report(id, event);
            while !input.take_packets(&mut report).map_err(|e| reason(&e))?.1 {}
            return Ok(());
        }
    }
}

/// Hands over every packet that is here; true if the link is steady now.
fn read_batch(
    id: LinkId,
    input: &mut PacketReader,
    settings: &LinkSettings,
    report: &(impl Fn(LinkId, LinkEvent) + Sync),
) -> io::Result<bool> {
    let mut steady = false;
    let packets = loop {
        let mut snap = None;
        let (packets, parsed) = input.buffered(|packet| {
            steady |= makes_steady(packet);
            // A snapshot has no size limit, so none is read from a learner. Its SNAP ends the link.
            snap = (packet.kind == packet::SNAP && id < FIRST_LEARNER_LINK).then_some(packet.zxid);
            snap.is_some()
        });
        parsed?;
        let Some(zxid) = snap else { break packets };
        report(id, LinkEvent::Packets(packets));
        let tree = read_snapshot(id, zxid, input, settings, report)?;
        report(id, LinkEvent::Snapshot { zxid, tree });
    };
    if !packets.is_empty() {
        report(id, LinkEvent::Packets(packets));
    } else if id < FIRST_LEARNER_LINK && input.unread().starts_with(&packet::PROPOSAL.to_be_bytes())
    {
        // Part of any other packet could precede DIFF, where progress means a snapshot.
        report(id, LinkEvent::Progress);
    }
    Ok(steady)
}

fn read_snapshot(
    id: LinkId,
    zxid: i64,
    input: &mut PacketReader,
    settings: &LinkSettings,
    report: &(impl Fn(LinkId, LinkEvent) + Sync),
) -> io::Result<Box<DataTree>> {
    // Without a limit, a hung disk would leave a thread behind for each attempt to sync.
    if !large_snapshot::wait(Duration::from_secs(60)) {
        return Err(io::Error::other("this server is still writing its own snapshot"));
    }
    let progress = TransferProgress::new(id, "of the leader's snapshot received");
    let reader = ProgressReader { id, input, report, progress };
    let (tree, surplus) = snapshot::read_stream_ahead(reader, zxid, settings.tree_options)?;
    input.start -= surplus;
    Ok(Box::new(tree))
}

/// Reports each read from the socket, however short: a slow link is not a silent one.
struct ProgressReader<'a, F> {
    id: LinkId,
    input: &'a mut PacketReader,
    report: &'a F,
    progress: TransferProgress,
}

impl<F: Fn(LinkId, LinkEvent)> Read for ProgressReader<'_, F> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        if self.input.unread().is_empty() {
            self.input.fill()?;
            self.progress.add(self.input.unread().len());
            (self.report)(self.id, LinkEvent::Progress);
        }
        self.input.read(buf)
    }
}

/// The reading end of a steady link, for the commit thread; empty before and afterwards.
#[derive(Default)]
pub struct Steady(Mutex<Option<PacketReader>>);

impl Steady {
    fn lock(&self) -> MutexGuard<'_, Option<PacketReader>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Gives it to the commit thread. Whatever has been reported of the link was reported before.
    pub fn begin(&self, id: LinkId, input: PacketReader, poll: &Registry) -> io::Result<()> {
        let mut slot = self.lock();
        input.input.register(poll, Token(id as usize), Interest::READABLE)?;
        *slot = Some(input);
        Ok(())
    }

    /// What is here now, without waiting. Of a link that is `closing` everything up to its end, of
    /// which the poll tells but once. False when there may be more.
    pub fn read(&self, closing: bool, poll: &Registry, mut report: impl FnMut(LinkEvent)) -> bool {
        let mut slot = self.lock();
        let Some(input) = &mut *slot else { return true };
        loop {
            match input.take_packets(&mut report) {
                Ok((n, all)) if closing && (n, all) != (0, true) => {}
                Ok((_, all)) => return all,
                Err(e) => {
                    report(LinkEvent::Closed { reason: reason(&e) });
                    end(&mut slot, poll);
                    return true;
                }
            }
        }
    }

    /// Nobody wants to read any more.
    pub fn close(&self, poll: &Registry) {
        end(&mut self.lock(), poll);
    }
}

fn end(slot: &mut Option<PacketReader>, poll: &Registry) {
    if let Some(reader) = slot.take() {
        reader.input.deregister(poll);
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::{TcpListener, TcpStream};

    use super::*;
    use crate::wire::quorum::QuorumPacket;
    use crate::wire::{Id, Put, Record};

    const MAX: usize = 1 << 20;

    /// Reads one packet of what another thread writes, until that is over.
    fn read(bytes: Vec<u8>, max_packet: usize) -> (io::Result<Option<QuorumPacket>>, usize) {
        let listener = TcpListener::bind(("127.0.0.1", 0)).unwrap();
        let address = listener.local_addr().unwrap();
        let writer = thread::spawn(move || {
            // Fails when the reader has had enough.
            let _ = listener.accept().unwrap().0.write_all(&bytes);
        });
        let input = Stream::from(TcpStream::connect(address).unwrap());
        let mut reader = PacketReader::new(Arc::new(input), max_packet);
        let read = loop {
            match reader.buffered(|_| false) {
                (packets, Ok(())) if packets.is_empty() => {}
                (packets, parsed) => break parsed.map(|()| packets.packets().next()),
            }
            if let Err(e) = reader.fill() {
                break Err(e);
            }
        };
        let buffered = reader.end;
        drop(reader);
        writer.join().unwrap();
        (read, buffered)
    }

    #[test]
    fn a_packet_has_a_bound_however_small_its_fields() {
        let ids = vec![Id::new("ip", "10.0.0.1"); MAX / 18 * 2];
        let packet = QuorumPacket { authinfo: Some(ids), ..QuorumPacket::new(1, -1, *b"x") };
        let (refused, buffered) = read(packet.to_bytes(), MAX);
        assert_eq!(refused.unwrap_err().kind(), io::ErrorKind::InvalidData);
        assert!(buffered <= MAX + READ_BYTES, "{buffered} bytes");
        assert_eq!(read(packet.to_bytes(), 2 * MAX + 100).0.unwrap(), Some(packet));
    }

    #[test]
    fn a_length_over_the_bound_is_not_waited_for() {
        let mut bytes = vec![0; 12];
        bytes.put_i32(MAX as i32);
        let (refused, buffered) = read(bytes, MAX);
        assert_eq!((refused.unwrap_err().kind(), buffered), (io::ErrorKind::InvalidData, 16));
        // What fills the bound is taken.
        let packet = QuorumPacket::new(1, 1, vec![7; MAX - 20]);
        assert_eq!(read(packet.to_bytes(), MAX).0.unwrap(), Some(packet));
    }
}
