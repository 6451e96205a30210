"""`ironkeeper session list` and `session close` on plain, TLS-only and mixed ensembles."""

import contextlib
import signal
import socket
from unittest import mock

import pytest
from kazoo.security import make_digest_acl

import wire
from harness import sessions, tree, zk
from harness.operator_commands import (
    INVALID,
    NOT_AUTHORIZED,
    REFUSED,
    UNHEALTHY,
    UNREACHABLE,
    Cluster,
    audit_records,
)

# These tests need to know the leader.
STABLE = {"failoverTimeoutMs": 600000}
LOCAL = {"localSessionsEnabled": "true", "localSessionsUpgradingEnabled": "true"}


@pytest.fixture(scope="module", autouse=True)
def ours(kind):
    if kind != zk.OURS:
        pytest.skip("Java has no such commands")


@pytest.fixture(scope="module", params=["plain", "tls"])
def cluster(request):
    with zk.Lab() as lab:
        cluster = Cluster(lab, tls=request.param == "tls", config=STABLE).start()
        for server in cluster.servers:
            server.wait_logged("Session key is on")
        yield cluster


@contextlib.contextmanager
def connected(cluster, server, *ephemerals, **options):
    """A client of one server, its session id, and the states that it goes through."""
    client, states = cluster.client(server, **options), []
    client.add_listener(states.append)
    for path in ephemerals:
        client.create(path, ephemeral=True)
    try:
        yield client, hex(client.client_id[0]), states
    finally:
        client.stop()
        client.close()


def listed(cluster, **options):
    return {it["id"]: it for it in cluster.json("session", "list", **options)["sessions"]}


def test_list_shows_the_sessions_of_all_members(cluster):
    alice = [("digest", "alice\x1b[2J\n:secret")]
    with (
        connected(cluster, cluster[1], "/a", "/b", auth_data=alice, timeout=15) as (client, a, _),
        connected(cluster, cluster[3]) as (_, b, _),
    ):
        certificate = ["x509:CN=client"] if cluster.tls else []
        found = listed(cluster, via=cluster[2])
        assert found.keys() == {a, b}, "the command's own session is not listed"
        assert found[a] == {
            "id": a,
            "local": False,
            "timeout_ms": 15000,
            "server": 1,
            "client": "{}:{}".format(*client._connection._socket.getsockname()),
            "ephemerals": 2,
            "identities": ["digest:alice\x1b[2J\n", *certificate],
            "watches": 0,
            "unsent_bytes": mock.ANY,
            "protected": True,
        }
        assert [found[b][key] for key in ("server", "ephemerals", "identities")] == [
            3,
            0,
            certificate,
        ]
        heading, first, _ = cluster.run("session", "list").stdout.splitlines()
        assert heading.split()[:3] == ["ID", "TYPE", "TIMEOUT"]
        assert first.startswith(f"{a}  global  15000 ms") and r"digest:alice\u{1b}[2J\n" in first


def test_the_lists_show_what_the_session_key_protects(lab):
    cluster = Cluster(lab, [zk.OURS]).start()
    server = cluster[1]

    def wait_for_key(state):
        zk.wait_for(state, lambda: f"Session key: {state}" in lines("member"))
        assert cluster.json("member", "list")["members"][0]["session_key"] == state

    def lines(noun):
        return cluster.run(noun, "list").stdout.splitlines()

    def marked():
        return [line.split()[0] for line in lines("session") if line.endswith(" (unprotected)")]

    wait_for_key("on")
    with connected(cluster, server, timeout=40) as (_, old, _):
        assert marked() == []
        server.process.send_signal(signal.SIGUSR2)
        wait_for_key("off")
        assert marked() == [old]
        server.stop()
        server.start()
        wait_for_key("on")
        with connected(cluster, server) as (_, new, _):
            assert marked() == [old]
            found = {key: it["protected"] for key, it in listed(cluster).items()}
            assert found == {old: False, new: True}


