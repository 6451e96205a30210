"""Evaluates the supplied rules as every usual Prometheus would.

The metrics are recorded each second. promtool then replays the recording for each pair of scrape
and evaluation intervals, and for every third second at which the scrapes could have begun.
"""

import contextlib
import http.client
import json
import re
import ssl
import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import zk
from harness.prerequisites import unavailable
from harness.prometheus import PROGRAMS, RULES

INTERVALS = (15, 30, 60)
# Seconds for which the first and the last state are repeated. A pending page fires within
# PAGE_DELAY, and an alert about past events, such as restarts, ends within ALERT_MEMORY.
LEAD_IN, PAGE_DELAY, ALERT_MEMORY = 120, 240, 1200
# The rules compare these with time(), which begins at 0 in promtool. A deadline keeps advancing.
TIMES = ("ironkeeper_backup_deadline_seconds", "ironkeeper_backup_gap_time_seconds")
# promtool limits the samples that a query may load.
GROUPS = 12
VERDICT = "ironkeeper_alert{"
FIRING = 'ALERTS{{alertstate="firing",severity=~"{}"}}'

# The value of each series, by the target's address.
Scrape = dict[str, dict[str, float]]


class Recording:
    def __init__(self, targets: list[str], context: ssl.SSLContext | None) -> None:
        """The first scrape is complete when this returns. `targets` may be replaced later."""
        self.targets, self._context = targets, context
        self._names = set(re.findall(r"\w+", RULES.read_text()))
        self._start = time.time()
        self._seconds = [self._scrape_all()]
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._record, daemon=True)
        self._thread.start()

    def stop(self) -> None:
        self._stopping.set()
        self._thread.join()

    def finish(self) -> None:
        """Gives the servers time to clear their alerts, since the last state counts as final."""
        start = len(self._seconds)

        def is_clear() -> bool:
            return len(self._seconds) > start + 1 and all(
                values["up{"] and not any(values[it] for it in values if it.startswith(VERDICT))
                for values in self._seconds[-1].values()
            )

        with contextlib.suppress(AssertionError):
            zk.wait_for("the alerts to clear", is_clear, every=0.2)
        self.stop()

    def pages(self, directory: Path) -> set[str]:
        """The critical alerts that fire with any intervals."""
        end = LEAD_IN + len(self._seconds) + PAGE_DELAY
        jobs = [(interval, offset) for interval in INTERVALS for offset in range(0, interval, 3)]
        groups = [
            [it for job in jobs[first::GROUPS] for it in self._series(*job, end)]
            for first in range(GROUPS)
        ]
        query = f"last_over_time({FIRING.format('critical')}[{end}s])"
        return {name for it in INTERVALS for name in _alerts(directory, groups, it, query, end)}

    def lasting_alerts(self, directory: Path) -> set[str]:
        """The alerts that do not end while the servers stay as they are."""
        interval, end = max(INTERVALS), LEAD_IN + len(self._seconds) + ALERT_MEMORY
        series = list(self._series(interval, 0, end))
        return _alerts(directory, [series], interval, FIRING.format(".*"), end)

    def _record(self) -> None:
        while not self._stopping.wait(self._start + len(self._seconds) - time.time()):
            scrape = self._scrape_all()
            self._seconds += [scrape] * max(1, int(time.time() - self._start) - len(self._seconds))

    def _scrape_all(self) -> Scrape:
        targets = self.targets
        with ThreadPoolExecutor() as pool:
            return dict(zip(targets, pool.map(self._scrape, targets)))

    def _scrape(self, target: str) -> dict[str, float]:
        connection = (
            http.client.HTTPSConnection(target, timeout=10, context=self._context)
            if self._context
            else http.client.HTTPConnection(target, timeout=10)
        )
        try:
            connection.request("GET", "/metrics")
            text = connection.getresponse().read().decode()
        except (OSError, http.client.HTTPException):
            return {"up{": 0}
        finally:
            connection.close()
        samples = re.findall(r"^(\w+)(?:\{(.*?),?\})? (\S+)$", text, re.MULTILINE)
        return {"up{": 1} | {
            f"{name}{{{labels}{',' if labels else ''}": float(value)
            for name, labels, value in samples
            if name in self._names
        }

    def _series(self, interval: int, offset: int, end: int) -> Iterator[dict[str, str]]:
        """What one Prometheus stores. It spreads its scrapes over the interval."""
        targets = sorted({target for scrape in self._seconds for target in scrape})
        for number, target in enumerate(targets):
            first = (offset + number * interval // len(targets)) % interval
            scrapes = [self._values_at(target, at) for at in range(first, end + 1, interval)]
            labels = f'job="zookeeper-{interval}-{offset}",instance="{target}"}}'
            for name in {name for scrape in scrapes for name in scrape}:
                values = f" _x{interval - 1} ".join(str(it.get(name, "stale")) for it in scrapes)
                yield {"series": name + labels, "values": "_ " * first + values}

    def _values_at(self, target: str, second: int) -> dict[str, float]:
        index = min(max(second - LEAD_IN, 0), len(self._seconds) - 1)
        values = dict(self._seconds[index].get(target, {}))
        for name in values:
            if name.startswith(TIMES):
                values[name] -= self._start - LEAD_IN
            if name.startswith(TIMES[0]):
                values[name] += second - LEAD_IN - index
        return values


def _alerts(
    directory: Path, groups: list[list[dict[str, str]]], interval: int, query: str, at: int
) -> set[str]:
    """promtool can only compare, so it gets an empty expectation and prints the difference."""
    if not PROGRAMS.exists():
        unavailable("tests/interop/peers could not install Prometheus")
    check = {"expr": f"group by (alertname) ({query})", "eval_time": f"{at}s", "exp_samples": []}
    tests = [{"interval": "1s", "input_series": it, "promql_expr_test": [check]} for it in groups]
    file = directory / "rule-test.yml"
    file.write_text(
        json.dumps(
            {"rule_files": [str(RULES)], "evaluation_interval": f"{interval}s", "tests": tests}
        )
    )
    command = [str(PROGRAMS / "promtool"), "test", "rules", str(file)]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    output = done.stdout + done.stderr
    names = set(re.findall(r'alertname="(\w+)"', output))
    assert bool(names) == bool(done.returncode) and " err: " not in output, output
    return names
