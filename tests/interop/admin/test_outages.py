"""Whenever clients cannot write, a critical alert fires, and the messages name the cause."""

import contextlib
import itertools
import json
import os
import socket
import subprocess
import threading
import time

import pytest

import wire
from harness import sessions, tree, zk
from harness.certificates import CertificateAuthority
from harness.client_tls import NETTY
from harness.disks import add_disks
from harness.metrics import samples, with_metrics
from harness.operator_commands import Cluster
from harness.prerequisites import unavailable
from harness.prometheus import PROGRAMS, Prometheus
from wire import create, i32, string

pytestmark = pytest.mark.usefixtures("only_ours")

SMALL_MEMORY = {"memoryLimitMb": 32}
FEW_CONNECTIONS = {"maxCnxns": 5}
LEAKING_HOST = "127.0.0.9"


def start(lab, size, config=None, prepare=lambda _: None):
    cluster = Cluster(lab, [zk.OURS] * size, config=config)
    for server in cluster.servers:
        with_metrics(server)
    prepare(cluster)
    return cluster.start()


def fails(server, check):
    return {it["check"]: value for _, it, value in samples(server, "ironkeeper_alert")}[check]


def is_ready(server):
    return samples(server, "ironkeeper_ready")[0][2]


def create_large(client, number):
    return client.call(wire.CREATE, create(f"/{number}", bytes(900_000)))


def leak_connections(server, stack):
    """Fills the server with sessions, which unlike bare connections stay open."""
    for _ in range(server.config["maxCnxns"]):
        leaked = socket.create_connection((server.host, server.port), 20, (LEAKING_HOST, 0))
        stack.enter_context(leaked)
        request = bytes(12) + i32(600_000) + bytes(8) + i32(16) + bytes(16)
        leaked.sendall(i32(len(request)) + request)
        assert leaked.recv(100)


def write_keystore(path, authority, days):
    files = authority.issue(f"valid{days}", "/CN=server", "ec", days)
    path.write_text("".join(file.read_text() for file in files))
    return path


def expired_keystore(lab):
    authority = CertificateAuthority(lab.directory)
    keystore = write_keystore(lab.directory / "keystore.pem", authority, -1)
    stores = {"ssl.keyStore.location": keystore, "ssl.trustStore.location": authority.pem}
    return authority, stores


def tls_port():
    port = {"secureClientPort": zk.free_port(), "secureClientPortAddress": "127.0.0.1"}
    return port | {"serverCnxnFactory": NETTY}


@pytest.mark.parametrize("size", [1, pytest.param(3, marks=pytest.mark.long)])
def test_refused_writes_are_reported_until_memory_is_freed(lab, size):
    cluster = start(lab, size, SMALL_MEMORY)
    leader = cluster[size]
    client = tree.client(cluster[1])
    assert not any(create_large(client, number) for number in range(13))
    assert fails(leader, "memory_low") and not fails(leader, "writes_refused")
    refused = next(number for number in itertools.count(13) if create_large(client, number))
    assert fails(leader, "writes_refused")
    assert "--sort memory" in json.loads(leader.http("/overview")[2])["troubles"][0]
    for number in range(refused):
        tree.must(client, wire.DELETE, string(f"/{number}") + i32(-1))
    zk.wait_for("the alert to end", lambda: not fails(leader, "writes_refused"))


def test_a_full_server_is_not_ready(lab):
    server = start(lab, 1, FEW_CONNECTIONS)[1]
    assert is_ready(server)
    with contextlib.ExitStack() as stack:
        leak_connections(server, stack)
        assert not is_ready(server)
    zk.wait_for("readiness", lambda: is_ready(server))


@pytest.mark.long
def test_a_full_server_names_the_client_that_leaks_and_not_its_victim(lab):
    server = start(lab, 1, FEW_CONNECTIONS)[1]
    with contextlib.ExitStack() as stack:
        leak_connections(server, stack)
        assert server.word("srvr") == ""
        server.wait_logged(f"by maxCnxns. {LEAKING_HOST} has the most open connections (5)")


