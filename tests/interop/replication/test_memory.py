"""The memory limit: what is refused, what keeps working, and that the kernel kills no server."""

import contextlib
import functools
import http.client
import itertools
import os
import random
import re
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import wire
from harness import client_tls, operator_commands, quorum_tls, tree, zk
from harness.admin_server import SUPER, wait_for_http
from harness.cgroups import MemoryCgroup
from harness.disks import Disk, build_library
from harness.ensembles import SLOW_DETECTION, put, synced
from harness.metrics import parse_metrics, scrape, with_metrics
from wire import buffer, create, flag, i32, multi, string

pytestmark = pytest.mark.usefixtures("only_ours")

SYSTEM_ERROR, BAD_ARGUMENTS, QUOTA_EXCEEDED = -1, -8, -125
LARGE = bytes(900_000)
DISCARDING = "Discarding znode data from memory"
HANGING_SNAPSHOT = r"""
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
int rename(const char *from, const char *to) {
    while (strstr(to, "/snapshot.") && truncate(getenv("HANGS"), 1) == 0) usleep(10000);
    return renameat(AT_FDCWD, from, AT_FDCWD, to);
}
"""
HANGING_SNAPSHOT_WRITE = r"""
#define _GNU_SOURCE
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>
ssize_t pwrite64(int fd, const void *bytes, size_t len, off64_t at) {
    char thread[16];
    prctl(PR_GET_NAME, thread);
    while (!strcmp(thread, "snapshot") && truncate(getenv("HANGS"), 1) == 0) usleep(10000);
    return syscall(SYS_pwrite64, fd, bytes, len, at);
}
"""
HEAP_WALKS = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <malloc.h>
#include <stdlib.h>
#include <unistd.h>
struct mallinfo mallinfo(void) { abort(); }
int malloc_trim(size_t pad) {
    if (access(getenv("HANGS"), F_OK) == 0) abort();
    return ((int (*)(size_t))dlsym(RTLD_NEXT, "malloc_trim"))(pad);
}
"""


def peak_mb(server):
    return status_mb(server, "VmHWM")


def status_mb(server, field):
    status = Path(f"/proc/{server.process.pid}/status").read_text()
    return int(re.search(rf"{field}:\s*(\d+)", status)[1]) >> 10


def gauges(server, name):
    return {labels["key"]: value for _, labels, value in parse_metrics(scrape(server)[2])[1][name]}


def call(client, kind, body):
    """The error code, also of a multi's first failed operation."""
    client.send(kind, body)
    reply = client.read()
    client.log.clear()
    if reply is None:
        raise ConnectionError("no reply")
    if kind == wire.MULTI and reply[16:20] == i32(wire.ERROR):
        codes = (reply[at : at + 4] for at in range(25, len(reply) - 9, 13))
        return next(int.from_bytes(code, "big", signed=True) for code in codes if any(code))
    return int.from_bytes(reply[12:16], "big", signed=True)


def rewrite(client, path, times=1):
    for _ in range(times):
        assert call(client, wire.SET_DATA, string(path) + buffer(LARGE) + i32(-1)) == 0


def fill(client, prefix, data=LARGE, per_multi=1, refusal=SYSTEM_ERROR):
    """Creates znodes until that is refused. Returns a path of each acknowledged request."""
    for n in range(2000):
        batch = [(wire.CREATE, create(f"{prefix}{n}-{i}", data)) for i in range(per_multi)]
        if error := call(client, wire.MULTI, multi(*batch)):
            assert error == refusal
            return [f"{prefix}{done}-0" for done in range(n)]
    raise AssertionError("growth is not refused")


def assert_everywhere(ensemble, paths, data):
    for server in ensemble:
        client = synced(server)
        for path in paths:
            client.send(wire.GET_DATA, string(path) + flag(False))
            assert client.read()[12:].startswith(i32(0) + buffer(data)), path
        assert server.mntr()["digest_mismatches_count"] == "0"


def test_rewriting_a_large_znode_takes_little_memory(lab, long):
    server = lab.server(zk.OURS, {"forceSync": "no"}).start()
    client = tree.client(server)
    put(client, "/state")
    rewrite(client, "/state", 520 if long else 130)
    peaks = [peak_mb(server)]
    server.kill()
    peaks.append(peak_mb(server.start()))
    print(f"peak MB: {peaks}")
    assert max(peaks) <= 100


