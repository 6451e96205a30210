"""A pytest plugin for `--cpu-times N`, which lists the cost of each file and of the top N tests.

A child process counts towards the test that reaps it, so a shared server counts towards the last
test of its file. Daemons, and processes that die with their container, are not counted.
"""

import os
from collections import Counter, defaultdict
from collections.abc import Generator

import pytest

COLUMNS = ("CPU", "Python", "wall")


class CpuTimes:
    def __init__(self, count: int) -> None:
        self.count = count
        self.start = os.times()
        self.files: dict[str, Counter[str]] = defaultdict(Counter)
        self.tests: dict[str, Counter[str]] = defaultdict(Counter)

    def pytest_runtest_logstart(self) -> None:
        self.start = os.times()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        """Runs in the worker. The report carries the times to the main process."""
        report = yield
        if report.when == "teardown":
            *cpu, wall = (now - start for now, start in zip(os.times(), self.start))
            report.user_properties += zip(COLUMNS, (sum(cpu), sum(cpu[:2]), wall))
        return report

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        seconds = {name: value for name, value in report.user_properties if name in COLUMNS}
        for row in (self.files["total"], self.files[report.fspath], self.tests[report.nodeid]):
            row.update(seconds)

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        for title, rows, count in (("test", self.tests, self.count), ("file", self.files, None)):
            terminalreporter.section(f"seconds per {title}")
            terminalreporter.line("".join(f"{column:>8}" for column in COLUMNS))
            for name, row in sorted(rows.items(), key=lambda each: -each[1]["CPU"])[:count]:
                figures = "".join(f"{row[column]:8.1f}" for column in COLUMNS)
                terminalreporter.line(f"{figures}  {name}")
