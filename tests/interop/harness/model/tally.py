"""A pytest plugin that lists how many steps each runbook has compared, and why not more.

Any one case may be skipped, but a run fails if its cases together have compared too little.
"""

import pytest

from harness.model.verdicts import Verdict

REQUIRED_PERCENT = 85
PROPERTY = "compared steps"


def conclude(item: pytest.Item, verdict: Verdict) -> None:
    """The report carries the figures from a worker to the main process."""
    item.user_properties.append((PROPERTY, (verdict.compared, verdict.steps, verdict.notes)))
    if verdict.failure:
        pytest.fail(verdict.failure, pytrace=False)
    if verdict.compared < verdict.steps:
        notes = "; ".join(verdict.notes)
        pytest.skip(f"Compared {verdict.compared} of {verdict.steps} steps: {notes}")


class Tally:
    def __init__(self) -> None:
        self.compared = self.steps = 0
        self.lines: list[str] = []

    @property
    def is_enough(self) -> bool:
        return 100 * self.compared >= REQUIRED_PERCENT * self.steps

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        found = dict(report.user_properties).get(PROPERTY)
        if report.when == "call" and isinstance(found, tuple):
            compared, steps, notes = found
            self.compared += compared
            self.steps += steps
            self.lines.append(f"{report.head_line}: {report.outcome}, {compared} of {steps} steps")
            self.lines += [f"    {note}" for note in notes]

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        is_worker = hasattr(session.config, "workerinput")
        if not (self.is_enough or is_worker) and session.exitstatus == pytest.ExitCode.OK:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        if self.lines:
            terminalreporter.section(PROPERTY)
            terminalreporter.line("\n".join(self.lines))
            terminalreporter.line(f"Compared {self.compared} of {self.steps} steps")
        if not self.is_enough:
            terminalreporter.line(f"FAILED: at least {REQUIRED_PERCENT}% must be compared")
