"""The scenario of `tests/bench/run --ceiling`: the write rate of three servers if each thread had a
core of its own. The threads run SLOWDOWN times slower, and the rate is multiplied by that. All
ensembles run at the same time, because the speed of a virtual machine drifts within minutes."""

import contextlib
import re
import signal
import sys
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median
from subprocess import Popen

import cpus
import machine
from cpus import Thread
from harness.disks import build_library
from load_generator import bench, start_bench
from loads import Load
from plan import Plan
from quotas import SLOWDOWN, Quotas
from raw_client import Client
from results import RATE, TITLES, Figures, Rounds, Tables, comparison, markdown, shown
from servers import Server, running, wait_for

# The servers of each kind, with the leader last.
Groups = dict[str, list[Server]]

SYNC_MICROSECONDS = 500
SLOW_DISK = f"200 waiting clients, syncs of {SYNC_MICROSECONDS / 1000} ms"
LOADS = {
    "200 waiting clients": Load("set", 200, 1),
    "3,000 waiting clients": Load("set", 3_000, 1),
    "16 pipelining clients": Load("set", 16, 64),
    "16 pipelining clients, create and delete": Load("create:50,delete:50", 16, 64),
    SLOW_DISK: Load("set", 200, 1),
}
# While the file MARKER exists, the disk is slowed by the same factor as the cores.
SLOW_FDATASYNC = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <unistd.h>
int fdatasync(int fd) {
    if (access(getenv("MARKER"), F_OK) == 0) return usleep(MICROSECONDS), 0;
    return ((int (*)(int))dlsym(RTLD_NEXT, "fdatasync"))(fd);
}
""".replace("MICROSECONDS", str(SLOWDOWN * SYNC_MICROSECONDS))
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
    # Unlike the runs under quotas, this fails if a request does.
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


@contextlib.contextmanager
def paused_load(servers: list[Server], load: Load) -> Iterator[Popen[str]]:
    """A load generator that has connected, which would be slow under quotas."""
    wait_for("the clients to leave", lambda: connections(servers) <= 1, every=0.05)
    with start_bench("mix", servers, *load.options(3_600, 0)) as generator:
        try:
            wait_for("the clients", lambda: connections(servers) > load.clients, every=0.05)
            generator.send_signal(signal.SIGSTOP)
            yield generator
        finally:
            generator.kill()


def write_rate(probe: Client, seconds: float) -> float:
    """Each write takes one zxid."""
    first, start = probe.last_zxid(), time.monotonic()
    time.sleep(seconds)
    return (probe.last_zxid() - first) / (time.monotonic() - start)


def under_quotas(
    groups: Groups, probes: list[Client], name: str, quotas: Quotas, seconds: float
) -> Iterator[Figures]:
    """Yields the figures of each group."""
    everyone = [server for servers in groups.values() for server in servers]
    times: Counter[Thread] = Counter()
    for servers in groups.values():
        times.update(run_freely(servers, LOADS[name], seconds / 20))
    weights = Counter({thread: times[thread] for thread in times if not thread.is_jit})
    quotas.separate(weights)
    with contextlib.ExitStack() as stack:
        generators = [stack.enter_context(paused_load(it, LOADS[name])) for it in groups.values()]
        stack.enter_context(quotas.limited(weights))
        for generator in generators:
            generator.send_signal(signal.SIGCONT)
        time.sleep(SETTLE_SECONDS)
        start, ticks = time.monotonic(), machine.ticks()
        before = cpus.nanoseconds_by_thread(*everyone)
        with ThreadPoolExecutor(len(probes)) as pool:
            rates = list(pool.map(lambda probe: write_rate(probe, seconds), probes))
        times = cpus.nanoseconds_by_thread(*everyone) - before
        elapsed, busy = time.monotonic() - start, machine.busy_percent_since(ticks)
        if any(generator.poll() is not None for generator in generators):
            raise RuntimeError("a load generator has exited")
    for servers, rate in zip(groups.values(), rates, strict=True):
        figures = {f"{name}: {RATE}": SLOWDOWN * rate, f"{name}: real cores in use, %": busy}
        for role, index in ROLES.items():
            for pool_name, share in shares(times, servers[index], elapsed).items():
                figures[f"{name}, {role}: {pool_name}{SHARE}"] = share
        yield figures


def new_servers(plan: Plan, kind: str, slow_disk: Path) -> list[Server]:
    library = build_library(plan.directory / f"slow-{kind}.so", SLOW_FDATASYNC)
    servers = plan.new_servers(kind, 3)
    for server in servers:
        server.config |= SETTINGS
        cpus.simulate(server, f"-Xms{server.heap_mb}m")
        preloaded = f"{library} {server.environment.get('LD_PRELOAD', '')}"
        server.environment |= {"LD_PRELOAD": preloaded, "MARKER": str(slow_disk)}
    return servers


def measure(plan: Plan) -> Rounds:
    rounds, names, slow_disk = plan.new_rounds(), plan.select(LOADS), plan.directory / "slow"
    with contextlib.closing(Quotas()) as quotas, contextlib.ExitStack() as stack:
        groups = {
            kind: stack.enter_context(running(new_servers(plan, kind, slow_disk)))
            for kind in plan.kinds
        }
        if "java" in groups:
            warm_up(plan, groups["java"], list(dict.fromkeys(LOADS[name] for name in names)))
        probes = [Client(servers[-1]).connected() for servers in groups.values()]
        for name in names:
            print(name, file=sys.stderr)
            if name == SLOW_DISK:
                slow_disk.touch()
            for number in range(rounds.count):
                measured = under_quotas(groups, probes, name, quotas, 1.5 * plan.seconds)
                for kind, figures in zip(groups, measured, strict=True):
                    rounds.figures[kind][number] |= figures
            slow_disk.unlink(missing_ok=True)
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
