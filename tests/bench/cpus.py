"""The scenario of `tests/bench/run --cpus`: what a write costs on a host with many CPUs. The count
is simulated, so the servers start their threads for it, but run on the real cores."""

import contextlib
import json
import subprocess
import time
from collections import Counter
from pathlib import Path
from statistics import median

from load_generator import start_bench, warm_up
from loads import LOADS
from plan import Plan
from results import Figures, Rounds, Tables, markdown
from servers import REPO, Server, running, wait_for

# IronKeeper starts no further threads for more CPUs.
COUNT = 8
WRITERS = {
    "200 waiting": LOADS["200 waiting clients write"],
    "16 pipelining": LOADS["16 pipelining clients write"],
}
KEYS = 1_000
ROLES = {"leader": -1, "follower": 0}


def simulate(count: int, server: Server) -> None:
    if server.kind == "java":
        server.environment["JAVA_TOOL_OPTIONS"] = f"-XX:ActiveProcessorCount={count}"
        return
    library = server.directory / "cpus.so"
    source = REPO / "tests/support/cpus.c"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source], check=True)
    server.environment |= {"LD_PRELOAD": str(library), "CPUS": str(count)}


def nanoseconds_by_thread(server: Server) -> Counter[str]:
    """Omits the JIT compiler, whose work does not grow with the requests."""
    times: Counter[str] = Counter()
    for task in Path(f"/proc/{server.pid}/task").iterdir():
        # A thread may exit meanwhile.
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if "Compiler" not in (task / "comm").read_text():
                times[task.name] = int((task / "schedstat").read_text().split()[0])
    return times


def last_zxid(server: Server) -> int:
    return next(int(line[6:], 16) for line in server.word("srvr", 10) if line.startswith("Zxid: "))


def account(figures: Figures, servers: list[Server], load: str, seconds: float) -> None:
    """Divides the CPU time of the next seconds by their transactions. The leader comes last."""
    first = last_zxid(servers[-1])
    before = [nanoseconds_by_thread(server) for server in servers]
    time.sleep(seconds)
    after = [nanoseconds_by_thread(server) for server in servers]
    writes = last_zxid(servers[-1]) - first
    if writes >> 31:
        raise RuntimeError(f"{load}: an election has interrupted the measurement")
    for role, index in ROLES.items():
        times = after[index] - before[index]
        figures[f"{load}, {role}: busiest thread"] = max(times.values()) / writes / 1000
        figures[f"{load}, {role}: process"] = times.total() / writes / 1000


def under_load(figures: Figures, servers: list[Server], load: str, seconds: float) -> None:
    filled = servers[-1].counter("zk_znode_count") + KEYS
    with start_bench("mix", servers, *WRITERS[load].options(seconds / 2, 0), "-k", KEYS) as client:
        wait_for("the keys", lambda: servers[-1].counter("zk_znode_count") > filled, every=0.1)
        time.sleep(seconds / 10)
        account(figures, servers, load, seconds / 3)
        if json.loads(client.communicate()[0])["errors"]:
            raise RuntimeError(f"{load}: requests have failed")


def measure(plan: Plan, count: int) -> Rounds:
    rounds, groups = plan.new_rounds(5), {}
    with contextlib.ExitStack() as stack:
        for kind in plan.kinds:
            servers = plan.new_servers(kind, 3)
            for server in servers:
                simulate(count, server)
            groups[kind] = stack.enter_context(running(servers))
        for name, load in WRITERS.items():
            for group in groups.values():
                warm_up(plan, group, load, plan.window(3))
            # The sample must lie within the load, so --quick does not shorten it.
            rounds.each(groups, under_load, name, 4)
    return rounds


def tables(rounds: Rounds) -> Tables:
    def ceiling(kind: str, load: str) -> str:
        microseconds = median(rounds.values(kind, f"{load}, leader: busiest thread"))
        return f"{float(f'{1e6 / microseconds:.2g}'):,.0f}"

    columns = [f"{role}: {of}" for role in ROLES for of in ("busiest thread", "process")]
    rows = []
    for load in WRITERS:
        cells = [rounds.pair(f"{load}, {column}") for column in columns]
        rows.append([load, *cells, " / ".join(ceiling(kind, load) for kind in rounds.kinds)])
    return {"many-cpus": markdown(["writers", *columns, "ceiling"], rows)}
