"""TLS on the client port: server settings, and clients that connect over TLS."""

import contextlib
import socket
import ssl

from kazoo.client import KazooClient

from harness import zk
from harness.certificates import PASSWORD

NETTY = "org.apache.zookeeper.server.NettyServerCnxnFactory"


def settings(authority, key="key-java-p12", trust="trust-java-p12", **more):
    lines = {
        "serverCnxnFactory": NETTY,
        "ssl.keyStore.location": authority.store(key),
        "ssl.keyStore.password": PASSWORD,
        "ssl.trustStore.location": authority.store(trust),
        "ssl.trustStore.password": PASSWORD,
        "ssl.enabledProtocols": "TLSv1.2,TLSv1.3",
    }
    # The file names have no extension from which to infer the type.
    if "p12" in key:
        lines["ssl.keyStore.type"] = "PKCS12"
    if "p12" in trust:
        lines["ssl.trustStore.type"] = "PKCS12"
    return lines | {name.replace("__", "."): value for name, value in more.items()}


def serve(lab, kind, authority, **more):
    """Starts a server with a plaintext port and a TLS port."""
    port = zk.free_port()
    lines = {"secureClientPort": port, "secureClientPortAddress": "127.0.0.1"}
    server = lab.server(kind, lines | settings(authority, **more))
    server.secure_port = port
    server.start()
    # Java opens the TLS port after it has begun to serve on the other one.
    zk.wait_for("the TLS port", lambda: zk.is_listening(port))
    return server


def context(authority, name="bob"):
    """A client's TLS context. Without a name it has no certificate."""
    context = ssl.create_default_context(cafile=authority.pem)
    if name:
        private, pem = authority.issue(name)
        context.load_cert_chain(pem, private)
    return context


def four_letter_word(port, context, word=b"ruok"):
    """The response to a four-letter word; None if the client is rejected."""
    try:
        with socket.create_connection(("127.0.0.1", port), 20) as plain:
            stream = context.wrap_socket(plain, server_hostname="localhost") if context else plain
            stream.sendall(word)
            response = b""
            while chunk := stream.recv(65536):
                response += chunk
            return response or None
    except (ssl.SSLError, ConnectionError):
        return None


@contextlib.contextmanager
def kazoo(authority, port, name="bob"):
    private, pem = authority.issue(name)
    files = {"certfile": str(pem), "keyfile": str(private), "ca": str(authority.pem)}
    client = KazooClient(f"localhost:{port}", use_ssl=True, timeout=20, **files)
    client.start(30)
    yield client
    client.stop()


def http_status(port, context):
    """The HTTP status of the ruok command; None if the client is rejected."""
    try:
        plain = socket.create_connection(("127.0.0.1", port), 20)
        stream = context.wrap_socket(plain, server_hostname="localhost") if context else plain
        with stream:
            stream.sendall(b"GET /commands/ruok HTTP/1.0\r\n\r\n")
            return stream.recv(100).split(b" ")[1] or None
    except (ssl.SSLError, ConnectionError, IndexError):
        return None


def system_properties(lines):
    return " ".join(f"-Dzookeeper.{name}={value}" for name, value in lines.items())
