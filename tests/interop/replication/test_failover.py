"""Clients of the surviving servers do not notice the failure of a leader."""

import contextlib
import itertools

import pytest

from harness import failover, tree, zk
from harness.counters import counting, curator
from harness.ensembles import assert_one_tree
from harness.failover import LONG_SYNC_LIMIT, make_leader, tolerating_stalls, transfer
from harness.sessions import closed
from harness.transports import PLAINTEXT

pytestmark = pytest.mark.usefixtures("only_ours")


@contextlib.contextmanager
def frozen(leader, network):
    leader.pause()
    try:
        yield
    finally:
        leader.resume()


@contextlib.contextmanager
def partitioned(leader, network):
    last = len(network.servers)
    for other in range(1, last):
        network.cut(last, other)
    yield
    network.heal()


@contextlib.contextmanager
def unable_to_receive(leader, network):
    last = len(network.servers)
    for other in range(1, last):
        network.drop(last, other, last)
    yield
    network.heal()


@contextlib.contextmanager
def killed(leader, network):
    leader.kill()
    yield
    leader.start()


@contextlib.contextmanager
def stopped(leader, network):
    leader.stop()
    yield
    leader.start()


@contextlib.contextmanager
def transferred(leader, network):
    zk.wait_for("a transfer", lambda: transfer(leader)[0] == 200)
    yield


FAILURES = [frozen, partitioned, unable_to_receive, killed, stopped, transferred]


@pytest.mark.long(keep=["plaintext-3"])
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("size", [3, 5], indirect=True)
def test_clients_do_not_notice_leader_failures(network, size, transport, long):
    """The last server has no clients, and gets the leadership back before each failure."""

    def scenario(lab):
        network.heal()
        kinds = [zk.OURS] * size
        ensemble = failover.start(lab, kinds, LONG_SYNC_LIMIT, transport, network=network)
        *survivors, victim = ensemble
        count = 100 if long and transport is PLAINTEXT else len(FAILURES)
        failures = itertools.islice(itertools.cycle(FAILURES), count)
        # The highest id usually wins the election, so these two cover both roles.
        attached = survivors if long else [survivors[0], survivors[-1]]
        with (
            curator(attached, transport) as advance_curator,
            counting(attached, transport=transport) as advance,
        ):
            for number, failure in enumerate(failures, 1):
                print(f"Failure {number}: {failure.__name__}")
                make_leader(ensemble, size)
                advance()
                with failure(victim, network):
                    zk.wait_leader_among(survivors)
                    advance()
                    advance_curator()
                zk.wait_for("the old leader to follow", lambda: victim.mode() == "follower", 60)
        assert_one_tree(ensemble)

    tolerating_stalls(scenario)


@pytest.mark.long
def test_roles_outlast_a_network_outage_and_stalled_connections_are_replaced(lab, network):
    """The old connections would resume in the same epoch, five seconds after the repair."""
    ensemble = failover.start(lab, [zk.OURS] * 3, LONG_SYNC_LIMIT, network=network)
    assert_one_tree(ensemble)
    for pair in itertools.combinations((1, 2, 3), 2):
        network.cut(*pair)
    failover.assert_stays(8, lambda: all(server.mode() for server in ensemble))
    before = failover.epoch(ensemble[1])
    network.heal()
    zk.wait_for("an election over new connections", lambda: failover.epoch(ensemble[1]) > before)
    ensemble.wait_serving()
    assert_one_tree(ensemble)


def test_a_timeout_of_zero_disables_fast_failover(lab):
    ensemble = failover.start(lab, [zk.OURS] * 3, LONG_SYNC_LIMIT | {"failoverTimeoutMs": 0})
    leader, client = ensemble[3], tree.client(ensemble[1])
    status, response = transfer(leader)
    assert status == 409
    assert "failoverTimeoutMs=0" in response["error"]
    leader.pause()
    failover.assert_stays(2, lambda: ensemble[1].mode() == ensemble[2].mode() == "follower")
    leader.kill()
    assert closed(client)
    zk.wait_leader_among([ensemble[1], ensemble[2]])


def test_an_invalid_timeout_is_replaced_by_the_default(lab):
    ensemble = lab.ensemble([zk.OURS] * 3, LONG_SYNC_LIMIT)
    for server, value in zip(ensemble, ["49", "-1", "1s"]):
        server.config["failoverTimeoutMs"] = value
    for server in ensemble.start_led_by_last():
        value = server.config["failoverTimeoutMs"]
        server.wait_logged(f"failoverTimeoutMs={value}: invalid value; expected 0, or ")
    # A follower has accepted the offer of heartbeats before it serves a client.
    assert_one_tree(ensemble)
    leader = ensemble.leader()
    leader.pause()
    zk.wait_leader_among([server for server in ensemble if server is not leader])
