"""A real file system on a modelled volume: a loop device whose backing file `volume.c` serves.

Nothing outlives this process, even if it is killed: the mounts are in its own namespace, a loop
device detaches itself after its last use, and the model then exits.

As a script, it checks that this host can run each file system on each model. It needs root.
"""

import contextlib
import ctypes
import functools
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from statistics import median

BYTES = 2 << 30
LATENCY_MICROSECONDS = 2_000
# The microseconds of a write and of a flush, by where the latency is.
MODELS = {"write": (LATENCY_MICROSECONDS, 0), "flush": (50, LATENCY_MICROSECONDS)}
# Lazy initialization would write to the volume during the measurement.
EXT4_OPTIONS = "nodiscard,lazy_itable_init=0,lazy_journal_init=0"
MKFS = {
    "ext4": ["mkfs.ext4", "-q", "-b", "4096", "-i", "1048576", "-J", "size=32", "-E", EXT4_OPTIONS],
    "XFS": ["mkfs.xfs", "-q", "-K"],
}
CLONE_NEWNS, MS_REC, MS_PRIVATE, MNT_DETACH = 0x20000, 0x4000, 0x40000, 2
LIBC = ctypes.CDLL(None, use_errno=True)


def call(function: str, *arguments: bytes | int | None) -> None:
    if getattr(LIBC, function)(*arguments) != 0:
        raise OSError(ctypes.get_errno(), f"{function}: {os.strerror(ctypes.get_errno())}")


def run(*command: str | Path) -> str:
    return subprocess.check_output(command, text=True).strip()


@functools.cache
def leave_mount_namespace() -> int:
    """Makes all later mounts private. Returns a descriptor of the previous namespace."""
    previous = os.open("/proc/self/ns/mnt", os.O_RDONLY)
    call("unshare", CLONE_NEWNS)
    call("mount", b"none", b"/", None, MS_REC | MS_PRIVATE, None)
    return previous


@contextlib.contextmanager
def backing_file(directory: Path, model: str) -> Iterator[Path]:
    """The model runs outside this process's session and mount namespace, because it must still
    serve the unmount after Ctrl-C, or after the last process in that namespace has exited."""
    outside = f"--mount=/proc/{os.getpid()}/fd/{leave_mount_namespace()}"
    program, file = directory / "volume", directory / "disk"
    run("cc", "-O2", "-Wall", "-o", program, Path(__file__).with_suffix(".c"))
    file.touch()
    with open("/dev/fuse", "r+b", buffering=0) as fuse:
        options = f"fd={fuse.fileno()},rootmode=100000,user_id=0,group_id=0"
        call("mount", b"volume", bytes(file), b"fuse", 0, options.encode())
        command = ["nsenter", outside, *map(str, (program, BYTES, *MODELS[model]))]
        process = subprocess.Popen(command, stdin=fuse, start_new_session=True)
    try:
        yield file
    finally:
        call("umount2", bytes(file), MNT_DETACH)
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(10)
        process.kill()
        process.wait()


@contextlib.contextmanager
def loop_device(file: Path) -> Iterator[str]:
    device = run("losetup", "--find", "--show", "--direct-io=on", file)
    with open(device, "rb"):
        # A device that is in use stays attached until its last user has closed it.
        run("losetup", "--detach", device)
        yield device


def sync_microseconds(directory: Path) -> float:
    """The median time to overwrite a block durably."""
    times = []
    with tempfile.TemporaryFile(dir=directory) as file:
        for _ in range(21):
            start = time.monotonic()
            os.pwrite(file.fileno(), bytes(4096), 0)
            os.fdatasync(file.fileno())
            times.append(time.monotonic() - start)
    return 1e6 * median(times)


@contextlib.contextmanager
def mounted(target: Path, file_system: str, model: str) -> Iterator[None]:
    """Mounts a new volume on `target`, which it creates if necessary."""
    target.mkdir(parents=True, exist_ok=True)
    with (
        tempfile.TemporaryDirectory(dir=target.parent.resolve()) as directory,
        backing_file(Path(directory), model) as file,
        loop_device(file) as device,
    ):
        run(*MKFS[file_system], device)
        run("mount", device, target)
        try:
            took = sync_microseconds(target)
            print(f"{file_system}, slow {model}: a sync takes {took:.0f} µs", file=sys.stderr)
            if took < 0.9 * LATENCY_MICROSECONDS:
                raise RuntimeError("syncs do not wait for the modelled volume")
            yield
        finally:
            call("umount2", bytes(target), MNT_DETACH)


def main() -> None:
    with tempfile.TemporaryDirectory() as directory:
        for file_system in MKFS:
            for model in MODELS:
                with mounted(Path(directory, f"{file_system}-{model}"), file_system, model):
                    pass


if __name__ == "__main__":
    main()
