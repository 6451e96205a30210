"""The scenario of `tests/bench/run --steps --ensemble`: the CPU time and the system calls that a
request costs one server."""

import contextlib
import signal
import subprocess
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

from load_generator import bench
from loads import LOADS
from plan import Plan
from results import Figures, Rounds, Tables, markdown
from servers import Server
from throughput import groups_of

ROWS = {"writes": "200 waiting clients write", "90% reads": "200 waiting clients, 90% reads"}
THREADS = {"io": "I/O threads, µs", "commit": "commit thread, µs", "log": "log thread, µs"}


def scheduler_counters(pid: int) -> Counter[str]:
    counters: Counter[str] = Counter()
    for task in Path(f"/proc/{pid}/task").iterdir():
        # A thread may exit meanwhile.
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            name = (task / "comm").read_text().strip().rstrip("-0123456789")
            nanoseconds, _, slices = map(int, (task / "schedstat").read_text().split())
            counters["CPU, µs"] += nanoseconds // 1000
            counters["context switches"] += slices
            if name in THREADS:
                counters[THREADS[name]] += nanoseconds // 1000
    return counters


@contextlib.contextmanager
def counted(pid: int) -> Iterator[Counter[str]]:
    """Yields a counter that has the totals of the process once the block has ended."""
    totals: Counter[str] = Counter()
    command = ["perf", "stat", "-x,", "-I", "100", "-e", "raw_syscalls:sys_enter", "-p", str(pid)]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as perf:
        assert perf.stderr
        # The first interval shows that perf is counting.
        first = perf.stderr.readline()
        if "raw_syscalls" not in first:
            raise RuntimeError(f"perf failed: {first}")
        before = scheduler_counters(pid)
        try:
            yield totals
            totals += scheduler_counters(pid) - before
        finally:
            perf.send_signal(signal.SIGINT)
        counts = (line.split(",")[1] for line in perf.stderr)
        totals["system calls"] = sum(int(count) for count in counts if count.isdigit())


def account(figures: Figures, servers: list[Server], row: str, seconds: float) -> None:
    with counted(servers[-1].pid) as leader, counted(servers[0].pid) as follower:
        requests = bench("mix", servers, *LOADS[ROWS[row]].options(seconds, 0))["ops"]
    for role, totals in (("leader", leader), ("follower", follower)):
        for name, total in totals.items():
            figures[f"{row}, {role}: {name}"] = total / requests


def measure(plan: Plan) -> Rounds:
    rounds = plan.new_rounds()
    with groups_of(plan, 3) as groups:
        for row in ROWS:
            rounds.each(groups, account, row, plan.seconds)
    return rounds


def tables(rounds: Rounds) -> Tables:
    def cell(name: str) -> str:
        floor = f" ({rounds.median('floor', name)})" if rounds.values("floor", name) else ""
        return rounds.median("ours", name) + floor

    columns = ["CPU, µs", *THREADS.values(), "system calls", "context switches"]
    names = [f"{row}, {role}" for row in ROWS for role in ("leader", "follower")]
    rows = [[name, *(cell(f"{name}: {column}") for column in columns)] for name in names]
    return {"request-costs": markdown(["", *columns], rows)}
