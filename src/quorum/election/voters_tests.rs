//! Which configurations in a vote count as other voters.

use std::sync::Arc;

use super::*;

const OURS: &str = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n";

fn compare(theirs: Option<String>, reconfig_enabled: bool) -> Voters {
    let verifier = JointVerifier::new(Arc::new(QuorumConfig::parse(OURS, false).unwrap()), None);
    let settings = Settings { reconfig_enabled, ..Settings::new(1) };
    let vote = Notification { config: theirs, ..Notification::from_bytes(&[0; 28]).unwrap() };
    Election::new(settings, verifier, PeerRole::Participant).compare_voters(&vote)
}

#[test]
fn only_lines_that_define_other_quorums_count_and_only_without_reconfiguration() {
    for (theirs, expected) in [
        (format!("{OURS}server.4=d:1:2"), Voters::Different),
        (OURS.replace("server.3=c:1:2", ""), Voters::Different),
        (OURS.replace("server.3", "server.4"), Voters::Different),
        (OURS.replace("c:1:2", "c:1:2:observer"), Voters::Different),
        (format!("{OURS}group.1=1:2:3\nweight.3=0"), Voters::Different),
        (format!("{OURS}server.4=d:1:2|e:1:2"), Voters::Different),
        (format!("{OURS}server.4=d:1:2:observer"), Voters::Same),
        (OURS.replace("c:1:2", "0.0.0.0:3:4;2181"), Voters::Same),
        (format!("{OURS}version=100000000\n#line of a later release"), Voters::Same),
        ("server.1=unreadable".into(), Voters::Same),
    ] {
        assert_eq!(compare(Some(theirs.clone()), false), expected, "{theirs}");
        assert_eq!(compare(Some(theirs.clone()), true), Voters::Same, "{theirs}");
    }
    assert_eq!(compare(None, false), Voters::Same);
}
