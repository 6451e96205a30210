"""Unusual hosts: file systems, thread limits, IPv6 settings, missing socket options, suspend."""

import json
import os
import resource
import shutil
import socket
import subprocess
from pathlib import Path

import pytest

from harness import sessions, tree, zk
from harness.disks import build_library
from harness.ensembles import CONFIG, SLOW_DETECTION, put
from harness.metrics import parse_metrics, scrape, with_metrics
from harness.network import SUBNET
from harness.prerequisites import unavailable

# While the file $RESUMED exists, the clocks look as they do after an hour of suspend.
SUSPEND = r"""
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time);
    if (clock == CLOCK_BOOTTIME && access(getenv("RESUMED"), F_OK) == 0) time->tv_sec += 3600;
    return result;
}
"""
RESTRICTED_SOCKETS = r"""
#include <errno.h>
#include <netinet/in.h>
#include <sys/syscall.h>
#include <unistd.h>
int socket(int family, int type, int protocol) {
    if (family == AF_INET6) return errno = EACCES, -1;
    return syscall(SYS_socket, family, type, protocol);
}
int setsockopt(int fd, int level, int name, const void *value, socklen_t len) {
    if (level == IPPROTO_TCP || name == SO_KEEPALIVE) return errno = ENOPROTOOPT, -1;
    return syscall(SYS_setsockopt, fd, level, name, value, len);
}
"""


@pytest.fixture
def mounts(lab):
    """The prefix of commands that run in one private mount namespace."""
    command = ["unshare", "-m", "sh", "-c", "echo; exec cat"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        if not holder.stdout.readline():
            unavailable("cannot create a mount namespace")
        yield ["nsenter", "-m", "-t", str(holder.pid)]


def shell(server, script):
    command = [*server.launcher, "sh", "-ec", f"cd {server.directory}; {script}"]
    subprocess.run(command, check=True)


def preload(lab, servers, code):
    library = build_library(lab.directory / "host.so", code)
    for server in servers:
        server.launcher = ["env", f"LD_PRELOAD={library}", f"RESUMED={server.directory}/resumed"]


@pytest.mark.parametrize("force_sync", ["yes", "no"])
def test_a_data_directory_swapped_for_its_btrfs_snapshot(lab, only_ours, kind, mounts, force_sync):
    server = lab.server(kind, {"preAllocSize": 64, "forceSync": force_sync})
    server.launcher, server.config["dataDir"] = mounts, server.data / "live"
    try:
        shell(server, "truncate -s 300M image; mkfs.btrfs -q image; mount -o loop image data")
    except subprocess.CalledProcessError as error:
        unavailable(f"cannot mount btrfs: {error}")
    shell(server, "btrfs subvolume create data/live")
    client = tree.client(server.start())
    put(client, "/before")
    server.pause()
    shell(server, "cd data; btrfs subvolume snapshot live new; mv live old; mv new live")
    server.resume()
    put(client, "/after")
    # The scrub would find the loss too, but only after the write was acknowledged.
    shell(server, "grep -q /after data/live/version-2/log.*")
    server.wait_logged("Data files repaired")
    server.kill()
    assert sessions.sees(server.start(), "/before") and sessions.sees(server, "/after")


def test_a_file_system_without_a_size_gets_snapshots(lab, kind, mounts):
    server = lab.server(kind, {"snapCount": 10, "preAllocSize": 64})
    server.launcher = mounts
    shell(server, "mount -t tmpfs -o size=0 none data")
    put(tree.client(server.start()), *(f"/n{number}" for number in range(20)))
    files = Path(f"/proc/{server.process.pid}/root{server.version_2}")
    zk.wait_for("a snapshot", lambda: any(files.glob("snapshot.[1-9a-f]")))


def check(server):
    command = [*server.launcher, zk.binary(), "check", "--json", server.config_file()]
    return json.loads(subprocess.run(command, capture_output=True, check=False).stdout)


# Each script gives the directories a and b a volume of their own.
VOLUMES = {
    "tmpfs": "for v in a b; do mkdir $v; mount -t tmpfs none $v; done",
    "ext4": "for v in a b; do mkdir $v; mkfs.ext4 -q $v.img 300M; mount -o loop $v.img $v; done",
    "btrfs": """truncate -s 300M image; mkfs.btrfs -q image; mount -o loop image data
        for v in a b; do btrfs subvolume create data/$v; ln -s data/$v; done""",
}


def servers_on(lab, kind, mounts, script, *names):
    """A server for each of the directories that the script creates."""
    servers = [lab.server(kind, {"preAllocSize": 64}) for _ in names]
    for server, name in zip(servers, names, strict=True):
        server.launcher, server.config["dataDir"] = mounts, servers[0].directory / name
    try:
        shell(servers[0], script)
    except subprocess.CalledProcessError as error:
        unavailable(f"cannot mount the volumes: {error}")
    return servers


def is_in_use(server):
    return "Data directory in use" in str(check(server))


@pytest.mark.parametrize("volumes", VOLUMES)
def test_an_equal_inode_on_another_volume_is_not_in_use(lab, only_ours, kind, mounts, volumes):
    running, same, other = servers_on(lab, kind, mounts, VOLUMES[volumes], "a", "a", "b")
    shell(running, "mkdir a/version-2 b/version-2")
    shell(running, "test $(stat -c %i a/version-2) = $(stat -c %i b/version-2)")
    running.start()
    assert (is_in_use(same), is_in_use(other)) == (True, False)


def test_a_directory_below_an_overlay_is_in_use(lab, only_ours, kind, mounts):
    script = """mount -t tmpfs none data; cd data; mkdir lower upper work merged
        mount -t overlay none -o lowerdir=lower,upperdir=upper,workdir=work merged"""
    names = "data/merged", "data/merged", "data/upper"
    running, same, below = servers_on(lab, kind, mounts, script, *names)
    running.start()
    assert is_in_use(same) and is_in_use(below)


def test_inodes_run_out(lab, only_ours, kind, mounts):
    server = with_metrics(lab.server(kind, zk.with_http()))
    server.launcher = mounts
    # With 0, tmpfs reports no inodes, as btrfs does.
    shell(server, "mount -t tmpfs -o size=2g,nr_inodes=0 none data")
    assert "Low on inodes" not in str(check(server))
    shell(server, "umount data; mount -t tmpfs -o size=2g,nr_inodes=200 none data")
    server.start()

    def is_low():
        _, samples = parse_metrics(zk.wait_for("metrics", lambda: scrape(server))[2])
        return ("ironkeeper_alert", {"check": "data_disk_low"}, 1) in samples["ironkeeper_alert"]

    assert not is_low() and "Low on inodes" not in str(check(server))
    shell(server, "cd data; touch $(seq 185)")
    assert is_low() and b"Low on inodes" in zk.wait_for("HTTP", lambda: server.http("/overview"))[2]
    report = check(server)
    assert report["would_start"] and "Low on inodes" in str(report["warnings"])
    shell(server, "cd data; ! touch $(seq 200) 2> /dev/null")
    assert str(check(server)["errors"]).count("Low on inodes: 0 free") == 1


def test_a_snapshot_at_the_thread_limit_names_that_limit(lab, only_ours, kind):
    if os.geteuid() != 0:
        unavailable("root is required")
    server = lab.server(kind, {"snapCount": 10})
    # The limit does not apply to root.
    as_nobody = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "--pdeathsig=keep"]
    server.launcher = as_nobody
    server.program = shutil.copy(zk.binary(), lab.directory)
    lab.directory.chmod(0o755)
    shutil.chown(server.data, 65534)
    client = tree.client(server.start())
    server.wait_logged("Server started")

    def limit_threads(count):
        limit = ["prlimit", f"--pid={server.process.pid}", f"--nproc={count}:"]
        subprocess.run([*as_nobody, *limit], check=True)

    limit_threads(1)
    put(client, *(f"/a{number}" for number in range(20)))
    server.wait_logged("Snapshot skipped: cannot start a thread")
    assert "TasksMax" in server.tail() and "add memory" not in server.tail()
    limit_threads(resource.getrlimit(resource.RLIMIT_NPROC)[0])
    put(client, *(f"/b{number}" for number in range(20)))
    zk.wait_for("a snapshot", lambda: any(server.version_2.glob("snapshot.[1-9]?")))