def test_an_expired_certificate_is_critical_only_if_it_is_in_use(lab, long):
    authority, stores = expired_keystore(lab)
    unused = start(lab, 1, stores)[1]
    used = start(lab, 1, stores | tls_port())[1]
    zk.wait_for("the warning", lambda: fails(used, "certificate_expires"))
    assert fails(used, "certificate_expired") and not fails(unused, "certificate_expired")
    if long:
        write_keystore(stores["ssl.keyStore.location"], authority, 365)
        zk.wait_for("the renewal", lambda: not fails(used, "certificate_expired"), every=1)


def stall_disks(lab, size, stalled):
    cluster = start(lab, size, prepare=lambda it: add_disks(it.servers, it.directory))
    client = tree.client(cluster[size])
    for server in cluster.servers[:stalled]:
        server.disk.hang()
    client.send(wire.CREATE, create("/stalls"))
    return cluster


def fill_disks(lab, size, full, stack):
    """Returns servers that exit at their next write, and are then restarted."""

    def mount(cluster):
        for number, server in enumerate(cluster.servers[:full], 1):
            subprocess.run(
                ["mount", "-t", "tmpfs", "-o", "size=2m", "none", server.data], check=True
            )
            stack.callback(subprocess.run, ["umount", "--lazy", server.data], check=True)
            (server.data / "myid").write_text(str(number))

    cluster = start(lab, size, {"preAllocSize": 64}, mount)
    for server in cluster.servers[:full]:
        with contextlib.suppress(OSError):
            (server.data / "other").write_bytes(bytes(2 << 20))
    stop = threading.Event()

    def supervise():
        while not stop.wait(2):
            for server in cluster.servers:
                with contextlib.suppress(OSError):
                    if client := sessions.connect(server):
                        create_large(client, time.time_ns())
            cluster.start_stopped()

    supervisor = threading.Thread(target=supervise)
    supervisor.start()
    stack.callback(supervisor.join)
    stack.callback(stop.set)
    return cluster


@pytest.mark.long
def test_each_outage_pages_and_nothing_else_does(lab):
    """The ensembles run side by side, because the rules take minutes to fire."""
    if os.geteuid() != 0 or not PROGRAMS.exists():
        unavailable("root and Prometheus are required")
    zk.unshare_mounts()
    with contextlib.ExitStack() as stack:
        harmless = {
            "healthy": start(lab, 3),
            "one-stalled-disk": stall_disks(lab, 3, 1),
            "one-full-server": start(lab, 3, FEW_CONNECTIONS | {"maxSessionTimeout": 600_000}),
        }
        outages = {
            "no-quorum": start(lab, 3),
            "memory": start(lab, 3, SMALL_MEMORY),
            "connections": start(lab, 2, FEW_CONNECTIONS | {"maxSessionTimeout": 600_000}),
            "certificate": start(lab, 1, expired_keystore(lab)[1] | tls_port()),
            "standalone-stalled-disk": stall_disks(lab, 1, 1),
            "two-stalled-disks": stall_disks(lab, 3, 2),
            "standalone-full-disk": fill_disks(lab, 1, 1, stack),
            "two-full-disks": fill_disks(lab, 3, 2, stack),
        }
        for server in outages["no-quorum"].servers[1:]:
            server.kill()
        client = tree.client(outages["memory"][1])
        assert any(create_large(client, number) for number in range(20))
        for server in [*outages["connections"].servers, harmless["one-full-server"][1]]:
            leak_connections(server, stack)

        jobs = {f"zookeeper-{name}": it.servers for name, it in (harmless | outages).items()}
        prometheus = Prometheus(lab.directory, jobs, "10s")
        stack.callback(prometheus.close)

        def has_paged(name):
            labels = f'job="zookeeper-{name}",severity="critical",alertstate="firing"'
            return prometheus.query(f"last_over_time(ALERTS{{{labels}}}[1h])")

        for name in outages:
            zk.wait_for(f"a page for {name}", lambda name=name: has_paged(name), 240, every=2)
        # Longer than any critical rule needs.
        scraped = "min(count_over_time(up[1h])) > 20"
        zk.wait_for("200 s of scrapes", lambda: prometheus.query(scraped), 240, every=2)
        assert [name for name in harmless if has_paged(name)] == []
