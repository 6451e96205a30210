"""The binaries of earlier releases."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from harness import zk
from harness.prerequisites import unavailable

LAST = "793a6fb"


def binary(commit: str) -> Path:
    """$IRONKEEPER_BIN_<commit>, or else an unoptimized build, which is cached."""
    if prebuilt := os.environ.get(f"IRONKEEPER_BIN_{commit}"):
        return Path(prebuilt).resolve(strict=True)
    program = zk.cache() / f"ironkeeper-{commit}"
    if program.exists():
        return program
    archive = subprocess.run(
        ["git", "archive", commit], cwd=zk.REPO, capture_output=True, check=False
    )
    if archive.returncode != 0:
        unavailable(f"commit {commit} is not in this clone: {archive.stderr.decode()}")
    profile = ["--config", "profile.dev.opt-level=0", "--config", "profile.dev.debug=false"]
    build = ["cargo", "build", "--quiet", "--locked", "--target-dir", "target", *profile]
    with tempfile.TemporaryDirectory() as source:
        subprocess.run(["tar", "x"], cwd=source, input=archive.stdout, check=True)
        subprocess.run(build, cwd=source, check=True)
        shutil.move(Path(source) / "target/debug/ironkeeper", program)
    return program
