//! The metrics that a replica counts.

use super::*;
use crate::base::metrics::Registry;
use crate::wire::txn::CreateTtlTxn;

fn counted_in(registry: &Registry) -> impl FnOnce(Setup, &mut DataTree) -> Setup {
    |setup, _| Setup { metrics: registry.shard(), ..setup }
}

#[test]
fn the_election_time_is_that_from_the_first_vote_to_the_result() {
    let mut bench = Bench::new(2, THREE);
    bench.wait(700);
    bench.hear_of_leader(EPOCH);
    let basics = bench.replica().metrics.election_time.total().basics;
    assert_eq!((basics.count, basics.max()), (1, 700));
}

#[test]
fn a_leader_counts_each_proposal_and_its_latency_unless_the_clock_was_set_back() {
    let registry = Registry::default();
    let mut bench = leader_of_three(counted_in(&registry));
    for (zxid, latency) in [(FIRST, 30), (FIRST + 1, -30)] {
        bench.greet(0);
        bench.host.now.wall += latency;
        bench.hear(FOLLOWER, QuorumPacket::bare(packet::ACK, zxid));
    }
    assert_eq!(bench.replica().metrics.proposal_count.get(), 2);
    let basics = &registry.totals().ack_latency["3"].basics;
    assert_eq!((basics.count, basics.min()), (1, 30));
}

#[test]
fn containers_and_ttl_znodes_count_as_writes_of_their_namespace() {
    let registry = Registry::default();
    let mut bench = Bench::prepared(2, THREE, |_| {}, counted_in(&registry));
    let link = bench.follow();
    bench.sync(link);
    let data = Some(b"data".as_slice().into());
    let container = CreateContainerTxn { path: "/c".into(), data, ..Default::default() };
    bench.hear_commit(link, &record(FIRST, 1, 1, Txn::CreateContainer(container)));
    let ttl = CreateTtlTxn { path: "/ttl".into(), ttl: 1, ..Default::default() };
    bench.hear_commit(link, &record(FIRST + 1, 1, 2, Txn::CreateTtl(ttl)));
    let writes = registry.totals().write_per_namespace;
    assert_eq!((writes["c"].basics.max(), writes["ttl"].basics.max()), (6, 4));
}
