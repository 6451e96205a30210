//! Traffic and queue statistics of the links to learners, for `mntr` and the `observers` command.
//! Java: the counters of `LearnerHandler`.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Instant;

use crate::base::metrics::{Summary, SummaryTotal};
use crate::base::sys;
use crate::replica::{LinkCommand, LinkEvent};
use crate::wire::quorum::{PacketView, packet};

/// With this many learners on record, those that are disconnected are forgotten.
const MAX_LEARNERS: usize = 1_000;

/// The packets of one [`LinkCommand`]. As in Java, a snapshot is not counted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Packets {
    pub count: i64,
    pub bytes: i64,
    pub last_zxid: Option<i64>,
}

impl Packets {
    pub fn of(command: &LinkCommand) -> Self {
        match command {
            LinkCommand::Bytes(bytes) => Self::encoded_in(bytes),
            LinkCommand::Transactions(txns) => Self {
                // A PROPOSAL and a COMMIT each.
                count: 2 * txns.len() as i64,
                bytes: txns.iter().map(|(_, txn)| txn.len() as i64).sum(),
                last_zxid: txns.last().map(|(zxid, _)| *zxid),
            },
            _ => Self::default(),
        }
    }

    fn encoded_in(bytes: &[u8]) -> Self {
        let mut packets = Self { bytes: bytes.len() as i64, ..Self::default() };
        for PacketView { kind, zxid, .. } in PacketView::all_in(bytes) {
            packets.count += 1;
            // TRANSFER has a server id in place of the zxid.
            if zxid > 0 && kind != packet::TRANSFER {
                packets.last_zxid = Some(zxid);
            }
        }
        packets
    }
}

/// The counters of one link since it was opened, or since they were reset.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Traffic {
    pub packets_received: i64,
    pub packets_sent: i64,
    pub requests: i64,
    pub last_zxid: Option<i64>,
}

/// What the socket has not accepted yet.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Backlog {
    pub packets: i64,
    pub bytes: i64,
}

#[derive(Debug, Default)]
struct Counters {
    traffic: Traffic,
    /// The sum of `queue`.
    backlog: Backlog,
    queue: VecDeque<(Packets, Instant)>,
}

/// One observation of each for every packet that a learner has been sent, on any of its links.
#[derive(Debug, Default)]
struct QueueSummaries {
    /// The packets that were queued behind it.
    size: Summary,
    wait_ms: Summary,
}

/// The statistics of one link to a learner.
#[derive(Debug)]
pub(crate) struct LinkStats {
    pub address: SocketAddr,
    /// Milliseconds since the Unix epoch.
    pub established: i64,
    counters: Mutex<Counters>,
    /// Set once the learner has identified itself. Written only while `counters` is locked.
    summaries: OnceLock<Arc<QueueSummaries>>,
}

impl LinkStats {
    pub(super) fn new(address: SocketAddr) -> Self {
        let established = sys::wall_clock_ms();
        Self { address, established, counters: Mutex::default(), summaries: OnceLock::new() }
    }

    pub fn counters(&self) -> (Traffic, Backlog) {
        let counters = lock(&self.counters);
        (counters.traffic, counters.backlog)
    }

    pub fn reset_traffic(&self) {
        lock(&self.counters).traffic = Traffic::default();
    }

    pub fn is_registered(&self) -> bool {
        self.summaries.get().is_some()
    }

    pub(super) fn received(&self, event: &LinkEvent) {
        let LinkEvent::Packets(packets) = event else { return };
        let traffic = &mut lock(&self.counters).traffic;
        for packet in packets.views() {
            traffic.packets_received += 1;
            traffic.requests += i64::from(packet.kind == packet::REQUEST);
        }
    }

    /// Counts packets that were written without being queued.
    pub(super) fn sent(&self, packets: Packets) {
        self.count_sent(&mut lock(&self.counters), packets, 0);
    }

    pub(super) fn queued(&self, packets: Packets) {
        let mut counters = lock(&self.counters);
        counters.backlog.packets += packets.count;
        counters.backlog.bytes += packets.bytes;
        counters.queue.push_back((packets, Instant::now()));
    }

    /// The oldest `commands` that were queued have been written.
    pub(super) fn dequeued(&self, commands: usize) {
        let (mut counters, now) = (lock(&self.counters), Instant::now());
        for _ in 0..commands {
            let Some((packets, since)) = counters.queue.pop_front() else { return };
            counters.backlog.packets -= packets.count;
            counters.backlog.bytes -= packets.bytes;
            self.count_sent(&mut counters, packets, (now - since).as_millis() as i64);
        }
    }

