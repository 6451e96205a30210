"""What one invocation of `tests/bench/run` measures: which servers, how long and how much."""

import fnmatch
import sys
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from results import Rounds
from servers import BINARY, Ensemble, Server, new_server


@dataclass
class Plan:
    kinds: list[str]
    directory: Path
    quick: bool
    # The options of the same names, or None.
    rounds: int | None
    warmup: float | None
    rows: list[str] | None
    before: str | None

    @property
    def seconds(self) -> float:
        """The unit of time of a round. Each benchmark measures for a fraction of it."""
        return 1 if self.quick else 4

    def window(self, default: float) -> float:
        """The length of a warm-up window."""
        return self.warmup or (0.2 if self.quick else default)

    def new_rounds(self, default: int = 3) -> Rounds:
        return Rounds(self.kinds, self.rounds or (1 if self.quick else default))

    def select(self, names: Iterable[str]) -> list[str]:
        names, patterns = list(names), self.rows or ["*"]
        for pattern in patterns:
            if not fnmatch.filter(names, pattern):
                sys.exit(f"--rows: nothing matches {pattern!r}. Choose from: {'; '.join(names)}")
        return [name for name in names if any(fnmatch.fnmatch(name, each) for each in patterns)]

    def new_servers(self, kind: str, count: int, directory: Path | None = None) -> list[Server]:
        """One standalone server or an ensemble of three, not yet started."""
        program, own = "java" if kind == "java" else "ours", directory or self.directory / kind
        servers = Ensemble(program, own).servers if count > 1 else [new_server(program, own)]
        for server in servers:
            server.program = self.before if kind == "before" else BINARY
        return servers
