"""Clients that pipeline conditional writes to a znode and watch it. Each is attached to one server
and never retries: any error, state change, or lost or duplicated write or event is a fault."""

import contextlib
import queue
import subprocess
import threading
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import ConnectionLoss

import wire
from harness import javatools, tree, zk
from harness.c_client import CClient
from harness.ensembles import synced
from harness.failover import DISCONNECTS, next_frame
from harness.transports import PLAINTEXT, Transport
from wire import buffer, create, i32, string

BATCH = 16
WAIT_SECONDS = 60
CURATOR_DISCONNECTED = 4


class Counter(threading.Thread):
    """`count` is the number of acknowledged writes, which must equal the znode's version."""

    def __init__(self, server: zk.Server) -> None:
        super().__init__(daemon=True)
        self.server, self.path = server, f"/{type(self).__name__}-{server.port}"
        self.count, self.stopped = 0, threading.Event()
        self.faults: list[Exception] = []
        client = synced(server)
        tree.must(client, wire.CREATE, create(self.path))
        client.end()

    def write(self, versions: range) -> None:
        """Sends one write for each expected version, then checks the replies and events."""
        raise NotImplementedError

    def close(self) -> None:
        raise NotImplementedError

    def run(self) -> None:
        try:
            while not self.stopped.wait(0.005):
                self.write(range(self.count, self.count + BATCH))
                self.count += BATCH
        except Exception as error:
            self.faults.append(error)

    def check(self) -> None:
        if self.faults:
            print(f"{self.path} after {self.count} writes: {self.faults}")
            raise self.faults[0]

    def finish(self) -> None:
        """Stops and checks the writes. A disconnect leaves only the last batch in doubt."""
        self.stopped.set()
        self.join(WAIT_SECONDS)
        assert not self.is_alive()
        assert all(isinstance(fault, DISCONNECTS) for fault in self.faults), self.faults
        self.server.wait_serving()
        reader = synced(self.server)
        stat = tree.answer(reader, wire.EXISTS, string(self.path) + b"\0").fields()
        reader.end()
        in_doubt = BATCH if self.faults else 0
        possible = range(self.count, self.count + in_doubt + 1)
        assert any(f" version={n} " in stat for n in possible), f"{self.count} writes, but {stat}"


class RawCounter(Counter):
    """Sees what client libraries hide: each write's event arrives once, and before its reply."""

    def __init__(self, server: zk.Server, transport: Transport = PLAINTEXT) -> None:
        super().__init__(server)
        self.connection, self.zxid = transport.connect(server), 0
        self.connection.socket.settimeout(WAIT_SECONDS)
        persistent = i32(0)
        tree.must(self.connection, wire.ADD_WATCH, string(self.path) + persistent)

    def write(self, versions: range) -> None:
        body = string(self.path) + buffer(b"x")
        for xid in [self.connection.send(wire.SET_DATA, body + i32(v)) for v in versions]:
            assert self.read()[0] == wire.NOTIFICATION_XID
            replied, zxid, error = self.read()
            assert (replied, error) == (xid, 0)
            assert zxid > self.zxid
            self.zxid = zxid
        self.connection.log.clear()

    def read(self) -> tuple[int, int, int]:
        header = wire.Reader(next_frame(self.connection))
        return header.int(), header.int(8), header.int()

    def close(self) -> None:
        self.connection.socket.close()


class KazooCounter(Counter):
    def __init__(self, server: zk.Server, transport: Transport = PLAINTEXT) -> None:
        super().__init__(server)
        options = transport.kazoo_options()
        self.client = KazooClient(transport.address(server), transport.session_seconds, **options)
        self.client.start(WAIT_SECONDS)
        self.client.add_listener(self.state_changed)
        self.events: queue.Queue[Any] = queue.Queue()

    def state_changed(self, state: str) -> None:
        # The first CONNECTED can arrive after start() has returned. Any other follows a fault.
        if state == KazooState.CONNECTED:
            return
        kind = AssertionError if state == KazooState.LOST else ConnectionLoss
        self.faults.append(kind(state))

    def write(self, versions: range) -> None:
        before = self.client.exists_async(self.path, self.events.put)
        results = [self.client.set_async(self.path, b"x", version) for version in versions]
        assert before.get(timeout=WAIT_SECONDS).version == versions[0]
        for version, result in zip(versions, results):
            assert result.get(timeout=WAIT_SECONDS).version == version + 1
        event = self.events.get(timeout=WAIT_SECONDS)
        if event.type == "NONE":
            raise ConnectionLoss(event)
        assert event.type == "CHANGED"

    def close(self) -> None:
        self.client.stop()
        self.client.close()


class CCounter(Counter):
    def __init__(self, server: zk.Server, transport: Transport = PLAINTEXT) -> None:
        super().__init__(server)
        self.client = CClient(server, transport)

    def write(self, versions: range) -> None:
        self.client.watch(self.path)
        for version in versions:
            self.client.set(self.path, version)
        self.client.expect_reply()
        self.client.expect_change()
        for version in versions:
            self.client.expect_reply(version + 1)

    def close(self) -> None:
        self.client.close()


KINDS = (RawCounter, KazooCounter, CCounter)


@contextlib.contextmanager
def counting(
    servers: list[zk.Server],
    kinds: Sequence[Callable[[zk.Server, Transport], Counter]] = KINDS,
    transport: Transport = PLAINTEXT,
) -> Iterator[Callable[[], None]]:
    """Runs each kind of counter on each server. Yields a function that waits until all progress."""
    counters: list[Counter] = []

    def advance() -> None:
        goals = [counter.count + 2 * BATCH for counter in counters]

        def has_advanced() -> bool:
            for counter in counters:
                counter.check()
            return all(counter.count >= goal for counter, goal in zip(counters, goals))

        zk.wait_for("every counter to advance", has_advanced, WAIT_SECONDS)

    try:
        for server in servers:
            for kind in kinds:
                counters.append(kind(server, transport))
                counters[-1].start()
        advance()
        yield advance
        advance()
        for counter in counters:
            counter.finish()
            counter.check()
        print(f"{sum(counter.count for counter in counters)} writes by {len(counters)} counters")
    except DISCONNECTS:
        # The scenario may be repeated, so a lost write has to be found now.
        for counter in counters:
            counter.finish()
        raise
    finally:
        for counter in counters:
            counter.stopped.set()
        for counter in counters:
            counter.join(WAIT_SECONDS)
            counter.close()


@contextlib.contextmanager
def curator(
    servers: list[zk.Server], transport: Transport = PLAINTEXT
) -> Iterator[Callable[[], None]]:
    """As `counting`, with the recipes of java/Failover.java."""
    addresses = [transport.address(server) for server in servers]
    command = javatools.command(
        "Failover", *addresses, classpath=javatools.compiled(), options=transport.jvm_options()
    )
    pipes: dict[str, Any] = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
    with subprocess.Popen(zk.with_death_signal(command), **pipes) as process:

        def request(line: str) -> None:
            assert process.stdin and process.stdout
            with contextlib.suppress(BrokenPipeError):
                process.stdin.write(f"{line}\n".encode())
            reply = process.stdout.readline()
            if not reply and process.wait() == CURATOR_DISCONNECTED:
                raise ConnectionLoss("Curator")
            assert reply == b"ok\n", "see Curator's stderr"

        try:
            request("advance")
            yield lambda: request("advance")
            request("finish")
        except DISCONNECTS:
            assert process.poll() in (None, CURATOR_DISCONNECTED), "see Curator's stderr"
            raise
        finally:
            process.kill()
