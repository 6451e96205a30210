"""System calls that are denied, unsupported or interrupted, by strace's fault injection."""

import contextlib
import re
import subprocess

import pytest

import wire
from harness import backups, sasl, sessions, tree, zk
from harness.disks import build_library
from harness.ensembles import SLOW_DETECTION, put
from harness.operator_commands import Cluster, run

pytestmark = pytest.mark.usefixtures("only_ours")

# The workload must reach these.
OPTIONAL = "sync_file_range,ftruncate,lseek,statx,statfs,flock,getrandom,setpriority,prlimit64"
# Whether it reaches these depends on timing and on the C library.
INCIDENTAL = "fadvise64,madvise,sched_yield,sched_getaffinity,getrusage,prctl,faccessat2,fchown"
SOCKET_CALLS = "recvfrom,sendto,sendmsg,accept4,?epoll_wait,epoll_pwait,?poll,ppoll"
FILE_CALLS = (
    "write,pwrite64,writev,fsync,fdatasync,ftruncate,sync_file_range,flock,statfs,getrandom,"
    "?rename,?renameat,?unlink,unlinkat,?mkdir,mkdirat"
)
EVERY_OTHER = "EINTR:when=1+2"
SNAPSHOTS = {"snapCount": 20, "preAllocSize": 64}
# The first connection waits until the program's destructors have run, and the exit waits for it.
LATE_CONNECT = """
#define _GNU_SOURCE
#include <dlfcn.h>
#include <unistd.h>
static volatile int calls, is_exiting;
int connect(int fd, const void *address, unsigned len) {
    if (!calls++) while (!is_exiting) usleep(1000);
    return ((typeof(connect) *)dlsym(RTLD_NEXT, "connect"))(fd, address, len);
}
__attribute__((destructor)) static void linger(void) { is_exiting = 1; sleep(1); }
"""


def strace(directory, calls, error):
    options = [f"--trace={calls}", f"--inject={calls}:error={error}", "-o", directory / "trace"]
    return ["strace", "-D", "-f", "--seccomp-bpf", *options]


def inject(server, calls, error):
    server.launcher = strace(server.directory, calls, error)
    return server


def wait_injected(directory, calls):
    def injected():
        trace = (directory / "trace").read_text()
        return set(re.findall(r"(?m)^\d+ +(?:<\.\.\. )?(\w+).*INJECTED", trace))

    zk.wait_for(f"faults in {calls}", lambda: injected() >= set(calls.split(",")))


def fill(server):
    """Writes until a snapshot of several megabytes is due."""
    client = tree.client(server)
    for number in range(40):
        data = bytes(1_000_000 if number < 10 else 1)
        tree.must(client, wire.CREATE, wire.create(f"/n{number}", data))


def wait_snapshot(server):
    def is_saved():
        files = (file for file in server.version_2.glob("snapshot.*") if file.suffix != ".tmp")
        return any(file.stat().st_size > 9_000_000 for file in files)

    zk.wait_for("a snapshot", is_saved)


@pytest.mark.parametrize("error", ["EPERM", "ENOSYS"])
def test_the_server_works_without_optional_calls(lab, kind, error):
    server = sasl.serve(lab, kind)
    put(tree.client(server), "/before")
    server.kill()
    server.config |= SNAPSHOTS
    fill(inject(server, f"{OPTIONAL},{INCIDENTAL}", error).start())
    wait_snapshot(server)
    assert sasl.Login(server).token(b"") != sasl.Login(server).token(b""), "a nonce repeats"
    wait_injected(server.directory, OPTIONAL)
    server.kill()
    assert sessions.sees(server.start(), "/before") and sessions.sees(server, "/n39")
    assert "ERROR" not in server.log.read_text()


@pytest.mark.parametrize(
    "call, error",
    [
        ("fdatasync", "EPERM:when=5+"),
        ("fdatasync", "ENOSYS:when=5+"),
        ("pwrite64", "EPERM:when=9+"),
        ("sync_file_range", "EIO"),
        # Only once: the write was denied, not the call.
        ("sync_file_range", "EACCES:when=1"),
    ],
)
def test_a_threat_to_durability_stops_the_server(lab, kind, call, error):
    server = inject(lab.server(kind, SNAPSHOTS), call, error).start()
    with contextlib.suppress(AssertionError, ConnectionError):
        fill(server)
    assert server.process.wait(30) > 0
    wait_injected(server.directory, call)


@pytest.mark.parametrize("tls", [False, True], ids=["plain", "tls"])
def test_interrupted_calls_are_repeated(lab, tls):
    cluster = Cluster(lab, tls=tls, config={"snapCount": 20}, flags=[SLOW_DETECTION])
    for server in cluster.servers:
        inject(server, f"{SOCKET_CALLS},{FILE_CALLS}", EVERY_OTHER)
    cluster.start()
    with backups.superuser(cluster, cluster[1]) as client:
        for number in range(30):
            client.create(f"/n{number}")
    command = [zk.binary(), "backup", lab.directory / "backup", *map(str, cluster.options())]
    launcher = strace(lab.directory, SOCKET_CALLS + ",write,fsync,fdatasync,flock", EVERY_OTHER)
    subprocess.run([*launcher, *command], check=True, timeout=120)
    wait_injected(lab.directory, "recvfrom,sendto")
    for server in cluster.servers:
        wait_injected(server.directory, "recvfrom,sendto,fdatasync")
        assert "Interrupted system call" not in server.log.read_text()


def test_a_handshake_that_begins_during_the_exit_leaves_the_exit_code(lab):
    cluster = Cluster(lab, [zk.OURS], tls=True).start()
    library = build_library(lab.directory / "late.so", LATE_CONNECT)
    _, address, *options = cluster.options()
    servers = f"{address},{address}"
    run("ls", "/", "--server", servers, *options, env={"LD_PRELOAD": str(library)})
