"""Servers on a network of the test's own making: cut off, cut in halves, cut one way, slowed down,
paused and killed, while clients write, read what they wrote, and watch."""

import itertools
import random
import shutil
import time

import pytest
from kazoo.client import KazooClient

from harness import zk
from harness.network import SECOND, SUBNET
from harness.register import TICK, begin, settle, writes

five = pytest.mark.parametrize("size", [5], indirect=True, ids=["five"])


@pytest.fixture
def cluster(lab, quorum_kind, network, size):
    ensemble = lab.ensemble([quorum_kind] * size, {"tickTime": TICK}, network=network).start()
    clients, watching = begin(ensemble)
    yield ensemble, clients
    for client in [*clients, watching]:
        client.end()
    assert not watching.faults, watching.faults[:5]
    assert watching.events > 0


def number_of(ensemble, server):
    return ensemble.servers.index(server) + 1


def epoch(server):
    return int((server.version_2 / "currentEpoch").read_text())


def session_ids(clients):
    """Waits until each client is connected."""
    return [zk.wait_for("a session", lambda c=c: c.client.client_id)[0] for c in clients]


def refuses(server):
    return "not currently serving" in server.word("srvr")


# Packets just stop: whoever is out of touch has noticed after syncLimit, and a little.
NOTICED = 2 * 5 * TICK / 1000 + 2


def test_leader_isolated(cluster, network):
    """The old leader stops serving although its clients can reach it. The other two replace it in
    one election, before any session expires."""
    ensemble, clients = cluster
    leader = ensemble.leader()
    number = number_of(ensemble, leader)
    others = [n for n in (1, 2, 3) if n != number]
    old_epoch, sessions = epoch(leader), session_ids(clients)
    for other in others:
        network.cut(number, other)
    zk.wait_for("the isolated leader to step down", lambda: refuses(leader), NOTICED)
    zk.wait_leader_among([ensemble[n] for n in others])
    writes(clients, 20)
    assert epoch(ensemble.leader()) == old_epoch + 1
    assert session_ids(clients) == sessions
    network.heal()
    settle(ensemble, clients)


def test_follower_isolated(cluster, network, quorum_kind, long):
    ensemble, clients = cluster
    leader = number_of(ensemble, ensemble.leader())
    follower = next(n for n in (1, 2, 3) if n != leader)
    for other in {1, 2, 3} - {follower}:
        network.cut(follower, other)
    zk.wait_for("it to stop serving", lambda: refuses(ensemble[follower]), NOTICED)
    writes(clients, 20)
    if long:
        # So long that the kernel tries to deliver old packets only every 10 seconds or so.
        end = time.monotonic() + 16
        zk.wait_for("a long cut", lambda: time.monotonic() > end)
    assert ensemble[leader].mode() == "leader"
    network.heal()
    ensemble[follower].wait_serving(8 if quorum_kind == zk.OURS else 60)
    settle(ensemble, clients)


@five
def test_halves(cluster, network):
    """The three serve, the two with the leader among them refuse, though all clients reach all."""
    ensemble, clients = cluster
    leader = number_of(ensemble, ensemble.leader())
    numbers = [leader, *({1, 2, 3, 4, 5} - {leader})]
    few, many = numbers[:2], numbers[2:]
    for one, other in itertools.product(few, many):
        network.cut(one, other)
    for number in few:
        zk.wait_for("the two to refuse", lambda n=number: refuses(ensemble[n]), NOTICED)
    zk.wait_leader_among([ensemble[n] for n in many])
    writes(clients, 20)
    assert all(refuses(ensemble[number]) for number in few)
    network.heal()
    settle(ensemble, clients)


def test_one_of_two_networks(lab, quorum_kind, network):
    """Every server has an address in each. What goes into the first one vanishes; then that one
    works again, and the second does not."""
    flags = ["-Dzookeeper.multiAddress.enabled=true"]
    ensemble = lab.ensemble([quorum_kind] * 3, {"tickTime": TICK}, flags, network=network)
    for server, number in itertools.product(ensemble, (1, 2, 3)):
        between, clients = server.config[f"server.{number}"].split(";")
        second = between.replace(SUBNET, SECOND)
        server.config[f"server.{number}"] = f"{between}|{second};{clients}"
    network.swallow(SUBNET)
    ensemble.start()
    clients, watching = begin(ensemble)
    network.heal()
    network.swallow(SECOND)
    writes(clients, 20)
    network.heal()
    settle(ensemble, clients)
    watching.end()
    assert not watching.faults, watching.faults[:5]