def test_the_leader_refuses_growth_and_learners_catch_up(lab):
    """Server 1 has a lower limit than the leader, and server 2 has none."""
    ensemble = lab.ensemble([zk.OURS] * 3, flags=[SLOW_DETECTION])
    for server, megabytes in zip(ensemble, (32, 0, "33Mi")):
        with_metrics(server).config["memoryLimitMb"] = megabytes
    small, unlimited, leader = ensemble.start_led_by_last()
    client = tree.client(unlimited)
    paths = fill(client, "/n", refusal=QUOTA_EXCEEDED)
    assert len(paths) == 15
    leader.wait_logged("Memory limit reached: znodes may use 13 MB")
    assert gauges(leader, "memory_limit_bytes")["total"] == 33 << 20
    assert gauges(unlimited, "memory_limit_bytes") == {}
    used = gauges(leader, "memory_used_bytes")
    assert used["znodes"] // len(LARGE) == 15
    assert 0 < used["recent_transactions"] < 2 * len(LARGE)

    tree.must(tree.client(small), wire.CREATE, create("/more", LARGE), QUOTA_EXCEEDED)
    tree.must(client, wire.DELETE, string(paths.pop()) + i32(-1))
    tree.must(client, wire.CREATE, create("/more", LARGE))

    synced(small)
    small.stop()
    rewrite(client, "/more", 4)
    small.start()
    leader.wait_logged("plan=Diff { from: Disk")
    assert_everywhere(ensemble, paths, LARGE)
    reads = multi(*((wire.GET_DATA, string(path) + flag(False)) for path in paths))
    tree.must(tree.client(small), wire.MULTI_READ, reads, BAD_ARGUMENTS)


def test_operator_commands_know_a_member_with_too_little_memory(lab):
    cluster = operator_commands.Cluster(lab, config={"failoverTimeoutMs": 600000, "syncLimit": 60})
    cluster[1].config["memoryLimitMb"] = "1G"
    cluster[2].config["memoryLimitMb"] = "32M"
    client = tree.client(cluster.start()[2])
    client.socket.settimeout(60)
    for n in range(15):
        assert call(client, wire.CREATE, create(f"/{n}", LARGE)) == 0
    assert "Server 2: Memory is nearly full" in cluster.run("member", "list").stdout
    assert "too little memory" in cluster.run("leader", "transfer", 2, code=3).stderr
    assert cluster.json("leader", "transfer", "--dry-run")["leader"] == 1
    for n, text in (1, "may take 806 of 1024 MB"), (2, "The data does not fit into memory"):
        assert text in operator_commands.run("check", cluster[n].config_file(), code=None).stdout


def test_the_limit_follows_the_cgroup_and_the_answer_depends_only_on_the_data(lab):
    server = lab.server(zk.OURS, {"forceSync": "no"})
    cgroup = MemoryCgroup(server, 64)
    try:
        client = tree.client(server.start())
        client.socket.settimeout(60)
        queue = [f"/q{n}" for n in range(15_000)]
        assert call(client, wire.MULTI, multi(*((wire.CREATE, create(p)) for p in queue))) == 0
        deletes = ((wire.DELETE, string(path) + i32(-1)) for path in queue)
        assert call(client, wire.MULTI, multi(*deletes)) == 0
        assert len(fill(client, "/a")) == 44
        cgroup.resize(72)
        zk.wait_for("growth", lambda: call(client, wire.CREATE, create("/more", LARGE)) == 0, 60, 1)
        assert len(fill(client, "/b")) == 7
    finally:
        assert cgroup.close() == 0


@pytest.mark.parametrize(("size", "least"), [(2000, 400), (300, 150)])
def test_a_fragmented_heap_kills_no_server(lab, size, least):
    """Defragmentation frees the gaps of 2 KB. With smaller ones, growth may be refused early."""
    server = lab.server(zk.OURS, {"forceSync": "no"})
    cgroup = MemoryCgroup(server, 128)
    try:
        client = tree.client(server.start())
        client.socket.settimeout(60)
        for n in range(len(fill(client, "/a", bytes(size), 200))):
            half = random.Random(n).sample(range(200), 100)
            deletes = ((wire.DELETE, string(f"/a{n}-{i}") + i32(-1)) for i in half)
            assert call(client, wire.MULTI, multi(*deletes)) == 0
        assert len(fill(client, "/b", bytes(20_000), 5)) > least
    finally:
        assert cgroup.close() == 0


