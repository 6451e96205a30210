"""Imitates many slow cores: each thread gets a cgroup of its own, with a small share of a real one."""

import contextlib
import os
import sys
from collections import Counter
from collections.abc import Iterable, Iterator
from pathlib import Path

from cpus import Thread

SLOWDOWN = 25
# The kernel's minimum.
QUOTA_MICROSECONDS = 1_000
PERIOD_MICROSECONDS = SLOWDOWN * QUOTA_MICROSECONDS


def hierarchy() -> tuple[Path, bool]:
    """The mount point of the cpu controller, and whether it is that of cgroup v2."""
    for line in Path("/proc/mounts").read_text().splitlines():
        _, directory, kind, options, *_ = line.split()
        root = Path(directory)
        if kind == "cgroup" and "cpu" in options.split(","):
            return root, False
        if kind == "cgroup2" and "cpu" in (root / "cgroup.controllers").read_text().split():
            return root, True
    sys.exit("This benchmark needs the cpu controller of cgroup v1 or v2")


class Quotas:
    """Must be closed after the limited processes have exited, since only empty cgroups can go."""

    def __init__(self) -> None:
        root, self.is_v2 = hierarchy()
        self.top = root / f"ironkeeper-bench-{os.getpid()}"
        self.cores = sorted(os.sched_getaffinity(0))
        self.groups: dict[Thread, Path] = {}
        if self.is_v2:
            (root / "cgroup.subtree_control").write_text("+cpu")
        self.top.mkdir()
        if self.is_v2:
            (self.top / "cgroup.subtree_control").write_text("+cpu")

    def close(self) -> None:
        for group in filter(Path.is_dir, self.top.iterdir()):
            group.rmdir()
        self.top.rmdir()

    def separate(self, threads: Iterable[Thread]) -> None:
        """Moving a thread is slow, so this is done ahead of `limited`."""
        for thread in [thread for thread in threads if thread not in self.groups]:
            group = self.top / str(thread.tid)
            group.mkdir(exist_ok=True)
            if self.is_v2:
                (group / "cgroup.type").write_text("threaded")
                # A thread can only move within the subtree of its process.
                if all(other.pid != thread.pid for other in self.groups):
                    (self.top / "cgroup.procs").write_text(str(thread.pid))
            else:
                (group / "cpu.cfs_period_us").write_text(str(PERIOD_MICROSECONDS))
            self.groups[thread] = group
            with contextlib.suppress(ProcessLookupError):
                (group / ("cgroup.threads" if self.is_v2 else "tasks")).write_text(str(thread.tid))

    def assign(self, thread: Thread, quota: int | None, cores: list[int]) -> None:
        group = self.groups[thread]
        if self.is_v2:
            (group / "cpu.max").write_text(f"{quota or 'max'} {PERIOD_MICROSECONDS}")
        else:
            (group / "cpu.cfs_quota_us").write_text(str(quota or -1))
        with contextlib.suppress(ProcessLookupError):
            os.sched_setaffinity(thread.tid, cores)

    @contextlib.contextmanager
    def limited(self, weights: Counter[Thread]) -> Iterator[None]:
        """Each thread stays on one core, or a part of its quota would be stranded on another. The
        expected CPU times in `weights` balance the cores."""
        loads = dict.fromkeys(self.cores, 0)
        try:
            for thread, weight in weights.most_common():
                core = min(loads, key=loads.__getitem__)
                loads[core] += weight + 1
                self.assign(thread, QUOTA_MICROSECONDS, [core])
            yield
        finally:
            for thread in weights:
                self.assign(thread, None, self.cores)
