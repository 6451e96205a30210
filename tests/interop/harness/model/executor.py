"""Performs the steps of a runbook on either implementation, and checks the writes that it keeps."""

import contextlib
import itertools
import os
import re
import shutil
import signal
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

import wire
from harness import corruption, log_files, operator_commands, releases, tree, zk
from harness.corruption import NO_QUORUM, current_log
from harness.model import runbooks
from harness.model.generator import Step
from harness.model.runbooks import LOGS, SNAPSHOTS, Hosts, Layout, without
from harness.model.writer import Writer, logged_in

TIMEOUT = 60
JOIN_TIMEOUT = 2
# Just below the shortest of USUAL_TIMEOUTS, and many times what an election takes.
STALL = 8
# The steps whose failure is a verdict on the servers.
CHECKS = ("check", "reconfigure")
CONFIG = {
    "tickTime": 500,
    "initLimit": 20,
    "syncLimit": 20,
    "maxSessionTimeout": tree.WHOLE_TEST,
    "failoverTimeoutMs": 10_000,
    "preAllocSize": 64,
    "snapCount": 100,
}
USUAL_TIMEOUTS = {"tickTime": 2000, "initLimit": 10, "syncLimit": 5, "failoverTimeoutMs": None}
# Java otherwise waits for up to a minute before it repeats its vote.
JAVA_FLAGS = ["-Dzookeeper.fastleader.maxNotificationInterval=2000"]
ZNODE_NAME = re.compile(rb"/([a-z][a-z0-9-]+)")

T = TypeVar("T")


@dataclass
class Failure:
    """The first check that failed. `step` is its index in the runbook."""

    step: int
    reason: str
    is_wrong_data: bool


class WrongData(AssertionError):
    """A server lacks an acknowledged write, or has a discarded one."""


def perform(kind: str, steps: Sequence[Step]) -> Failure | None:
    with contextlib.closing(Executor(kind)) as executor:
        return executor.perform(steps)