def test_list_counts_the_watches_of_each_session(cluster):
    with (
        connected(cluster, cluster[1]) as (_, idle, _),
        connected(cluster, cluster[2]) as (client, leaking, _),
    ):
        for number in range(5):
            client.exists(f"/watched-{number}", watch=lambda _: None)
        client.get_children("/zookeeper", watch=lambda _: None)
        assert listed(cluster)[leaking]["watches"] == 6
        client.create("/watched-2", ephemeral=True)
        lines = cluster.run("session", "list", "--watches").stdout.splitlines()
        assert [it.split()[:2] for it in lines] == [["ID", "WATCHES"], [leaking, "5"], [idle, "0"]]
        heading = cluster.run("session", "list").stdout.splitlines()[0]
        assert heading.split()[5:] == ["EPHEMERALS", "IDENTITIES"]


@pytest.mark.parametrize("replies", [1, 40], ids=["in the kernel", "in the server"])
def test_list_shows_what_a_slow_client_has_yet_to_receive(lab, replies):
    cluster = Cluster(lab, [zk.OURS]).start()
    idle, slow = tree.client(cluster[1]), tree.client(cluster[1])
    slow.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    tree.must(idle, wire.CREATE, wire.create("/large", bytes(100_000)))
    for _ in range(replies):
        slow.send(wire.GET_DATA, wire.string("/large") + wire.flag(False))

    def is_listed_first():
        _, first, *_ = cluster.run("session", "list", "--unsent").stdout.splitlines()
        return first.split()[0] == f"{slow.session:#x}" and int(first.split()[1]) > 10_000

    zk.wait_for("the slow client", is_listed_first)
    assert listed(cluster)[f"{idle.session:#x}"]["unsent_bytes"] == 0


def test_close_expires_the_session_and_can_be_repeated(cluster):
    with (
        connected(cluster, cluster[1], "/lock") as (_, session, states),
        connected(cluster, cluster[2]) as (watcher, _, bystander),
    ):
        events = []
        watcher.sync("/")
        assert watcher.exists("/lock", events.append)
        text = cluster.run("session", "close", session, "--dry-run").stdout
        assert text.startswith(f"Would close session {session} (client: 127.0.0.1:")
        assert listed(cluster)[session]["ephemerals"] == 1 and not states
        result = cluster.json("session", "close", int(session, 16), via=cluster[2])
        assert result["closed"] and result["session"]["id"] == session
        assert session not in listed(cluster)
        zk.wait_for("the expiry and the watch", lambda: "LOST" in states and events)
        assert events[0].type == "DELETED" and not bystander
    again = cluster.run("session", "close", session).stdout
    assert again == f"Session {session} does not exist: nothing to do\n"
    expected = [f"id:{session},closed:true", f"id:{session},closed:false"]

    def audited():
        records = audit_records(cluster[3], "close_session")
        return [it["arguments"] for it in records if it["user"] == "super"][-2:] == expected

    zk.wait_for("the audit records", audited)


def test_an_unauthorized_caller_sees_no_identity_and_closes_nothing(cluster, tmp_path):
    (tmp_path / "wrong").write_text("mistyped")
    alice = [("digest", "alice:secret")]
    with connected(cluster, cluster[2], "/kept", auth_data=alice) as (client, session, states):
        # Without a restricted znode, a trusted certificate would be authorized.
        client.set_acls("/kept", [make_digest_acl("alice", "secret", all=True)])
        for credentials in ([], ["--user", "super", "--password-file", tmp_path / "wrong"]):
            shown = cluster.run("session", "list", *credentials, superuser=False)
            assert session in shown.stdout and "alice" not in shown.stdout
            assert "Identities are hidden" in shown.stderr
            for arguments in ([session], [session, "--dry-run"], ["0x1"]):
                command = ("session", "close", *arguments, *credentials)
                refused = cluster.json(*command, superuser=False, code=NOT_AUTHORIZED)
                advice = "Wrong password for user super" if credentials else "--password-file"
                assert advice in refused["error"]
        assert client.exists("/kept") and not states


def test_only_the_leader_closes_a_global_session(cluster):
    with connected(cluster, cluster[1]) as (client, session, _):
        status, response = cluster.http(cluster[1], f"close_session?id={session}", "POST")
        assert status == 409 and response["error"].endswith("Send the command to server 3")
        assert client.exists("/")


def test_an_id_is_accepted_in_each_printed_form(cluster):
    session = 0xFE << 56 | 5
    for text in (hex(session), session, session - (1 << 64)):
        done = cluster.run("session", "close", text, "--dry-run")
        assert f"Session {session:#x} does not exist" in done.stdout


