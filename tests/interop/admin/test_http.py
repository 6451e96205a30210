"""Commands by HTTP: the same status, keys, types and texts as on Java 3.9.5; numbers may differ."""

import itertools
import re
import threading

import pytest

import wire
from harness import tree, zk
from harness.admin_server import (
    JAVA_S_OWN,
    SUPER,
    ask,
    client_with_state,
    digest,
    listening,
    refused,
)
from harness.ensembles import CONFIG, put, synced
from harness.pages import from_the_manual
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
# Java's objects of which reflection decides the order.
BEANS = ("server_stats", "quorum_address", "election_address")


def shape(value, key=""):
    """What has to be alike: keys in their order, types, texts without what varies."""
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
    status, answer = ask(server, path)
    if path in ("environment", "env", "envi"):
        answer = {
            k: v
            for k, v in answer.items()
            if not k.startswith(("java.", "os.", "user.", "host.", "zookeeper."))
        }
    if path in ("monitor", "mntr") and answer:
        own = [key for key in answer if JAVA_S_OWN.match(f"zk_{key}")]
        answer = {key: value for key, value in answer.items() if key not in own}
    ticks = "expiry_time_to_session_ids"
    if answer and ticks in answer:
        # Which sessions expire in one tick depends on the clock; Java keeps ticks without any.
        answer[ticks] = sorted(session for tick in answer[ticks].values() for session in tick)
    return status, answer and shape(answer)


def compare(servers, path):
    java, other = (layout(server, path) for server in servers)
    assert other == java


@pytest.fixture(scope="module")
def both(kind):
    with zk.Lab() as lab:
        servers = [lab.server(k, zk.with_http(), tree.FLAGS).start() for k in (zk.JAVA, kind)]
        clients = [client_with_state(s) for s in servers]
        for server in servers:
            listening(server)
        yield servers
        del clients


@pytest.mark.parametrize("path", GETS)
def test_command(both, path):
    compare(both, path)


