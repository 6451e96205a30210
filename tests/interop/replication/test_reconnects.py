"""Clients that reconnect while their writes wait for the disks, and restart their xids."""

import itertools
import uuid

import pytest

import wire
from harness import tree, zk
from harness.disks import add_disks
from harness.ensembles import is_logged
from harness.failover import LONG_SYNC_LIMIT, next_frame
from harness.sessions import connect
from wire import create, flag, i32, i64, string, strings

pytestmark = pytest.mark.usefixtures("only_ours")

BAD_VERSION = -103
NODE_DATA_CHANGED = 3
WRONG_VERSION = string("/") + i32(0) + i32(99)
# The kinds of the leader and the followers, and settings.
MODES = {
    "fast": (zk.OURS, zk.OURS, {}),
    "legacy": (zk.OURS, zk.OURS, {"failoverTimeoutMs": 0}),
    "java-leader": (zk.JAVA, zk.OURS, {}),
    "java-followers": (zk.OURS, zk.JAVA, {}),
}


def prepare(lab, mode, config):
    """An observer, two followers and the leader."""
    leader, follower, settings = MODES[mode]
    config = LONG_SYNC_LIMIT | tree.CONFIG | {"preAllocSize": 64} | settings | config
    ensemble = lab.ensemble([zk.OURS, follower, follower, leader], config, (), [1], apart=True)
    add_disks(ensemble, lab.directory)
    return ensemble


def propose(connection, leader):
    """Sends a write, and returns its path once the leader has logged it."""
    path = f"/{uuid.uuid4()}"
    connection.send(wire.CREATE, create(path))
    zk.wait_for("the proposal", lambda: is_logged(leader, path.encode()))
    return path


def move(old, server):
    old.socket.close()
    new = connect(server, tree.WHOLE_TEST, like=old)
    assert new, "the connect request was not answered"
    assert new.session == old.session
    assert new.call(wire.PING, xid=wire.PING_XID) == 0
    return new


def next_reply(connection):
    """The xid and the error code, or the type of a watch event."""
    reader = wire.Reader(next_frame(connection))
    xid, _zxid, error = reader.int(), reader.int(8), reader.int()
    return xid, reader.int() if xid == wire.NOTIFICATION_XID else error


def check_move(ensemble, source, target):
    _, *followers, leader = ensemble
    old = [connect(source, tree.WHOLE_TEST) for _ in range(3)]
    for server in followers:
        server.disk.hang()
    paths = [propose(connection, leader) for connection in old]
    reader, watcher, writer = (move(connection, target) for connection in old)
    reader.send(wire.EXISTS, string(paths[0]) + flag(False))
    # So many watches are set in batches.
    absent = strings([f"/absent-{number}" for number in range(1000)])
    watcher.send(wire.SET_WATCHES, i64(0) + strings([paths[1]]) + absent + strings([]))
    writer.send(wire.SET_DATA, WRONG_VERSION)
    propose(writer, leader)
    for server in followers:
        server.disk.resume()
    assert [next_reply(writer), next_reply(writer)] == [(1, BAD_VERSION), (2, 0)]
    assert next_reply(reader) == (1, 0)
    assert next_reply(watcher) == (wire.NOTIFICATION_XID, NODE_DATA_CHANGED)


@pytest.mark.long("java-*", keep=["java-leader-masters"])
@pytest.mark.parametrize("variant", ["direct", "masters", "local"])
@pytest.mark.parametrize("mode", MODES)
def test_requests_follow_the_writes_of_earlier_connections(lab, mode, variant):
    config = {
        "direct": {},
        "masters": {"observerMasterPort": zk.free_port()},
        "local": {"localSessionsEnabled": "true"},
    }
    ensemble = prepare(lab, mode, config[variant])
    ensemble.start_led_by_last()
    for source, target in itertools.product(ensemble, ensemble):
        if target.kind == zk.OURS and (source is target or variant != "local"):
            check_move(ensemble, source, target)


def test_a_late_request_of_an_earlier_connection_answers_nothing(lab):
    """None of these requests reaches the usual check of the session's owner."""
    ensemble = prepare(lab, "legacy", {})
    ensemble.start_led_by_last()
    _, source, target, leader = ensemble
    for late in [
        (wire.MULTI, wire.multi()),
        (wire.CREATE, create("/a", flags=5)),
        (wire.CLOSE_SESSION, b""),
    ]:
        old, at_source, at_target = (connect(s, tree.WHOLE_TEST) for s in (source, source, target))
        new = connect(target, tree.WHOLE_TEST, like=old)
        assert new.call(wire.SYNC, string("/"), xid=100) == 0
        source.disk.hang()
        target.disk.hang()
        old.send(*late)
        propose(at_source, leader)
        new.send(wire.SET_DATA, WRONG_VERSION)
        propose(at_target, leader)
        source.disk.resume()
        target.disk.resume()
        reply = new.read()
        assert reply is None or reply[12:16] == i32(BAD_VERSION), late
