"""Describes the host, and how much of its CPU time goes elsewhere."""

import os
import re
import time
from pathlib import Path
from typing import NamedTuple


class Ticks(NamedTuple):
    """CPU time since boot."""

    total: int
    idle: int
    # Given to other machines by the hypervisor.
    stolen: int


def ticks() -> Ticks:
    fields = [int(field) for field in Path("/proc/stat").read_text().split()[1:9]]
    return Ticks(sum(fields), fields[3] + fields[4], fields[7])


def steal_percent(since: Ticks) -> float:
    """Steal time delays thread wake-ups, and so distorts the ratios too."""
    now = ticks()
    return 100 * (now.stolen - since.stolen) / max(1, now.total - since.total)


def busy_percent_since(before: Ticks) -> float:
    now = ticks()
    return 100 - 100 * (now.idle - before.idle) / (now.total - before.total)


def busy_percent(seconds: float) -> float:
    before = ticks()
    time.sleep(seconds)
    return busy_percent_since(before)


def memory_gb(field: str) -> float:
    fields = dict(line.split()[:2] for line in Path("/proc/meminfo").read_text().splitlines())
    return int(fields[f"{field}:"]) / 2**20


def cores() -> int:
    return len(os.sched_getaffinity(0))


def description() -> str:
    cpuinfo = Path("/proc/cpuinfo").read_text()
    model = re.search(r"model name\s*: (.*)", cpuinfo)
    kind = "virtual machine" if " hypervisor" in cpuinfo else "host"
    linux = ".".join(os.uname().release.split(".")[:2])
    hardware = f"{cores()} cores of {model[1] if model else 'an unknown CPU'}"
    return f"a {kind} with {hardware}, {memory_gb('MemTotal'):.0f} GB of memory and Linux {linux}"
