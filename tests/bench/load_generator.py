"""Runs `ironkeeper bench`, which loads IronKeeper and Java servers alike."""

import json
import subprocess
import sys
from typing import Any

from loads import Load
from plan import Plan
from results import shown
from servers import BINARY, Server


def start_bench(mode: str, servers: list[Server], *options: object) -> subprocess.Popen[str]:
    command = [BINARY, "bench", mode, "--json", *map(str, options), *servers[0].speech]
    command += ["-s", ",".join(f"127.0.0.1:{server.loaded_port}" for server in servers)]
    command += ["-p", ",".join(str(server.pid) for server in servers)]
    return subprocess.Popen(command, stdout=subprocess.PIPE, text=True)


def figures_of(process: subprocess.Popen[str]) -> dict[str, Any]:
    """Waits for the figures of a run. Failed requests count towards them, so they are an error."""
    out, _ = process.communicate()
    if process.returncode != 0:
        raise RuntimeError(f"{process.args!r} exited with {process.returncode}")
    figures: dict[str, Any] = json.loads(out)
    if figures.get("errors"):
        raise RuntimeError(f"{process.args!r}: {figures['errors']:.0f} requests have failed")
    return figures


def bench(mode: str, servers: list[Server], *options: object) -> dict[str, Any]:
    with start_bench(mode, servers, *options) as process:
        try:
            return figures_of(process)
        finally:
            process.kill()


def warm_up(plan: Plan, servers: list[Server], load: Load, window: float, flat: int = 3) -> None:
    """Loads JVMs until `flat` consecutive windows are within 3 % of the earlier best."""
    if servers[0].kind != "java":
        return
    rates: list[float] = []
    while len(rates) <= flat or max(rates) > 1.03 * max(rates[:-flat]):
        rates.append(bench("mix", servers, *load.options(window, 0))["ops_per_s"])
        if plan.quick:
            break
    print(f"warm-up, {load}:", *map(shown, rates), file=sys.stderr)
