"""The scenario of `tests/bench/run --before`: two builds of IronKeeper in many short turns, which
resolves differences of a few percent."""

import contextlib
from statistics import quantiles

from harness.certificates import CertificateAuthority
from load_generator import bench
from loads import LOADS
from plan import Plan
from results import Figures, Rounds, markdown
from servers import Server, running

TURNS = 60
KINDS = ["before", "ours"]


def rate(figures: Figures, servers: list[Server], name: str) -> None:
    figures[f"{name}: ops/s"] = bench("mix", servers, *LOADS[name].options(0.4, 0.1))["ops_per_s"]


def cost(figures: Figures, servers: list[Server], mix: str) -> None:
    got = bench("mix", servers, "-m", mix, "-t", 0.5, "-w", 0.1)
    figures[f"{mix}: server CPU"] = got["server_us_per_op"]


def restart(figures: Figures, servers: list[Server], name: str) -> None:
    (server,) = servers
    server.stop()
    figures[name] = server.start()


def measure(plan: Plan, count: int, over_tls: bool) -> Rounds:
    """An ensemble only has its throughput measured."""
    rounds = Rounds(KINDS, max(2, plan.rounds or (2 if plan.quick else TURNS)))
    groups = {kind: plan.new_servers(kind, count) for kind in KINDS}
    if over_tls:
        authority = CertificateAuthority(plan.directory)
        for (server,) in groups.values():
            server.secured(authority)
    with contextlib.ExitStack() as stack:
        groups = {kind: stack.enter_context(running(group)) for kind, group in groups.items()}
        if count == 1:
            rounds.each(groups, restart, "start on an empty directory")
        for name in LOADS:
            rounds.each(groups, rate, name)
        if count == 1:
            for mix in ("read", "set", "create"):
                rounds.each(groups, cost, mix)
            znodes = 4_000 if plan.quick else 200_000
            for group in groups.values():
                bench("fill", group, "--nodes", znodes)
            rounds.each(groups, restart, f"start with {znodes:,} znodes")
    return rounds


def table(rounds: Rounds) -> str:
    rows = []
    for name in rounds.names:
        low, middle, high = quantiles(rounds.ratios("before", name), n=4)
        rows.append([name, f"{middle:.3f}", f"{low:.2f}–{high:.2f}"])
    return markdown(["after / before", "median", "middle half"], rows)
