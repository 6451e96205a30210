"""Programs from conda-forge, installed into the test cache on first use."""

import fcntl
import shutil
import subprocess
from pathlib import Path

from harness import zk
from harness.prerequisites import unavailable


def install(name: str, *packages: str) -> Path:
    """Returns the bin directory of the environment `name`."""
    prefix = Path(zk.cache()) / name
    with open(f"{prefix}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (prefix / "complete").exists():
            if not shutil.which("micromamba"):
                unavailable(f"micromamba is needed to install {name}")
            command = ["micromamba", "create", "-qy", f"--prefix={prefix}", "-c", "conda-forge"]
            done = subprocess.run(
                [*command, *packages], capture_output=True, text=True, check=False
            )
            if done.returncode != 0:
                unavailable(f"cannot install {name}: {done.stderr}")
            (prefix / "complete").touch()
    return prefix / "bin"
