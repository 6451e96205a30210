"""The scenario of `tests/bench/run --large`: what three servers take for work that grows with the
data, and how long light clients wait meanwhile."""

import contextlib
import http.client
import os
import subprocess
import time
from collections.abc import Callable, Iterable
from pathlib import Path

import wire
from harness import zk
from harness.admin_server import SUPER, digest
from light_clients import connect, timed
from plan import Plan
from results import Figures, Rounds, Tables, comparison, markdown, with_range
from servers import Ensemble, Server, wait_for

ZNODES, QUICK_ZNODES = 5_000_000, 20_000
# The children of each parent. One multi changes one parent's.
CHILDREN = 200
OUTSTANDING = 3
VALUE = bytes(100)
# In a path, it stands for the number of the parent.
NUMBER = "######"
PATHS = [f"/d{NUMBER}/n{n:04}" for n in range(CHILDREN)]
SETTINGS: dict[str, object] = {
    "admin.snapshot.enabled": "true",
    "admin.rateLimiterIntervalInMS": 0,
    "DigestAuthenticationProvider.superDigest": digest("super:test"),
}


class LargeEnsemble(Ensemble):
    def __init__(self, name: str, directory: Path, znodes: int, before: str | None) -> None:
        kind = "java" if name == "java" else "ours"
        # Only the build under test must sync within the sample configuration's limit.
        config = SETTINGS if name == "ours" else SETTINGS | {"initLimit": 150}
        super().__init__(kind, directory / name, config)
        self.parents = znodes // CHILDREN
        for server in self.servers:
            server.heap_mb = 500 + znodes * 700 // 10**6
            server.program = before if name == "before" else server.program
            server.config |= zk.with_http()

    def leader(self, deadline: float = 60) -> Server:
        return super().leader(deadline)

    def leader_last(self) -> list[Server]:
        leader = self.leader()
        return sorted(self.servers, key=lambda server: server is leader)

    def epoch(self) -> int:
        return int((self.leader().data / "version-2/currentEpoch").read_text())

    def for_each_parent(self, operations: Iterable[tuple[int, bytes]]) -> None:
        """Sends one multi for each parent to the leader."""
        client, body = connect(self.leader()), wire.multi(*operations)
        for parent in range(self.parents + OUTSTANDING):
            if parent < self.parents:
                client.send(wire.MULTI, body.replace(NUMBER.encode(), b"%06d" % parent))
            if parent >= OUTSTANDING:
                reply = client.read()
                if not reply or any(reply[12:16]) or reply[16:20] == wire.i32(wire.ERROR):
                    raise RuntimeError(f"the multi of parent {parent - OUTSTANDING} has failed")
        client.end()

    def take_snapshot(self, server: Server) -> None:
        link = http.client.HTTPConnection("127.0.0.1", server.config["admin.serverPort"])
        link.request("GET", "/commands/snapshot?streaming=false", headers=SUPER)
        if (response := link.getresponse()).status != 200:
            raise RuntimeError(f"the snapshot has failed: {response.status} {response.read()!r}")

    def wait_until_idle(self) -> None:
        """Snapshots and garbage collection go on after the step that has caused them."""

        def cpu_seconds() -> float:
            stats = (Path(f"/proc/{server.pid}/stat").read_text() for server in self.servers)
            ticks = sum(int(field) for stat in stats for field in stat.split()[13:15])
            return ticks / os.sysconf("SC_CLK_TCK")

        def is_idle() -> bool:
            before = cpu_seconds()
            time.sleep(0.5)
            return cpu_seconds() - before < 0.05

        wait_for("idle servers", is_idle, 300)


def poll(what: str, condition: Callable[[], object], every: float = 0.02) -> None:
    """Asking more often would take CPU time from the servers."""
    wait_for(what, condition, 300, every)


def fill(figures: Figures, ensemble: LargeEnsemble) -> None:
    with timed(figures, "fill", ensemble.servers):
        paths = [f"/d{NUMBER}", *PATHS]
        ensemble.for_each_parent((wire.CREATE, wire.create(path, VALUE)) for path in paths)


