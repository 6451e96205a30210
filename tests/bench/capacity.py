"""How many znodes one server holds in a memory cgroup. Java's heap is two thirds of the limit.

usage, as root: python3 tests/bench/capacity.py VALUE_BYTES LIMIT_MB...
"""

import contextlib
import sys
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
sys.path[:0] = [str(TESTS / "interop"), str(TESTS / "golden")]

import wire
from harness import tree, zk
from harness.cgroups import MemoryCgroup

# Small, because Java keeps the last 500 transactions in memory.
BATCH_BYTES = 10_000


def capacity(kind: str, value_bytes: int, limit_mb: int) -> int:
    """Creates znodes until the server refuses, exits, or is silent for 30 s."""
    heap = [f"-Xmx{limit_mb * 2 // 3}m", "-XX:+ExitOnOutOfMemoryError"]
    batch = max(1, BATCH_BYTES // (value_bytes + 50))
    count = 0
    with zk.Lab() as lab:
        server = lab.server(kind, {"forceSync": "no"}, heap if kind == zk.JAVA else [])
        cgroup = MemoryCgroup(server, limit_mb)
        try:
            client = tree.client(server.start())
            client.socket.settimeout(30)
            while True:
                paths = (f"/{n:08}" for n in range(count, count + batch))
                creates = ((wire.CREATE, wire.create(path, bytes(value_bytes))) for path in paths)
                with contextlib.suppress(OSError):
                    client.send(wire.MULTI, wire.multi(*creates))
                reply = client.read()
                client.log.clear()
                if reply is None or reply[16:20] != wire.i32(wire.CREATE):
                    return count
                count += batch
        finally:
            if cgroup.close():
                print(f"The kernel has killed {kind} in {limit_mb} MB", file=sys.stderr)


if __name__ == "__main__":
    if len(sys.argv) < 3 or not all(word.isdigit() for word in sys.argv[1:]):
        sys.exit(__doc__)
    size, *limits = map(int, sys.argv[1:])
    for limit in limits:
        java, ours = (capacity(kind, size, limit) for kind in (zk.JAVA, zk.OURS))
        print(f"| {limit} MB | {size:,} | {java:,} | {ours:,} | {ours / java:.2f} |", flush=True)
