//! What a server reports about itself in `srvr`. Pure. Java: `ServerStats`.

use std::fmt;

use crate::admin::Json;
use crate::wire::{counter_of, epoch_of};

/// The role that a server has taken.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Mode {
    Leader,
    Follower,
    Observer,
    Standalone,
    /// Such as `read-only`. The server accepts no writes.
    Other(String),
}

impl Mode {
    fn parse(text: &str) -> Self {
        let known = [Self::Leader, Self::Follower, Self::Observer, Self::Standalone];
        let found = known.into_iter().find(|mode| mode.as_str() == text);
        found.unwrap_or_else(|| Self::Other(text.to_owned()))
    }

    pub fn as_str(&self) -> &str {
        match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Observer => "observer",
            Self::Standalone => "standalone",
            Self::Other(text) => text,
        }
    }

    pub fn is_voter(&self) -> bool {
        matches!(self, Self::Leader | Self::Follower)
    }
}

impl fmt::Display for Mode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ServerStats {
    /// `None` if the server reports that it is not serving.
    pub mode: Option<Mode>,
    pub version: Option<String>,
    pub zxid: Option<i64>,
    /// Only in the `srvr` of a leader that has proposed a transaction.
    pub proposal_sizes: Option<ProposalSizes>,
}

/// In bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProposalSizes {
    pub last: u64,
    pub max: u64,
}

impl ProposalSizes {
    fn parse(text: &str) -> Option<Self> {
        let mut sizes = text.split('/');
        Some(Self { last: sizes.next()?.parse().ok()?, max: sizes.nth(1)?.parse().ok()? })
    }
}

impl ServerStats {
    pub fn parse(srvr: &str) -> Self {
        let field = |name| srvr.lines().find_map(|line| line.strip_prefix(name));
        let zxid = field("Zxid: 0x").and_then(|hex| u64::from_str_radix(hex, 16).ok());
        Self {
            mode: field("Mode: ").map(Mode::parse),
            version: field("Zookeeper version: ").map(release),
            zxid: zxid.map(u64::cast_signed),
            proposal_sizes: field("Proposal sizes last/min/max: ").and_then(ProposalSizes::parse),
        }
    }

    /// From the response to the AdminServer command `server_stats`.
    pub fn from_json(json: &Json) -> Self {
        let stats = json.at("server_stats");
        Self {
            mode: stats.at("server_state").as_str().map(Mode::parse),
            version: json.at("version").as_str().map(release),
            zxid: stats.at("last_processed_zxid").as_i64(),
            proposal_sizes: None,
        }
    }

    /// Whether the server has a role in an ensemble. It keeps that role for a while after it has
    /// been cut off, or its disk has stalled, so this does not show that it serves.
    pub fn has_role(&self) -> bool {
        matches!(self.mode, Some(Mode::Leader | Mode::Follower | Mode::Observer))
    }

    /// The transactions behind a leader at `zxid`; at least those of the leader's epoch.
    pub fn lag(&self, zxid: i64) -> Option<i64> {
        let own = self.zxid?;
        if epoch_of(own) < epoch_of(zxid) {
            return Some(i64::from(counter_of(zxid)));
        }
        Some(zxid.saturating_sub(own).max(0))
    }
}

/// A version without its build date, and without Java's commit hash.
pub fn release(version: &str) -> String {
    let version = version.split(',').next().unwrap_or_default();
    match version.split_once('-') {
        Some((number, revision)) if !revision.starts_with("ironkeeper") => number.to_owned(),
        _ => version.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_is_never_negative_and_does_not_count_epochs() {
        let lag = |zxid: &str| ServerStats::parse(&format!("Zxid: {zxid}\n")).lag(0x2_0000_0005);
        assert_eq!(
            ["0x200000003", "0x200000007", "0x100000009", "?"].map(lag),
            [Some(2), Some(0), Some(5), None]
        );
    }
}
