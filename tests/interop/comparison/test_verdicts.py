"""The rules by which test_procedures.py and storage/test_runbooks.py pass, fail and skip."""

import pytest

from harness.model.executor import Failure
from harness.model.verdicts import Finding, Run, Trouble, against_java, against_release

STEPS = 10
CLEAN = Run()
LATE = Run([Finding(5, Trouble.TIME_LIMIT, "late")])
WAITS = Run([Finding(5, Trouble.TIME_LIMIT, "waits", is_disturbance=True)])
PAGES = Run([Finding(5, Trouble.NOISE, "pages", is_disturbance=True)])
LOGS = Run([Finding(5, Trouble.NOISE, "logs", is_disturbance=True)])
EXPIRES = Run([Finding(5, Trouble.LOST_SESSION, "expires", is_disturbance=True)])
DOWN = Run([Finding(5, Trouble.NO_SERVICE, "down")], failed_step=5)
DOWN_EARLY = Run([Finding(2, Trouble.NO_SERVICE, "down")], failed_step=2)
LOSES = Run([Finding(5, Trouble.WRONG_DATA, "loses")], failed_step=5)
FAILS = None


def outcome(verdict):
    if verdict.failure:
        return FAILS
    assert verdict.notes or verdict.compared == STEPS
    return verdict.compared


@pytest.mark.parametrize(
    ("first", "repeated", "release", "alone", "mixed"),
    [
        (CLEAN, None, None, STEPS, STEPS),
        (LOSES, CLEAN, LOSES, FAILS, FAILS),
        (LATE, LOSES, CLEAN, FAILS, FAILS),
        (LATE, CLEAN, CLEAN, STEPS, STEPS),
        (LATE, LATE, CLEAN, FAILS, FAILS),
        (LATE, LATE, LATE, STEPS, STEPS),
        (LATE, LATE, DOWN_EARLY, 2, 2),
        (DOWN, DOWN, LATE, FAILS, FAILS),
        (DOWN, DOWN, DOWN, 5, 5),
        (DOWN, CLEAN, CLEAN, 5, 5),
        (WAITS, CLEAN, WAITS, STEPS, STEPS),
        (WAITS, WAITS, WAITS, FAILS, STEPS),
        (PAGES, PAGES, LOGS, FAILS, FAILS),
        (EXPIRES, CLEAN, CLEAN, FAILS, FAILS),
        (EXPIRES, CLEAN, DOWN, FAILS, STEPS),
    ],
)
def test_against_the_release(first, repeated, release, alone, mixed):
    def judge(is_mixed):
        runs = [repeated, repeated, first]
        return outcome(against_release(STEPS, lambda _: runs.pop(), lambda _: release, is_mixed))

    assert (judge(is_mixed=False), judge(is_mixed=True)) == (alone, mixed)


@pytest.mark.parametrize(
    ("ours", "java", "expected"),
    [
        (None, None, STEPS),
        (Failure(5, "down", False), None, FAILS),
        (Failure(5, "down", False), Failure(2, "down", False), 2),
        (Failure(5, "loses", True), Failure(5, "loses", True), FAILS),
    ],
)
def test_against_java(ours, java, expected):
    assert outcome(against_java(STEPS, ours, lambda _: java)) == expected
