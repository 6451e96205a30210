"""Clients with the timeouts and pings of Java's client library, but without its random backoff."""

import contextlib
import re
import select
import socket
import struct
import threading
import time
from itertools import pairwise

# Importing the harness puts `wire` on the path.
from harness import zk
from matrix.cluster import Cluster

# isort: split
import wire

RECONNECT_SECONDS = 0.1
LONG_SESSION_SECONDS = 30
EPHEMERAL = 1


class Session:
    """Connects to `servers` in turn. Methods raise OSError when the connection is lost."""

    def __init__(self, servers: list[zk.Server], timeout: float) -> None:
        self.servers, self.timeout = list(servers), timeout
        self.id, self.password, self.xid, self.zxid = 0, bytes(16), 0, 0
        self.socket: socket.socket | None = None

    def connect(self) -> bool:
        """Returns False if the session has expired. The next call then opens a new one."""
        server = self.servers[0]
        timeout = self.timeout / len(self.servers) if self.id else self.timeout
        self.socket = socket.create_connection((server.host, server.port), timeout)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        head = struct.pack(">iqiq", 0, self.zxid, round(1000 * self.timeout), self.id)
        self.socket.sendall(wire.buffer(head + wire.buffer(self.password) + wire.flag(False)))
        self.id, self.password = struct.unpack_from(">8xq4x16s", self.read_frame())
        self.socket.settimeout(self.timeout / 3)
        return self.id != 0

    def disconnect(self) -> None:
        if self.socket:
            self.socket.close()
        self.socket = None
        self.servers.append(self.servers.pop(0))

    def read(self, length: int) -> bytes:
        assert self.socket
        data = b""
        while len(data) < length:
            if not (chunk := self.socket.recv(length - len(data))):
                raise ConnectionError("closed by the server")
            data += chunk
        return data

    def read_frame(self) -> bytes:
        return self.read(int.from_bytes(self.read(4), "big"))

    def send(self, kind: int, body: bytes = b"") -> None:
        assert self.socket
        self.xid += 1
        self.socket.sendall(wire.buffer(wire.i32(self.xid) + wire.i32(kind) + body))

    def call(self, kind: int, body: bytes) -> bytes | None:
        """Returns the result, or None for an error. Pings after a third of the session timeout,
        and gives up after another third."""
        assert self.socket
        self.send(kind, body)
        while True:
            if not select.select([self.socket], [], [], self.timeout / 3)[0]:
                self.socket.sendall(wire.buffer(wire.i32(wire.PING_XID) + wire.i32(wire.PING)))
            reply = self.read_frame()
            xid, zxid, error = struct.unpack_from(">iqi", reply)
            if xid == self.xid:
                self.zxid = max(self.zxid, zxid)
                return None if error else reply[16:]

    def exists(self, path: str) -> bool:
        return self.call(wire.EXISTS, wire.string(path) + wire.flag(False)) is not None

    def lock(self) -> str:
        """Creates an ephemeral znode, and returns its path."""
        path = f"/lock-{self.id:x}"
        if self.call(wire.CREATE, wire.create(path, flags=EPHEMERAL)) is None:
            raise RuntimeError(f"Cannot create {path}")
        return path


class Client:
    """Repeats `request` at each multiple of `interval`. Simultaneous writes cost less CPU."""

    def __init__(self, cluster: Cluster, session: Session, interval: float) -> None:
        self.cluster, self.session, self.interval = cluster, session, interval
        self.home = session.servers[0]
        self.succeeded: list[float] = []
        self.dropped_by: list[zk.Server] = []
        self.expired = 0
        self.idle_until = 0.0
        self.stopping = threading.Event()
        session.connect()

    def request(self) -> bool:
        raise NotImplementedError

    def log(self, event: str) -> None:
        session = self.session
        name = f"{type(self).__name__} {session.id:#x} ({session.timeout} s)"
        self.cluster.log(f"{name} on {session.servers[0].host}: {event}")

    def run(self) -> None:
        while not self.stopping.is_set():
            if not self.session.socket and not self.reconnect():
                self.session.disconnect()
                self.stopping.wait(RECONNECT_SECONDS)
                continue
            try:
                time.sleep(max(0, self.idle_until - time.monotonic()))
                sent = time.monotonic()
                if self.request():
                    self.succeeded.append(time.monotonic())
                if (seconds := time.monotonic() - sent) > 0.3:
                    self.log(f"response after {seconds:.2f} s")
                self.stopping.wait(-time.monotonic() % self.interval)
            except OSError as error:
                if not self.stopping.is_set():
                    self.log(f"dropped: {error}")
                    self.dropped_by.append(self.session.servers[0])
                self.session.disconnect()
        self.session.disconnect()

    def reconnect(self) -> bool:
        try:
            is_valid = self.session.connect()
        except OSError:
            return False
        self.log("reconnected" if is_valid else "expired")
        self.expired += not is_valid
        return is_valid

    def stop(self) -> None:
        self.stopping.set()
        if connection := self.session.socket:
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)

    def has_succeeded_since(self, start: float) -> bool:
        """Twice, because the first request may have been processed before `start`."""
        return len(self.succeeded) >= 2 and self.succeeded[-2] > start

    def longest_gap(self, start: float, end: float) -> float:
        times = [start, *(at for at in self.succeeded if start < at < end), end]
        return max(later - earlier for earlier, later in pairwise(times))


class Writer(Client):
    def request(self) -> bool:
        body = wire.string("/") + wire.buffer(b"") + wire.i32(-1)
        if self.session.call(wire.SET_DATA, body) is None:
            return False
        self.cluster.written[self.session.servers[0]].set()
        return True


class LockHolder(Client):
    """Only reads. `confirmed` is when it sent the last request that found its lock."""

    def __init__(self, cluster: Cluster, session: Session, interval: float) -> None:
        super().__init__(cluster, session, interval)
        self.path, self.confirmed = session.lock(), 0.0

    def request(self) -> bool:
        sent = time.monotonic()
        if self.session.exists(self.path):
            self.confirmed = sent
        return True


class LockMonitor(Client):
    """Records when each lock was first found missing."""

    def __init__(self, cluster: Cluster, session: Session, interval: float) -> None:
        super().__init__(cluster, session, interval)
        self.seen: set[str] = set()
        self.released: dict[str, float] = {}

    def request(self) -> bool:
        reply = self.session.call(wire.GET_CHILDREN, wire.string("/") + wire.flag(False))
        if reply is None:
            return False
        held = {f"/{name.decode()}" for name in re.findall(rb"lock-[0-9a-f]+", reply)}
        for path in self.seen - held:
            self.released.setdefault(path, time.monotonic())
            self.log(f"{path} is released")
        self.seen = held
        return True
