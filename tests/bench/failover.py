"""The scenario of `tests/bench/run --failover --etcd`: what the clients of two followers see when
their leader fails. Each measurement has a new network and a new ensemble, because IronKeeper
lengthens its timeout after repeated failures."""

import contextlib
import http.client
import json
import shutil
import sys
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise
from pathlib import Path
from statistics import mean

# Importing the harness puts `wire` on the path.
from harness import zk
from harness.network import Network
from matrix.cluster import Cluster, sample_timing
from plan import Plan
from results import Figures, Rounds, Tables, comparison

# isort: split
import wire

# Seconds between two writes of a client, and between two attempts to connect.
PAUSE = 0.002
# How long clients write before a failure, and after they have recovered from it, in seconds.
MARGIN = 0.3
# A client must outwait syncLimit, so that only servers close connections.
SESSION_TIMEOUT_MS = 30_000
# Java detects a failure in 400 ms with these. The other timeouts keep their default lengths.
TUNED = {"tickTime": 100, "syncLimit": 4, "initLimit": 200, "maxSessionTimeout": 40_000}
ETCD_CLIENT_PORT, ETCD_PEER_PORT = 2379, 2380
# etcd loses a write that it has forwarded to a failed leader, and reports that only after 7 s. With
# this deadline the client retries sooner, on the same connection.
ETCD_DEADLINE = {"Grpc-Timeout": "50m"}


class Etcd(zk.Server):
    """An etcd member with default timing."""

    def __init__(self, directory: Path, network: Network, number: int) -> None:
        super().__init__("etcd", directory / str(number), port=ETCD_CLIENT_PORT)
        self.host, self.namespace = network.servers[number].ip, network.servers[number].namespace
        self.peers = {host.ip: f"http://{host.ip}:{ETCD_PEER_PORT}" for host in network.servers}

    def command(self) -> list[str]:
        peer, client = self.peers[self.host], f"http://{self.address}"
        cluster = ",".join(f"{name}={url}" for name, url in self.peers.items())
        return ["etcd", "--name", self.host, "--data-dir", str(self.data),
                "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
                "--listen-client-urls", client, "--advertise-client-urls", client,
                "--initial-cluster", cluster]  # fmt: skip

    def mode(self, timeout: float = 5.0) -> str | None:
        answer = self.http("/v3/maintenance/status", "POST", body="{}", port=self.port)
        status = json.loads(answer[2]) if answer else {}
        if "leader" not in status:
            return None
        return "leader" if status["leader"] == status["header"]["member_id"] else "follower"


class EtcdClient:
    def __init__(self, server: zk.Server) -> None:
        self.connection = http.client.HTTPConnection(server.host, server.port, timeout=30)
        self.dropped = 0

    def write(self) -> bool:
        try:
            self.connection.request("POST", "/v3/kv/put", b'{"key": "aw=="}', ETCD_DEADLINE)
            response = self.connection.getresponse()
            response.read()
        except ConnectionError:
            self.dropped += 1
            self.connection.close()
            return False
        return response.status == 200


class ZooKeeperClient:
    """Resumes its session on the same server, without the backoff of a client library."""

    def __init__(self, server: zk.Server) -> None:
        self.address = server.address
        self.session = (0, bytes(16))
        self.connection: wire.Connection | None = None
        self.dropped = 0

    def connect(self) -> wire.Connection | None:
        connection = wire.Connection(self.address, "writer", deque(maxlen=0))
        if not connection.connect(SESSION_TIMEOUT_MS, *self.session):
            connection.socket.close()
            return None
        if not connection.session:
            raise RuntimeError(f"Session expired on {self.address}")
        self.session = (connection.session, connection.password)
        connection.socket.settimeout(SESSION_TIMEOUT_MS / 1000)
        return connection

    def write(self) -> bool:
        self.connection = self.connection or self.connect()
        if not self.connection:
            return False
        error = None
        with contextlib.suppress(ConnectionError):
            body = wire.string("/") + wire.buffer(b"") + wire.i32(-1)
            error = self.connection.call(wire.SET_DATA, body)
        if error is None:
            self.dropped += 1
            self.connection.socket.close()
            self.connection = None
        return error == 0


class Writer:
    """Writes continuously, one request at a time, and records when each was acknowledged."""

    def __init__(self, server: zk.Server) -> None:
        self.client = EtcdClient(server) if isinstance(server, Etcd) else ZooKeeperClient(server)
        self.acknowledged: list[float] = []

    def run(self, stop: threading.Event) -> None:
        while not stop.wait(PAUSE):
            if self.client.write():
                self.acknowledged.append(time.monotonic())

    def has_written_since(self, start: float) -> bool:
        """Ten writes, since the first ones may have been committed before `start`."""
        return len(self.acknowledged) >= 10 and self.acknowledged[-10] > start

    def longest_gap(self, start: float, end: float) -> float:
        times = [*self.acknowledged, end]
        return max(later - earlier for earlier, later in pairwise(times) if later > start)


