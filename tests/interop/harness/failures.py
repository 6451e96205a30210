"""A pytest plugin that keeps the output and the complete logs of each failed test on disk."""

import shutil
import tempfile
from collections.abc import Generator
from pathlib import Path

import pytest

from harness import zk

KEPT = pytest.StashKey[Path]()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item,
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.failed:
        if KEPT not in item.stash:
            item.stash[KEPT] = Path(tempfile.mkdtemp(prefix=f"ironkeeper-failed-{item.path.stem}-"))
        parts = [item.nodeid, report.longreprtext, *(text for _, text in report.sections)]
        (item.stash[KEPT] / f"{report.when}.txt").write_text("\n\n".join(parts), errors="replace")
        report.sections.append(("Output and logs are kept in", str(item.stash[KEPT])))
    return report


def keep_logs(item: pytest.Item, lab: zk.Lab) -> None:
    """Copies the logs of the lab's servers and machines, if the test has failed."""
    if KEPT not in item.stash:
        return
    for log in [*(server.log for server in lab.servers), *lab.directory.glob("*.log")]:
        if log.is_file():
            name = str(log).removeprefix(f"{lab.directory}/").replace("/", "-")
            shutil.copy(log, item.stash[KEPT] / name)