@pytest.mark.parametrize("size", [0], indirect=True)
def test_an_outdated_own_address_is_named(lab, only_ours, kind, network):
    server = lab.ensemble([kind] * 2)[1]
    server.config["server.1"] = f"moved.test:2888:3888;{server.address}"
    hosts = lab.directory / "hosts"
    hosts.write_text(f"{SUBNET}9 moved.test\n")
    server.covers["/etc/hosts"] = hosts
    server.start(wait=False)
    server.wait_logged(f"{SUBNET}9 is not assigned to this host. If the host's address has changed")


def accepts(family, host, port):
    with socket.socket(family) as client:
        return client.connect_ex((host, port)) == 0


@pytest.mark.parametrize("size", [0], indirect=True)
@pytest.mark.parametrize("v6only, ipv4_stack", [(1, False), (0, True)])
def test_address_families_of_the_wildcard(lab, kind, network, v6only, ipv4_stack):
    # This thread is in the network's own namespace.
    Path("/proc/sys/net/ipv6/bindv6only").write_text(str(v6only))
    config = zk.with_http({"clientPortAddress": None, "admin.serverAddress": None})
    server = lab.server(kind, config, [f"-Djava.net.preferIPv4Stack={str(ipv4_stack).lower()}"])
    for port in (server.start().port, config["admin.serverPort"]):
        zk.wait_for("IPv4", lambda port=port: accepts(socket.AF_INET, "127.0.0.1", port))
        assert accepts(socket.AF_INET6, "::1", port) != ipv4_stack


@pytest.mark.parametrize("size", [0], indirect=True)
def test_an_ensemble_without_ipv6_and_tcp_options(lab, only_ours, kind, network):
    options = dict.fromkeys(["quorumListenOnAllIPs", "tcpKeepAlive", "clientTcpKeepAlive"], "true")
    ensemble = lab.ensemble([kind] * 3, CONFIG | options)
    preload(lab, ensemble, RESTRICTED_SOCKETS)
    put(tree.client(ensemble.start()[1]), "/written")
    assert sessions.sees(ensemble[2], "/written")


@pytest.mark.parametrize("number", [1, 3], ids=["follower", "leader"])
def test_a_lease_expires_during_suspend(lab, only_ours, kind, number):
    # No other timeout ends within the test, or within the hour.
    config = CONFIG | {"syncLimit": 10_000, "maxSessionTimeout": 600_000}
    ensemble = lab.ensemble([kind] * 3, config, [SLOW_DETECTION])
    server = ensemble[number]
    preload(lab, [server], SUSPEND)
    ensemble.start_led_by_last()
    client = sessions.connect(server, 600_000)
    put(client, "/written")
    for other in set(ensemble) - {server}:
        other.pause()
    (server.directory / "resumed").touch()
    assert sessions.closed(client)
    server.wait_logged("no quorum has confirmed the leader")


def test_sessions_outlive_a_suspend(lab, only_ours, kind):
    server = lab.server(kind)
    preload(lab, [server], SUSPEND)
    client = tree.client(server.start())
    (server.directory / "resumed").touch()
    server.wait_logged("Detected pause")
    put(client, "/written")
