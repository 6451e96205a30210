"""Builds servers with diverged transaction histories, and checks how an ensemble handles them."""

import shutil
import time

from harness import tree, zk
from harness.ensembles import assert_equal_trees, put, synced
from harness.log_files import last_logged
from harness.zk import kill, launch, start

# A server that refuses to join may take syncLimit to log the reason.
CONFIG = {"tickTime": 400, "syncLimit": 6, "initLimit": 25, "maxSessionTimeout": 40000}
TIMEOUT = 20


def new_ensemble(lab, kinds, flags=(), config=None, **options):
    return lab.ensemble(kinds, CONFIG | (config or {}), [*tree.FLAGS, *flags], **options)


# ---- building histories -----------------------------------------------------------------------


def write(servers, name, count=10):
    """Creates `count` znodes and waits until every serving server has them. Returns the paths."""
    serving = [server for server in servers if server.alive and server.mode()]
    paths = [f"/{name}-{n:04}{tree.suffix(n)}" for n in range(count)]
    writer = tree.client(serving[0])
    put(writer, *paths)
    writer.end()
    for server in serving:
        synced(server).end()
    return paths


def run_epochs(servers, *names, count=10, until=lambda: True):
    """Runs one epoch per name, killing the servers after each, once `until` holds. Returns the
    paths written. Java servers start slowly, so IronKeeper writes their files too."""
    paths, kinds = [], [server.kind for server in servers]
    for server in servers:
        server.become(zk.OURS)
    for name in names:
        start(*servers)
        paths += write(servers, name, count)
        # The last session's close is acknowledged before the slowest server has logged it.
        zk.wait_for("equal logs", lambda: len({last_logged(server) for server in servers}) == 1)
        zk.wait_for("the end of the epoch", until)
        kill(*servers)
    for server, kind in zip(servers, kinds):
        server.become(kind)
    return paths


def wipe_disk(*servers):
    for server in servers:
        shutil.rmtree(server.version_2)


def backup(server):
    """Returns a copy of the server's version-2 directory."""
    name = f"backup-{time.monotonic_ns()}"
    return shutil.copytree(server.version_2, server.directory / name)


def backup_with(server, paths):
    """Copies the logs and snapshots that contain `paths`, even if they were set aside."""
    directories = [path for path in server.data.rglob("*") if path.is_dir()]
    found = next(path for path in directories if not missing(path, paths))
    volume = server.directory / f"backup-{time.monotonic_ns()}"
    volume.mkdir()
    for file in [*found.glob("log.*"), *found.glob("snapshot.*")]:
        shutil.copy(file, volume)
    return volume


def restore(volume, *servers):
    """Replaces the data of the servers with `volume`."""
    for server in servers:
        shutil.rmtree(server.version_2, ignore_errors=True)
        shutil.copytree(volume, server.version_2)


# ---- checks -----------------------------------------------------------------------------------


def eventually(check):
    """Retries check() until it passes, for at most TIMEOUT seconds."""
    deadline = time.monotonic() + TIMEOUT
    while True:
        try:
            return check()
        except (AssertionError, OSError):
            if time.monotonic() > deadline:
                raise
        time.sleep(0.05)


def errors(server, ever=False, level="ERROR"):
    """The log lines of this level since the last start, or since the first with `ever`."""
    log = server.log.read_text(errors="replace")
    if not ever:
        log = log.rpartition("--- ")[2]
    # Java 3.9.5 can log this when the harness polls it with `srvr` during its start.
    from_polling = "ERROR ServerCnxn Error closing a command socket"
    return [line for line in log.splitlines() if f" {level} " in line and from_polling not in line]


def logged_data_dir(server, ever=False, level="ERROR"):
    """Whether a log line names the data directory: the files to move, or those set aside."""
    return any(str(server.data) in line for line in errors(server, ever, level))


def logged_reason(server):
    """Whether the server logged why it does not serve. Java only logs its failed attempt."""
    if server.kind == zk.OURS:
        return logged_data_dir(server)
    return any("Exception when following the leader" in x for x in errors(server, level="WARN"))


def missing(directory, paths):
    """The paths that occur in no file under the directory."""
    files = [file.read_bytes() for file in directory.rglob("*") if file.is_file()]
    return [path for path in paths if not any(path.encode() in file for file in files)]


def assert_safe(ensemble, kept, owned, level="ERROR", unprotected=None):
    """A majority serves identical trees that contain `kept`; every other server logged why not.

    `owned` maps server ids to paths that must still be on that server's disk. If the ensemble does
    not serve them, that server must have logged it at `level`. `unprotected` is a Java server with
    a diverged history, which it cannot detect: the others must be a majority without it.
    """
    serving = [s for s in ensemble if s is not unprotected and s.alive and s.mode()]
    for number, server in enumerate(ensemble, 1):
        explained = server in serving or server is unprotected or logged_reason(server)
        assert explained, f"server {number} is not serving and logged no reason: {errors(server)}"
    assert 2 * len(serving) > len(ensemble.servers), "no majority serves"
    assert_equal_trees(serving, kept, with_config=False)
    served = {line.split(" ")[0] for line in tree.dump(serving[0])}
    for number, paths in owned.items():
        server = ensemble[number]
        lost = missing(server.data, paths)
        assert not lost, (
            f"{len(lost)} znodes are missing from the disk of server {number}: {lost[:5]}"
        )
        if server.kind == zk.OURS and not served.issuperset(paths):
            logged = logged_data_dir(server, True, level) or logged_data_dir(server, True)
            assert logged, f"server {number} discarded its znodes without logging it"


def assert_stays_safe(ensemble, kept, owned, level="ERROR", unprotected=None):
    """assert_safe() eventually holds, also after new writes and a restart of diverged servers."""
    protected, kept = [server for server in ensemble if server is not unprotected], [*kept]

    def check():
        eventually(lambda: assert_safe(ensemble, kept, owned, level, unprotected))

    check()
    kept += write(protected, "later")
    check()
    for number in owned:
        ensemble[number].kill()
        launch(ensemble[number])
    check()
    kept += write(protected, "latest")
    check()


class SameLeader:
    """Asserts that neither the leader nor its epoch changes during the `with` block."""

    def __init__(self, ensemble):
        self.ensemble = ensemble

    def __enter__(self):
        self.before = self.now()

    def now(self):
        leader = self.ensemble.leader()
        return leader.address, (leader.version_2 / "currentEpoch").read_text()

    def __exit__(self, kind, value, trace):
        if kind is None:
            assert self.now() == self.before, "the leader changed"


def assert_healthy(ensemble, kept, ever=False):
    """All servers have identical trees and logged no error since their last start."""
    eventually(lambda: assert_equal_trees(ensemble.servers, kept, with_config=False))
    for number, server in enumerate(ensemble, 1):
        if server.kind == zk.OURS:
            assert not errors(server, ever), f"server {number}"


def assert_no_alarm(ensemble, kept):
    """All servers have identical trees and never logged an error or set files aside."""
    assert_healthy(ensemble, kept, ever=True)
    for number, server in enumerate(ensemble, 1):
        assert not list(server.data.rglob("set-aside*")), f"server {number}"
