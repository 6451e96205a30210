"""AdminServer commands return the statuses, keys, types and texts of Java 3.9.5. Numbers may
differ."""

import itertools
import re
import threading

import pytest

import wire
from harness import backups, probes, tree, zk
from harness.admin_server import (
    JAVA_SPECIFIC,
    SUPER,
    admin_command,
    client_with_state,
    digest,
    try_restore,
    wait_for_http,
)
from harness.ensembles import CONFIG, put, synced
from harness.manual import run_block
from wire import acls, buffer, create, i32, string

GETS = [
    "configuration", "conf", "config", "connection_stat_reset", "crst", "connections", "cons", "dirs",
    "dump", "environment", "env", "envi", "get_trace_mask", "gtmk", "hash",
    "initial_configuration", "icfg", "is_read_only", "isro", "last_snapshot", "lsnp", "leader",
    "lead", "monitor", "mntr", "observer_connection_stat_reset", "orst", "observers", "obsr",
    "ruok", "server_stats", "srvr", "set_trace_mask", "stmk", "set_trace_mask?traceMask=7",
    "stmk?traceMask=x%3C", "stat_reset", "srst", "stats", "stat", "voting_view", "watches", "wchc",
    "watches_by_path", "wchp", "watch_summary", "wchs", "zabstate", "nope", "ruok/", "Ruok",
]  # fmt: skip
# Java serializes these by reflection, so their key order is arbitrary.
BEANS = ("server_stats", "quorum_address", "election_address")


def shape(value, key=""):
    """What must match: the keys in order, the types, and the texts without variable parts."""
    if isinstance(value, dict):
        pairs = [(re.sub(r"\d+", "N", k), shape(v, k)) for k, v in value.items()]
        return ("object", sorted(pairs) if key in BEANS else pairs)
    if isinstance(value, list):
        return ("list", [shape(v) for v in value])
    if isinstance(value, str):
        varies = key in ("version", "data_dir", "data_log_dir", "initial_configuration")
        return "TEXT" if varies else re.sub(r"\d+", "N", value)
    return type(value).__name__


def layout(server, path):
    status, response = admin_command(server, path)
    if path in ("environment", "env", "envi"):
        response = {
            k: v
            for k, v in response.items()
            if not k.startswith(("java.", "jvm.", "os.", "user.", "host.", "zookeeper."))
        }
    if path in ("monitor", "mntr") and response:
        java_specific = [key for key in response if JAVA_SPECIFIC.match(f"zk_{key}")]
        response = {key: value for key, value in response.items() if key not in java_specific}
    ticks = "expiry_time_to_session_ids"
    if response and ticks in response:
        # The expiry bucket of a session depends on the clock, and Java keeps empty buckets.
        response[ticks] = sorted(session for tick in response[ticks].values() for session in tick)
    return status, response and shape(response)


def compare(servers, path):
    java, other = (layout(server, path) for server in servers)
    assert other == java


@pytest.fixture(scope="module")
def both(kind):
    with zk.Lab() as lab:
        servers = [lab.server(k, zk.with_http(), tree.FLAGS).start() for k in (zk.JAVA, kind)]
        clients = [client_with_state(s) for s in servers]
        for server in servers:
            wait_for_http(server)
        yield servers
        del clients


@pytest.mark.parametrize("path", GETS)
def test_command(both, path):
    compare(both, path)


@pytest.mark.parametrize(
    "request_line",
    [
        "POST ruok",
        "POST nope",
        "POST snapshot",
        "GET restore",
        "PUT ruok",
        "DELETE ruok",
        "TRACE ruok",
        "HEAD ruok",
    ],
)
def test_other_methods(both, request_line):
    method, path = request_line.split()
    java, other = (server.http(f"/commands/{path}", method)[0] for server in both)
    assert other == java


