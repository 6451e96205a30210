"""Our client library and Apache's Java client behind one line protocol, and a network that fails.

A line is `SESSION COMMAND ARGUMENT...`; rust/scripted.rs has the commands. Data is text, `null`, or
`*N` for N bytes. An ACL is `PERMISSIONS:SCHEME:ID`, or `none`. Modes and watch types are numbers.

In tests/interop, `python -m harness.scripted_clients` times both clients against our server.
"""

import contextlib
import os
import socket
import subprocess
import threading
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from harness import javatools, zk
from harness.prerequisites import unavailable


def build(directory: Path) -> Path:
    """Links the script's runner with the library of the release build, as an application would."""
    release, program = zk.REPO / "target/release", directory / "scripted"
    library = release / "libironkeeper.rlib"
    if not library.exists():
        unavailable(f"{library} does not exist: run `cargo build --release --features tls`")
    rustc = ["rustc", "--edition=2024", "-Cpanic=abort", f"-Ldependency={release}/deps"]
    rustc += [f"--extern=ironkeeper={library}", f"-o{program}", f"{zk.INTEROP}/rust/scripted.rs"]
    subprocess.run(rustc, check=True, cwd=zk.REPO)
    return program


class Runner:
    """One process, with any number of sessions."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self.process = process
        self.transcript: list[str] = []

    def ask(self, line: str) -> str:
        assert self.process.stdin and self.process.stdout
        print(line, file=self.process.stdin, flush=True)
        result: str = self.process.stdout.readline().strip()
        assert result, f"the client has ended at {line!r}, after {self.transcript[-5:]}"
        return result

    def do(self, lines: str) -> str:
        """Runs and records each line. Returns the last result."""
        for line in lines.strip().splitlines():
            result = self.ask(line.strip().replace("''", ""))
            self.transcript.append(f"{line.strip()} -> {result}")
        return result

    def cpu_seconds(self) -> float:
        fields = Path(f"/proc/{self.process.pid}/stat").read_text().rsplit(")", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def java_command(flags: Sequence[str] = ()) -> list[str]:
    options = ["-Dzookeeper.log.level=off", *flags]
    command: list[str] = javatools.command(
        "Scripted", classpath=javatools.compiled(), options=options
    )
    return command


@contextlib.contextmanager
def running(command: Sequence[str], flags: Sequence[str] = ()) -> Iterator[Runner]:
    """`flags` are the system properties of our library."""
    variables = os.environ | {"CLIENT_JVMFLAGS": " ".join(flags)}
    pipe = subprocess.PIPE
    with subprocess.Popen(
        zk.with_death_signal(command), stdin=pipe, stdout=pipe, encoding="utf-8", env=variables
    ) as process:
        try:
            yield Runner(process)
        finally:
            process.kill()


class Proxy:
    """The network between a client and a server."""

    def __init__(self, port: int) -> None:
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"
        self.is_down = False
        # The bytes that may still pass in each direction, and what happens then.
        self.budget = {"requests": float("inf"), "replies": float("inf")}
        self.is_silent = False
        self.links: list[tuple[socket.socket, socket.socket]] = []
        threading.Thread(target=self.accept, args=(port,), daemon=True).start()

    def accept(self, port: int) -> None:
        with contextlib.suppress(OSError):
            while True:
                near = self.listener.accept()[0]
                if self.is_down:
                    near.close()
                    continue
                far = socket.create_connection(("127.0.0.1", port))
                self.links.append((near, far))
                for ends in [(near, far, "requests"), (far, near, "replies")]:
                    threading.Thread(target=self.forward, args=ends, daemon=True).start()

    def forward(self, source: socket.socket, target: socket.socket, direction: str) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                allowed = int(min(len(data), self.budget[direction]))
                self.budget[direction] -= allowed
                target.sendall(data[:allowed])
                if allowed < len(data):
                    self.is_down = True
                    if self.is_silent:
                        return
                    break
        if not self.is_silent:
            shut_down(source, target)

    def fail_after(self, count: int, direction: str, is_silent: bool = False) -> None:
        """Ends the connection after `count` more bytes, or silently stops reading it."""
        self.budget[direction], self.is_silent = count, is_silent

    def cut(self) -> None:
        self.is_down = True
        for link in self.links:
            shut_down(*link)

    def heal(self) -> None:
        self.budget, self.is_silent = dict.fromkeys(self.budget, float("inf")), False
        self.is_down = False

    def inject(self, request: bytes) -> None:
        """Sends a request in the client's name. The reply ends the connection."""
        self.fail_after(0, "replies")
        self.links[-1][1].sendall(request)

    def close(self) -> None:
        self.cut()
        shut_down(self.listener)
        for end in [self.listener, *(end for link in self.links for end in link)]:
            end.close()


def shut_down(*ends: socket.socket) -> None:
    for end in ends:
        with contextlib.suppress(OSError):
            end.shutdown(socket.SHUT_RDWR)


def time_loads(name: str, runner: Runner, address: str) -> None:
    runner.do(f"a connect {address} 30000\na create /{name} x 0 31:world:anyone -1")
    for size, count in [(100, 20_000), (500_000, 400)]:
        for operation, window in [("set", 1), ("set", 64), ("get", 1), ("get", 64)]:
            line = f"a repeat {operation} /{name} *{size} {count} {window}"
            # The first round warms up the JVM.
            runner.ask(line)
            started, cpu = time.monotonic(), runner.cpu_seconds()
            assert runner.ask(line) == "ok"
            took, cpu = time.monotonic() - started, runner.cpu_seconds() - cpu
            print(
                f"{name} {operation} {size:6} bytes, window {window:2}: "
                f"{took / count * 1e6:7.1f} us, {cpu / count * 1e6:7.1f} us of CPU",
                flush=True,
            )


def main() -> None:
    with zk.Lab() as lab:
        server = lab.server(zk.OURS, config={"forceSync": "no"}).start()
        # The tests' JVMs lack the optimizing compiler.
        java = java_command(["-XX:TieredStopAtLevel=4"])
        for name, command in [("ours", [str(build(lab.directory))]), ("java", java)]:
            with running(command) as runner:
                time_loads(name, runner, server.address)


if __name__ == "__main__":
    main()
