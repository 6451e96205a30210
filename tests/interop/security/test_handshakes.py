"""Incomplete TLS handshakes are closed, use few resources, and do not delay other clients."""

import contextlib
import os
import socket
import ssl

import wire
from harness import tree, zk
from harness.client_tls import context, four_letter_word, serve


class Client:
    """A TLS client that controls when each byte of its handshake is sent."""

    def __init__(self, port, context):
        self.socket = socket.create_connection(("127.0.0.1", port), 30)
        self.incoming, self.outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.tls = context.wrap_bio(self.incoming, self.outgoing, server_hostname="localhost")

    def handshake(self, limit=1 << 20, chunk_size=1 << 20):
        """Sends at most `limit` bytes, in chunks. Returns whether the handshake completed."""
        while True:
            try:
                self.tls.do_handshake()
                is_complete = True
            except ssl.SSLWantReadError:
                is_complete = False
            sent = self.outgoing.read(limit)
            for at in range(0, len(sent), chunk_size):
                self.socket.sendall(sent[at : at + chunk_size])
            limit -= len(sent)
            if self.outgoing.pending or limit == 0:
                return False
            if is_complete:
                return True
            received = self.socket.recv(65536)
            assert received, "the server closed the connection"
            self.incoming.write(received)

    def is_closed(self):
        """Blocks until the server closes the connection."""
        with self.socket, contextlib.suppress(ConnectionError):
            while self.socket.recv(65536):
                pass
        return True


def client_hello(authority):
    """The bytes of a ClientHello."""
    outgoing = ssl.MemoryBIO()
    client = context(authority).wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname="localhost")
    with contextlib.suppress(ssl.SSLWantReadError):
        client.do_handshake()
    return outgoing.read()


def wait_for_no_connections(server):
    zk.wait_for(
        "all other connections to close", lambda: server.mntr()["num_alive_connections"] == "1", 20
    )


def test_truncated_handshakes(lab, kind, authority, long):
    """With --long, the handshake is truncated at every byte."""
    server = serve(lab, kind, authority)
    authority.issue("short", key="ec")
    tls, length = context(authority, "short"), 1
    while not (client := Client(server.secure_port, tls)).handshake(length):
        client.socket.shutdown(socket.SHUT_WR)
        assert client.is_closed()
        length += 1 if long else 23
    assert length > 1000
    client.socket.close()
    wait_for_no_connections(server)


def test_one_byte_at_a_time(lab, kind, authority):
    client = Client(serve(lab, kind, authority).secure_port, context(authority))
    client.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    assert client.handshake(chunk_size=1)
    client.tls.write(b"ruok")
    client.socket.sendall(client.outgoing.read())
    while client.incoming.write(client.socket.recv(65536)):
        with contextlib.suppress(ssl.SSLWantReadError):
            assert client.tls.read() == b"imok"
            break


def test_stalled_and_malformed_handshakes(lab, kind, authority):
    server = serve(lab, kind, authority)
    first = client_hello(authority)
    parts = [first[:n] for n in range(0, len(first), 40)] + [first]
    malformed = (os.urandom(5000), b"\x16\x03\x03\xff\xff" + bytes(70000), first + first, b"ruok\n")
    stalled = [Client(server.secure_port, context(authority)) for _ in parts]
    for client, part in zip(stalled, parts):
        client.socket.sendall(part)
    for sent in malformed:
        client = Client(server.secure_port, context(authority))
        with contextlib.suppress(ConnectionError):
            client.socket.sendall(sent)
        assert client.is_closed()
    assert four_letter_word(server.secure_port, context(authority)) == b"imok"
    assert all(client.is_closed() for client in stalled)
    wait_for_no_connections(server)


def test_outstanding_handshake_limit(lab, kind, authority):
    """A client over the limit is rejected immediately."""
    lines = {"netty__server__outstandingHandshake__limit": "2"}
    # Java enforces the limit only with port unification.
    provider = "org.apache.zookeeper.server.auth.X509AuthenticationProvider"
    lines |= {"client__portUnification": "true", "authProvider__x509": provider}
    server = serve(lab, kind, authority, **lines)
    first, second = (Client(server.port, context(authority)) for _ in range(2))
    assert not first.handshake(100) and not second.handshake(100)
    zk.wait_for("a rejection", lambda: four_letter_word(server.port, context(authority)) is None)
    assert first.handshake()
    zk.wait_for("a free slot", lambda: four_letter_word(server.port, context(authority)) == b"imok")
    assert second.handshake()
    assert int(server.mntr()["tls_handshake_exceeded"]) > 0


def peak_memory(server):
    """The peak resident memory in MB."""
    with open(f"/proc/{server.process.pid}/status") as status:
        return next(int(line.split()[1]) / 1024 for line in status if line.startswith("VmHWM"))


def test_a_flood_of_handshakes(lab, kind, authority, long):
    """500 connections are open at a time, with complete, partial, empty and random hellos."""
    server = serve(lab, kind, authority)
    first, bystander = client_hello(authority), tree.client(server)
    payloads = (first, first[:-1], b"", os.urandom(300))
    before, clients = peak_memory(server), []
    for number in range(1_000_000 if long else 5_000):
        client = socket.create_connection(("127.0.0.1", server.secure_port), 30)
        client.sendall(payloads[number % len(payloads)])
        clients.append(client)
        if len(clients) > 500:
            clients.pop(0).close()
        if number % 50 == 0:
            assert bystander.call(wire.GET_DATA, wire.string("/") + wire.flag(False)) == 0
    if kind == zk.OURS:
        assert peak_memory(server) - before < 50
    bystander.end()
    for client in clients:
        client.close()
    wait_for_no_connections(server)
    if kind == zk.OURS:
        # Java is still processing the handshakes of closed connections.
        assert four_letter_word(server.secure_port, context(authority)) == b"imok"
