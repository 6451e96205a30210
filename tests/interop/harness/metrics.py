"""Scrapes and parses the Prometheus endpoint."""

import re

from harness import zk

PROVIDER = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"
GOLDEN = zk.REPO / "tests/golden/metrics.txt"
# No thread has a queue for one learner.
MISSING = {"learner_handler_qp_time_ms"}
SAMPLE = re.compile(r'(\w+)(?:\{((?:\w+="(?:[^"\\]|\\.)*",)+)\})? (\S+)')


def java_s(role):
    """{name: (type, quantiles)} that Java has in a role."""
    families = {}
    for line in GOLDEN.read_text().splitlines():
        name, kind, _, quantiles, roles = line.split()
        if role in roles.split(",") and name not in MISSING:
            families[name] = (kind, quantiles)
    return families


def scrape(server, method="GET"):
    answer = server.http("/metrics", method, port=server.config["metricsProvider.httpPort"])
    return answer and (answer[0], answer[1]["Content-Type"], answer[2].decode())


def read(text):
    """Types and samples by family; fails on a line that is neither."""
    kinds, samples = {}, {}
    for line in text.splitlines():
        if line.startswith("# TYPE "):
            name, kind = line.split()[2:]
            assert name not in kinds, f"{name} is there twice"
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
        "metricsProvider.httpHost": "127.0.0.1",
        "metricsProvider.httpPort": zk.free_port(),
    }
    return server
