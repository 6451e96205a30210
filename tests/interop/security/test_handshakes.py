"""Clients that come by TLS and do not finish their handshakes: they are cut off, cost little, and
hold up nobody."""

import contextlib
import os
import socket
import ssl

import pytest

import wire
from harness import tree, zk
from harness.client_tls import ask, context, serve

pytestmark = pytest.mark.usefixtures("program_with_tls")


class Client:
    """Moves the bytes of its handshake itself."""

    def __init__(self, port, context):
        self.socket = socket.create_connection(("127.0.0.1", port), 30)
        self.incoming, self.outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.tls = context.wrap_bio(self.incoming, self.outgoing, server_hostname="localhost")

    def shake_hands(self, limit=1 << 20, at_once=1 << 20):
        """Whether that took no more than `limit` bytes of its own; they go out in pieces."""
        while True:
            try:
                self.tls.do_handshake()
                is_over = True
            except ssl.SSLWantReadError:
                is_over = False
            sent = self.outgoing.read(limit)
            for at in range(0, len(sent), at_once):
                self.socket.sendall(sent[at : at + at_once])
            limit -= len(sent)
            if self.outgoing.pending or limit == 0:
                return False
            if is_over:
                return True
            received = self.socket.recv(65536)
            assert received, "cut off"
            self.incoming.write(received)

    def is_cut_off(self):
        """Waits for it."""
        with self.socket, contextlib.suppress(ConnectionError):
            while self.socket.recv(65536):
                pass
        return True


def hello(authority):
    """The first that a client sends."""
    outgoing = ssl.MemoryBIO()
    client = context(authority).wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname="localhost")
    with contextlib.suppress(ssl.SSLWantReadError):
        client.do_handshake()
    return outgoing.read()


def nobody_is_left(server):
    zk.wait_for("nobody to be left", lambda: server.mntr()["num_alive_connections"] == "1", 20)


def test_cut_off_anywhere(lab, kind, authority, long):
    """In the long form at every byte."""
    server = serve(lab, kind, authority)
    authority.issue("short", key="ec")
    own, cut = context(authority, "short"), 1
    while not (client := Client(server.secure_port, own)).shake_hands(cut):
        client.socket.shutdown(socket.SHUT_WR)
        assert client.is_cut_off()
        cut += 1 if long else 23
    assert cut > 1000
    client.socket.close()
    nobody_is_left(server)


def test_one_byte_at_a_time(lab, kind, authority):
    client = Client(serve(lab, kind, authority).secure_port, context(authority))
    client.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    assert client.shake_hands(at_once=1)
    client.tls.write(b"ruok")
    client.socket.sendall(client.outgoing.read())
    while client.incoming.write(client.socket.recv(65536)):
        with contextlib.suppress(ssl.SSLWantReadError):
            assert client.tls.read() == b"imok"
            break


def test_silence_and_nonsense(lab, kind, authority):
    server = serve(lab, kind, authority)
    first = hello(authority)
    parts = [first[:n] for n in range(0, len(first), 40)] + [first]
    nonsense = (os.urandom(5000), b"\x16\x03\x03\xff\xff" + bytes(70000), first + first, b"ruok\n")
    silent = [Client(server.secure_port, context(authority)) for _ in parts]
    for client, part in zip(silent, parts):
        client.socket.sendall(part)
    for sent in nonsense:
        client = Client(server.secure_port, context(authority))
        with contextlib.suppress(ConnectionError):
            client.socket.sendall(sent)
        assert client.is_cut_off()
    assert ask(server.secure_port, context(authority)) == b"imok"
    assert all(client.is_cut_off() for client in silent)
    nobody_is_left(server)


def test_limit(lab, kind, authority):
    """Who comes when so many are shaking hands is turned away at once."""
    lines = {"netty__server__outstandingHandshake__limit": "2"}
    # Java's server counts only where clients may speak either.
    provider = "org.apache.zookeeper.server.auth.X509AuthenticationProvider"
    lines |= {"client__portUnification": "true", "authProvider__x509": provider}
    server = serve(lab, kind, authority, **lines)
    first, second = (Client(server.port, context(authority)) for _ in range(2))
    assert not first.shake_hands(100) and not second.shake_hands(100)
    zk.wait_for("no place", lambda: ask(server.port, context(authority)) is None)
    assert first.shake_hands()
    zk.wait_for("a place", lambda: ask(server.port, context(authority)) == b"imok")
    assert second.shake_hands()
    assert int(server.mntr()["tls_handshake_exceeded"]) > 0


def peak_memory(server):
    """The most that there has been, MB."""
    with open(f"/proc/{server.process.pid}/status") as status:
        return next(int(line.split()[1]) / 1024 for line in status if line.startswith("VmHWM"))


def test_very_many(lab, kind, authority, long):
    """Half a thousand are there at any time, and each has said something else."""
    server = serve(lab, kind, authority)
    first, bystander = hello(authority), tree.client(server)
    said = (first, first[:-1], b"", os.urandom(300))
    before, clients = peak_memory(server), []
    for number in range(1_000_000 if long else 5_000):
        client = socket.create_connection(("127.0.0.1", server.secure_port), 30)
        client.sendall(said[number % len(said)])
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
    nobody_is_left(server)
    if kind == zk.OURS:
        # Java's server still shakes hands with those who have left.
        assert ask(server.secure_port, context(authority)) == b"imok"
