"""The scenario of `tests/bench/run --slow-disk`: writes on disks whose sync takes 2 ms, like many
network volumes. The data is on tmpfs, and a preloaded library sleeps instead of syncing."""

import contextlib
import random
import select
import subprocess
import tempfile
import time
from collections import deque
from collections.abc import Iterator
from pathlib import Path
from statistics import quantiles

from loads import Load
from raw_client import Client, close_sessions, set_data
from servers import BINARY, REPO, Ensemble, Server, new_server

SYNC_MICROSECONDS = 2_000
LOADS = {
    "1 waiting client writes": Load("set", 1, 1),
    **{f"{count} waiting clients write": Load("set", count, 1) for count in (2, 4, 8, 16, 32, 200)},
    "16 pipelining clients write": Load("set", 16, 16),
}
# Writes per second of the clients that arrive independently.
ARRIVAL_RATES = [300, 2_000]
INDEPENDENT_CLIENTS = 200


@contextlib.contextmanager
def servers_of(kind: str, count: int, directory: Path, before: str) -> Iterator[list[Server]]:
    """Runs that many servers on slow disks. The leader comes last."""
    library = directory / f"{kind}.so"
    source = REPO / "tests/support/slow_sync.c"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source], check=True)
    program = "java" if kind == "java" else "ours"
    with tempfile.TemporaryDirectory(dir="/dev/shm") as data, contextlib.ExitStack() as stack:
        group = Ensemble(program, data).servers if count > 1 else [new_server(program, Path(data))]
        for server in group:
            server.binary = before if kind == "before" else BINARY
            server.environment["LD_PRELOAD"] = str(library)
            server.environment["SYNC_MICROSECONDS"] = str(SYNC_MICROSECONDS)
            stack.callback(server.stop)
            server.start(wait=False)
        for server in group:
            server.wait()
        yield sorted(group, key=lambda server: server.mode() == "leader")


def independent_writes(
    figures: dict[str, float], servers: list[Server], rate: int, seconds: float
) -> None:
    """Writes arrive at random times, each from the client that has been idle longest."""
    clients = [Client(servers[n % len(servers)]).connected() for n in range(INDEPENDENT_CLIENTS)]
    idle, chance, request = deque(clients), random.Random(0), set_data("/", bytes(100))
    waiting: dict[int, tuple[Client, float]] = {}
    latencies = []
    due = time.monotonic()
    end = due + seconds
    while due < end or waiting:
        may_send = due < end and idle
        timeout = max(due - time.monotonic(), 0) if may_send else None
        for descriptor in select.select(list(waiting), [], [], timeout)[0]:
            client, sent = waiting.pop(descriptor)
            client.receive()
            latencies.append(1000 * (time.monotonic() - sent))
            idle.append(client)
        if may_send and time.monotonic() >= due:
            client = idle.popleft()
            waiting[client.socket.fileno()] = client, time.monotonic()
            client.send(request)
            due += chance.expovariate(rate)
    close_sessions(clients)
    percentiles = quantiles(latencies, n=100)
    for percent in (50, 99):
        figures[f"{rate:,} independent writes/s: p{percent}, ms"] = percentiles[percent - 1]
