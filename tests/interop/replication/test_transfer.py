"""Planned changes of leader: the `transfer_leadership` command, and stopping or removing it."""

import time

import pytest
from kazoo.client import KazooClient

from harness import failover, tree, zk
from harness.admin_server import SUPER, admin_command, wait_for_http
from harness.counters import counting
from harness.ensembles import assert_one_tree, put
from harness.failover import LONG_SYNC_LIMIT, epoch, tolerating_stalls, transfer
from harness.quorum_tls import TLS_ONLY, stores
from harness.reconfig import make_standalone

pytestmark = pytest.mark.usefixtures("only_ours")

# These tests count epochs, so a stalled machine must not cause an election.
CONFIG = LONG_SYNC_LIMIT | {"failoverTimeoutMs": 30_000}
# Java begins no epoch for this many seconds after the leader's SIGTERM.
JAVA_ELECTION = 0.6


def success(leader_id):
    return 200, {"leader_id": leader_id, "command": "transfer_leadership", "error": None}


@pytest.mark.parametrize("variant", ["plain", "observer", "tls"])
def test_transfer_under_load(authority, variant):
    config = CONFIG | (TLS_ONLY | stores(authority) if variant == "tls" else {})
    observers = [4] if variant == "observer" else []

    def scenario(lab):
        kinds = [zk.OURS] * (3 + len(observers))
        ensemble = failover.start(lab, kinds, config, observers=observers)
        leader, first_epoch = 3, epoch(ensemble[3])
        targets = [1, 2, None, None]
        with counting(ensemble.servers) as advance:
            for target in targets:
                status, response = transfer(ensemble[leader], target)
                assert (status, response) == success(target or response.get("leader_id"))
                assert response["leader_id"] != leader
                advance()
                leader = response["leader_id"]
                assert ensemble[leader].mode() == "leader"
            assert transfer(ensemble[leader], leader) == success(leader)
        assert epoch(ensemble[leader]) == first_epoch + len(targets)
        assert_one_tree(ensemble)

    tolerating_stalls(scenario)


def test_a_leader_that_serves_no_clients_transfers(lab):
    ensemble = failover.start(lab, [zk.OURS] * 3, CONFIG)
    ensemble[1].kill()
    ensemble[1].config["leaderServes"] = "no"
    ensemble[1].start()
    wait_for_http(ensemble[1])
    failover.make_leader(ensemble, 1)
    zk.wait_for("a transfer", lambda: transfer(ensemble[1], 2) == success(2))


@pytest.fixture(scope="module")
def degraded(only_ours):
    """Server 1 is down, 2 follows, 3 leads and 4 observes."""
    with zk.Lab() as lab:
        ensemble = failover.start(lab, [zk.OURS] * 4, CONFIG, observers=[4])
        ensemble[1].kill()
        zk.wait_for("one follower", lambda: ensemble[3].mntr()["synced_followers"] == "1")
        yield ensemble


@pytest.mark.parametrize(
    ("number", "target", "status", "error"),
    [
        (3, "two", 400, "Invalid server id 'two'"),
        (3, "", 400, "Invalid server id ''"),
        (3, 2**63, 400, "Invalid server id"),
        (3, 9, 409, "server 9 is not a voter"),
        (3, -1, 409, "server -1 is not a voter"),
        (3, 4, 409, "server 4 is not a voter"),
        (3, 1, 409, "server 1 is down or not synced"),
        (2, 2, 409, "not the leader. Send the command to server 3"),
        (4, None, 409, "not the leader. Send the command to server 3"),
    ],
)
def test_invalid_transfer(degraded, number, target, status, error):
    before = epoch(degraded[3])
    actual, response = transfer(degraded[number], target)
    assert actual == status
    assert error in response["error"]
    is_transient = status == 409 and "not a voter" not in error
    assert response.get("error_code") == ("ensemble_changing" if is_transient else None)
    assert (degraded[3].mode(), epoch(degraded[3])) == ("leader", before)


@pytest.mark.parametrize(
    ("method", "headers", "status"),
    [
        ("POST", {}, 401),
        ("POST", {"Authorization": "digest super:mistyped"}, 403),
        ("GET", SUPER, 500),
    ],
    ids=["no-credentials", "wrong-credentials", "get"],
)
def test_rejected_request(degraded, method, headers, status):
    before = epoch(degraded[3])
    assert admin_command(degraded[3], "transfer_leadership?id=2", method, headers)[0] == status
    assert (degraded[3].mode(), epoch(degraded[3])) == ("leader", before)


def test_a_standalone_server_refuses(lab):
    server = lab.server(zk.OURS, zk.with_http(), tree.FLAGS).start()
    wait_for_http(server)
    status, response = transfer(server)
    assert status == 409
    assert "not the leader of an ensemble" in response["error"]


@pytest.mark.parametrize("asked", [1, 3], ids=["through-a-follower", "through-the-leader"])
def test_removing_the_leader_under_load(asked):
    def scenario(lab):
        ensemble = failover.start(lab, [zk.OURS] * 3, CONFIG | {"reconfigEnabled": "true"})
        *survivors, _ = ensemble
        admin = KazooClient(ensemble[asked].address, 40, auth_data=[("digest", "super:test")])
        admin.start(30)
        try:
            with counting(survivors):
                assert b"server.3=" not in admin.reconfig(None, "3", None)[0]
                zk.wait_leader_among(survivors)
        finally:
            admin.stop()
            admin.close()
        assert_one_tree(survivors)

    tolerating_stalls(scenario)


@pytest.mark.parametrize("timeout", [30_000, 0], ids=["fast-failover", "no-fast-failover"])
def test_the_leader_continues_alone_after_all_servers_were_stopped(lab, timeout):
    """Its signal arrives first. The others later return with their old data."""

    def stop_all():
        ensemble = failover.start(lab, [zk.OURS] * 3, CONFIG | {"failoverTimeoutMs": timeout})
        put(tree.client(ensemble[3]), "/before")
        began = time.monotonic()
        ensemble[3].process.terminate()
        time.sleep(JAVA_ELECTION / 2)
        ensemble[1].stop()
        is_in_time = time.monotonic() - began < JAVA_ELECTION
        ensemble[2].stop()
        assert ensemble[3].process.wait(20) == 0
        return is_in_time and ensemble

    ensemble = zk.wait_for("a stop that the machine does not delay", stop_all, 120)
    make_member = make_standalone(ensemble[3])
    put(tree.client(ensemble[3].start()), "/alone")
    ensemble[3].stop()
    make_member()
    ensemble[3].start(wait=False)
    ensemble[2].start()
    ensemble[1].start()
    assert_one_tree(ensemble, ["/before", "/alone"])


def test_a_leader_is_started_again_before_it_has_exited(lab):
    ensemble = failover.start(lab, [zk.OURS] * 3, CONFIG)
    previous, ensemble[3].process = ensemble[3].process, None
    previous.terminate()
    ensemble[3].start(wait=False)
    assert previous.wait(20) == 0
    ensemble.wait_serving()
    assert_one_tree(ensemble)
