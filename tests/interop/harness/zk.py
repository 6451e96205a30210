"""Servers for the tests: Apache's Java server or ours, alone or in ensembles.

A test names the kind of server ("java-3.9.5", "java-3.8.0", "ours") and gets the same object for
each. Every server has its own directory and ports, and dies with the test process whatever happens.
Nothing here sleeps in order to wait: `wait_for` polls a condition until a deadline.
"""

import ctypes
import fcntl
import functools
import http.client
import os
import random
import shlex
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from pathlib import Path

INTEROP = Path(__file__).resolve().parents[1]
REPO = INTEROP.parent.parent
PEERS = INTEROP / "peers"
JAVA = "java-3.9.5"
OLD_JAVA = "java-3.8.0"
OURS = "ours"
# An unpacked binary release of Apache ZooKeeper, which then runs wherever a test asks for 3.9.5.
APACHE_HOME = os.environ.get("IRONKEEPER_APACHE_HOME", "")
# JVMs that start at the same time can find their hsperfdata file locked, and warn on stdout.
JVM_OPTIONS = ["-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData"]

_PR_SET_PDEATHSIG = 1
_CLONE_NEWNET, _CLONE_NEWNS = 0x40000000, 0x00020000
_MS_PRIVATE_TREE = 0x44000
_TCP_LISTEN = "0A"
_LIBC = ctypes.CDLL(None)
_taken_ports = set()


def binary():
    """Our server's executable."""
    return Path(os.environ.get("IRONKEEPER_BIN", REPO / "target/release/ironkeeper"))


def has_tls(program):
    return b"TLS" in subprocess.check_output([program, "version"])


@functools.cache
def cache():
    return Path(subprocess.check_output([PEERS, "cache"], text=True).strip())


@functools.cache
def installed_classpath(version: str) -> str:
    return subprocess.check_output([PEERS, "classpath", version], text=True).strip()


def apache_jars(pattern: str = "*") -> list[Path]:
    jars = sorted(Path(APACHE_HOME, "lib").resolve().glob(f"{pattern}.jar"))
    assert jars, f"IRONKEEPER_APACHE_HOME is not a binary release: it lacks lib/{pattern}.jar"
    return jars


def java_release() -> tuple[int, ...]:
    """The release that runs as `JAVA`."""
    if not APACHE_HOME:
        return (3, 9, 5)
    (jar,) = apache_jars("zookeeper-[0-9]*")
    return tuple(map(int, jar.stem.split("-")[1].split(".")))


@functools.cache
def classpath(version):
    if version != "3.9.5" or not APACHE_HOME:
        return installed_classpath(version)
    # The tests read the output of Java's tools, so they keep their own logging.
    logging = ("slf4j", "log4j", "logback")
    added = (*logging, "curator", "guava", "failureaccess")
    installed = sorted((cache() / "zookeeper-3.9.5").iterdir())
    jars = [jar for jar in apache_jars() if not jar.name.startswith(logging)]
    jars += [jar for jar in installed if jar.name.startswith(added)]
    return ":".join(map(str, [cache() / "conf.jar", *jars]))


def java(path=None):
    """A JVM that starts quickly; its class path is that of 3.9.5 if none is given."""
    path = path or classpath("3.9.5")
    # Another path makes the JVM complain about its archive.
    archive = [f"-XX:SharedArchiveFile={cache()}/zookeeper-3.9.5.jsa"]
    options = archive if path.startswith(installed_classpath("3.9.5")) else []
    return ["java", *options, *JVM_OPTIONS, "-Dfile.encoding=UTF-8", "-cp", path]


def wait_for(what, condition, deadline=30.0, every=0.02):
    """Returns the first true value of condition(); fails, saying what, after deadline seconds."""
    end = time.monotonic() + deadline
    while True:
        value = condition()
        if value:
            return value
        if time.monotonic() > end:
            raise AssertionError(f"Timed out after {deadline} s waiting for {what}")
        time.sleep(every)


def enter(namespace):
    """Puts this process (its calling thread) into a network namespace: a path in /proc."""
    with open(namespace) as file:
        if _LIBC.setns(file.fileno(), _CLONE_NEWNET) != 0:
            raise OSError(f"cannot enter {namespace}")


def unshare_mounts():
    """Gives this process a private mount namespace."""
    if _LIBC.unshare(_CLONE_NEWNS) or _LIBC.mount(b"none", b"/", None, _MS_PRIVATE_TREE, None):
        raise OSError("cannot create a private mount namespace")


