"""Clients that send one small request at a time, and report how long they had to wait."""

import contextlib
import itertools
import multiprocessing
import os
import socket
import sys
import time
from collections import deque
from collections.abc import Callable, Iterator
from multiprocessing.connection import Connection as Pipe

import wire
from servers import Server

# In seconds.
PAUSE = 0.005
SLOW = 0.001
DISK_STALL = 0.02
REQUESTS = [
    (wire.SET_DATA, wire.string("/") + wire.buffer(b"x") + wire.i32(-1)),
    (wire.GET_DATA, wire.string("/") + wire.flag(False)),
]

Interval = tuple[float, float]


def connect(server: Server) -> wire.Connection:
    client = wire.Connection(f"127.0.0.1:{server.port}", "client", deque(maxlen=0))
    client.socket.settimeout(300)
    client.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if not client.connect(40_000):
        raise ConnectionError(f"the server on port {server.port} is not serving")
    return client


def repeat(action: Callable[[], None], parent: Pipe) -> None:
    """Reports when each slow action began and ended."""
    slow = []
    parent.send("ready")
    while not parent.poll(PAUSE):
        began = time.monotonic()
        action()
        if (ended := time.monotonic()) > began + SLOW:
            slow.append((began, ended))
    parent.send(slow)


def send_requests(server: Server, parent: Pipe) -> None:
    client, requests = connect(server), itertools.cycle(REQUESTS)

    def call() -> None:
        if client.call(*next(requests)) != 0:
            raise ConnectionError(f"a light client of port {server.port} has failed")

    repeat(call, parent)
    client.end()


def sync_a_file(server: Server, parent: Pipe) -> None:
    """The floor: no write can be acknowledged while the disk stalls."""
    file = os.open(server.directory / "floor", os.O_CREAT | os.O_WRONLY)

    def write() -> None:
        os.pwrite(file, b"x", 0)
        os.fdatasync(file)

    repeat(write, parent)


def start(target: Callable[[Server, Pipe], None], server: Server) -> Pipe:
    """In a process of its own, it never waits for the interpreter's lock."""
    ours, theirs = multiprocessing.Pipe()
    multiprocessing.Process(target=target, args=(server, theirs), daemon=True).start()
    theirs.close()
    ours.recv()
    return ours


def stop(pipe: Pipe) -> list[Interval]:
    pipe.send("stop")
    return pipe.recv()


def longest_ms(waits: list[Interval], stalls: list[Interval]) -> float:
    """Of the waits, without their parts during the stalls."""

    def length(began: float, ended: float) -> float:
        return ended - began - sum(max(0, min(ended, b) - max(began, a)) for a, b in stalls)

    return 1000 * max(itertools.starmap(length, waits), default=SLOW)


@contextlib.contextmanager
def timed(figures: dict[str, float], name: str, servers: list[Server]) -> Iterator[None]:
    """Records the duration of the block, and the longest wait of a client on each server."""
    clients = [start(send_requests, server) for server in servers]
    floor = start(sync_a_file, servers[0])
    began = time.monotonic()
    yield
    own = {f"{name}, s": time.monotonic() - began}
    # What was freed is returned to the operating system afterwards.
    time.sleep(1)
    waits = [wait for client in clients for wait in stop(client)]
    stalls = [(began, ended) for began, ended in stop(floor) if ended > began + DISK_STALL]
    own[f"{name}: longest wait, ms"] = longest_ms(waits, [])
    own[f"{name}: without disk stalls, ms"] = longest_ms(waits, stalls)
    print(servers[0].kind, name, *(f"{value:.2f}" for value in own.values()), file=sys.stderr)
    figures.update(own)
