"""What the tests of ensembles share: starting one, writing under load, comparing what all have."""

import re
import threading
import time

from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import KazooException, NodeExistsError

import wire
from harness import tree, zk
from harness.disks import build_library
from wire import create, string

CONFIG = {"tickTime": 1000}
SHORT_LIVED = 2000
# For tests that pause followers: the leader steps down only after syncLimit.
SLOW_DETECTION = "-Dzookeeper.failoverTimeoutMs=600000"


def begin(lab, kinds, flags=(), **options):
    """Started so that the highest id leads."""
    config = CONFIG | tree.CONFIG
    return lab.ensemble(kinds, config, [*tree.FLAGS, *flags], **options).start_led_by_last()


def synced(server):
    """A connection that has caught up with the leader."""
    connection = tree.client(server)
    if "digest" in server.config.get("enforce.auth.schemes", ""):
        tree.authenticate(connection, "harness:test")
    tree.must(connection, wire.SYNC, string("/"))
    return connection


def put(connection, *paths):
    for path in paths:
        tree.must(connection, wire.CREATE, create(path, path.encode()))


def put_many(connection, paths):
    """As put, but without waiting for each answer."""
    last = [connection.send(wire.CREATE, create(path, path.encode())) for path in paths][-1]
    while True:
        reader = wire.Reader(connection.read())
        xid, _zxid, error = reader.int(), reader.int(8), reader.int()
        assert error == 0, f"request {xid} was answered with {error}"
        if xid == last:
            return


def comparable(lines, with_config=True):
    """Each server stamps the configuration node itself, with its own clock; Java's may not have
    written it at all before it leads or gets a snapshot."""
    own = "/zookeeper/config "
    if not with_config:
        return [line for line in lines if not line.startswith(own)]
    return [re.sub(r"mtime=\d+", "", line) if line.startswith(own) else line for line in lines]


def assert_equal_trees(servers, at_least=(), with_config=True):
    """To the last stat, and with all of these nodes."""
    dumps = []
    for server in servers:
        synced(server).end()
        dumps.append(comparable(tree.dump(server), with_config))
    for server, lines in zip(servers[1:], dumps[1:]):
        different = sorted(set(dumps[0]) ^ set(lines))
        assert not different, (
            f"{servers[0].kind} {servers[0].address} and {server.kind} {server.address} differ: "
            f"{different[:6]}"
        )
    paths = {line.split(" ")[0] for line in dumps[0]}
    lost = [p for p in at_least if p not in paths]
    assert not lost, f"{len(lost)} lost: {lost[:10]}"


def assert_one_tree(ensemble, at_least=()):
    """Every server that runs has the same tree; digests never differed."""
    alive = [server for server in ensemble if server.alive]
    assert_equal_trees(alive, at_least)
    known = {}
    for server in alive:
        assert server.mntr().get("digest_mismatches_count", "0") == "0", server.kind
        for zxid, digest in tree.digests(server).items():
            assert known.setdefault(zxid, digest) == digest, f"digests at {zxid:#x} differ"


def said(ensemble, text, java=None):
    """Waits until one of the servers has logged `text`, or a Java server has logged `java`.

    Our messages often start with Java's phrase, so `java` must not count in our logs."""

    def has_logged(server):
        log = server.log.read_text()
        return text in log or (server.kind != zk.OURS and java is not None and java in log)

    zk.wait_for(f"a log to say {text!r} (Java: {java!r})", lambda: any(map(has_logged, ensemble)))


