"""Under partial failures a session expires neither early nor late, and after its connection."""

import contextlib
import time

import pytest

import wire
from harness import failover, tree, zk
from harness.sessions import EPHEMERAL, exists, sees
from wire import create

pytestmark = pytest.mark.usefixtures("only_ours")

CONFIG = {"tickTime": 500, "initLimit": 60, "syncLimit": 60, "maxSessionTimeout": 120_000}


def lock(server, timeout):
    holder = tree.client(server, timeout)
    tree.must(holder, wire.CREATE, create("/lock", flags=EPHEMERAL))
    return holder


def replace_leader(ensemble, cause):
    old = ensemble.leader()
    if cause == "frozen":
        old.pause()
    else:
        zk.wait_for("a transfer", lambda: failover.transfer(old)[0] == 200)
    new = zk.wait_leader_among([server for server in ensemble if server is not old])
    old.resume()
    zk.wait_for("the old leader to follow", lambda: old.mode() == "follower")
    return new


@pytest.mark.long(keep=["frozen-open"])
@pytest.mark.parametrize("socket", ["open", "closed"])
@pytest.mark.parametrize("cause", ["frozen", "transferred"])
def test_elections_do_not_keep_a_dead_client_alive(lab, cause, socket):
    """No leader lasts for as long as the session timeout."""
    ensemble = failover.start(lab, [zk.OURS] * 3, CONFIG)
    last_heard = time.monotonic()
    holder = lock(ensemble.leader(), 6000)
    if socket == "closed":
        holder.socket.close()
    for _ in range(12):
        leader = replace_leader(ensemble, cause)
        time.sleep(1.5)
        if not sees(leader, "/lock"):
            assert time.monotonic() - last_heard >= 6
            return
    pytest.fail("the lock has survived 12 leaders")


def test_a_partitioned_follower_drops_a_lock_holder_before_its_session_expires(lab, network):
    config = CONFIG | {"failoverTimeoutMs": 8000}
    ensemble = failover.start(lab, [zk.OURS] * 3, config, network=network)
    contender = tree.client(ensemble[3])
    holder = lock(ensemble[1], 1000)
    network.cut(1, 3)
    network.cut(1, 2)

    def is_released():
        is_free = exists(contender, "/lock") == -101
        with contextlib.suppress(OSError):
            assert exists(holder, "/lock") != 0 or not is_free, "two clients hold the lock"
        return is_free

    zk.wait_for("the session to expire", is_released)


def test_a_forwarded_write_touches_its_session(lab):
    """The follower fails before a PING asks it for its active sessions."""
    config = CONFIG | {"failoverTimeoutMs": 0}
    ensemble = failover.start(lab, [zk.OURS] * 3, config)
    holder = lock(ensemble[1], 5000)
    time.sleep(1.5)
    last_heard = time.monotonic()
    tree.must(holder, wire.CREATE, create("/written"))
    ensemble[1].kill()
    tree.wait_gone(ensemble[3], "/lock")
    assert time.monotonic() - last_heard >= 5
