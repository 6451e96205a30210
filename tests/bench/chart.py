"""Draws the README's chart, as SVG, from the tables of the benchmark pages."""

import re
from decimal import Decimal
from html import escape
from typing import NamedTuple

from results import TITLES, Tables, medians, rounded

WIDTH, MARGIN, GUTTER = 840, 20, 32
PANEL_WIDTH = (WIDTH - 2 * MARGIN - GUTTER) // 2
# Within a panel: the space for the name before a bar, and for the figure after it.
NAME_WIDTH, FIGURE_WIDTH = 96, 68
HEADING_HEIGHT, ROW_HEIGHT, BAR_HEIGHT, LINE_HEIGHT = 46, 24, 17, 18
# The chart has its own background, because the browser's color scheme can differ from the page's.
STYLE = """\
text { font: 13px -apple-system, "Segoe UI", Helvetica, Arial, sans-serif; fill: #1f2328 }
.title { font-size: 15px; font-weight: 600 }
.note { fill: #59636e }
.background { fill: #ffffff; stroke: #d1d9e0 }
.other { fill: #8c959f }
.ours { fill: #c2500a }
@media (prefers-color-scheme: dark) {
  text { fill: #f0f6fc }
  .note { fill: #9198a1 }
  .background { fill: #0d1117; stroke: #3d444d }
  .other { fill: #6e7681 }
  .ours { fill: #f0883e }
}"""


# The name of each bar, and its row in the table.
TWO_CORE_LOADS = {
    "1 client": "1 waiting client writes",
    "200 clients": "200 waiting clients write",
    "Pipelining": "16 pipelining clients write",
}
MANY_CORE_LOADS = {
    "200 clients": "200 waiting clients: ops/s",
    "3,000 clients": "3,000 waiting clients: ops/s",
    "Pipelining": "16 pipelining clients: ops/s",
}


class Bar(NamedTuple):
    name: str
    value: Decimal
    is_ours: bool


class Panel(NamedTuple):
    title: str
    conditions: str
    bars: list[Bar]
    unit: str = ""
    # The value that fills the panel. By default, that of the longest bar.
    scale: Decimal | None = None


def by_server(table: str, row: str, kinds: tuple[str, ...] = ("java", "ours")) -> list[Bar]:
    values = medians(table, row, [TITLES[kind] for kind in kinds])
    return [Bar(TITLES[kind], it, kind == "ours") for kind, it in zip(kinds, values, strict=True)]


def by_load(table: str, loads: dict[str, str], column: str) -> list[Bar]:
    """Java's rate as 1, and IronKeeper's multiple of it under each load."""
    ours = [Bar(name, medians(table, row, [column])[0], True) for name, row in loads.items()]
    return [Bar(TITLES["java"], Decimal(1), False), *ours]


def writes(tables: Tables) -> tuple[Panel, Panel]:
    """Both panels have one scale, so that their bars can be compared."""
    two = by_load(tables["three-servers"], TWO_CORE_LOADS, "multiple of Java")
    many = by_load(tables["ceiling"], MANY_CORE_LOADS, "ratio")
    conditions = "IronKeeper relative to Java, 3 servers. Higher is better"
    scale = max(bar.value for bar in two + many)
    return (
        Panel("Write rate on two shared cores", conditions, two, "x", scale),
        Panel("Write rate on many imitated cores", conditions, many, "x", scale),
    )


def reads(tables: Tables) -> Panel:
    bars = by_server(tables["three-servers"], "200 waiting clients read")
    conditions = "Three servers, 200 clients. Higher is better"
    return Panel("Reads per second on two shared cores", conditions, bars)


def memory(tables: Tables) -> Panel:
    bars = by_server(tables["recipes-and-starts"], "RSS after that start, MB")
    conditions = "One server, Java with -Xmx1000m. Lower is better"
    return Panel("Memory (RSS) with a million znodes", conditions, bars, " MB")


