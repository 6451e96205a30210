//! The packets that IronKeeper servers add to the quorum protocol for fast failover.
//!
//! A master (a leader or an observer master) offers heartbeats in the data of a PING, which Java
//! ignores. It sends the other packets only after the learner has answered.

use super::jute::{Put, Reader, Record, Result};
use super::quorum::{QuorumPacket, packet};

const OFFER_LEN: usize = 24;
/// A reply stays below 1,024 bytes, which every `jute.maxbuffer` allows between servers.
const MAX_ALERT_LEN: usize = 500;

/// From a master to a learner. Times are in ms, and each server reads only its own timestamps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Heartbeat {
    pub sent_at: i64,
    /// `sent_at` of the learner's latest reply. `None` in the offer.
    pub echo: Option<i64>,
    /// What the learner adds to its timeout for the latency of this link.
    pub allowance: i64,
    /// How long ago a quorum last confirmed the leader. `None` while fast failure detection is off.
    pub lease_age: Option<i64>,
}

/// From a learner to its master.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct HeartbeatReply {
    pub sent_at: i64,
    /// `sent_at` of the heartbeat that this answers.
    pub echo: i64,
}

impl Heartbeat {
    pub fn to_packet(self) -> QuorumPacket {
        let kind = if self.echo.is_some() { packet::HEARTBEAT } else { packet::PING };
        QuorumPacket::new(kind, 0, self.to_bytes())
    }

    pub fn from_packet(packet: &QuorumPacket) -> Option<Self> {
        let is_offer = packet.kind == packet::PING && packet.payload().len() == OFFER_LEN;
        if is_offer || packet.kind == packet::HEARTBEAT { packet.decode().ok() } else { None }
    }
}

/// A heartbeat that is repeated in a vote, because its link lags.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct OvertakingHeartbeat {
    /// `sent_at` of the offer on the link, which identifies that link.
    pub offered_at: i64,
    sent_at: i64,
    echo: i64,
    allowance: i64,
    lease_age: i64,
}

impl OvertakingHeartbeat {
    /// `None` unless the heartbeat has an echo and a lease.
    pub fn new(heartbeat: Heartbeat, offered_at: i64) -> Option<Self> {
        let Heartbeat { sent_at, echo, allowance, lease_age } = heartbeat;
        Some(Self { offered_at, sent_at, echo: echo?, allowance, lease_age: lease_age? })
    }

    pub fn heartbeat(self) -> Heartbeat {
        let Self { sent_at, echo, allowance, lease_age, .. } = self;
        Heartbeat { sent_at, echo: Some(echo), allowance, lease_age: Some(lease_age) }
    }

    pub(super) fn to_line(self) -> String {
        let Self { offered_at, sent_at, echo, allowance, lease_age } = self;
        format!("{offered_at} {sent_at} {echo} {allowance} {lease_age}")
    }

    pub(super) fn parse(line: &str) -> Option<Self> {
        let mut fields = line.split(' ');
        let mut next = || valid_time(fields.next()?.parse().ok()?);
        Some(Self {
            offered_at: next()?,
            sent_at: next()?,
            echo: next()?,
            allowance: next()?,
            lease_age: next()?,
        })
    }
}

impl HeartbeatReply {
    /// The learner's health alert follows the times.
    pub fn to_packet(self, alert: Option<&str>) -> QuorumPacket {
        let mut bytes = self.to_bytes();
        bytes.extend(alert.unwrap_or_default().bytes().take(MAX_ALERT_LEN));
        QuorumPacket::new(packet::HEARTBEAT, 0, bytes)
    }

    pub fn from_packet(packet: &QuorumPacket) -> Option<(Self, Option<String>)> {
        let mut reader = Reader::new(packet.payload());
        let reply = Self::read(&mut reader).ok()?;
        let alert = Some(reader.rest()).filter(|text| (1..=MAX_ALERT_LEN).contains(&text.len()));
        Some((reply, alert.map(|text| String::from_utf8_lossy(text).into_owned())))
    }
}