def test_a_slow_link(lab, quorum_kind, network):
    """A follower without a disk gets everything over a link on which that takes longer than
    initLimit: as long as it comes on, nobody loses patience."""
    config = {"tickTime": TICK, "initLimit": 5}
    ensemble = lab.ensemble([quorum_kind] * 3, config, network=network).start()
    filler = KazooClient(ensemble.addresses)
    filler.start(30)
    for n in range(6):
        filler.create(f"/filler-{n}", random.randbytes(100_000))
    filler.stop()
    filler.close()
    leader = ensemble.leader()
    number = next(n for n in (1, 2, 3) if ensemble[n] is not leader)
    ensemble[number].kill()
    shutil.rmtree(ensemble[number].version_2)
    network.slow_down(number, "1mbit")
    # A larger window overflows the queue, and lost retransmissions can stall TCP for initLimit.
    network.limit_receive_window(number, 32_768)
    snapshots = int(leader.mntr()["snap_count"])
    ensemble[number].start(wait=False)
    ensemble[number].wait_serving(40)
    network.heal()
    assert ensemble.leader() is leader
    assert int(leader.mntr()["snap_count"]) == snapshots + 1


def test_a_snapshot_may_stall_for_init_limit(lab, only_ours, network):
    config = {"tickTime": TICK, "initLimit": 120, "syncLimit": 4}
    ensemble = lab.ensemble([zk.OURS] * 3, config, network=network).start_led_by_last()
    follower, leader = ensemble[1], ensemble[3]
    follower.kill()
    shutil.rmtree(follower.version_2)
    filler = KazooClient(leader.address)
    filler.start(30)
    for n in range(12):
        filler.create(f"/filler-{n}", random.randbytes(500_000))
    filler.stop()
    filler.close()
    network.slow_down(1, "1mbit")
    snapshots = int(leader.mntr()["snap_count"])
    follower.start(wait=False)
    zk.wait_for("the transfer", lambda: int(leader.mntr()["snap_count"]) > snapshots)
    follower.pause()
    network.heal()
    time.sleep(5 * config["syncLimit"] * TICK / 1000)
    follower.resume()
    follower.wait_serving(40)
    assert int(leader.mntr()["snap_count"]) == snapshots + 1


def test_cut_one_way(cluster, network):
    """The leader hears nobody, but is heard."""
    ensemble, clients = cluster
    leader = number_of(ensemble, ensemble.leader())
    for other in {1, 2, 3} - {leader}:
        network.drop(leader, other, leader)
    zk.wait_for("it to step down", lambda: refuses(ensemble[leader]), NOTICED)
    writes(clients, 20)
    network.heal()
    settle(ensemble, clients)


def test_cut_between_two(cluster, network):
    """The leader and a follower do not see each other, both see the third: service goes on, under
    the same leader."""
    ensemble, clients = cluster
    leader = ensemble.leader()
    number = number_of(ensemble, leader)
    follower = next(n for n in (1, 2, 3) if n != number)
    network.cut(number, follower)
    zk.wait_for("the follower to notice", lambda: refuses(ensemble[follower]), NOTICED)
    writes(clients, 20)
    assert leader.mode() == "leader"
    network.heal()
    settle(ensemble, clients)


def test_leader_paused(cluster):
    ensemble, clients = cluster
    leader = ensemble.leader()
    leader.pause()
    others = [s for s in ensemble if s is not leader]
    zk.wait_leader_among(others)
    writes(clients, 20)
    leader.resume()
    settle(ensemble, clients)


def test_follower_paused(cluster):
    """For longer than the leader waits for it: it is missed by nobody, and comes back."""
    ensemble, clients = cluster
    leader = ensemble.leader()
    follower = next(s for s in ensemble if s is not leader)
    follower.pause()

    def followers(count):
        return lambda: leader.mntr().get("synced_followers") == str(count)

    zk.wait_for("the leader to give it up", followers(1), 30)
    writes(clients, 20)
    assert leader.mode() == "leader"
    follower.resume()
    zk.wait_for("it to come back", followers(2), 30)
    settle(ensemble, clients)


def test_killed_again_and_again(cluster, long):
    ensemble, clients = cluster
    for turn in range(20 if long else 4):
        victim = ensemble.servers[turn % 3] if turn % 2 else ensemble.leader()
        victim.kill()
        writes(clients, 10)
        victim.start()
    settle(ensemble, clients)
