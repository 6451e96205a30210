"""The client that writes during a procedure."""

import contextlib
import threading
from collections.abc import Iterator

import wire
from harness import tree, zk

INTERVAL = 0.1


@contextlib.contextmanager
def logged_in(server: zk.Server, client: wire.Connection) -> Iterator[None]:
    """Closes the session at the end, on a new connection if necessary, as a real client would. An
    abandoned session would delay a server without the session key until it expires."""
    try:
        with client.socket:
            tree.authenticate(client, "writer:test")
            yield
            tree.must(client, wire.CLOSE_SESSION, b"")
    except (AssertionError, OSError):
        again = wire.Connection(server.address, "writer", [])
        with again.socket:
            if again.connect(session=client.session, password=client.password) and again.session:
                tree.authenticate(again, "writer:test")
                again.call(wire.CLOSE_SESSION)
        raise


class Writer(threading.Thread):
    """Creates numbered znodes through each running server in turn. Each has a new session, so a
    server with another history cannot refuse it, and a second leader shows as a lost write.
    It never repeats a write, because NodeExists would be a failure in the audit log."""

    def __init__(self, running: dict[int, zk.Server], prefix: str) -> None:
        super().__init__(daemon=True)
        self.running, self.prefix = running, prefix
        self.attempted: list[str] = []
        self.acknowledged: list[str] = []
        self.stopping = threading.Event()

    def run(self) -> None:
        while not self.stopping.is_set():
            for server in list(self.running.values()):
                with contextlib.suppress(OSError, AssertionError):
                    self._write(server)
                if self.stopping.is_set():
                    return
            self.stopping.wait(INTERVAL)

    def _write(self, server: zk.Server) -> None:
        client = wire.Connection(server.address, "writer", [])
        with client.socket:
            if client.connect():
                with logged_in(server, client):
                    self._create(client)

    def _create(self, client: wire.Connection) -> None:
        name = f"{self.prefix}-{len(self.attempted):04}"
        self.attempted.append(name)
        tree.must(client, wire.CREATE, wire.create(f"/{name}"))
        self.acknowledged.append(name)

    def stop(self) -> None:
        self.stopping.set()
        self.join()
