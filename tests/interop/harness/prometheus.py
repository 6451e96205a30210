"""A real Prometheus with the supplied rules."""

import contextlib
import json
import math
import os
import subprocess
import time
import urllib.parse
from http.client import HTTPConnection
from pathlib import Path

from harness import zk

PROGRAMS = zk.cache() / "prometheus/usr/bin"
RULES = Path(os.environ.get("IRONKEEPER_RULES", zk.REPO / "conf/monitoring/alerts.yml")).resolve()
# Its timestamp shows when rules were last evaluated.
CLOCK = {"groups": [{"name": "clock", "rules": [{"record": "test:evaluated", "expr": "1"}]}]}


def target(server):
    return f"{server.host}:{server.config['metricsProvider.httpPort']}"


class Prometheus:
    """A Prometheus process that scrapes the servers."""

    def __init__(self, directory, jobs, interval="1s"):
        """jobs: the servers of each ensemble, by the name of its job."""
        self.port = zk.free_port()
        self.directory = directory
        for name, servers in jobs.items():
            self.set_targets(name, list(map(target, servers)))
        (directory / "clock.yml").write_text(json.dumps(CLOCK))
        config = {
            "global": {"scrape_interval": interval, "evaluation_interval": interval},
            "rule_files": [str(RULES), "clock.yml"],
            "scrape_configs": [
                {"job_name": name, "file_sd_configs": [{"files": [f"{name}.json"]}]}
                for name in jobs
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

    def set_targets(self, job: str, addresses: list[str]) -> None:
        draft = self.directory / "targets"
        draft.write_text(json.dumps([{"targets": addresses}]))
        draft.rename(self.directory / f"{job}.json")

    def series(self, expression: str) -> list[dict]:
        """Empty while Prometheus is starting."""
        path = f"/api/v1/query?{urllib.parse.urlencode({'query': expression})}"
        with contextlib.closing(HTTPConnection("127.0.0.1", self.port, timeout=30)) as connection:
            try:
                connection.request("GET", path)
            except ConnectionRefusedError:
                assert self.process.poll() is None, "Prometheus has exited"
                return []
            response = connection.getresponse()
            if response.status == 503:
                return []
            found = json.load(response)
        assert found["status"] == "success", found
        return found["data"]["result"]

    def query(self, expression):
        """The current values of an expression, without NaNs."""
        values = [float(series["value"][1]) for series in self.series(expression)]
        return [value for value in values if not math.isnan(value)]

    def wait_for_scrapes(self, count=3):
        """Waits until every server has been scraped successfully after this call."""
        scraped = f"count(up == 1 and timestamp(up) > {time.time():f}) == count(up)"
        zk.wait_for("a scrape of each server", lambda: self.query(scraped) == [count], 60, 0.1)

    def close(self):
        self.process.kill()
        self.process.wait()