class Load(threading.Thread):
    """A kazoo client that writes all the while and keeps what was acknowledged, and whether its
    session ever expired.

    Without --long it runs at full speed only during and just after `Loads.advance`, when tests
    inject their faults. Otherwise it would take the CPU from servers that are starting."""

    pause = 0.02

    def __init__(self, addresses, name, **options):
        super().__init__(daemon=True)
        self.name, self.acknowledged, self.lost = name, [], False
        self.longest, self.stopping = 0.0, False
        self.full_speed_until = self.pipelined = 0
        self.client = KazooClient(addresses, timeout=20, randomize_hosts=True, **options)
        self.client.add_listener(self.listen)
        self.client.start(30)
        self.session = self.client.client_id[0]
        self.client.create(f"/{name}-ephemeral", b"", ephemeral=True)

    def listen(self, state):
        self.lost = self.lost or state == KazooState.LOST and not self.stopping

    def run(self):
        number, last = 0, time.monotonic()
        while not self.stopping:
            path = f"/{self.name}-{number}{tree.suffix(number)}"
            try:
                self.client.create(path, path.encode())
            except NodeExistsError:
                pass  # done, but the answer was lost
            except KazooException:
                time.sleep(0.02)
                continue
            self.acknowledged.append(path)
            number += 1
            now = time.monotonic()
            self.longest, last = max(self.longest, now - last), now
            if number > self.full_speed_until:
                time.sleep(self.pause)

    def burst(self, count):
        """Sends creates without waiting for their replies."""
        for _ in range(count):
            self.pipelined += 1
            result = self.client.create_async(f"/{self.name}-burst-{self.pipelined}")
            result.rawlink(lambda it: it.successful() and self.acknowledged.append(it.value))

    def end(self):
        self.stopping = True
        self.join(30)
        self.client.stop()
        self.client.close()


class Loads:
    """Several of them, each with its own session and an ephemeral node; ends them with `with`."""

    def __init__(self, ensemble, count=3, addresses=None, **options):
        """options: kazoo's."""
        self.ensemble = ensemble
        addresses = addresses or ensemble.addresses
        self.loads = [Load(addresses, f"load{n}", **options) for n in range(count)]

    def __enter__(self):
        for load in self.loads:
            load.start()
        self.advance()
        return self

    def __exit__(self, kind, value, trace):
        for load in self.loads:
            load.end()

    def advance(self, count=30):
        """Waits until each has had `count` more writes acknowledged."""
        goals = [(load, len(load.acknowledged) + count) for load in self.loads]
        for load, goal in goals:
            load.full_speed_until = goal + 30

        def done():
            return all(len(load.acknowledged) >= goal for load, goal in goals)

        zk.wait_for("writes to go on", done, 60)

    def burst(self):
        """Starts batches that are large enough for a leader's writer threads."""
        for load in self.loads:
            load.burst(100)

    def assert_nobody_lost(self):
        """Call while they run: no session has expired, each ephemeral is on every server."""
        assert not any(load.lost for load in self.loads), "a session expired"
        for server in self.ensemble:
            reader = synced(server)
            for load in self.loads:
                stat = tree.answer(reader, wire.EXISTS, string(f"/{load.name}-ephemeral") + b"\0")
                assert f"owner={load.session} " in stat.fields()
            reader.end()

    def acknowledged(self):
        paths = [path for load in self.loads for path in load.acknowledged]
        gaps = [round(load.longest, 2) for load in self.loads]
        print(f"{len(paths)} writes, longest gaps {gaps} s")
        return paths


def is_logged(server, text):
    return any(text in file.read_bytes() for file in server.version_2.glob("log.*"))


def lead_without_followers(ensemble, count=5, name="lost"):
    """The leader logs what no other server hears of. Then it is dead, and another one leads."""
    leader = ensemble.leader()
    assert SLOW_DETECTION in leader.flags, "the leader could step down before it logs"
    others = [server for server in ensemble if server is not leader]
    writer = tree.client(leader)
    for server in others:
        server.pause()
    for n in range(count):
        writer.send(wire.CREATE, create(f"/{name}-{n}"))
    last = f"/{name}-{count - 1}".encode()
    zk.wait_for("the leader's log", lambda: is_logged(leader, last), 20)
    leader.kill()
    for server in others:
        server.kill()
        server.start(wait=False)
    for server in others:
        server.wait_serving()
    return zk.wait_leader_among(others)


def with_eight_cpus(ensemble):
    """Our servers then start the threads of a real host. Call it before they start."""
    source = (zk.REPO / "tests/support/cpus.c").read_text()
    library = build_library(ensemble[1].directory / "cpus.so", source)
    for server in ensemble:
        if server.kind == zk.OURS:
            server.launcher = ["env", f"LD_PRELOAD={library}", "CPUS=8"]
    return ensemble
