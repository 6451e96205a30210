"""Writes to an ensemble, and records the state after each acknowledged write."""

import itertools
import random
from dataclasses import dataclass, field

from kazoo.client import KazooClient

from harness.backups import moment

ROOT = "/données"
NAMES = ("plain", "café", "größe", "世界", "ключ", "with space")
# Each write also sets this znode, conditional on its version. So a retried write is applied once,
# and the stat has its zxid and time even if the reply was lost.
MARKER = "/marker"

Znodes = dict[str, bytes]


@dataclass(frozen=True, order=True)
class State:
    """The children of ROOT after the transaction `zxid`, which its leader stamped `time_ms`."""

    zxid: int = 0
    time_ms: int = 0
    znodes: Znodes = field(default_factory=dict)


# Every state since the ensemble was empty, oldest first.
Timeline = tuple[State, ...]
EMPTY: Timeline = (State(),)


def at_same_time_again(timeline: Timeline, start: Timeline) -> Timeline | None:
    """The timeline when a clock that had gone back last passed the time at which `start` ends."""
    for end in reversed(range(len(start) + 1, len(timeline))):
        if timeline[end - 1].time_ms <= start[-1].time_ms < timeline[end].time_ms:
            return timeline[:end]
    return None


def read(client: KazooClient) -> Znodes:
    def attempt() -> Znodes:
        client.sync("/")
        names = client.get_children(ROOT) if client.exists(ROOT) else []
        replies = {name: client.get_async(f"{ROOT}/{name}") for name in names}
        return {name: reply.get()[0] for name, reply in replies.items()}

    return client.retry(attempt)


class Ledger:
    def __init__(self) -> None:
        self.timeline = EMPTY
        # If no znode is created or deleted, only digests can tell two histories apart.
        self.only_updates = False
        self._random = random.Random(0)
        self._serial = itertools.count()

    @property
    def latest(self) -> State:
        return self.timeline[-1]

    def write(self, client: KazooClient) -> None:
        """Creates, sets or deletes a few znodes. No two states are equal."""
        for _ in range(3):
            znodes = dict(self.latest.znodes) or dict.fromkeys(NAMES, b"")
            if not self.only_updates and self._random.random() < 0.3:
                del znodes[self._random.choice(sorted(znodes))]
            znodes[self._random.choice(NAMES)] = b"%d" % next(self._serial)
            self._commit(client, self.latest.znodes, znodes)

    def record(self, client: KazooClient, znodes: Znodes) -> None:
        """Records the state that another writer claims to have left."""
        self._commit(client, znodes, znodes)

    def _commit(self, client: KazooClient, old: Znodes, new: Znodes) -> None:
        client.retry(client.sync, "/")
        for path in (ROOT, MARKER):
            client.retry(client.ensure_path, path)
        version = client.retry(client.exists, MARKER).version

        def attempt() -> list:
            multi = client.transaction()
            multi.set_data(MARKER, b"", version)
            for name in old.keys() - new.keys():
                multi.delete(f"{ROOT}/{name}")
            for name, data in new.items() - old.items():
                (multi.set_data if name in old else multi.create)(f"{ROOT}/{name}", data)
            return multi.commit()

        results = client.retry(attempt)
        stat = client.retry(client.exists, MARKER)
        assert stat.version == version + 1, f"the write failed: {results}"
        assert stat.mzxid > self.latest.zxid, "zxids went backwards"
        self.timeline += (State(stat.mzxid, stat.mtime, new),)
        moment()  # No two states have the same time.
