//! What IronKeeper adds to a vote: comment lines after the text of the configuration. Java parses
//! that text as a properties file, so it ignores them.
//!
//! Each line is `#NAME VALUE`. A line that is unknown or malformed is ignored, and so are fields
//! after the last known one, so that a later release can add either.

use super::data_report::DataReport;
use super::heartbeat::{OvertakingHeartbeat, OvertakingReply};
use super::identity::Identity;
use super::peer_status::PeerStatus;

/// The version of fast failover. Servers use fast failover only with peers that have the same one.
const FAILOVER_VERSION: &str = "3";

/// The fields are in the order of their lines. A vote from Java has the default.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Extensions {
    pub identity: Option<Identity>,
    pub report: Option<DataReport>,
    /// The text of a configuration that is proposed, and not known to be committed.
    pub(crate) proposal: Option<String>,
    pub(crate) supports_fast_failover: bool,
    pub(crate) status: Option<PeerStatus>,
    pub(crate) heartbeat: Option<OvertakingHeartbeat>,
    pub(crate) reply: Option<OvertakingReply>,
}

impl Extensions {
    /// Splits the text of a vote into the configuration, without comment lines, and the extensions.
    pub(super) fn decode(text: &str) -> (String, Self) {
        let mut parts = text.split("\n#");
        let mut config = parts.next().unwrap_or_default().to_owned();
        let mut comments = Vec::new();
        for part in parts {
            let (comment, later_lines) = part.split_at(part.find('\n').unwrap_or(part.len()));
            comments.extend(comment.split_once(' '));
            config.push_str(later_lines);
        }
        let value = |name| comments.iter().find(|it| it.0 == name).map(|it| it.1);
        let extensions = Self {
            identity: value("identity").and_then(Identity::parse),
            report: value("data").and_then(DataReport::parse),
            proposal: value("next").map(|line| line.replace('\t', "\n")),
            supports_fast_failover: value("protocol") == Some(FAILOVER_VERSION),
            status: value("status").and_then(PeerStatus::parse),
            heartbeat: value("heartbeat").and_then(OvertakingHeartbeat::parse),
            reply: value("reply").and_then(OvertakingReply::parse),
        };
        (config, extensions)
    }

    /// The text of a vote. A line that would make the text longer than `max_len` is left out.
    pub(super) fn encode(&self, config: &str, max_len: usize) -> String {
        let values = [
            ("identity", self.identity.map(|it| it.to_string())),
            ("data", self.report.map(DataReport::to_line)),
            // A configuration contains no tab.
            ("next", self.proposal.as_ref().map(|text| text.replace('\n', "\t"))),
            ("protocol", self.supports_fast_failover.then(|| FAILOVER_VERSION.to_owned())),
            ("status", self.status.map(PeerStatus::to_line)),
            ("heartbeat", self.heartbeat.map(OvertakingHeartbeat::to_line)),
            ("reply", self.reply.as_ref().map(OvertakingReply::to_line)),
        ];
        let mut text = config.to_owned();
        for (name, value) in values {
            let Some(value) = value else { continue };
            let line = format!("\n#{name} {value}");
            if text.len() + line.len() <= max_len {
                text.push_str(&line);
            }
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::data_report::VerifiedTree;
    use crate::wire::peer_status::Phase;

    const CONFIG: &str = "server.1=a:1:2:participant\nversion=0";
    /// Every line, in the format and order of release 0.11.0.
    const LINES: [&str; 7] = [
        "\n#identity 2 7 9 4 00000000000000ab,3,true,- true 8 - false false true",
        "\n#data intact 7 true false 0 false 0 false 6:99",
        "\n#next server.1=a:1:2:participant\tversion=5",
        "\n#protocol 3",
        "\n#status 1 true 30 7 5 false 2 true 1 9 40 1",
        "\n#heartbeat 1 2 3 4 5",
        "\n#reply 1 2 3 4 -9:4000 8:6000",
    ];

    fn decode(lines: &[&str]) -> Extensions {
        let (config, extensions) = Extensions::decode(&(CONFIG.to_owned() + &lines.concat()));
        assert_eq!(config, CONFIG);
        extensions
    }

    #[test]
    fn each_line_has_a_field_and_is_written_as_it_was_read() {
        let all = decode(&LINES);
        assert_eq!(all.encode(CONFIG, usize::MAX), CONFIG.to_owned() + &LINES.concat());
        for line in LINES {
            assert_eq!(decode(&[line]).encode("", usize::MAX), line);
        }
        assert_eq!(all.identity.unwrap().instance, 7);
        assert_eq!(all.report.unwrap().tree, Some(VerifiedTree { last_verified: 6, digest: 99 }));
        assert_eq!(all.proposal.unwrap(), "server.1=a:1:2:participant\nversion=5");
        let status = all.status.unwrap();
        assert_eq!((status.phase, status.disk_wait, status.echo), (Phase::Suspecting, 30, 5));
        let heartbeat = all.heartbeat.unwrap().heartbeat();
        assert_eq!((heartbeat.sent_at, heartbeat.echo, heartbeat.allowance), (2, Some(3), 4));
        assert_eq!(all.reply.unwrap().activity, [(-9, 4_000), (8, 6_000)]);
    }

    #[test]
    fn an_unknown_line_is_ignored_in_any_place() {
        for unknown in ["\n#later 1 2", "\n#later", "\n#", "\n#database intact 1 true true 0"] {
            for at in 0..=LINES.len() {
                let lines = [&LINES[..at], &[unknown], &LINES[at..]].concat();
                assert_eq!(decode(&lines), decode(&LINES), "{unknown} at {at}");
            }
        }
        assert_eq!(Extensions::decode("a=1\n#later\nb=2").0, "a=1\nb=2");
    }

    #[test]
    fn a_malformed_line_counts_as_none() {
        for line in [
            "\n#identity 2 7",
            "\n#data ",
            "\n#data intact 7",
            "\n#data other 7 true false 0",
            "\n#protocol 4",
            "\n#status ",
            "\n#status 1 true 30",
            "\n#status 3 true 30 7 5 false 2 true 1 9 0 0",
            "\n#heartbeat 1 2 -1 4 5",
            "\n#reply 1 2 3 4 8:6000 7:",
        ] {
            assert_eq!(decode(&[line]), Extensions::default(), "{line}");
        }
    }

    #[test]
    fn a_line_that_does_not_fit_is_left_out_whole() {
        let all = decode(&LINES);
        let without_reply = LINES[..6].concat();
        assert_eq!(all.encode("", LINES.concat().len() - 1), without_reply);
        assert_eq!(all.encode("", LINES[3].len()), LINES[3]);
        assert_eq!(all.encode(CONFIG, CONFIG.len()), CONFIG);
    }
}