    fn count_sent(&self, counters: &mut Counters, packets: Packets, waited_ms: i64) {
        counters.traffic.packets_sent += packets.count;
        counters.traffic.last_zxid = packets.last_zxid.or(counters.traffic.last_zxid);
        if let Some(summaries) = self.summaries.get().filter(|_| packets.count > 0) {
            summaries.size.add_many(counters.backlog.packets, packets.count);
            summaries.wait_ms.add_many(waited_ms, packets.count);
        }
    }
}

/// The queue summaries of all learners, by server id.
#[derive(Debug, Clone, Default)]
pub(crate) struct QueueTotals {
    pub size: BTreeMap<Box<str>, SummaryTotal>,
    pub wait_ms: BTreeMap<Box<str>, SummaryTotal>,
}

#[derive(Debug, Default)]
struct Learner {
    summaries: Arc<QueueSummaries>,
    newest_link: Weak<LinkStats>,
}

/// The statistics of every learner that this server has had, by server id.
#[derive(Debug, Default)]
pub(crate) struct LearnerStats(Mutex<BTreeMap<i64, Learner>>);

impl LearnerStats {
    pub fn register(&self, sid: i64, link: &Arc<LinkStats>) {
        let mut learners = lock(&self.0);
        if learners.len() >= MAX_LEARNERS {
            learners.retain(|_, learner| learner.newest_link.strong_count() > 0);
        }
        let learner = learners.entry(sid).or_default();
        learner.newest_link = Arc::downgrade(link);
        link.summaries.get_or_init(|| Arc::clone(&learner.summaries));
    }

    /// `None` if the learner has disconnected.
    pub fn link(&self, sid: i64) -> Option<Arc<LinkStats>> {
        lock(&self.0).get(&sid)?.newest_link.upgrade()
    }

    pub fn queues(&self) -> QueueTotals {
        let mut totals = QueueTotals::default();
        for (sid, Learner { summaries, .. }) in lock(&self.0).iter() {
            totals.size.insert(sid.to_string().into(), summaries.size.total());
            totals.wait_ms.insert(sid.to_string().into(), summaries.wait_ms.total());
        }
        totals
    }

    /// Keeps the ids, as Java does.
    pub fn reset_queues(&self) {
        for Learner { summaries, .. } in lock(&self.0).values() {
            summaries.size.reset();
            summaries.wait_ms.reset();
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::Record;
    use crate::wire::quorum::QuorumPacket;

    fn link() -> Arc<LinkStats> {
        Arc::new(LinkStats::new(([127, 0, 0, 1], 2888).into()))
    }

    fn packets(count: i64, last_zxid: Option<i64>) -> Packets {
        Packets { count, bytes: 20 * count, last_zxid }
    }

    #[test]
    fn only_real_zxids_count_as_the_last_one() {
        let batch = [
            QuorumPacket::new(packet::PROPOSAL, 8, vec![1; 100]),
            QuorumPacket::bare(packet::COMMIT, 7),
            QuorumPacket::bare(packet::PING, -3),
            QuorumPacket::bare(packet::TRANSFER, 2),
        ];
        let bytes = LinkCommand::Bytes(batch.iter().flat_map(Record::to_bytes).collect());
        assert_eq!(Packets::of(&bytes), Packets { count: 4, bytes: 180, last_zxid: Some(7) });
    }

    #[test]
    fn packets_are_sent_when_they_leave_the_queue() {
        let (learners, link) = (LearnerStats::default(), link());
        learners.register(4, &link);
        link.sent(packets(1, Some(5)));
        [packets(2, Some(6)), packets(3, None)].into_iter().for_each(|p| link.queued(p));
        let state = |sent, last_zxid, queued| {
            let traffic = Traffic { packets_sent: sent, last_zxid, ..Traffic::default() };
            (traffic, Backlog { packets: queued, bytes: 20 * queued })
        };
        assert_eq!(link.counters(), state(1, Some(5), 5));
        link.dequeued(1);
        assert_eq!(link.counters(), state(3, Some(6), 3));
        link.reset_traffic();
        assert_eq!(link.counters(), state(0, None, 3));
        link.dequeued(1);
        assert_eq!(link.counters(), state(3, None, 0));
        let size = learners.queues().size["4"].basics;
        assert_eq!((size.count, size.sum, size.max()), (6, 6, 3));
    }

    #[test]
    fn summaries_outlive_links_up_to_a_limit() {
        let (learners, connected) = (LearnerStats::default(), link());
        learners.register(-1, &connected);
        for _ in 0..2 {
            let link = link();
            learners.register(1, &link);
            link.sent(packets(1, None));
        }
        assert!(learners.link(1).is_none());
        assert_eq!(learners.queues().wait_ms["1"].basics.count, 2);
        (2..2 * MAX_LEARNERS as i64).for_each(|sid| learners.register(sid, &link()));
        assert!(learners.queues().size.len() <= MAX_LEARNERS);
        assert!(learners.link(-1).is_some());
    }
}
