"""Client buffers and watches stay within the memory limit; oversized messages are named."""

import contextlib
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import wire
from harness import client_tls, failover, sessions, tree, zk
from wire import buffer, create, flag, i32, multi, string

pytestmark = pytest.mark.usefixtures("only_ours")

LIMIT_MB = 64
BUFFERS_FULL = "Client buffers are full"
RECURSIVE = 1


@pytest.fixture
def server(lab):
    return lab.server(zk.OURS, {"memoryLimitMb": LIMIT_MB, "forceSync": "no"}).start()


def megabytes(server, field="RssAnon"):
    lines = Path(f"/proc/{server.process.pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) >> 10 for line in lines if line.startswith(field))


def logged(server, text):
    return [line for line in server.log.read_text().splitlines() if text in line]


def get(path, watch=False):
    return string(path) + flag(watch)


def set_data(path, data=b""):
    return string(path) + buffer(data) + i32(-1)


def frames(*requests):
    return b"".join(buffer(i32(1) + i32(kind) + body) for kind, body in requests)


LARGE_READS = [(wire.GET_DATA, get("/large"))] * 20
STALLS = {
    "reads": frames(*LARGE_READS),
    "reads behind a write": frames((wire.SET_DATA, set_data("/")), *LARGE_READS),
    "an incomplete write": frames((wire.SET_DATA, set_data("/", bytes(900_000))))[:30_000],
}


@pytest.mark.parametrize("stall", STALLS)
def test_stalled_clients_are_closed_and_others_are_served(server, stall, long):
    healthy = tree.client(server)
    healthy.socket.settimeout(60)
    tree.must(healthy, wire.CREATE, create("/large", bytes(900_000)))
    tree.must(healthy, wire.CREATE, create("/medium", bytes(30_000)))
    stalled = [tree.client(server) for _ in range(160 if long else 70)]
    for connection in stalled:
        connection.socket.sendall(STALLS[stall])
    server.wait_logged(BUFFERS_FULL)
    tree.must(healthy, wire.GET_DATA, get("/medium"))
    assert megabytes(server, "VmHWM") < LIMIT_MB


def test_stalled_watchers_are_closed_and_one_that_reads_misses_nothing(server):
    path = "/" + "x" * 10_000
    writer, healthy, *stalled = [tree.client(server) for _ in range(22)]
    tree.must(writer, wire.CREATE, create(path))
    for connection in [healthy, *stalled]:
        tree.must(connection, wire.ADD_WATCH, string("/") + i32(RECURSIVE))
    for _ in range(400):
        tree.must(writer, wire.SET_DATA, set_data(path))
        assert failover.next_frame(healthy).endswith(path.encode())
    server.wait_logged(BUFFERS_FULL)
    assert megabytes(server, "VmHWM") < LIMIT_MB


def test_a_paused_reader_is_not_closed_while_no_request_waits(server):
    paused, other = tree.client(server), tree.client(server)
    for n in range(14):
        tree.must(other, wire.CREATE, create(f"/{n:0900000}"))
    paused.send(wire.GET_CHILDREN, get("/"))
    server.wait_logged("Reply exceeds jute.maxbuffer")
    time.sleep(2.5)  # The pause under test: more than what counts as a stall.
    tree.must(other, wire.GET_DATA, get("/"))
    assert len(failover.next_frame(paused)) > 14 * 900_000


def test_paused_readers_are_served_while_memory_is_free(server):
    writer, *paused = [tree.client(server) for _ in range(21)]
    tree.must(writer, wire.CREATE, create("/large", bytes(900_000)))
    for connection in paused:
        connection.send(*LARGE_READS[0])
    time.sleep(2.5)  # The pause under test: more than what counts as a stall.
    assert all(len(failover.next_frame(connection)) > 900_000 for connection in paused)


def test_a_client_may_send_all_requests_before_it_reads(lab):
    client, value = tree.client(lab.server(zk.OURS, {"forceSync": "no"}).start()), bytes(900_000)
    client.socket.settimeout(60)
    tree.must(client, wire.CREATE, create("/large", value))
    client.socket.sendall(frames(*LARGE_READS, *[(wire.SET_DATA, set_data("/", value))] * 40))
    sizes = [len(failover.next_frame(client)) - 84 for _ in range(60)]
    assert sizes == [4 + len(value)] * 20 + [0] * 40


def test_listings_larger_than_the_memory_are_streamed(server):
    paths = [f"/{n:010000}" for n in range(80)]
    clients = [tree.client(server) for _ in range(90)]
    for client in clients:
        tree.must(client, wire.SET_WATCHES, wire.i64(0) + i32(0) + wire.strings(paths) + i32(0))
    with socket.create_connection(("127.0.0.1", server.port), 60) as link:
        link.sendall(b"wchc")
        assert sum(line.startswith(b"\t/") for line in link.makefile("rb")) == 80 * 90
    assert megabytes(server, "VmHWM") < LIMIT_MB


def test_a_burst_of_events_above_the_limit_reaches_every_watcher(server):
    """One multi causes 24 MB of events. Each watcher's part fits into its socket."""
    path = "/" + "x" * 2000
    writer, *watchers = [tree.client(server) for _ in range(201)]
    tree.must(writer, wire.CREATE, create(path))
    for watcher in watchers:
        tree.must(watcher, wire.ADD_WATCH, string("/") + i32(RECURSIVE))
    tree.must(writer, wire.MULTI, multi(*[(wire.SET_DATA, set_data(path))] * 60))
    for watcher in watchers:
        assert all(failover.next_frame(watcher).endswith(path.encode()) for _ in range(60))


def test_many_healthy_clients_wait_and_none_is_closed(lab, authority, long):
    size = 900_000 if long else 30_000
    server = client_tls.serve(lab, zk.OURS, authority, memoryLimitMb=LIMIT_MB)
    clients = [tree.client(server) for _ in range(50)]
    for _ in range(10):
        secure = wire.Connection(f"127.0.0.1:{server.secure_port}", "tls", [])
        secure.socket.settimeout(20)
        context = client_tls.context(authority)
        secure.socket = context.wrap_socket(secure.socket, server_hostname="localhost")
        clients.append(secure.connect(tree.LONG_LIVED))
    tree.must(clients[0], wire.CREATE, create("/large"))
    requests = frames((wire.SET_DATA, set_data("/large", bytes(size))), *LARGE_READS[:3])

    def run(connection):
        connection.socket.settimeout(120)
        connection.socket.sendall(requests)
        return [len(failover.next_frame(connection)) > size for _ in range(4)]

    with ThreadPoolExecutor(len(clients)) as pool:
        assert list(pool.map(run, clients)) == [[False, True, True, True]] * len(clients)
    assert megabytes(server, "VmHWM") < LIMIT_MB


def test_a_client_that_leaks_watches_is_closed_and_its_memory_is_returned(server):
    healthy, leaking = tree.client(server), tree.client(server)
    tree.must(healthy, wire.EXISTS, get("/awaited", watch=True), error=-101)
    before = peak = megabytes(server)
    with contextlib.suppress(ConnectionError, failover.ConnectionLoss):
        for batch in range(300):
            paths = [f"/{batch}/{n:0500}" for n in range(500)]
            leaking.socket.sendall(frames(*[(wire.EXISTS, get(p, watch=True)) for p in paths]))
            for _ in paths:
                failover.next_frame(leaking)
            peak = max(peak, megabytes(server))
    server.wait_logged("Too many watches")
    assert before + 16 < peak < LIMIT_MB
    zk.wait_for("memory to be returned", lambda: megabytes(server) < before + 8, 60)
    tree.must(sessions.connect(server, like=leaking), wire.CREATE, create("/awaited"))
    assert failover.next_frame(healthy).endswith(b"/awaited")


def test_oversized_messages_are_logged_with_operation_and_path(lab):
    server = lab.server(zk.OURS, flags=["-Djute.maxbuffer=20000"]).start()
    client = tree.client(server)
    for parent, children in [("/short", 250), ("/long", 2_500)]:
        tree.must(client, wire.CREATE, create(parent))
        creates = [(wire.CREATE, create(f"{parent}/{n:0100}")) for n in range(children)]
        for first in range(0, children, 100):
            tree.must(client, wire.MULTI, multi(*creates[first : first + 100]))
    for path in ["/", "/long"] + ["/short"] * 50:
        tree.must(client, wire.GET_CHILDREN, get(path))
    assert client.call(wire.SET_DATA, set_data("/a\nb", bytes(20_000))) is None
    server.wait_logged(r'jute.maxbuffer=20000). The request is setData "/a\nb". Closing')
    warnings = logged(server, "Reply exceeds jute.maxbuffer=20000")
    assert '260020 bytes for getChildren "/long"' in warnings[0]
    assert '26020 bytes for getChildren "/short"' in warnings[1]
    assert len(warnings) < 10
