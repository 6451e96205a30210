"""The client that writes during a procedure."""

import contextlib
import threading

import wire
from harness import tree, zk

INTERVAL = 0.1


def log_in(client: wire.Connection) -> None:
    tree.authenticate(client, "writer:test")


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
            if not client.connect():
                return
            log_in(client)
            name = f"{self.prefix}-{len(self.attempted):04}"
            self.attempted.append(name)
            tree.must(client, wire.CREATE, wire.create(f"/{name}"))
            self.acknowledged.append(name)
            client.call(wire.CLOSE_SESSION)

    def stop(self) -> None:
        self.stopping.set()
        self.join()
