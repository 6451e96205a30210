"""Opens, moves and checks sessions over raw connections."""

import contextlib
import signal

import wire
from harness import tree
from wire import create, flag, i32, string

LOCAL = {"localSessionsEnabled": "true", "tickTime": 500}
EPHEMERAL = 1


def connect(server, timeout=10000, like=None, read_only=False):
    """A connection with a session: a new one, or that of the connection `like`. None if the server
    refuses or does not answer; its `session` is 0 if the server says that it is no more."""
    connection = wire.Connection(server.address, "c", [])
    connection.socket.settimeout(20)
    session, password = (like.session, like.password) if like else (0, bytes(16))
    answer = connection.connect(timeout, session, password, read_only=read_only)
    return None if answer is None else connection


def closed(connection, deadline=20):
    """Waits until the server has closed the connection; what it still says is ignored."""
    connection.socket.settimeout(deadline)
    while connection.socket.recv(4096):
        pass
    return True


def java_password(session):
    """The password that a Java server derives from a session's id."""
    seed, result = session ^ 0xB3415C00 ^ 0x5DEECE66D, b""
    for _ in range(4):
        seed = (seed * 0x5DEECE66D + 11) % (1 << 48)
        result += (seed >> 16).to_bytes(4, "little")
    return result


def turn_key_off(server, connection):
    """As the manual says before Java replaces a standalone server. Returns the session's new
    connection, which has Java's password."""
    server.process.send_signal(signal.SIGUSR2)
    assert closed(connection)
    connection = connect(server, tree.LONG_LIVED, connection)
    server.wait_logged("Session key is off")
    return connection


def exists(connection, path):
    return connection.call(wire.EXISTS, string(path) + flag(False))


def session_moves(server, other):
    """The server that had the session closes at its next request; nothing is written twice."""
    connection = connect(server)
    path = f"/{server.port}-{other.port}"
    tree.must(connection, wire.CREATE, create(path, flags=EPHEMERAL))
    moved = connect(other, like=connection)
    assert moved.session == connection.session
    tree.must(moved, wire.CREATE, create(path + "-moved", flags=EPHEMERAL))
    connection.send(wire.CREATE, create(path + "-late"))
    assert closed(connection)
    assert exists(moved, path) == 0
    tree.must(moved, wire.SYNC, string("/"))
    assert exists(moved, path + "-late") == -101
    # And back again.
    back = connect(server, like=connection)
    assert back.session == connection.session
    tree.must(back, wire.SET_DATA, string(path) + i32(0) + i32(-1))
    back.end()
    tree.wait_gone(other, path)


def write_through(server, path, timeout=10000):
    connection = connect(server, timeout)
    tree.must(connection, wire.CREATE, create(path, flags=EPHEMERAL))
    return connection


def sees(server, path):
    connection = connect(server)
    tree.must(connection, wire.SYNC, string("/"))
    found = exists(connection, path) == 0
    connection.end()
    return found


def dial(server):
    connection = wire.Connection(server.address, "c", [])
    connection.socket.settimeout(20)
    return connection


def accepted(server):
    """A connection with a session; None if there is none to be had."""
    with contextlib.suppress(OSError):
        return dial(server).connect()
