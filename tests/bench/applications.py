"""The scenario of `tests/bench/run --applications`: the CPU time of one server under loads that
resemble those of applications."""

import contextlib
import itertools
import random
import sys
import time
from collections.abc import Callable, Iterator
from functools import cache, partial

import cpus
import wire
from plan import Plan
from raw_client import (
    SESSION_MS,
    Client,
    Request,
    call_each,
    close_sessions,
    create,
    delete,
    multi,
    set_data,
    watch,
)
from results import Rounds, Tables, comparison
from servers import Server, running

CHILDREN = 10_000
EPHEMERAL, SEQUENTIAL = 1, 2
ROOTS = itertools.count()
AUDITED = "the same setData with the audit log"
AUDIT_LOG = "zookeeper_audit.log"
# With the pattern of Apache's logback.xml.
JAVA_AUDIT_LOGGING = """\
rootLogger.level = WARN
appender.audit.type = File
appender.audit.name = audit
appender.audit.fileName = {file}
appender.audit.layout.type = PatternLayout
appender.audit.layout.pattern = %d{{ISO8601}} %p %c{{2}}: %m%n
logger.audit.name = org.apache.zookeeper.audit
logger.audit.level = INFO
logger.audit.appenderRef.audit.ref = audit
"""

# Works below a root with these clients. Each step yields the number of requests that it counts.
Load = Callable[[Server, str, list[Client]], Iterator[int]]


def read_again(watchers: list[Client], read: Request, changes: Iterator[Request]) -> Iterator[int]:
    """The first client makes each change. The others read as soon as their watch has fired."""
    writer, *watchers = watchers
    call_each(watchers, itertools.repeat(read))
    for change in changes:
        writer.call(change)
        for watcher in watchers:
            if watcher.receive() != wire.NOTIFICATION_XID:
                raise RuntimeError("a watch has not fired")
            watcher.send(read)
        for watcher in watchers:
            watcher.receive()
        yield len(watchers)


def listing(_: Server, root: str, clients: list[Client]) -> Iterator[int]:
    """As on a live server, other znodes are created between the children."""
    clients[0].call(multi([create(f"{root}/list"), create(f"{root}/other")]))
    for first in range(0, CHILDREN, 100):
        requests = []
        for n in range(first, first + 100):
            requests.append(create(f"{root}/list/segment_{n:06}_202701010000", bytes(300)))
            requests += [create(f"{root}/other/{n}-{k}", bytes(100)) for k in range(4)]
        clients[0].call(multi(requests))
    changes = itertools.cycle([create(f"{root}/list/new"), delete(f"{root}/list/new")])
    return read_again(clients, watch(wire.GET_CHILDREN2, f"{root}/list"), changes)


def value(size: int, _: Server, root: str, clients: list[Client]) -> Iterator[int]:
    changes = itertools.repeat(set_data(root, bytes(size)))
    return read_again(clients, watch(wire.GET_DATA, root), changes)


def short_sessions(server: Server, root: str, _: list[Client]) -> Iterator[int]:
    while True:
        clients = [Client(server) for _ in range(8)]
        for client in clients:
            client.connected()
        call_each(clients, itertools.repeat(create(f"{root}/e", b"host", EPHEMERAL | SEQUENTIAL)))
        close_sessions(clients)
        yield len(clients)


def deep_paths(_: Server, root: str, clients: list[Client]) -> Iterator[int]:
    paths, chance = [root], random.Random(0)
    for level in ("tables", "shard", "replicas", "replica", "state"):
        paths = [f"{path}/{level}_{n}" for path in paths for n in range(4)]
        clients[0].call(multi(map(create, paths)))
    writes = [set_data(chance.choice(paths), bytes(chance.randint(20, 400))) for _ in range(9_973)]
    requests = itertools.cycle(writes)
    while True:
        call_each(clients, itertools.islice(requests, len(clients)))
        yield len(clients)


def watched_writes(_: Server, root: str, clients: list[Client]) -> Iterator[int]:
    """Each writer has a watcher, which reads the new value. Both requests count as one."""
    writers, watchers = clients[::2], clients[1::2]
    paths = [f"{root}/{n}" for n in range(len(writers))]
    call_each(writers, map(create, paths))
    reads = [watch(wire.GET_DATA, path) for path in paths]
    writes = [set_data(path, bytes(100)) for path in paths]
    while True:
        call_each(watchers, reads)
        call_each(writers, writes)
        for watcher in watchers:
            watcher.receive()
        yield len(writers)


