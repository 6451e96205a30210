"""Makes a server's fdatasync calls hang on demand."""

import subprocess
from pathlib import Path

from harness import zk

HANGING_FDATASYNC = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <unistd.h>
int fdatasync(int fd) {
    int (*real)(int) = (int (*)(int))dlsym(RTLD_NEXT, "fdatasync");
    while (access(getenv("HANGS"), F_OK) == 0) usleep(10000);
    return real(fd);
}
"""


class Disk:
    """Makes fdatasync block on demand. Create it before the server starts."""

    def __init__(self, server: zk.Server, library: Path) -> None:
        self.marker = server.directory / "hangs"
        server.launcher = ["env", f"LD_PRELOAD={library}", f"HANGS={self.marker}"]

    def hang(self) -> None:
        self.marker.touch()

    def resume(self) -> None:
        self.marker.unlink()


def build_library(library: Path, code: str) -> Path:
    """Compiles C code into a library for LD_PRELOAD."""
    source = library.with_suffix(".c")
    source.write_text(code)
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source, "-ldl"], check=True)
    return library


def add_disks(ensemble: zk.Ensemble, directory: Path) -> None:
    """Gives each server a `disk`. The library is built in `directory`."""
    library = build_library(directory / "hangs.so", HANGING_FDATASYNC)
    for server in ensemble:
        server.disk = Disk(server, library)
