"""The time from the first command of the runbook "A site is lost" until three empty servers serve.

    python tests/bench/restore.py [--znodes ZNODES] [--history FACTOR]

It needs root, and the Python of `tests/interop/peers install`. IRONKEEPER_BIN names the program.
All servers share this host, and a local copy stands in for scp. The backup is read from the disk.
"""

import argparse
import os
import shutil
import sys
import time
from pathlib import Path

from kazoo.client import KazooClient

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "interop"))

from harness import operator_commands, zk
from harness.backups import Follower, fill, moment, restore, size_of, standalone, superuser
from harness.operator_commands import Cluster

CHILDREN = 1000
VALUE_BYTES = 100
CONFIG: dict[str, object] = {"audit.enable": "false"}


def overwrite(client: KazooClient, parent: int) -> int:
    """Sets all children of one parent, and returns the zxid."""
    transaction = client.transaction()
    for child in client.get_children(f"/data/{parent}"):
        transaction.set_data(f"/data/{parent}/{child}", bytes(VALUE_BYTES))
    return transaction.commit()[0].mzxid


def make_backup(lab: zk.Lab, backup: Path, parents: int, factor: int) -> list[str]:
    """Returns the time after each write. Write N has changed the parent N modulo `parents`."""
    source = standalone(lab, zk.OURS, **CONFIG).start()
    times: list[str] = []
    with superuser(source) as client:
        for parent in range(parents):
            fill(client, f"/data/{parent}", CHILDREN, VALUE_BYTES)
        with Follower(backup, *source.options()) as follower:
            follower.wait_printed("Following")
            wanted = factor * size_of(backup)
            while size_of(backup) < wanted:
                zxid = overwrite(client, len(times) % parents)
                times.append(moment())
            follower.wait_saved(zxid)
            follower.stop()
    source[1].kill()
    shutil.rmtree(source[1].version_2)
    return times


def evict_from_page_cache(backup: Path) -> None:
    for path in backup.glob("*/*/*"):
        with path.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def drill(cluster: Cluster, backup: Path, *point: str) -> str:
    """Works on one host at a time, as an operator does. Returns the cells of a row."""
    output = backup.with_name("point")
    evict_from_page_cache(backup)
    started = time.monotonic()
    operator_commands.run("restore", backup, *point, "--output", output)
    saved = time.monotonic()
    for server in cluster.servers:
        restore(server, shutil.copytree(output, server.directory / "point"))
    restored = time.monotonic()
    zk.start(*cluster)
    with superuser(cluster) as client:
        client.create("/restored")
    ended = time.monotonic()
    seconds = [saved - started, restored - saved, ended - restored, ended - started]
    return " | ".join([f"{size_of(output) / 1e6:,.0f}", *(f"{it:.1f}" for it in seconds)])


def writes_in(cluster: Cluster, server: zk.Server, parents: int) -> int:
    with superuser(cluster, server) as client:
        return sum(client.exists(f"/data/{parent}/n0").version for parent in range(parents))


def measure(lab: zk.Lab, parents: int, factor: int) -> None:
    backup = lab.directory / "backup"
    times = make_backup(lab, backup, parents, factor)
    generations = len(list(backup.glob("generation-*")))
    print(f"The backup has {size_of(backup) / 1e6:,.0f} MB in {generations} generations")
    print("| point | MB for each host | `--output`, s | three restores, s | start, s | total, s |")
    print("|---|---:|---:|---:|---:|---:|")
    half = len(times) // 2
    for name, point, writes in [
        ("the latest", [], len(times)),
        ("a time halfway", ["--to-time", times[half - 1]], half),
    ]:
        cluster = Cluster(lab, config=CONFIG)
        print(f"| {name} | {drill(cluster, backup, *point)} |", flush=True)
        assert [writes_in(cluster, server, parents) for server in cluster.servers] == [writes] * 3
        for server in cluster.servers:
            server.kill()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--znodes", type=int, default=1_000_000)
    parser.add_argument("--history", type=int, default=10, help="the backup's size, in snapshots")
    options = parser.parse_args()
    with zk.Lab() as lab:
        measure(lab, options.znodes // CHILDREN, options.history)


if __name__ == "__main__":
    main()