/// A reply that is repeated in a vote, with all the activity that it overtakes on the link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct OvertakingReply {
    /// Identifies the link, as in [`OvertakingHeartbeat`].
    pub offered_at: i64,
    pub reply: HeartbeatReply,
    /// How far the horizon of an observer master is behind.
    pub lag: i64,
    pub activity: Vec<(i64, i32)>,
}

impl OvertakingReply {
    pub(super) fn to_line(&self) -> String {
        let Self { offered_at, reply: HeartbeatReply { sent_at, echo }, lag, activity } = self;
        let mut line = format!("{offered_at} {sent_at} {echo} {lag}");
        line.extend(activity.iter().map(|(session, ms)| format!(" {session}:{ms}")));
        line
    }

    pub(super) fn parse(line: &str) -> Option<Self> {
        let mut fields = line.split(' ');
        let mut next = || valid_time(fields.next()?.parse().ok()?);
        let offered_at = next()?;
        let reply = HeartbeatReply { sent_at: next()?, echo: next()? };
        let lag = next()?;
        let parse_session = |field: &str| {
            let (session, ms) = field.split_once(':')?;
            Some((session.parse().ok()?, ms.parse().ok()?))
        };
        let activity = fields.map(parse_session).collect::<Option<_>>()?;
        Some(Self { offered_at, reply, lag, activity })
    }
}

pub fn keepalive() -> QuorumPacket {
    QuorumPacket::bare(packet::HEARTBEAT, 0)
}

/// A negative value means none. The bound keeps a peer's value from overflowing.
fn valid_time(ms: i64) -> Option<i64> {
    (ms >= 0).then_some(ms.min(1 << 48))
}

fn read_time(r: &mut Reader<'_>) -> Result<Option<i64>> {
    r.i64().map(valid_time)
}

impl Record for Heartbeat {
    fn read(r: &mut Reader<'_>) -> Result<Self> {
        Ok(Self {
            sent_at: read_time(r)?.unwrap_or_default(),
            allowance: read_time(r)?.unwrap_or_default(),
            lease_age: read_time(r)?,
            echo: if r.is_empty() { None } else { read_time(r)? },
        })
    }

    fn write(&self, out: &mut Vec<u8>) {
        out.put_i64(self.sent_at);
        out.put_i64(self.allowance);
        out.put_i64(self.lease_age.unwrap_or(-1));
        if let Some(echo) = self.echo {
            out.put_i64(echo);
        }
    }
}

impl Record for HeartbeatReply {
    fn read(r: &mut Reader<'_>) -> Result<Self> {
        let sent_at = read_time(r)?.unwrap_or_default();
        Ok(Self { sent_at, echo: read_time(r)?.unwrap_or_default() })
    }

    fn write(&self, out: &mut Vec<u8>) {
        out.put_i64(self.sent_at);
        out.put_i64(self.echo);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offer_is_a_ping_and_both_forms_round_trip() {
        let offer = Heartbeat { sent_at: 5, echo: None, allowance: 7, lease_age: None };
        let beat = Heartbeat { echo: Some(0), lease_age: Some(9), ..offer };
        for (heartbeat, kind) in [(offer, packet::PING), (beat, packet::HEARTBEAT)] {
            let packet = heartbeat.to_packet();
            assert_eq!((packet.kind, packet.decode().ok()), (kind, Some(heartbeat)));
        }
    }

    #[test]
    fn a_reply_carries_a_bounded_alert() {
        let reply = HeartbeatReply { sent_at: 2, echo: 3 };
        let received = |alert| HeartbeatReply::from_packet(&reply.to_packet(alert));
        assert_eq!(received(None), Some((reply, None)));
        assert_eq!(received(Some("Low disk")), Some((reply, Some("Low disk".to_owned()))));
        let long = "€".repeat(1_000);
        assert_eq!(received(Some(&long)), Some((reply, Some("€".repeat(166) + "\u{fffd}"))));
    }

    #[test]
    fn extreme_times_are_bounded() {
        let packet = HeartbeatReply { sent_at: i64::MAX, echo: i64::MIN }.to_packet(None);
        assert_eq!(packet.decode().ok(), Some(HeartbeatReply { sent_at: 1 << 48, echo: 0 }));
    }
}
