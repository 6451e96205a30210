"""Reads that run outside the tree's lock keep the order of requests, replies and watch events."""

import contextlib
import itertools
import socket
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import wire
from harness import client_tls, failover, sessions, tree, zk
from harness.ensembles import assert_one_tree, begin, put, synced
from wire import create, flag, i32, i64, multi, string, strings

pytestmark = pytest.mark.usefixtures("only_ours")

# More than an I/O thread lists under the lock.
CHILDREN = [f"/wide/{n:0100}" for n in range(2_500)]
LIST_AND_WATCH = string("/wide") + flag(True)
NO_NODE, CHILDREN_CHANGED = -101, 4


def create_all(connection, paths, flags=0):
    for first in range(0, len(paths), 1_000):
        creates = [(wire.CREATE, create(p, flags=flags)) for p in paths[first : first + 1_000]]
        tree.must(connection, wire.MULTI, multi(*creates))


def populate(server, flags=0):
    connection = tree.client(server)
    put(connection, "/wide")
    create_all(connection, CHILDREN, flags)
    return connection


def receive(connection):
    """The next frame: its xid, its error code and a reader of its body."""
    body = tree.Answer(failover.next_frame(connection))
    xid, _zxid, error = body.int(), body.int(8), body.int()
    return xid, error, body


def reply(connection, xid):
    got, error, body = receive(connection)
    assert (got, error) == (xid, 0)
    return body


@contextlib.contextmanager
def repeating(action):
    """Calls action(0), action(1) and so on in a thread, while the block runs. Yields its future."""
    stop = threading.Event()

    def run():
        for number in itertools.takewhile(lambda _: not stop.is_set(), itertools.count()):
            action(number)

    with ThreadPoolExecutor(1) as pool:
        done = pool.submit(run)
        try:
            yield done
        finally:
            stop.set()
            done.result()


def changing_children(server):
    writer = tree.client(server)

    def change(number):
        path = f"/wide/other-{number}"
        reply(writer, writer.send(wire.CREATE, create(path)))
        reply(writer, writer.send(wire.DELETE, string(path) + i32(-1)))

    return repeating(change)


class Lister:
    """Lists `/wide` with a watch between writes of its own, and checks what it receives."""

    def __init__(self, connection):
        self.connection, self.created, self.rounds = connection, 0, 0
        # The children of the last reply, until the watch that it set has fired.
        self.watched = None

    def send(self, count):
        requests = []
        for _ in range(count):
            self.created += 1
            write = self.connection.send(wire.CREATE, create(f"/wide/own-{self.created}"))
            read = self.connection.send(wire.GET_CHILDREN2, LIST_AND_WATCH)
            requests.append((write, read, self.created))
        return requests

    def check(self, requests):
        for write, read, created in requests:
            self.reply(write)
            assert self.watched is None, "the event must precede the reply to the write"
            self.watched = names = self.reply(read).names()
            assert f"own-{created}" in names and f"own-{created + 1}" not in names
            assert len(names) >= len(CHILDREN) + created
        self.rounds += 1

    def reply(self, xid):
        got, error, body = receive(self.connection)
        if got == wire.NOTIFICATION_XID:
            assert self.watched is not None, "an event precedes the reply that set its watch"
            assert body.int() == CHILDREN_CHANGED
            self.watched = None
            return reply(self.connection, xid)
        assert (got, error) == (xid, 0)
        return body

    def wait_for_progress(self, listing):
        goal = self.rounds + 2
        zk.wait_for(
            "more long reads", lambda: listing.result() if listing.done() else self.rounds >= goal
        )


def test_pipelined_long_reads_over_tls_with_a_slow_reader(lab, authority):
    server = client_tls.serve(lab, zk.OURS, authority)
    other = populate(server)
    slow = wire.Connection(f"127.0.0.1:{server.secure_port}", "slow", [])
    slow.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 64 << 10)
    slow.socket.settimeout(20)
    slow.socket = client_tls.context(authority).wrap_socket(
        slow.socket, server_hostname="localhost"
    )
    lister = Lister(slow.connect(tree.LONG_LIVED))
    with changing_children(server):
        # The replies exceed the socket buffers, and stay unread while another client is served.
        requests = lister.send(40)
        close = slow.send(wire.CLOSE_SESSION)
        for _ in range(40):
            reply(other, other.send(wire.GET_CHILDREN, string("/wide") + flag(False)))
        lister.check(requests)
    lister.reply(close)
    assert slow.read() is None


