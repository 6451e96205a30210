"""The scenarios of `tests/bench/run`, `--tls` and `--ensemble`: requests per second, and for one
server also the time and memory of a start."""

import contextlib
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

from harness.certificates import CertificateAuthority
from load_generator import bench, warm_up
from loads import APPLICATION_LOADS, LOADS, WARMUP
from plan import Plan
from results import TITLES, Figures, Rounds, Tables, comparison, markdown, with_range
from servers import REPO, Server, new_server, running

ROUNDS = 5


def build_floor() -> Path:
    manifest, target = REPO / "tests/bench/floor/Cargo.toml", REPO / "target/floor"
    build = ["cargo", "build", "--quiet", "--locked", "--release", "--examples"]
    subprocess.run([*build, f"--manifest-path={manifest}", f"--target-dir={target}"], check=True)
    return target / "release/examples/floor"


@contextlib.contextmanager
def floor(directory: Path, count: int) -> Iterator[list[Server]]:
    """Builds the floor, and runs that many servers of it. The leader comes last."""
    program = build_floor()
    servers = [new_server("floor", directory) for _ in range(count)]
    with contextlib.ExitStack() as stack:
        for number, server in enumerate(servers):
            command = [program, server.data / "log", str(number)]
            command += [str(each.port) for each in servers]
            server.process = subprocess.Popen(command, stdout=subprocess.PIPE)
            stack.callback(server.stop)
            if not server.process.stdout or not server.process.stdout.readline():
                raise RuntimeError("the floor failed to start")
        yield servers[::-1]


@contextlib.contextmanager
def groups_of(plan: Plan, count: int) -> Iterator[dict[str, list[Server]]]:
    """Runs that many servers of each kind."""
    with contextlib.ExitStack() as stack:
        yield {
            kind: stack.enter_context(
                floor(plan.directory, count)
                if kind == "floor"
                else running(plan.new_servers(kind, count))
            )
            for kind in plan.kinds
        }


def under_load(figures: Figures, servers: list[Server], name: str, seconds: float) -> None:
    got = bench("mix", servers, *LOADS[name].options(seconds / 4, seconds / 20))
    figures[f"{name}: ops/s"] = got["ops_per_s"]
    figures[f"{name}: p99, ms"] = got["latency_us"]["all"]["p99"] / 1000
    figures[f"{name}: CPU, µs"] = got["server_us_per_op"]


def measure_loads(plan: Plan, rounds: Rounds, groups: dict[str, list[Server]]) -> None:
    """Each of LOADS is measured once its own throughput is flat."""
    for group in groups.values():
        warm_up(plan, group, WARMUP, plan.window(6))
    for name, load in LOADS.items():
        for group in groups.values():
            warm_up(plan, group, load, plan.window(6) / 4, flat=2)
        rounds.each(groups, under_load, name, plan.seconds)


def application_load(figures: Figures, servers: list[Server], name: str, seconds: float) -> None:
    """One of APPLICATION_LOADS, or else the lock recipe."""
    mode = "mix" if name in APPLICATION_LOADS else "locks"
    timing = ("-t", seconds / 4, "-w", seconds / 20, "-c", 16)
    got = bench(mode, servers, *APPLICATION_LOADS.get(name, ()), *timing)
    figures[f"{name}: ops/s"] = got["ops_per_s"]


def measure_recipes(plan: Plan, rounds: Rounds, groups: dict[str, list[Server]]) -> None:
    for name in ["lock and unlock", *APPLICATION_LOADS]:
        # Unrecorded rounds warm up the code that only this load uses.
        Rounds(["java"], 1 if plan.quick else 4).each(groups, application_load, name, plan.seconds)
        rounds.each(groups, application_load, name, plan.seconds)


def empty_start(figures: Figures, server: Server) -> None:
    figures["start with an empty directory, ms"] = server.start() * 1000
    time.sleep(1)
    figures["RSS when idle, MB"] = server.rss_mb()
    server.stop()
    server.wipe()


def full_start(figures: Figures, server: Server, znodes: int) -> None:
    figures[f"start with {znodes:,} znodes, ms"] = server.start() * 1000
    time.sleep(1)
    figures["RSS after that start, MB"] = server.rss_mb()
    server.stop()


def measure_starts(plan: Plan, rounds: Rounds) -> None:
    """Startup time and memory, which need a new process in each round."""
    znodes = 20_000 if plan.quick else 1_000_000
    servers = {kind: new_server(kind, plan.directory) for kind in rounds.real_kinds}
    with contextlib.ExitStack() as stack:
        for server in servers.values():
            stack.callback(server.stop)
        rounds.each(servers, empty_start)
        for server in servers.values():
            server.start()
            bench("fill", [server], "--nodes", znodes)
            server.stop()
        rounds.each(servers, full_start, znodes)


def standalone(plan: Plan) -> Rounds:
    rounds = plan.new_rounds(ROUNDS)
    with groups_of(plan, 1) as groups:
        measure_loads(plan, rounds, groups)
        measure_recipes(plan, rounds, {kind: groups[kind] for kind in rounds.real_kinds})
    measure_starts(plan, rounds)
    return rounds


def over_tls(plan: Plan) -> Rounds:
    rounds, authority = plan.new_rounds(ROUNDS), CertificateAuthority(plan.directory)
    groups = {}
    with contextlib.ExitStack() as stack:
        for kind in plan.kinds:
            server = new_server(kind, plan.directory).secured(authority)
            groups[kind] = stack.enter_context(running([server]))
        measure_loads(plan, rounds, groups)
    return rounds


def replicated(plan: Plan) -> Rounds:
    rounds = plan.new_rounds(ROUNDS)
    with groups_of(plan, 3) as groups:
        measure_loads(plan, rounds, groups)
    return rounds


def beside_floor(rounds: Rounds) -> str:
    rows = []
    for load in LOADS:
        name = f"{load}: ops/s"
        shares = [round(100 * ratio) for ratio in rounds.ratios("floor", name)]
        rates = [rounds.median(kind, name) for kind in rounds.kinds]
        rows.append([load, *rates, rounds.ratio(name), with_range(shares)])
    titles = [TITLES[kind] for kind in rounds.kinds]
    return markdown(["", *titles, "multiple of Java", "% of the floor"], rows)


def standalone_tables(rounds: Rounds) -> Tables:
    others = [name for name in rounds.names if name.split(": ")[0] not in LOADS]
    return {"one-server": beside_floor(rounds), "recipes-and-starts": comparison(rounds, others)}


def tls_tables(rounds: Rounds) -> Tables:
    rows = []
    for load in LOADS:
        rates = [rounds.median(kind, f"{load}: ops/s") for kind in rounds.kinds]
        cpu = [rounds.median(kind, f"{load}: CPU, µs") for kind in rounds.kinds]
        rows.append([load, *rates, rounds.ratio(f"{load}: ops/s"), *cpu])
    titles = [TITLES[kind] for kind in rounds.kinds]
    titles += ["multiple of Java", "CPU of Java, µs", "CPU of IronKeeper, µs"]
    return {"tls": markdown(["", *titles], rows)}


def replicated_tables(rounds: Rounds) -> Tables:
    return {"three-servers": beside_floor(rounds)}
