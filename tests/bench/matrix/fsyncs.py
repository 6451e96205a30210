"""Counts the fsyncs that each step waits for in sequence, from its duration on slow disks."""

import shutil
import time
from collections.abc import Callable

from harness import zk
from matrix.clients import Session
from matrix.cluster import Cluster, new_cluster
from matrix.failures import RECONFIG
from results import TITLES, markdown

# isort: split
import wire

# Everything else in a step must take less than this.
FSYNC_SECONDS = 3
TIMEOUT_SECONDS = 300
# No timeout may end a step, or the pauses that prepare it.
PATIENT = {
    "initLimit": "100",
    "syncLimit": "100",
    "failoverTimeoutMs": "100000",
    "maxSessionTimeout": "600000",
    "commitLogCount": "500",
    "snapshotSizeFactor": "-1",
}
WRITE = wire.string("/") + wire.buffer(b"x") + wire.i32(-1)


def connect(server: zk.Server, writes: int = 0) -> Session:
    """Waits until the server has committed a write: the creation of this session."""
    zk.wait_for("the server", server.mode, TIMEOUT_SECONDS, 0.1)
    session = Session([server], TIMEOUT_SECONDS)
    session.connect()
    for _ in range(writes):
        session.call(wire.SET_DATA, WRITE)
    return session


def count(c: Cluster, slow: list[zk.Server], step: Callable[[], object]) -> int:
    c.delay_syncs(FSYNC_SECONDS, *slow)
    start = time.monotonic()
    for server in c.servers:
        if server.alive:
            server.resume()
    step()
    took = time.monotonic() - start
    c.delay_syncs(0, *slow)
    return int(took / FSYNC_SECONDS)


def start_alone(c: Cluster, server: zk.Server) -> None:
    """Pauses the other servers, so that loading the data is not part of the step."""
    for other in c.servers:
        if other.alive:
            other.pause()
    server.log.write_text("")
    server.start(wait=False)
    server.wait_logged("New election")


def sync(c: Cluster, server: zk.Server, message: str) -> int:
    start_alone(c, server)
    fsyncs = count(c, [server], lambda: zk.wait_for("a sync", server.mode, TIMEOUT_SECONDS, 0.1))
    server.wait_logged(message)
    return fsyncs


def form(c: Cluster) -> int:
    for server in c.servers[1:]:
        start_alone(c, server)
    return count(c, c.servers, lambda: connect(c.servers[-1]))


def elect(c: Cluster) -> int:
    def step() -> None:
        c.leader.kill()
        connect(zk.wait_for("a leader", c.find_leader, TIMEOUT_SECONDS, 0.1))

    return count(c, c.servers, step)


def diff(c: Cluster) -> int:
    c.follower.stop()
    connect(c.leader, 10)
    return sync(c, c.follower, "Getting a diff")


def snap(c: Cluster) -> int:
    c.follower.stop()
    connect(c.leader, 600)
    return sync(c, c.follower, "Getting a snapshot")


def replace_disk(c: Cluster) -> int:
    c.follower.stop()
    shutil.rmtree(c.follower.version_2)
    return sync(c, c.follower, "Getting a snapshot")


def trunc(c: Cluster) -> int:
    session = connect(c.leader, 10)
    time.sleep(1)
    for server in c.followers:
        server.pause()
    session.send(wire.SET_DATA, WRITE)
    time.sleep(1)
    for server in c.servers:
        server.kill()
    for server in c.followers:
        server.start(wait=False)
    zk.wait_for("a leader", c.find_leader, TIMEOUT_SECONDS)
    return sync(c, c.leader, "Truncating log")


def reconfigure(c: Cluster) -> int:
    session = connect(c.leader)
    leaving = wire.string(str(c.servers.index(c.follower) + 1))
    request = wire.string(None) + leaving + wire.string(None) + wire.i64(-1)
    return count(c, c.servers, lambda: session.call(wire.RECONFIG, request))


STEPS = {
    "an election, and the first write": elect,
    "DIFF after a restart": diff,
    "TRUNC, into a new epoch": trunc,
    "SNAP": snap,
    "SNAP onto an empty disk": replace_disk,
}


def settled(c: Cluster) -> Cluster:
    """Every server has an open log, and has finished its writes."""
    c.wait_until_healthy()
    connect(c.leader, 10)
    time.sleep(1)
    return c


def measure(kind: str) -> dict[str, int]:
    with new_cluster(kind, 3, PATIENT) as c:
        for server in c.servers:
            server.flags = [*server.flags, "-Dzookeeper.log.level=info"]
        counts = {"forming an ensemble, and the first write": form(c)}
        counts |= {name: step(settled(c)) for name, step in STEPS.items()}
    with new_cluster(kind, 3, PATIENT | RECONFIG) as c:
        return counts | {"a reconfiguration": reconfigure(settled(c))}


def table(kinds: list[str]) -> str:
    columns = [measure(kind) for kind in kinds]
    rows = [[step, *(str(column[step]) for column in columns)] for step in columns[0]]
    return markdown(["step", *(TITLES[kind] for kind in kinds)], rows)
