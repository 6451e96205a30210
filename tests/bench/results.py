"""Collects figures in alternating rounds, formats them as Markdown tables, reads them back, and
finds those in which Java leads."""

import operator
import sys
from collections.abc import Callable, Iterable, Sequence
from decimal import Decimal
from statistics import median
from typing import Any, NamedTuple

TITLES = {
    "java": "Java 3.9.5",
    "tuned": "Java, tuned",
    "etcd": "etcd",
    "keeper": "ClickHouse Keeper",
    "before": "before",
    "ours": "IronKeeper",
    "floor": "floor",
}
# More is better in a figure whose name ends with RATE, and less in all others. One that ends with
# PACE is set by the benchmark.
RATE, PACE = "ops/s", "pace, 1/s"
NO_FIGURE = "–"

Figures = dict[str, float]
# Markdown, by the name of its markers in a page.
Tables = dict[str, str]


class Report(NamedTuple):
    tables: Tables
    java_leads: list[str]


class Rounds:
    """Measures each kind of server in turn, and collects the figures of each round."""

    def __init__(self, kinds: list[str], count: int) -> None:
        self.figures: dict[str, list[Figures]] = {
            kind: [{} for _ in range(count)] for kind in kinds
        }
        self.kinds, self.count = kinds, count

    def each(self, targets: dict[str, Any], measure: Callable[..., None], *arguments: Any) -> None:
        """Calls measure(figures, target, *arguments). The kinds take turns to go first."""
        print(measure.__name__, *(it for it in arguments if isinstance(it, str)), file=sys.stderr)
        for number in range(self.count):
            for kind in self.kinds[:: -1 if number % 2 else 1]:
                if kind in targets:
                    measure(self.figures[kind][number], targets[kind], *arguments)

    @property
    def real_kinds(self) -> list[str]:
        return [kind for kind in self.kinds if kind != "floor"]

    @property
    def names(self) -> list[str]:
        return list(self.figures["ours" if "ours" in self.kinds else self.kinds[0]][0])

    def values(self, kind: str, name: str) -> list[float]:
        return [figures[name] for figures in self.figures.get(kind, []) if name in figures]

    def ratios(self, other: str, name: str) -> list[float]:
        """IronKeeper's figure of each round, divided by that of another kind."""
        pairs = zip(self.values("ours", name), self.values(other, name), strict=False)
        return [ours / theirs for ours, theirs in pairs if theirs]

    def median(self, kind: str, name: str) -> str:
        values = self.values(kind, name)
        return shown(median(values)) if values else NO_FIGURE

    def pair(self, name: str) -> str:
        """The cell with the medians of Java and IronKeeper."""
        cells = [self.median(kind, name) for kind in ("java", "ours")]
        return " / ".join(cells) if name in self.names else NO_FIGURE

    def ratio(self, name: str) -> str:
        return with_range(self.ratios("java", name))


def markdown(titles: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    def line(cells: Sequence[str]) -> str:
        return "|" + "".join(f" {cell} |" if cell else " |" for cell in cells) + "\n"

    return line(titles) + "|---|" + "---:|" * (len(titles) - 1) + "\n" + "".join(map(line, rows))


def comparison(rounds: Rounds, names: list[str], with_ratios: bool = True) -> str:
    """A row for each figure, with the median and the range of each kind."""
    kinds = [kind for kind in rounds.kinds if any(rounds.values(kind, name) for name in names)]
    others = [kind for kind in kinds if kind != "ours"] if with_ratios and "ours" in kinds else []
    rows = []
    for name in names:
        columns = [rounds.values(kind, name) for kind in kinds]
        columns += [rounds.ratios(kind, name) for kind in others]
        rows.append([name, *map(with_range, columns)])
    ratios = [f"ratio to {TITLES[kind]}" if len(others) > 1 else "ratio" for kind in others]
    return markdown(["", *(TITLES[kind] for kind in kinds), *ratios], rows)


def medians(table: str, row: str, columns: Sequence[str]) -> list[Decimal]:
    """Reads cells of a Markdown table. One of the form "Java / IronKeeper" gives two figures."""
    lines = (line for line in table.splitlines() if line.startswith("|"))
    titles, *rows = ([cell.strip() for cell in line.split("|")[1:-1]] for line in lines)
    cells = {cells[0]: cells for cells in rows}[row]
    parts = [part for column in columns for part in cells[titles.index(column)].split(" / ")]
    return [Decimal(part.split()[0].replace(",", "")) for part in parts]


def rounded(value: Decimal) -> str:
    """To two significant digits."""
    return f"{Decimal(f'{value:.2g}').normalize():,f}"


def java_leads(rounds: Rounds) -> list[str]:
    """Describes each figure whose median is better with Java, however slightly."""
    found = []
    for name in rounds.names:
        is_better = operator.gt if name.endswith(RATE) else operator.lt
        for kind in () if name.endswith(PACE) else ("java", "tuned"):
            java, ours = rounds.values(kind, name), rounds.values("ours", name)
            if java and ours and is_better(median(java), median(ours)):
                won = f"in {sum(map(is_better, java, ours))} of {len(ours)} rounds"
                figures = f"{TITLES[kind]} {with_range(java)}, IronKeeper {with_range(ours)}"
                found.append(f"{name}: {figures}, {won}")
    return found


def with_range(values: Sequence[float]) -> str:
    if not values:
        return NO_FIGURE
    if len(values) == 1:
        return shown(values[0])
    return f"{shown(median(values))} ({shown(min(values))}–{shown(max(values))})"


def shown(value):
    if abs(value) >= 1000:
        return f"{value:,.0f}"
    return f"{value:.3g}" if abs(value) < 100 else f"{value:.0f}"
