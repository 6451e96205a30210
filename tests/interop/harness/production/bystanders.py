"""What those who take no part in an operator's step may notice of it.

The application keeps its session and its lock, gets events only for what the operator has asked to
change, and never waits out a time limit of the servers. No member logs an error or an audit
failure, nobody is paged, and no alert remains.
"""

import contextlib
import re
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from harness import zk
from harness.production.alerts import Recording
from harness.production.application import Application, ApplicationFailed, Report
from harness.production.site import Site

# Just below syncLimit, the guide's shortest time limit, and many times what an election takes.
STALL = 8
# The status in /proc of a thread that is writing a server's log or audit log.
BUSY_LOG_WRITER = re.compile(r"\((logging|audit)\) [RD] ")
# Only IronKeeper's errors have this form. Java logs one whenever a learner leaves.
COMPLAINT = re.compile(r"^.*(?: - ERROR |\bresult=failure\b).*$", re.MULTILINE)


class Member(NamedTuple):
    client_address: str
    # None if it is not scraped.
    metrics_address: str | None


class Disturbance(NamedTuple):
    step: str
    # The same in every run that has this disturbance, unlike the example.
    kind: str
    example: str = ""

    @property
    def is_loss(self) -> bool:
        return self.kind.startswith("the application lost")

    def __str__(self) -> str:
        return f"{self.step}: {self.kind}{self.example and f', such as {self.example}'}"


def confirmed(runs: list[list[Disturbance]]) -> list[Disturbance]:
    """A busy host can disturb one run. So what counts is a loss, or what shows in every run."""
    in_all = set.intersection(*({(it.step, it.kind) for it in run} for run in runs))
    return [it for it in runs[-1] if it.is_loss or (it.step, it.kind) in in_all]


class Bystanders:
    def __init__(self, site: Site, logs: Callable[[], Iterable[Path]]) -> None:
        """logs: lists the current logs and audit logs of all servers."""
        self.disturbances: list[Disturbance] = []
        self._site, self._logs = site, logs
        self._offsets: dict[tuple[Path, int], int] = {}
        self._members: list[Member] = []
        self._application: Application | None = None
        self._recording: Recording | None = None
        self._step = ""

    def follow(self, members: list[Member]) -> None:
        """Changes the application's connect string, and the targets of Prometheus."""
        old, self._members = self._addresses(), members
        if self._recording:
            self._recording.targets = self._targets()
        if self._application and old != self._addresses():
            with self._noting_failure():
                self._application.use(self._addresses())

    @property
    def are_present(self) -> bool:
        return self._recording is not None

    def start(self) -> None:
        """The ensemble must be serving."""
        self._application = Application(self._site, self._addresses())
        self._recording = Recording(self._targets(), self._site.client_context())
        self._new_complaints()

    def stop(self) -> None:
        """Judges the alerts since the start. Nothing counts until the next one."""
        if recording := self._recording:
            recording.finish()
            self.close()
            for name in sorted(recording.pages(self._site.directory)):
                self._note(f"{name} has paged by the end of this step")
            for name in sorted(recording.lasting_alerts(self._site.directory)):
                self._note(f"{name} remains")

    def close(self) -> None:
        if self._recording:
            self._recording.stop()
        if self._application:
            self._application.close()
        self._application = self._recording = None

    def check(
        self, step: str, named: Iterable[str] = (), may_log: bool = False, downtime: float = 0
    ) -> None:
        """Judges the time since the last check. named: the paths that the operator has given.
        may_log: the step is one that the servers must refuse or report. downtime: the seconds for
        which it has left too few servers running."""
        if not self.are_present:
            return
        self._step = step
        with self._noting_failure():
            assert self._application
            self._judge(self._application.report(), set(named), downtime)
        # The servers log in the background, and an error must not count against the next step.
        zk.wait_for("the logs to be written", _are_logs_written)
        if (lines := self._new_complaints()) and not may_log:
            for kind, line in {_kind_of(line): line for line in lines}.items():
                self._note(kind, line)

    def _judge(self, report: Report, named: set[str], downtime: float) -> None:
        if report.longest_wait > downtime + STALL:
            self._note("the application waits out a time limit", f"{report.longest_wait} s")
        unasked = [path for path, types in report.events.items() if not _asked(path, types, named)]
        if unasked:
            self._note("the application gets events that nobody has asked for", unasked[0])

    @contextlib.contextmanager
    def _noting_failure(self) -> Iterator[None]:
        """Starts the application again, so that the later steps are judged too."""
        try:
            yield
        except ApplicationFailed as failure:
            self._note(f"the application {failure}")
            assert self._application
            self._application.close()
            self._application = Application(self._site, self._addresses())

    def _note(self, kind: str, example: str = "") -> None:
        self.disturbances.append(Disturbance(self._step, kind, example))
        print(f"# Disturbance: {self.disturbances[-1]}", flush=True)

    def _new_complaints(self) -> list[str]:
        lines = []
        for path in self._logs():
            with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
                # A rotated log keeps its inode.
                key = (path.parent, path.stat().st_ino)
                file.seek(self._offsets.get(key, 0))
                text = file.read().rpartition(b"\n")[0]
                self._offsets[key] = self._offsets.get(key, 0) + len(text)
                if b"ERROR" in text or b"result=failure" in text:
                    lines += COMPLAINT.findall(text.decode(errors="replace"))
        return lines

    def _addresses(self) -> list[str]:
        return [member.client_address for member in self._members]

    def _targets(self) -> list[str]:
        return [member.metrics_address for member in self._members if member.metrics_address]


def _are_logs_written() -> bool:
    for process in Path("/proc").glob("[0-9]*"):
        # A process or thread may end meanwhile.
        with contextlib.suppress(OSError):
            if any(BUSY_LOG_WRITER.search(it.read_text()) for it in process.glob("task/*/stat")):
                return False
    return True


def _kind_of(line: str) -> str:
    return (
        "a member logs an audit failure" if "result=failure" in line else "a member logs an error"
    )


def _asked(path: str, types: set[str], named: set[str]) -> bool:
    """A named znode or its parent may change in any way. One below it must not come and go."""
    if any(_contains(path, it) for it in named):
        return True
    is_temporary = {"NodeCreated", "NodeDeleted"} <= types
    return not is_temporary and any(_contains(it, path) for it in named)


def _contains(subtree: str, path: str) -> bool:
    return f"{path}/".startswith(f"{subtree.rstrip('/')}/")
