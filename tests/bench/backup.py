"""The lag and the cost of `ironkeeper backup --follow`, on three servers with TLS.

    python tests/bench/backup.py [--rate WRITES] [--seconds SECONDS] [--znodes ZNODES]

It needs root, and the Python of `tests/interop/peers install`. IRONKEEPER_BIN names the program.
The lag of a write is the time from its acknowledgement until a manifest lists its zxid.
"""

import argparse
import bisect
import contextlib
import os
import re
import socket
import struct
import sys
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from statistics import median

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "interop"))

# Importing the harness puts `wire` on the path.
from harness import operator_commands, zk
from harness.backups import Follower, fill, restore, saved_zxid, standalone, superuser
from harness.network import Network
from harness.operator_commands import Cluster

# isort: split
import wire

BATCH_SECONDS = 0.02
FAULT_SECONDS = 6


class Writer(threading.Thread):
    """Sets 100 bytes at a fixed rate, and changes to the next server after a failure."""

    def __init__(self, cluster: Cluster, rate: int) -> None:
        super().__init__(daemon=True)
        self.cluster, self.batch = cluster, round(rate * BATCH_SECONDS)
        # The time of each batch's last reply, and its zxid.
        self.acknowledged: list[tuple[float, int]] = []
        self.is_stopping = False

    def run(self) -> None:
        context = self.cluster.context()
        while not self.is_stopping:
            for server in self.cluster.servers:
                with (
                    contextlib.suppress(OSError, struct.error),
                    socket.create_connection((server.host, server.port), 0.5) as plain,
                    context.wrap_socket(plain, server_hostname="localhost") as stream,
                ):
                    self.write_to(stream)

    def write_to(self, stream: socket.socket) -> None:
        replies = stream.makefile("rb")

        def reply() -> bytes:
            return replies.read(struct.unpack(">i", replies.read(4))[0])

        hello = struct.pack(">iqiq", 0, 0, 10_000, 0) + wire.buffer(bytes(16)) + b"\0"
        stream.sendall(wire.buffer(hello))
        reply()
        body = wire.string("/load") + wire.buffer(bytes(100)) + wire.i32(-1)
        request = wire.buffer(struct.pack(">ii", 1, wire.SET_DATA) + body)
        due = time.monotonic()
        while not self.is_stopping:
            stream.sendall(request * self.batch)
            _, zxid, error = struct.unpack_from(">iqi", [reply() for _ in range(self.batch)][-1])
            if error:
                return
            self.acknowledged.append((time.monotonic(), zxid))
            due += BATCH_SECONDS
            time.sleep(max(0, due - time.monotonic()))


class Saved(threading.Thread):
    """Records when the manifest reaches each zxid."""

    def __init__(self, backup: Path) -> None:
        super().__init__(daemon=True)
        self.backup = backup
        self.steps = [(-1, 0.0)]

    def run(self) -> None:
        while True:
            zxid = saved_zxid(self.backup)
            if zxid > self.steps[-1][0]:
                self.steps.append((zxid, time.monotonic()))
            time.sleep(0.01)

    def lag(self, acknowledged: float, zxid: int) -> float:
        zk.wait_for("the backup", lambda: self.steps[-1][0] >= zxid, 60)
        return self.steps[bisect.bisect_left(self.steps, (zxid, 0.0))][1] - acknowledged


def cpu_seconds(*pids: int) -> float:
    stats = [Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split() for pid in pids]
    return sum(int(stat[11]) + int(stat[12]) for stat in stats) / os.sysconf("SC_CLK_TCK")


def memory_mb(pid: int) -> str:
    status = Path(f"/proc/{pid}/status").read_text()
    peak, now = (int(kb) >> 10 for kb in re.findall(r"Vm(?:HWM|RSS):\s+(\d+)", status))
    return f"{now} MB, at most {peak} MB"


def cpu_percent(seconds: float, *groups: list[int]) -> list[int]:
    """Of one core, for each group of processes, during the next seconds."""
    before = [cpu_seconds(*pids) for pids in groups]
    time.sleep(seconds)
    return [round(100 * (cpu_seconds(*p) - b) / seconds) for p, b in zip(groups, before)]


