"""The server processes that the benchmarks measure."""

import contextlib
import functools
import itertools
import os
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

REPO = Path(__file__).resolve().parents[2]
DIST = REPO / "target/dist/ironkeeper"
BUILD = ["cargo", "build", "--profile", "dist", "--locked", "--features", "tls"]
BINARY = os.path.abspath(os.environ.get("IRONKEEPER_BIN", DIST))
PORTS = itertools.count(24_600)


@functools.cache
def java_classpath():
    given = os.environ.get("JAVA_ZK_CLASSPATH")
    if given:
        return given
    peers = REPO / "tests/interop/peers"
    subprocess.run([peers, "install"], check=True, stdout=sys.stderr)
    return subprocess.check_output([peers, "classpath", "3.9.5"], text=True).strip()


def free_ports(count):
    """Ports that nobody listens on, below the range that the kernel gives to clients."""
    found = []
    while len(found) < count:
        port = next(PORTS)
        with socket.socket() as s, contextlib.suppress(OSError):
            s.bind(("127.0.0.1", port))
            found.append(port)
    return found


def wait_for(what, condition, seconds=60, every=0.001):
    """Gives the first true value of the condition."""
    end = time.monotonic() + seconds
    while not (value := condition()):
        if time.monotonic() > end:
            raise RuntimeError(f"waited {seconds} s in vain for {what}")
        time.sleep(every)
    return value


class Server:
    """One server process with its directory."""

    def __init__(self, kind, directory, port, lines=(), myid=None, binary=BINARY):
        self.kind, self.directory, self.port = kind, Path(directory), port
        self.binary = binary
        self.process = None
        self.environment = dict(os.environ)
        # The default of Apache's zkServer.sh.
        self.heap_mb = 1000
        # Where the load goes, and how it is to speak there.
        self.loaded_port, self.speech = port, []
        self.make_directory(myid)
        self.config = self.directory / "zoo.cfg"
        settings = ["tickTime=2000", "initLimit=10", "syncLimit=5", "maxClientCnxns=0",
                    "4lw.commands.whitelist=*", "admin.enableServer=false",
                    f"dataDir={self.data}", "clientPortAddress=127.0.0.1", f"clientPort={port}",
                    *lines]  # fmt: skip
        self.config.write_text("\n".join(settings) + "\n")

    def configure(self, settings: list[str]) -> None:
        """A setting replaces an earlier one of the same name."""
        lines = [*self.config.read_text().splitlines(), *settings]
        by_name = {line.partition("=")[0]: line for line in lines}
        self.config.write_text("\n".join(by_name.values()) + "\n")

    def make_directory(self, myid=None):
        self.data = self.directory / "data"
        self.data.mkdir(parents=True, exist_ok=True)
        if myid is not None:
            (self.data / "myid").write_text(f"{myid}\n")

    def wipe(self):
        shutil.rmtree(self.data / "version-2", ignore_errors=True)

    def command(self):
        if self.kind == "ours":
            return [self.binary, "server", str(self.config)]
        return ["java", f"-Xmx{self.heap_mb}m", "-cp", java_classpath(),
                "org.apache.zookeeper.server.quorum.QuorumPeerMain", str(self.config)]  # fmt: skip

    def start(self, wait=True):
        """Gives the seconds until it serves."""
        command = self.command()
        begin = time.monotonic()
        with open(self.directory / "log", "ab") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log,
                                            stderr=log, env=self.environment)  # fmt: skip
        if wait:
            self.wait()
        return time.monotonic() - begin

    def wait(self):
        def serves():
            if self.process.poll() is not None:
                tail = (self.directory / "log").read_text(errors="replace")[-2000:]
                raise RuntimeError(f"{self.kind} ended with {self.process.returncode}:\n{tail}")
            return self.mode() is not None

        wait_for(f"{self.kind} on port {self.port}", serves, 300)

    def mode(self):
        """leader, standalone …; None while it does not serve. Java leaves connections that come
        while it starts without an answer, so patience would only blur the time of the start."""
        try:
            lines = self.word("srvr", 0.1)
        except OSError:
            return None
        modes = [line[6:] for line in lines if line.startswith("Mode: ")]
        return modes[0] if modes else None

    def counter(self, name):
        """One of mntr's."""
        return next(int(line.split()[1]) for line in self.word("mntr", 10) if name in line)

    def word(self, word, patience):
        """The lines of the answer to a four-letter word."""
        with socket.create_connection(("127.0.0.1", self.port), patience) as s:
            s.sendall(word.encode())
            answer = b""
            while chunk := s.recv(4096):
                answer += chunk
        return answer.decode(errors="replace").splitlines()

    def secured(self, authority, port):
        """The same server; the load comes by TLS to another port. What clients sign costs little,
        so that they are not what is measured."""
        own, client = authority.store("key-pem"), authority / "client.pem"
        client.write_text("".join(f.read_text() for f in authority.issue("bench", key="ec")))
        settings = ["serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory",
                    f"secureClientPort={port}", "secureClientPortAddress=127.0.0.1",
                    f"ssl.keyStore.location={own}", "ssl.keyStore.type=PEM",
                    f"ssl.trustStore.location={authority.pem}", "ssl.trustStore.type=PEM"]  # fmt: skip
        self.configure(settings)
        self.loaded_port, self.speech = port, ["--tls", f"{client},{authority.pem}"]
        return self

    @property
    def pid(self):
        return self.process.pid

    def rss_mb(self, field="VmRSS"):
        for line in Path(f"/proc/{self.pid}/status").read_text().splitlines():
            if line.startswith(f"{field}:"):
                return int(line.split()[1]) / 1024
        raise RuntimeError(f"no {field} of process {self.pid}")

    def signal(self, number):
        """Sends a signal that ends the process, and waits for the end."""
        if self.process and self.process.poll() is None:
            self.process.send_signal(number)
            try:
                self.process.wait(30)
            except subprocess.TimeoutExpired:
                self.process.kill()
                self.process.wait()

    def stop(self):
        self.signal(signal.SIGTERM)


def new_server(kind: str, directory: Path) -> Server:
    port = free_ports(1)[0]
    return Server(kind, directory / str(port), port)


@contextlib.contextmanager
def running(servers: list[Server]) -> Iterator[list[Server]]:
    """Yields the servers with the leader last, so that a single client always uses a follower."""
    with contextlib.ExitStack() as stack:
        for server in servers:
            stack.callback(server.stop)
            server.start(wait=False)
        for server in servers:
            server.wait()
        yield sorted(servers, key=lambda server: "Mode: leader" in server.word("srvr", 10))


class Ensemble:
    def __init__(self, kind, directory, lines=()):
        count = 3
        ports = free_ports(3 * count)
        members = [f"server.{i + 1}=127.0.0.1:{ports[count + i]}:{ports[2 * count + i]}:participant"
                   for i in range(count)]  # fmt: skip
        self.servers = [Server(kind, Path(directory) / str(i + 1), ports[i], [*members, *lines], i + 1)
                        for i in range(count)]  # fmt: skip

    def start(self):
        for server in self.servers:
            server.start(wait=False)
        self.wait()

    def wait(self):
        for server in self.servers:
            server.wait()

    def leader(self):
        def found():
            return [s for s in self.servers if s.mode() == "leader"]

        return wait_for("a leader", found)[0]

    def followers(self):
        leader = self.leader()
        return [s for s in self.servers if s is not leader]

    def leader_last(self) -> list[Server]:
        """Clients are spread in this order, so a single one always uses a follower."""
        return [*self.followers(), self.leader()]

    def stop(self):
        for server in self.servers:
            server.stop()
