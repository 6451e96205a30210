"""Memory cgroups, which limit a server as a container does."""

from pathlib import Path

from harness.prerequisites import unavailable


def memory_hierarchy():
    """The mount point that has the memory controller, and whether it is cgroup v2."""
    for line in Path("/proc/mounts").read_text().splitlines():
        _, path, kind, options, *_ = line.split()
        if kind == "cgroup" and "memory" in options.split(","):
            return Path(path), False
        if kind == "cgroup2" and "memory" in Path(path, "cgroup.subtree_control").read_text():
            return Path(path), True
    raise FileNotFoundError("no memory controller")


class MemoryCgroup:
    """The server's next start is in a new cgroup without swap."""

    def __init__(self, server, megabytes):
        self.server = server
        try:
            root, is_v2 = memory_hierarchy()
            self.path = root / f"ironkeeper-test-{server.port}"
            self.path.mkdir()
        except OSError as error:
            unavailable(f"cannot create a memory cgroup: {error}")
        self.limit = self.path / ("memory.max" if is_v2 else "memory.limit_in_bytes")
        self.resize(megabytes)
        swap = self.path / ("memory.swap.max" if is_v2 else "memory.swappiness")
        if swap.exists():
            swap.write_text("0")
        self.events = self.path / ("memory.events" if is_v2 else "memory.oom_control")
        server.launcher = ["sh", "-c", 'echo 0 > "$0" && exec "$@"', self.path / "cgroup.procs"]

    def resize(self, megabytes):
        self.limit.write_text(str(megabytes << 20))

    def close(self):
        """Stops the server. Returns how often the kernel has killed it."""
        if self.server.alive:
            self.server.kill()
        events = dict(line.split() for line in self.events.read_text().splitlines())
        self.path.rmdir()
        return int(events["oom_kill"])
