//! What a learner reports about sessions once it has accepted heartbeats. `replica/PROTOCOL.md` has
//! the rule that uses these reports.

use super::jute::{Put, Reader, Result};
use super::quorum::{QuorumPacket, packet};

/// Keeps a packet below the smallest limit that a link can have.
const SESSIONS_PER_PACKET: usize = 3_072;

/// Each session comes with the rest of its timeout, in ms.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum SessionReport {
    Activity(Vec<(i64, i32)>),
    /// The sessions of the sender's leadership, at its last confirmation by a quorum.
    Handover {
        epoch: i64,
        sessions: Vec<(i64, i32)>,
    },
    /// The servers that had a lease from that leadership.
    LeaseHolders {
        epoch: i64,
        servers: Vec<i64>,
    },
}

impl SessionReport {
    pub fn to_packets(&self) -> Vec<QuorumPacket> {
        match self {
            Self::Activity(sessions) => write_sessions(packet::SESSIONS, 0, sessions),
            Self::Handover { epoch, sessions } => {
                write_sessions(packet::HANDOVER, *epoch, sessions)
            }
            Self::LeaseHolders { epoch, servers } => {
                let data: Vec<u8> = servers.iter().flat_map(|sid| sid.to_be_bytes()).collect();
                vec![QuorumPacket::new(packet::LEASES, *epoch, data)]
            }
        }
    }

    /// `None` for any other packet.
    pub fn read(packet: &QuorumPacket) -> Result<Option<Self>> {
        let sessions = || read_all(packet, |r| Ok((r.i64()?, r.i32()?)));
        let epoch = packet.zxid;
        Ok(Some(match packet.kind {
            packet::SESSIONS => Self::Activity(sessions()?),
            packet::HANDOVER => Self::Handover { epoch, sessions: sessions()? },
            packet::LEASES => Self::LeaseHolders { epoch, servers: read_all(packet, |r| r.i64())? },
            _ => return Ok(None),
        }))
    }
}

fn write_sessions(kind: i32, epoch: i64, sessions: &[(i64, i32)]) -> Vec<QuorumPacket> {
    let write = |chunk: &[(i64, i32)]| {
        let mut data = Vec::new();
        for (session, remaining_ms) in chunk {
            data.put_i64(*session);
            data.put_i32(*remaining_ms);
        }
        QuorumPacket::new(kind, epoch, data)
    };
    sessions.chunks(SESSIONS_PER_PACKET).map(write).collect()
}

fn read_all<T>(packet: &QuorumPacket, read: fn(&mut Reader<'_>) -> Result<T>) -> Result<Vec<T>> {
    let mut reader = Reader::new(packet.payload());
    let mut items = Vec::new();
    while !reader.is_empty() {
        items.push(read(&mut reader)?);
    }
    Ok(items)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_report_is_split_and_a_truncated_one_is_rejected() {
        let report = |ids: std::ops::Range<i64>| SessionReport::Handover {
            epoch: 3,
            sessions: ids.map(|id| (id, -7)).collect(),
        };
        let packets = report(0..5_000).to_packets();
        let parts: Vec<_> = packets.iter().flat_map(|p| SessionReport::read(p).unwrap()).collect();
        assert_eq!(parts, [report(0..3_072), report(3_072..5_000)]);
        for kind in [packet::SESSIONS, packet::HANDOVER, packet::LEASES] {
            assert!(SessionReport::read(&QuorumPacket::new(kind, 0, vec![0; 13])).is_err());
        }
    }
}
