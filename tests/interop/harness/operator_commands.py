"""Runs operator commands, such as `ironkeeper member list`, on plain and TLS-only ensembles."""

import json
import os
import socket
import ssl
import subprocess
from collections.abc import Iterable, Sequence
from functools import partial
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path
from typing import Any

from kazoo.client import KazooClient

from harness import zk
from harness.admin_server import digest
from harness.certificates import CertificateAuthority
from harness.client_tls import NETTY

USER, PASSWORD = "super", "test"
FAILED, INVALID, REFUSED, NOT_AUTHORIZED, UNREACHABLE, UNHEALTHY = range(1, 7)
HOSTS = "subjectAltName=DNS:localhost," + ",".join(f"IP:127.0.0.{n}" for n in range(1, 10))


def start(*arguments: object, env: dict[str, str] | None = None) -> subprocess.Popen:
    """Starts the program, for a test that interrupts it."""
    return subprocess.Popen(
        zk.with_death_signal([zk.binary(), *map(str, arguments)]),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        env=os.environ | (env or {}),
    )


def run(
    *arguments: object, code: int | None = 0, env: dict[str, str] | None = None
) -> subprocess.CompletedProcess:
    """Runs the program, and asserts its exit code unless `code` is None."""
    with start(*arguments, env=env) as process:
        try:
            out, err = process.communicate(timeout=180)
        finally:
            process.kill()
    assert code in (None, process.returncode), f"exit code {process.returncode}:\n{out}{err}"
    return subprocess.CompletedProcess(process.args, process.returncode, out, err)


