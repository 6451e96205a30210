"""`tolerating_stalls` repeats a scenario after an expired hold, and hides no other failure."""

import functools

import pytest
from kazoo.exceptions import ConnectionLoss

import wire
from harness import failover, tree, zk
from harness.counters import CCounter, KazooCounter, RawCounter, counting, curator
from harness.ensembles import put

pytestmark = pytest.mark.usefixtures("only_ours")

CLIENTS = {"Curator": curator} | {
    kind.__name__: functools.partial(counting, kinds=(kind,))
    for kind in (RawCounter, KazooCounter, CCounter)
}


@pytest.mark.parametrize("client", CLIENTS)
def test_an_expired_hold_repeats_the_scenario(client):
    attempts = []

    def scenario(lab):
        attempts.append(lab)
        if len(attempts) == 1:
            ensemble = failover.start(lab, [zk.OURS] * 3, failover.LONG_SYNC_LIMIT)
            with CLIENTS[client]([ensemble[1]]):
                ensemble[2].kill()
                ensemble[3].kill()
                ensemble[1].wait_logged(failover.HOLD_EXPIRED)
                ensemble[3].start()

    failover.tolerating_stalls(scenario)
    assert len(attempts) == 2


@pytest.mark.parametrize(
    ("log", "first", "last"),
    [
        ("", ConnectionLoss, ConnectionLoss),
        (failover.HOLD_EXPIRED, AssertionError, AssertionError),
        (failover.HOLD_EXPIRED, AssertionError, ConnectionLoss),
    ],
)
def test_other_failures_are_final(log, first, last):
    attempts = []

    def scenario(lab):
        attempts.append(lab)
        lab.server(zk.OURS).log.write_text(log)
        try:
            raise first
        finally:
            raise last

    with pytest.raises(last):
        failover.tolerating_stalls(scenario)
    assert len(attempts) == 1


def test_a_disconnect_does_not_hide_lost_writes(lab):
    server = lab.server(zk.OURS).start()
    with pytest.raises(AssertionError, match="writes, but"), counting([server], (RawCounter,)):
        server.kill()
        client, path = tree.client(server.start()), f"/RawCounter-{server.port}"
        tree.must(client, wire.DELETE, wire.string(path) + wire.i32(-1))
        put(client, path)