def faults(cluster: Cluster, network: Network, follower: Follower) -> dict[str, Callable]:
    """Each member fails in turn, so the one that the backup reads is among them."""

    def of_each(begin: Callable, end: Callable) -> Callable:
        def run() -> None:
            for number, server in enumerate(cluster.servers, 1):
                begin(number, server)
                time.sleep(FAULT_SECONDS)
                end(server)
                server.wait_serving()
                time.sleep(FAULT_SECONDS)

        return run

    def cut_off(number: int, _: zk.Server) -> None:
        for other in {1, 2, 3} - {number}:
            network.cut(number, other)

    def kill_backup() -> None:
        for _ in range(3):
            follower.kill()
            follower.start()
            time.sleep(FAULT_SECONDS)

    return {
        "each member killed": of_each(lambda _, it: it.kill(), lambda it: it.start()),
        "each member paused": of_each(lambda _, it: it.pause(), lambda it: it.resume()),
        "each member cut off from the others": of_each(cut_off, lambda _: network.heal()),
        "the backup killed and restarted": kill_backup,
    }


@contextlib.contextmanager
def row(name: str, writer: Writer, saved: Saved) -> Iterator[None]:
    first, started = len(writer.acknowledged), time.monotonic()
    yield
    batches, seconds = writer.acknowledged[first:], time.monotonic() - started
    lags = sorted(saved.lag(*batch) for batch in batches)
    rate = len(batches) * writer.batch / seconds
    print(f"| {name} | {rate:,.0f} | {median(lags):.2f} | {lags[-1]:.2f} |", flush=True)


def measure(lab: zk.Lab, network: Network, options: argparse.Namespace) -> None:
    operator_commands.HOSTS += "".join(f",IP:{host.ip}" for host in network.servers)
    config = {"autopurge.purgeInterval": 1, "audit.enable": "false"}
    cluster = Cluster(lab, tls=True, config=config, network=network)
    zk.start(*cluster)
    with superuser(cluster) as client:
        client.create("/load")
        for parent in range(options.znodes // 1000):
            fill(client, f"/data/{parent}", 1000, 100)
    backup = lab.directory / "backup"
    writer, saved = Writer(cluster, options.rate), Saved(backup)
    writer.start()
    members = [server.process.pid for server in cluster.servers]
    (alone,) = cpu_percent(30, members)
    with Follower(backup, *cluster.options()) as follower:
        saved.start()
        follower.wait_printed("Following")
        print("| failure | writes per second | median lag, s | longest lag, s |")
        print("|---|---:|---:|---:|")
        with row("none", writer, saved):
            followed, own = cpu_percent(options.seconds, members, [follower.process.pid])
        memory = memory_mb(follower.process.pid)
        size = sum(log.stat().st_size for log in backup.rglob("log.*"))
        first = min(int(path.suffix[1:], 16) for path in backup.rglob("snapshot.*"))
        per_write = size / (saved_zxid(backup) - first)
        for name, fault in faults(cluster, network, follower).items():
            with row(name, writer, saved):
                fault()
        writer.is_stopping = True
        writer.join()
        follower.wait_saved(writer.acknowledged[-1][1])
        follower.stop()
    print(f"CPU of all members: {alone}% of a core alone, {followed}% with the backup")
    print(f"The backup: {own}% of a core, {memory}, {per_write:.0f} bytes per write")
    started = time.monotonic()
    restore(standalone(lab)[1], backup, "--to-zxid", hex(writer.acknowledged[-1][1]))
    print(f"Restored the last write in {time.monotonic() - started:.1f} s")
    assert "gap in the backup" not in follower.output()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rate", type=int, default=5000, help="writes per second")
    parser.add_argument("--seconds", type=int, default=360, help="the time without a failure")
    parser.add_argument("--znodes", type=int, default=100_000)
    options = parser.parse_args()
    with contextlib.closing(Network(3)) as network, zk.Lab() as lab:
        measure(lab, network, options)


if __name__ == "__main__":
    main()