class Cluster(zk.Ensemble):
    """An ensemble with a superuser, an audit log and an AdminServer on each member.

    With `tls`, every port requires a certificate, as in the manual. The servers' `word` and `mode`
    then use TLS, and `port` is the secure client port."""

    def __init__(
        self,
        lab: zk.Lab,
        kinds: Sequence[str] = (zk.OURS,) * 3,
        tls: bool = False,
        config: dict[str, object] | None = None,
        flags: Iterable[str] = (),
        **options: Any,
    ) -> None:
        """`options` are those of zk.Ensemble. A single kind gives a standalone server."""
        self.tls = tls
        self.directory = lab.directory / f"operator-{len(lab.servers)}"
        self.directory.mkdir()
        self.password_file = self.directory / "password"
        self.password_file.write_text(f"{PASSWORD}\n")
        if tls:
            self.authority = CertificateAuthority(self.directory)
        lines = self.shared_config() | (config or {})
        if len(kinds) == 1:
            self.servers = [lab.server(kinds[0], lines, flags)]
        else:
            super().__init__(lab, kinds, lines, flags, **options)
        for server in self.servers:
            self.adopt(server)

    def keystore(self, name: str) -> Path:
        """A PEM file with a key and a certificate for CN=name on the loopback addresses."""
        path = self.directory / f"{name}-keystore.pem"
        if not path.exists():
            files = self.authority.issue(name, f"/CN={name}", extensions=HOSTS)
            path.write_text("".join(file.read_text() for file in files))
        return path

    def shared_config(self) -> dict[str, object]:
        lines = {
            "tickTime": 1000,
            "audit.enable": "true",
            "admin.enableServer": "true",
            "DigestAuthenticationProvider.superDigest": digest(f"{USER}:{PASSWORD}"),
        }
        if not self.tls:
            return lines
        for prefix in ("ssl.", "ssl.quorum."):
            lines[f"{prefix}keyStore.location"] = self.keystore("server")
            lines[f"{prefix}trustStore.location"] = self.authority.pem
        enabled = ("sslQuorum", "admin.forceHttps", "admin.needClientAuth")
        return lines | dict.fromkeys(enabled, "true") | {"serverCnxnFactory": NETTY}

    def adopt(self, server: zk.Server) -> None:
        """Gives a server its own AdminServer port and, with TLS, no plaintext client port."""
        server.config |= {"admin.serverAddress": server.host, "admin.serverPort": zk.free_port()}
        if not self.tls:
            return
        for key, value in server.config.items():
            if key.startswith("server."):
                server.config[key] = value.split(";")[0]
        server.config |= {"clientPort": None, "clientPortAddress": None}
        server.config |= {"secureClientPort": server.port, "secureClientPortAddress": server.host}
        server.word = partial(self.word_over_tls, server)  # type: ignore[method-assign]

    def start(self) -> "Cluster":  # type: ignore[override]
        """The first start, such that the last server leads. Also waits for the AdminServers."""
        if len(self.servers) > 1:
            self.start_led_by_last()
        else:
            self[1].start()
        for server in self.servers:
            port = server.config["admin.serverPort"]
            zk.wait_for("the AdminServer", lambda port=port: zk.is_listening(port))
        return self

    def context(self, name: str = "client") -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=self.authority.pem)
        context.load_cert_chain(self.keystore(name))
        return context

    def word_over_tls(self, server: zk.Server, word: str, timeout: float = 5.0) -> str:
        response = b""
        try:
            with (
                socket.create_connection((server.host, server.port), timeout) as plain,
                self.context().wrap_socket(plain, server_hostname=server.host) as stream,
            ):
                stream.sendall(word.encode())
                while chunk := stream.recv(65536):
                    response += chunk
        except OSError:
            pass
        return response.decode()

    def kazoo_options(self, name: str = "client") -> dict[str, object]:
        """For KazooClient, and for ensembles.Loads."""
        if not self.tls:
            return {}
        files = dict.fromkeys(("certfile", "keyfile"), str(self.keystore(name)))
        return files | {"use_ssl": True, "ca": str(self.authority.pem)}

    def client(self, *servers: zk.Server, **options: Any) -> KazooClient:
        """A connected client, which the caller must stop."""
        addresses = ",".join(server.address for server in servers or self.servers)
        client = KazooClient(addresses, **{"timeout": 20} | self.kazoo_options() | options)
        client.start(30)
        return client

    def admin_url(self, server: zk.Server) -> str:
        scheme = "https" if self.tls else "http"
        return f"{scheme}://{server.host}:{server.config['admin.serverPort']}"

    def http(
        self,
        server: zk.Server,
        command: str,
        method: str = "GET",
        body: str | None = None,
        authorization: str | None = f"digest {USER}:{PASSWORD}",
    ) -> tuple[int, dict]:
        """The status and JSON of an AdminServer command."""
        address = (server.host, server.config["admin.serverPort"])
        connection: HTTPConnection
        if self.tls:
            connection = HTTPSConnection(*address, timeout=30, context=self.context())
        else:
            connection = HTTPConnection(*address, timeout=30)
        try:
            headers = {"Authorization": authorization} if authorization else {}
            connection.request(method, f"/commands/{command}", body, headers)
            response = connection.getresponse()
            return response.status, json.load(response)
        finally:
            connection.close()

    def options(self, via: zk.Server | None = None, superuser: bool = True) -> list[object]:
        """The connection options, with the client port of `via` or of the first live server."""
        via = via or next((server for server in self.servers if server.alive), self[1])
        servers = sorted(self.servers, key=lambda server: server is not via)
        options = ["--server", via.address, "--admin", ",".join(map(self.admin_url, servers))]
        if self.tls:
            options += ["--truststore", self.authority.pem, "--keystore", self.keystore("client")]
        if superuser:
            options += ["--user", USER, "--password-file", self.password_file]
        return options

    def run(
        self, *arguments: object, code: int | None = 0, **options: Any
    ) -> subprocess.CompletedProcess:
        return run(*arguments, *self.options(**options), code=code)

    def json(self, *arguments: object, **options: Any) -> Any:
        return json.loads(self.run(*arguments, "--json", **options).stdout)


def audit_records(server: zk.Server, operation: str) -> list[dict[str, str]]:
    """The fields of each audit line for an operation, from a server that has no log directory."""
    lines = server.log.read_text().replace("\\t", "\t").splitlines()
    fields = (line.split(" - ", 2)[2] for line in lines if f"\toperation={operation}\t" in line)
    return [dict(field.split("=", 1) for field in line.split("\t")) for line in fields]
