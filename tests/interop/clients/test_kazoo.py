"""kazoo 2.11.0's own test suite (see kazoo_suite): no failure that Java does not have."""

import subprocess

import pytest

from harness import zk

SUITES = {
    "one server": ("--size", "1"),
    "three": ("--size", "3"),
    "two and an observer": ("--size", "3", "--observers", "3"),
}


@pytest.mark.timeout(1800)
def test_kazoo_suites(kind, tmp_path, long):
    """Side by side: they wait most of the time. The run with an observer needs --long."""
    runs, failed = {}, []
    for name, words in SUITES.items():
        if "--observers" in words and not long:
            continue
        with open(tmp_path / name, "wb") as output:
            command = [zk.INTEROP / "kazoo_suite", "--server", kind, *words]
            runs[name] = subprocess.Popen(command, stdout=output, stderr=output)
    for name, run in runs.items():
        status = run.wait()
        lines = (tmp_path / name).read_text().splitlines()
        print(f"--- {name}", *lines[-60:], sep="\n")
        if status != 0:
            failed.append(f"{name}: {lines[-1:]}")
    assert not failed
