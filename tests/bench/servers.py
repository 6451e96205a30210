"""The server processes that the benchmarks measure."""

import contextlib
import functools
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from harness import zk

REPO = Path(__file__).resolve().parents[2]
DIST = REPO / "target/dist/ironkeeper"
BUILD = ["cargo", "build", "--profile", "dist", "--locked", "--features", "tls"]
BINARY = os.path.abspath(os.environ.get("IRONKEEPER_BIN", DIST))


@functools.cache
def java_classpath():
    given = os.environ.get("JAVA_ZK_CLASSPATH")
    if given:
        return given
    peers = REPO / "tests/interop/peers"
    subprocess.run([peers, "install"], check=True, stdout=sys.stderr)
    return subprocess.check_output([peers, "classpath", "3.9.5"], text=True).strip()


def wait_for(what, condition, seconds=60, every=0.001):
    return zk.wait_for(what, condition, seconds, every)


class Server(zk.Server):
    """A server of the interop tests, with Java's usual options and a start that can be timed."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.program = BINARY
        self.environment = dict(os.environ)
        # The default of Apache's zkServer.sh.
        self.heap_mb = 1000
        # Where the load goes, and how it is to speak there.
        self.loaded_port, self.speech = self.port, []

    def wipe(self):
        shutil.rmtree(self.version_2, ignore_errors=True)

    def command(self):
        if self.kind == zk.OURS:
            return super().command()
        return ["java", f"-Xmx{self.heap_mb}m", "-cp", java_classpath(),
                "org.apache.zookeeper.server.quorum.QuorumPeerMain", str(self.config_file())]  # fmt: skip

    def start(self, wait=True):
        """Gives the seconds until it serves. No wrapper runs, since it would add to them."""
        command = self.command()
        begin = time.monotonic()
        self.spawn(command, self.environment)
        if wait:
            self.wait_serving()
        return time.monotonic() - begin

    def wait_serving(self, deadline=300, every=0.001):
        super().wait_serving(deadline, every)

    def mode(self, timeout=0.1):
        """Java leaves connections that come while it starts without an answer, so a longer timeout
        would blur the time of the start."""
        return super().mode(timeout)

    def srvr(self, timeout: float) -> list[str]:
        if not (answer := self.word("srvr", timeout)):
            raise RuntimeError(f"{self.kind} on {self.address} does not answer")
        return answer.splitlines()

    def secured(self, authority):
        """The same server; the load comes by TLS to another port. What clients sign costs little,
        so that they are not what is measured."""
        own, client = authority.store("key-pem"), authority / "client.pem"
        client.write_text("".join(f.read_text() for f in authority.issue("bench", key="ec")))
        self.loaded_port, self.speech = zk.free_port(), ["--tls", f"{client},{authority.pem}"]
        self.config |= {
            "serverCnxnFactory": "org.apache.zookeeper.server.NettyServerCnxnFactory",
            "secureClientPort": self.loaded_port,
            "secureClientPortAddress": self.host,
            "ssl.keyStore.location": own,
            "ssl.keyStore.type": "PEM",
            "ssl.trustStore.location": authority.pem,
            "ssl.trustStore.type": "PEM",
        }
        return self

    @property
    def pid(self):
        return self.process.pid

    def rss_mb(self, field="VmRSS"):
        for line in Path(f"/proc/{self.pid}/status").read_text().splitlines():
            if line.startswith(f"{field}:"):
                return int(line.split()[1]) / 1024
        raise RuntimeError(f"no {field} of process {self.pid}")

    def stop(self, deadline=30):
        with contextlib.suppress(AssertionError):  # It has been killed instead.
            super().stop(deadline)


def new_server(kind: str, directory: Path) -> Server:
    port = zk.free_port()
    return Server(kind, directory / str(port), {}, (), port)


@contextlib.contextmanager
def running(servers: list[Server]) -> Iterator[list[Server]]:
    """Yields the servers with the leader last, so that a single client always uses a follower."""
    with contextlib.ExitStack() as stack:
        for server in servers:
            stack.callback(server.stop)
        zk.start(*servers, deadline=300)
        yield sorted(servers, key=lambda server: "Mode: leader" in server.srvr(10))


class Ensemble(zk.Ensemble):
    server_class = Server

    def __init__(self, kind: str, directory: Path, config: dict[str, object] | None = None) -> None:
        super().__init__(zk.Lab(directory), [kind] * 3, config, program=BINARY)
