"""What `tests/bench/publish` needs of its host. It is checked before anything is measured."""

import os
import resource
import shutil
import subprocess
import sys
import time
from pathlib import Path

import machine
import pages
from servers import REPO

# The Debian package of each program that tests/interop/peers does not install.
PACKAGES = {
    "etcd": "etcd-server",
    "losetup": "mount",
    "mkfs.ext4": "e2fsprogs",
    "mkfs.xfs": "xfsprogs",
    "openssl": "openssl",
    "perf": "linux-perf",
    "sysctl": "procps",
}
# The pages describe a host with this many cores.
CORES = 2
MEMORY_GB, DISK_GB, OPEN_FILES = 16, 30, 8_192
MAX_BUSY_PERCENT = 10
# Each kernel feature of the failure benchmarks, in a network namespace that ends with the script.
NETWORK = """
ip link add br0 type bridge
ip link add v1 type veth peer name v2
ip tuntap add t1 mode tun
tc qdisc add dev v1 root tbf rate 1mbit burst 16kb limit 64kb
tc qdisc add dev v2 root handle 1: htb
iptables -A FORWARD -p tcp -m length --length 1401:65535 -j REJECT
iptables -t mangle -A OUTPUT -j CLASSIFY --set-class 1:1
"""
PROBES = {
    "ext4 and XFS on a modelled volume": [sys.executable, str(REPO / "tests/bench/volume.py")],
    "network faults": ["unshare", "--net", "sh", "-ec", NETWORK],
    "tracing system calls": ["perf", "stat", "-e", "syscalls:sys_enter_epoll_wait", "true"],
}


def file_system(directory: Path) -> str:
    command = ["findmnt", "--noheadings", "--output", "FSTYPE", "--target", str(directory)]
    return subprocess.check_output(command, text=True).split()[-1]


def becomes_idle(seconds: float) -> bool:
    deadline = time.monotonic() + seconds
    while machine.busy_percent(2) > MAX_BUSY_PERCENT:
        if time.monotonic() > deadline:
            return False
    return True


def missing_tools() -> list[str]:
    """Installs what tests/interop/peers has, and returns a message for everything else."""
    found = []
    if packages := [package for name, package in PACKAGES.items() if not shutil.which(name)]:
        found.append(f"Programs are missing: apt-get install {' '.join(packages)}")
    if not shutil.which("cargo"):
        found.append("cargo is not in PATH")
    if subprocess.run([REPO / "tests/interop/peers", "install"], check=False).returncode != 0:
        found.append("tests/interop/peers install has failed")
    if found:
        return found
    for purpose, command in PROBES.items():
        probe = subprocess.run(command, capture_output=True, text=True, check=False)
        if probe.returncode != 0:
            found.append(f"This host does not support {purpose}:\n{probe.stderr[-1000:]}")
    return found


def unfit_for_measuring(directory: Path) -> list[str]:
    found = []
    if machine.cores() != CORES:
        found.append(f"The pages describe {CORES} cores, not {machine.cores()}. Use taskset")
    if machine.memory_gb("MemAvailable") < MEMORY_GB:
        found.append(f"Less than {MEMORY_GB} GB of memory is available")
    if shutil.disk_usage(directory).free < DISK_GB << 30:
        found.append(f"Less than {DISK_GB} GB is free in {directory}")
    if file_system(directory) in ("tmpfs", "ramfs"):
        found.append(f"{directory} is not on a disk")
    if "IRONKEEPER_BIN" in os.environ:
        found.append("Only this checkout's dist build is published. Unset IRONKEEPER_BIN")
    if not becomes_idle(10):
        found.append(f"Other processes use over {MAX_BUSY_PERCENT}% of the CPU")
    return found


def problems(directory: Path, quick: bool) -> list[str]:
    """`directory` will hold the servers' data. A quick run publishes nothing, so it needs less."""
    found = [] if quick else unfit_for_measuring(directory)
    if resource.getrlimit(resource.RLIMIT_NOFILE)[1] < OPEN_FILES:
        found.append(f"The hard limit on open files is below {OPEN_FILES}")
    try:
        pages.rewritten(pages.published())
    except (KeyError, ValueError) as error:
        found.append(f"The README's copies or chart cannot be rewritten: {error!r}")
    return found
