//! A follower whose leader transfers its leadership.

use super::*;

/// Whether the follower dials a successor without an election.
fn follows_successor((mut bench, link): (Bench, LinkId), successor: i64) -> bool {
    bench.hear(link, QuorumPacket::bare(packet::TRANSFER, successor));
    assert!(bench.has_closed(link));
    bench.log_done();
    bench.dials()
}

#[test]
fn a_transfer_counts_only_if_it_names_a_voter() {
    let members = format!("server.4=h4:1:2:observer\n{THREE}");
    for (successor, expected) in [(3, true), (4, false)] {
        let mut bench = Bench::prepared(2, &members, |_| {}, with_failover);
        let link = bench.follow();
        bench.sync(link);
        bench.offer_heartbeats(link);
        assert_eq!(follows_successor((bench, link), successor), expected);
    }
}

#[test]
fn a_transfer_counts_only_on_a_link_with_heartbeats() {
    assert!(!follows_successor(follower(|_| {}), 3));
}