def outage(tables: Tables, title: str, failure: str) -> Panel:
    row, kinds = f"leader {failure}: write outage, ms", ("java", "tuned", "etcd", "ours")
    milliseconds = by_server(tables["leader-failures"], row, kinds)
    names = {TITLES["etcd"]: etcd_release(tables)}
    bars = [Bar(names.get(it.name, it.name), it.value / 1000, it.is_ours) for it in milliseconds]
    return Panel(title, "Three servers, clients on the followers. Lower is better", bars, " s")


def etcd_release(tables: Tables) -> str:
    """A table that was measured separately names its own releases, which take precedence."""
    stamps = tables["leader-failures"] + tables["release-and-machine"]
    if not (found := re.search(r"etcd\s+(\d+(?:\.\d+)+)", stamps)):
        raise ValueError("the benchmark page names no version of etcd")
    return f"etcd {found[1]}"


def panels(tables: Tables) -> list[tuple[Panel, Panel]]:
    """Each pair is side by side."""
    frozen = outage(tables, "Write outage when the leader freezes", "frozen")
    killed = outage(tables, "Write outage when the leader is killed", "killed")
    return [(frozen, killed), writes(tables), (reads(tables), memory(tables))]


def text(x: int, y: int, content: str, style: str = "") -> str:
    attribute = f' class="{style}"' if style else ""
    return f'<text x="{x}" y="{y}"{attribute}>{escape(content, quote=False)}</text>'


def panel_elements(panel: Panel, left: int, top: int) -> list[str]:
    elements = [
        text(left, top + 15, panel.title, "title"),
        text(left, top + 15 + LINE_HEIGHT, panel.conditions, "note"),
    ]
    scale = panel.scale or max(bar.value for bar in panel.bars)
    x, y = left + NAME_WIDTH, top + HEADING_HEIGHT
    for bar in panel.bars:
        width = max(1, round((PANEL_WIDTH - NAME_WIDTH - FIGURE_WIDTH) * bar.value / scale))
        style, baseline = "ours" if bar.is_ours else "other", y + BAR_HEIGHT - 4
        elements += [
            text(left, baseline, bar.name),
            f'<rect x="{x}" y="{y}" width="{width}" height="{BAR_HEIGHT}" class="{style}"/>',
            text(x + width + 6, baseline, rounded(bar.value) + panel.unit),
        ]
        y += ROW_HEIGHT
    return elements


def footer(stamp: str) -> list[str]:
    """`stamp` is the paragraph of the benchmark page that names the release and the machine."""
    pattern = r"(IronKeeper \S+),.* with (\d+ cores) .* syncs in (\S+ ms)"
    if not (found := re.search(pattern, " ".join(stamp.split()))):
        raise ValueError(f"no release, cores or sync time in: {stamp}")
    release, cores, sync = found.groups()
    return [
        f"{release}. Medians, with 100-byte values. Clients wait for each reply, or pipeline.",
        f"All servers and clients share one machine with {cores}, and a disk that syncs in {sync}.",
        "Many cores are imitated with a CPU quota for each thread. Trust those rates to about 20%.",
        "Tuned Java detects a failure in 400 ms. All others, including etcd, have default timing.",
    ]


def svg(tables: Tables) -> str:
    elements, top = [], MARGIN
    for pair in panels(tables):
        for column, panel in enumerate(pair):
            elements += panel_elements(panel, MARGIN + column * (PANEL_WIDTH + GUTTER), top)
        top += HEADING_HEIGHT + ROW_HEIGHT * max(len(panel.bars) for panel in pair) + MARGIN
    for line in footer(tables["release-and-machine"]):
        elements.append(text(MARGIN, top + 10, line, "note"))
        top += LINE_HEIGHT
    height = top + MARGIN // 2
    size = f'width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}"'
    frame = f'x="0.5" y="0.5" width="{WIDTH - 1}" height="{height - 1}" rx="6"'
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" {size}>',
        "<!-- Generated by tests/bench/publish. -->",
        f"<style>\n{STYLE}\n</style>",
        f'<rect {frame} class="background"/>',
        *elements,
        "</svg>",
    ]
    return "\n".join(lines) + "\n"