def free_port(count=1):
    """The first of `count` consecutive TCP ports nobody listens on, outside the range that the
    kernel gives to clients."""
    # A claim lasts as long as the process, so single ports would leave no block in their range.
    candidates = range(21000, 31000) if count == 1 else range(12000, 20000, count)
    for first in (random.choice(candidates) for _ in range(10 * len(candidates))):
        ports = range(first, first + count)
        if _taken_ports.isdisjoint(ports) and all(claim(port) for port in ports):
            _taken_ports.update(ports)
            return first
    raise AssertionError(f"no {count} consecutive ports are free")


def claim(port):
    """Whether no other run of the tests has it, whose server may be down for a moment: a lock on
    one byte of a common file, which ends with the process."""
    try:
        fcntl.lockf(_ports_of_all_runs(), fcntl.LOCK_EX | fcntl.LOCK_NB, 1, port)
    except BlockingIOError:
        return False
    return is_free(port)


@functools.cache
def _ports_of_all_runs():
    path = Path(tempfile.gettempdir()) / f"ironkeeper-test-ports-{os.getuid()}"
    return open(path, "ab")


def is_free(port):
    with socket.socket() as s:
        try:
            s.bind(("127.0.0.1", port))
        except OSError:
            return False
        return True


def is_listening(port):
    """Unlike is_free(), does not bind the port, which could make the server's own bind fail."""
    tables = Path("/proc/thread-self/net").glob("tcp*")
    rows = (line.split() for table in tables for line in table.read_text().splitlines())
    return any(row[1].endswith(f":{port:04X}") and row[3] == _TCP_LISTEN for row in rows)


def with_death_signal(command):
    """The kernel kills this command when the test's process ends. Do not use `preexec_fn`: a forked
    Python deadlocks if a thread of the C client was entering a callback."""
    return ["/usr/bin/setpriv", "--pdeathsig=KILL", "--", *command]


def die_with_parent():
    """Run in a child before exec: the kernel kills it when the test's process ends."""
    _LIBC.prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)


def with_http(config=None):
    """Lines of a configuration with the HTTP server on a port of its own."""
    own = {"admin.enableServer": "true", "admin.serverAddress": "127.0.0.1"}
    return own | {"admin.serverPort": free_port()} | (config or {})


