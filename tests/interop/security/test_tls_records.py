"""What a client sees below the messages: the boundaries of TLS records, and how a connection ends.

kazoo and the C client read one message and then wait for their socket. A second message in the
same record would stay in OpenSSL's buffer until the next ping.
"""

import contextlib
import itertools
import os
import queue
import signal
import ssl
import struct
import subprocess
from pathlib import Path

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import AuthFailedError, SessionClosedRequireSaslError

import wire
from harness import client_tls, javatools, sasl, zk
from harness.certificates import CertificateAuthority
from harness.prerequisites import unavailable
from harness.tls_records import SESSION_MS, TIMEOUT, RecordClient, error_of, frame, xid_of
from wire import buffer, create, flag, i32, i64, string, strings

VERSIONS = {"1.2": ssl.TLSVersion.TLSv1_2, "1.3": ssl.TLSVersion.TLSv1_3}
RECORD_BYTES = 1 << 14
# IronKeeper sends values and listings of this size without copying them.
SHARED_BYTES = 32 << 10
# The length, the reply header, the length of the value, and the stat.
GET_DATA_OVERHEAD = 4 + 16 + 4 + 68
PERSISTENT_RECURSIVE = 1
AUTH_FAILED = -115
UNKNOWN_SCHEME = i32(0) + string("unknown") + buffer(b"x")
REQUIRE_SASL = "-Dzookeeper.sessionRequireClientSASLAuth=true"
# How long IronKeeper delays the close after a failed login.
LINGER_MS = 1000
X509 = "org.apache.zookeeper.server.auth.X509AuthenticationProvider"

names = itertools.count()


def serve(lab, kind, authority, *flags):
    """A server with SASL, a TLS port and a unified port."""
    users = lab.directory / "jaas.conf"
    users.write_text(sasl.USERS)
    port = zk.free_port()
    # PEM stores need no keytool, which would cost more than all of these tests.
    lines = client_tls.settings(authority, "key-pem", "trust-pem") | {
        "ssl.keyStore.type": "PEM",
        "ssl.keyStore.password": None,
        "ssl.trustStore.type": "PEM",
        "secureClientPort": port,
        "secureClientPortAddress": "127.0.0.1",
        "client.portUnification": "true",
        "authProvider.x509": X509,
        "tickTime": 100,
        "maxSessionTimeout": SESSION_MS,
    }
    login = [f"-Djava.security.auth.login.config={users}", sasl.PROVIDER]
    server = lab.server(kind, lines, [*login, *flags]).start()
    server.secure_port = port
    zk.wait_for("the TLS port", lambda: zk.is_listening(port))
    return server


@pytest.fixture(scope="module")
def server(kind, authority):
    with zk.Lab() as lab:
        yield serve(lab, kind, authority)


@pytest.fixture(scope="module")
def contexts(authority):
    contexts = {name: client_tls.context(authority) for name in VERSIONS}
    for name, context in contexts.items():
        context.maximum_version = VERSIONS[name]
    return contexts


@pytest.fixture(params=["1.3", "1.2", "unified"])
def dial(request, server, contexts):
    """Opens TCP connections for one TLS version and port."""
    port = server.port if request.param == "unified" else server.secure_port
    context = contexts.get(request.param, contexts["1.3"])
    with contextlib.ExitStack() as stack:
        yield lambda **options: stack.enter_context(RecordClient(port, context, **options))


@pytest.fixture
def client(dial):
    return dial().connect()


@pytest.fixture
def root(client):
    """A znode of this test alone."""
    path = f"/{next(names)}"
    client.call([(wire.CREATE, create(path))])
    return path


def get(path, watch=False, kind=wire.GET_DATA):
    return kind, string(path) + flag(watch)


def put(path, data=b""):
    return wire.SET_DATA, string(path) + buffer(data) + i32(-1)


def create_all(paths):
    return wire.MULTI, wire.multi(*((wire.CREATE, create(path)) for path in paths))


def value_of(reply):
    return reply[20:-68]


# ---- No record holds bytes of two messages. RecordClient checks each record that it reads.


def test_pipelined_requests(client, root):
    client.call([get(root)] * 300)
    client.call([put(root)] * 100)
    client.call([put(root), get(root), (wire.SYNC, string(root)), get(root)] * 50)


def test_pings_errors_and_authentication(client):
    digest = i32(0) + string("digest") + buffer(b"bob:secret")
    requests = {
        wire.AUTH_XID: (wire.AUTH, digest),
        wire.PING_XID: (wire.PING, b""),
        1: get("/missing"),
    }
    client.write(b"".join(frame(xid, *request) for xid, request in requests.items()) * 10)
    assert sorted(map(xid_of, client.messages(30))) == sorted([*requests] * 10)