@pytest.mark.parametrize("arguments", [[], ["1f"], ["0x"], ["0x1", "0x2"]])
def test_an_invalid_id_is_a_usage_error(cluster, arguments):
    assert cluster.json("session", "close", *arguments, code=INVALID)["exit_code"] == INVALID


def test_local_and_disconnected_sessions_and_members_that_are_down(lab):
    cluster = Cluster(lab, [zk.OURS] * 4, config=STABLE | LOCAL, observers=[4]).start()
    for number in (1, 3, 4):
        with connected(cluster, cluster[number]) as (_, session, states):
            assert listed(cluster)[session]["local"]
            assert cluster.json("session", "close", session)["session"]["server"] == number
            zk.wait_for("the expiry", lambda: "LOST" in states)
    upgraded = sessions.write_through(cluster[1], "/lock")
    local = sessions.connect(cluster[1])
    cluster[1].kill()
    report = cluster.json("session", "list", code=UNHEALTHY)
    assert [failure["server"] for failure in report["failures"]] == [1]
    assert "admin.enableServer" in report["failures"][0]["error"]
    refused = cluster.run("session", "close", hex(local.session), code=UNREACHABLE)
    assert "may be a local session of server 1" in refused.stderr
    text = cluster.run("session", "close", hex(upgraded.session)).stdout
    assert text.endswith("(client: not connected, ephemeral znodes: 1)\n")
    assert sessions.exists(sessions.connect(cluster[3]), "/lock") == -101
    cluster[2].kill()
    zk.wait_for("the loss of the quorum", lambda: cluster[3].mode() is None)
    lost = cluster.run("session", "list", "--timeout", 1, code=UNREACHABLE)
    assert "no quorum" in lost.stderr


def test_a_leader_that_serves_no_clients(lab):
    cluster = Cluster(lab, [zk.OURS] * 2, config=STABLE | {"leaderServes": "no"})
    zk.start(*cluster, wait=False)
    follower = zk.wait_for(
        "a follower", lambda: next(filter(zk.Server.mode, cluster.servers), None)
    )
    [leader] = [server for server in cluster.servers if server is not follower]
    not_ready = (503, b"Not ready: leaderServes is disabled\n")
    zk.wait_for("the leader", lambda: leader.http("/ready")[::2] == not_ready)
    assert cluster.http(leader, "monitor")[1]["server_state"] == "leader"
    assert len(cluster.http(leader, "voting_view")[1]["current_config"]) == 2
    with connected(cluster, follower, "/lock") as (_, session, states):
        cluster.run("top", via=follower)
        assert listed(cluster, via=follower)[session]["ephemerals"] == 1
        assert cluster.json("session", "close", session, via=follower)["closed"]
        zk.wait_for("the expiry", lambda: "LOST" in states)
    follower.kill()
    zk.wait_for("the loss of the quorum", lambda: cluster.http(leader, "ruok")[1]["error"])


def test_a_mixed_ensemble(lab):
    cluster = Cluster(lab, [zk.OURS, zk.JAVA, zk.OURS]).start()
    zk.wait_for("Jetty", lambda: cluster[2].http("/commands/ruok"))
    with connected(cluster, cluster[2], "/lock") as (_, session, states):
        found = listed(cluster, via=cluster[2])[session]
        assert [found[key] for key in ("server", "ephemerals", "identities")] == [2, 1, None]
        assert found["protected"] is False
        members = cluster.run("member", "list").stdout
        assert "Session key: off (servers 1, 3); unsupported (server 2)\n" in members
        servers = cluster.json("top", via=cluster[2], code=UNHEALTHY)["servers"]
        assert ["Java" in (it["error"] or "") for it in servers] == [False, True, False]
        assert cluster.json("session", "close", session)["closed"]
        zk.wait_for("the expiry", lambda: "LOST" in states)


def test_java_over_tls_lists_sessions_and_cannot_close_them(lab):
    cluster = Cluster(lab, [zk.JAVA], tls=True).start()
    with connected(cluster, cluster[1], "/lock") as (client, session, _):
        assert listed(cluster)[session]["ephemerals"] == 1
        for option in ([], ["--dry-run"]):
            assert "JMX" in cluster.run("session", "close", session, *option, code=REFUSED).stderr
        assert client.exists("/lock")
