"""A server outlasts a stalled disk, but not a hung thread.

`tolerating_stalls` repeats a scenario after an expired hold, and hides no other failure."""

import functools
import re

import pytest
from kazoo.exceptions import ConnectionLoss

import wire
from harness import disks, failover, tree, zk
from harness.counters import CCounter, KazooCounter, RawCounter, counting, curator
from harness.ensembles import assert_one_tree, put
from harness.operator_commands import UNREACHABLE, Cluster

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


# The file THREAD.CALL or all.CALL in the server's working directory blocks that call.
STALLING_CALLS = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
int access(const char *, int), usleep(unsigned);

static int is_marked(const char *thread, const char *call) {
    char name[64];
    snprintf(name, sizeof name, "%s.%s", thread, call);
    return access(name, 0) == 0;
}

#define WRAP(call, applies, afterwards) long call(long a, long b, long c, long d, long e) { \
    static long (*real)(long, long, long, long, long); \
    if (!real) real = dlsym(RTLD_NEXT, #call); \
    char thread[16]; \
    prctl(PR_GET_NAME, thread); \
    while ((applies) && (is_marked(thread, #call) || is_marked("all", #call))) usleep(50000); \
    long result = real(a, b, c, d, e); \
    afterwards; \
    return result; \
}
WRAP(fdatasync, 1, if (is_marked("all", "fail")) (errno = EIO, result = -1))
WRAP(fsync, 1, )
WRAP(pwrite64, 1, )
WRAP(close, 1, )
WRAP(statvfs, 1, )
#pragma GCC diagnostic ignored "-Wbuiltin-declaration-mismatch"
WRAP(_exit, 1, )
WRAP(opendir, strstr((char *)a, "version-2"), )
WRAP(statx, b && !strcmp(basename((char *)b), "version-2"), )

// If FAST is set, each timeout of the watchdog has expired by its next look at the clock.
static long skipped;
WRAP(clock_gettime, !strcmp(thread, "log"),
     if (FAST && a == 1 && !strcmp(thread, "watchdog")) (usleep(30000), *(long *)b += ++skipped))
"""
WHOLE_DISK = [f"all.{call}" for call in ("fdatasync", "pwrite64", "statvfs", "opendir", "statx")]
BEYOND_THE_WATCHDOG = 320


@pytest.fixture
def start(lab, long):
    """Starts servers whose calls can stall. Only with --long does the watchdog run in real time."""
    code = f"#define FAST {int(not long)}\n{STALLING_CALLS}"
    library = disks.build_library(lab.directory / "stalls.so", code)

    def start(size=1):
        cluster = Cluster(lab, [zk.OURS] * size, config={"snapCount": 2, "preAllocSize": 64})
        for server in cluster.servers:
            server.launcher = ["env", f"LD_PRELOAD={library}"]
        return cluster.start()

    return start


def stall(server, *calls):
    for call in calls:
        (server.directory / call).touch()


def stalled_seconds(server, waiter="the transaction log"):
    assert server.alive, server.tail()
    found = re.findall(rf"Disk stalled: {waiter} has waited for (\d+) s", server.log.read_text())
    return max(map(int, found), default=0)


def request_session(server):
    """Starts a write, without waiting for the reply."""
    connection = wire.Connection(server.address, "c", [])
    connection.write(bytes(12) + wire.i32(30000) + bytes(8) + wire.buffer(bytes(16)))
    return connection


def test_servers_outlast_a_stalled_disk(start):
    """All cases share one wait."""
    ensemble, standalone, behind_a_lock = start(3), start(), start()[1]
    stalls = dict.fromkeys([*ensemble.servers, standalone[1]], WHOLE_DISK)
    put(tree.client(ensemble[3]), "/before")
    for call in ("log.fdatasync", "log.close", "log.statvfs", "fsync.fsync"):
        stalls[start()[1]] = [call]
    stalls[behind_a_lock] = ["file-check.statx"]
    for server, calls in stalls.items():
        stall(server, *calls)
    zk.wait_for("the lock to be held", lambda: stalled_seconds(behind_a_lock, "a background task"))

    connections = []

    def have_outlasted():
        connections.extend(request_session(it) for it in stalls if stalled_seconds(it) < 60)
        return all(stalled_seconds(it) > BEYOND_THE_WATCHDOG for it in stalls)

    zk.wait_for("the watchdog's limit to pass", have_outlasted, 600, every=1)
    for server in stalls:
        assert server.http("/ready")[::2] == (503, b"Not ready: the disk has stalled\n")
        assert b"Disk stalled" in server.http("/overview")[2]
    listed = standalone.json("member", "list", "--timeout", 3, code=UNREACHABLE)
    assert listed["members"][0]["health"] == "not serving"
    assert "Disk stalled" in str(listed["members"][0]["alerts"])

    for server, calls in stalls.items():
        for call in calls:
            (server.directory / call).unlink()
    for server in stalls:
        server.wait_logged("Disk stall ended")
        zk.wait_for("readiness", lambda it=server: it.http("/ready")[0] == 200, 60)
        zk.wait_for("no alert", lambda it=server: b"Disk stalled" not in it.http("/overview")[2])
        zk.wait_for("a write", lambda it=server: request_session(it).read(), 60)
    assert_one_tree(ensemble, ["/before"])


def test_a_stall_of_another_thread_does_not_excuse_a_hang(start):
    server = start()[1]
    stall(server, "file-check.statx")
    zk.wait_for("the stall", lambda: stalled_seconds(server, "a background task"))
    assert server.http("/ready")[0] == 200
    # With its fast clock, the watchdog would not wait for its last message to be written.
    stall(server, "log.clock_gettime", "watchdog._exit")
    verdict = "thread log has been unresponsive for 300 s"
    zk.wait_for("the watchdog", lambda: verdict in server.tail(), 600, every=0.5)
    (server.directory / "watchdog._exit").unlink()
    assert server.process.wait(30) == 1


def test_an_error_at_the_end_of_a_stall_exits(start):
    server = start()[1]
    stall(server, "log.fdatasync")
    connection = request_session(server)
    zk.wait_for("the stall", lambda: stalled_seconds(server))
    (server.directory / "log.fdatasync").rename(server.directory / "all.fail")
    assert server.process.wait(30) == 10
    assert connection.read() is None
