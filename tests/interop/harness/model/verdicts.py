"""Decides whether a runbook went worse than with the last release, or with Java. Starts nothing.

Wrong data always fails: the generators keep clear of the manual's limits, so none can explain it.
"""

import enum
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

from harness.model.executor import Failure

REPEATS = 2
# NOISE is an error in a log, an alert, or an event that the operator has not asked for.
Trouble = enum.IntEnum("Trouble", "NOISE TIME_LIMIT REMEDY NO_SERVICE LOST_SESSION WRONG_DATA")


class Finding(NamedTuple):
    step: int
    trouble: Trouble
    text: str
    # Whether the application or those on call notice it.
    is_disturbance: bool = False

    @classmethod
    def of(cls, failure: Failure, is_disturbance: bool = False) -> "Finding":
        trouble = Trouble.WRONG_DATA if failure.is_wrong_data else Trouble.NO_SERVICE
        return cls(failure.step, trouble, failure.reason, is_disturbance)

    def covers(self, other: "Finding") -> bool:
        """Whether this is as bad, at the same step. An outage can cost the sessions."""
        if self.step != other.step:
            return False
        if self.trouble == other.trouble == Trouble.NOISE:
            return self.text == other.text
        return self.trouble >= min(other.trouble, Trouble.NO_SERVICE)

    def __str__(self) -> str:
        return f"{self.trouble.name} at step {self.step} ({self.text})"


@dataclass
class Run:
    findings: list[Finding] = field(default_factory=list)
    # The step whose failure has ended the run. It has a finding.
    failed_step: int | None = None

    def has(self, finding: Finding) -> bool:
        return any(it.covers(finding) for it in self.findings)

    def reaches(self, step: int) -> bool:
        return self.failed_step is None or step <= self.failed_step


@dataclass
class Verdict:
    steps: int
    # The steps before the first that has no result, or nothing to compare it with.
    compared: int
    failure: str = ""
    # What was excused, and why the remaining steps were not compared.
    notes: list[str] = field(default_factory=list)


# Performs this many of the steps.
Perform = Callable[[int], Run]


class _Failed(Exception):
    def __init__(self, why: str, findings: Iterable[Finding]) -> None:
        super().__init__(f"{why}: {'; '.join(map(str, findings))}")


def against_release(steps: int, program: Perform, release: Perform, is_mixed: bool) -> Verdict:
    """Elections are races, so trouble counts if it recurs, and the release never has as much at
    that step. A lost session need not recur. The release excuses a disturbance only in a mixed
    ensemble, where its own servers may be the cause."""
    comparison = _Comparison(steps, program, release, is_mixed)
    try:
        comparison.judge()
    except _Failed as failure:
        comparison.verdict.failure = str(failure)
    return comparison.verdict


def against_java(
    steps: int, failure: Failure | None, java: Callable[[int], Failure | None]
) -> Verdict:
    if not failure:
        return Verdict(steps, steps)
    if failure.is_wrong_data:
        return Verdict(steps, failure.step, str(Finding.of(failure)))
    if not (of_java := java(failure.step + 1)):
        return Verdict(steps, failure.step, f"Java passes, but here: {Finding.of(failure)}")
    note = f"{Finding.of(failure)}, and with Java {Finding.of(of_java)}"
    return Verdict(steps, of_java.step, notes=[note])


class _Comparison:
    def __init__(self, steps: int, program: Perform, release: Perform, is_mixed: bool) -> None:
        self.verdict = Verdict(steps, compared=steps)
        self._program, self._release, self._is_mixed = program, release, is_mixed
        self._old_runs: list[Run] = []

    def judge(self) -> None:
        first = self._run_program(self.verdict.steps)
        if first.failed_step is not None:
            self.verdict.compared = first.failed_step
        suspects = self._worse_than_release(first.findings)
        self._fail_on_lost_session(suspects)
        for _ in range(REPEATS if suspects else 0):
            again = self._run_program(_steps_for(suspects))
            if recurring := list(filter(again.has, suspects)):
                raise _Failed("It recurs, and nothing excuses it", recurring)
        self.verdict.notes += [f"{it} did not recur" for it in suspects]

    def _run_program(self, steps: int) -> Run:
        run = self._program(steps)
        if wrong := [it for it in run.findings if it.trouble == Trouble.WRONG_DATA]:
            raise _Failed("Nothing excuses wrong data", wrong)
        self._fail_on_lost_session(it for it in run.findings if not self._is_excusable(it))
        return run

    def _worse_than_release(self, findings: list[Finding]) -> list[Finding]:
        unexcused = list(filter(self._is_excusable, findings))
        while unexcused and len(self._old_runs) < REPEATS:
            old = self._release(_steps_for(unexcused))
            self._old_runs.append(old)
            self.verdict.notes += [f"{it}, as with the release" for it in unexcused if old.has(it)]
            unexcused = [it for it in unexcused if not old.has(it)]
        worse = [it for it in findings if not self._is_excusable(it)]
        for finding in unexcused:
            if any(old.reaches(finding.step) for old in self._old_runs):
                worse.append(finding)
            else:
                end = max(old.failed_step or 0 for old in self._old_runs)
                self.verdict.compared = min(self.verdict.compared, end)
                self.verdict.notes.append(f"{finding}, but the release fails at step {end}")
        return worse

    def _is_excusable(self, finding: Finding) -> bool:
        return self._is_mixed or not finding.is_disturbance

    def _fail_on_lost_session(self, findings: Iterable[Finding]) -> None:
        if lost := [it for it in findings if it.trouble == Trouble.LOST_SESSION]:
            raise _Failed("A loss need not recur", lost)


def _steps_for(findings: list[Finding]) -> int:
    return max(it.step for it in findings) + 1
