"""Zuul's source package and its dependencies, installed into the test cache on first use."""

import fcntl
import shutil
import subprocess
from pathlib import Path

from harness import zk
from harness.prerequisites import unavailable

VERSION = "14.3.0"
# Zuul accepts any version, but the way in which kazoo reads its socket is under test.
KAZOO = "kazoo==2.11.0"


def install() -> tuple[Path, Path]:
    """Returns the Python of Zuul's own environment, and the source tree, which has the tests."""
    prefix = Path(zk.cache()) / f"zuul-{VERSION}"
    python, source = prefix / "venv/bin/python", prefix / "source"
    with open(f"{prefix}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (prefix / "complete").exists():
            shutil.rmtree(prefix, ignore_errors=True)
            source.mkdir(parents=True)
            pip = (python, "-m", "pip", "-q")
            _run("/usr/bin/python3", "-m", "venv", prefix / "venv")
            _run(
                *pip, "download", "--no-deps", "--no-binary=zuul", "-d", prefix, f"zuul=={VERSION}"
            )
            _run(
                "tar", "xzf", f"{prefix / prefix.name}.tar.gz", "-C", source, "--strip-components=1"
            )
            lists = ("-r", source / "requirements.txt", "-r", source / "test-requirements.txt")
            # The tests import only a small part of these packages.
            _run(*pip, "install", "--no-compile", KAZOO, *lists)
            (prefix / "complete").touch()
    return python, source


def _run(*command: str | Path) -> None:
    done = subprocess.run(
        zk.with_death_signal(command), capture_output=True, text=True, check=False
    )
    if done.returncode != 0:
        unavailable(f"cannot install Zuul {VERSION}: {done.stderr}")
