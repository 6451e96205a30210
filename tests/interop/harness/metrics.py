"""Scrapes and parses the Prometheus endpoint."""

import re

from harness import zk

PROVIDER = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"
GOLDEN = zk.REPO / "tests/golden/metrics.txt"
SAMPLE = re.compile(r'(\w+)(?:\{((?:\w+="(?:[^"\\]|\\.)*",)+)\})? (\S+)')


def java_metrics(role):
    """The metrics that Java exports in a role, as {name: (type, quantiles)}."""
    families = {}
    for line in GOLDEN.read_text().splitlines():
        name, kind, _, quantiles, roles = line.split()
        if role in roles.split(","):
            families[name] = (kind, quantiles)
    return families


def scrape(server, method="GET"):
    response = server.http("/metrics", method, port=server.config["metricsProvider.httpPort"])
    return response and (response[0], response[1]["Content-Type"], response[2].decode())


def parse_metrics(text):
    """Returns the types and the samples by metric family. Fails on a malformed line."""
    kinds, samples = {}, {}
    for line in text.splitlines():
        if line.startswith("# TYPE "):
            name, kind = line.split()[2:]
            assert name not in kinds, f"{name} is declared twice"
            kinds[name], samples[name] = kind, []
        elif not line.startswith("# HELP "):
            full, labels, value = SAMPLE.fullmatch(line).groups()
            assert full in (name, f"{name}_count", f"{name}_sum"), line
            labels = dict(re.findall(r'(\w+)="((?:[^"\\]|\\.)*)"', labels or ""))
            samples[name].append((full, labels, float(value)))
    return kinds, samples


def with_metrics(server):
    server.config |= {
        "metricsProvider.className": PROVIDER,
        "metricsProvider.httpHost": server.host,
        "metricsProvider.httpPort": zk.free_port(),
    }
    return server


def samples(server: zk.Server, name: str) -> list:
    """The name, labels and value of each sample of a metric."""
    return parse_metrics(zk.wait_for("metrics", lambda: scrape(server))[2])[1][name]


def failed_checks(server: zk.Server) -> set[str]:
    return {labels["check"] for _, labels, value in samples(server, "ironkeeper_alert") if value}
