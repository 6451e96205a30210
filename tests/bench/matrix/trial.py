"""Measures one failure on one ensemble."""

import contextlib
import time
from concurrent.futures import ThreadPoolExecutor
from statistics import mean
from typing import TypeVar

from harness import zk
from matrix.clients import LONG_SESSION_SECONDS, Client, LockHolder, LockMonitor, Session, Writer
from matrix.cluster import Cluster
from matrix.failures import Failure

DEAD_SESSION_SECONDS = 10
# Expiry is rounded up to a tick of 2 s. Deaths that are spread over one tick average that out.
DEAD_CLIENTS, DEATH_INTERVAL = 4, 0.5
# How long after the repair a measurement ends at the latest.
RECOVERY_SECONDS = 40

AnyClient = TypeVar("AnyClient", bound=Client)


class Trial:
    def __init__(self, cluster: Cluster, failure: Failure) -> None:
        self.cluster, self.failure = cluster, failure
        self.faulty = failure.faulty(cluster)
        self.healthy_follower = cluster.followers[-1]
        self.clients: list[Client] = []
        # When the owner of each lock sent its last request.
        self.deaths: dict[str, float] = {}

    def start_clients(self, stack: contextlib.ExitStack) -> None:
        cluster, servers, short = self.cluster, self.cluster.servers, self.failure.short_session
        pool = stack.enter_context(ThreadPoolExecutor(max_workers=4 * len(servers)))

        def start(kind: type[AnyClient], session: Session, interval: float) -> AnyClient:
            client = kind(cluster, session, interval)
            stack.callback(pool.submit(client.run).result)
            stack.callback(client.stop)
            return client

        def fixed(server: zk.Server) -> Session:
            return Session([server], LONG_SESSION_SECONDS)

        def moving(server: zk.Server) -> Session:
            first = servers.index(server)
            return Session(servers[first:] + servers[:first], short)

        self.monitor = start(LockMonitor, fixed(self.healthy_follower), 0.2)
        self.fixed = [start(Writer, fixed(server), 0.2) for server in servers]
        self.moving = [start(Writer, moving(server), short / 10) for server in servers]
        homes = (cluster.leader, cluster.follower)
        self.holders = [start(LockHolder, moving(server), short / 20) for server in homes]
        self.clients = [*self.fixed, *self.moving, *self.holders]

    def prepare(self) -> None:
        """Lets the dead clients take their locks and disconnect, just before the failure."""
        dying = {}
        for _ in range(DEAD_CLIENTS):
            session = Session([self.healthy_follower], DEAD_SESSION_SECONDS)
            session.connect()
            dying[session.lock()] = session
        if self.failure.sync_seconds:
            self.cluster.delay_syncs(self.failure.sync_seconds, *self.cluster.servers)
            time.sleep(3)
        for path, session in dying.items():
            time.sleep(DEATH_INTERVAL)
            self.deaths[path] = time.monotonic()
            session.exists(path)
            session.disconnect()
            self.cluster.log(f"the owner of {path} is dead")
        if self.failure.idle:
            for writer in self.fixed + self.moving:
                writer.idle_until = time.monotonic() + 0.4
            time.sleep(0.3)
        disturbed = any(client.dropped_by for client in self.clients)
        if disturbed or self.cluster.leader.mode() != "leader":
            raise RuntimeError("The ensemble was unstable before the failure. Try fewer --jobs")

    def healthy_writers(self) -> list[Client]:
        return [writer for writer in self.fixed if writer.home not in self.faulty]

    def has_recovered(self, since: float) -> bool:
        clients = self.healthy_writers() + self.moving + self.holders
        is_served = all(client.has_succeeded_since(since) for client in clients)
        return is_served and all(path in self.monitor.released for path in self.deaths)

    def run(self) -> dict[str, float]:
        with contextlib.ExitStack() as stack:
            self.start_clients(stack)
            self.prepare()
            start = time.monotonic()
            self.cluster.log(f"failure: {self.failure.description}")
            self.failure.inject(self.cluster)
            time.sleep(max(0, start + self.failure.seconds - time.monotonic()))
            self.cluster.repair()
            repaired = time.monotonic()
            # A server that returns can disturb the others, so the next second counts too.
            while not self.has_recovered(repaired + 1):
                if time.monotonic() > repaired + RECOVERY_SECONDS:
                    break
                time.sleep(0.1)
            return self.measures(start, time.monotonic())

    def measures(self, start: float, end: float) -> dict[str, float]:
        released = self.monitor.released
        held = [released.get(path, end) - death for path, death in self.deaths.items()]
        expired_early = sum(seconds < DEAD_SESSION_SECONDS for seconds in held)
        drops = [server for client in self.clients for server in client.dropped_by]
        overlaps = [h.confirmed - released[h.path] for h in self.holders if h.path in released]
        return {
            "outage": max(writer.longest_gap(start, end) for writer in self.healthy_writers()),
            "outage_moving": max(writer.longest_gap(start, end) for writer in self.moving),
            "dropped": sum(server not in self.faulty for server in drops),
            "dropped_faulty": sum(server in self.faulty for server in drops),
            "expired": sum(client.expired for client in self.clients) + expired_early,
            "lock": mean(held),
            "two_holders": max([0, *overlaps]),
        }
