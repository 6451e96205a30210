"""Performs operator actions on real servers, and compares them with a model after each.

The model is the ledger, the part of it that each disk holds, and which disks are intact:

- If a quorum of intact members runs, every running member serves exactly the ledger.
- If only a minority runs, no member serves.
- Only `restore` and `accept_loss` roll the ledger back, to a state that the model predicts.
"""

import contextlib
import re
import shutil
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from kazoo.client import KazooClient
from kazoo.exceptions import NewConfigNoQuorumError, ReconfigInProcessError

from harness import corruption, histories, log_files, operator_commands, releases, zk
from harness.certificate_matrix import faketime
from harness.corruption import NO_QUORUM, current_log
from harness.model import ledger
from harness.model.generator import CURRENT, JAVA, RELEASE, Step
from harness.model.ledger import EMPTY, Ledger, Timeline
from harness.operator_commands import PASSWORD, REFUSED, USER, Cluster

ASKS_FOR_RECOVERY = re.compile(f"{NO_QUORUM}.*ironkeeper recover")
ASKS_FOR_WIPE = re.compile("Refusing to join the ensemble.*stop this server, move .* away")
TIMEOUT = 60
RETRY = {"max_tries": -1, "max_delay": 0.5, "deadline": TIMEOUT}
CONFIG = {
    "tickTime": 500,
    "initLimit": 30,
    "syncLimit": 10,
    "maxSessionTimeout": 60_000,
    "failoverTimeoutMs": 4000,
    "standaloneEnabled": "false",
    "preAllocSize": 64,
    "snapCount": 100,
    "audit.enable": None,
    "admin.enableServer": None,
    "admin.rateLimiterIntervalInMS": 0,
}


@dataclass
class Member:
    server: zk.Server
    program: str = CURRENT
    clock_hours: int = 0
    is_running: bool = False
    # What its disk holds, and whether the ensemble can rely on that.
    timeline: Timeline = EMPTY
    is_intact: bool = True
    has_diverged: bool = False
    was_recovered: bool = False


@dataclass
class Source:
    """A backup or a copy of files. It must restore all `zxids`; the last has the latest state."""

    path: Path
    timeline: Timeline
    zxids: range


