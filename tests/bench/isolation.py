"""The scenario of `tests/bench/run --isolation`: the latency of four light clients while one other
client repeats an expensive operation.

`ironkeeper bench isolation` first finds that client's limit on each server. The light clients are
then measured beside the same operation at one pace, because a faster server would get more load.

`--rows 'acl-*'` measures the AdminServer's checks of ACLs instead, on a million znodes that each
have an ACL of their own. Java has no such checks."""

import base64
import contextlib
import hashlib
import http.client
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from statistics import median
from typing import Any, NamedTuple

import wire
from harness import zk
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


BACKUP_USER = "backup:secret"
# The titles and the AdminServer commands.
GUARDS = {
    "acl-check": ("checks a million ACLs", "check_access"),
    "acl-snapshot": ("takes snapshots without a superuser", "snapshot?streaming=false"),
    "acl-dump": ("filters 200,000 ephemerals", "dump"),
    "acl-watches": ("filters 200,000 watches", "watches_by_path"),
}
# As often as a continuous backup asks.
GUARDS_PER_SECOND = 2
GUARD_BASELINE = "idle with a million ACLs"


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


def create_distinct_acls(owner: Client, znodes: int) -> None:
    """The backup user has all permissions on every znode. A fifth are ephemeral, and watched."""
    digest = base64.b64encode(hashlib.sha1(BACKUP_USER.encode()).digest()).decode()
    backup = (wire.ALL, "digest", f"backup:{digest}")
    root_acl = wire.acls([*wire.WORLD, backup])
    owner.call((wire.SET_ACL, wire.string("/") + root_acl + wire.i32(-1)))
    for first in range(0, znodes, CREATES_PER_MULTI):
        paths = [f"/acls-{first // 10_000}/{n}" for n in range(first, first + CREATES_PER_MULTI)]
        if first % 10_000 == 0:
            owner.call(create(f"/acls-{first // 10_000}"))
        is_ephemeral = first < znodes // 5
        acls = [[(wire.ALL, "digest", f"{path}:hash"), backup] for path in paths]
        bodies = [
            wire.create(path, b"", acl, int(is_ephemeral))
            for path, acl in zip(paths, acls, strict=True)
        ]
        owner.call(multi((wire.CREATE, body) for body in bodies))
        if is_ephemeral:
            watches = wire.i64(2**63 - 1) + wire.strings(paths) + wire.i32(0) + wire.i32(0)
            owner.call((wire.SET_WATCHES, watches))


def admin_commands(port: int, owner: Client, command: str | None) -> Steps:
    """Also keeps the session of `owner` alive."""
    while True:
        owner.call((wire.PING, b""))
        if command:
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port)) as connection:
                headers = {"Authorization": f"digest {BACKUP_USER}"}
                connection.request("GET", f"/commands/{command}", headers=headers)
                response = connection.getresponse()
                if response.status != http.client.OK:
                    raise RuntimeError(f"{command} has failed: {response.read()!r}")
                response.read()
        yield


def guarded(figures: Figures, servers: list[Server], title: str, steps: Steps, plan: Plan) -> None:
    done = threading.Event()
    with ThreadPoolExecutor() as pool:
        reached = pool.submit(repeat, steps, GUARDS_PER_SECOND, done)
        try:
            light_clients(figures, servers, title, plan)
        finally:
            done.set()
    figures[f"{title}: {PACE}"] = reached.result()


def measure_guards(rounds: Rounds, plan: Plan, count: int, names: list[str]) -> None:
    for kind in (kind for kind in plan.kinds if kind != "java"):
        servers = plan.new_servers(kind, count, plan.directory / f"{kind}-acls")
        for server in servers:
            server.config |= zk.with_http({"admin.rateLimiterIntervalInMS": 0})
        with running(servers) as leader_last:
            leader = leader_last[-1]
            owner = Client(leader).connected()
            create_distinct_acls(owner, 5 * children_of(plan))
            for title, command in [(GUARD_BASELINE, None), *(GUARDS[name] for name in names)]:
                steps = admin_commands(leader.config["admin.serverPort"], owner, command)
                rounds.each({kind: leader_last[::-1]}, guarded, title, steps, plan)


def measure(plan: Plan, count: int) -> Rounds:
    rounds = plan.new_rounds()
    names = plan.select([*WORKLOADS, *GUARDS] if plan.rows else WORKLOADS)
    if workloads := [name for name in names if name in WORKLOADS]:
        measure_workloads(rounds, plan, count, workloads)
    if guards := [name for name in names if name in GUARDS]:
        measure_guards(rounds, plan, count, guards)
    return rounds


def measure_workloads(rounds: Rounds, plan: Plan, count: int, names: list[str]) -> None:
    groups = {}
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


def tables(rounds: Rounds) -> Tables:
    titles = [workload.title for workload in WORKLOADS.values()]
    columns = [PACE, *(f"{column}, ms" for column in LATENCIES)]
    guards = [GUARD_BASELINE, *(title for title, _ in GUARDS.values())]
    measured_guards = [title for title in guards if f"{title}: {PACE}" in rounds.names]
    latencies = [
        [title, *(rounds.pair(f"{title}: {column}") for column in columns)]
        for title in ["idle", *titles, *measured_guards]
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
