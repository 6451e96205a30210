//! A bounded random sample of one I/O thread's recent requests, from which `top` and the web page
//! find the heavy hitters among clients and paths.
//!
//! Each request is sampled independently with probability 1 / weight, and then stands for `weight`
//! requests. Sums over samples are therefore unbiased, also for periodic traffic. The weight
//! follows the request rate, so the cost per second is constant and a low rate is counted exactly.
//! A request that is not sampled costs one decrement.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Arc;

use crate::base::random::Random;
use crate::pipeline::ConnId;
use crate::wire::proto::MultiHeader;
use crate::wire::{Reader, code};

/// Samples are kept for the current second and this many before it.
const WINDOW_SECONDS: i64 = 10;
/// The number of samples per second at a steady rate.
const TARGET_SAMPLES: u64 = 200;
/// A second that reaches this number discards half of its samples.
const MAX_SAMPLES: usize = 2 * TARGET_SAMPLES as usize;
/// A longer path is attributed to an ancestor.
const MAX_PATH_BYTES: usize = 512;

/// One sampled request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Sample {
    /// The number of requests that it stands for.
    pub weight: u64,
    pub conn: ConnId,
    pub session: i64,
    pub address: IpAddr,
    pub is_write: bool,
    /// The size of the request and its reply.
    pub bytes: u64,
    /// `None` if the operation has no path.
    pub target: Option<Target>,
}

/// What a request refers to. The path is the client's text: it may be invalid, or name no znode.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Target {
    pub path: Arc<str>,
    /// Some znode below `path`, not `path` itself.
    pub is_below: bool,
}

/// The operation and path of a request; for a multi, of its first operation that is not a check.
pub(super) fn first_path(mut op: i32, body: &[u8]) -> Option<(i32, &[u8])> {
    use code::*;
    let mut r = Reader::new(body);
    if matches!(op, MULTI | MULTI_READ) {
        op = r.record::<MultiHeader>().ok()?.op;
        while op == CHECK {
            let _path = r.buffer().ok()?;
            let _version = r.i32().ok()?;
            op = r.record::<MultiHeader>().ok()?.op;
        }
    }
    match op {
        _ if changes_parent(op) => {}
        GET_DATA | SET_DATA | EXISTS | GET_CHILDREN | GET_CHILDREN2 | GET_ACL | SET_ACL => {}
        SYNC | ADD_WATCH | CHECK_WATCHES | REMOVE_WATCHES | GET_ALL_CHILDREN_NUMBER => {}
        _ => return None,
    }
    Some((op, r.buffer().ok()??))
}

fn changes_parent(op: i32) -> bool {
    use code::*;
    matches!(op, CREATE | CREATE2 | CREATE_TTL | CREATE_CONTAINER | DELETE | DELETE_CONTAINER)
}

impl Target {
    /// A create or delete is attributed to the parent, since its name is usually unique.
    pub(super) fn of(op: i32, body: &[u8]) -> Option<Self> {
        let (op, mut path) = first_path(op, body)?;
        let is_below = changes_parent(op) || path.len() > MAX_PATH_BYTES;
        if is_below {
            let slash = path.iter().take(MAX_PATH_BYTES).rposition(|byte| *byte == b'/')?;
            path = &path[..slash];
        }
        Some(Self { path: str::from_utf8(path).ok()?.into(), is_below })
    }
}

/// The samples of one or more I/O threads.
#[derive(Debug, Default)]
pub(crate) struct RecentRequests {
    /// The time that the samples cover.
    pub millis: i64,
    pub samples: Vec<Sample>,
}

/// Samples nothing until [`Sampler::advance`] has given it the time.
#[derive(Debug, Default)]
pub(super) struct Sampler {
    /// The number of requests before the next one that is sampled.
    skip: u64,
    /// Boxed, because the sampler is moved once per batch.
    window: Option<Box<Window>>,
}