@pytest.mark.parametrize(
    "asked",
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
def test_other_methods(both, asked):
    method, path = asked.split()
    java, other = (server.http(f"/commands/{path}", method)[0] for server in both)
    assert other == java


def test_list_of_commands(both):
    for path in ("/commands", "/commands/"):
        java, other = (server.http(path)[2] for server in both)
        assert other == java


def test_other_paths(both):
    """Java has nothing beside its commands, ours a page that may load nothing but its own files."""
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
    """Java's and ours, each of three voters and an observer; and what the last server of each
    answered while it was alone."""
    with zk.Lab() as lab:
        both = []
        for kind in (zk.JAVA, quorum_kind):
            ensemble = lab.ensemble([kind] * 4, CONFIG, tree.FLAGS, observers=[1])
            for server in ensemble:
                server.config |= zk.with_http()
            ensemble[4].start(wait=False)
            both.append(ensemble)
        for ensemble in both:
            listening(ensemble[4])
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
    # Java shows where in its code it fails.
    known = [path for path in GETS if java[path][1]]
    assert {path: other[path] for path in known} == {path: java[path] for path in known}


@pytest.mark.parametrize("role", ROLES)
@pytest.mark.parametrize("path", IN_ROLES)
def test_command_in_each_role(ensembles, path, role):
    servers = [ensemble[ROLES[role]] for ensemble in ensembles]
    assert [server.mode() for server in servers] == [role, role]
    compare(servers, path)


def test_who_may_take_the_data(lab, kind):
    """Who has every right on the root; the rights of several users do not add up."""
    answers = []
    for each in (zk.JAVA, kind):
        server = lab.server(each, zk.with_http(), tree.FLAGS).start()
        listening(server)
        owner = tree.client(server)
        tree.authenticate(owner, "owner:secret")
        tree.authenticate(owner, "reader:secret")
        rights = [(31, "digest", digest("owner:secret")), (1, "digest", digest("reader:secret"))]
        tree.must(owner, wire.SET_ACL, string("/") + acls(rights) + i32(-1))
        proofs = ["digest owner:secret", "digest owner:guess", "digest reader:secret", "digest",
                  "ip", "ip 127.0.0.1", "world anyone", "digest owner:secret x", "sasl x", "x", ""]  # fmt: skip
        proofs = [{"Authorization": proof} for proof in proofs] + [{}, SUPER]
        answers.append([refusal(server, proof) for proof in proofs])
    assert answers[1] == answers[0]


def refusal(server, proof):
    """The answer to who asks for the data; the rate limit is waited for."""

    def answer():
        status, answer = ask(server, "snapshot?streaming=false", headers=proof)
        return status != 429 and (status, answer)

    return zk.wait_for("the rate limit", answer)


@pytest.mark.parametrize("writer", [zk.JAVA, "ours"])
def test_restore(lab, kind, writer):
    """A snapshot of one implementation, put back into the other while it works."""
    kinds = (zk.JAVA, kind) if writer == zk.JAVA else (kind, zk.JAVA)
    first, second = (lab.server(k, zk.with_http(), tree.FLAGS).start() for k in kinds)
    clients = tree.write(first)
    listening(first)
    status, headers, snapshot = first.http("/commands/snapshot", headers=SUPER)
    assert (status, headers["Content-Type"]) == (200, "application/octet-stream")
    assert int(headers["snapshot_size"]) == len(snapshot)
    zxid, expected = int(headers["last_zxid"], 16), tree.dump(first)
    assert (first.version_2 / f"snapshot.{zxid:x}").read_bytes() == snapshot
    before = tree.write(second, "/before")
    listening(second)
    status, answer = ask(second, "restore", "POST", SUPER, snapshot)
    assert (status, answer["error"], answer["last_zxid"]) == (200, None, zxid)
    assert tree.dump(second) == expected
    if second.kind == zk.JAVA:
        return
    # The second one is too soon.
    assert ask(second, "restore", "POST", SUPER, snapshot)[0] == 429
    second.kill()
    second.start()
    assert tree.dump(second) == expected
    # Clients find their sessions, and what they write lasts.
    again = tree.client(second)
    tree.must(again, wire.CREATE, create("/after", b""))
    second.kill()
    second.start()
    assert any(line.startswith("/after ") for line in tree.dump(second))
    del before, clients


def test_what_is_no_snapshot_changes_nothing(lab, kind):
    server = lab.server(
        kind, zk.with_http({"admin.rateLimiterIntervalInMS": 0}), tree.FLAGS
    ).start()
    listening(server)
    client = client_with_state(server)
    expected = tree.dump(server)
    snapshot = server.http("/commands/snapshot", headers=SUPER)[2]
    for body in (b"", b"nonsense", snapshot[:-9], snapshot[:100] + b"x" + snapshot[101:]):
        status = zk.wait_for("the rate limit", lambda b=body: refused(server, b))
        assert status == 500
    assert server.mntr()["restore_error_count"] == "4"
    assert tree.dump(server) == expected
    tree.must(client, wire.CREATE, create("/still", b""))


class Journal(threading.Thread):
    """Writes all the while, and notes what each transaction makes of which node."""

    def __init__(self, server, top):
        super().__init__(daemon=True)
        self.connection, self.top, self.ending = tree.client(server), top, False
        self.changes = {}

    def run(self):
        self.change(wire.CREATE, self.top, b"", create(self.top))
        for n in itertools.count():
            if self.ending:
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


def test_an_ensemble_goes_back_to_one_transaction(lab, quorum_kind):
    """Its data are taken along while everybody writes, and put back as the manual says."""
    if quorum_kind != zk.OURS:
        pytest.skip("Java's snapshots have some of what is written meanwhile")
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

        zk.wait_for("writes to go on", reached, 60)

    advance()
    address = f"127.0.0.1:{ensemble[1].config['admin.serverPort']}"
    real = {"localhost:8080": address, "PASSWORD": "test"}
    from_the_manual("Back up", lab.directory, real)
    advance()
    for journal in journals:
        journal.ending = True
        journal.join()
    (snapshot,) = lab.directory.glob("snapshot.*")
    ensemble.stop()
    for server in ensemble:
        from_the_manual("Restore", lab.directory, {"/var/lib/zookeeper": server.data})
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


def test_backups_that_come_back_without_their_name(lab, quorum_kind):
    """Canonical's operator calls all of them snapshot.0."""
    ensemble = lab.ensemble([quorum_kind] * 3, CONFIG, tree.FLAGS)
    for server in ensemble:
        server.config |= zk.with_http()
    ensemble.start()
    put(tree.client(ensemble[1]), "/kept")
    listening(ensemble[1])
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


def test_snapshots_are_limited_and_can_be_switched_off(lab, kind, long):
    often = {"admin.rateLimiterIntervalInMS": 2147483647}
    off = {"admin.snapshot.enabled": "false"}
    bare = {"serializeLastProcessedZxid.enabled": "false"}
    for each in (zk.JAVA, kind) if long else (kind,):
        servers = [
            lab.server(each, zk.with_http(c), tree.FLAGS).start() for c in (often, off, bare)
        ]
        for server in servers:
            listening(server)
        asked = [servers[0], *servers]
        statuses = [ask(s, "snap?streaming=no", headers=SUPER)[0] for s in asked]
        assert statuses == [200, 429, 503, 500]
        assert servers[0].mntr()["snapshot_rate_limited_count"] == "1"


def test_a_port_that_is_taken(lab, quorum_kind):
    """Java's server ends. Ours serves its clients, and answers by HTTP when it can."""
    first = lab.server(quorum_kind, zk.with_http()).start()
    listening(first)
    config = {"admin.enableServer": "true", "admin.serverAddress": "127.0.0.1"}
    config["admin.serverPort"] = first.config["admin.serverPort"]
    java = lab.server(zk.JAVA, config).start(wait=False)
    assert java.process.wait(60) == 4
    if quorum_kind == zk.JAVA:
        return
    second = lab.server(quorum_kind, config).start()
    assert "cannot listen for HTTP commands" in second.log.read_text()
    tree.must(tree.client(second), wire.CREATE, create("/served", b""))
    first.stop()
    listening(second)
