"""The releases of IronKeeper, and their binaries.

`python -m harness.releases [--release]` builds EARLIER.
"""

import fcntl
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

import pytest

from harness import zk


class Release(NamedTuple):
    commit: str
    version: str
    # The revision of the files that it writes. tests/golden/formats has a sample of each.
    format: int


# Oldest first. The first three have the same version.
RELEASES = (
    Release("1d4d29d", "0.1.0", format=1),
    Release("a0c898d", "0.1.0", format=1),
    Release("793a6fb", "0.1.0", format=2),
    Release("8ee3517", "0.2.0", format=3),
    Release("406def3", "0.3.0", format=4),
    Release("1cdfd7c", "0.4.0", format=5),
    Release("a9a53a0", "0.5.0", format=6),
    Release("d1524a5", "0.6.0", format=7),
    Release("79fedd4", "0.7.0", format=8),
    Release("e709f87", "0.8.0", format=9),
    Release("7346922", "0.9.0", format=10),
    Release("bd78c1c", "0.10.0", format=11),
    Release("51dd86b", "0.11.0", format=12),
)
LAST = RELEASES[-1].commit
# The commit of the last release with each version.
COMMITS = {release.version: release.commit for release in RELEASES}
# The release that the release check compares this program with.
EARLIER_VERSION = os.environ.get("IRONKEEPER_TEST_RELEASE", RELEASES[-1].version)
EARLIER = COMMITS[EARLIER_VERSION]


def since(version: str) -> list[str]:
    """That version and all later ones."""
    versions = list(COMMITS)
    return versions[versions.index(version) :]


def extract(commit: str, directory: Path, *paths: str) -> None:
    """Writes the sources of a release, or some of them. Without the commit, skips the test even in
    strict mode: a shallow clone or a source archive is a valid checkout."""
    git = ["git", "-C", str(zk.REPO)]
    found = subprocess.run([*git, "cat-file", "-e", commit], capture_output=True, check=False)
    if found.returncode != 0:
        pytest.skip(f"Release {commit} is not tested: this checkout lacks its Git history")
    archive = subprocess.check_output([*git, "archive", commit, *paths])
    # With the commit's time on the files, Cargo would reuse the build of another release.
    subprocess.run(["tar", "x", "--touch"], cwd=directory, input=archive, check=True)


def binary(commit: str, release: bool = False) -> Path:
    """$IRONKEEPER_BIN_<commit>, or else a cached build: unoptimized and without TLS, or with
    `release` like the program under test."""
    if prebuilt := os.environ.get(f"IRONKEEPER_BIN_{commit}"):
        return Path(prebuilt).resolve(strict=True)
    program = zk.cache() / f"ironkeeper-{commit}{'-release' if release else ''}"
    if program.exists():
        return program
    with open(zk.cache() / "releases.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not program.exists():
            shutil.move(_build(commit, release), program)
    return program


def _build(commit: str, release: bool) -> Path:
    target = zk.cache() / "releases-target"
    build = ["cargo", "build", "--quiet", "--locked", "--bin=ironkeeper", f"--target-dir={target}"]
    if release:
        build += ["--release", "--features=tls"]
    for setting in ("opt-level=0", "debug=false", "incremental=false"):
        build += ["--config", f"profile.dev.{setting}"]
    with tempfile.TemporaryDirectory() as source:
        extract(commit, Path(source))
        subprocess.run(build, cwd=source, check=True)
    # Cargo's own file is a hard link, which the next build could overwrite.
    return Path(shutil.copy(target / ("release" if release else "debug") / "ironkeeper", target))


if __name__ == "__main__":
    try:
        print(binary(EARLIER, release="--release" in sys.argv))
    except pytest.skip.Exception as skipped:
        print(skipped)
