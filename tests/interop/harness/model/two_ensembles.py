"""Draws two ensembles with a mistake between them, and restarts their servers.

The oracle: the intact servers of each ensemble serve exactly its writes, and accept more. No server
ever serves the other ensemble's data.
"""

import contextlib
import random
from dataclasses import dataclass, field

from harness import corruption, histories, zk
from harness.ensembles import put, synced
from harness.histories import eventually
from harness.zk import kill, launch

MISTAKES = ("wrong server line", "reused address", "swapped disks")
ORIGINS = ("copy", "new")
MAX_EPOCHS = 3


@dataclass
class Side:
    name: str
    ensemble: zk.Ensemble
    # The servers that run, and those among them that have their own disk.
    servers: list[zk.Server]
    intact: list[zk.Server]
    paths: set[str] = field(default_factory=set)

    def leave_out(self, number: int) -> None:
        self.servers.remove(self.ensemble[number])
        self.intact.remove(self.ensemble[number])

    def check(self) -> None:
        for server in self.intact:
            server.wait_serving()
        # The same znode each time, since an election may hide the result of a write.
        path = f"/{self.name}-{len(self.paths)}"
        self.paths.add(path)
        eventually(lambda: self._write_and_compare(path))
        for server in self.servers:
            served: set[str] = set()
            with contextlib.suppress(AssertionError, OSError):
                served = corruption.paths_on(server) if server.mode() else set()
            assert served <= self.paths, f"{self.name} serves foreign data on {server.address}"

    def _write_and_compare(self, path: str) -> None:
        if path not in corruption.paths_on(self.intact[0]):
            writer = synced(self.intact[0])
            put(writer, path)
            writer.end()
        for server in self.intact:
            assert corruption.paths_on(server) == self.paths, f"{self.name}, {server.address}"

    def run_epoch(self) -> None:
        launch(*self.servers)
        self.check()
        for server in self.servers:
            server.stop()


class TwoEnsembles:
    """Six consecutive seeds have every mistake with every origin of the second ensemble."""

    def __init__(self, lab: zk.Lab, seed: int) -> None:
        self.random = random.Random(seed)
        self.mistake, self.origin = MISTAKES[seed % 3], ORIGINS[seed % 2]
        self.number = self.random.randint(1, 3)
        config = {
            "reconfigEnabled": self.random.choice(("true", "true", "false")),
            "failoverTimeoutMs": self.random.choice((None, 0)),
        }
        print(f"{self.mistake}, {self.origin}, server {self.number}, {config}")
        self.sides = []
        for name in ("production", "staging"):
            ensemble = corruption.new_ensemble(lab, config=config)
            self.sides.append(Side(name, ensemble, [*ensemble], [*ensemble]))
            for server in ensemble:
                server.keeps_config = True

    def run(self) -> None:
        self._prepare()
        # The server with the mistake meets the other ensemble before its own.
        first, second = self.random.sample(self.sides, 2)
        self._cold_start(first)
        self._cold_start(second)
        for side in (first, second, self.random.choice(self.sides)):
            self.random.choice((self._cold_start, self._rolling_restart))(side)
        for side in self.sides:
            side.check()

    def _prepare(self) -> None:
        production, staging = self.sides
        ours, theirs = (side.ensemble[self.number] for side in self.sides)
        production.run_epoch()
        if self.origin == "copy":
            staging.paths = set(production.paths)
            for original, copy in zip(production.ensemble, staging.ensemble, strict=True):
                histories.restore(original.version_2, copy)
        if self.mistake != "swapped disks":
            key = f"server.{self.number}"
            line = ours.config[key].replace(ours.address, theirs.address)
            for server in staging.ensemble:
                server.config[key] = line
            (production if self.mistake == "reused address" else staging).leave_out(self.number)
        elif self.origin == "new":
            # No zxid then occurs in both histories, so the data cannot show that they differ.
            for _ in range(1 + MAX_EPOCHS):
                staging.ensemble.start().stop()
        for side in self.sides:
            for _ in range(self.random.randint(self.mistake == "swapped disks", MAX_EPOCHS)):
                side.run_epoch()
        if self.mistake == "swapped disks":
            volume = histories.backup(ours)
            histories.restore(theirs.version_2, ours)
            histories.restore(volume, theirs)
            production.intact.remove(ours)
            staging.intact.remove(theirs)

    def _cold_start(self, side: Side) -> None:
        kill(*side.servers)
        exposed = side.ensemble[self.number]
        if exposed in side.servers:
            launch(exposed)
            # Without a quorum of its own, it could serve only with the other ensemble.
            corruption.assert_idle_for([exposed], 1.2)
        launch(*(server for server in side.servers if not server.alive))
        side.check()

    def _rolling_restart(self, side: Side) -> None:
        for server in self.random.sample(side.servers, len(side.servers)):
            server.stop()
            launch(server)
            side.check()