def test_list_of_commands(both):
    """IronKeeper lists Java's commands and its own, in one sorted list."""
    own = (
        {*probes.PRIVILEGED, *probes.FOR_READERS, *probes.OPEN}
        if both[1].kind == zk.OURS
        else set()
    )
    for path in ("/commands", "/commands/"):
        java, other = (server.http(path)[2].decode() for server in both)
        names = sorted(own | set(re.findall(r'href="/commands/(\w+)"', java)))
        link = '<a href="/commands/{0}">{0}</a>\n<br/>\n'
        assert other == "".join(map(link.format, names))
        assert all(line in other for line in java.splitlines(keepends=True))


def test_other_paths(both):
    """Java serves only commands. IronKeeper also serves a page, restricted to its own files."""
    java, other = both
    assert [server.http("/nope")[0] for server in both] == [404, 404]
    assert java.http("/")[0] == 404
    if other.kind == zk.OURS:
        status, headers, _ = other.http("/")
        policy = headers["Content-Security-Policy"]
        assert (status, policy.split(";")[0]) == (200, "default-src 'none'")


ROLES = {"observer": 1, "follower": 2, "leader": 4}
IN_ROLES = ["conf", "cons", "dump", "isro", "lead", "mntr", "srvr", "stat", "voting_view",
            "zabstate"]  # fmt: skip


@pytest.fixture(scope="module")
def ensembles(quorum_kind):
    """A Java ensemble and the one under test, each with three voters and an observer. `alone` holds
    the responses of server 4 before it had a quorum."""
    with zk.Lab() as lab:
        both = []
        for kind in (zk.JAVA, quorum_kind):
            ensemble = lab.ensemble([kind] * 4, CONFIG, tree.FLAGS, observers=[1])
            for server in ensemble:
                server.config |= zk.with_http()
            ensemble[4].start(wait=False)
            both.append(ensemble)
        for ensemble in both:
            wait_for_http(ensemble[4])
            ensemble.alone = {path: layout(ensemble[4], path) for path in GETS}
            ensemble[3].start(wait=False)
        for ensemble in both:
            zk.wait_for("the last server to lead", lambda e=ensemble: e[4].mode() == "leader", 40)
            ensemble[1].start(wait=False)
            ensemble[2].start(wait=False)
        for ensemble in both:
            ensemble.wait_serving()
        clients = [tree.client(server) for ensemble in both for server in ensemble]
        yield both
        del clients


def test_commands_without_a_leader(ensembles):
    java, other = (ensemble.alone for ensemble in ensembles)
    assert {path: other[path][0] for path in GETS} == {path: java[path][0] for path in GETS}
    # Where Java fails, it returns a stack trace instead of JSON.
    known = [path for path in GETS if java[path][1]]
    assert {path: other[path] for path in known} == {path: java[path] for path in known}


@pytest.mark.parametrize("role", ROLES)
@pytest.mark.parametrize("path", IN_ROLES)
def test_command_in_each_role(ensembles, path, role):
    servers = [ensemble[ROLES[role]] for ensemble in ensembles]
    assert [server.mode() for server in servers] == [role, role]
    compare(servers, path)


def test_snapshot_authorization(lab, kind):
    """It needs all permissions on the root znode. Those of several users do not add up."""
    responses = []
    for each in (zk.JAVA, kind):
        server = lab.server(each, zk.with_http(), tree.FLAGS).start()
        wait_for_http(server)
        owner = tree.client(server)
        tree.authenticate(owner, "owner:secret")
        tree.authenticate(owner, "reader:secret")
        acl = [(31, "digest", digest("owner:secret")), (1, "digest", digest("reader:secret"))]
        tree.must(owner, wire.SET_ACL, string("/") + acls(acl) + i32(-1))
        credentials = ["digest owner:secret", "digest owner:guess", "digest reader:secret",
                       "digest", "ip", "ip 127.0.0.1", "world anyone",
                       "sasl x", "x", ""]  # fmt: skip
        credentials = [{"Authorization": credential} for credential in credentials] + [{}, SUPER]
        responses.append([request_snapshot(server, credential) for credential in credentials])
    assert responses[1] == responses[0]


def request_snapshot(server, credential):
    """The response to a snapshot request, retried while it is rate-limited."""

    def response():
        status, response = admin_command(server, "snapshot?streaming=false", headers=credential)
        return status != 429 and (status, response)

    return zk.wait_for("the rate limit", response)


