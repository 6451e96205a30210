"""The rows of the matrix."""

import shutil
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from signal import SIGKILL, SIGSTOP, SIGTERM

from harness import failover, quorum_sasl, zk
from harness.latency import slow_links
from harness.network import SUBNET
from matrix.clients import LONG_SESSION_SECONDS, Session
from matrix.cluster import KERBEROS_PRINCIPAL, Cluster, between, links

# isort: split
import wire

# Longer than syncLimit and an election, so that Java detects a lasting failure too.
SECONDS = 15
HUNG = 3600
TLS = {"sslQuorum": "true"}
RECONFIG = {"reconfigEnabled": "true", "standaloneEnabled": "false", "skipACL": "yes"}
SECURE = TLS | quorum_sasl.ALL
KERBEROS = quorum_sasl.ALL | {KERBEROS_PRINCIPAL: f"zkquorum/{SUBNET}1"}
LOCAL_SESSIONS = {"localSessionsEnabled": "true", "localSessionsUpgradingEnabled": "true"}


@dataclass
class Failure:
    description: str
    inject: Callable[[Cluster], None]
    # The servers that cannot be expected to serve. One that only pauses counts as healthy.
    faulty: Callable[[Cluster], list[zk.Server]] = lambda _: []
    # The repair follows after this time, or when `inject` returns if that is later.
    seconds: float = SECONDS
    sizes: tuple[int, ...] = (3, 5)
    settings: dict[str, str] = field(default_factory=dict)
    # The duration of every fsync, from a few seconds before the failure.
    sync_seconds: float = 0
    # The one-way delay between servers.
    delay: float = 0
    # How many of the servers are observers. They have the highest IDs.
    observers: int = 0
    # No write is in flight when the failure begins, so all logs are equal.
    idle: bool = False
    short_session: float = 4
    # Upper bounds on IronKeeper's measures, in addition to Java's results.
    goals: dict[str, float] = field(default_factory=dict)


def leader(c: Cluster) -> list[zk.Server]:
    return [c.leader]


def follower(c: Cluster) -> list[zk.Server]:
    return [c.follower]


def both(c: Cluster) -> list[zk.Server]:
    return [c.leader, c.follower]


def every(period: float, seconds: float = SECONDS) -> Iterator[None]:
    start = time.monotonic()
    for number in range(1, round(seconds / period) + 1):
        yield
        time.sleep(max(0, start + number * period - time.monotonic()))


def freeze_leader(c: Cluster) -> None:
    c.send_signal(SIGSTOP, c.leader)


def kill_leader(c: Cluster) -> None:
    c.send_signal(SIGKILL, c.leader)


def unplug_leader(c: Cluster, can_send: bool = False) -> None:
    hosts = [c.network.client.ip, *(server.host for server in c.followers)]
    outgoing = [] if can_send else [(c.leader.host, host) for host in hosts]
    c.drop(outgoing + [(host, c.leader.host) for host in hosts])


def pause_each_leader(c: Cluster) -> None:
    for _ in every(5, 30):
        if current := c.find_leader():
            c.pause(1.5, current)


def throttle(c: Cluster, period: float, *servers: zk.Server) -> None:
    """Stops the processes for most of each period, as an exhausted CPU quota does."""
    for _ in every(period):
        c.pause(0.8 * period, *servers)


def hang_disk_and_pause_leader(c: Cluster) -> None:
    c.delay_syncs(HUNG, c.follower)
    c.pause(1, c.leader)


def hang_disk_and_kill_leader(c: Cluster) -> None:
    c.delay_syncs(HUNG, c.follower)
    kill_leader(c)


def kill_follower_and_pause_leader(c: Cluster) -> None:
    c.send_signal(SIGKILL, c.follower)
    c.pause(1, c.leader)


def flap(c: Cluster, server: zk.Server, up: float) -> None:
    for _ in every(0.9 + up):
        c.isolate(server)
        time.sleep(0.9)
        c.drop([])


def flap_between_writes(c: Cluster) -> None:
    """The link stays up only until a client of the follower has written."""
    end = time.monotonic() + SECONDS
    while time.monotonic() < end:
        c.isolate(c.follower)
        time.sleep(0.9)
        c.written[c.follower].clear()
        c.drop([])
        c.written[c.follower].wait(2)


def cut_all_links(c: Cluster) -> None:
    c.drop(links(c.servers, c.servers))


def leave_only_links_of_follower(c: Cluster) -> None:
    others = [c.leader, *c.followers[1:]]
    c.drop(links(others, others))


def lose_packets(c: Cluster) -> None:
    with slow_links(c.network, delay=0.01, jitter=0.002, loss=0.05):
        time.sleep(SECONDS)


def remove_and_freeze_leader(c: Cluster, removed: zk.Server, hung: list[zk.Server]) -> None:
    """The disks of `hung` keep the reconfiguration uncommitted until the leader is frozen."""
    admin = Session([c.leader], LONG_SESSION_SECONDS)
    admin.connect()
    c.delay_syncs(HUNG, *hung)
    leaving = wire.string(str(c.servers.index(removed) + 1))
    admin.send(wire.RECONFIG, wire.string(None) + leaving + wire.string(None) + wire.i64(-1))
    time.sleep(0.2)
    freeze_leader(c)
    c.delay_syncs(0, *c.servers)
    admin.disconnect()


