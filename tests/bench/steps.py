"""The scenario of `tests/bench/run --steps`: divides the writes of one client into steps, at the
system calls that perf records."""

import itertools
import re
import subprocess
from pathlib import Path
from statistics import median

from load_generator import start_bench
from loads import Load
from plan import Plan
from results import TITLES, Figures, Rounds, Tables, markdown
from servers import Server
from throughput import groups_of

# Each step, with the thread and event that end it in IronKeeper, and the event in the floor.
STEPS = [
    ("read and decode the request", "io enter_write", "enter_pwrite64"),
    ("wake the commit thread", "commit exit_epoll_wait", None),
    ("check and encode the transaction", "commit enter_futex", None),
    ("wake the log thread", "log exit_futex", None),
    ("compute the checksum, check the log's identity", "log enter_pwrite64", None),
    ("write and fdatasync", "log exit_fdatasync", "exit_fdatasync"),
    ("wake the commit thread again", "commit exit_epoll_wait", None),
    ("apply the transaction, encode the reply", "commit enter_sendto", "enter_sendto"),
    ("send the reply, wait for the next request", "io enter_recvfrom", "enter_recvfrom"),
]
ENDS = {
    "ours": {step: end for step, end, _ in STEPS},
    "floor": {step: f"floor {end}" for step, _, end in STEPS if end},
}
EVENT = re.compile(r"([a-z]+)\S* +([\d.]+): +\w+:sys_(\w+):")


def record(pid: int, file: Path, seconds: float) -> list[tuple[str, float]]:
    """Returns the thread and name of each event of a process, and its time in µs."""
    names = {f"syscalls:sys_{end.split()[1]}" for end in ENDS["ours"].values()}
    options = ["-e", ",".join([*names, "raw_syscalls:sys_enter"]), "-p", str(pid), "-o", str(file)]
    subprocess.run(["perf", "record", "-qNB", *options, "sleep", str(seconds)], check=True)
    script = ["perf", "script", "--ns", "-F", "trace:comm,time,event", "-i", str(file)]
    found = EVENT.findall(subprocess.check_output(script, text=True))
    return [(f"{thread} {name}", float(time) * 1e6) for thread, time, name in found]


def medians(kind: str, events: list[tuple[str, float]]) -> dict[str, float]:
    """Skips the writes that lack a step because a thread was already awake."""
    starts = [i for i, (name, _) in enumerate(events) if name.endswith("enter_recvfrom")]
    writes = []
    for first, last in itertools.pairwise(starts):
        rest, times = iter(events[first + 1 : last + 1]), [events[first][1]]
        for end in ENDS[kind].values():
            times += itertools.islice((time for name, time in rest if name == end), 1)
        if len(times) > len(ENDS[kind]):
            spans = zip(ENDS[kind], itertools.pairwise(times), strict=True)
            write = {f"{step}, µs": end - start for step, (start, end) in spans}
            write["the whole write, µs"] = times[-1] - times[0]
            write["system calls"] = sum(name.endswith(" enter") for name, _ in events[first:last])
            writes.append(write)
    if not writes:
        raise RuntimeError(f"perf recorded no complete write of {kind}")
    return {name: median(write[name] for write in writes) for name in writes[0]}


def trace(figures: Figures, servers: list[Server], seconds: float) -> None:
    (server,) = servers
    with start_bench("mix", servers, *Load("set", 1, 1).options(60, 0)) as client:
        try:
            events = record(server.pid, server.directory / "perf.data", seconds)
        finally:
            client.kill()
    figures.update(medians(server.kind, events))


def measure(plan: Plan) -> Rounds:
    rounds = plan.new_rounds()
    with groups_of(plan, 1) as groups:
        rounds.each(groups, trace, plan.seconds / 4)
    return rounds


def tables(rounds: Rounds) -> Tables:
    rows = [[name, *(rounds.median(kind, name) for kind in rounds.kinds)] for name in rounds.names]
    return {"one-write": markdown(["", *(TITLES[kind] for kind in rounds.kinds)], rows)}
