"""Fast failover combined with TLS, reconfiguration, `ironkeeper recover` and a restore."""

import shutil

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionLoss

from harness import corruption, failover, transports, tree, zk
from harness.admin_server import SUPER
from harness.counters import KINDS, WAIT_SECONDS, RawCounter, counting
from harness.ensembles import assert_one_tree, is_logged
from harness.failover import LONG_SYNC_LIMIT, tolerating_stalls
from harness.quorum_tls import TLS_ONLY, stores
from harness.reconfig import membership, reconfigure

pytestmark = pytest.mark.usefixtures("only_ours")

# The leaders here are killed, which needs no timeout, and a stall must not cause an election.
CONFIG = LONG_SYNC_LIMIT | {"failoverTimeoutMs": 30_000}
DYNAMIC = CONFIG | {"reconfigEnabled": "true"}


def kill_leader_unnoticed(ensemble, **options):
    """Kills the leader under load on all other servers, then restarts it."""
    leader = ensemble.leader()
    survivors = [server for server in ensemble if server is not leader]
    with counting(survivors, **options) as advance:
        leader.kill()
        zk.wait_leader_among(survivors)
        advance()
        leader.start()
    assert_one_tree(ensemble)


@pytest.mark.long("tls")
@pytest.mark.parametrize("transport", transports.SECURE, indirect=True)
def test_tls_connections_are_held(authority, transport, long):
    config = CONFIG | TLS_ONLY | stores(authority)
    kinds = KINDS if long else (RawCounter,)

    def scenario(lab):
        ensemble = lab.ensemble([zk.OURS] * 3, config, tree.FLAGS)
        transport.configure(ensemble)
        kill_leader_unnoticed(ensemble.start_led_by_last(), kinds=kinds, transport=transport)

    tolerating_stalls(scenario)


def start_dynamic(lab):
    """Server 3 leads and server 4 observes. Also returns the line that makes server 4 a voter."""
    ensemble = failover.start(lab, [zk.OURS] * 4, DYNAMIC, observers=[4])
    for server in ensemble:
        server.keeps_config = True
    return ensemble, "server.4=" + ensemble[4].config["server.4"].replace("observer", "participant")


def test_the_leader_fails_after_a_reconfiguration():
    def scenario(lab):
        ensemble, promotion = start_dynamic(lab)
        survivors = [ensemble[1], ensemble[2], ensemble[4]]
        with counting(survivors[:2]) as advance:
            reconfigure(ensemble, promotion, None)
            zk.wait_for("the promotion", lambda: ensemble[4].mode() == "follower")
            advance()
            ensemble[3].kill()
            zk.wait_leader_among(survivors)
        assert_one_tree(survivors)

    tolerating_stalls(scenario)


def test_the_leader_fails_during_a_reconfiguration(lab):
    """Connections are closed then, but no write is lost or repeated, and the members agree."""
    ensemble, promotion = start_dynamic(lab)
    survivors = [ensemble[1], ensemble[2], ensemble[4]]
    admin = KazooClient(ensemble[2].address, 40, auth_data=[("digest", "super:test")])
    admin.start(30)
    counters = [RawCounter(server) for server in survivors]
    try:
        for counter in counters:
            counter.start()
        zk.wait_for("writes", lambda: all(counter.count for counter in counters))
        # The old quorum accepts the proposal, but the new one needs three of the four servers.
        ensemble[1].pause()
        ensemble[4].pause()
        reply = admin.reconfig_async(promotion, None, None, -1)
        zk.wait_for("the proposal", lambda: is_logged(ensemble[2], promotion.encode()))
        ensemble[3].kill()
        ensemble[1].resume()
        ensemble[4].resume()
        with pytest.raises(ConnectionLoss):
            reply.get(timeout=WAIT_SECONDS)
        zk.wait_leader_among(survivors)
    finally:
        admin.stop()
        admin.close()
        for counter in counters:
            counter.stopped.set()
            counter.join(WAIT_SECONDS)
            counter.close()
    ensemble[3].start()
    zk.wait_for("the promotion", lambda: ensemble[4].mode() in ("follower", "leader"))
    ensemble.wait_serving()
    for counter in counters:
        counter.server = ensemble[3]
        counter.finish()
    assert all(promotion in membership(server) for server in ensemble)
    assert_one_tree(ensemble)


def restart_recovered(ensemble):
    ensemble.kill()
    for server in ensemble.servers[1:]:
        corruption.wiped(server)
    corruption.recover(ensemble[1])
    ensemble[1].start()
    for server in ensemble.servers[1:]:
        server.start()


def restart_restored(ensemble):
    status, headers, snapshot = ensemble[3].http("/commands/snapshot", headers=SUPER)
    assert status == 200
    ensemble.stop()
    for server in ensemble:
        shutil.rmtree(server.version_2)
        server.version_2.mkdir()
        (server.version_2 / f"snapshot.{int(headers['last_zxid'], 16):x}").write_bytes(snapshot)
    ensemble.start()


@pytest.mark.parametrize("restart", [restart_recovered, restart_restored])
def test_the_first_leader_after_a_disaster_fails(restart):
    def scenario(lab):
        ensemble = failover.start(lab, [zk.OURS] * 3, CONFIG)
        assert_one_tree(ensemble)
        restart(ensemble)
        kill_leader_unnoticed(ensemble)

    tolerating_stalls(scenario)
