"""Writes tables between their markers in the benchmark pages, and from them the README's copies and
its chart."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import chart
from results import NO_FIGURE, Tables, medians, rounded
from servers import REPO

PAGES = ["tests/bench/README.md", "tests/bench/failure-matrix.md", "tests/bench/profile.md"]
README = "README.md"
CHART = "tests/bench/chart.svg"
COPIES = REPO / "tests/bench/copies.txt"
BLOCK = re.compile(r"<!-- figures: ([\w-]+) -->\n(.*?)<!-- end -->", re.DOTALL)
NUMBER = r"\d+(?:[,.]\d+)*"


class Copy(NamedTuple):
    """An entry of copies.txt, which describes the fields."""

    text: str
    table: str
    row: str
    columns: list[str]
    divisor: int


def copies() -> Iterator[Copy]:
    lines = [line for line in COPIES.read_text().splitlines() if line and line[0] != "#"]
    for text, source in zip(lines[::2], lines[1::2], strict=True):
        table, row, columns, divisor = source.strip().split(" | ")
        yield Copy(text, table, row, columns.split("; "), int(divisor))


def published() -> Tables:
    """What is between the markers now."""
    return dict(block for page in PAGES for block in BLOCK.findall((REPO / page).read_text()))


def figures(copy: Copy, table: str) -> list[str]:
    if not table:
        return [NO_FIGURE] * copy.text.count("{}")
    return [rounded(value / copy.divisor) for value in medians(table, copy.row, copy.columns)]


def with_copy(readme: str, copy: Copy, values: list[str]) -> str:
    """Keeps the README's line breaks."""
    literals = [r"\s+".join(map(re.escape, part.split(" "))) for part in copy.text.split("{}")]
    pattern = f"(?:{NUMBER}|{NO_FIGURE})".join(f"({literal})" for literal in literals)

    def replacement(match: re.Match[str]) -> str:
        return "".join(text + it for text, it in zip(match.groups(), [*values, ""], strict=True))

    readme, count = re.subn(pattern, replacement, readme)
    if count != 1:
        raise ValueError(f"{README} has this text of {COPIES.name} {count} times: {copy.text}")
    return readme


def rewritten(tables: Tables) -> dict[str, str]:
    """The text of each page, the README and the chart. The tables must fill all markers."""
    if unmatched := tables.keys() ^ published().keys():
        raise ValueError(f"tables without markers, or the reverse: {', '.join(sorted(unmatched))}")

    def block(match: re.Match[str]) -> str:
        return f"<!-- figures: {match[1]} -->\n{tables[match[1]]}<!-- end -->"

    texts = {page: BLOCK.sub(block, (REPO / page).read_text()) for page in PAGES}
    readme = (REPO / README).read_text()
    for copy in copies():
        readme = with_copy(readme, copy, figures(copy, tables[copy.table]))
    return texts | {README: readme, CHART: chart.svg(tables)}


def outdated() -> list[str]:
    """The files that do not agree with the published tables."""
    texts = rewritten(published())
    return [file for file, text in texts.items() if (REPO / file).read_text() != text]


def write(tables: Tables, root: Path) -> list[Path]:
    """Writes nothing unless every page can be rewritten. Returns the files, which are in `root`."""
    texts = {root / page: text for page, text in rewritten(tables).items()}
    for file, text in texts.items():
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
    return list(texts)
