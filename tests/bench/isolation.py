"""The scenario of `tests/bench/run --isolation`: the latency of four light clients while one other
client repeats an expensive operation.

`ironkeeper bench isolation` first finds that client's limit on each server. The light clients are
then measured beside the same operation at one pace, because a faster server would get more load."""

import contextlib
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from statistics import median
from typing import Any, NamedTuple

import wire
from load_generator import bench, warm_up
from loads import WARMUP
from plan import Plan
from raw_client import Client, close_sessions, create, multi, set_data
from results import PACE, Figures, Rounds, Tables, markdown
from servers import Server, running

# The pace, as a share of the slowest server's limit beside the light clients.
SHARE_OF_LIMIT = 0.5
# The operations have the sizes of those in src/bench/heavy.rs, which also creates WIDE.
WIDE = "/bench/wide"
PIPELINED_WRITES, LARGE_VALUE = 50, 900_000
CREATES_PER_MULTI = 100
# Separate znodes, because Java computes the digest of a parent's value for each new child.
LARGE, PARENT = "/large", "/parent"
EPHEMERAL_SEQUENTIAL = 3
LATENCIES = ["read p99", "write p99", "max"]
LIMITS = ["alone", "beside the light clients"]

# Each step does the heavy client's work once.
Steps = Iterator[None]


def list_children(_: Server, client: Client, children: int) -> Steps:
    while True:
        client.call((wire.GET_CHILDREN, wire.string(WIDE) + wire.flag(False)))
        yield


def pipeline_large_writes(_: Server, client: Client, children: int) -> Steps:
    request = set_data(LARGE, bytes(LARGE_VALUE))
    while True:
        for _request in range(PIPELINED_WRITES):
            client.send(request)
        for _reply in range(PIPELINED_WRITES):
            client.receive()
        yield


def close_large_sessions(server: Server, _: Client, children: int) -> Steps:
    request = multi(
        [create(f"{PARENT}/ephemeral-", flags=EPHEMERAL_SEQUENTIAL)] * CREATES_PER_MULTI
    )
    while True:
        owner = Client(server).connected()
        for _first in range(0, children // 5, CREATES_PER_MULTI):
            owner.call(request)
        close_sessions([owner])
        yield


def restore_watches(_: Server, client: Client, children: int) -> Steps:
    paths = [f"{WIDE}/node-{number:08}" for number in range(children // 8)]
    body = wire.i64(2**63 - 1) + wire.strings(paths) + wire.i32(0) + wire.i32(0)
    while True:
        client.reconnect()
        client.call((wire.SET_WATCHES, body))
        yield


class Workload(NamedTuple):
    # With the sizes at 200,000 children.
    title: str
    steps: Callable[[Server, Client, int], Steps]
    operations_per_step: int = 1


WORKLOADS = {
    "list": Workload("lists 200,000 children", list_children),
    "large-writes": Workload(
        "pipelines 50 writes of 900 KB", pipeline_large_writes, PIPELINED_WRITES
    ),
    "ephemerals": Workload("closes sessions with 40,000 ephemerals", close_large_sessions),
    "set-watches": Workload("reconnects with 25,000 watches", restore_watches),
}


def children_of(plan: Plan) -> int:
    return 2_000 if plan.quick else 200_000


def beside(plan: Plan, servers: list[Server], heavy: str, seconds: float) -> dict[str, Any]:
    options = ("--heavy", heavy, "--children", children_of(plan), "-c", 4, "-t", seconds, "-w", 0.2)
    return bench("isolation", servers, *options)


def limit(figures: Figures, servers: list[Server], name: str, plan: Plan) -> None:
    got, title = beside(plan, servers, name, plan.seconds / 2), WORKLOADS[name].title
    for column, key in zip(LIMITS, ("heavy_alone_per_s", "heavy_per_s"), strict=True):
        figures[f"{title}, {column}: ops/s"] = got[key]


def light_clients(figures: Figures, servers: list[Server], title: str, plan: Plan) -> None:
    latencies = beside(plan, servers, "idle", plan.seconds)["latency_us"]
    read, write = latencies["read"], latencies["set"]
    values = read["p99"], write["p99"], max(read["max"], write["max"])
    for column, microseconds in zip(LATENCIES, values, strict=True):
        figures[f"{title}: {column}, ms"] = microseconds / 1000


def repeat(steps: Steps, per_second: float, done: threading.Event) -> float:
    """Returns the steps per second that it has reached."""
    start, count = time.monotonic(), 0
    while True:
        next(steps)
        count += 1
        elapsed, allowed = time.monotonic() - start, count / per_second
        if done.wait(allowed - elapsed):
            return count / max(elapsed, allowed)


def paced(figures: Figures, servers: list[Server], name: str, pace: float, plan: Plan) -> None:
    title, new_steps, per_step = WORKLOADS[name]
    client, done = Client(servers[0]).connected(), threading.Event()
    steps = new_steps(servers[0], client, children_of(plan))
    with ThreadPoolExecutor() as pool:
        reached = pool.submit(repeat, steps, pace / per_step, done)
        try:
            light_clients(figures, servers, title, plan)
        finally:
            done.set()
    figures[f"{title}: {PACE}"] = per_step * reached.result()
    close_sessions([client])


def measure(plan: Plan, count: int) -> Rounds:
    rounds, names, groups = plan.new_rounds(), plan.select(WORKLOADS), {}
    with contextlib.ExitStack() as stack:
        for kind in plan.kinds:
            servers = plan.new_servers(kind, count)
            for server in servers:
                # Java keeps its last 500 transactions in memory, also those of 900 KB.
                server.heap_mb = 4000
            # The heavy client connects to the first server, which is always the leader.
            groups[kind] = stack.enter_context(running(servers))[::-1]
            client = Client(servers[0]).connected()
            client.call(multi([create(LARGE), create(PARENT)]))
            close_sessions([client])
            warm_up(plan, servers, WARMUP, plan.window(6))
        rounds.each(groups, light_clients, "idle", plan)
        for name in names:
            # An unrecorded round creates the znodes, and warms up the code of this workload.
            Rounds(plan.kinds, 1).each(groups, limit, name, plan)
            rounds.each(groups, limit, name, plan)
            figure = f"{WORKLOADS[name].title}, {LIMITS[1]}: ops/s"
            slowest = min(median(rounds.values(kind, figure)) for kind in plan.kinds)
            rounds.each(groups, paced, name, SHARE_OF_LIMIT * slowest, plan)
    return rounds


def tables(rounds: Rounds) -> Tables:
    titles = [workload.title for workload in WORKLOADS.values()]
    columns = [PACE, *(f"{column}, ms" for column in LATENCIES)]
    latencies = [
        [title, *(rounds.pair(f"{title}: {column}") for column in columns)]
        for title in ["idle", *titles]
    ]
    limits = []
    for title in titles:
        names = [f"{title}, {column}: ops/s" for column in LIMITS]
        limits.append([title, *(it for n in names for it in (rounds.pair(n), rounds.ratio(n)))])
    limit_columns = [it for column in LIMITS for it in (column, "multiple of Java")]
    return {
        "isolation": markdown(["the heavy client", *columns], latencies),
        "heavy-client": markdown(["the heavy client", *limit_columns], limits),
    }