@pytest.mark.long("600")
@pytest.mark.parametrize("megabytes", [40, 600])
def test_gaps_are_returned_without_a_walk_of_a_large_heap(lab, megabytes):
    """The library aborts the server at a call that would block all allocation for long."""
    server = lab.server(zk.OURS, {"forceSync": "no", "memoryLimitMb": 4 * megabytes})
    walks = Disk(server, build_library(lab.directory / "walks.so", HEAP_WALKS))
    client, value = tree.client(server.start()), random.Random(1).randbytes(20_000)
    client.socket.settimeout(60)
    paths = [f"/{n}" for n in range(megabytes * 50)]
    for path in paths:
        assert call(client, wire.CREATE, create(path, value)) == 0
    if megabytes > 512:
        walks.marker.touch()
    random.Random(1).shuffle(paths)
    while len(paths) > megabytes * 10:
        assert call(client, wire.DELETE, string(paths.pop()) + i32(-1)) == 0
    zk.wait_for("a trim", lambda: status_mb(server, "RssAnon") < 8 + megabytes * 0.35, 60)
    assert_everywhere([server], paths, value)


def test_rewrites_after_a_restart_reuse_the_memory_of_loaded_znodes(lab):
    server = lab.server(zk.OURS, {"forceSync": "no", "memoryLimitMb": 256})
    paths = [f"/{n}" for n in range(80_000)]

    def write_all(operation):
        client = tree.client(server)
        client.socket.settimeout(60)
        for first in range(0, len(paths), 50):
            assert call(client, wire.MULTI, multi(*map(operation, paths[first : first + 50]))) == 0

    server.start()
    write_all(lambda path: (wire.CREATE, create(path, bytes(900))))
    server.kill()
    put(tree.client(server.start()), "/restarted")
    # While it is written, it keeps the old values.
    zk.wait_for("a snapshot", lambda: any(server.version_2.glob("snapshot.?*[0-9a-f]")), 60)
    loaded = peak_mb(server)
    random.Random(1).shuffle(paths)
    write_all(lambda path: (wire.SET_DATA, string(path) + buffer(bytes(880)) + i32(-1)))
    assert peak_mb(server) < loaded * 1.4


def test_a_repaired_member_does_not_keep_two_trees(lab):
    flags = [SLOW_DETECTION, "-Dzookeeper.forceSnapshotSync=true", "-Dzookeeper.memoryLimitMb=64"]
    ensemble = lab.ensemble([zk.OURS] * 3, {"initLimit": 60}, flags)
    member, successor, leader = ensemble.start_led_by_last()
    client, paths = tree.client(member), [f"/{n}" for n in range(15)]
    for path in paths:
        assert call(client, wire.CREATE, create(path, LARGE)) == 0
    for log in member.version_2.glob("log.*"):
        log.unlink()
    zk.wait_for("the repair", lambda: "repaired" in member.log.read_text().lower(), 60)
    synced(successor)
    leader.kill()
    member.wait_logged(DISCARDING)
    member.wait_serving()
    assert_everywhere([member], paths, LARGE)


def test_a_hung_snapshot_and_a_restore_give_way(lab):
    config = zk.with_http({"memoryLimitMb": 40, "forceSync": "no"})
    enabled = [f"-Dzookeeper.admin.{name}.enabled=true" for name in ("snapshot", "restore")]
    server = lab.server(zk.OURS, config, [tree.SUPER, *enabled])
    disk = Disk(server, build_library(lab.directory / "hangs.so", HANGING_SNAPSHOT_WRITE))
    client = tree.client(server.start())
    client.socket.settimeout(60)
    paths = fill(client, "/n", refusal=QUOTA_EXCEEDED)
    wait_for_http(server)
    backup = server.http("/commands/snapshot", "GET", SUPER)[2]
    status, _, text = server.http("/commands/restore", "POST", SUPER, backup)
    assert status == 500 and b"Not enough memory for the snapshot" in text

    disk.hang()
    link = http.client.HTTPConnection(server.host, server.config["admin.serverPort"])

    def snapshot_hangs():
        link.close()
        link.request("GET", "/commands/snapshot", headers=SUPER)
        return disk.marker.stat().st_size > 0

    with contextlib.closing(link):
        zk.wait_for("a snapshot", snapshot_hangs, 60, 0.5)
    for path in paths:
        rewrite(client, path)
    disk.resume()
    server.wait_logged("Snapshot aborted")
    server.kill()
    assert_everywhere([server.start()], paths, LARGE)