#[derive(Debug)]
struct Window {
    /// The current second, and its samples.
    second: i64,
    samples: Vec<Sample>,
    earlier: VecDeque<(i64, Vec<Sample>)>,
    weight: u64,
    /// The requests of the current second, plus [`Sampler::skip`].
    counted: u64,
    random: Random,
}

impl Sampler {
    /// Counts a request. If it is to be sampled, returns its weight.
    #[inline]
    pub fn select(&mut self) -> Option<u64> {
        if self.skip == 0 {
            return self.select_current();
        }
        self.skip -= 1;
        None
    }

    #[cold]
    fn select_current(&mut self) -> Option<u64> {
        let window = self.window.as_mut()?;
        window.counted += 1;
        window.redraw(&mut self.skip);
        Some(window.weight)
    }

    /// Adds a selected request once it has been answered.
    #[cold]
    pub fn record(&mut self, mut sample: Sample) {
        let Some(window) = &mut self.window else { return };
        // The weight may have risen while the request was outstanding.
        if sample.weight < window.weight {
            if window.random.next() % window.weight >= sample.weight {
                return;
            }
            sample.weight = window.weight;
        }
        window.samples.push(sample);
        if window.samples.len() >= MAX_SAMPLES {
            window.samples.retain(|_| window.random.next() & 1 == 0);
            window.samples.iter_mut().for_each(|sample| sample.weight *= 2);
            window.weight *= 2;
            window.redraw(&mut self.skip);
        }
    }

    /// Sets the time, in milliseconds since the server started.
    pub fn advance(&mut self, now: i64) {
        let second = now / 1_000;
        let window = self.window.get_or_insert_with(|| Box::new(Window::new(second)));
        if second <= window.second {
            return;
        }
        let last_rate = if second == window.second + 1 { window.counted - self.skip } else { 0 };
        window.earlier.push_back((window.second, std::mem::take(&mut window.samples)));
        window.earlier.retain(|(earlier, _)| *earlier >= second - WINDOW_SECONDS);
        window.second = second;
        window.counted = self.skip;
        window.weight = last_rate.div_ceil(TARGET_SAMPLES).max(1);
        window.redraw(&mut self.skip);
    }

    pub fn recent(&mut self, now: i64) -> RecentRequests {
        self.advance(now);
        let Some(window) = &self.window else { return RecentRequests::default() };
        let earlier = window.earlier.iter().flat_map(|(_, samples)| samples);
        RecentRequests {
            millis: now - (window.second - WINDOW_SECONDS).max(0) * 1_000,
            samples: earlier.chain(&window.samples).cloned().collect(),
        }
    }
}

impl Window {
    fn new(second: i64) -> Self {
        let (samples, earlier) = Default::default();
        Self { second, samples, earlier, weight: 1, counted: 0, random: Random(0) }
    }

