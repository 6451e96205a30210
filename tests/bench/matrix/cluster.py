"""An ensemble in a network of its own, and the faults that can be injected into it."""

import contextlib
import itertools
import re
import signal
import subprocess
import threading
import time
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from pathlib import Path

from harness import kdc, quorum_sasl, quorum_tls, tree, zk
from harness.certificates import CertificateAuthority
from harness.disks import build_library
from harness.network import SUBNET, Network

# A sync takes as many milliseconds as the file $SYNC_DELAY has bytes.
SLOW_SYNC = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>
static long now_ms(void) {
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return t.tv_sec * 1000 + t.tv_nsec / 1000000;
}
static int delayed(const char *name, int fd) {
    struct stat delay;
    long start = now_ms();
    while (!stat(getenv("SYNC_DELAY"), &delay) && now_ms() - start < delay.st_size) usleep(10000);
    return ((int (*)(int))dlsym(RTLD_NEXT, name))(fd);
}
int fsync(int fd) { return delayed("fsync", fd); }
int fdatasync(int fd) { return delayed("fdatasync", fd); }
"""
TCP_ESTABLISHED = "01"
KERBEROS_PRINCIPAL = "quorum.auth.kerberos.servicePrincipal"

# The addresses of a sender and a receiver.
Link = tuple[str, str]


def links(senders: Iterable[zk.Server], receivers: Iterable[zk.Server]) -> list[Link]:
    return [(a.host, b.host) for a, b in itertools.product(senders, receivers) if a is not b]


def between(some: list[zk.Server], others: list[zk.Server]) -> list[Link]:
    return links(some, others) + links(others, some)


def names(servers: Iterable[zk.Server]) -> str:
    return ", ".join(server.host for server in servers)


class Cluster:
    """`leader`, `followers` and `follower` are the roles before the failure. The followers are
    ordered by descending ID, so `follower`, the first, wins an election among equal logs."""

    def __init__(self, network: Network, servers: list[zk.Server], realm: kdc.Realm | None) -> None:
        self.network, self.servers, self.realm = network, servers, realm
        self.events: list[str] = []
        # Set whenever that server acknowledges a write.
        self.written = {server: threading.Event() for server in servers}

    def log(self, event: str) -> None:
        self.events.append(f"{datetime.now(UTC):%H:%M:%S.%f} {event}\n")

    def find_leader(self) -> zk.Server | None:
        return next((s for s in self.servers if s.mode(0.5) == "leader"), None)

    def wait_until_healthy(self) -> None:
        zk.start(*(server for server in self.servers if not server.alive), wait=False)
        zk.wait_for("all servers", lambda: all(s.mode() for s in self.servers), 120, 0.2)
        # TCP's backoff from an earlier partition would delay the next election.
        zk.wait_for("TCP to recover", lambda: not any(map(retransmits, self.servers)), 60, 0.2)
        self.assign_roles(zk.wait_for("a leader", self.find_leader))

    def assign_roles(self, leader: zk.Server) -> None:
        self.leader = leader
        self.followers = [s for s in reversed(self.servers) if s is not self.leader]
        self.follower = self.followers[0]
        self.events.clear()
        self.log(f"leader {self.leader.host}, followers {names(self.followers)}")

    def drop(self, dropped: list[Link], match: str = "") -> None:
        """Atomically replaces the set of links that lose all packets, or the matching ones."""
        rules = "".join(
            f"-A FORWARD -s {a} -d {b} {match} -j DROP\n" for a, b in sorted(set(dropped))
        )
        command = ["nsenter", f"--net={self.network.hub.namespace}", "iptables-restore"]
        subprocess.run(command, input=f"*filter\n{rules}COMMIT\n", text=True, check=True)
        self.log(f"{len(set(dropped))} one-way links are down")

    def isolate(self, *servers: zk.Server) -> None:
        """Separates `servers` from the other servers, but not from clients."""
        self.drop(between(list(servers), [s for s in self.servers if s not in servers]))

    def send_signal(self, number: signal.Signals, *servers: zk.Server) -> None:
        for server in servers:
            server.process.send_signal(number)
        self.log(f"{number.name} to {names(servers)}")

    def pause(self, seconds: float, *servers: zk.Server) -> None:
        self.send_signal(signal.SIGSTOP, *servers)
        time.sleep(seconds)
        self.send_signal(signal.SIGCONT, *servers)

    def delay_syncs(self, seconds: float, *servers: zk.Server) -> None:
        for server in servers:
            with (server.directory / "sync-delay").open("ab") as file:
                file.truncate(round(1000 * seconds))
        self.log(f"fsync takes {seconds} s on {names(servers)}")

    def repair(self) -> None:
        """Ends all faults, but restarts no server."""
        self.drop([])
        self.delay_syncs(0, *self.servers)
        self.send_signal(signal.SIGCONT, *self.servers)
        if self.realm:
            self.realm.kdc.send_signal(signal.SIGCONT)


def retransmits(server: zk.Server) -> bool:
    tables = Path(f"/proc/{server.process.pid}/net").glob("tcp*")
    rows = (line.split() for table in tables for line in table.read_text().splitlines())
    return any(row[3] == TCP_ESTABLISHED and int(row[6], 16) for row in rows)


def route_through_hub(network: Network) -> None:
    """Makes the hub forward all packets, so that one command there changes many links."""
    gateway = f"{SUBNET}254"
    network.hub.run(f"ip addr add {gateway}/24 dev br0")
    no_redirects = " ".join(f"net.ipv4.conf.{name}.send_redirects=0" for name in ("all", "br0"))
    network.hub.run(f"sysctl net.ipv4.ip_forward=1 {no_redirects}")
    for host in [*network.servers, network.client]:
        host.run(f"ip route add {SUBNET}0/25 via {gateway}")


def sample_timing() -> dict[str, str]:
    sample = (zk.REPO / "conf/zoo_sample.cfg").read_text()
    return dict(re.findall(r"^(tickTime|\w+Limit)=(\d+)$", sample, re.MULTILINE))


def kerberos_flags(realm: kdc.Realm, principal: str) -> list[str]:
    keytab = realm.keytab(principal)
    file = realm.directory / "jaas.conf"
    sections = [kdc.section(f"Quorum{name}", keytab, principal) for name in ("Server", "Learner")]
    file.write_text("".join(sections))
    return [
        f"-Djava.security.krb5.conf={realm.config}",
        f"-Djava.security.auth.login.config={file}",
    ]


@contextlib.contextmanager
def new_cluster(
    kind: str, size: int, settings: dict[str, str], observers: int = 0
) -> Iterator[Cluster]:
    with contextlib.ExitStack() as stack:
        network = stack.enter_context(contextlib.closing(Network(size)))
        lab = stack.enter_context(contextlib.closing(zk.Lab()))
        route_through_hub(network)
        config = sample_timing() | settings
        if "sslQuorum" in settings:
            authority = CertificateAuthority(lab.directory)
            addresses = ",".join(f"IP:{host.ip}" for host in network.servers)
            authority.issue("server", key="ec", extensions=f"subjectAltName={addresses}")
            config |= quorum_tls.stores(authority)
        flags = [tree.SUPER]
        realm = None
        if KERBEROS_PRINCIPAL in settings:
            realm = kdc.Realm(lab.directory, network.client.ip)
            stack.callback(realm.close)
            flags += kerberos_flags(realm, f"{settings[KERBEROS_PRINCIPAL]}@{kdc.REALM}")
        elif "quorum.auth.enableSasl" in settings:
            flags += quorum_sasl.jaas_flags(lab.directory)
        kinds = [zk.JAVA if kind == "java" else zk.OURS] * size
        last_ids = range(size - observers + 1, size + 1)
        lab.ensemble(kinds, config, flags, observers=last_ids, network=network)
        library = build_library(lab.directory / "slow_sync.so", SLOW_SYNC)
        for server in lab.servers:
            delay = server.directory / "sync-delay"
            server.launcher = ["env", f"LD_PRELOAD={library}", f"SYNC_DELAY={delay}"]
            if server.kind == zk.OURS:
                server.config |= zk.with_http({"admin.serverAddress": server.host})
        yield Cluster(network, lab.servers, realm)