class Executor:
    FILLER = b""

    def __init__(self, kind: str) -> None:
        self.lab, self.kind = zk.Lab(), kind
        self.options: Sequence[str] = ()
        # By server ID. The default is the current build.
        self.programs: dict[int, Path] = {}
        self.servers: dict[int, zk.Server] = {}
        self.running: dict[int, zk.Server] = {}
        # By server ID, so that a line with 0.0.0.0 stays the same on another host.
        self.ports: dict[int, str] = {}
        # What each host had stored when it stopped, and the hosts that then started with less.
        self.stored: dict[int, list[int]] = {}
        self.behind: set[int] = set()
        # The hosts in each host's server lines.
        self.peers: dict[int, Hosts] = {}
        self.kept: set[str] = set()
        # Writes without a reply, which are kept once a server has shown them.
        self.uncertain: set[str] = set()
        self.backups: dict[str, set[str]] = {}
        self.serial = itertools.count()
        self.writer: Writer | None = None
        self.stall = STALL
        # The indexes of the current step, and of the checks that passed only late or with help.
        self.step = 0
        self.stalled: set[int] = set()
        self.remedied: set[int] = set()

    def perform(self, steps: Sequence[Step]) -> Failure | None:
        """Prints each step in a form that can be pasted into a test."""
        for index, step in enumerate(steps):
            print(f"{step},  # {index}", flush=True)
            self.step = index
            try:
                self._perform_step(step)
            except AssertionError as error:
                self._print_logs()
                if step[0] not in CHECKS:
                    raise
                return Failure(index, str(error).splitlines()[0], isinstance(error, WrongData))
        return None

    def _perform_step(self, step: Step) -> None:
        start = time.monotonic()
        getattr(self, step[0])(*step[1:])
        seconds = time.monotonic() - start
        if step[0] in CHECKS and seconds > self.stall:
            print(f"# That took {seconds:.0f} s")
            self._print_logs()
            self.stalled.add(self.step)

    def _print_logs(self) -> None:
        for host, server in self.running.items():
            print(f"--- log of {self.kind} on host {host}:\n{server.tail()}")

    def close(self) -> None:
        if self.writer:
            self.writer.stop()
        self.lab.close()

    def use(self, *options: str) -> None:
        self.options = options

    def begin(self, procedure: str) -> None:
        """A heading in the printed steps."""

    # ---- processes ----------------------------------------------------------------------------

    def install(self, commit: str | None) -> None:
        """From now on, servers start as this release, or else as the current build."""
        self.programs = {}
        if commit and self.kind == zk.OURS:
            self.programs = dict.fromkeys(range(10), releases.binary(commit))

    def start(self, hosts: Hosts) -> None:
        for host in hosts:
            self.running[host] = self.servers[host]
            self.running[host].program = self.programs.get(host % 10)
            if self._has_lost_data(host):
                self.behind.add(host)
        zk.launch(*(self.running[host] for host in hosts))

    def stop(self, hosts: Hosts) -> None:
        self._signal(hosts, signal.SIGTERM)

    def kill(self, hosts: Hosts) -> None:
        self._signal(hosts, signal.SIGKILL)

    def let_join(self, host: int, seconds: int = JOIN_TIMEOUT) -> None:
        """During a rolling edit, whether a member can join depends on which one leads."""
        with contextlib.suppress(AssertionError):
            zk.wait_for("the member to join", self.running[host].mode, seconds, every=0.1)

    def _signal(self, hosts: Hosts, number: int) -> None:
        processes = [self.running.pop(host).process for host in hosts]
        for process in processes:
            process.send_signal(number)
        for process in processes:
            process.wait(TIMEOUT)
        self.stored |= {host: self._position(host) for host in hosts}

    # ---- configuration ------------------------------------------------------------------------

    def configure(self, hosts: Hosts, voters: Hosts, observers: Hosts, quorum: str) -> None:
        """Replaces zoo.cfg, and removes any dynamic configuration files."""
        for host in hosts:
            server = self._server(host)
            self.peers[host] = voters + observers
            corruption.remove(server.directory.glob("zoo.cfg*"))
            with server.config_file().open("a") as file:
                if quorum != runbooks.STANDALONE:
                    print(
                        *self._lines(host, Layout(voters, observers, quorum)), sep="\n", file=file
                    )

    def reconfigure(self, voters: Hosts, observers: Hosts) -> None:
        lines = self._server_lines(Layout(voters, observers))
        request = wire.i32(-1) * 2 + wire.string(",".join(lines)) + wire.i64(-1)

        def send(client: wire.Connection) -> None:
            tree.authenticate(client, "super:test")
            tree.must(client, wire.RECONFIG, request)

        self._session(next(host for host in voters if host in self.running), send)

    def _lines(self, own: int, layout: Layout) -> Iterator[str]:
        yield f"reconfigEnabled={str(runbooks.RECONFIG in self.options).lower()}"
        yield "standaloneEnabled=false"
        if own in layout.observers:
            yield "peerType=observer"
        yield from self._server_lines(layout, own)

    def _server_lines(self, layout: Layout, own: int | None = None) -> Iterator[str]:
        for host in layout.hosts:
            address = self._server(host).host
            if host == own and runbooks.WILDCARD in self.options:
                address = "0.0.0.0"
            role = "observer" if host in layout.observers else "participant"
            yield f"server.{host % 10}={address}:{self.ports[host % 10]}:{role}"
        if layout.quorum == runbooks.GROUPS:
            for number, group in enumerate(layout.groups, 1):
                yield f"group.{number}={':'.join(str(host % 10) for host in group)}"

    def _server(self, host: int) -> zk.Server:
        if host not in self.servers:
            site, sid = divmod(host, 10)
            flags = [] if self.kind == zk.OURS else JAVA_FLAGS
            server = self.servers[host] = self.lab.server(self.kind, CONFIG, [*flags, tree.SUPER])
            server.host = server.config["clientPortAddress"] = f"127.0.{site + 1}.{sid}"
            server.keeps_config = True
            if runbooks.USUAL_TIMEOUTS in self.options:
                server.config |= USUAL_TIMEOUTS
            if runbooks.LOG_DIR in self.options:
                server.config["dataLogDir"] = server.directory / "datalog"
            (server.data / "myid").write_text(f"{sid}\n")
            if sid not in self.ports:
                self.ports[sid] = f"{zk.free_port()}:{zk.free_port()}"
        return self.servers[host]

    # ---- files --------------------------------------------------------------------------------

    def back_up(self, host: int, name: str, tool: str) -> None:
        source, target = self.servers[host].directory, self.lab.directory / name
        shutil.rmtree(target, ignore_errors=True)
        if tool == "newest snapshot":
            files = self._full_snapshots(host)[-1:]
        else:
            files = _files(source, runbooks.EVERYTHING)
        _copy(files, source, target, link=tool == "cp -al")
        self.backups[name] = set(self.kept)

    def copy(self, hosts: Hosts, backup: str, patterns: str) -> None:
        source = self.lab.directory / backup
        for host in hosts:
            _copy(_files(source, patterns), source, self._server(host).directory)

    def delete(self, hosts: Hosts, patterns: str) -> None:
        for host in hosts:
            corruption.remove(_files(self._server(host).directory, patterns))

    def purge(self, hosts: Hosts) -> None:
        """Keeps only the newest snapshot, and the logs that it needs."""
        for host in hosts:
            zxid = log_files.zxid_of(self._full_snapshots(host)[-1])
            for pattern in (SNAPSHOTS, LOGS):
                files = self._by_zxid(host, pattern)
                corruption.remove([file for file in files if log_files.zxid_of(file) <= zxid][:-1])

    def unmount_logs(self, hosts: Hosts) -> None:
        for host in hosts:
            shutil.rmtree(self.servers[host].config["dataLogDir"] / "version-2")

    def snapshot(self) -> None:
        """Sends filler transactions until every server has all kept writes in a snapshot."""
        filler = (wire.SET_DATA, wire.string("/") + wire.buffer(self.FILLER) + wire.i32(-1))
        first = min(self.running)
        batch = [filler] * (self.running[first].config["snapCount"] // 5)

        def fill() -> bool:
            self._session(first, lambda it: list(tree.answers(it, batch)))
            return all(map(self._full_snapshots, self.running))

        zk.wait_for("snapshots", fill, TIMEOUT, every=0.1)

    def _full_snapshots(self, host: int) -> list[Path]:
        def is_full(data: bytes) -> bool:
            is_sealed = data.endswith(wire.string("/"))
            return is_sealed and self.kept <= {it.decode() for it in ZNODE_NAME.findall(data)}

        return [file for file in self._by_zxid(host, SNAPSHOTS) if is_full(file.read_bytes())]

    def _has_lost_data(self, host: int) -> bool:
        zxid, *epochs = position = self._position(host)
        lacks_epochs = zxid >> 32 > 0 and -1 in epochs
        return lacks_epochs or any(a < b for a, b in zip(position, self.stored.get(host, [])))

    def _position(self, host: int) -> list[int]:
        """The last stored zxid and both epochs, or -1 for what is missing."""
        zxids = [log_files.zxid_of(file) for file in self._by_zxid(host, SNAPSHOTS)]
        zxids += [zxid for log in self._by_zxid(host, LOGS) for _, zxid in log_files.records(log)]
        files = (self.servers[host].version_2 / name for name in runbooks.EPOCHS.split())
        return [max(zxids, default=-1), *(int(f.read_text()) if f.exists() else -1 for f in files)]

    def _by_zxid(self, host: int, pattern: str) -> list[Path]:
        files = _files(self.servers[host].directory, pattern)
        return sorted((file for file in files if len(file.suffixes) == 1), key=log_files.zxid_of)

    # ---- checks -------------------------------------------------------------------------------

    def expect(self, backup: str | None) -> None:
        """From now on, the runbook keeps only the writes of this backup."""
        self.kept = set(self.backups[backup]) if backup else set()
        self.uncertain.clear()

    def write(self) -> None:
        """A client writes until the next check, which expects all of its writes."""
        self.writer = Writer(self.running, f"load-{next(self.serial):03}")
        self.writer.start()

    def check(self, exception: str | None = None) -> None:
        """All running servers serve exactly the kept writes, including a new one."""
        if exception == runbooks.QUORUM_LOST_DATA and not self.behind:
            exception = None
        if exception in runbooks.EXCEPTIONS and self.kind == zk.OURS:
            zk.wait_for("service or a remedy", self._serves_or_remedied, TIMEOUT, every=0.1)
        self.behind.clear()
        hosts = self._await_service(exception == runbooks.OLD_LINES_REMAIN)
        if excused := self.running.keys() - hosts:
            print(f"# Hosts {sorted(excused)} need not serve yet")
        for host, names in self._write_and_read(hosts).items():
            self.kept |= names & self.uncertain
            if lost := self.kept - names:
                raise WrongData(f"host {host} lacks {sorted(lost)}")
            if discarded := names - self.kept:
                raise WrongData(f"host {host} still has {sorted(discarded)}")
        self._await_disks(hosts)

    def _await_service(self, has_old_lines: bool) -> Hosts:
        """Returns the hosts that must serve."""

        def can_follow(host: int, leader: int) -> bool:
            sees_quorum = Layout(self.peers[host], []).is_quorum(without(self.running, [host]))
            return leader in self.peers[host] and (host in self.peers[leader] or sees_quorum)

        def followers_of_leader() -> Hosts:
            leader = next((h for h, it in self.running.items() if self._mode(it) == "leader"), None)
            hosts = [host for host in self.running if leader and can_follow(host, leader)]
            return hosts if all(self._mode(self.running[host]) for host in hosts) else []

        if has_old_lines:
            return zk.wait_for("a leader and its followers", followers_of_leader, TIMEOUT, 0.05)
        for host, server in self.running.items():
            zk.wait_for(f"host {host} to serve", lambda s=server: self._mode(s), TIMEOUT, 0.05)
        return list(self.running)

    def _write_and_read(self, hosts: Hosts) -> dict[int, set[str]]:
        def write(client: wire.Connection) -> None:
            name = f"write-{next(self.serial):03}"
            self.uncertain.add(name)
            tree.must(client, wire.CREATE, wire.create(f"/{name}"))
            self.kept.add(name)

        def read(client: wire.Connection) -> set[str]:
            tree.must(client, wire.SYNC, wire.string("/"))
            reply = tree.answer(client, wire.GET_CHILDREN, wire.string("/") + wire.flag(False))
            return set(reply.names()) - {"zookeeper"}

        if self.writer:
            self.writer.stop()
            self.kept.update(self.writer.acknowledged)
            self.uncertain.update(self.writer.attempted)
            self.writer = None
        self._session(min(hosts), write)
        return {host: self._session(host, read) for host in hosts}

    def _mode(self, server: zk.Server) -> str | None:
        for host, each in self.running.items():
            assert each.alive, f"host {host} exited with {each.process.poll()}"
        return server.mode()

    def _await_disks(self, hosts: Hosts) -> None:
        """A quorum acknowledges a write, but the next step may rely on any one disk."""

        def last_logged(host: int) -> int:
            logs = self._by_zxid(host, LOGS)[-2:]
            return max((zxid for log in logs for _, zxid in log_files.records(log)), default=0)

        last = max(map(last_logged, hosts))
        zk.wait_for(
            "the writes to reach every disk", lambda: min(map(last_logged, hosts)) >= last, TIMEOUT
        )

    def _session(self, host: int, action: Callable[[wire.Connection], T]) -> T:
        """Repeats the action if an election interrupts it."""

        def attempt() -> list[T]:
            try:
                client = tree.client(self.running[host], tree.WHOLE_TEST)
                with logged_in(self.running[host], client):
                    result = action(client)
            except (AssertionError, OSError):
                return []
            return [result]

        return zk.wait_for(f"a session on host {host}", attempt, TIMEOUT, every=0.1)[0]

    # ---- remedies -----------------------------------------------------------------------------

    def _serves_or_remedied(self) -> bool:
        """Follows the first advice that any server logs. One remedy must be enough."""
        for host, server in self.running.items():
            has_exited, log = not server.alive, current_log(server)
            if has_exited and (record := re.search("Put the log back.* delete (/.*)", log)):
                print(f"# The remedy: delete {record[1]}")
                self.remedied.add(self.step)
                Path(record[1]).unlink()
                self.start([host])
                return True
            if has_exited:
                assert "ironkeeper recover" in log, f"host {host} exited without a remedy"
                self._recover(host)
                return True
            alerts = re.findall(f"{NO_QUORUM}.*ironkeeper recover.*\n", log)
            if alerts and not any(f"{h % 10} is unreachable" in alerts[-1] for h in self.running):
                self._restore_quorum(alerts[-1])
                return True
        return all(server.mode() for server in self.running.values())

    def _restore_quorum(self, alert: str) -> None:
        zxids = {h: self._usable_zxid(h) for h in self.running if f"server {h % 10} " in alert}
        if any(zxids.values()):
            self._recover(max(zxids, key=lambda host: zxids[host]))
            return
        assert "empty version-2" in alert, "no server has data, and the alert has no remedy"
        print("# The remedy: empty all directories")
        self.remedied.add(self.step)
        hosts = list(self.running)
        self.stop(hosts)
        self.delete(hosts, runbooks.EVERYTHING)
        self.start(hosts)

    def _recover(self, host: int) -> None:
        print(f"# The remedy: recover host {host}")
        self.remedied.add(self.step)
        self.stop([host])
        corruption.recover(self.servers[host])
        self.start([host])

    def _usable_zxid(self, host: int) -> int:
        config = self.servers[host].config_file()
        done = operator_commands.run("recover", "--dry-run", config, code=None)
        found = re.search(r"Usable data: .* up to zxid (0x\w+)", done.stdout)
        return int(found[1], 16) if found else 0


def _files(directory: Path, patterns: str) -> list[Path]:
    """The matching files in both dataDir and dataLogDir."""
    found = (file for each in patterns.split() for file in directory.glob(f"*/version-2/{each}"))
    return [file for file in found if file.is_file()]


def _copy(files: list[Path], source: Path, target: Path, link: bool = False) -> None:
    for file in files:
        path = target / file.relative_to(source)
        path.parent.mkdir(parents=True, exist_ok=True)
        if link:
            os.link(file, path)
        else:
            shutil.copy(file, path)