@pytest.fixture
def confine(lab):
    """Limits the memory of servers. The test fails if the kernel kills one."""
    cgroups = []

    def limit(*servers, megabytes=256):
        cgroups.extend(MemoryCgroup(server, megabytes) for server in servers)

    yield limit
    print(f"peak MB: {[peak_mb(group.server) for group in cgroups if group.server.alive]}")
    kills = [cgroup.close() for cgroup in cgroups]
    assert not any(kills)


@pytest.mark.long
@pytest.mark.parametrize("leader_kind", [zk.OURS, zk.JAVA])
def test_a_tree_that_does_not_fit_twice(lab, confine, leader_kind):
    """It has grown under a leader with more memory. The others take a SNAP, then the lead."""
    flags = [SLOW_DETECTION, "-Dzookeeper.forceSnapshotSync=true"]
    ensemble = lab.ensemble([zk.OURS, zk.OURS, leader_kind], {"initLimit": 60}, flags)
    confine(ensemble[1], ensemble[2])
    ensemble.start_led_by_last()
    client, paths = tree.client(ensemble[1]), [f"/{n}" for n in range(190)]
    for path in paths:
        assert call(client, wire.CREATE, create(path, LARGE)) == 0
    ensemble[1].wait_logged("Memory is nearly full: the largest consumers are znodes")
    ensemble[1].kill()
    ensemble[1].start(wait=False).wait_serving(300)
    ensemble[1].wait_logged(DISCARDING)
    ensemble[3].kill()
    survivors = [ensemble[1], ensemble[2]]
    added = fill(tree.client(zk.wait_leader_among(survivors, 300)), "/more")
    assert len(paths + added) == (192 << 20) // len(LARGE)
    assert_everywhere(survivors, paths + added, LARGE)


def test_a_snap_waits_for_the_snapshot_of_a_large_tree(lab):
    """That snapshot keeps the data of the outgoing tree in memory."""
    flags = [SLOW_DETECTION, "-Dzookeeper.forceSnapshotSync=true", "-Dzookeeper.memoryLimitMb=128"]
    ensemble = lab.ensemble([zk.OURS] * 3, {"initLimit": 60}, flags)
    learner = ensemble[1]
    learner.flags = [*learner.flags, "-Dzookeeper.snapCount=100"]
    disk = Disk(learner, build_library(lab.directory / "hangs.so", HANGING_SNAPSHOT))
    ensemble.start_led_by_last()
    client, paths = tree.client(learner), [f"/{n}" for n in range(25)]
    for path in paths:
        assert call(client, wire.CREATE, create(path, LARGE)) == 0
    disk.hang()
    names = itertools.count()

    def snapshot_hangs():
        put(client, f"/small{next(names)}")
        return disk.marker.stat().st_size > 0

    zk.wait_for("a snapshot", snapshot_hangs, 120, 0)
    # Server 2 wins only if its log is as long as the learner's.
    synced(ensemble[2])
    ensemble[3].kill()
    learner.wait_logged("Waiting for a snapshot to be written")
    assert learner.mode() is None
    disk.resume()
    for server in ensemble[1], ensemble[2]:
        server.wait_serving()
    assert_everywhere([learner], paths, LARGE)


@pytest.mark.long
def test_a_diff_larger_than_the_memory(lab, confine):
    ensemble = lab.ensemble([zk.OURS] * 3, {"initLimit": 60, "syncLimit": 150}, [SLOW_DETECTION])
    confine(*ensemble)
    late, _, leader = ensemble.start_led_by_last()
    put(tree.client(late), "/state")
    late.stop()
    rewrite(tree.client(leader), "/state", 400)
    late.start(wait=False).wait_serving(300)
    leader.wait_logged("plan=Diff { from: Disk")
    assert_everywhere(ensemble, ["/state"], LARGE)


