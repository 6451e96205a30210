"""Clients behind a real HAProxy keep their sessions when their server is cut off from the quorum,
and a server is ready only while it would serve a new client."""

import contextlib
import socket

import pytest
from kazoo.client import KazooClient
from kazoo.retry import KazooRetry

import wire
from harness import failover, haproxy, sessions, tree, zk
from harness.admin_server import wait_for_http

SESSION_SECONDS = 30
NUMBERS = {"follower": 1, "leader": 3}
CUT_OFF = (503, b"Not ready: no contact with a quorum\n")


def start(lab, kind, network):
    """Java notices a partition only at syncLimit, which must precede the session timeout."""
    config = failover.LONG_SYNC_LIMIT if kind == zk.OURS else {"syncLimit": 3}
    ensemble = lab.ensemble([kind] * 3, config, network=network)
    for server in ensemble:
        server.config |= zk.with_http({"admin.serverAddress": server.host})
    ensemble.start_led_by_last()
    for server in ensemble:
        wait_for_http(server)
    return ensemble


def cut_off(network, number):
    for other in {1, 2, 3} - {number}:
        network.cut(number, other)


def readiness(server):
    return server.http("/ready")[::2]


@contextlib.contextmanager
def connected(address):
    retry = KazooRetry(max_tries=-1, max_delay=0.5)
    client = KazooClient(address, timeout=SESSION_SECONDS, connection_retry=retry)
    client.start(30)
    try:
        yield client
    finally:
        client.stop()
        client.close()


@pytest.mark.long(keep=["ours-http-follower"])
@pytest.mark.parametrize("role", NUMBERS)
@pytest.mark.parametrize("check", ["http", "isro", "tcp"])
@pytest.mark.parametrize("server_kind", [zk.OURS, zk.JAVA])
def test_clients_keep_their_sessions(lab, only_ours, network, server_kind, check, role):
    ensemble = start(lab, server_kind, network)
    http = haproxy.READY if server_kind == zk.OURS else haproxy.JAVA_RUOK
    with contextlib.ExitStack() as stack:
        lines = {"http": http, "isro": haproxy.ISRO, "tcp": haproxy.TCP}[check]
        balancer = stack.enter_context(haproxy.HAProxy(lab.directory, ensemble, lines))
        clients = [stack.enter_context(connected(balancer.address)) for _ in range(6)]
        before = {client: client.client_id[0] for client in clients}

        def sessions_on(servers):
            listed = "".join(server.word("cons") for server in servers)
            return {it for it in before.values() if f"sid={it % 2**64:#x}," in listed}

        victim = ensemble[NUMBERS[role]]
        others = [server for server in ensemble if server is not victim]
        assert sessions_on([victim])
        cut_off(network, NUMBERS[role])
        zk.wait_for(
            "every session to be on another server",
            lambda: len(sessions_on(others)) == len(clients),
            2 * SESSION_SECONDS,
            every=0.5,
        )
        for client, session in before.items():
            client.retry(client.set, "/", b"")
            assert client.client_id[0] == session


@pytest.mark.long("leader")
@pytest.mark.parametrize("role", NUMBERS)
def test_a_cut_off_server_leaves_no_client_waiting(lab, only_ours, network, role):
    server = start(lab, zk.OURS, network)[NUMBERS[role]]
    client = sessions.connect(server, 40_000)
    cut_off(network, NUMBERS[role])
    # The lease has not ended yet, so the server takes both requests.
    waiting = [wire.Connection(server.address, "c", []) for _ in range(2)]
    for connection, session in zip(waiting, (0, client.session)):
        head = bytes(12) + wire.i32(40_000) + session.to_bytes(8, "big", signed=True)
        connection.write(head + wire.buffer(client.password))
    for connection in waiting:
        assert sessions.closed(connection, 30)
    assert (readiness(server), server.word("isro")) == (CUT_OFF, "null")
    assert not sessions.accepted(server)
    network.heal()
    zk.wait_for("readiness", lambda: readiness(server)[0] == 200, 60)
    resumed = zk.wait_for("the session", lambda: sessions.connect(server, 40_000, like=client))
    assert resumed.session == client.session


def test_a_pause_within_the_timeout_affects_no_probe_and_no_client(lab, only_ours):
    """The lease ends, as it does on a very slow link, but the leader is not suspected."""
    config = failover.LONG_SYNC_LIMIT | {"failoverTimeoutMs": 100_000}
    ensemble = failover.start(lab, [zk.OURS] * 2, config)
    follower, leader = ensemble
    leader.pause()
    waiting = sessions.dial(follower)
    waiting.write(bytes(12) + wire.i32(40_000) + bytes(8) + wire.buffer(bytes(16)))
    failover.assert_stays(3, lambda: readiness(follower)[0] == 200)
    leader.resume()
    assert failover.next_frame(waiting)


@pytest.mark.parametrize("limit", ["maxCnxns", "ulimit"])
def test_a_full_server_is_not_ready(lab, only_ours, limit):
    config = zk.with_http({"maxCnxns": 100} if limit == "maxCnxns" else {})
    server = lab.server(zk.OURS, config, tree.FLAGS)
    if limit == "ulimit":
        server.launcher = ["prlimit", "--nofile=128"]
    wait_for_http(server.start())
    assert readiness(server)[0] == 200
    with contextlib.ExitStack() as stack:

        def is_full():
            for _ in range(10):
                with contextlib.suppress(ConnectionResetError):
                    stack.enter_context(socket.create_connection((server.host, server.port)))
            return b"Not ready: too many connections" in readiness(server)[1]

        zk.wait_for("the server to be full", is_full, 10, every=0.2)
    zk.wait_for("readiness", lambda: readiness(server)[0] == 200)