def close_quorum_port_and_kill_leader(c: Cluster) -> None:
    port = c.follower.config[f"server.{c.servers.index(c.follower) + 1}"].split(":")[1]
    c.network.hub.run(f"iptables -A FORWARD -d {c.follower.host} -p tcp --dport {port} -j REJECT")
    kill_leader(c)


def silence_kdc_and_kill_leader(c: Cluster) -> None:
    assert c.realm
    c.realm.kdc.send_signal(SIGSTOP)
    kill_leader(c)


def transfer_leadership(c: Cluster) -> None:
    if c.leader.kind == zk.JAVA:
        c.send_signal(SIGTERM, c.leader)
    elif (result := failover.transfer(c.leader))[0] != 200:
        raise RuntimeError(f"The transfer failed: {result}")


def overload_link_to_observer(c: Cluster) -> None:
    writer = Session([c.leader], LONG_SESSION_SECONDS)
    writer.connect()
    c.network.slow_down(len(c.servers), "2mbit")
    for _ in every(0.1):
        writer.call(wire.SET_DATA, large_write(40_000))
    c.network.heal()
    writer.disconnect()


def large_write(size: int) -> bytes:
    return wire.string("/") + wire.buffer(bytes(size)) + wire.i32(-1)


def lose_large_packets(c: Cluster) -> None:
    writer = Session([c.leader], LONG_SESSION_SECONDS)
    writer.connect()
    c.drop(between([c.leader], c.followers), "-m length --length 1401:65535")
    writer.send(wire.SET_DATA, large_write(5_000))
    time.sleep(1)
    writer.disconnect()


def overload_uplink(c: Cluster) -> None:
    writer = Session([c.follower], LONG_SESSION_SECONDS)
    writer.connect()
    with c.network.narrow_uplink(c.servers.index(c.follower) + 1, "1500kbit"):
        for _ in range(3):
            writer.call(wire.SET_DATA, large_write(900_000))
            time.sleep(1)
    writer.disconnect()


def pause_leaders_during_snapshot(c: Cluster) -> None:
    """The follower counts as healthy, so the write outage is the time until it serves again."""
    c.follower.kill()
    shutil.rmtree(c.follower.version_2)
    writer = Session([c.leader], LONG_SESSION_SECONDS)
    writer.connect()
    for number in range(600):
        path = f"/large-{writer.id:x}-{number}"
        writer.call(wire.CREATE, wire.create(path, data=bytes(16_000)))
    writer.disconnect()
    c.network.slow_down(c.servers.index(c.follower) + 1, "5mbit")
    c.follower.start(wait=False)
    for _ in range(7):
        time.sleep(13)
        if c.follower.mode():
            break
        c.pause(0.9, zk.wait_for("a leader", c.find_leader))
    c.network.heal()