@pytest.mark.parametrize("writer", [zk.JAVA, "ours"])
def test_restore(lab, kind, writer):
    """A snapshot from one implementation is restored into a running server of the other."""
    kinds = (zk.JAVA, kind) if writer == zk.JAVA else (kind, zk.JAVA)
    first, second = (lab.server(k, zk.with_http() | tree.CONFIG, tree.FLAGS).start() for k in kinds)
    # Java would keep the restored sessions, and IronKeeper ends them.
    for client in tree.write(first):
        client.end()
    wait_for_http(first)
    status, headers, snapshot = first.http("/commands/snapshot", headers=SUPER)
    assert (status, headers["Content-Type"]) == (200, "application/octet-stream")
    assert int(headers["snapshot_size"]) == len(snapshot)
    zxid, expected = int(headers["last_zxid"], 16), tree.dump(first)
    assert (first.version_2 / f"snapshot.{zxid:x}").read_bytes() == snapshot
    before = tree.write(second, "/before")
    wait_for_http(second)
    status, response = admin_command(second, "restore", "POST", SUPER, snapshot)
    assert (status, response["error"], response["last_zxid"]) == (200, None, zxid)
    assert tree.dump(second) == expected
    if second.kind == zk.JAVA:
        return
    # A second restore is rate-limited.
    assert admin_command(second, "restore", "POST", SUPER, snapshot)[0] == 429
    second.kill()
    second.start()
    assert tree.dump(second) == expected
    # The server accepts clients, and their writes survive a restart.
    again = tree.client(second)
    tree.must(again, wire.CREATE, create("/after", b""))
    second.kill()
    second.start()
    assert any(line.startswith("/after ") for line in tree.dump(second))
    del before


def test_restoring_an_invalid_snapshot_changes_nothing(lab, kind):
    server = lab.server(
        kind, zk.with_http({"admin.rateLimiterIntervalInMS": 0}), tree.FLAGS
    ).start()
    wait_for_http(server)
    client = client_with_state(server)
    expected = tree.dump(server)
    snapshot = server.http("/commands/snapshot", headers=SUPER)[2]
    for body in (b"", b"nonsense", snapshot[:-9], snapshot[:100] + b"x" + snapshot[101:]):
        status = zk.wait_for("the rate limit", lambda b=body: try_restore(server, b))
        assert status == 500
    assert server.mntr()["restore_error_count"] == "4"
    assert tree.dump(server) == expected
    tree.must(client, wire.CREATE, create("/still", b""))


class Journal(threading.Thread):
    """Writes continuously and records the path and data of each transaction by zxid."""

    def __init__(self, server, top):
        super().__init__(daemon=True)
        self.connection, self.top, self.stopping = tree.client(server), top, False
        self.changes = {}

    def run(self):
        self.change(wire.CREATE, self.top, b"", create(self.top))
        for n in itertools.count():
            if self.stopping:
                return
            child, count = f"{self.top}/{n}", b"%d" % n
            self.change(wire.CREATE, child, count, create(child, count))
            self.change(wire.SET_DATA, self.top, count, string(self.top) + buffer(count) + i32(-1))
            if n % 3:
                self.change(wire.DELETE, child, None, string(child) + i32(-1))

    def change(self, kind, path, data, body):
        tree.must(self.connection, kind, body)
        zxid = int.from_bytes(self.connection.log[-1][2].bytes[8:16], "big")
        self.changes[zxid] = (path, data)


