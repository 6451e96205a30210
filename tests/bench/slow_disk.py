"""The scenario of `tests/bench/run --slow-disk`: writes on three servers, each with a real file
system on a modelled volume that takes 2 ms, like many network volumes."""

import contextlib
import random
import select
import time
from collections import deque
from collections.abc import Iterator
from statistics import quantiles

import volume
from load_generator import bench, warm_up
from loads import Load
from plan import Plan
from raw_client import Client, close_sessions, set_data
from results import Figures, Rounds, Tables, markdown
from servers import Server, running

LOADS = {
    "1 waiting client: ops/s": Load("set", 1, 1),
    **{
        f"{count} waiting clients: ops/s": Load("set", count, 1) for count in (2, 4, 8, 16, 32, 200)
    },
}
INDEPENDENT_CLIENTS, ARRIVALS_PER_SECOND = 200, 2_000
INDEPENDENT = f"{ARRIVALS_PER_SECOND:,} independent writes/s: p99, ms"


@contextlib.contextmanager
def on_volumes(plan: Plan, kind: str, file_system: str, model: str) -> Iterator[list[Server]]:
    directory = plan.directory / file_system / kind
    with contextlib.ExitStack() as stack:
        servers = plan.new_servers(kind, 3, directory)
        for server in servers:
            myid = (server.data / "myid").read_text()
            stack.enter_context(volume.mounted(server.data, file_system, model))
            (server.data / "myid").write_text(myid)
        assert all(server.data.is_mount() for server in servers)
        yield stack.enter_context(running(servers))


def waiting_writers(
    figures: Figures, servers: list[Server], file_system: str, name: str, seconds: float
) -> None:
    got = bench("mix", servers, *LOADS[name].options(seconds / 4, seconds / 20))
    figures[f"{file_system}, {name}"] = got["ops_per_s"]


def independent_writes(
    figures: Figures, servers: list[Server], file_system: str, seconds: float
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
            due += chance.expovariate(ARRIVALS_PER_SECOND)
    close_sessions(clients)
    figures[f"{file_system}, {INDEPENDENT}"] = quantiles(latencies, n=100)[-1]


def measure(plan: Plan, model: str) -> Rounds:
    rounds = plan.new_rounds()
    for file_system in plan.select(volume.MKFS):
        with contextlib.ExitStack() as stack:
            groups = {
                kind: stack.enter_context(on_volumes(plan, kind, file_system, model))
                for kind in plan.kinds
            }
            for group in groups.values():
                warm_up(plan, group, Load("set", 200, 1), plan.window(4))
            for name in LOADS:
                rounds.each(groups, waiting_writers, file_system, name, plan.seconds)
            rounds.each(groups, independent_writes, file_system, plan.seconds * 3 / 4)
    return rounds


def tables(rounds: Rounds, model: str) -> Tables:
    rows = []
    for row in [*LOADS, INDEPENDENT]:
        names = [f"{file_system}, {row}" for file_system in volume.MKFS]
        rows.append([row, *(it for n in names for it in (rounds.pair(n), rounds.ratio(n)))])
    titles = [it for file_system in volume.MKFS for it in (file_system, "ratio")]
    return {f"slow-{model}": markdown([f"latency in the {model}", *titles], rows)}
