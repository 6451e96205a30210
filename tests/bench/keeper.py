"""The scenario of `tests/bench/run --keeper`: one server beside ClickHouse Keeper."""

import contextlib
import functools
import os
import subprocess
import sys
from collections.abc import Iterator

from load_generator import bench
from loads import LOADS, Load
from plan import Plan
from results import Figures, Rounds, Tables, comparison
from servers import REPO, Server, new_server, running
from throughput import ROUNDS

KINDS = ["keeper", "ours"]
# The embedded build serves this many connections, but not 100.
MAX_CLIENTS = 60


def within_limit(name: str, load: Load) -> tuple[str, Load]:
    """The name of a load starts with its number of clients."""
    clients = min(load.clients, MAX_CLIENTS)
    return name.replace(str(load.clients), str(clients), 1), load._replace(clients=clients)


KEEPER_LOADS = dict(within_limit(name, load) for name, load in LOADS.items())


@functools.cache
def environment() -> dict[str, str]:
    """Lets Python import chdb, which is installed on first use."""
    directory = subprocess.check_output([REPO / "tests/interop/peers", "keeper"], text=True)
    return os.environ | {"PYTHONPATH": directory.strip()}


def version() -> str:
    command = [sys.executable, "-c", "import chdb; print(chdb.engine_version)"]
    return subprocess.check_output(command, env=environment(), text=True).strip()


@contextlib.contextmanager
def running_keeper(server: Server) -> Iterator[list[Server]]:
    """Keeper chooses its own port, and does not answer four-letter words."""
    command = [sys.executable, str(REPO / "tests/bench/keeper_server.py"), str(server.data)]
    server.process = subprocess.Popen(command, stdout=subprocess.PIPE, env=environment())
    try:
        if not server.process.stdout or not (port := server.process.stdout.readline()):
            raise RuntimeError("ClickHouse Keeper failed to start")
        server.port = server.loaded_port = int(port)
        yield [server]
    finally:
        server.stop()


def started(plan: Plan, kind: str) -> contextlib.AbstractContextManager[list[Server]]:
    server = new_server(kind, plan.directory)
    return running_keeper(server) if kind == "keeper" else running([server])


def rate(figures: Figures, servers: list[Server], name: str, seconds: float) -> None:
    got = bench("mix", servers, *KEEPER_LOADS[name].options(seconds / 4, seconds / 20))
    figures[f"{name}: ops/s"] = got["ops_per_s"]


def memory(figures: Figures, kind: str, plan: Plan) -> None:
    """Keeper's process also holds Python and ClickHouse's SQL engine, which the growth excludes."""
    znodes = 20_000 if plan.quick else 1_000_000
    with started(plan, kind) as (server,):
        empty = server.rss_mb()
        bench("fill", [server], "--nodes", znodes)
        full = server.rss_mb()
    figures[f"RSS after creating {znodes:,} znodes, MB"] = full
    figures["growth of the RSS since the start, MB"] = full - empty


def measure(plan: Plan) -> Rounds:
    rounds = plan.new_rounds(ROUNDS)
    with contextlib.ExitStack() as stack:
        groups = {kind: stack.enter_context(started(plan, kind)) for kind in plan.kinds}
        for name in KEEPER_LOADS:
            rounds.each(groups, rate, name, plan.seconds)
    rounds.each({kind: kind for kind in plan.kinds}, memory, plan)
    return rounds


def tables(rounds: Rounds) -> Tables:
    return {"keeper": comparison(rounds, rounds.names)}
