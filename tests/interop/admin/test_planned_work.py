"""A real Prometheus pages nobody during the guide's planned procedures, however closely they follow
each other. IRONKEEPER_RULES names other rules than the supplied ones."""

import contextlib
import time

import pytest

from harness import zk
from harness.members import Hosts, ip, join
from harness.metrics import PROVIDER
from harness.prerequisites import unavailable
from harness.prometheus import PROGRAMS, Prometheus

pytestmark = [pytest.mark.usefixtures("only_ours"), pytest.mark.long]

JOB = "zookeeper"
CRITICAL = 'ALERTS{severity="critical"}'
FIRED = 'last_over_time(ALERTS{severity="critical",alertstate="firing"}[1h])'


class Operator:
    """Works on an ensemble that begins with three Java servers."""

    def __init__(self, lab, stack):
        self.hosts = Hosts(lab, [zk.JAVA] * 3)
        stack.callback(self.hosts.close, False)
        self.hosts.start()
        self.metrics_port = zk.free_port()
        self.prometheus = Prometheus(lab.directory, {JOB: []})
        stack.callback(self.prometheus.close)
        self.monitored = set()

    def monitor(self, numbers):
        """Returns once Prometheus has seen these members' current processes."""
        self.monitored = numbers
        self.prometheus.set_targets(JOB, [f"{ip(n)}:{self.metrics_port}" for n in numbers])
        self.prometheus.wait_for_scrapes(len(numbers))

    def restart(self, number, settings):
        server = self.hosts[number]
        server.stop()
        with server.config_file().open("a") as config:
            config.writelines(f"\n{key}={value}\n" for key, value in settings.items())
        server.become(zk.OURS).start()
        self.hosts.wait_healthy()
        self.monitor(self.monitored | {number})

    def migrate(self, number):
        """Java is not scraped, because its packages lack the library for that."""
        metrics = {"className": PROVIDER, "httpHost": ip(number), "httpPort": self.metrics_port}
        settings = {f"metricsProvider.{key}": value for key, value in metrics.items()}
        self.restart(number, settings | {"admin.enableServer": "true"})

    def restart_all(self, settings):
        leader = self.hosts.leader_id()
        for number in sorted((1, 2, 3), key=lambda number: number == leader):
            self.restart(number, settings)

    def add(self, number):
        self.hosts.must(*join(number), on=number)
        self.monitor(self.monitored | {number})

    def remove(self, number):
        self.monitor(self.monitored - {number})
        self.hosts.must("member", "remove", number)

    def assert_nobody_is_paged(self):
        """A pending alert must end too. The next procedure could otherwise hide it."""
        query = self.prometheus.query
        # Each group of rules has its own moment in the interval of one second.
        evaluated = f"timestamp(test:evaluated) > {time.time() + 2:f}"
        zk.wait_for("an evaluation", lambda: query(evaluated), every=0.2)
        zk.wait_for("pending alerts", lambda: query(FIRED) or not query(CRITICAL), 180, every=1)
        assert [it["metric"]["alertname"] for it in self.prometheus.series(FIRED)] == []


def test_planned_work_pages_nobody(lab):
    if not PROGRAMS.exists():
        unavailable("tests/interop/peers could not install Prometheus")
    with contextlib.ExitStack() as stack:
        operator = Operator(lab, stack)
        hosts = operator.hosts
        load = stack.enter_context(hosts.loads(1, 2))

        operator.migrate(1)
        for _ in range(4):
            operator.restart(1, {})
        operator.assert_nobody_is_paged()

        operator.migrate(2)
        operator.migrate(3)
        hosts.must("backup", lab.directory / "backup")
        for limit in range(200, 205):
            operator.restart_all({"maxClientCnxns": limit})
        for number in (1, 2, 3):
            hosts.must("leader", "transfer", number)
        operator.assert_nobody_is_paged()

        operator.add(4)
        operator.add(5)
        operator.remove(5)
        operator.remove(3)
        load.advance()
        operator.assert_nobody_is_paged()