class Server:
    """One server: its directory (kept over restarts), its configuration, its process."""

    def __init__(self, kind, directory, config=None, flags=(), port=None):
        """config: lines of zoo.cfg as a dict, over the defaults below; a value None takes the
        line out. flags: words like -Dzookeeper.extendedTypesEnabled=true."""
        self.kind = kind
        self.directory = Path(directory)
        self.data = self.directory / "data"
        self.data.mkdir(parents=True, exist_ok=True)
        self.port = port or free_port()
        self.flags = list(flags)
        self.config = {
            "tickTime": 2000,
            "dataDir": self.data,
            "clientPort": self.port,
            "clientPortAddress": "127.0.0.1",
            "maxClientCnxns": 0,
            "admin.enableServer": "false",
            "4lw.commands.whitelist": "*",
        }
        self.config.update(config or {})
        self.host, self.namespace = "127.0.0.1", None
        # Words of a command that becomes the one behind them.
        self.launcher = []
        # Another build of IronKeeper to run instead of binary().
        self.program = None
        # What the process finds in place of files such as /etc/resolv.conf.
        self.covers = {}
        # A server rewrites its own file when the ensemble is reconfigured.
        self.keeps_config = False
        self.process = None
        self.log = self.directory / "server.log"

    @property
    def address(self):
        return f"{self.host}:{self.port}"

    @property
    def version_2(self):
        """Where the log and snapshot files are."""
        return self.data / "version-2"

    def config_file(self):
        path = self.directory / "zoo.cfg"
        if self.keeps_config and path.exists():
            return path
        lines = [f"{k}={v}\n" for k, v in self.config.items() if v is not None]
        path.write_text("".join(lines))
        return path

    def command(self):
        if self.kind == OURS:
            return [str(self.program or binary()), "server", str(self.config_file())]
        return [
            *java(classpath(self.kind.removeprefix("java-"))), "-Xmx512m", *self.flags,
            "org.apache.zookeeper.server.quorum.QuorumPeerMain", str(self.config_file()),
        ]  # fmt: skip

    def start(self, wait=True):
        environment = dict(os.environ)
        if self.kind == OURS:
            environment["SERVER_JVMFLAGS"] = " ".join(self.flags)
        command = [*self.in_namespaces(), *self.launcher, *self.command()]
        self.spawn(with_death_signal(command), environment)
        if wait:
            self.wait_serving()
        return self

    def spawn(self, command, environment):
        assert not self.alive, f"server on {self.address} is already running"
        with open(self.log, "ab") as log:
            log.write(f"--- {self.kind} starts\n".encode())
            log.flush()
            self.process = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                cwd=self.directory,
                env=environment,
            )

    def in_namespaces(self):
        """A command that executes its arguments on this server's network, with its `covers`."""
        command = ["nsenter", f"--net={self.namespace}"] if self.namespace else []
        if self.covers:
            mounts = (["mount", "--bind", str(file), path] for path, file in self.covers.items())
            script = "; ".join([*map(shlex.join, mounts), 'exec "$@"'])
            command += ["unshare", "--mount", "sh", "-ec", script, "sh"]
        return command

    @property
    def alive(self):
        return self.process is not None and self.process.poll() is None

    def wait_serving(self, deadline=40.0, every=0.02):
        def serving():
            assert self.alive, f"server ended with {self.process.poll()}:\n{self.tail()}"
            return self.mode() is not None

        wait_for(f"{self.kind} on {self.address} to serve", serving, deadline, every)

    def mode(self, timeout=5.0):
        """standalone, leader, follower, observer, read-only; None while it does not serve."""
        for line in self.word("srvr", timeout).splitlines():
            if line.startswith("Mode: "):
                return line.removeprefix("Mode: ")
        return None

    def word(self, four_letters, timeout=5.0):
        """The answer to a four-letter word; empty when there is no server."""
        try:
            with socket.create_connection((self.host, self.port), timeout) as s:
                s.sendall(four_letters.encode())
                answer = b""
                while chunk := s.recv(65536):
                    answer += chunk
                return answer.decode()
        except OSError:
            return ""

    def http(self, path, method="GET", headers=None, body=None, port=None):
        """Status, headers and text of the answer to a command; None while nobody listens."""
        port = port or int(self.config["admin.serverPort"])
        connection = http.client.HTTPConnection(self.host, port, timeout=30)
        try:
            connection.request(method, path, body, headers or {})
            answer = connection.getresponse()
            return answer.status, answer.headers, answer.read()
        except ConnectionRefusedError:
            return None
        finally:
            connection.close()

    def mntr(self):
        """The answer to mntr as a dict, the prefix zk_ taken off."""
        lines = [line.split("\t", 1) for line in self.word("mntr").splitlines()]
        return {pair[0].removeprefix("zk_"): pair[1] for pair in lines if len(pair) == 2}

    def kill(self):
        """kill -9."""
        self.process.kill()
        self.process.wait()

    def stop(self, deadline=20):
        """SIGTERM and wait; a server that does not end in time is killed and the test fails."""
        if not self.alive:
            return
        self.process.terminate()
        try:
            self.process.wait(deadline)
        except subprocess.TimeoutExpired:
            self.kill()
            raise AssertionError(f"{self.kind} did not end on SIGTERM:\n{self.tail()}") from None

    def pause(self):
        """Returns when every thread stands still: one that ran on could still log something."""
        self.process.send_signal(signal.SIGSTOP)
        tasks = Path(f"/proc/{self.process.pid}/task")

        def stopped():
            stats = [(task / "stat").read_text() for task in tasks.iterdir()]
            return all(stat.rsplit(")", 1)[1].split()[0] in "tT" for stat in stats)

        wait_for("the process to stand still", stopped, 10)

    def resume(self):
        self.process.send_signal(signal.SIGCONT)

    def become(self, kind):
        """The next start is another implementation on the same directory and configuration."""
        self.kind = kind
        return self

    def wait_logged(self, text):
        wait_for(f"{text!r} in the log", lambda: text in self.log.read_text(errors="replace"))

    def tail(self, lines=30):
        if not self.log.exists():
            return ""
        return "\n".join(self.log.read_text(errors="replace").splitlines()[-lines:])


def start(*servers, wait=True, deadline=90.0):
    """Starts the servers together, and waits until all of them serve."""
    for server in servers:
        server.start(wait=False)
    if wait:
        for server in servers:
            server.wait_serving(deadline)


def launch(*servers):
    """Starts the servers together and waits until each responds or exits. They may not serve."""
    start(*servers, wait=False)
    for server in servers:
        responds = lambda s=server: s.word("ruok") == "imok" or not s.alive
        wait_for("a server to respond or exit", responds, 90)


