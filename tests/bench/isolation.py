"""The scenario of `tests/bench/run --isolation`: the latency of four light clients while one other
client repeats an expensive operation."""

import contextlib
import fnmatch
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from statistics import median
from typing import Any

import raw_client
import wire
from servers import Server

# A faster server otherwise also gets more load. Java does not reach this rate.
PACED_LISTS_PER_SECOND = 25
# The workloads of `ironkeeper bench isolation`, with their sizes at 200,000 children. This file
# adds `paced-list`.
WORKLOADS = {
    "idle": "idle",
    "spin": "sends nothing, but keeps all cores busy",
    "list": "lists 200,000 children",
    "paced-list": f"lists them {PACED_LISTS_PER_SECOND} times per second",
    "pipelined-lists": "pipelines 50 such lists",
    "count": "pipelines 50 `getAllChildrenNumber`",
    "multi-read": "multiRead of 10,000 znodes",
    "small-writes": "pipelines 500 writes of 100 bytes",
    "large-writes": "pipelines 50 writes of 900 KB",
    "ephemerals": "closes sessions with 40,000 ephemerals",
    "set-watches": "reconnects with 25,000 watches",
    "dump": "`dump` of 40,000 ephemerals",
    "wchp": "`wchp` of 25,000 watches",
    "watchers": "writes a znode with 2,000 watchers",
    "expiry": "lets 5,000 sessions expire",
}
# Those that run without --all.
PUBLISHED = ["idle", "list", "large-writes", "ephemerals", "set-watches"]
# The session timeout of the expiry workload, one tick, and a margin.
EXPIRY_SECONDS = 7
COLUMNS = ["read p99", "write p99", "max", "heavy ops/s", "% of alone"]

Figures = dict[str, float]


def select(patterns: list[str]) -> list[str]:
    for pattern in patterns:
        if not fnmatch.filter(WORKLOADS, pattern):
            sys.exit(f"--rows: nothing matches {pattern!r}. Choose from: {', '.join(WORKLOADS)}")
    return [name for name in WORKLOADS if any(fnmatch.fnmatch(name, each) for each in patterns)]


def options(workload: str, seconds: float, children: int) -> list[object]:
    duration = EXPIRY_SECONDS if workload == "expiry" else seconds
    return ["--heavy", workload, "--children", children, "-c", 4, "-t", duration, "-w", 0.2]


@contextlib.contextmanager
def paced_lists(figures: Figures, server: Server) -> Iterator[None]:
    """Lists the znode that the workload `list` creates, and records the rate that it reached."""
    client, done = raw_client.Client(server).connected(), threading.Event()

    def repeat() -> float:
        start, count = time.monotonic(), 0
        while not done.wait(start + count / PACED_LISTS_PER_SECOND - time.monotonic()):
            client.call((wire.GET_CHILDREN, wire.string("/bench/wide") + wire.flag(False)))
            count += 1
        return count / (time.monotonic() - start)

    with ThreadPoolExecutor() as pool:
        rate = pool.submit(repeat)
        try:
            yield
        finally:
            done.set()
    figures["paced-list: heavy ops/s"] = rate.result()
    raw_client.close_sessions([client])


def record(figures: Figures, workload: str, result: dict[str, Any]) -> None:
    read, write = result["latency_us"]["read"], result["latency_us"]["set"]
    values = [read["p99"] / 1000, write["p99"] / 1000, max(read["max"], write["max"]) / 1000]
    if "heavy_per_s" in result and workload != "spin":
        values += [result["heavy_per_s"], 100 * result["heavy_per_s"] / result["heavy_alone_per_s"]]
    for column, value in zip(COLUMNS, values, strict=False):
        figures[f"{workload}: {column}"] = value


def print_table(rounds: dict[str, list[Figures]], show: Callable[[float], str]) -> None:
    """Prints one row per workload. `rounds` has the figures of each round, by server title."""
    print(f"medians, latencies in ms; each cell is {' / '.join(rounds)}\n")
    print("| the other client | " + " | ".join(COLUMNS) + " |")
    print("|---|" + "---:|" * len(COLUMNS))

    def cell(name: str) -> str:
        measured = (own for own in rounds.values() if name in own[0])
        return " / ".join(show(median(figures[name] for figures in own)) for own in measured)

    for workload, title in WORKLOADS.items():
        cells = [cell(f"{workload}: {column}") for column in COLUMNS]
        if any(cells):
            print(f"| {title} | " + " | ".join(text or "–" for text in cells) + " |")
