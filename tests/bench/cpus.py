"""Simulates a server's CPU count, and reads its CPU time."""

import contextlib
import subprocess
import time
from collections import Counter
from pathlib import Path
from typing import NamedTuple

from servers import REPO, Server

# IronKeeper starts no further threads for more CPUs.
COUNT = 8


class Thread(NamedTuple):
    pid: int
    tid: int
    name: str

    @property
    def is_jit(self) -> bool:
        """The JIT compiler's work does not grow with the requests."""
        return "Compiler" in self.name


def simulate(server: Server, *java_options: str) -> None:
    """The server starts its threads for COUNT CPUs, but runs on the real ones."""
    if server.kind == "java":
        # The time of a JIT thread that has exited could not be told from that of the others.
        options = f"-XX:ActiveProcessorCount={COUNT}", "-XX:-UseDynamicNumberOfCompilerThreads"
        server.environment["JAVA_TOOL_OPTIONS"] = " ".join([*options, *java_options])
        return
    library = server.directory / "cpus.so"
    source = REPO / "tests/support/cpus.c"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source], check=True)
    server.environment |= {"LD_PRELOAD": str(library), "CPUS": str(COUNT)}


def nanoseconds_by_thread(*servers: Server) -> Counter[Thread]:
    times: Counter[Thread] = Counter()
    for server in servers:
        for task in Path(f"/proc/{server.pid}/task").iterdir():
            # A thread may exit meanwhile.
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                thread = Thread(server.pid, int(task.name), (task / "comm").read_text().strip())
                times[thread] = int((task / "schedstat").read_text().split()[0])
    return times


def jit_nanoseconds(times: Counter[Thread]) -> int:
    return sum(nanoseconds for thread, nanoseconds in times.items() if thread.is_jit)


def nanoseconds(server: Server) -> int:
    """Includes threads that have exited, such as Java's for a four-letter word. Omits the JIT."""
    # The ID that clock_getcpuclockid(3) returns.
    clock = (~server.pid << 3) | 2
    return time.clock_gettime_ns(clock) - jit_nanoseconds(nanoseconds_by_thread(server))