def cut_off_leader(cluster: Cluster) -> None:
    link = next(host.link for host in cluster.network.servers if host.ip == cluster.leader.host)
    cluster.network.hub.run(f"ip link set {link} nomaster")


def drop_packets_to_leader(cluster: Cluster) -> None:
    host = next(host for host in cluster.network.servers if host.ip == cluster.leader.host)
    host.run("iptables -A INPUT -j DROP")


Failure = Callable[[Cluster], None]
FAILURES: dict[str, Failure] = {
    "frozen": lambda cluster: cluster.leader.pause(),
    "cut off": cut_off_leader,
    "able to send but not receive": drop_packets_to_leader,
    "killed": lambda cluster: cluster.leader.kill(),
    "stopped": lambda cluster: cluster.leader.stop(),
}


@contextlib.contextmanager
def new_cluster(kind: str) -> Iterator[Cluster]:
    with contextlib.closing(Network(3)) as network, zk.Lab() as lab:
        if kind == "etcd":
            lab.servers += [Etcd(lab.directory, network, number) for number in range(3)]
        else:
            timing = sample_timing() | (TUNED if kind == "tuned" else {})
            lab.ensemble([zk.OURS if kind == "ours" else zk.JAVA] * 3, timing, network=network)
        zk.start(*lab.servers, deadline=40)
        leader = zk.wait_leader_among(lab.servers, 30)
        cluster = Cluster(network, lab.servers, realm=None)
        cluster.assign_roles(leader)
        yield cluster


def outage(kind: str, failure: Failure) -> tuple[float, int]:
    """The longer write outage of the two clients in ms, and how many connections they lost."""
    stop = threading.Event()
    with new_cluster(kind) as cluster, ThreadPoolExecutor() as pool:
        writers = [Writer(server) for server in cluster.followers]
        tasks = [pool.submit(writer.run, stop) for writer in writers]

        def wait_for_writes() -> None:
            now = time.monotonic()
            zk.wait_for("writes", lambda: all(w.has_written_since(now) for w in writers), 60)
            time.sleep(MARGIN)

        try:
            wait_for_writes()
            start = time.monotonic()
            failure(cluster)
            wait_for_writes()
            end = time.monotonic()
        finally:
            stop.set()
            for task in tasks:
                task.result()
    longest = max(writer.longest_gap(start, end) for writer in writers)
    return 1000 * longest, sum(writer.client.dropped for writer in writers)


def cpu_ns(server: zk.Server) -> dict[str, int]:
    """The CPU time of each thread."""
    times = {}
    for task in Path(f"/proc/{server.process.pid}/task").iterdir():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            times[task.name] = int((task / "schedstat").read_text().split()[0])
    return times


def idle_cpu(kind: str, seconds: float) -> list[float]:
    """The percentage of a core that each server uses without clients, the leader first."""
    with new_cluster(kind) as cluster:
        servers = [cluster.leader, *cluster.followers]
        time.sleep(seconds / 5)
        start, before = time.monotonic_ns(), [cpu_ns(server) for server in servers]
        time.sleep(seconds)
        elapsed, after = time.monotonic_ns() - start, [cpu_ns(server) for server in servers]
    return [
        100 * sum(ns - earlier.get(thread, 0) for thread, ns in later.items()) / elapsed
        for earlier, later in zip(before, after, strict=True)
    ]


def fail_leader(figures: Figures, kind: str, name: str, dropped: dict[str, list[int]]) -> None:
    milliseconds, connections = outage(kind, FAILURES[name])
    print(f"{kind}: {milliseconds:.0f} ms, {connections} dropped", file=sys.stderr)
    figures[f"leader {name}: write outage, ms"] = milliseconds
    dropped[kind].append(connections)


def measure(plan: Plan) -> Rounds:
    if "etcd" in plan.kinds and not shutil.which("etcd"):
        sys.exit("etcd is not installed. Install Debian's etcd-server, or use --only java ours")
    rounds = plan.new_rounds()
    dropped: dict[str, list[int]] = {kind: [] for kind in plan.kinds}
    for name in FAILURES:
        rounds.each({kind: kind for kind in plan.kinds}, fail_leader, name, dropped)
    for kind, (figures, *_) in rounds.figures.items():
        figures["connections dropped on the followers, %"] = 100 * mean(dropped[kind]) / 2
        leader, *followers = idle_cpu(kind, 1 if plan.quick else 10)
        figures["idle leader: CPU, % of a core"] = leader
        figures["idle follower: CPU, % of a core"] = mean(followers)
    return rounds


def tables(rounds: Rounds) -> Tables:
    return {"leader-failures": comparison(rounds, rounds.names, with_ratios=False)}
