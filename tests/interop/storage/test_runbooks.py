"""Wherever Java ends up serving every write that a runbook keeps, so does IronKeeper.

runbook_verdicts.txt has Java's verdicts on the runbooks of the default run. `--server java-3.9.5`
verifies them, and with IRONKEEPER_RECORD=1 records them again. For other seeds, Java runs whenever
IronKeeper fails a check, and must fail too. That never excuses wrong data.
"""

import fcntl
import hashlib
import os
from pathlib import Path

import pytest

from harness import releases, zk
from harness.model import runbooks, tally, verdicts
from harness.model.executor import perform
from harness.model.runbooks import FIVE, ONE, THREE, TWO_SITES, Layout, Runbook, generate

VERDICTS = Path(__file__).with_name("runbook_verdicts.txt")
SERVES = "serves"

# Choose and record them again after changing the generator.
SAMPLE = (5, 37, 39, 49, 123, 238, 273, 275, 338)
OFFSET = int(os.environ.get("SIM_OFFSET", "0"))
LONG = range(OFFSET, OFFSET + 60)


def failback_to_five():
    runbook = Runbook(FIVE)
    runbook.shrink_to(Layout([4, 5], []))
    runbook.fail_back(FIVE)
    return runbook


def failback_to_two_sites():
    runbook = Runbook(TWO_SITES)
    runbook.shrink_to(THREE)
    runbook.fail_back(TWO_SITES, others_first=True)
    return runbook


def failback_after_an_upgrade():
    """Release 0.4.0 gives the survivors a new ensemble ID."""
    runbook = Runbook(FIVE)
    runbook.steps.insert(0, ("install", releases.COMMITS["0.4.0"]))
    runbook.shrink_to(Layout([4, 5], []))
    runbook.emit("install", None)
    runbook.fail_back(FIVE)
    return runbook


def import_into_a_tested_ensemble():
    runbook = Runbook(THREE)
    runbook.import_files(runbooks.BY_NAME, restarts=2)
    return runbook


def standalone_restored_from_files():
    runbook = Runbook(ONE)
    runbook.restore(runbooks.KEEPING_EPOCHS)
    return runbook


def standalone_hard_linked_copy():
    runbook = Runbook(ONE)
    runbook.restore(runbooks.WHOLE, "cp -al")
    return runbook


def standalone_without_its_log_disk():
    runbook = Runbook(ONE, runbooks.LOG_DIR)
    runbook.lose_log_directory("kill")
    return runbook


def one_seeded_member():
    runbook = Runbook(THREE)
    runbook.seed(1, runbooks.EVERYTHING)
    return runbook


SCRIPTS = [
    failback_to_five,
    failback_to_two_sites,
    failback_after_an_upgrade,
    import_into_a_tested_ensemble,
    standalone_restored_from_files,
    standalone_hard_linked_copy,
    standalone_without_its_log_disk,
    one_seeded_member,
]


def pytest_generate_tests(metafunc):
    if "seed" in metafunc.fixturenames:
        default = sorted({*SAMPLE, *LONG}) if metafunc.config.getoption("--long") else SAMPLE
        metafunc.parametrize("seed", metafunc.config.getoption("--seeds") or default)


@pytest.mark.long("failback_after_an_upgrade")
@pytest.mark.timeout(1800)  # It may have to build a release.
@pytest.mark.parametrize("script", SCRIPTS)
def test_scripted(kind, script):
    runbook = script()
    runbook.restart()
    compare_with_record(kind, script.__name__, runbook.steps)


@pytest.mark.timeout(1800)
def test_generated(kind, seed, request):
    steps = generate(seed)
    if seed in SAMPLE:
        compare_with_record(kind, f"seed-{seed}", steps)
        return
    failure = perform(kind, steps)

    def with_java(count):
        return perform(zk.JAVA, steps[:count]) if kind == zk.OURS else failure

    tally.conclude(request.node, verdicts.against_java(len(steps), failure, with_java))


def test_the_sample_has_every_procedure_and_option():
    def features(seeds):
        steps = (step for seed in seeds for step in generate(seed))
        return {name for step in steps if step[0] in ("begin", "use") for name in step[1:]}

    assert features(SAMPLE) == features(range(200))


def compare_with_record(kind, name, steps):
    # The exception that a check allows does not apply to Java.
    for_java = [step[:1] if step[0] == "check" else step for step in steps]
    digest = hashlib.sha256(repr(for_java).encode()).hexdigest()[:12]
    if kind == zk.JAVA and os.environ.get("IRONKEEPER_RECORD"):
        failure = perform(kind, steps)
        record(name, digest, f"fails at step {failure.step}" if failure else SERVES)
        assert not failure, "the default run needs runbooks that work with Java"
        return
    records = [line.split(maxsplit=2) for line in VERDICTS.read_text().splitlines()]
    assert [name, digest, SERVES] in records, f"Java has not passed these steps: see {VERDICTS}"
    failure = perform(kind, steps)
    assert not failure, f"Java passes step {failure.step}, but here: {failure.reason}"


def record(name, digest, verdict):
    with VERDICTS.open("r+") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        lines = [line for line in file if not line.startswith(f"{name} ")]
        file.seek(0)
        file.writelines([*lines, f"{name:34}{digest}  {verdict}\n"])
        file.truncate()
