"""A real Prometheus with the supplied rules."""

import json
import math
import subprocess
import time
import urllib.parse

from harness import zk

PROGRAMS = zk.cache() / "prometheus/usr/bin"
RULES = zk.REPO / "conf/monitoring/alerts.yml"


def target(server):
    return f"127.0.0.1:{server.config['metricsProvider.httpPort']}"


class Prometheus:
    """A Prometheus process that scrapes the servers."""

    def __init__(self, directory, jobs, interval="1s"):
        """jobs: the servers of each ensemble, by the name of its job."""
        self.port = zk.free_port()
        self.server = next(iter(jobs.values()))[0]
        config = {
            "global": {"scrape_interval": interval, "evaluation_interval": interval},
            "rule_files": [str(RULES)],
            "scrape_configs": [
                {"job_name": name, "static_configs": [{"targets": list(map(target, servers))}]}
                for name, servers in jobs.items()
            ],
        }
        # JSON is valid YAML.
        (directory / "prometheus.yml").write_text(json.dumps(config))
        options = {
            "config.file": directory / "prometheus.yml",
            "storage.tsdb.path": directory / "prometheus",
            "web.listen-address": f"127.0.0.1:{self.port}",
            "log.level": "error",
        }
        command = [PROGRAMS / "prometheus", *(f"--{key}={value}" for key, value in options.items())]
        self.process = subprocess.Popen(zk.with_death_signal(command))

    def query(self, expression):
        """The current values of an expression, without NaNs."""
        path = f"/api/v1/query?{urllib.parse.urlencode({'query': expression})}"
        response = self.server.http(path, port=self.port)
        if not response or response[0] == 503:  # Still starting.
            return []
        found = json.loads(response[2])
        assert found["status"] == "success", found
        values = [float(series["value"][1]) for series in found["data"]["result"]]
        return [value for value in values if not math.isnan(value)]

    def wait_for_scrapes(self):
        """Waits until every server has been scraped successfully after this call."""
        scraped = f"count(up == 1 and timestamp(up) > {time.time():f})"
        zk.wait_for("a scrape of each server", lambda: self.query(scraped) == [3])

    def close(self):
        self.process.kill()
        self.process.wait()
