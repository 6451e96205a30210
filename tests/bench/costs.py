"""The analysis of `tests/bench/run --steps --ensemble`: the CPU time and the system calls that a
request costs one server."""

import contextlib
import signal
import subprocess
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

LOADS = ["200 waiting clients write", "200 waiting clients, 90% reads"]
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
def measure(pid: int) -> Iterator[Counter[str]]:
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
