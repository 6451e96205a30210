"""How the real clients reach a server: in plaintext, over TLS, or over TLS with SASL DIGEST-MD5.

A secured server keeps a plaintext port for the harness. The clients under test never learn of it.
"""

from collections.abc import Iterable
from pathlib import Path
from typing import Any

import wire
from harness import client_tls, sasl, tree, zk
from harness.certificates import CertificateAuthority
from harness.prerequisites import unavailable
from wire import buffer

USER, PASSWORD = "bob", "bobsecret"


class Transport:
    """Plaintext. The subclasses add TLS and SASL."""

    session_seconds = 40

    def configure(self, servers: Iterable[zk.Server]) -> None:
        """Call before the servers start."""

    def start(self, server: zk.Server) -> zk.Server:
        """Configures and starts a standalone server."""
        self.configure([server])
        server.start()
        # Java opens the TLS port after it has begun to serve on the other one.
        zk.wait_for("the clients' port", lambda: zk.is_listening(self.port(server)))
        return server

    def port(self, server: zk.Server) -> int:
        return server.port

    def address(self, *servers: zk.Server) -> str:
        return ",".join(f"{server.host}:{self.port(server)}" for server in servers)

    def connect(self, server: zk.Server) -> wire.Connection:
        """A raw connection with a session."""
        return tree.client(server)

    def kazoo_options(self) -> dict[str, Any]:
        return {}

    def jvm_options(self) -> list[str]:
        return []

    def c_credentials(self) -> str | None:
        """The argument `files` of c/secure_init.c; None for Debian's build, which lacks TLS."""
        return None

    def c_shell(self, server: zk.Server) -> list[str]:
        if files := self.c_credentials():
            return [str(c_build("cli_tls")), "-h", self.address(server), "-s", files]
        return ["/usr/lib/zookeeper/bin/cli_mt", self.address(server)]


class Tls(Transport):
    """With client certificates."""

    # The response to a ping would wake a client that has overlooked a message in its TLS buffer.
    # With this timeout, the first ping is due long after a test has given up waiting.
    session_seconds = tree.WHOLE_TEST // 1000

    def __init__(self, authority: CertificateAuthority) -> None:
        self.authority = authority
        self.key, self.certificate = authority.issue("tls-client", key="ec")

    def stores(self, name: str, **options: str) -> dict[str, Path]:
        """PEM files, because keytool takes a JVM for each store."""
        files = self.authority.issue(name, key="ec", **options)
        keystore = self.authority / f"{name}-keystore.pem"
        if not keystore.exists():
            keystore.write_text("".join(file.read_text() for file in files))
        return {"ssl.keyStore.location": keystore, "ssl.trustStore.location": self.authority.pem}

    def configure(self, servers: Iterable[zk.Server]) -> None:
        for server in servers:
            # Curator would switch to the plaintext ports if the server lines listed them.
            lines = [key for key in server.config if key.startswith("server.")]
            server.config |= {key: server.config[key].partition(";")[0] for key in lines}
            server.config |= {"clientPort": server.port, "clientPortAddress": server.host}
            server.config |= tree.CONFIG | {
                "serverCnxnFactory": client_tls.NETTY,
                "secureClientPort": zk.free_port(),
                "secureClientPortAddress": server.host,
            }
            # The Java client verifies the name to which 127.0.0.1 resolves.
            names = f"subjectAltName=DNS:localhost,IP:{server.host}"
            server.config |= self.stores(f"tls-server-{server.host}", extensions=names)

    def port(self, server: zk.Server) -> int:
        return server.config["secureClientPort"]

    def connect(self, server: zk.Server) -> wire.Connection:
        connection = wire.Connection(self.address(server), "tls", [])
        connection.socket.settimeout(20)
        context = client_tls.context(self.authority, "tls-client")
        connection.socket = context.wrap_socket(connection.socket, server_hostname=server.host)
        assert connection.connect(tree.LONG_LIVED)
        return connection

    def kazoo_options(self) -> dict[str, Any]:
        files = {"certfile": self.certificate, "keyfile": self.key, "ca": self.authority.pem}
        return {"use_ssl": True, **{name: str(file) for name, file in files.items()}}

    def jvm_options(self) -> list[str]:
        return [
            "-Dzookeeper.client.secure=true",
            "-Dzookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty",
            *(f"-Dzookeeper.{name}={file}" for name, file in self.stores("tls-client").items()),
        ]

    def c_credentials(self) -> str:
        return f"{self.authority.pem},{self.certificate},{self.key},"


class TlsWithSasl(Tls):
    """The server closes the session of a client that sends a request before it authenticates."""

    def __init__(self, authority: CertificateAuthority) -> None:
        super().__init__(authority)
        self.jaas, self.password_file = authority / "jaas.conf", authority / "sasl-password"
        login = f'Client {{ {sasl.MODULE} required username="{USER}" password="{PASSWORD}"; }};\n'
        self.jaas.write_text(sasl.USERS + login)
        self.password_file.write_text(PASSWORD)

    def configure(self, servers: Iterable[zk.Server]) -> None:
        for server in servers:
            super().configure([server])
            server.flags += [f"-Djava.security.auth.login.config={self.jaas}", sasl.PROVIDER]
            # The harness reads with digest credentials. No client under test starts with those.
            server.config |= {"enforce.auth.enabled": "true", "enforce.auth.schemes": "sasl,digest"}

    def connect(self, server: zk.Server) -> wire.Connection:
        connection = super().connect(server)

        def exchange(token: bytes) -> str:
            connection.send(wire.SASL, buffer(token))
            return connection.read()[20:].decode()

        assert exchange(sasl.digest_response(exchange(b""), USER, PASSWORD)).startswith("rspauth=")
        return connection

    def kazoo_options(self) -> dict[str, Any]:
        login = {"mechanism": "DIGEST-MD5", "username": USER, "password": PASSWORD}
        return super().kazoo_options() | {"sasl_options": login}

    def jvm_options(self) -> list[str]:
        # FIPS mode, the default, rules out DIGEST-MD5.
        login = [f"-Djava.security.auth.login.config={self.jaas}", "-Dzookeeper.fips-mode=false"]
        return super().jvm_options() + login

    def c_credentials(self) -> str:
        return f"{super().c_credentials()},{USER},{self.password_file}"


PLAINTEXT = Transport()
SECURE = {"tls": Tls, "tls-sasl": TlsWithSasl}


def c_build(name: str) -> Path:
    """A file of the C client that `peers` builds with TLS and SASL."""
    if not (zk.cache() / "secure_init.c").exists():
        unavailable("tests/interop/peers could not build the C client with TLS and SASL")
    return zk.cache() / name
