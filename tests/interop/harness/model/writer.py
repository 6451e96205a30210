"""The client that writes during a procedure."""

import contextlib
import threading

import wire
from harness import zk

NODE_EXISTS = -110
INTERVAL = 0.1


class Writer(threading.Thread):
    """Creates numbered znodes through each running server in turn. Each has a new session, so a
    server with another history cannot refuse it, and a second leader shows as a lost write."""

    def __init__(self, running: dict[int, zk.Server], prefix: str) -> None:
        super().__init__(daemon=True)
        self.running, self.prefix = running, prefix
        self.acknowledged: list[str] = []
        self.stopping = threading.Event()

    @property
    def pending(self) -> str:
        return f"{self.prefix}-{len(self.acknowledged):04}"

    def run(self) -> None:
        while not self.stopping.is_set():
            for server in list(self.running.values()):
                with contextlib.suppress(OSError):
                    self._write(server)
                if self.stopping.is_set():
                    return
            self.stopping.wait(INTERVAL)

    def _write(self, server: zk.Server) -> None:
        client = wire.Connection(server.address, "writer", [])
        with client.socket:
            if not client.connect():
                return
            if client.call(wire.CREATE, wire.create(f"/{self.pending}")) in (0, NODE_EXISTS):
                self.acknowledged.append(self.pending)
                client.call(wire.CLOSE_SESSION)

    def stop(self) -> None:
        self.stopping.set()
        self.join()
