"""The time and peak RSS of the commands that walk a tree, against a standalone server.

    python3 tests/bench/znode_commands.py [--java] [ZNODES...]

IRONKEEPER_BIN names the program. The default sizes are 100,000 and a million znodes.
"""

import argparse
import contextlib
import json
import re
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from servers import BINARY, new_server

VALUE = "x" * 100
# The children of each parent. None puts all znodes below one parent.
SHAPES = {"1,000 children each": 1_000, "2 children each": 2, "one parent": None}


def paths(znodes: int, children: int, index: int = 0, path: str = "") -> Iterator[str]:
    """A complete tree, in the order of an export."""
    yield path or "/"
    first = index * children + 1
    for child in range(first, min(first + children, znodes)):
        yield from paths(znodes, children, child, f"{path}/n{child - first:07}")


def write_export(file: Path, znodes: int, children: int) -> None:
    with file.open("w") as out:
        print(json.dumps({"format": "ironkeeper-export", "version": 1}), file=out)
        for path in paths(znodes, children):
            print(json.dumps({"path": path, "data": VALUE}), file=out)
        print(json.dumps({"end": True}), file=out)


def measure(command: list[str], export: Path) -> tuple[float, float]:
    """Seconds and MB. RSS is sampled, since wait4 would include that of this process."""
    started, peak_kb = time.monotonic(), 0
    with export.open() as stdin, tempfile.TemporaryFile("w+") as stderr:
        process = subprocess.Popen(command, stdin=stdin, stdout=subprocess.DEVNULL, stderr=stderr)
        while process.poll() is None:
            with contextlib.suppress(OSError):
                status = Path(f"/proc/{process.pid}/status").read_text()
                peak_kb = max([peak_kb, *map(int, re.findall(r"VmHWM:\s+(\d+)", status))])
            time.sleep(0.01)
        stderr.seek(0)
        assert process.returncode == 0, f"{command}: {stderr.read()}"
    return time.monotonic() - started, peak_kb / 1024


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("znodes", nargs="*", type=int, default=[100_000, 1_000_000])
    parser.add_argument("--java", action="store_true", help="use Apache's server")
    options = parser.parse_args()
    commands = [
        ("import", "import /t"),
        ("import again", "import /t"),
        ("ls", "ls /t --recursive --long"),
        ("export", "export /t"),
        ("delete, dry run", "delete /t --recursive --older-than 0s --dry-run"),
        ("delete", "delete /t --recursive"),
    ]
    print("| znodes | shape |", " | ".join(name for name, _ in commands), "|")
    print("|---:|---|" + "---:|" * len(commands))
    for znodes in options.znodes:
        for shape, children in SHAPES.items():
            with tempfile.TemporaryDirectory() as directory:
                export = Path(directory, "export.jsonl")
                write_export(export, znodes, children or znodes)
                server = new_server("java" if options.java else "ours", Path(directory, "server"))
                address = ["--server", f"127.0.0.1:{server.port}"]
                server.start()
                try:
                    rows = [measure([BINARY, *it.split(), *address], export) for _, it in commands]
                finally:
                    server.stop()
            cells = " | ".join(f"{seconds:.1f} s, {mb:.0f} MB" for seconds, mb in rows)
            print(f"| {znodes:,} | {shape} | {cells} |", flush=True)


if __name__ == "__main__":
    main()
