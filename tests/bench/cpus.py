"""The scenario of `tests/bench/run --cpus`: what a write costs on a host with many CPUs. The count
is simulated, so the servers start their threads for it, but run on the real cores."""

import contextlib
import subprocess
import time
from collections import Counter
from pathlib import Path
from statistics import median

from results import TITLES, Rounds, print_header, shown
from servers import REPO, Server

COUNTS = [2, 8, 32, 128]
LOADS = ["200 waiting clients write", "16 pipelining clients write"]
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


def measure(figures: dict[str, float], servers: list[Server], load: str, seconds: float) -> None:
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
        figures[f"{load}, {role}: thread"] = max(times.values()) / writes / 1000
        figures[f"{load}, {role}: process"] = times.total() / writes / 1000


def print_table(by_count: dict[int, Rounds], kinds: list[str]) -> None:
    others = kinds[:-1] if "ours" in kinds else []
    print(
        f"µs of CPU per write, medians; each cell is {' / '.join(map(TITLES.__getitem__, kinds))}\n"
    )
    ratios = [f"thread, ratio to {TITLES[kind]}" for kind in others]
    print_header(["CPUs", "busiest thread", "process", *ratios])
    for name in (f"{load}, {role}" for load in LOADS for role in ROLES):
        for count, rounds in by_count.items():
            cells = [
                " / ".join(shown(median(rounds.values(kind, f"{name}: {of}"))) for kind in kinds)
                for of in ("thread", "process")
            ]
            cells += [f"{median(rounds.ratios(kind, f'{name}: thread')):.2f}" for kind in others]
            print(f"| {name} | {count} | {' | '.join(cells)} |")
