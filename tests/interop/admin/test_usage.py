"""`ironkeeper top` and `du`, the alerts on sequence counters and child lists, and the readiness
probe; above all, which paths they must not show."""

import fcntl
import json
import os
import pty
import signal
import struct
import subprocess
import termios
import zlib
from contextlib import suppress

import pytest
from kazoo.security import make_digest_acl

import wire
from harness import operator_commands, tree, zk
from harness.admin_server import SUPER, digest
from harness.histories import eventually
from harness.operator_commands import (
    INVALID,
    NOT_AUTHORIZED,
    REFUSED,
    UNHEALTHY,
    UNREACHABLE,
    Cluster,
)
from wire import acls, buffer, create, flag, i32, i64, multi, string

pytestmark = pytest.mark.usefixtures("only_ours")

BOB = [(wire.ALL, "digest", digest("bob:pw"))]
AS_BOB = "digest bob:pw"
NO_NODE = -101


def standalone(lab, **options):
    return Cluster(lab, [zk.OURS], **options).start()


def put(client, path, data=b"", acl=wire.WORLD):
    tree.must(client, wire.CREATE, create(path, data, acl))


def get(client, path, times=1, error=0):
    for _ in range(times):
        tree.must(client, wire.GET_DATA, string(path) + flag(False), error)


def paths(report, key="paths"):
    return [row["path"] for row in report[key]]


def overview(server, headers=None):
    return json.loads(server.http("/overview", headers=headers)[2])


@pytest.mark.parametrize("tls", [False, True], ids=["plain", "tls"])
def test_top_and_du_on_an_ensemble(lab, tls):
    cluster = Cluster(lab, tls=tls).start()
    reader, writer = cluster.client(cluster[1]), cluster.client(cluster[2])
    try:
        writer.add_auth("digest", "bob:pw")
        writer.create("/app/config", b"x" * 10, makepath=True)
        writer.create("/app/blob", b"x" * 50_000)
        writer.create("/app/queue")
        writer.create("/app/secret", b"x" * 90_000, [make_digest_acl("bob", "pw", all=True)])
        reader.sync("/")

        def check_top():
            for _ in range(10):
                writer.create("/app/queue/item-", sequence=True)
                writer.exists("/app/secret")
                for client in (reader, reader, reader, reader, writer):
                    client.get("/app/config")
            reader.get("/app/blob")
            report = cluster.json("top")
            assert paths(report)[0] == "/app/config"
            rows = {row["path"]: row for row in report["paths"]}
            assert {"/app/queue/*", "/app/secret"} <= rows.keys()
            assert rows["/app/queue/*"]["writes_per_second"] > 0
            assert rows["/app/queue/*"]["reads_per_second"] == 0
            sessions = {row["session"]: row for row in report["sessions"]}
            for client, server in ((reader, 1), (writer, 2)):
                assert sessions.get(hex(client.client_id[0]), {}).get("server") == server
            assert sessions[hex(writer.client_id[0])]["user"] == ("CN=client,bob" if tls else "bob")
            assert [row["address"] for row in report["addresses"]] == ["127.0.0.1"]
            text = cluster.run("top", superuser=False).stdout
            assert " on 3 of 3 servers\n" in text
            assert "/app/config" in text
            assert "Not shown" in text
            assert "secret" not in text
            assert "bob" not in text

        eventually(check_top)
    finally:
        reader.stop()
        writer.stop()
    assert paths(cluster.json("du", "/app"), "subtrees")[:2] == ["/app/secret", "/app/blob"]
    text = cluster.run("du", "/app", superuser=False).stdout
    assert "secret" not in text
    assert text.splitlines()[1].split() == ["50", "kB", "1", "/app/blob"]
    assert "not counted: 1." in text

    cluster[1].kill()
    text = cluster.run("top", code=UNHEALTHY).stdout
    assert " on 2 of 3 servers\nServer 1 is missing: " in text
    cluster[2].kill()
    zk.wait_for("the leader to step down", lambda: cluster[3].mode() is None)
    for command in (["top", "--timeout", "1"], ["du", "/"]):
        cluster.run(*command, code=UNREACHABLE)