class Deployment:
    def __init__(self, lab: zk.Lab) -> None:
        self.lab, self.ledger = lab, Ledger()
        self.cluster = Cluster(lab, [zk.OURS] * 5, config=CONFIG)
        self.lines = {n: self.cluster[1].config[f"server.{n}"] for n in range(1, 6)}
        self.members: dict[int, Member] = {}
        self.sources: dict[str, Source] = {}
        self.has_clock_offsets = False
        self.copies: list[zk.Server] = []
        self.copied = self.ledger.latest

    def run(self, steps: Iterable[Step]) -> None:
        """Prints each step in a form that can be pasted into a test."""
        for step in steps:
            print(f"{step},", flush=True)
            getattr(self, step[0])(*step[1:])

    @property
    def running(self) -> list[zk.Server]:
        return [member.server for member in self.members.values() if member.is_running]

    # ---- processes ----------------------------------------------------------------------------

    def start(self, ids: list[int]) -> None:
        self._launch(ids)
        if not self._is_quorum(len(self.running)):
            # An election is final after 0.2 s, and a recovered server leads alone after 3 s.
            was_recovered = any(self.members[n].was_recovered for n in ids)
            corruption.assert_idle_for(self.running, 4.5 if was_recovered else 1)
        if not self._has_intact_quorum() and self._intact_count():
            for member in self._each(ids):
                if member.timeline == EMPTY:
                    corruption.assert_no_intact_quorum(member.server)
        self._check()

    def stop(self, ids: list[int]) -> None:
        for member in self._each(ids):
            member.server.stop()
            member.is_running = False
        self._check()

    def kill(self, ids: list[int]) -> None:
        for member in self._each(ids):
            member.server.kill()
            member.is_running = False
        self._check()

    def install(self, ids: list[int], program: str) -> None:
        for member in self._each(ids):
            member.program = program

    def set_clock(self, ids: list[int], hours: int) -> None:
        self.has_clock_offsets = True
        for member in self._each(ids):
            member.clock_hours = hours

    def _launch(self, ids: list[int]) -> None:
        for member in self._each(ids):
            server, is_java = member.server, member.program == JAVA
            server.become(zk.JAVA if is_java else zk.OURS)
            server.program = releases.binary(releases.LAST) if member.program == RELEASE else None
            # Jetty and libfaketime both make a JVM much slower.
            server.flags = ["-Dzookeeper.admin.enableServer=false"] if is_java else []
            server.launcher = [] if is_java else _with_clock(member.clock_hours)
            member.is_running = True
        zk.launch(*(member.server for member in self._each(ids)))

    # ---- membership ---------------------------------------------------------------------------

    def create(self, membership: str, workload: str) -> None:
        self.ledger.only_updates = workload == "updates"
        for server in self.cluster.servers:
            server.config["reconfigEnabled"] = str(membership == "dynamic").lower()
        for n in (1, 2, 3):
            self._provision(n, voters=(1, 2, 3))

    def add_member(self, n: int) -> None:
        self._provision(n, voters=(*self.members, n))
        self._launch([n])
        self._wait_serving()
        self._reconfigure()
        self._check()

    def remove_member(self, n: int) -> None:
        server = self.members.pop(n).server
        self._reconfigure()
        server.kill()
        histories.wipe_disk(server)
        self._check()

    def remove_and_restart(self, n: int) -> None:
        member = self.members.pop(n)
        self._reconfigure()
        member.server.kill()
        corruption.remove(member.server.directory.glob("zoo.cfg*"))
        zk.start(member.server)
        self._check()
        member.server.kill()
        histories.wipe_disk(member.server)

    def edit_files(self, voters: list[int]) -> None:
        """Rewrites the files of the stopped ensemble. They are the first configuration from now."""
        for n in voters:
            host, _, _, rest = self.lines[n].split(":", 3)
            self.lines[n] = f"{host}:{zk.free_port()}:{zk.free_port()}:{rest}"
        for n, member in list(self.members.items()):
            if n in voters:
                self._provision(n, tuple(voters))
                self.members[n] = member
            else:
                histories.wipe_disk(self.members.pop(n).server)

    def copy_volumes(self) -> None:
        config = CONFIG | {"reconfigEnabled": self.cluster[1].config["reconfigEnabled"]}
        self.copies = Cluster(self.lab, [zk.OURS] * len(self.members), config=config).servers
        self.copied = self.ledger.latest
        for member, copy in zip(self.members.values(), self.copies, strict=True):
            shutil.copytree(member.server.version_2, copy.version_2)

    def run_copy(self) -> None:
        """The copy has all of the data, and neither ensemble sees the other's writes."""
        zk.start(*self.copies)
        for server in self.copies:
            with self._client(server) as client:
                assert ledger.read(client) == self.copied.znodes, "the copy has other data"
        with self._client(self.copies[0]) as client:
            client.retry(client.delete, ledger.ROOT, recursive=True)
        self._check()
        zk.kill(*self.copies)

    def recreate_container(self, ids: list[int]) -> None:
        """The data volume stays, and the configuration reverts to that of the first start."""
        for member in self._each(ids):
            corruption.remove(member.server.directory.glob("zoo.cfg*"))
            member.server.config_file()

    def _provision(self, n: int, voters: tuple[int, ...]) -> None:
        server = self.cluster[n]
        server.config |= {f"server.{m}": self.lines[m] if m in voters else None for m in self.lines}
        server.keeps_config = True
        self.members[n] = Member(server)
        self.recreate_container([n])

    def _reconfigure(self) -> None:
        lines = ",".join(f"server.{n}={self.lines[n]}" for n in self.members)

        def attempt() -> object:
            with contextlib.suppress(NewConfigNoQuorumError, ReconfigInProcessError):
                return client.retry(client.reconfig, None, None, lines)
            return None

        with self._client(self.running[0]) as client:
            zk.wait_for("the reconfiguration", attempt, TIMEOUT)

    # ---- disks --------------------------------------------------------------------------------

    def wipe(self, ids: list[int]) -> None:
        for member in self._each(ids):
            histories.wipe_disk(member.server)
            member.timeline, member.is_intact = EMPTY, False

    def copy_files(self, n: int) -> None:
        """Copies a running member as tar might: the state files are newer than the logs."""
        server, path = self.members[n].server, self.lab.directory / "copy"
        shutil.rmtree(path, ignore_errors=True)
        (path / "version-2").mkdir(parents=True)

        def copy(files: Iterable[Path]) -> None:
            for file in files:
                with contextlib.suppress(FileNotFoundError):
                    shutil.copy(file, path / "version-2")

        copy(log_files.files(server, "snapshot") + log_files.files(server, "log"))
        zxid = self.ledger.latest.zxid
        self.sources["copy"] = Source(path, self.ledger.timeline, range(zxid, zxid + 1))
        self._check()
        copy(file for file in server.version_2.iterdir() if not file.suffix)

    def replace_with_copy(self, ids: list[int]) -> None:
        copy = self.sources["copy"]
        for member in self._each(ids):
            histories.restore(copy.path / "version-2", member.server)
            member.timeline, member.is_intact = copy.timeline, False

    def run_standalone(self, n: int) -> None:
        """A member starts without its server list, and takes more writes than the ensemble."""
        member = self.members[n]
        stray = self.lab.server(zk.OURS, {"dataDir": member.server.data, "preAllocSize": 64})
        with self._client(stray.start()) as client:
            name = min(ledger.read(client))
            for _ in range(30):
                client.retry(client.set, f"{ledger.ROOT}/{name}", b"stray")
        stray.stop()
        member.is_intact, member.has_diverged = False, True

    # ---- recovery -----------------------------------------------------------------------------

    def recover(self, n: int) -> None:
        corruption.recover(self.members[n].server)
        self.members[n].was_recovered = True

    def accept_loss(self) -> None:
        """Follows the logged remedy, if the members wait. What the best disk holds must survive."""
        timelines = (member.timeline for member in self.members.values())
        self.ledger.timeline = max(timelines, key=lambda timeline: timeline[-1])
        if self.ledger.timeline == EMPTY:
            # The new ensemble reuses zxids, so they would be ambiguous in the old backup.
            shutil.rmtree(self.sources.pop("backup").path)
        elif self._asks_for_recovery():
            best = max(self.members, key=lambda n: _usable_zxid(self.members[n].server))
            print(f"# The remedy: recover server {best}")
            self.members[best].server.stop()
            self.recover(best)
            self._launch([best])
        self._verify_and_write()

    def _asks_for_recovery(self) -> bool:
        def asks() -> bool:
            return all(ASKS_FOR_RECOVERY.search(current_log(server)) for server in self.running)

        zk.wait_for("service or a remedy", lambda: asks() or self._all_serve(), TIMEOUT)
        return asks()

    # ---- backup and restore -------------------------------------------------------------------

    def backup(self, n: int) -> None:
        server, path = self.members[n].server, self.lab.directory / "backup"
        zk.wait_for("the AdminServer", lambda: zk.is_listening(server.config["admin.serverPort"]))
        points = self.cluster.json("backup", path, via=server)["restore_points"][-1]
        zxids = range(int(points["first_zxid"], 16), int(points["last_zxid"], 16) + 1)
        self.sources["backup"] = Source(path, self.ledger.timeline, zxids)
        self._check()

    def restore(self, source: str, option: str, percent_back: int) -> None:
        for member in self.members.values():
            target = ["--config", member.server.config_file()]
            member.timeline = self._restore(source, option, percent_back, target)
            member.is_intact = True
        self.ledger.timeline = self.members[1].timeline

    def restore_subtree(self, source: str, option: str, percent_back: int) -> None:
        target = ["--path", ledger.ROOT, *self.cluster.options()]
        restored = self._restore(source, option, percent_back, target)[-1]
        with self._client(self.running[0]) as client:
            self.ledger.record(client, self.ledger.latest.znodes | restored.znodes)
        self._check()

    def _restore(self, name: str, option: str, percent_back: int, target: list[object]) -> Timeline:
        """Restores an earlier state or, if that is refused, the last. Returns what to expect."""
        source = self.sources[name]
        writes = len(source.timeline) - 1
        wanted = source.timeline[: 1 + writes - writes * percent_back // 100]
        state, by_time = wanted[-1], option == "--to-time"
        point = f"@{state.time_ms / 1000:.3f}" if by_time else hex(state.zxid)
        if by_time and (later := ledger.at_same_time_again(source.timeline, wanted)):
            # Only a source that holds both states can tell that the time is ambiguous.
            probe = ["restore", source.path, "--to-zxid", hex(state.zxid), "--dry-run", *target]
            if "Restore point not available" in operator_commands.run(*probe, code=None).stderr:
                assert state.zxid not in source.zxids, "the source holds this point"
                wanted = later
        done = operator_commands.run("restore", source.path, option, point, *target, code=None)
        print(f"# {option} {point}, at {state.zxid:#x}: {done.stdout + done.stderr!r}")
        if done.returncode == 0:
            return wanted
        assert done.returncode == REFUSED
        # A time is promised only if the clocks agree, and a later transaction follows it.
        has_proof = not self.has_clock_offsets and state.zxid in source.zxids[1:-1]
        is_promised = has_proof if by_time else state.zxid in source.zxids
        assert not is_promised, "the source holds this point"
        operator_commands.run("restore", source.path, "--to-zxid", hex(source.zxids[-1]), *target)
        return source.timeline

    # ---- checks -------------------------------------------------------------------------------

    def _check(self) -> None:
        if self._has_intact_quorum():
            self._verify_and_write()

    def _verify_and_write(self) -> None:
        self._wait_serving()
        running = {n: member for n, member in self.members.items() if member.is_running}
        for n, member in running.items():
            with self._client(member.server) as client:
                served = ledger.read(client)
                config = client.retry(client.get, "/zookeeper/config")[0]
            assert served == self.ledger.latest.znodes, f"server {n} differs from the ledger"
            voters = {int(m) for m in re.findall(rb"server\.(\d+)=", config)}
            assert voters == set(self.members), f"server {n} has another membership"
        with self._client(self.running[0]) as client:
            self.ledger.write(client)
        zk.wait_for(
            "the writes to reach every disk",
            lambda: min(map(_stored_zxid, self.running)) >= self.ledger.latest.zxid,
            TIMEOUT,
        )
        for member in running.values():
            member.timeline = self.ledger.timeline
            member.is_intact, member.has_diverged = True, False

    def _wait_serving(self) -> None:
        """A diverged member may refuse to join instead. Its remedy must work then."""

        def serving() -> bool:
            for n, member in self.members.items():
                if member.has_diverged and ASKS_FOR_WIPE.search(current_log(member.server)):
                    print(f"# The remedy: empty server {n}")
                    member.server.stop()
                    self.wipe([n])
                    self._launch([n])
            return self._all_serve()

        zk.wait_for("all running members to serve", serving, TIMEOUT, every=0.05)

    def _all_serve(self) -> bool:
        for server in self.running:
            assert server.alive, f"{server.address} exited with {server.process.poll()}"
        return all(server.mode() for server in self.running)

    def _is_quorum(self, count: int) -> bool:
        return 2 * count > len(self.members)

    def _intact_count(self) -> int:
        return sum(member.is_running and member.is_intact for member in self.members.values())

    def _has_intact_quorum(self) -> bool:
        return self._is_quorum(self._intact_count())

    def _each(self, ids: list[int]) -> list[Member]:
        return [self.members[n] for n in ids]

    @contextlib.contextmanager
    def _client(self, server: zk.Server) -> Iterator[KazooClient]:
        client = self.cluster.client(
            server,
            auth_data=[("digest", f"{USER}:{PASSWORD}")],
            connection_retry=RETRY,
            command_retry=RETRY,
        )
        try:
            yield client
        finally:
            client.stop()
            client.close()


def _with_clock(hours: int) -> list[str]:
    """A launcher that offsets the wall clock."""
    offset = [f"LD_PRELOAD={faketime()}", f"FAKETIME={hours:+}h", "FAKETIME_DONT_FAKE_MONOTONIC=1"]
    return ["env", *offset] if hours else []


def _stored_zxid(server: zk.Server) -> int:
    snapshots = map(log_files.zxid_of, log_files.files(server, "snapshot"))
    return max([log_files.last_logged(server), *snapshots])


def _usable_zxid(server: zk.Server) -> int:
    done = operator_commands.run("recover", "--dry-run", server.config_file(), code=None)
    found = re.search(r"Usable data: .* up to zxid (0x\w+)", done.stdout)
    return int(found[1], 16) if found else 0