# Each load runs one round against a server. Any of its connections may be closed.


def rewrite_one_znode(connect):
    rewrite(connect(), "/state", 500)


def send_large_writes_at_once(connect):
    with ThreadPoolExecutor(60) as pool:
        list(pool.map(lambda client: rewrite(client, "/state"), [connect() for _ in range(60)]))


def leave_events_unread(connect):
    for _ in range(20):
        call(connect(), wire.ADD_WATCH, string(LONG_PATH) + i32(0))
    client, write = connect(), (wire.SET_DATA, string(LONG_PATH) + buffer(b"") + i32(-1))
    for _ in range(300):
        assert call(client, wire.MULTI, multi(*[write] * 10)) == 0


def leave_replies_unread(connect):
    for _ in range(200):
        client = connect()
        with contextlib.suppress(OSError):
            for _ in range(10):
                client.send(wire.GET_DATA, string("/state") + flag(False))


def leak_watches(connect):
    client = connect()
    for first in range(0, 2_000_000, 5000):
        missing = wire.strings([f"/missing/{n:040}" for n in range(first, first + 5000)])
        call(client, wire.SET_WATCHES, wire.i64(0) + i32(0) + missing + i32(0))


LONG_PATH = "/" + "w" * 8000
LOADS = [
    rewrite_one_znode,
    send_large_writes_at_once,
    leave_events_unread,
    leave_replies_unread,
    leak_watches,
]


def run(load, server, tolerated=OSError):
    with contextlib.ExitStack() as sockets, contextlib.suppress(tolerated):

        def connect():
            port = server.config.get("secureClientPort", server.port)
            client = wire.Connection(f"127.0.0.1:{port}", "c", [])
            sockets.enter_context(client.socket).settimeout(60)
            if port != server.port:
                secure = server.client_context.wrap_socket(
                    client.socket, server_hostname="localhost"
                )
                client.socket = sockets.enter_context(secure)
            if client.connect() is None:
                raise ConnectionError("not serving")
            return client

        load(connect)


@contextlib.contextmanager
def all_loads(ensemble):
    stopped = threading.Event()

    def repeat(load, server):
        while not stopped.wait(1):
            run(load, server)

    with ThreadPoolExecutor(3 * len(LOADS)) as pool:
        running = [pool.submit(repeat, *pair) for pair in itertools.product(LOADS, ensemble)]
        try:
            yield
        finally:
            stopped.set()
        for load in running:
            load.result()


@pytest.fixture(params=["plaintext", "tls"])
def full(lab, confine, authority, request):
    """Three confined servers whose tree is at its limit. Checks the data afterwards."""
    config = {"initLimit": 60, "syncLimit": 15, "snapshotSizeFactor": -1}
    ensemble = lab.ensemble([zk.OURS] * 3, config, [SLOW_DETECTION])
    if request.param == "tls":
        for server in ensemble:
            server.config |= client_tls.settings(authority, secureClientPort=zk.free_port())
            server.client_context = client_tls.context(authority)
    confine(*ensemble)
    ensemble.start_led_by_last()[3].wait_logged("Memory limit: 256 MB (from the cgroup)")
    client, large = tree.client(ensemble[1]), ["/state", *(f"/large{n}" for n in range(150))]
    for path, data in [("/count", b""), (LONG_PATH, b""), *((path, LARGE) for path in large)]:
        assert call(client, wire.CREATE, create(path, data)) == 0
    small = fill(client, "/small", bytes(200), 1000)
    yield ensemble
    for server in ensemble:
        server.wait_serving(300)
    assert_everywhere(ensemble, large, LARGE)
    assert_everywhere(ensemble, small, bytes(200))
    tree.must(tree.client(ensemble[1]), wire.CREATE, create("/more", LARGE), SYSTEM_ERROR)


