"""Clients that send one small request at a time, and report how long they had to wait."""

import contextlib
import multiprocessing
import socket
import sys
import time
from collections import deque
from collections.abc import Iterator
from multiprocessing.connection import Connection as Pipe

import wire
from servers import Server

PAUSE = 0.005
REQUESTS = [
    (wire.SET_DATA, wire.string("/") + wire.buffer(b"x") + wire.i32(-1)),
    (wire.GET_DATA, wire.string("/") + wire.flag(False)),
]


def connect(server: Server, session_ms: int = 40_000) -> wire.Connection:
    client = wire.Connection(f"127.0.0.1:{server.port}", "client", deque(maxlen=0))
    client.socket.settimeout(300)
    client.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if not client.connect(session_ms):
        raise ConnectionError(f"the server on port {server.port} is not serving")
    return client


def repeat(server: Server, parent: Pipe) -> None:
    """Runs in a process of its own, so that it never waits for the interpreter's lock."""
    client, longest = connect(server), 0.0
    parent.send("connected")
    while not parent.poll(PAUSE):
        for request in REQUESTS:
            began = time.monotonic()
            if client.call(*request) != 0:
                raise ConnectionError(f"a light client of port {server.port} has failed")
            longest = max(longest, time.monotonic() - began)
    client.end()
    parent.send(longest)


@contextlib.contextmanager
def timed(figures: dict[str, float], name: str, servers: list[Server]) -> Iterator[None]:
    """Records the duration of the block, and the longest wait of a client on each server."""
    pipes = []
    for server in servers:
        ours, theirs = multiprocessing.Pipe()
        multiprocessing.Process(target=repeat, args=(server, theirs), daemon=True).start()
        theirs.close()
        ours.recv()
        pipes.append(ours)
    began = time.monotonic()
    yield
    figures[f"{name}, s"] = time.monotonic() - began
    # What was freed is returned to the operating system afterwards.
    time.sleep(1)
    for pipe in pipes:
        pipe.send("stop")
    figures[f"{name}: longest wait, ms"] = 1000 * max(pipe.recv() for pipe in pipes)
    print(
        servers[0].kind, name, *(f"{figures[key]:.2f}" for key in [*figures][-2:]), file=sys.stderr
    )
