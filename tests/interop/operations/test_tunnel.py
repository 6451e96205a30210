"""Operator commands with --via, on members whose hostnames only the members can resolve."""

import contextlib
import json
import socket
from http.client import HTTPResponse

import pytest

from harness import operator_commands, zk
from harness.operator_commands import (
    INVALID,
    NOT_AUTHORIZED,
    REFUSED,
    UNHEALTHY,
    UNREACHABLE,
    Cluster,
    audit_records,
    run,
)

pytestmark = pytest.mark.usefixtures("only_ours")
NAMES = {f"127.0.0.{n}": f"member{n}.test" for n in (1, 2, 3)}


def start(lab, tls=False, config=None):
    """As in containers, all members use the same ports."""
    config = {"reconfigEnabled": "true"} | (config or {})
    cluster, hosts = Cluster(lab, tls=tls, config=config, apart=True), lab.directory / "hosts"
    hosts.write_text("".join(f"{address} {name}\n" for address, name in NAMES.items()))
    for server in cluster.servers:
        server.covers["/etc/hosts"] = hosts
        server.config["admin.serverPort"] = cluster[1].config["admin.serverPort"]
        if tls:
            server.port = server.config["secureClientPort"] = cluster[1].port
        for address, name in NAMES.items():
            key = f"server.{address[-1]}"
            server.config[key] = server.config[key].replace(address, name)
    return cluster.start()


def via(cluster, *words, code=0, **options):
    address = cluster.admin_url(cluster[1])
    return run(*words, "--via", address, *cluster.options(**options)[4:], code=code)


@pytest.mark.parametrize("tls", [False, True], ids=["plain", "tls"])
def test_every_command_through_one_follower(lab, monkeypatch, tls):
    names = "".join(f",DNS:{name}" for name in NAMES.values())
    monkeypatch.setattr(operator_commands, "HOSTS", operator_commands.HOSTS + names)
    cluster, backup, data = start(lab, tls), lab.directory / "backup", bytes(range(256)) * 3000
    assert "3 of 3 voters are serving" in via(cluster, "member", "list").stdout
    client = cluster.client(cluster[2])
    try:
        client.create("/café", data)
        via(cluster, "top")
        assert "/café" in via(cluster, "du", "/").stdout
        via(cluster, "backup", backup)
        client.delete("/café")
        via(cluster, "restore", backup, "--path", "/café")
        client.sync("/")
        assert client.get("/café")[0] == data
        session = hex(client.client_id[0])
        assert session in via(cluster, "session", "list").stdout
        assert "Closed session" in via(cluster, "session", "close", session).stdout
    finally:
        client.stop()
    via(cluster, "leader", "transfer", 2)
    cluster.wait_serving()
    assert cluster[2].mode() == "leader"
    assert "the one in --via" in via(cluster, "member", "remove", 1, code=REFUSED).stderr
    assert json.loads(via(cluster, "member", "remove", 2, "--json").stdout)["exited"] == [2]
    assert cluster[2].process.wait(30) == 0
    assert any(
        "member3.test" in it.get("arguments", "") for it in audit_records(cluster[1], "tunnel")
    )


def test_a_member_that_is_down(lab):
    cluster = start(lab)
    cluster[2].kill()
    assert "2 of 3 voters are serving" in via(cluster, "member", "list", code=UNHEALTHY).stdout
    via(cluster, "member", "remove", 3, code=REFUSED)
    assert "Removed server 2" in via(cluster, "member", "remove", 2).stdout
    cluster[3].kill()
    zk.wait_for("the outage", lambda: not cluster[1].mode())
    assert "No quorum: 0 of 2" in via(cluster, "member", "list", code=UNREACHABLE).stdout


def test_a_certificate_for_loopback_does_not_match_a_member(lab):
    cluster = start(lab, True, config={"ssl.quorum.hostnameVerification": "false"})
    admin = f"member2.test:{cluster[2].config['admin.serverPort']}"
    listed = via(cluster, "du", "/", "--admin", admin, code=UNREACHABLE)
    assert "the certificate does not match member2.test" in listed.stderr


def test_idle_connections_do_not_evict_a_tunnel(lab):
    server = Cluster(lab, [zk.OURS]).start()[1]
    address = (server.host, server.config["admin.serverPort"])
    with contextlib.ExitStack() as sockets:
        tunnel = sockets.enter_context(socket.create_connection(address, 20))
        request = f"POST /commands/tunnel?address={server.address} HTTP/1.0\r\n"
        tunnel.sendall(f"{request}Authorization: digest super:test\r\n\r\n".encode())
        response = HTTPResponse(tunnel)
        response.begin()
        assert json.load(response)["error"] is None
        for _ in range(70):
            sockets.enter_context(socket.create_connection(address, 20))
        assert server.http("/commands/ruok")[0] == 200
        tunnel.sendall(b"ruok")
        assert tunnel.recv(4) == b"imok"


def test_what_is_refused(lab):
    # Everybody may run the privileged commands here.
    cluster = start(lab, config={"admin.requireProvenIdentity": "false", "skipACL": "yes"})

    def status(address, **options):
        return cluster.http(cluster[1], f"tunnel?address={address}", "POST", **options)[0]

    allowed = f"member2.test:{cluster[2].port}"
    assert status(allowed) == 200
    for authorization, expected in [(None, 401), ("ip", 403), ("digest super:wrong", 403)]:
        assert status(allowed, authorization=authorization) == expected
    _, quorum, election, _ = cluster[1].config["server.2"].split(":", 3)
    with socket.create_server(("127.0.0.4", cluster[2].port)) as stranger:
        stranger.setblocking(False)
        peer_ports = [f"member2.test:{port}" for port in (quorum, election)]
        for address in (*peer_ports, f"127.0.0.4:{cluster[2].port}", "", "member2.test"):
            assert status(address) == 400, address
        with pytest.raises(BlockingIOError):
            stranger.accept()
    misspelled = ("--server", cluster[2].address, "--admin", cluster.admin_url(cluster[2]))
    assert "Tunnel refused" in via(cluster, "top", *misspelled, code=UNREACHABLE).stderr
    assert "superuser" in via(cluster, "top", superuser=False, code=NOT_AUTHORIZED).stderr
    assert "--via cannot be used" in via(cluster, "member", "join", code=INVALID).stderr
    assert "--via requires --path" in via(cluster, "restore", lab.directory, code=INVALID).stderr


def test_tunnels_leave_room_for_health_checks(lab):
    server = Cluster(lab, [zk.OURS], config={"tickTime": 60_000}).start()[1]
    address = (server.host, server.config["admin.serverPort"])
    request = f"POST /commands/tunnel?address={server.address} HTTP/1.0\r\n"
    with contextlib.ExitStack() as sockets:

        def open_tunnel():
            tunnel = sockets.enter_context(socket.create_connection(address, 20))
            tunnel.sendall(f"{request}Authorization: digest super:test\r\n\r\n".encode())
            with HTTPResponse(tunnel) as response:
                response.begin()
                response.read()
            return response.status, tunnel

        tunnels = [open_tunnel() for _ in range(70)]
        assert [status for status, _ in tunnels] == [200] * 64 + [429] * 6
        assert server.http("/commands/ruok")[0] == 200
        tunnels[0][1].close()
        zk.wait_for("a free slot", lambda: open_tunnel()[0] == 200)
