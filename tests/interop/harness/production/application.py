"""Runs java/Application.java."""

import contextlib
import subprocess
from dataclasses import dataclass, field

from harness import javatools, zk
from harness.production.site import Site

SMALL_HEAP = ["-Xmx64m", "-XX:+ExitOnOutOfMemoryError"]


class ApplicationFailed(Exception):
    """The application has exited. The text says what it has lost."""


@dataclass
class Report:
    longest_wait: float = 0
    # The types of the events for each path.
    events: dict[str, set[str]] = field(default_factory=dict)


class Application:
    def __init__(self, site: Site, addresses: list[str]) -> None:
        """Returns once the application holds its lock."""
        settings = site.client_properties("application")
        properties = (f"-D{name}={value}" for name, value in settings.items())
        command = javatools.command(
            "Application",
            ",".join(addresses),
            classpath=javatools.compiled(),
            options=[*SMALL_HEAP, *properties],
        )
        with (site.directory / "application.log").open("a") as log:
            pipe = subprocess.PIPE
            self.process = subprocess.Popen(
                zk.with_death_signal(command), stdin=pipe, stdout=pipe, stderr=log, text=True
            )
        self._answer()

    def use(self, addresses: list[str]) -> None:
        self._ask(f"servers {','.join(addresses)}")

    def report(self) -> Report:
        """What has happened since the last report."""
        report = Report()
        for kind, text in self._ask("report"):
            if kind == "waited":
                report.longest_wait = int(text) / 1000
            elif kind == "event":
                types, path = text.split(" ", 1)
                report.events[path] = set(types.split(","))
        return report

    def close(self) -> None:
        with contextlib.suppress(subprocess.TimeoutExpired, BrokenPipeError, ValueError):
            self.process.communicate(timeout=10)
        self.process.kill()
        self.process.wait()

    def _ask(self, line: str) -> list[tuple[str, str]]:
        assert self.process.stdin
        with contextlib.suppress(BrokenPipeError):
            print(line, file=self.process.stdin, flush=True)
        return self._answer()

    def _answer(self) -> list[tuple[str, str]]:
        assert self.process.stdout
        lines: list[tuple[str, str]] = []
        for line in self.process.stdout:
            kind, _, text = line.rstrip("\n").partition(" ")
            if kind == "ok":
                return lines
            if kind == "failed":
                raise ApplicationFailed(text)
            lines.append((kind, text))
        raise ApplicationFailed("ran out of memory" if "OutOfMemory" in str(lines) else "exited")