    /// Replaces `skip` with a geometrically distributed number for the current weight. That
    /// distribution is memoryless, so replacing it at any time introduces no bias.
    fn redraw(&mut self, skip: &mut u64) {
        self.counted -= *skip;
        let uniform = ((self.random.next() >> 11) + 1) as f64 / (1_u64 << 53) as f64;
        // For a weight of 1 the divisor is infinite, and the result 0.
        *skip = (uniform.ln() / (-1.0 / self.weight as f64).ln_1p()) as u64;
        self.counted += *skip;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::{Put, Record};

    fn sample(weight: u64, session: i64) -> Sample {
        let (conn, address) = (ConnId(1), [10, 0, 0, 1].into());
        Sample { weight, conn, session, address, is_write: false, bytes: 1, target: None }
    }

    /// Sends `count` requests in one second from `sessions` sessions in strict rotation. Returns
    /// how many were selected.
    fn send(sampler: &mut Sampler, second: i64, count: i64, sessions: i64) -> usize {
        sampler.advance(second * 1_000);
        let select = |i| sampler.select().map(|w| sampler.record(sample(w, i % sessions)));
        (0..count).filter_map(select).count()
    }

    fn estimate(recent: &RecentRequests, session: i64) -> u64 {
        recent.samples.iter().filter(|it| it.session == session).map(|it| it.weight).sum()
    }

    #[test]
    fn a_low_rate_is_counted_exactly_and_forgotten_after_the_window() {
        let mut sampler = Sampler::default();
        for second in 0..30 {
            send(&mut sampler, second, 200, 2);
        }
        let recent = sampler.recent(30_000);
        assert_eq!(
            (recent.millis, estimate(&recent, 0), estimate(&recent, 1)),
            (10_000, 1000, 1000)
        );
        assert_eq!(estimate(&sampler.recent(39_500), 0), 100);
        assert!(sampler.recent(40_000).samples.is_empty());
    }

    /// A fixed stride of 256 would see only one of these sessions.
    #[test]
    fn periodic_traffic_is_estimated_without_aliasing() {
        for sessions in [2, 4] {
            let mut sampler = Sampler::default();
            for second in 0..12 {
                let selected = send(&mut sampler, second, 51_200, sessions);
                assert!(second == 0 || (140..260).contains(&selected), "{selected}");
            }
            let recent = sampler.recent(12_000);
            for session in 0..sessions {
                let share = (estimate(&recent, session) * sessions as u64) as f64 / 512_000.0;
                assert!((0.85..1.15).contains(&share), "{session} of {sessions}: {share}");
            }
        }
    }

    #[test]
    fn a_burst_stays_within_the_bound_and_does_not_hide_later_requests() {
        let mut sampler = Sampler::default();
        assert!(send(&mut sampler, 0, 1_000_000, 1) < 4_000);
        let recent = sampler.recent(999);
        assert!(recent.samples.len() < MAX_SAMPLES);
        assert!((800_000..1_200_000).contains(&estimate(&recent, 0)), "{}", estimate(&recent, 0));
        send(&mut sampler, 1, 10, 1);
        assert_eq!(send(&mut sampler, 2, 10, 1), 10);
    }

    #[test]
    fn pipelined_requests_keep_their_total() {
        let mut sampler = Sampler::default();
        sampler.advance(0);
        let outstanding: Vec<_> = (0..20_000).filter_map(|_| sampler.select()).collect();
        outstanding.into_iter().for_each(|weight| sampler.record(sample(weight, 0)));
        let recent = sampler.recent(999);
        assert!((100..MAX_SAMPLES).contains(&recent.samples.len()));
        assert!((16_000..24_000).contains(&estimate(&recent, 0)), "{}", estimate(&recent, 0));
    }

    fn target(op: i32, body: &[u8]) -> Option<(String, bool)> {
        Target::of(op, body).map(|target| (target.path.to_string(), target.is_below))
    }

    fn body(path: &str) -> Vec<u8> {
        let mut body = Vec::new();
        body.put_str(path);
        body.put_i32(0);
        body
    }

    #[test]
    fn a_request_is_attributed_to_its_path_or_an_ancestor() {
        let long = format!("/a/b/{}", "é".repeat(MAX_PATH_BYTES));
        for (op, path, expected) in [
            (code::GET_DATA, "/a/b", Some(("/a/b", false))),
            (code::CREATE2, "/a/lock-", Some(("/a", true))),
            (code::DELETE, "/a", Some(("", true))),
            (code::EXISTS, &long, Some(("/a/b", true))),
            (code::CREATE, "relative", None),
            (code::GET_EPHEMERALS, "/a", None),
        ] {
            let expected = expected.map(|(path, is_below)| (path.to_owned(), is_below));
            assert_eq!(target(op, &body(path)), expected, "{op}");
        }
        let part = |op, path| [MultiHeader { op, done: false, err: -1 }.to_bytes(), body(path)];
        let multi = [part(code::CHECK, "/epoch"), part(code::SET_DATA, "/state")].concat().concat();
        assert_eq!(target(code::MULTI, &multi), Some(("/state".into(), false)));
        assert!((0..multi.len() - 4).all(|len| target(code::MULTI, &multi[..len]).is_none()));
    }
}