def test_long_reads_precede_the_close_of_their_session(lab):
    server = lab.server(zk.OURS).start()
    owner = populate(server, sessions.EPHEMERAL)
    reads = [(wire.GET_DATA, string(path) + flag(False)) for path in CHILDREN]
    ephemerals = owner.send(wire.GET_EPHEMERALS, string("/wide"))
    count = owner.send(wire.GET_ALL_CHILDREN_NUMBER, string("/wide"))
    data = owner.send(wire.MULTI_READ, multi(*reads))
    close = owner.send(wire.CLOSE_SESSION)
    assert sorted(reply(owner, ephemerals).names()) == CHILDREN
    assert reply(owner, count).int() == len(CHILDREN)
    assert reply(owner, data).body.count(i64(owner.session)) == len(CHILDREN)
    reply(owner, close)
    assert server.mntr()["ephemerals_count"] == "0"


def test_a_large_set_watches_reports_each_concurrent_change_once(lab):
    server = lab.server(zk.OURS).start()
    writer, watcher = populate(server), tree.client(server)
    writer.send(wire.PING, xid=wire.PING_XID)
    zxid = writer.read()[4:12]
    writes = [writer.send(wire.SET_DATA, string(path) + i32(0) + i32(-1)) for path in CHILDREN[::2]]
    watcher.send(wire.SET_WATCHES, zxid + strings(CHILDREN) + i32(0) * 2, wire.SET_WATCHES_XID)
    for xid in writes:
        reply(writer, xid)
    last, changed, replies = watcher.send(wire.SYNC, string("/")), [], []
    while last not in replies:
        xid, _error, body = receive(watcher)
        if xid == wire.NOTIFICATION_XID:
            body.int(8)
            changed.append(body.text().decode())
        else:
            replies.append(xid)
    assert (sorted(changed), replies) == (CHILDREN[::2], [wire.SET_WATCHES_XID, last])
    assert server.mntr()["watch_count"] == str(len(CHILDREN) // 2)
    watcher.socket.close()
    zk.wait_for("the watches to be removed", lambda: server.mntr()["watch_count"] == "0")


@pytest.mark.parametrize("failure", [zk.Server.kill, zk.Server.pause])
def test_long_reads_continue_across_a_leader_failure(failure):
    def scenario(lab):
        ensemble = failover.start(lab, [zk.OURS] * 3, failover.LONG_SYNC_LIMIT)
        lister = Lister(populate(ensemble[1]))
        with (
            changing_children(ensemble[2]),
            repeating(lambda _: lister.check(lister.send(4))) as listing,
        ):
            lister.wait_for_progress(listing)
            failure(ensemble[3])
            zk.wait_leader_among([ensemble[1], ensemble[2]])
            lister.wait_for_progress(listing)

    failover.tolerating_stalls(scenario)


def test_java_agrees_on_the_digest_after_a_session_with_many_ephemerals_closes(lab):
    ensemble = begin(lab, [zk.JAVA, zk.OURS, zk.OURS])
    owner, other = tree.client(ensemble[2]), tree.client(ensemble[3])
    # In path order, the children of one parent are interrupted by those of the next.
    parents = ["/p", "/p/5", "/p-x", "/p/5/5"]
    put(owner, *parents)
    paths = [f"{parent}/{n}e" for parent in ["", *parents] for n in range(600)]
    create_all(owner, paths, sessions.EPHEMERAL)
    # These are still outstanding when the leader prepares the close.
    owner.send(wire.DELETE, string("/p/1e") + i32(-1))
    owner.send(wire.CREATE, create("/p/1e"))
    owner.send(wire.CREATE, create("/p/5/late", flags=sessions.EPHEMERAL))
    owner.end()
    put(other, "/p/after")
    assert synced(ensemble[1]).call(wire.EXISTS, string("/p/5/late") + flag(False)) == NO_NODE
    assert_one_tree(ensemble, ["/p/1e", "/p/after"])
