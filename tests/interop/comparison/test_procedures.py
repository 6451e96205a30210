"""No procedure disturbs production, or goes worse than with the earlier release, alone or mixed.

The release runs only where this program has had trouble. harness/model/verdicts.py has the rules.
"""

import contextlib
import os
import random

import pytest

from harness import releases, zk
from harness.model import live_changes, tally, verdicts
from harness.model.live_changes import LiveChanges
from harness.model.production import ProductionExecutor
from harness.model.runbooks import RECONFIG, THREE

pytestmark = [pytest.mark.long, pytest.mark.timeout(1800), pytest.mark.usefixtures("only_ours")]
OFFSET = int(os.environ.get("SIM_OFFSET", "0"))
SEEDS = range(OFFSET, OFFSET + 12)
ALL_IDS = range(1, 10)


def add_a_voter_while_one_is_dead():
    runbook = LiveChanges(random.Random(0), THREE)
    runbook.lose(3)
    runbook.add(4, [1, 2], starts_first=False)
    runbook.revive()
    runbook.leave()
    runbook.equip("plaintext", slow_host=runbook.first_leader)
    return runbook


def add_a_slow_voter_while_one_is_dead():
    """The new voter starts first, and the leader is the first to restart."""
    runbook = LiveChanges(random.Random(0), THREE)
    runbook.lose(3)
    runbook.add(4, [runbook.first_leader, 1], starts_first=True)
    runbook.revive()
    runbook.leave()
    runbook.equip("tls", slow_host=4)
    return runbook


def return_to_a_rebuilt_site():
    runbook = LiveChanges(random.Random(0), THREE, RECONFIG)
    runbook.hand_over([4, 5, 6])
    runbook.hand_over([1, 2, 3])
    runbook.leave()
    runbook.equip("tls", slow_host=6)
    return runbook


SCRIPTS = [
    add_a_voter_while_one_is_dead,
    add_a_slow_voter_while_one_is_dead,
    return_to_a_rebuilt_site,
]


def pytest_generate_tests(metafunc):
    if "seed" in metafunc.fixturenames:
        metafunc.parametrize("seed", metafunc.config.getoption("--seeds") or SEEDS)


@pytest.mark.parametrize("old_ids", [[], [1, 2, 3]], ids=["new", "mixed"])
@pytest.mark.parametrize("script", SCRIPTS)
def test_scripted(request, script, old_ids):
    tally.conclude(request.node, compare(script().steps, old_ids))


@pytest.mark.parametrize("is_mixed", [False, True], ids=["new", "mixed"])
def test_generated(request, seed, is_mixed):
    old_ids = random.Random(seed).choice((ALL_IDS[::2], ALL_IDS[1::2], [1, 2]))
    tally.conclude(request.node, compare(live_changes.generate(seed), old_ids if is_mixed else []))


def compare(steps, old_ids):
    return verdicts.against_release(
        len(steps),
        program=lambda count: perform(steps[:count], old_ids),
        release=lambda count: perform(steps[:count], ALL_IDS),
        is_mixed=bool(old_ids),
    )


def perform(steps, old_ids):
    print(f"# Servers that run {releases.EARLIER_VERSION}: {list(old_ids)}")
    with contextlib.closing(ProductionExecutor(zk.OURS)) as executor:
        # A slower build would lag behind its leader, and so lose elections that this one wins.
        executor.programs = dict.fromkeys(old_ids, releases.binary(releases.EARLIER, release=True))
        return executor.run(steps)
