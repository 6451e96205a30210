"""The scenario of `tests/bench/run --ceiling`: the write rate of three servers if each thread had a
core of its own. The threads run SLOWDOWN times slower, and the rate is multiplied by that."""

import contextlib
import re
import sys
import time
from collections import Counter
from statistics import median

import cpus
import machine
from cpus import Thread
from load_generator import bench, figures_of, start_bench
from loads import Load
from plan import Plan
from quotas import SLOWDOWN, Quotas
from results import RATE, TITLES, Figures, Rounds, Tables, comparison, markdown, shown
from servers import Server, running, wait_for

LOADS = {
    "200 waiting clients": Load("set", 200, 1),
    "3,000 waiting clients": Load("set", 3_000, 1),
    "16 pipelining clients": Load("set", 16, 64),
}
# No timeout may expire on slow cores, and no session of an earlier round within a later one. A
# snapshot's thread would share the quota of the thread that starts it.
SETTINGS = {
    "tickTime": 100_000,
    "minSessionTimeout": 2_000_000,
    "failoverTimeoutMs": 20_000,
    "snapCount": 1_000_000_000,
    "snapSizeLimitInKb": 1_000_000_000,
}
ROLES = {"leader": -1, "follower": 0}
# Java is warm once its JIT compiler uses less than this share of its CPU time.
WARM_JIT_SHARE = 0.03
MAX_WARM_UP_PASSES = 6
# For the queues to fill under the quotas.
SETTLE_SECONDS = 2.5
SHARE = ", % of its core"


def run_freely(servers: list[Server], load: Load, seconds: float) -> Counter[Thread]:
    """Returns the CPU time of every thread, also of idle ones."""
    before = cpus.nanoseconds_by_thread(*servers)
    bench("mix", servers, *load.options(seconds, 0))
    after = cpus.nanoseconds_by_thread(*servers)
    return Counter({thread: after[thread] - before[thread] for thread in after})


def warm_up(plan: Plan, servers: list[Server], loads: list[Load]) -> None:
    """Watches the JIT compiler, because on shared cores the rate levels off while it still works."""
    for _ in range(1 if plan.quick else MAX_WARM_UP_PASSES):
        times: Counter[Thread] = Counter()
        for load in loads:
            times += run_freely(servers, load, plan.window(24) / len(loads))
        share = cpus.jit_nanoseconds(times) / times.total()
        print(f"warm-up: the JIT compiler used {share:.1%} of the CPU time", file=sys.stderr)
        if share < WARM_JIT_SHARE:
            return
    print("Warning: Java is not fully warmed up", file=sys.stderr)


def connections(servers: list[Server]) -> int:
    """Without those of this question."""
    lines = (line for server in servers for line in server.srvr(30))
    return sum(int(line.split()[1]) - 1 for line in lines if line.startswith("Connections: "))


def shares(times: Counter[Thread], server: Server, seconds: float) -> dict[str, float]:
    """The percentage of its quota that each thread has used. A pool has that of its busiest."""
    found: dict[str, float] = {}
    for thread, nanoseconds in times.most_common():
        if thread.pid == server.pid and not thread.is_jit:
            pool = re.split(r"[:#(\[/]", thread.name)[0].rstrip("0123456789-")
            found.setdefault(pool, 100 * SLOWDOWN * nanoseconds / 1e9 / seconds)
    return found


def under_quotas(
    figures: Figures, servers: list[Server], name: str, quotas: Quotas, seconds: float
) -> None:
    load = LOADS[name]
    times = run_freely(servers, load, seconds / 10)
    weights = Counter({thread: times[thread] for thread in times if not thread.is_jit})
    quotas.separate(weights)
    wait_for("the clients to leave", lambda: connections(servers) <= 0, every=0.05)
    with start_bench("mix", servers, *load.options(seconds, SETTLE_SECONDS)) as client:
        try:
            # The generator starts its clock once it has connected, which would be slow under quotas.
            wait_for("the clients", lambda: connections(servers) >= load.clients, every=0.05)
            with quotas.limited(weights):
                time.sleep(SETTLE_SECONDS)
                start, ticks = time.monotonic(), machine.ticks()
                before = cpus.nanoseconds_by_thread(*servers)
                time.sleep(0.9 * seconds)
                times = cpus.nanoseconds_by_thread(*servers) - before
                elapsed, busy = time.monotonic() - start, machine.busy_percent_since(ticks)
                rate = figures_of(client)["ops_per_s"]
        finally:
            client.kill()
    figures[f"{name}: {RATE}"] = SLOWDOWN * rate
    figures[f"{name}: real cores in use, %"] = busy
    for role, index in ROLES.items():
        for pool, share in shares(times, servers[index], elapsed).items():
            figures[f"{name}, {role}: {pool}{SHARE}"] = share


def measure(plan: Plan) -> Rounds:
    rounds, names, groups = plan.new_rounds(), plan.select(LOADS), {}
    with contextlib.closing(Quotas()) as quotas, contextlib.ExitStack() as stack:
        for kind in plan.kinds:
            servers = plan.new_servers(kind, 3)
            for server in servers:
                server.config |= SETTINGS
                cpus.simulate(server, f"-Xms{server.heap_mb}m")
            groups[kind] = stack.enter_context(running(servers))
        if "java" in groups:
            warm_up(plan, groups["java"], [LOADS[name] for name in names])
        for name in names:
            rounds.each(groups, under_quotas, name, quotas, 2 * plan.seconds)
    return rounds


def busiest_threads(rounds: Rounds, kind: str, load: str, role: str) -> str:
    prefix = f"{load}, {role}: "
    names = {name for figures in rounds.figures[kind] for name in figures}
    medians = [(median(rounds.values(kind, it)), it) for it in names if it.startswith(prefix)]
    return ", ".join(
        f"{name.removeprefix(prefix).removesuffix(SHARE)} {share:.0f}%"
        for share, name in sorted(medians, reverse=True)[:3]
    )


def tables(rounds: Rounds) -> Tables:
    loads = [load for load in LOADS if f"{load}: {RATE}" in rounds.names]
    rows = []
    for load in loads:
        for kind in rounds.kinds:
            threads = [busiest_threads(rounds, kind, load, role) for role in ROLES]
            busy = round(max(rounds.values(kind, f"{load}: real cores in use, %")))
            rows.append([f"{load}, {TITLES[kind]}", *threads, shown(busy)])
    return {
        "ceiling": comparison(rounds, [f"{load}: {RATE}" for load in loads]),
        "busiest-threads": markdown(["", *ROLES, "real cores in use, at most, %"], rows),
    }
