"""Fast failover and confirmed `sync` in ensembles with Java servers."""

import itertools

import pytest

import wire
from harness import failover, tree, zk
from harness.ensembles import assert_one_tree, put, synced
from harness.failover import LONG_SYNC_LIMIT, transfer
from harness.sessions import EPHEMERAL, closed, exists, session_moves
from wire import create, string

pytestmark = pytest.mark.usefixtures("only_ours")

SYNC_LIMIT_SECONDS = 8
CONFIG = {"tickTime": 1000, "initLimit": 20, "syncLimit": SYNC_LIMIT_SECONDS}
NO_NODE = -101


def test_a_java_voter_disables_fast_detection_and_transfer(lab):
    """The three IronKeeper followers would be a quorum by themselves."""
    ensemble = failover.start(lab, [zk.OURS] * 3 + [zk.JAVA, zk.OURS], LONG_SYNC_LIMIT)
    *followers, leader = ensemble
    zk.wait_for("the leader to recognize Java", lambda: transfer(leader, 5)[0] == 409)
    status, response = transfer(leader, 1)
    assert status == 409
    assert "server 4 does not support fast failover" in response["error"]
    assert_one_tree(ensemble)
    leader.pause()
    failover.assert_stays(3, lambda: all(server.mode() == "follower" for server in followers))


@pytest.mark.long("partitioned-*")
@pytest.mark.parametrize("size", [4], indirect=True)
@pytest.mark.parametrize("failure", ["frozen", "partitioned"])
def test_a_java_observer_drops_its_client_before_the_session_expires(lab, network, failure):
    """The observer cannot reach the new leader. It notices a frozen leader only after `syncLimit`,
    which is longer than the session timeout."""
    kinds = [zk.JAVA, *[zk.OURS] * 3]
    ensemble = failover.start(lab, kinds, CONFIG, observers=[1], network=network)
    leader = ensemble.leader()
    deposed = [1, ensemble.servers.index(leader) + 1]
    majority = [number for number in (2, 3, 4) if number not in deposed]
    for number in majority:
        network.cut(1, number)
    owner = tree.client(ensemble[1], timeout=4000)
    tree.must(owner, wire.CREATE, create("/lock", flags=EPHEMERAL))
    if failure == "frozen":
        leader.pause()
    else:
        for number in majority:
            network.cut(deposed[1], number)
    successor = zk.wait_leader_among([ensemble[number] for number in majority])
    successor.wait_serving()
    tree.wait_gone(successor, "/lock")
    # Had the observer kept the connection, it would answer from its stale tree.
    assert exists(owner, "/lock") is None


def test_sync_and_session_moves_with_only_java_followers(lab):
    ensemble = failover.start(lab, [zk.JAVA, zk.JAVA, zk.OURS], LONG_SYNC_LIMIT)
    clients = [tree.client(server) for server in ensemble]
    for number, (writer, reader) in enumerate(itertools.permutations(clients, 2)):
        put(writer, f"/{number}")
        # No proposal follows, so only the followers' replies to a PING can confirm these.
        for _ in range(3):
            tree.must(reader, wire.SYNC, string("/"))
        assert exists(reader, f"/{number}") == 0
    for server, other in itertools.permutations(ensemble, 2):
        session_moves(server, other)
    assert_one_tree(ensemble)
    assert failover.epoch(ensemble[3]) == 1


def test_a_deposed_leader_does_not_answer_sync(lab, network):
    """Its `syncLimit` is longer than its followers', so it still believes that it leads."""
    ensemble = lab.ensemble([zk.JAVA, zk.JAVA, zk.OURS], CONFIG, tree.FLAGS, network=network)
    *followers, deposed = ensemble
    deposed.config["syncLimit"] = 200
    ensemble.start_led_by_last()
    client = synced(deposed)
    for number in (1, 2):
        network.cut(3, number)
    put(tree.client(zk.wait_leader_among(followers)), "/new")
    assert deposed.mode() == "leader"
    assert exists(client, "/new") == NO_NODE
    client.socket.settimeout(2)
    assert client.call(wire.SYNC, string("/")) is None


@pytest.mark.parametrize("java", [2, 3], ids=["java-follows", "java-leads"])
def test_with_a_java_voter_an_election_disconnects_clients_and_keeps_their_sessions(lab, java):
    kinds = [zk.JAVA if number == java else zk.OURS for number in (1, 2, 3)]
    ensemble = failover.start(lab, kinds, LONG_SYNC_LIMIT)
    client = tree.client(ensemble[1])
    tree.must(client, wire.CREATE, create("/lock", flags=EPHEMERAL))
    assert_one_tree(ensemble)
    ensemble[3].kill()
    assert closed(client)
    assert exists(synced(zk.wait_leader_among([ensemble[1], ensemble[2]])), "/lock") == 0
