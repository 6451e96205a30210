"""Formats the matrix, and marks where IronKeeper is worse than Java or misses a goal."""

from statistics import median
from typing import NamedTuple

from matrix.failures import FAILURES
from results import Report, markdown


class Case(NamedTuple):
    failure: str
    servers: int
    kind: str


class Column(NamedTuple):
    title: str
    # A smaller difference is within the resolution of the method. Counts have none.
    tolerance: float = 0

    def format(self, value: float | None) -> str:
        if value is None:
            return "–"
        return f"{value:.1f}" if self.tolerance and value else f"{value:g}"


COLUMNS = {
    "outage": Column("write outage, s", 0.2),
    "outage_moving": Column("of moving clients, s", 0.5),
    "dropped": Column("dropped, healthy servers"),
    "dropped_faulty": Column("dropped, faulty servers"),
    "expired": Column("wrongly expired"),
    "lock": Column("lock release, s", 1),
    "two_holders": Column("two holders, s", 0.1),
}
# The measures of each round.
Results = dict[Case, list[dict[str, float]]]


def cell(results: Results, failure: str, servers: int, measure: str) -> str:
    def value(kind: str) -> float | None:
        rounds = results.get(Case(failure, servers, kind))
        return median(measures[measure] for measures in rounds) if rounds else None

    java, ours, column = value("java"), value("ours"), COLUMNS[measure]
    text = column.format(ours)
    if ours is not None:
        if java is not None and ours > java + column.tolerance:
            text = f"**{text}**"
        if ours > (goal := FAILURES[failure].goals.get(measure, ours)):
            text += f" (goal: {goal})"
    return f"{column.format(java)} / {text}"


def report(results: Results, rows: list[tuple[str, int]]) -> Report:
    lines, java_leads, previous = [], [], None
    for failure, servers in rows:
        title = "" if failure == previous else f"`{failure}`: {FAILURES[failure].description}"
        cells = {it.title: cell(results, failure, servers, name) for name, it in COLUMNS.items()}
        lines.append([title, str(servers), *cells.values()])
        bold = {column: text.replace("**", "") for column, text in cells.items() if "**" in text}
        java_leads += [f"{failure}: {it}: Java / IronKeeper {text}" for it, text in bold.items()]
        previous = failure
    titles = ["failure", "servers", *(column.title for column in COLUMNS.values())]
    return Report({"failure-matrix": markdown(titles, lines)}, java_leads)