def test_backup_and_restore_to_an_exact_zxid(lab, quorum_kind):
    """Takes a backup under load and restores it with the manual's commands."""
    if quorum_kind != zk.OURS:
        pytest.skip("Java's snapshots are fuzzy")
    ensemble = lab.ensemble([quorum_kind] * 3, CONFIG, tree.FLAGS)
    for server in ensemble:
        server.config |= zk.with_http()
    ensemble.start()
    journals = [Journal(server, f"/{n}") for n, server in enumerate(ensemble)]
    for journal in journals:
        journal.start()

    def advance():
        goals = [(journal, len(journal.changes) + 100) for journal in journals]

        def reached():
            return all(len(journal.changes) >= goal for journal, goal in goals)

        zk.wait_for("more writes", reached, 60)

    advance()
    wait_for_http(ensemble[1])
    address = f"127.0.0.1:{ensemble[1].config['admin.serverPort']}"
    real = {"localhost:8080": address, "PASSWORD": "test"}
    run_block("Backups", lab.directory, real)
    advance()
    for journal in journals:
        journal.stopping = True
        journal.join()
    (snapshot,) = lab.directory.glob("snapshot.*")
    ensemble.stop()
    for server in ensemble:
        backups.restore(server, snapshot)
    ensemble.start()

    last, expected = int(snapshot.suffix[1:], 16), {}
    changes = {zxid: change for journal in journals for zxid, change in journal.changes.items()}
    assert min(changes) < last < max(changes)
    for _, (path, data) in sorted(pair for pair in changes.items() if pair[0] <= last):
        expected[path] = data
    expected = {path: data for path, data in expected.items() if data is not None}
    for server in ensemble:
        lines = [line for line in tree.dump(server) if not line.startswith(("/ ", "/zookeeper"))]
        found = {line.split()[0]: bytes.fromhex(line.split(" x")[1]) for line in lines}
        assert found == expected


def test_a_backup_restored_under_another_name(lab, quorum_kind):
    """Canonical's operator names every backup snapshot.0."""
    ensemble = lab.ensemble([quorum_kind] * 3, CONFIG, tree.FLAGS)
    for server in ensemble:
        server.config |= zk.with_http()
    ensemble.start()
    put(tree.client(ensemble[1]), "/kept")
    wait_for_http(ensemble[1])
    snapshot = ensemble[1].http("/commands/snapshot?streaming=true", headers=SUPER)[2]
    put(tree.client(ensemble[1]), "/later")
    ensemble.stop()
    for server in ensemble:
        for file in server.version_2.iterdir():
            file.unlink()
        (server.version_2 / "snapshot.0").write_bytes(snapshot)
    ensemble.start()
    put(tree.client(ensemble[1]), "/new")
    ensemble.stop()
    ensemble.start()
    for server in ensemble:
        synced(server).end()
        paths = {line.split()[0] for line in tree.dump(server)}
        assert {"/kept", "/later", "/new"} & paths == {"/kept", "/new"}


def test_snapshots_are_rate_limited_and_can_be_disabled(lab, kind, long):
    limited = {"admin.rateLimiterIntervalInMS": 2147483647}
    disabled = {"admin.snapshot.enabled": "false"}
    without_zxid = {"serializeLastProcessedZxid.enabled": "false"}
    for each in (zk.JAVA, kind) if long else (kind,):
        servers = [
            lab.server(each, zk.with_http(c), tree.FLAGS).start()
            for c in (limited, disabled, without_zxid)
        ]
        for server in servers:
            wait_for_http(server)
        targets = [servers[0], *servers]
        statuses = [admin_command(s, "snap?streaming=no", headers=SUPER)[0] for s in targets]
        assert statuses == [200, 429, 503, 500]
        assert servers[0].mntr()["snapshot_rate_limited_count"] == "1"


def test_the_admin_port_is_in_use(lab, quorum_kind):
    """Java exits. IronKeeper serves clients, and binds the port once it is free."""
    first = lab.server(quorum_kind, zk.with_http()).start()
    wait_for_http(first)
    config = {"admin.enableServer": "true", "admin.serverAddress": "127.0.0.1"}
    config["admin.serverPort"] = first.config["admin.serverPort"]
    java = lab.server(zk.JAVA, config).start(wait=False)
    assert java.process.wait(60) == 4
    if quorum_kind == zk.JAVA:
        return
    second = lab.server(quorum_kind, config).start()
    second.wait_logged("for AdminServer requests: ")
    tree.must(tree.client(second), wire.CREATE, create("/served", b""))
    first.stop()
    wait_for_http(second)