@pytest.mark.long
def test_a_small_server_survives_all_loads_in_the_memory_that_znodes_leave(lab, confine):
    server = lab.server(zk.OURS)
    confine(server)
    client = tree.client(server.start())
    for path, data in [(LONG_PATH, b""), ("/state", LARGE)]:
        assert call(client, wire.CREATE, create(path, data)) == 0
    with ThreadPoolExecutor(len(LOADS)) as pool:
        list(pool.map(run, LOADS * 2, itertools.repeat(server)))
    server.wait_logged("Client buffers are full")
    server.wait_logged("Too many watches")


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_three_small_servers_survive_each_load(full):
    for load in LOADS:
        with ThreadPoolExecutor(3) as pool:
            list(pool.map(run, [load] * 3, full))
        print(f"peak MB after {load.__name__}: {[peak_mb(server) for server in full]}")
    log = full[3].log.read_text()
    assert "Client buffers are full" in log and "Too many watches" in log
    assert log.count("Peer state changed: leading") == 1


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_three_small_servers_survive_all_loads_a_leader_change_and_a_snap(full):
    acknowledged = []

    def increment(connect):
        client = connect()
        client.send(wire.SET_DATA, string("/count") + buffer(b"") + i32(-1))
        if (reply := client.read()) and reply[12:16] == i32(0):
            acknowledged.append(int.from_bytes(reply[48:52], "big"))

    def write(server, count):
        goal = len(acknowledged) + count
        zk.wait_for("writes", lambda: run(increment, server) or len(acknowledged) >= goal, 600, 1)

    with all_loads(full):
        write(full[1], 15)
        killed = full.leader(300)
        print(f"peak MB of the first leader: {peak_mb(killed)}")
        killed.kill()
        leader = full.leader(300)
        write(leader, 15)
        killed.start(wait=False)
        zk.wait_for("a SNAP", lambda: DISCARDING in killed.log.read_text(), 300, 1)
        write(leader, 15)
    write(killed, 1)
    assert int(leader.mntr()["snap_count"]) > 0
    # After a lost write, a version would be acknowledged twice.
    assert acknowledged == sorted(set(acknowledged))