def inserts(_: Server, root: str, clients: list[Client]) -> Iterator[int]:
    """An insert records a block, a log entry and a part. Old ones are deleted with it."""
    folders = [f"{root}/{name}" for name in ("blocks", "log", "parts")]
    clients[0].call(multi(map(create, folders)))

    def paths(n: int) -> list[str]:
        return [f"{folder}/202701_{n}_{n}_0" for folder in folders]

    def insert(n: int) -> Request:
        values = map(bytes, (16, 150 + n % 40, 300 + n % 200))
        old = map(delete, paths(n - 1000) if n >= 1000 else [])
        check = wire.CHECK, wire.string(root) + wire.i32(0)
        return multi([check, *map(create, paths(n), values), set_data(folders[1], b"%d" % n), *old])

    requests = map(insert, itertools.count())
    while True:
        call_each(clients, itertools.islice(requests, len(clients)))
        yield len(clients)


def probes(server: Server, _: str, __: list[Client]) -> Iterator[int]:
    """The clients are idle."""
    while any(line.startswith("Mode: ") for line in server.srvr(10)):
        yield 1
    raise RuntimeError("a probe has failed")


# With the number of clients.
LOADS: dict[str, tuple[Load, int]] = {
    "50 watchers list 10,000 children again": (listing, 51),
    "one watcher lists 10,000 children again": (listing, 2),
    "50 watchers read 500 kB again": (partial(value, 500_000), 51),
    "2,000 watchers read 100 bytes again": (partial(value, 100), 2_001),
    "connect, create an ephemeral znode, close": (short_sessions, 1),
    "setData of 20 to 400 bytes on paths of six levels": (deep_paths, 50),
    AUDITED: (deep_paths, 50),
    "each write fires a watch": (watched_writes, 100),
    "multis like ClickHouse's inserts": (inserts, 16),
    "srvr beside 3,000 connections": (probes, 3_000),
}


def cost(server: Server, steps: Iterator[int], seconds: float) -> float:
    """In µs of CPU per request."""
    before, end = cpus.nanoseconds(server), time.monotonic() + seconds
    requests = next(steps)
    while time.monotonic() < end:
        requests += next(steps)
    return (cpus.nanoseconds(server) - before) / requests / 1000


def warm_up(server: Server, steps: Iterator[int], window: float) -> None:
    """Until three consecutive windows are within 3 % of the earlier best."""
    costs = [cost(server, steps, window)]
    while server.kind == "java" and (len(costs) <= 3 or min(costs) < 0.97 * min(costs[:-3])):
        costs.append(cost(server, steps, window))
    print("warm-up:", *(f"{each:.1f}" for each in costs), file=sys.stderr)


def measure_load(plan: Plan, rounds: Rounds, servers: dict[str, Server], name: str) -> None:
    window = plan.window(1.5)

    def account(figures: dict[str, float], kind: str) -> None:
        figures[name] = cost(servers[kind], steps[kind], window)

    load, count = LOADS[name]
    steps = {}
    with contextlib.ExitStack() as stack:
        for kind, server in servers.items():
            clients = [Client(server).connected() for _ in range(count)]
            stack.callback(close_sessions, clients)
            root = f"/application{next(ROOTS)}"
            clients[0].call(create(root))
            steps[kind] = load(server, root, clients)
            if not plan.quick:
                warm_up(server, steps[kind], window)
        rounds.each({kind: kind for kind in servers}, account)


def new_server(plan: Plan, kind: str, is_audited: bool) -> Server:
    (server,) = plan.new_servers(kind, 1)
    # The clients send no pings.
    server.config["maxSessionTimeout"] = SESSION_MS
    java_options = []
    if is_audited:
        server.config |= {"audit.enable": "true", "log.dir": server.directory}
        logging = server.directory / "audit.properties"
        logging.write_text(JAVA_AUDIT_LOGGING.format(file=server.directory / AUDIT_LOG))
        java_options.append(f"-Dlog4j2.configurationFile={logging}")
    cpus.simulate(server, *java_options)
    return server


def has_audited(server: Server) -> bool:
    files = server.directory.glob(f"{AUDIT_LOG}*")
    return any(b"operation=setData" in file.read_bytes() for file in files)


def measure(plan: Plan) -> Rounds:
    rounds, names = plan.new_rounds(5), plan.select(LOADS)
    with contextlib.ExitStack() as stack:

        @cache
        def started(kind: str, is_audited: bool) -> Server:
            return stack.enter_context(running([new_server(plan, kind, is_audited)]))[0]

        for name in names:
            servers = {kind: started(kind, name == AUDITED) for kind in plan.kinds}
            measure_load(plan, rounds, servers, name)
            if name == AUDITED and not all(map(has_audited, servers.values())):
                raise RuntimeError("a server has audited no write")
    return rounds


def tables(rounds: Rounds) -> Tables:
    return {"applications": comparison(rounds, rounds.names)}