def test_top_counts_a_low_rate_exactly_including_pipelined_replies(lab):
    cluster = standalone(lab)
    client = tree.client(cluster[1])
    attempts = iter(range(1000))

    def check():
        path = f"/n{next(attempts)}"
        put(client, path)
        # The reads wait behind the write, so the commit thread answers them.
        client.send(wire.SET_DATA, string(path) + buffer(bytes(10_000)) + i32(-1))
        for _ in range(20):
            client.send(wire.GET_DATA, string(path) + flag(False))
        for _ in range(21):
            client.read()
        get(client, path, 10)
        report = cluster.http(cluster[1], "top")[1]
        assert path in paths(report)
        row = report["paths"][paths(report).index(path)]
        seconds = max(report["window_ms"] / 1000, 1)
        counts = [row[f"{what}_per_second"] * seconds for what in ("reads", "writes", "bytes")]
        assert [round(counts[0]), round(counts[1]), counts[2] // 10_000] == [30, 1, 31]

    eventually(check)


def test_top_shows_only_paths_that_the_caller_could_find_and_read(lab):
    cluster = standalone(lab)
    server, bob = cluster[1], tree.client(cluster[1])
    tree.authenticate(bob, "bob:pw")
    put(bob, "/app")
    put(bob, "/app/secret", acl=BOB)
    put(bob, "/app/secret/open")
    put(bob, "/app/revoked")

    def check():
        put(bob, "/app/deleted", acl=BOB)
        for path in ("/app", "/app/secret", "/app/secret/open", "/app/deleted", "/app/revoked"):
            get(bob, path, 5)
        get(bob, "/app/secret/missing", 5, NO_NODE)
        tree.must(bob, wire.DELETE, string("/app/deleted") + i32(-1))
        tree.must(bob, wire.SET_ACL, string("/app/revoked") + acls(BOB) + i32(-1))
        public = {"/app", "/app/*"}
        own = public | {"/app/secret", "/app/secret/open", "/app/secret/*", "/app/revoked"}
        for authorization, expected in [(None, public), ("digest bob:no", public), (AS_BOB, own)]:
            report = cluster.http(server, "top", authorization=authorization)[1]
            assert set(paths(report)) - {"/*"} == expected
            assert (report["hidden_paths"]["reads_per_second"] > 0) == (expected == public)
            assert [row["user"] for row in report["sessions"]] == [None]
        assert set(paths(overview(server))) - {"/*"} == public
        assert {"/app/deleted", "/app/secret/missing"} <= set(paths(cluster.http(server, "top")[1]))

    eventually(check)


def test_du_counts_only_what_the_caller_may_read(lab):
    cluster = standalone(lab)
    server, bob = cluster[1], tree.client(cluster[1])
    tree.authenticate(bob, "bob:pw")
    put(bob, "/app", b"x")
    put(bob, "/app/large & é", bytes(500))
    put(bob, "/app/many")
    names = [f"n{n}" for n in range(300)]
    tree.must(bob, wire.MULTI, multi(*[(wire.CREATE, create(f"/app/many/{n}")) for n in names]))
    put(bob, "/app/secret", bytes(7000), BOB)
    put(bob, "/app/secret/open", bytes(9000))

    public = cluster.json("du", "/app", superuser=False)
    assert (public["znodes"], public["bytes"], public["unreadable_subtrees"]) == (303, 501, 1)
    assert paths(public, "subtrees") == ["/app/large & é", "/app/many"]
    assert paths(public, "child_lists") == ["/app/many", "/app"]
    bob.send(wire.GET_CHILDREN2, string("/app/many") + flag(False))
    response_size = len(bob.read())
    assert public["child_lists"][0] == {
        "path": "/app/many",
        "children": 300,
        "bytes": response_size,
    }
    own = cluster.http(server, "du?path=/app&depth=2&limit=2", authorization=AS_BOB)[1]
    assert (own["bytes"], paths(own, "subtrees")) == (16_501, ["/app/secret", "/app/secret/open"])
    by_znodes = cluster.json("du", "/app", "--sort", "znodes", "--limit", 1)
    assert by_znodes["subtrees"] == [{"path": "/app/many", "znodes": 301, "bytes": 0}]
    # 300 empty znodes take more memory than 16 kB of data.
    by_memory = cluster.json("du", "/app", "--sort", "memory")
    assert paths(by_memory, "subtrees") == ["/app/many", "/app/secret", "/app/large & é"]
    assert by_memory["memory_bytes"] > by_memory["subtrees"][0]["memory_bytes"] > 300 * 100
    assert cluster.run("du", "/app", "--sort", "memory").stdout.split()[:2] == ["MEMORY", "DATA"]
    assert cluster.json("du", "/app/large & é")["bytes"] == 500

    cluster.run("du", "/app/secret", superuser=False, code=NOT_AUTHORIZED)
    assert "Znode does not exist: /no" in cluster.run("du", "/no", code=REFUSED).stderr
    for query in ("path=app", "path=/app/", "limit=0", "limit=1001", "depth=-1", "sort=name"):
        assert cluster.http(server, f"du?{query}")[0] == 400, query


@pytest.mark.parametrize(
    "arguments",
    ["du", "du app", "du / /a", "du / --depth 0", "du / --sort x", "top /", "top --limit 1001"],
)
def test_invalid_command_lines(arguments):
    server = f"127.0.0.1:{zk.free_port()}"
    operator_commands.run(*arguments.split(), "--server", server, code=INVALID)


def test_a_superuser_needs_no_enforced_scheme(lab):
    config = {"enforce.auth.enabled": "true", "enforce.auth.schemes": "ip"}
    cluster = Cluster(lab, [zk.OURS], config=config).start()
    assert cluster.http(cluster[1], "du?path=/")[0] == 200
    assert cluster.http(cluster[1], "du?path=/", authorization="digest super:wrong")[0] == 401


def test_enforced_authentication_hides_all_paths_from_anonymous_callers(lab):
    config = {"enforce.auth.enabled": "true", "enforce.auth.schemes": "digest"}
    cluster = standalone(lab, config=config)
    server, bob = cluster[1], tree.client(cluster[1])
    tree.authenticate(bob, "bob:pw")
    put(bob, "/app")
    for command in ("top", "du"):
        statuses = [
            cluster.http(server, command, authorization=it)[0] for it in (None, "ip", AS_BOB)
        ]
        assert statuses == [401, 401, 200]
    for command in (["top"], ["du", "/"]):
        cluster.run(*command, superuser=False, code=NOT_AUTHORIZED)

    def check():
        get(bob, "/app")
        assert overview(server)["paths"] == []
        assert "/app" in paths(overview(server, {"Authorization": AS_BOB}))

    eventually(check)


def test_a_certificate_only_server_shows_no_path_without_a_certificate(lab):
    plain_http = {"admin.forceHttps": "false", "admin.portUnification": "true"}
    cluster = standalone(lab, tls=True, config=plain_http)
    server, client = cluster[1], cluster.client()

    def check():
        client.exists("/app")
        client.exists("/missing")
        for headers in (None, {"Authorization": "ip"}, {"Authorization": "digest any:password"}):
            assert overview(server, headers)["paths"] == []
            assert json.loads(server.http("/commands/top", headers=headers)[2])["paths"] == []
            for path in ("/", "/app", "/missing"):
                assert server.http(f"/commands/du?path={path}", headers=headers)[0] == 403
        assert "/app" in paths(overview(server, SUPER))
        assert "/app" in paths(cluster.http(server, "top", authorization=None)[1])

    try:
        client.create("/app")
        eventually(check)
    finally:
        client.stop()


def test_top_refreshes_on_a_terminal_and_escapes_what_clients_send(lab):
    cluster = standalone(lab)
    client = tree.client(cluster[1])
    tree.authenticate(client, "\x1b]0;user\x07:pw")
    master, slave = pty.openpty()
    fcntl.ioctl(master, termios.TIOCSWINSZ, struct.pack("HHHH", 20, 100, 0, 0))
    os.set_blocking(master, False)
    command = [zk.binary(), "top", *map(str, cluster.options())]
    # A shell's background jobs, such as a test run, inherit an ignored SIGINT.
    in_foreground = ["env", "--default-signal=INT", *command]
    process = subprocess.Popen(zk.with_death_signal(in_foreground), stdout=slave)
    output = bytearray()

    def frames():
        for path in ("/\x1b[2J\nforged", "/" + "long" * 100, *(f"/{n}" for n in range(30))):
            get(client, path, error=NO_NODE)
        get(client, "/\x1b[2J\nforged", 5, NO_NODE)
        with suppress(BlockingIOError):
            output.extend(os.read(master, 1 << 16))
        complete = [frame.decode() for frame in output.split(b"\x1b[H")[1:-1]]
        # The first may show only the first few requests.
        return len([frame for frame in complete if "forged" in frame]) > 1 and complete

    try:
        complete = zk.wait_for("two refreshes", frames, every=0.2)
        process.send_signal(signal.SIGINT)
        assert process.wait(20) == -signal.SIGINT
    finally:
        process.kill()
        os.close(master)
        os.close(slave)
    lines = complete[-1].removesuffix("\x1b[J").split("\x1b[K\r\n")
    assert 15 < len(lines) <= 20
    assert all(line.isprintable() and len(line) < 100 for line in lines), lines
    assert any(line.endswith(r"/\u{1b}[2J\nforged") for line in lines), lines
    assert any(line.endswith(r"\u{1b}]0;user\u{7}") for line in lines), lines
    get(client, "/\x1b[2J\nforged", 50, NO_NODE)
    assert "\x1b" not in cluster.run("top").stdout


def test_top_ends_with_q_and_restores_the_terminal(lab):
    command = [zk.binary(), "top", *map(str, standalone(lab).options())]
    master, slave = pty.openpty()
    original = termios.tcgetattr(slave)
    with open(master, "wb", buffering=0) as keys, open(slave, "rb") as terminal:
        for end, code in [
            (lambda _: keys.write(b"xq"), 0),
            (subprocess.Popen.terminate, -signal.SIGTERM),
        ]:
            process = subprocess.Popen(zk.with_death_signal(command), stdin=terminal, stdout=slave)
            try:
                zk.wait_for("the keyboard", lambda: termios.tcgetattr(slave) != original)
                end(process)
                assert process.wait(20) == code
            finally:
                process.kill()
            assert termios.tcgetattr(slave) == original


def write_snapshot(server, znodes):
    """Each znode is a path, a sequence counter, and whether only Bob may read it."""
    body = b"ZKSN" + i32(2) + i64(-1) + i32(0) + i32(1) + i64(1) + acls(BOB)
    for path, counter, is_secret in [("", 0, False), *znodes]:
        stat = i64(0) * 4 + i32(0) + i32(counter) + i32(0) + i64(0) * 2
        body += string(path) + buffer(b"") + i64(1 if is_secret else -1) + stat
    body += string("/")
    server.version_2.mkdir()
    (server.version_2 / "snapshot.0").write_bytes(body + i64(zlib.adler32(body)) + string("/"))


def test_alerts_before_a_counter_overflows_or_a_child_list_outgrows_the_buffer(lab):
    port = zk.free_port()
    provider = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"
    config = {"metricsProvider.className": provider, "metricsProvider.httpPort": port}
    config |= {"metricsProvider.httpHost": "127.0.0.1"}
    cluster = Cluster(lab, [zk.OURS], config=config, flags=["-Djute.maxbuffer=10000"])
    server = cluster[1]
    znodes = [("/locks", 2_000_000_000, False), ("/secret", 0, True), ("/secret/q", 0, False)]
    write_snapshot(server, znodes + [(f"/secret/q/{n:096}", 0, False) for n in range(85)])
    cluster.start()
    server.wait_logged("Sequence counter near overflow: /locks is at 93%.")
    server.wait_logged("Child list near jute.maxbuffer: /secret/q is at 85%.")

    def alerts(headers=None):
        return "\n".join(overview(server, headers)["troubles"])

    assert "Sequence counter near overflow: /locks is at 93%." in alerts()
    assert "Child list near jute.maxbuffer: a znode that you may not read" in alerts()
    assert "secret" not in alerts()
    assert "85%" not in alerts()
    assert "/secret/q is at 85%" in alerts({"Authorization": AS_BOB})
    metrics = server.http("/metrics", port=port)[2].decode().splitlines()
    gauges = dict(line.split() for line in metrics if line.startswith("max_"))
    assert float(gauges["max_sequence_number"]) == 2e9
    assert float(gauges["max_child_list_bytes"]) == 88 + 85 * 100

    client = tree.client(server)
    tree.must(client, wire.DELETE, string("/locks") + i32(-1))
    put(client, "/locks")
    zk.wait_for("the alert to clear", lambda: "Sequence" not in alerts(), every=0.5)


def readiness(server):
    status, _, text = server.http("/ready")
    return status, text.decode().strip()


@pytest.mark.parametrize(
    ("flags", "reason"),
    [
        ([], "not in sync with a leader and a quorum"),
        (["-Dreadonlymode.enabled=true"], "no quorum; serving read-only clients"),
    ],
    ids=["default", "read-only"],
)
def test_readiness_fails_without_a_quorum(lab, flags, reason):
    cluster = Cluster(lab, [zk.OURS] * 2, flags=flags).start()
    ready = {(200, "Ready: follower"), (200, "Ready: leader")}
    zk.wait_for("readiness", lambda: set(map(readiness, cluster.servers)) == ready)
    cluster[1].kill()
    zk.wait_for("a failure", lambda: readiness(cluster[2]) == (503, f"Not ready: {reason}"))
    assert cluster[2].word("ruok") == "imok"
    assert cluster.http(cluster[2], "ruok")[0] == 200
    cluster[1].start()
    zk.wait_for("readiness", lambda: readiness(cluster[2]) in ready)
