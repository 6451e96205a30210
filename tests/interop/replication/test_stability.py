"""Disturbances that must not cause an election.

The long form runs for an hour with the default `failoverTimeoutMs`. The short form runs each
disturbance once, with a longer timeout and proportionally longer pauses, so that a stall of the
test machine is not mistaken for a defect. The sleeps here are the durations of the disturbances.
"""

import contextlib
import os
import shutil
import signal
import subprocess
import threading
import time

import pytest
from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import ConnectionLoss

import wire
from harness import tree, zk
from harness.disks import add_disks
from harness.ensembles import assert_one_tree, put
from harness.failover import LONG_SYNC_LIMIT
from harness.latency import slow_links
from wire import create, multi

HOUR = 3600
EPHEMERALS = 100_000


class LightLoad(threading.Thread):
    """Writes five times a second."""

    def __init__(self, server):
        super().__init__(daemon=True)
        self.client, self.states = KazooClient(server.address, timeout=40), []
        self.client.start(30)
        self.client.add_listener(self.states.append)
        self.path = self.client.create("/load-", ephemeral=True, sequence=True)
        self.writes, self.stopped = 0, threading.Event()
        self.start()

    def run(self):
        while not self.stopped.wait(0.2):
            with contextlib.suppress(ConnectionLoss):
                self.client.set(self.path, b"x")
                self.writes += 1

    def end(self):
        self.stopped.set()
        self.join(30)
        self.client.stop()
        self.client.close()


class Disturbances:
    """`timeout` is the failover timeout, and `duration` that of a lasting disturbance; seconds."""

    def __init__(self, ensemble, network, timeout, duration):
        self.ensemble, self.network = ensemble, network
        self.timeout, self.duration = timeout, duration
        self.owner = None

    def in_turn(self):
        return [
            self.pause_each_server,
            self.pause_all_servers,
            self.saturate_cpus,
            self.slow_fsyncs,
            self.create_ephemerals,
            self.transfer_snapshot,
            self.close_large_session,
            self.delay_and_lose_packets,
        ]

    def pause(self, servers, seconds):
        for number in (signal.SIGSTOP, signal.SIGCONT):
            for server in servers:
                os.kill(server.process.pid, number)
            time.sleep(seconds if number == signal.SIGSTOP else 0.2)

    def pause_each_server(self):
        for server in self.ensemble:
            self.pause([server], self.timeout / 2)

    def pause_all_servers(self):
        self.pause(self.ensemble, 3)

    def saturate_cpus(self):
        command = ["sh", "-c", "while :; do :; done"]
        count = 2 * len(os.sched_getaffinity(0))
        loops = [subprocess.Popen(zk.with_death_signal(command)) for _ in range(count)]
        time.sleep(2)
        for loop in loops:
            loop.kill()
            loop.wait()

    def slow_fsyncs(self):
        for server in self.ensemble:
            server.disk.hang()
        time.sleep(3)
        for server in self.ensemble:
            server.disk.resume()

    def create_ephemerals(self):
        self.owner = tree.client(self.ensemble.leader())
        for first in range(0, EPHEMERALS, 1000):
            paths = (f"/e/{n:x}" for n in range(first, first + 1000))
            batch = multi(*((wire.CREATE, create(path, flags=1)) for path in paths))
            self.owner.send(wire.MULTI, batch)
            assert self.owner.read()
        assert int(self.ensemble.leader().mntr()["ephemerals_count"]) >= EPHEMERALS

    def transfer_snapshot(self):
        leader = self.ensemble.leader()
        follower = next(server for server in self.ensemble if server is not leader)
        snapshots = int(leader.mntr()["snap_count"])
        follower.kill()
        shutil.rmtree(follower.version_2)
        follower.start()
        assert int(leader.mntr()["snap_count"]) > snapshots

    def close_large_session(self):
        # On a busy host the close can outlast the lease, and servers then refuse new connections.
        readers = [tree.client(server) for server in self.ensemble]
        self.owner.end()
        for reader in readers:
            tree.must(reader, wire.SYNC, wire.string("/"))
            tree.must(reader, wire.EXISTS, wire.string("/e/0") + wire.flag(False), error=-101)
            reader.end()

    def delay_and_lose_packets(self):
        with slow_links(self.network, delay=0.1, jitter=0.05, loss=0.01) as relay:
            time.sleep(self.duration)
        assert relay.delivered > 0


def wait_for_writes(loads):
    goals = [(load, load.writes + 2) for load in loads]
    zk.wait_for("writes", lambda: all(load.writes >= goal for load, goal in goals), 60, 0.1)


def current_epoch(ensemble):
    return int((ensemble.leader().version_2 / "currentEpoch").read_text())


@pytest.mark.timeout(HOUR + 600)
def test_disturbances_cause_no_election(lab, only_ours, network, long):
    config = {} if long else {"failoverTimeoutMs": 2400}
    ensemble = lab.ensemble([zk.OURS] * 3, config, network=network)
    add_disks(ensemble, lab.directory)
    ensemble.start_led_by_last()
    client = tree.client(ensemble[3])
    put(client, "/e")
    client.end()
    disturbances = Disturbances(ensemble, network, *((0.4, 60) if long else (2.4, 3)))
    loads = [LightLoad(server) for server in ensemble]
    end = time.monotonic() + (HOUR if long else 0)
    epoch, elections, cycles = current_epoch(ensemble), [], 0
    while cycles == 0 or time.monotonic() < end:
        for disturb in disturbances.in_turn():
            disturb()
            wait_for_writes(loads)
            before, epoch = epoch, current_epoch(ensemble)
            if epoch != before:
                elections.append(f"{time.strftime('%X')} {disturb.__name__}")
        cycles += 1
        print(f"{time.strftime('%X')} cycle {cycles}: epoch {epoch}, elections {elections}")
        time.sleep(30 if long else 0)
    expired = [load.path for load in loads if KazooState.LOST in load.states]
    for load in loads:
        load.end()
    assert not elections
    assert not expired
    assert_one_tree(ensemble)


def test_a_write_that_takes_longer_than_the_timeout_causes_no_election(lab, only_ours, network):
    """Heartbeats are queued behind the proposal for four seconds."""
    config = LONG_SYNC_LIMIT | {"failoverTimeoutMs": 2400}
    ensemble = lab.ensemble([zk.OURS] * 3, config, network=network).start_led_by_last()
    epoch, client = current_epoch(ensemble), KazooClient(ensemble[3].address, timeout=40)
    client.start(30)
    for follower in (1, 2):
        network.slow_down(follower, "1mbit")
    try:
        client.create("/large", bytes(500_000))
    finally:
        client.stop()
        client.close()
    assert current_epoch(ensemble) == epoch
    assert not any("heartbeat timeout" in server.log.read_text() for server in ensemble)
