"""A TLS client that sees where each record ends."""

import socket
import ssl
from typing import Self

import wire
from wire import buffer, flag, i32, i64

RECORD_HEADER = 5
TIMEOUT = 30
# These clients send no pings.
SESSION_MS = 120_000


def frame(xid: int, kind: int, body: bytes = b"") -> bytes:
    return buffer(i32(xid) + i32(kind) + body)


def connect_request(
    session: int = 0, password: bytes = bytes(16), timeout: int = SESSION_MS
) -> bytes:
    return buffer(i32(0) + i64(0) + i32(timeout) + i64(session) + buffer(password) + flag(False))


def xid_of(message: bytes) -> int:
    return int.from_bytes(message[:4], "big", signed=True)


def error_of(message: bytes) -> int:
    return int.from_bytes(message[12:16], "big", signed=True)


class RecordClient:
    """Passes one record at a time to OpenSSL, and fails if one holds bytes of two messages."""

    def __init__(self, port: int, context: ssl.SSLContext, receive_buffer: int = 0) -> None:
        self.socket = socket.socket()
        if receive_buffer:
            # The window is negotiated when connecting.
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_buffer)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.settimeout(TIMEOUT)
        self.socket.connect(("127.0.0.1", port))
        self.input = self.socket.makefile("rb")
        self.incoming, self.outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.tls = context.wrap_bio(self.incoming, self.outgoing, server_hostname="localhost")
        self.xid = 0
        self.session, self.password = 0, bytes(16)
        # The most bytes per TCP segment that this client sends; 0 for no limit.
        self.piece_size = 0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.input.close()
        self.socket.close()

    def flush(self) -> None:
        data = self.outgoing.read()
        size = self.piece_size or len(data) or 1
        for start in range(0, len(data), size):
            self.socket.sendall(data[start : start + size])

    def _feed_record(self) -> None:
        header = self.input.read(RECORD_HEADER)
        if len(header) < RECORD_HEADER:
            raise EOFError("the server closed the connection without close_notify")
        self.incoming.write(header + self.input.read(int.from_bytes(header[3:], "big")))

    def handshake(self) -> Self:
        while True:
            try:
                self.tls.do_handshake()
            except ssl.SSLWantReadError:
                self.flush()
                self._feed_record()
            else:
                self.flush()
                return self

    def write(self, data: bytes) -> None:
        self.tls.write(data)
        self.flush()

    def record(self) -> bytes | None:
        """The next record's application data: empty if it has none, None for close_notify."""
        self._feed_record()
        try:
            return self.tls.read(1 << 14) or None
        except ssl.SSLWantReadError:
            return b""

    def message(self) -> bytes | None:
        """The next message without its length; None for close_notify."""
        data = bytearray()
        while len(data) < 4 + (length := int.from_bytes(data[:4], "big")):
            if (record := self.record()) is None:
                assert not data, "close_notify within a message"
                return None
            data += record
        surplus = len(data) - 4 - length
        assert surplus == 0, f"a record holds {surplus} bytes after a message of {length} bytes"
        return bytes(data[4:])

    def messages(self, count: int) -> list[bytes]:
        messages: list[bytes] = []
        for _ in range(count):
            message = self.message()
            assert message is not None, f"close_notify after {len(messages)} of {count} messages"
            messages.append(message)
        return messages

    def connect(
        self, session: int = 0, password: bytes = bytes(16), timeout: int = SESSION_MS
    ) -> Self:
        """Afterwards, `session` is 0 if the server says that it has expired."""
        self.handshake().write(connect_request(session, password, timeout))
        [reply] = self.messages(1)
        self.session, self.password = int.from_bytes(reply[8:16], "big", signed=True), reply[20:36]
        return self

    def send(self, requests: list[tuple[int, bytes]]) -> list[int]:
        """Sends requests, each a type and a body, with one write. Returns their xids."""
        xids = list(range(self.xid + 1, self.xid + 1 + len(requests)))
        self.xid += len(requests)
        self.write(b"".join(frame(xid, *request) for xid, request in zip(xids, requests)))
        return xids

    def receive(self, xids: list[int], events: int = 0) -> list[bytes]:
        """The replies with these xids, which must succeed in order, among so many watch events."""
        messages = self.messages(len(xids) + events)
        replies = [message for message in messages if xid_of(message) != wire.NOTIFICATION_XID]
        assert [(xid_of(reply), error_of(reply)) for reply in replies] == [(x, 0) for x in xids]
        return replies

    def call(self, requests: list[tuple[int, bytes]], events: int = 0) -> list[bytes]:
        return self.receive(self.send(requests), events)
