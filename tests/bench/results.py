"""Collects figures in alternating rounds, and prints them as Markdown tables."""

import sys
from collections.abc import Callable
from statistics import median
from typing import Any

TITLES = {
    "java": "Java 3.9.5",
    "tuned": "Java, tuned",
    "etcd": "etcd",
    "before": "before",
    "ours": "IronKeeper",
    "floor": "floor",
}


class Rounds:
    """Measures each kind of server in turn, and collects the figures of each round."""

    def __init__(self, kinds: list[str], count: int) -> None:
        self.figures: dict[str, list[dict[str, float]]] = {
            kind: [{} for _ in range(count)] for kind in kinds
        }
        self.kinds, self.count = kinds, count

    def each(self, targets: dict[str, Any], measure: Callable[..., None], *arguments: Any) -> None:
        """Calls measure(figures, target, *arguments). The kinds take turns to go first."""
        print(measure.__name__, file=sys.stderr)
        for number in range(self.count):
            for kind in self.kinds[:: -1 if number % 2 else 1]:
                if kind in targets:
                    measure(self.figures[kind][number], targets[kind], *arguments)

    @property
    def real_kinds(self) -> list[str]:
        return [kind for kind in self.kinds if kind != "floor"]

    def values(self, kind: str, name: str) -> list[float]:
        return [figures[name] for figures in self.figures.get(kind, []) if name in figures]

    def ratios(self, other: str, name: str) -> list[float]:
        """IronKeeper's figure of each round, divided by that of another kind."""
        pairs = zip(self.values("ours", name), self.values(other, name), strict=False)
        return [ours / theirs for ours, theirs in pairs if theirs]


def print_header(titles: list[str]) -> None:
    print("| | " + " | ".join(titles) + " |")
    print("|---|" + "---:|" * len(titles))


def table(rounds: Rounds) -> None:
    kinds = [kind for kind in rounds.kinds if rounds.figures[kind][0]]
    if not kinds:
        return
    others = kinds[:-1] if kinds[-1] == "ours" else []
    print(f"median (min–max) of {rounds.count} rounds\n")
    print_header([TITLES[kind] for kind in kinds] + [f"ratio to {TITLES[kind]}" for kind in others])
    for name in rounds.figures["ours" if "ours" in kinds else kinds[0]][0]:
        columns = [rounds.values(kind, name) for kind in kinds]
        columns += [rounds.ratios(kind, name) for kind in others]
        print(f"| {name} | " + " | ".join(map(with_range, columns)) + " |")


def with_range(values: list[float]) -> str:
    if not values:
        return "–"
    if len(values) == 1:
        return shown(values[0])
    return f"{shown(median(values))} ({shown(min(values))}–{shown(max(values))})"


def shown(value):
    if abs(value) >= 1000:
        return f"{value:,.0f}"
    return f"{value:.3g}" if abs(value) < 100 else f"{value:.0f}"