class Mix:
    """Legitimate loads on a tree of `megabytes`, half of it in small znodes."""

    def __init__(self, server, megabytes):
        half = int(megabytes * (1 << 19))
        self.large = [f"/large{n}" for n in range(half // len(LARGE))]
        self.small = [f"/{n:07}" for n in range(half // (104 + 7 + 200))]
        self.versions = []
        client = tree.client(server)
        client.socket.settimeout(120)
        for path in self.large:
            assert call(client, wire.CREATE, create(path, LARGE)) == 0
        for first in range(0, len(self.small), 1000):
            batch = [(wire.CREATE, create(p, bytes(200))) for p in self.small[first : first + 1000]]
            assert call(client, wire.MULTI, multi(*batch)) == 0

    @staticmethod
    def reply(client):
        reply = client.read()
        client.log.clear()
        if reply is None:
            raise ConnectionError("no reply")
        assert reply[12:16] == i32(0)
        return reply

    def rewrite(self, rng, server, connect):
        client = connect()
        for path in rng.choices(self.large, k=30):
            client.send(wire.SET_DATA, string(path) + buffer(LARGE) + i32(-1))
            self.versions.append((path, self.reply(client)[48:52]))
            data = buffer(bytes(rng.randrange(150, 250))) + i32(-1)
            batch = [(wire.SET_DATA, string(p) + data) for p in rng.choices(self.small, k=500)]
            assert call(client, wire.MULTI, multi(*batch)) == 0

    def drain_a_queue(self, rng, server, connect):
        client, parent = connect(), rng.choice(self.small)
        paths = [f"{parent}/{rng.getrandbits(64)}" for _ in range(5000)]
        assert call(client, wire.MULTI, multi(*((wire.CREATE, create(p)) for p in paths))) == 0
        deletes = ((wire.DELETE, string(path) + i32(-1)) for path in paths)
        assert call(client, wire.MULTI, multi(*deletes)) == 0

    def pause(self, rng, server, connect):
        clients = [connect() for _ in range(40)]
        for client in clients:
            client.send(wire.GET_DATA, string(rng.choice(self.large)) + flag(False))
        time.sleep(1.5)  # The pause under test.
        for client in clients:
            self.reply(client)

    def pipeline(self, rng, server, connect):
        client, paths = connect(), rng.choices(self.large, k=12)
        for path in paths:
            client.send(wire.GET_DATA, string(path) + flag(False))
        for path in paths:
            client.send(wire.SET_DATA, string(path) + buffer(LARGE) + i32(-1))
        for _ in 2 * paths:
            self.reply(client)

    def list_watches(self, rng, server, connect):
        missing = wire.strings([f"/missing/{n:090}" for n in range(5000)])
        for _ in range(40):
            call(connect(), wire.SET_WATCHES, wire.i64(0) + i32(0) + missing + i32(0))
        response = server.http("/commands/" + rng.choice(["watches", "watches_by_path"]))
        if response is None or response[0] != 200:
            raise ConnectionError("no listing")

    def start(self, pool, rng, servers, tolerated):
        loads = [
            self.rewrite,
            self.rewrite,
            self.drain_a_queue,
            self.pause,
            self.pipeline,
            self.list_watches,
        ]
        running = []
        for load in loads:
            server = rng.choice(servers)
            bound = functools.partial(load, random.Random(rng.random()), server)
            running.append(pool.submit(run, bound, server, tolerated))
        return running


def run_commands_beside(server, backup):
    """They may refuse for lack of memory, but must not cause a kill."""
    options = [
        "--server",
        server.address,
        "--admin",
        f"127.0.0.1:{server.config['admin.serverPort']}",
    ]
    options += ["--user", "super", "--password-file", "/dev/stdin"]
    for command in ["check", server.config_file()], ["backup", backup, *options]:
        words = list(map(str, [*server.launcher, zk.binary(), *command]))
        done = subprocess.run(words, input="test", capture_output=True, text=True, check=False)
        output = done.stdout + done.stderr
        print(command[0], done.returncode, output[-300:])
        assert done.returncode == 0 or "memory" in output.lower(), output


@pytest.mark.long
@pytest.mark.timeout(1800)
@pytest.mark.parametrize(("megabytes", "percent"), [(256, 75), (256, 7.5), (2048, 75)])
def test_a_seeded_mix(lab, confine, authority, megabytes, percent):
    """Each round kills the leader, which gets a SNAP under load. Only a full server may refuse."""
    seed = int(os.environ.get("MEMORY_SEED", random.randrange(1 << 30)))
    print(f"MEMORY_SEED={seed}")
    rng = random.Random(seed)
    config = {"initLimit": 60, "syncLimit": 15, "snapshotSizeFactor": -1, "snapCount": 100}
    config |= quorum_tls.TLS_ONLY | quorum_tls.stores(authority)
    flags = [SLOW_DETECTION, tree.SUPER, "-Dzookeeper.admin.rateLimiterIntervalInMS=0"]
    ensemble = lab.ensemble([zk.OURS] * 3, config, flags)
    for server in ensemble:
        server.config |= zk.with_http(
            client_tls.settings(authority, secureClientPort=zk.free_port())
        )
        server.client_context = client_tls.context(authority)
    confine(*ensemble, megabytes=megabytes)
    mix = Mix(ensemble.start_led_by_last()[3], (megabytes - 16) * percent / 100)
    with ThreadPoolExecutor(6) as pool:
        for _ in range(3):
            killed = ensemble.leader(300)
            survivors = [server for server in ensemble if server is not killed]
            killed.kill()
            writer = tree.client(zk.wait_leader_among(survivors, 300))
            writer.socket.settimeout(120)
            # More than the leader keeps in memory for a DIFF.
            rewrite(writer, mix.large[0], 12 * megabytes // 256)
            for server in survivors:
                server.wait_serving(300)
            running = mix.start(pool, rng, survivors, OSError if percent > 70 else ())
            killed.start(wait=False)
            run_commands_beside(rng.choice(survivors), lab.directory / "backup")
            for load in running:
                load.result()
            killed.wait_serving(300)
    assert len(set(mix.versions)) == len(mix.versions) > 0
    for server in ensemble:
        client = synced(server)
        for path, version in mix.versions:
            client.send(wire.EXISTS, string(path) + flag(False))
            assert mix.reply(client)[48:52] >= version
    assert_everywhere(ensemble, mix.large, LARGE)
