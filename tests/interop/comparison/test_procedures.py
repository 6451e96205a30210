"""No procedure goes worse with this program, alone or mixed, than with the earlier release.

The release runs only where this program has had trouble. Elections are races, so trouble counts
if it recurs, and the release never has as much at that step. Wrong data need not recur.
"""

import contextlib
import enum
import os
import random

import pytest

from harness import releases, zk
from harness.model import live_changes
from harness.model.executor import Executor
from harness.model.live_changes import LiveChanges
from harness.model.runbooks import RECONFIG, THREE

pytestmark = [pytest.mark.long, pytest.mark.timeout(1800), pytest.mark.usefixtures("only_ours")]
OFFSET = int(os.environ.get("SIM_OFFSET", "0"))
SEEDS = range(OFFSET, OFFSET + 12)
REPEATS = 2
ALL_IDS = range(1, 10)
Trouble = enum.IntEnum("Trouble", "NONE TIME_LIMIT REMEDY NO_SERVICE WRONG_DATA")


def add_a_voter_while_one_is_dead():
    runbook = LiveChanges(random.Random(0), THREE)
    runbook.lose(3)
    runbook.add(4, [1, 2], starts_first=False)
    runbook.revive()
    return runbook


def return_to_a_rebuilt_site():
    runbook = LiveChanges(random.Random(0), THREE, RECONFIG)
    runbook.hand_over([4, 5, 6])
    runbook.hand_over([1, 2, 3])
    return runbook


def pytest_generate_tests(metafunc):
    if "seed" in metafunc.fixturenames:
        metafunc.parametrize("seed", metafunc.config.getoption("--seeds") or SEEDS)


@pytest.mark.parametrize("old_ids", [[], [1, 2, 3]], ids=["new", "mixed"])
@pytest.mark.parametrize("script", [add_a_voter_while_one_is_dead, return_to_a_rebuilt_site])
def test_scripted(script, old_ids):
    compare(script().steps, old_ids)


@pytest.mark.parametrize("is_mixed", [False, True], ids=["new", "mixed"])
def test_generated(seed, is_mixed):
    old_ids = random.Random(seed).choice((ALL_IDS[::2], ALL_IDS[1::2], [1, 2]))
    compare(live_changes.generate(seed), old_ids if is_mixed else [])


def troubles(steps, old_ids):
    """The trouble at each step that was reached."""
    print(f"# Servers that run {releases.EARLIER_VERSION}: {list(old_ids)}")
    with contextlib.closing(Executor(zk.OURS)) as executor:
        # A slower build would lag behind its leader, and so lose elections that this one wins.
        executor.programs = dict.fromkeys(old_ids, releases.binary(releases.EARLIER, release=True))
        failure = executor.perform(steps)
    found = dict.fromkeys(range(executor.step + 1), Trouble.NONE)
    found |= dict.fromkeys(executor.stalled, Trouble.TIME_LIMIT)
    found |= dict.fromkeys(executor.remedied, Trouble.REMEDY)
    if failure:
        print(f"# {failure.reason}")
        found[failure.step] = Trouble.WRONG_DATA if failure.is_wrong_data else Trouble.NO_SERVICE
    return found


def worse_than(old_runs, run):
    """A release that has failed at an earlier step excuses everything but wrong data."""

    def excused(step):
        return max((old.get(step, Trouble.NO_SERVICE) for old in old_runs), default=Trouble.NONE)

    return {step: trouble for step, trouble in run.items() if trouble > excused(step)}


def compare(steps, old_ids):
    first, old_runs = troubles(steps, old_ids), []
    while (worse := worse_than(old_runs, first)) and len(old_runs) < REPEATS:
        old_runs.append(troubles(steps[: max(worse) + 1], ALL_IDS))

    def recurs():
        repeats = (troubles(steps[: max(worse) + 1], old_ids) for _ in range(REPEATS))
        return any(worse.keys() & worse_than(old_runs, again) for again in repeats)

    if worse and (Trouble.WRONG_DATA in worse.values() or recurs()):
        found = ", ".join(f"{trouble.name} at step {step}" for step, trouble in worse.items())
        pytest.fail(f"Worse than {releases.EARLIER_VERSION}: {found}", pytrace=False)
    if max(first.values()) >= Trouble.NO_SERVICE:
        pytest.skip(f"Step {max(first)} fails with the release too, or failed only once")
