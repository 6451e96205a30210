"""A client that costs little, so that one Python process can keep many of them busy."""

import socket
import struct
from collections.abc import Iterable

import wire
from servers import Server

# The operation and the body.
Request = tuple[int, bytes]

# The server lowers it to its maxSessionTimeout.
SESSION_MS = 600_000
# The length, the xid, the zxid and the error code.
REPLY_HEADER = struct.Struct(">iiqi")
# Holds the longest reply: a listing of 200,000 children.
DISCARDED = memoryview(bytearray(4 << 20))


def create(path: str, data: bytes = b"", flags: int = 0) -> Request:
    return wire.CREATE, wire.create(path, data, flags=flags)


def set_data(path: str, data: bytes) -> Request:
    return wire.SET_DATA, wire.string(path) + wire.buffer(data) + wire.i32(-1)


def delete(path: str) -> Request:
    return wire.DELETE, wire.string(path) + wire.i32(-1)


def watch(operation: int, path: str) -> Request:
    return operation, wire.string(path) + wire.flag(True)


def multi(requests: Iterable[Request]) -> Request:
    return wire.MULTI, wire.multi(*requests)


class Client:
    """Asks for a session at once. Call `connected` before the first request."""

    def __init__(self, server: Server) -> None:
        self.server, self.xid = server, 0
        # The session's ID and its password, encoded as in a connect request and its reply.
        self.credentials = wire.i64(0) + wire.buffer(bytes(16))
        self.connect()

    def connect(self) -> None:
        self.socket = socket.create_connection(("127.0.0.1", self.server.port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")
        request = struct.pack(">iqi", 0, 0, SESSION_MS) + self.credentials + b"\0"
        self.socket.sendall(wire.buffer(request))

    def connected(self) -> "Client":
        reply = self.input.read(struct.unpack(">i", self.input.read(4))[0])
        self.credentials = reply[8 : 8 + len(self.credentials)]
        return self

    def reconnect(self) -> None:
        """Resumes the session on a new connection."""
        with self.socket, self.input:
            self.connect()
            self.connected()

    def send(self, request: Request) -> None:
        operation, body = request
        self.xid += 1
        self.socket.sendall(struct.pack(">iii", 8 + len(body), self.xid, operation) + body)

    def receive(self) -> int:
        """Discards the next reply or event, and returns its xid. An error raises an exception."""
        length, xid, _, error = REPLY_HEADER.unpack(self.input.read(REPLY_HEADER.size))
        body = DISCARDED[: length + 4 - REPLY_HEADER.size]
        self.input.readinto(body)
        # A multi reports its failure in the body.
        if error or body[:5] == wire.i32(wire.ERROR) + wire.flag(False):
            raise RuntimeError(f"request {xid} has failed")
        return int(xid)

    def call(self, request: Request) -> None:
        self.send(request)
        self.receive()

    def last_zxid(self) -> int:
        """Reads the root. No other request or event may be outstanding."""
        self.send((wire.EXISTS, wire.string("/") + wire.flag(False)))
        length, _, zxid, _ = REPLY_HEADER.unpack(self.input.read(REPLY_HEADER.size))
        self.input.read(length + 4 - REPLY_HEADER.size)
        return int(zxid)

    def close(self) -> None:
        self.input.close()
        self.socket.close()


def call_each(clients: list[Client], requests: Iterable[Request]) -> None:
    """Sends a request for each client, and waits for all replies."""
    for client, request in zip(clients, requests, strict=False):
        client.send(request)
    for client in clients:
        client.receive()


def close_sessions(clients: list[Client]) -> None:
    """Events that a client has not read yet are skipped."""
    for client in clients:
        client.send((wire.CLOSE_SESSION, b""))
    for client in clients:
        while client.receive() != client.xid:
            pass
        client.close()