def kill(*servers):
    for server in servers:
        if server.alive:
            server.kill()


def wait_leader_among(servers, deadline=40.0):
    def find():
        return next((s for s in servers if s.alive and s.mode() == "leader"), None)

    return wait_for("a leader", find, deadline)


class Ensemble:
    """Servers 1..N that know each other; `kinds` has one kind for each."""

    server_class = Server

    def __init__(
        self,
        lab,
        kinds,
        config=None,
        flags=(),
        observers=(),
        *,
        network=None,
        apart=False,
        same_ports=False,
        program=None,
        keeps_config=False,
    ):
        """network: a network.Network with a host for each server, instead of 127.0.0.1.
        apart: each server has a loopback address of its own.
        same_ports: like `apart`, but as on real hosts, all use the same ports, and the server lines
        have no role or client port. Each directory is named after its address.
        program, keeps_config: those of each Server."""
        self.servers, lines = [], {"initLimit": 10, "syncLimit": 5}
        directory, ports = lab.directory / f"ensemble-{len(lab.servers)}", None
        hosts = network.servers if network else [None] * len(kinds)
        for number, (kind, host) in enumerate(zip(kinds, hosts), 1):
            if not (same_ports and ports):
                ports = [free_port() for _ in range(3)]
            client, quorum, election = ports
            ip = host.ip if host else f"127.0.0.{number if apart or same_ports else 1}"
            line = f"{ip}:{quorum}:{election}"
            if same_ports:
                path, own = lab.directory / ip, {"clientPortAddress": ip}
            else:
                line += f":{'observer' if number in observers else 'participant'};{ip}:{client}"
                # The client port is in the server line; both places would be one too many.
                path, own = directory / str(number), {"clientPort": None, "clientPortAddress": None}
            server = self.server_class(kind, path, own, flags, client)
            lines[f"server.{number}"] = line
            server.host, server.namespace = ip, host and host.namespace
            server.program, server.keeps_config = program, keeps_config
            (server.data / "myid").write_text(f"{number}\n")
            self.servers.append(server)
        for number, server in enumerate(self.servers, 1):
            server.config |= lines | (config or {})
            if number in observers:
                server.config["peerType"] = "observer"
        lab.servers += self.servers

    def __getitem__(self, number):
        """Server by its id, 1..N."""
        return self.servers[number - 1]

    def __iter__(self):
        return iter(self.servers)

    @property
    def addresses(self):
        return ",".join(s.address for s in self.servers)

    def start(self, wait=True):
        start(*self.servers, wait=wait, deadline=40.0)
        return self

    def start_stopped(self):
        """Starts the servers that do not run, and does not wait for them."""
        start(*(server for server in self.servers if not server.alive), wait=False)

    def start_led_by_last(self, count=None):
        """The first start, such that the highest id leads: the smallest majority with it starts
        first. count: only so many servers start."""
        servers = self.servers[:count]
        voters = [s for s in servers if s.config.get("peerType") != "observer"]
        first = voters[-1 - len(voters) // 2 :]
        start(*first, wait=False)
        wait_for("the last server to lead", lambda: voters[-1].mode() == "leader", 40)
        start(*(server for server in servers if server not in first), wait=False)
        for server in servers:
            server.wait_serving()
        return self

    def wait_serving(self):
        for server in self.servers:
            server.wait_serving()

    def leader(self, deadline=30.0):
        return wait_leader_among(self.servers, deadline)

    def leader_id(self):
        return self.servers.index(self.leader()) + 1

    def stop(self):
        for server in self.servers:
            server.stop()

    def kill(self):
        kill(*self.servers)


class Lab:
    """Makes servers in a directory of its own, by default a temporary one, and leaves nothing behind."""

    def __init__(self, directory=None):
        self.directory = directory or Path(tempfile.mkdtemp(prefix="ironkeeper-"))
        self.servers = []

    def server(self, kind, config=None, flags=()):
        directory = self.directory / f"server-{len(self.servers)}"
        server = Server(kind, directory, config, flags)
        self.servers.append(server)
        return server

    def ensemble(self, kinds, config=None, flags=(), observers=(), **options):
        return Ensemble(self, kinds, config, flags, observers, **options)

    def close(self, failed=False):
        kill(*self.servers)
        for server in self.servers:
            if failed:
                print(f"--- log of {server.kind} on {server.address}:\n{server.tail()}")
        shutil.rmtree(self.directory, ignore_errors=True)

    def __enter__(self):
        return self

    def __exit__(self, kind, value, trace):
        self.close(failed=kind is not None)