def test_a_write_that_fires_the_writers_watch(client, root):
    for _ in range(5):
        client.call([get(root, watch=True)])
        client.call([put(root)], events=1)
    client.call([get(root, watch=True), put(root)] * 50, events=50)


def test_replies_that_end_near_a_record_boundary(client, root):
    for limit, offset in itertools.product((RECORD_BYTES, 4 * RECORD_BYTES), range(-5, 3)):
        value = b"v" * (limit + offset - GET_DATA_OVERHEAD)
        client.call([put(root, value)])
        replies = client.call([get(root), get("/"), get(root), get(root)])
        assert value_of(replies[0]) == value_of(replies[3]) == value


@pytest.mark.parametrize("size", [SHARED_BYTES - GET_DATA_OVERHEAD, SHARED_BYTES, 900_000])
def test_large_values(client, root, size):
    value = (bytes(range(251)) * (size // 251 + 1))[:size]
    reads = [get("/"), get(root), get(root), get("/")]
    # Reads that follow a pending write take another path through the server.
    for first in (put(root, value), get("/")):
        replies = client.call([first, *reads])
        assert value_of(replies[2]) == value_of(replies[3]) == value
    multi_read = wire.MULTI_READ, wire.multi(get(root), get("/"))
    assert value in client.call([get("/"), multi_read, get("/")])[1]


@pytest.mark.parametrize(
    ("count", "length"), [(128, 8), (200, 1000), (3000, 8)], ids=["cached", "shared", "long"]
)
def test_listings(client, root, count, length):
    client.call([create_all(f"{root}/{n:0{length}}" for n in range(count))])
    listings = [get(root, kind=wire.GET_CHILDREN), get(root, kind=wire.GET_CHILDREN2)]
    for first in (get(root), put(root), get(root)):
        replies = client.call([first, *listings, get(root), *listings, get(root)])
        assert {replies[n][16:20] for n in (1, 2, 4, 5)} == {i32(count)}


def test_a_backlog_of_events(dial, client, root):
    watcher = dial(receive_buffer=4096).connect()
    watcher.call([(wire.ADD_WATCH, string(root) + i32(PERSISTENT_RECURSIVE))])
    paths = [f"{root}/{n:0200}" for n in range(2000)]
    client.call([create_all(paths)])
    watcher.call([get(root)] * 10, events=len(paths))


@pytest.mark.parametrize("count", [5, 1000])
def test_events_of_restored_watches(client, count):
    """A watch on a znode that no longer exists fires at once."""
    paths = strings([f"/deleted-{n}" for n in range(count)])
    client.call([(wire.SET_WATCHES, i64(0) + paths + strings([]) * 2), get("/")], events=count)


@pytest.mark.parametrize("size", [1000, 20_000, SHARED_BYTES + 1])
def test_a_client_that_reads_late(dial, client, root, size):
    """The server's writes are partial, and new messages join those that it has not sent."""
    value = b"v" * size
    client.call([put(root, value)])
    reader = dial(receive_buffer=4096).connect()
    reader.call([(wire.ADD_WATCH, string(root) + i32(PERSISTENT_RECURSIVE))])
    xids = []
    for _ in range(4):
        xids += reader.send([get(root), get("/")] * (400_000 // size))
        client.call([put(root, value)])
    assert {value_of(reply) for reply in reader.receive(xids, events=4)[::2]} == {value}


# ---- The start of a connection


def test_a_handshake_and_a_request_in_single_bytes(dial):
    client = dial()
    client.piece_size = 1
    client.connect().call([get("/")])


def test_a_client_that_offers_to_resume_connects(dial, client):
    second = dial()
    second.tls.session = client.tls.session
    second.connect().call([get("/")])


@pytest.mark.parametrize("word", [b"ruok", b"srvr", b"conf", b"envi", b"mntr"])
def test_one_read_gets_the_start_of_a_four_letter_word(dial, word):
    """kazoo's `command` reads once, at most 8,192 bytes. Java writes as many at a time."""
    client = dial().handshake()
    client.write(word)
    records = [record for record in iter(client.record, None) if record]
    assert len(records) == 1 or len(records[0]) >= 8192


# ---- The end of a connection


def assert_closes(client):
    """The server sends close_notify, and then closes its socket."""
    assert client.message() is None
    with contextlib.suppress(ConnectionResetError):
        assert client.input.read() == b""


def test_close_session_and_a_reconnect(dial, client):
    client.call([get("/"), (wire.CLOSE_SESSION, b"")])
    assert_closes(client)
    again = dial().connect(client.session, client.password)
    assert again.session == 0
    assert_closes(again)


def test_a_session_that_expires_while_connected(dial):
    assert_closes(dial().connect(timeout=500))


def test_the_reply_to_a_failed_login_precedes_the_close(client):
    client.write(frame(wire.AUTH_XID, wire.AUTH, UNKNOWN_SCHEME) + frame(1, *get("/")) * 20)
    assert [(xid_of(it), error_of(it)) for it in client.messages(1)] == [
        (wire.AUTH_XID, AUTH_FAILED)
    ]
    assert_closes(client)


def test_a_rejected_certificate_gets_an_alert(server, authority, tmp_path):
    private, pem = CertificateAuthority(tmp_path).issue("untrusted", key="ec")
    context = client_tls.context(authority, None)
    context.load_cert_chain(pem, private)
    for version in VERSIONS.values():
        context.maximum_version = version
        with (
            RecordClient(server.secure_port, context) as client,
            pytest.raises(ssl.SSLError, match="ALERT_CERTIFICATE_UNKNOWN"),
        ):
            client.handshake().record()


@pytest.fixture(params=["tls", "plaintext"])
def files(request, authority):
    """The CA, certificate and key of a real client; None for plaintext."""
    private, pem = authority.issue("bob")
    return tuple(map(str, (authority.pem, pem, private))) if request.param == "tls" else None


@contextlib.contextmanager
def kazoo(server, files, **options):
    """Yields a client that is connecting, and a function that waits for its next state."""
    if files:
        options |= dict(zip(("ca", "certfile", "keyfile"), files), use_ssl=True)
    port = server.secure_port if files else server.port
    client = KazooClient(f"127.0.0.1:{port}", timeout=SESSION_MS / 1000, **options)
    states = queue.SimpleQueue()
    client.add_listener(lambda _: states.put(client.client_state))
    client.start_async()
    try:
        # The first ping is due after 40 s, so a client that needs it fails.
        yield client, lambda: states.get(timeout=TIMEOUT)
    finally:
        client.stop()
        client.close()


def test_kazoo_reports_an_unknown_scheme(server, files):
    with kazoo(server, files) as (client, next_state):
        assert next_state() == "CONNECTED"
        with pytest.raises(AuthFailedError):
            client.add_auth("unknown", "x")
        assert next_state() == "AUTH_FAILED"


def test_kazoo_reports_a_wrong_sasl_password(server, files):
    login = {"mechanism": "DIGEST-MD5", "username": "bob", "password": "wrong"}
    with kazoo(server, files, sasl_options=login) as (_, next_state):
        assert [next_state(), next_state()] == ["CONNECTED", "AUTH_FAILED"]


@pytest.mark.long
def test_kazoo_reports_that_sasl_is_required(lab, kind, authority, files):
    server = serve(lab, kind, authority, REQUIRE_SASL)
    with kazoo(server, files) as (client, next_state):
        assert next_state() == "CONNECTED"
        with pytest.raises(SessionClosedRequireSaslError):
            client.exists("/")
        assert next_state() == "CONNECTING"


def close_session(server, contexts, session, password):
    """Takes over a session and closes it."""
    with RecordClient(server.secure_port, contexts["1.3"]) as client:
        client.connect(session, password).call([(wire.CLOSE_SESSION, b"")])


def test_kazoo_reports_expiry_and_its_own_close(server, contexts, files):
    # The client must not take its session back before it is closed.
    is_closed = queue.SimpleQueue()
    with kazoo(server, files) as (client, next_state):
        assert next_state() == "CONNECTED"
        client.add_listener(lambda state: state == "SUSPENDED" and is_closed.get(timeout=TIMEOUT))
        close_session(server, contexts, *client.client_id)
        is_closed.put(True)
        assert [next_state() for _ in range(3)] == ["CONNECTING", "EXPIRED_SESSION", "CONNECTED"]
        client.stop()
        assert next_state() == "CLOSED"


@contextlib.contextmanager
def c_client(server, files, directory):
    """Yields Apache's C shell, and a function that waits for text in its output."""
    program = zk.cache() / "cli_tls"
    if not program.exists():
        unavailable("tests/interop/peers could not build the C client with TLS")
    port = server.secure_port if files else server.port
    command = [program, "-h", f"127.0.0.1:{port}", "-m", directory / "session"]
    command += ["-s", ",".join(files) + ","] if files else []
    output = directory / "output"

    def wait_printed(text):
        zk.wait_for(f"{text!r} from the C client", lambda: text in output.read_text())

    with (
        output.open("wb") as log,
        subprocess.Popen(
            zk.with_death_signal(command), stdin=subprocess.PIPE, stdout=log, stderr=log, bufsize=0
        ) as process,
    ):
        try:
            yield process, wait_printed
        finally:
            process.kill()


def test_the_c_client_reports_an_expired_session(server, contexts, files, tmp_path):
    saved = tmp_path / "session"
    saved.touch()
    with c_client(server, files, tmp_path) as (process, wait_printed):
        session = struct.unpack("q16s", zk.wait_for("a session", saved.read_bytes))
        # The client must not take its session back before it is closed.
        process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, process.pid, os.WSTOPPED)
        close_session(server, contexts, *session)
        process.send_signal(signal.SIGCONT)
        wait_printed("state = EXPIRED_SESSION_STATE")


@pytest.mark.long
def test_the_c_client_reports_an_unknown_scheme(server, files, tmp_path):
    """Long, because the client may send its credentials only when its next ping is due."""
    with c_client(server, files, tmp_path) as (process, wait_printed):
        wait_printed("Got a new session id")
        process.stdin.write(b"addauth unknown x\n")
        wait_printed("state = AUTH_FAILED_STATE")


@pytest.mark.long
def test_clients_keep_their_sessions_through_a_restart(lab, kind, authority, files, tmp_path):
    server = serve(lab, kind, authority)
    with (
        kazoo(server, files, connection_retry={"max_tries": -1, "max_delay": 1}) as (
            client,
            next_state,
        ),
        c_client(server, files, tmp_path) as (_, wait_printed),
    ):
        assert next_state() == "CONNECTED"
        wait_printed("Got a new session id")
        session = client.client_id
        server.stop()
        assert next_state() == "CONNECTING"
        wait_printed("state = CONNECTING_STATE")
        server.start()
        assert next_state() == "CONNECTED"
        assert client.client_id == session


def java_client(server, files, directory, scenarios, *flags):
    """For each scenario of java/Endings.java, the outcome and its milliseconds."""
    properties = {"fips-mode": "false"}
    if files:
        trusted, *own = map(Path, files)
        keystore = directory / "keystore.pem"
        keystore.write_text("".join(file.read_text() for file in own))
        properties |= {
            "client.secure": "true",
            "clientCnxnSocket": "org.apache.zookeeper.ClientCnxnSocketNetty",
            "ssl.keyStore.location": keystore,
            "ssl.trustStore.location": trusted,
        }
    address = f"localhost:{server.secure_port if files else server.port}"
    options = [*(f"-Dzookeeper.{name}={value}" for name, value in properties.items()), *flags]
    lines = javatools.ours("Endings", address, *scenarios, options=options).splitlines()
    return [(outcome, int(ms)) for outcome, ms in map(str.split, lines)]


@pytest.mark.long
def test_the_java_client_reports_each_ending(server, files, tmp_path):
    results = java_client(server, files, tmp_path, ["addauth", "close", "resume-closed"])
    assert [outcome for outcome, _ in results] == ["AuthFailed", "Closed", "Expired"]
    login = tmp_path / "jaas.conf"
    login.write_text(f'Client {{ {sasl.MODULE} required username="bob" password="wrong"; }};')
    option = f"-Djava.security.auth.login.config={login}"
    assert java_client(server, files, tmp_path, ["wait"], option)[0][0] == "AuthFailed"


@pytest.mark.long
@pytest.mark.parametrize(
    ("scenario", "flags", "expected"),
    [
        ("addauth-busy", [], "AuthFailed"),
        ("read-busy", [REQUIRE_SASL], "SESSIONCLOSEDREQUIRESASLAUTH"),
    ],
    ids=["addauth", "required"],
)
def test_a_busy_client_learns_why_its_login_failed(
    lab, kind, authority, tmp_path, scenario, flags, expected
):
    """Requests that reach a closed socket cause a reset, and the client's next write fails."""
    if kind != zk.OURS:
        pytest.skip("Java closes at once, so its clients sometimes report a lost connection")
    server = serve(lab, kind, authority, *flags)
    outcomes = []

    def has_enough_outcomes():
        # A round on a stalled machine can outlast the delay of the close.
        results = java_client(server, None, tmp_path, [scenario] * 40)
        outcomes.extend(outcome for outcome, ms in results if ms < LINGER_MS)
        return len(outcomes) >= 30

    zk.wait_for("rounds without a stall", has_enough_outcomes, 300)
    assert set(outcomes) == {expected}
