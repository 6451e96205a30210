"""Helpers for the tests of `ironkeeper backup` and `ironkeeper restore`."""

import contextlib
import json
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Self

from kazoo.client import KazooClient

from harness import operator_commands, zk
from harness.operator_commands import PASSWORD, USER, Cluster

FLAGS = ["-Dzookeeper.extendedTypesEnabled=true", "-Dzookeeper.preAllocSize=64"]


@contextlib.contextmanager
def superuser(cluster: Cluster, *servers: zk.Server) -> Iterator[KazooClient]:
    client = cluster.client(*servers, auth_data=[("digest", f"{USER}:{PASSWORD}")])
    try:
        yield client
    finally:
        client.stop()
        client.close()


def fill(client: KazooClient, parent: str, count: int, size: int = 10) -> None:
    """Creates `parent` with `count` children."""
    client.create(parent, parent.encode(), makepath=True)
    for first in range(0, count, 200):
        transaction = client.transaction()
        for n in range(first, min(first + 200, count)):
            name = "é世" if n == 4 else f"n{n}"
            transaction.create(f"{parent}/{name}", str(n).encode().ljust(size))
        assert all(isinstance(result, str) for result in transaction.commit())


def contents(client: KazooClient, top: str = "/") -> dict[str, tuple]:
    """The data and ACL of each znode that is neither ephemeral nor under /zookeeper."""
    client.sync("/")
    found, paths = {}, [top]
    while paths:
        path = paths.pop()
        data, stat = client.get(path)
        if path != "/zookeeper" and not stat.ephemeralOwner:
            found[path] = (data, client.get_acls(path)[0])
            children = client.get_children(path) if stat.numChildren else []
            paths += [f"{path.rstrip('/')}/{child}" for child in children]
    return found


def top_level(client: KazooClient) -> set[str]:
    """The paths of the root's children, which is where ensembles.Loads writes."""
    client.sync("/")
    return {f"/{child}" for child in client.get_children("/")}


def standalone(lab: zk.Lab, kind: str = zk.OURS, **config: object) -> Cluster:
    return Cluster(lab, [kind], config=config, flags=FLAGS)


def files(directory: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def size_of(backup: Path) -> int:
    """The bytes of the files that a backup's manifest lists."""
    lines = (backup / "backup.manifest").read_text().splitlines()
    return sum(int(line.split()[2]) for line in lines if line.startswith("file "))


def moment() -> str:
    """A --to-time that is later than all writes so far, and earlier than all that follow."""
    now = time.time_ns() // 10**6
    zk.wait_for("the next millisecond", lambda: time.time_ns() // 10**6 > now, every=0.001)
    return f"@{now // 1000}.{now % 1000:03}"


def restore(server: zk.Server, source: Path, *options: object, code: int = 0) -> Any:
    """A whole restore on one server. Returns its JSON, with its standard error as `warnings`."""
    arguments = ["restore", source, "--config", server.config_file(), "--json", *options]
    done = operator_commands.run(*arguments, code=code)
    return json.loads(done.stdout) | {"warnings": done.stderr}


def served(cluster: Cluster, *servers: zk.Server, view: Callable = contents) -> Any:
    with superuser(cluster, *servers) as client:
        return view(client)


def restored(lab: zk.Lab, source: Path, *options: object, view: Callable = contents) -> Any:
    """The tree of a new standalone server that is restored from `source`."""
    target = standalone(lab)
    restore(target[1], source, *options)
    tree = served(target.start(), view=view)
    target[1].kill()
    return tree


def saved_zxid(backup: Path) -> int:
    """The last zxid in a backup's manifest; -1 if it has none yet."""
    manifest = backup / "backup.manifest"
    lines = manifest.read_text().splitlines() if manifest.exists() else []
    generations = [line.split() for line in lines if line.startswith("generation ")]
    return int(generations[-1][5], 16) if generations else -1


class Follower:
    """Runs `ironkeeper backup --follow` inside a `with` block."""

    def __init__(self, backup: Path, *options: object) -> None:
        self.backup, self.log = backup, backup.with_suffix(".log")
        command = [zk.binary(), "backup", backup, "--follow", *options]
        self.command = zk.with_death_signal(list(map(str, command)))

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()
        print(self.output())

    def start(self) -> None:
        with self.log.open("a") as log:
            self.process = subprocess.Popen(
                self.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def stop(self) -> None:
        self.process.terminate()
        assert self.process.wait(30) == 0

    def output(self) -> str:
        return self.log.read_text()

    def wait_printed(self, text: str) -> None:
        zk.wait_for(text, lambda: text in self.output(), 60)

    def wait_saved(self, zxid: int) -> None:
        zk.wait_for(f"zxid {zxid:#x} in the backup", lambda: saved_zxid(self.backup) >= zxid, 60)


class StallingProxy:
    """Forwards to a loopback port, and stalls each direction of a connection after `limit` bytes.
    A command that goes through it can be killed at a known point."""

    def __init__(self, port: int, limit: int, at: tuple[str, int] = ("127.0.0.1", 0)) -> None:
        self.port, self.limit, self.stalled = port, limit, threading.Event()
        self.listener = socket.create_server(at)
        self.address = f"{at[0]}:{self.listener.getsockname()[1]}"
        self.sockets = [self.listener]
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                pair = [self.listener.accept()[0]]
                try:
                    pair.append(socket.create_connection(("127.0.0.1", self.port)))
                except ConnectionError:
                    pair[0].close()
                    continue
                self.sockets += pair
                for ends in (pair, pair[::-1]):
                    threading.Thread(target=self._forward, args=ends, daemon=True).start()

    def _forward(self, source: socket.socket, target: socket.socket) -> None:
        left = self.limit
        with contextlib.suppress(OSError):
            while left and (chunk := source.recv(min(left, 65536))):
                target.sendall(chunk)
                left -= len(chunk)
            if left:
                target.shutdown(socket.SHUT_WR)
            else:
                self.stalled.set()

    def close(self) -> None:
        for each in self.sockets:
            with contextlib.suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)
            each.close()


@contextlib.contextmanager
def stalled(cluster: Cluster, option: str, limit: int, *arguments: object) -> Iterator[None]:
    """Runs a command until its connection for --admin or --server stalls, and kills it on exit."""
    port = cluster[1].config["admin.serverPort"] if option == "--admin" else cluster[1].port
    with contextlib.closing(StallingProxy(port, limit)) as proxy:
        options = cluster.options(via=cluster[1])
        options[options.index(option) + 1] = proxy.address
        with operator_commands.start(*arguments, *options, "--timeout", 600) as process:
            try:
                zk.wait_for(
                    "a stall", lambda: proxy.stalled.is_set() or process.poll() is not None, 60
                )
                assert process.poll() is None, process.communicate()
                yield
                assert process.poll() is None, process.communicate()
            finally:
                process.kill()
