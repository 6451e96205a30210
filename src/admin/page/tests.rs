//! The ensemble as the page shows it on a leader, a follower and a server without a leader.

use super::*;
use crate::net::{RecentRequests, Sample};
use crate::pipeline::ConnId;

const SERVERS: &str = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n";
const OBSERVER: &str = "server.4=d:1:2:observer\n";

fn contact(sid: i64, is_synced: bool) -> Contact {
    Contact { sid, is_synced, log: is_synced.then_some((7, 2)), heard: 400 }
}

fn view_of(membership: &QuorumConfig) -> EnsembleView<'_> {
    EnsembleView {
        me: 3,
        mode: "",
        serving: Serving::Yes,
        waits_for_disk: false,
        node: None,
        membership: Some(membership),
        has_observer_masters: false,
        page: ("https", 8080),
        is_page_local: false,
        zxid: 9,
        last_seen: LastSeen::default(),
        now: 1_000,
    }
}

/// The health level, headline and member states that server 3 shows.
fn summary(
    servers: &str,
    mode: &'static str,
    leader: Option<i64>,
    contacts: &[Contact],
    unreachable: &[i64],
) -> String {
    let membership = QuorumConfig::parse(servers, false).unwrap();
    let unreachable = unreachable.iter().map(|sid| (*sid, None)).collect();
    let contacts = contacts.to_vec();
    let node = ReplicaReport { leader, contacts, unreachable, ..ReplicaReport::default() };
    let view = EnsembleView { mode, node: Some(&node), ..view_of(&membership) };
    let (level, headline) = view.headline();
    let states = membership.servers.values().map(|server| {
        let contact = node.contacts.iter().find(|contact| contact.sid == server.id);
        view.member_state(server, contact.copied()).1
    });
    format!("{level}: {headline} ({})", states.collect::<Vec<_>>().join(", "))
}

#[test]
fn the_leader_shows_which_followers_are_in_sync() {
    let both = [contact(1, true), contact(2, true)];
    assert_eq!(
        summary(SERVERS, "leader", Some(3), &both, &[]),
        "good: Leader: 3 of 3 servers in sync (follower, follower, leader)"
    );
    assert_eq!(
        summary(SERVERS, "leader", Some(3), &[contact(1, false), contact(2, true)], &[]),
        "poor: Leader: 2 of 3 servers in sync. One more failure can lose the quorum \
         (syncing, follower, leader)"
    );
    assert_eq!(
        summary(&(SERVERS.to_owned() + OBSERVER), "leader", Some(3), &both[1..], &[1]),
        "poor: Leader: 2 of 3 voters in sync. One more failure can lose the quorum \
         (unreachable, follower, leader, not following)"
    );
    let five = SERVERS.to_owned() + "server.4=d:1:2\nserver.5=e:1:2\n";
    let three = [contact(1, true), contact(2, true), contact(4, true)];
    assert_eq!(
        summary(&five, "leader", Some(3), &three, &[]),
        "poor: Leader: 4 of 5 servers in sync \
         (follower, follower, leader, follower, not following)"
    );
}

#[test]
fn other_members_show_reachability() {
    assert_eq!(
        summary(SERVERS, "follower", Some(2), &[contact(2, true)], &[1]),
        "poor: 2 of 3 servers reachable; server 2 is the leader (unreachable, leader, follower)"
    );
    let with_observer = SERVERS.to_owned() + OBSERVER;
    assert_eq!(
        summary(&with_observer, "follower", Some(2), &[contact(2, true)], &[]),
        "good: 3 of 3 voters reachable; server 2 is the leader \
         (reachable, leader, follower, unknown)"
    );
    assert_eq!(
        summary(SERVERS, "", None, &[], &[1, 2]),
        "bad: No leader: 1 of 3 servers reachable \
         (unreachable, unreachable, looking)"
    );
}

#[test]
fn other_members_are_linked_unless_they_share_a_host() {
    let servers = SERVERS.to_owned() + "server.4=b:3:4\nserver.5=[2001:db8::5]:1:2\n";
    let membership = QuorumConfig::parse(&servers, false).unwrap();
    let pages = [1, 2, 3, 4, 5].map(|id| view_of(&membership).page_of(id).unwrap_or_default());
    assert_eq!(pages, ["https://a:8080/", "", "", "", "https://[2001:db8:0:0:0:0:0:5]:8080/"]);
    assert_eq!(EnsembleView { is_page_local: true, ..view_of(&membership) }.page_of(1), None);
}

#[test]
fn clients_are_counted_by_address_and_ranked_by_their_current_rate() {
    let connection = |last: u8, port: u16, received| ConnInfo {
        peer: ([10, 0, 0, last], port).into(),
        received,
        max_latency: i64::from(port),
        ..crate::admin::tests::connection(port, 0)
    };
    let mut all: Vec<_> = (1..=12).map(|last| connection(last, 1, u64::from(last))).collect();
    all.push(connection(3, 5, 100));
    all.push(connection(4, 6, 1_000_000));
    let (conn, address) = (ConnId(1), [10, 0, 0, 3].into());
    let sample =
        Sample { weight: 25, conn, session: 1, address, is_write: true, bytes: 8, target: None };
    let recent = RecentLoad(RecentRequests { millis: 10_000, samples: vec![sample] });
    let text = clients(&all, &recent).to_string();
    assert!(text.contains("\"addresses\" : 12"), "{text}");
    let first = text.split("\"address\" : ").nth(1).unwrap();
    let fields = ["\"10.0.0.3\"", "\"connections\" : 2", "\"requests\" : 103", "_ms\" : 5"];
    assert!(fields.iter().all(|field| first.contains(field)), "{text}");
    assert!(first.contains("\"writes_per_second\" : 2.5"), "{text}");
    assert_eq!(text.matches("\"address\"").count(), TOP_ROWS);
}