def set_all(ensemble: LargeEnsemble) -> None:
    change = wire.buffer(VALUE) + wire.i32(-1)
    ensemble.for_each_parent((wire.SET_DATA, wire.string(path) + change) for path in PATHS)


def rewrite(figures: Figures, ensemble: LargeEnsemble) -> None:
    with timed(figures, "rewrite", ensemble.servers):
        set_all(ensemble)


def snapshot(figures: Figures, ensemble: LargeEnsemble) -> None:
    with timed(figures, "snapshot", ensemble.servers):
        ensemble.take_snapshot(ensemble.leader())


def backup(figures: Figures, ensemble: LargeEnsemble) -> None:
    leader = ensemble.leader()
    if leader.kind == "java":
        return
    password = leader.directory / "password"
    password.write_text("test\n")
    command = [leader.program, "backup", leader.directory / "backup"]
    command += ["--config", leader.config_file(), "--user", "super", "--password-file", password]
    with timed(figures, "backup", ensemble.servers):
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)


def join_and_restart(figures: Figures, ensemble: LargeEnsemble) -> None:
    """The restart loads the snapshot that the SNAP has left, from the page cache."""
    follower, *others = ensemble.leader_last()
    follower.kill()
    follower.wipe()
    os.sync()
    with timed(figures, "join by SNAP", others):
        follower.start(wait=False)
        poll("the follower", follower.mode)
    follower.stop()
    subprocess.run(
        ["cat", *follower.data.glob("*/snapshot.*")], check=True, stdout=subprocess.DEVNULL
    )
    with timed(figures, "restart", others):
        follower.start(wait=False)
        poll("the follower", follower.mode)


def delete_half(figures: Figures, ensemble: LargeEnsemble) -> None:
    with timed(figures, "delete half", ensemble.servers):
        deletes = ((wire.DELETE, wire.string(path) + wire.i32(-1)) for path in PATHS[::2])
        ensemble.for_each_parent(deletes)
    figures["peak RSS, MB"] = max(server.rss_mb("VmHWM") for server in ensemble.servers)


Step = Callable[[Figures, LargeEnsemble], None]
STEPS: list[Step] = [fill, rewrite, snapshot, backup, join_and_restart, delete_half]


def take_step(figures: Figures, ensemble: LargeEnsemble, step: Step) -> None:
    epoch = ensemble.epoch()
    step(figures, ensemble)
    ensemble.wait_until_idle()
    figures["elections"] = figures.pop("elections", 0) + ensemble.epoch() - epoch


def measure(plan: Plan, znodes: int) -> Rounds:
    rounds = plan.new_rounds()
    ensembles = {
        kind: LargeEnsemble(kind, plan.directory, znodes, plan.before) for kind in plan.kinds
    }
    with contextlib.ExitStack() as stack:
        for ensemble in ensembles.values():
            stack.callback(ensemble.stop)
            zk.start(*ensemble, deadline=300)
        for step in STEPS:
            # The other steps run once: they are long, or cannot be repeated.
            if step is join_and_restart:
                rounds.each(ensembles, take_step, step)
            else:
                for kind, ensemble in ensembles.items():
                    take_step(rounds.figures[kind][0], ensemble, step)
    for first, *later in rounds.figures.values():
        first["elections"] += sum(figures.pop("elections") for figures in later)
    return rounds


def tables(rounds: Rounds) -> Tables:
    columns = ["longest wait, ms", "without disk stalls, ms"]
    rows = []
    for step in (name.removesuffix(", s") for name in rounds.names if name.endswith(", s")):
        seconds = " / ".join(with_range(rounds.values(kind, f"{step}, s")) for kind in rounds.kinds)
        rows.append([step, seconds, *(rounds.pair(f"{step}: {column}") for column in columns)])
    return {
        "large-tree": markdown(["step", "duration, s", *columns], rows),
        "large-tree-totals": comparison(rounds, ["peak RSS, MB", "elections"], with_ratios=False),
    }
