"""Performs a runbook with the security, data and disks of production, and with bystanders."""

import os
import re
import time
from collections.abc import Sequence

from harness import zk
from harness.model.executor import STALL, Executor
from harness.model.generator import Step
from harness.model.runbooks import RECONFIG, Hosts, Layout
from harness.model.verdicts import Finding, Run, Trouble
from harness.production.bystanders import Bystanders, Disturbance, Member
from harness.production.site import SECURITY, SLOW_SYNC_MS, TOP_LEVEL, USUAL_SYNC_MS, Site

# Those of every host that a runbook can name, and the source address of all connections.
ADDRESSES = ["127.0.0.1", *(f"127.0.{site}.{n}" for site in (1, 2, 3, 10) for n in range(1, 10))]
CONFIG = {"snapCount": 10_000, "preAllocSize": 1024}
PROMETHEUS = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"
# The writer's sessions would fill the tail of each log.
ROUTINE = re.compile(r"result=success|[Ss]ession 0x")
LOG_LINES = 60
FIRST = ("start_bystanders",)
# The alert that must remain while a voter is dead.
DEAD_VOTER_ALERT = "IronKeeperVoterUnreachable remains"


class ProductionExecutor(Executor):
    # A snapshot waits until the log has grown by a quarter of its size.
    FILLER = bytes(5_000)
    site: Site
    bystanders: Bystanders

    def __init__(self, kind: str) -> None:
        super().__init__(kind)
        self._findings: list[Finding] = []
        self._slow_host = 0
        self._known_hosts: Hosts = []
        self._downtime = 0.0

    def run(self, steps: Sequence[Step]) -> Run:
        failure, found = self.perform(steps), self._findings
        # The steps before these only load the data.
        procedures = range(steps.index(FIRST) if FIRST in steps else len(steps), len(steps))
        late = self.stalled.intersection(procedures)
        found += [Finding(step, Trouble.TIME_LIMIT, "the servers are late") for step in late]
        found += [Finding(step, Trouble.REMEDY, "the servers need help") for step in self.remedied]
        if not failure:
            return Run(found)
        print(f"# {failure.reason}")
        return Run([*found, Finding.of(failure, self.bystanders.are_present)], failure.step)

    def close(self) -> None:
        if self._slow_host:
            self.bystanders.close()
        super().close()

    def equip(self, hosts: Hosts, security: str, slow_host: int) -> None:
        """Must precede the first `configure`. These hosts get the data."""
        self.site = Site(self.lab.directory / "site", SECURITY[security], ADDRESSES)
        self.bystanders = Bystanders(self.site, lambda: [it.log for it in self.servers.values()])
        self._slow_host = slow_host
        first, *others = (self._server(host).version_2 for host in hosts)
        self.site.write_snapshot(first)
        for directory in others:
            directory.mkdir()
            for file in first.iterdir():
                os.link(file, directory / file.name)
        self.kept |= TOP_LEVEL - {"zookeeper"}

    def start_bystanders(self) -> None:
        self.bystanders.start()

    def stop_bystanders(self, has_dead_voter: bool) -> None:
        self._ask_bystanders()
        self.bystanders.stop()
        if has_dead_voter:
            found = self.bystanders.disturbances
            found[:] = [it for it in found if it.kind != DEAD_VOTER_ALERT]

    def _perform_step(self, step: Step) -> None:
        """Clients and Prometheus learn of a host when it starts, and forget it at a check."""
        start, lacks_quorum = time.monotonic(), self._lacks_quorum()
        super()._perform_step(step)
        if lacks_quorum and step[0] != "check":
            self._downtime += time.monotonic() - start
        if step[0] == "start":
            self._announce([*self._known_hosts, *step[1]])
        elif step[0] == "delete":
            # The leader must send all data to each of these hosts.
            self.stall = STALL * len(step[1])
        elif step[0] == "check":
            self.stall = STALL
            self._ask_bystanders()
            self._announce(list(self.running))
        if self._slow_host and (found := self.bystanders.disturbances):
            self._findings += [Finding(self.step, _trouble(it), it.kind, True) for it in found]
            found.clear()
            self._print_logs()

    def _print_logs(self) -> None:
        for host, server in self.running.items():
            lines = server.log.read_text(errors="replace").splitlines()
            tail = [line for line in lines if not ROUTINE.search(line)][-LOG_LINES:]
            print(f"--- log of {self.kind} on host {host}:", *tail, sep="\n")

    def _ask_bystanders(self) -> None:
        written = [f"/{name}" for name in self.kept - TOP_LEVEL]
        self.bystanders.check(f"step {self.step}", written, downtime=self._downtime)
        self._downtime = 0

    def _lacks_quorum(self) -> bool:
        """As during a restart with four voters, of which one is dead or removed."""
        lines = (Layout(self.peers[host], []) for host in self.running)
        is_static = RECONFIG not in self.options
        return is_static and not all(it.is_quorum(list(self.running)) for it in lines)

    def _announce(self, hosts: Hosts) -> None:
        self._known_hosts = sorted(set(hosts))
        self.bystanders.follow([self._member(self.servers[host]) for host in self._known_hosts])

    def _member(self, server: zk.Server) -> Member:
        port = server.config.get("secureClientPort", server.port)
        metrics = server.config.get(self._metrics_key())
        return Member(f"{server.host}:{port}", metrics and f"{server.host}:{metrics}")

    def _metrics_key(self) -> str:
        return f"metricsProvider.{'https' if self.site.security.has_tls else 'http'}Port"

    def _server(self, host: int) -> zk.Server:
        """The plaintext port stays open for the writer and the checks."""
        if host in self.servers:
            return self.servers[host]
        server = super()._server(host)
        server.config |= CONFIG | self.site.settings()
        if self.site.security.has_tls:
            server.config["secureClientPortAddress"] = server.host
            server.config["secureClientPort"] = zk.free_port()
        # The alert rules need IronKeeper's metrics.
        if self.kind == zk.OURS:
            server.config["metricsProvider.className"] = PROMETHEUS
            server.config["metricsProvider.httpHost"] = server.host
            server.config[self._metrics_key()] = zk.free_port()
        disk = self.site.slow_disk(SLOW_SYNC_MS if host == self._slow_host else USUAL_SYNC_MS)
        server.launcher = ["env", f"LD_PRELOAD={disk}"]
        return server


def _trouble(disturbance: Disturbance) -> Trouble:
    if disturbance.is_loss:
        return Trouble.WRONG_DATA if "write" in disturbance.kind else Trouble.LOST_SESSION
    return Trouble.TIME_LIMIT if "application wait" in disturbance.kind else Trouble.NOISE