# fmt: off
FAILURES = {
    "leader-frozen": Failure("the leader is frozen", freeze_leader, leader),
    "leader-cut-off": Failure("the leader is cut off from the network", unplug_leader, leader),
    "leader-send-only": Failure(
        "the leader can send but not receive", lambda c: unplug_leader(c, can_send=True), leader),
    "leader-killed": Failure("the leader is killed", kill_leader, leader, seconds=0),
    "leader-stopped": Failure(
        "the leader is stopped", lambda c: c.send_signal(SIGTERM, c.leader), leader, seconds=2),
    "follower-frozen": Failure(
        "a follower is frozen", lambda c: c.send_signal(SIGSTOP, c.follower), follower),
    "pauses": Failure("the leader pauses for 1.5 s every 5 s, for 30 s", pause_each_leader),
    "cpu-leader": Failure(
        "the leader runs for 120 ms in every 600", lambda c: throttle(c, 0.6, c.leader)),
    "cpu-all": Failure(
        "all servers run for 120 ms in every 600", lambda c: throttle(c, 0.6, *c.servers)),
    "disk-hung-leader": Failure(
        "the leader's disk hangs", lambda c: c.delay_syncs(HUNG, c.leader), leader),
    "disk-hung-all": Failure(
        "all disks hang for 2 s", lambda c: c.delay_syncs(HUNG, *c.servers), seconds=2),
    "disk-hung-pause": Failure(
        "a follower's disk hangs, and the leader pauses for 1 s", hang_disk_and_pause_leader,
        follower, idle=True, goals={"outage": 1.5, "dropped": 0}),
    "disk-hung-kill": Failure(
        "a follower's disk hangs, and the leader is killed", hang_disk_and_kill_leader, both,
        sizes=(5,), idle=True),
    "disk-slow-pause": Failure(
        "fsync takes 400 ms, and the leader pauses for 0.6 s", lambda c: c.pause(0.6, c.leader),
        seconds=10, sync_seconds=0.4),
    "disk-slow-kill": Failure(
        "fsync takes 400 ms, and the leader is killed", kill_leader, leader, sync_seconds=0.4),
    "kill-pause": Failure(
        "a follower is killed, and the leader pauses for 1 s", kill_follower_and_pause_leader,
        follower, seconds=0),
    "flap-follower": Failure(
        "a follower's links fail for 0.9 s after each write", flap_between_writes, follower,
        goals={"expired": 0}),
    "flap-leader": Failure(
        "the leader's links fail for 0.9 s every 3 s", lambda c: flap(c, c.leader, 2.1), leader),
    "lossy": Failure("all links lose 5% of packets, with 10 ms of delay", lose_packets),
    "one-way-leader": Failure(
        "no follower hears the leader", lambda c: c.drop(links([c.leader], c.followers)), leader),
    "one-way-follower": Failure(
        "a follower does not hear the leader", lambda c: c.drop(links([c.leader], [c.follower])),
        follower),
    "hears-one": Failure(
        "the leader hears only one follower", lambda c: c.drop(links(c.followers[:-1], [c.leader])),
        leader, sizes=(5,), goals={"outage": 1, "dropped": 0}),
    "reaches-one": Failure(
        "the leader is connected to only one follower",
        lambda c: c.drop(between(c.followers[:-1], [c.leader])),
        leader, sizes=(5,), goals={"outage": 1, "dropped": 0}),
    "star": Failure(
        "only one follower's links work", leave_only_links_of_follower,
        sizes=(5,), goals={"outage": 3}),
    "minority": Failure(
        "the leader and a follower are partitioned from the rest", lambda c: c.isolate(*both(c)),
        both, sizes=(5,)),
    "network-down": Failure(
        "all links fail for 3 s", cut_all_links, seconds=3, goals={"outage": 3.3}),
    "isolated": Failure("a follower's links fail", lambda c: c.isolate(c.follower), follower),
    "isolated-1s": Failure(
        "a follower's links fail; sessions of 1 s, `tickTime=500`, `failoverTimeoutMs=2000`",
        lambda c: c.isolate(c.follower), follower, seconds=5, short_session=1,
        settings={"tickTime": "500", "failoverTimeoutMs": "2000"}, goals={"two_holders": 0}),
    "tls-frozen": Failure("quorum TLS; the leader is frozen", freeze_leader, leader, settings=TLS),
    "tls-network-down": Failure(
        "quorum TLS; all links fail for 2 s", cut_all_links, seconds=2, settings=TLS),
    "reconfig-frozen": Failure(
        "the leader freezes while it is being removed",
        lambda c: remove_and_freeze_leader(c, c.leader, c.followers), leader, settings=RECONFIG),
    "reconfig-pause": Failure(
        "the leader pauses for 1 s while a follower is being removed",
        lambda c: remove_and_freeze_leader(c, c.follower, c.servers), follower, seconds=1.2,
        settings=RECONFIG),
    "reconfig-disk-slow": Failure(
        "reconfiguration is enabled, fsync takes 1 s, and the leader is killed", kill_leader, leader,
        sizes=(3,), settings=RECONFIG, sync_seconds=1, short_session=20),
    "port-closed": Failure(
        "the best candidate's quorum port is closed, and the leader is killed",
        close_quorum_port_and_kill_leader, both, seconds=30, sizes=(5,), idle=True),
    "distant-killed": Failure(
        "TLS, SASL and 250 ms each way; the leader is killed", kill_leader, leader,
        sizes=(3,), settings=SECURE, delay=0.25, short_session=20),
    "distant-frozen": Failure(
        "TLS, SASL and 250 ms each way; the leader is frozen", freeze_leader, leader, seconds=30,
        sizes=(3,), settings=SECURE, delay=0.25, short_session=20),
    "distant-transfer": Failure(
        "TLS, SASL and 150 ms each way; `leader transfer`, or a stop with Java", transfer_leadership,
        leader, sizes=(3,), settings=SECURE, delay=0.15, short_session=20),
    "kdc-silent": Failure(
        "the KDC does not respond, and the leader is killed", silence_kdc_and_kill_leader, leader,
        sizes=(3,), settings=KERBEROS),
    "observer-lag": Failure(
        "an observer needs 3.2 Mbit/s of a link that has 2", overload_link_to_observer, follower,
        sizes=(5,), observers=2, short_session=10),
    "local-isolated": Failure(
        "local sessions; a follower's links fail for 6 s", lambda c: c.isolate(c.follower), follower,
        seconds=6, sizes=(3,), settings=LOCAL_SESSIONS, short_session=10),
    "mtu-leader": Failure(
        "the leader's links lose packets above 1,400 bytes", lose_large_packets, leader,
        seconds=30, sizes=(3,), short_session=10),
    "narrow-uplink": Failure(
        "a follower forwards three writes of 900 kB at 1.5 Mbit/s", overload_uplink, sizes=(3,),
        short_session=10),
    "snap-pauses": Failure(
        "a follower needs a SNAP of 16 s, and the leader pauses for 0.9 s every 14 s",
        pause_leaders_during_snapshot, sizes=(5,), short_session=10),
}
# fmt: on
