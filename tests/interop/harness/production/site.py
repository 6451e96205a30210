"""The security settings, data and disks of a production ensemble."""

import random
import ssl
import struct
import zlib
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

import wire
from harness import zk
from harness.admin_server import digest
from harness.certificates import CertificateAuthority
from harness.client_tls import NETTY
from harness.disks import build_library

USUAL_SYNC_MS, SLOW_SYNC_MS = 2, 100
RECORDS, RECORD_BYTES = 10_000, 10_000
TIMES_LOCKED = 1_000_000
# The top-level znodes of write_snapshot().
TOP_LEVEL = {"application", "archive", "zookeeper"}
_OPEN, _OF_ARCHIVE, _OF_OPERATORS = -1, 1, 2


@dataclass(frozen=True)
class Security:
    has_tls: bool
    # Also locks /zookeeper.
    requires_login: bool


SECURITY = {
    "tls": Security(has_tls=True, requires_login=True),
    "plaintext": Security(has_tls=False, requires_login=True),
    "open": Security(has_tls=False, requires_login=False),
}


class Site:
    def __init__(self, directory: Path, security: Security, hosts: Iterable[str]) -> None:
        """hosts: the servers' names and addresses, which share one certificate."""
        directory.mkdir(parents=True)
        self.directory, self.security = directory, security
        authority = CertificateAuthority(directory)
        self.truststore = authority.pem
        names = ",".join(f"{'IP' if it[0].isdigit() else 'DNS'}:{it}" for it in hosts)
        self.server_keystore = _keystore(authority, "server", f"subjectAltName={names}")
        self.client_keystores = {
            name: _keystore(authority, name, "extendedKeyUsage=clientAuth")
            for name in ("application", "operator")
        }

    def settings(self, files: Path | None = None) -> dict[str, str]:
        """Lines for zoo.cfg, apart from the ports. files: where the server sees the directory."""
        lines = {"audit.enable": "true"}
        if self.security.requires_login:
            lines |= {"enforce.auth.enabled": "true", "enforce.auth.schemes": "digest"}
        if self.security.has_tls:
            files = files or self.directory
            for prefix in ("ssl", "ssl.quorum", "metricsProvider.ssl"):
                lines[f"{prefix}.keyStore.location"] = str(files / self.server_keystore.name)
                lines[f"{prefix}.trustStore.location"] = str(files / self.truststore.name)
            lines |= {"serverCnxnFactory": NETTY, "sslQuorum": "true"}
            lines |= {"admin.forceHttps": "true", "admin.needClientAuth": "true"}
        return lines

    def client_properties(self, user: str, files: Path | None = None) -> dict[str, str]:
        """The settings of Apache's client, or of the shell."""
        if not self.security.has_tls:
            return {}
        files = files or self.directory
        return {
            "zookeeper.client.secure": "true",
            "zookeeper.clientCnxnSocket": "org.apache.zookeeper.ClientCnxnSocketNetty",
            "zookeeper.ssl.keyStore.location": str(files / self.client_keystores[user].name),
            "zookeeper.ssl.trustStore.location": str(files / self.truststore.name),
        }

    def client_context(self) -> ssl.SSLContext | None:
        if not self.security.has_tls:
            return None
        context = ssl.create_default_context(cafile=self.truststore)
        context.load_cert_chain(self.client_keystores["operator"])
        return context

    def slow_disk(self, sync_ms: int) -> Path:
        """A library for LD_PRELOAD with which each sync takes this long."""
        library = self.directory / f"sync-{sync_ms}ms.so"
        if not library.exists():
            code = (zk.REPO / "tests/support/slow_sync.c").read_text()
            build_library(library, f"#define MICROSECONDS {sync_ms * 1000}\n{code}")
        return library

    def write_snapshot(self, version_2: Path) -> None:
        """Writes 100 MB of data, and a lock that has been taken a million times. Requests would
        take ten times as long."""
        version_2.mkdir(parents=True, exist_ok=True)
        with (version_2 / "snapshot.1").open("wb") as file:
            checksum = zlib.adler32(b"")
            for part in _snapshot(_OF_OPERATORS if self.security.requires_login else _OPEN):
                file.write(part)
                checksum = zlib.adler32(part, checksum)
            file.write(wire.i64(checksum) + wire.string("/"))


def _keystore(authority: CertificateAuthority, name: str, extensions: str) -> Path:
    path = authority / f"{name}-keystore.pem"
    files = authority.issue(name, key="ec", days=90, extensions=extensions)
    path.write_text("".join(file.read_text() for file in files))
    return path


def _snapshot(system_acl: int) -> Iterator[bytes]:
    """The layout is in src/storage/FORMATS.md."""
    sessions, owners = wire.i32(0), {_OF_ARCHIVE: "archive", _OF_OPERATORS: "operators"}
    yield b"ZKSN" + wire.i32(2) + wire.i64(-1) + sessions + wire.i32(len(owners))
    for index, user in owners.items():
        yield wire.i64(index) + wire.acls([(wire.ALL, "digest", digest(f"{user}:test"))])
    yield _znode("", creates=2)
    for path in ("/zookeeper", "/zookeeper/config", "/zookeeper/quota"):
        yield _znode(path, system_acl)
    yield _znode("/application", creates=2)
    yield _znode("/application/counter")
    yield _znode("/application/locks", creates=1)
    yield _znode("/application/locks/job", creates=TIMES_LOCKED)
    yield _znode("/archive", _OF_ARCHIVE, creates=RECORDS)
    source = random.Random(0)
    for number in range(RECORDS):
        yield _znode(f"/archive/{number}", _OF_ARCHIVE, source.randbytes(RECORD_BYTES))
    yield wire.string("/")


def _znode(path: str, acl: int = _OPEN, data: bytes = b"", creates: int = 0) -> bytes:
    zxid = 1 if path.startswith(("/application", "/archive")) else 0
    stat = struct.pack(">4q3i2q", zxid, zxid, 0, 0, 0, creates, 0, 0, zxid)
    return wire.string(path) + wire.buffer(data) + wire.i64(acl) + stat
