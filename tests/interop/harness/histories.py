"""Servers whose disks tell different stories: how tests make such disks, what must come of it."""

import shutil
import time

from harness import tree, zk
from harness.ensembles import assert_equal_trees, put, synced

# Who stays out may wait for syncLimit before it says so.
CONFIG = {"tickTime": 400, "syncLimit": 6, "initLimit": 25, "maxSessionTimeout": 40000}
PATIENCE = 20


def begin(lab, kinds, flags=(), config=None, **options):
    return lab.ensemble(kinds, CONFIG | (config or {}), [*tree.FLAGS, *flags], **options)


# ---- making histories ------------------------------------------------------------------------


def write(servers, name, count=10):
    """Nodes of this name, written through one server that serves and known to all that do."""
    serving = [server for server in servers if server.alive and server.mode()]
    paths = [f"/{name}-{n:04}" for n in range(count)]
    writer = tree.client(serving[0])
    put(writer, *paths)
    writer.end()
    for server in serving:
        synced(server).end()
    return paths


def live(servers, *names, count=10):
    """They go through an epoch for each name, and are killed then. Returns what was written. Ours
    write it for Java's, too, which would take long to start."""
    paths, kinds = [], [server.kind for server in servers]
    for server in servers:
        server.become(zk.OURS)
    for name in names:
        start(*servers)
        paths += write(servers, name, count)
        kill(*servers)
    for server, kind in zip(servers, kinds):
        server.become(kind)
    return paths


def start(*servers):
    """At once; returns when all of them serve."""
    for server in servers:
        server.start(wait=False)
    for server in servers:
        server.wait_serving(90)


def wake(*servers):
    """Starts them at once; whether they serve is to be seen."""
    for server in servers:
        server.start(wait=False)
    for server in servers:
        awake = lambda s=server: s.word("ruok") == "imok" or not s.alive
        zk.wait_for("a server to answer, or to end", awake, 90)


def kill(*servers):
    for server in servers:
        server.kill()


def lose_disk(*servers):
    for server in servers:
        shutil.rmtree(server.version_2)


def backup(server):
    """A copy of its volume."""
    name = f"backup-{time.monotonic_ns()}"
    return shutil.copytree(server.version_2, server.directory / name)


def backup_with(server, paths):
    """Of its logs and snapshots, wherever they are that have these nodes: set aside, perhaps."""
    directories = [path for path in server.data.rglob("*") if path.is_dir()]
    found = next(path for path in directories if not missing(path, paths))
    volume = server.directory / f"backup-{time.monotonic_ns()}"
    volume.mkdir()
    for file in [*found.glob("log.*"), *found.glob("snapshot.*")]:
        shutil.copy(file, volume)
    return volume


def restore(volume, *servers):
    """They have this volume now instead of their own."""
    for server in servers:
        shutil.rmtree(server.version_2, ignore_errors=True)
        shutil.copytree(volume, server.version_2)


# ---- judging ---------------------------------------------------------------------------------


def soon(check):
    """Calls check() until it finds nothing wrong."""
    end = time.monotonic() + PATIENCE
    while True:
        try:
            return check()
        except (AssertionError, OSError):
            if time.monotonic() > end:
                raise
        time.sleep(0.05)


def errors(server, ever=False, level="ERROR"):
    """What it has said at this level since its last start."""
    said = server.log.read_text(errors="replace")
    if not ever:
        said = said.rpartition("--- ")[2]
    return [line for line in said.splitlines() if f" {level} " in line]


def says_why(server, ever=False, level="ERROR"):
    """One that names its files: those to move away, or where they have been set aside."""
    return any(str(server.data) in line for line in errors(server, ever, level))


def has_said_enough(server):
    """Why it does not serve. Java's does not know; it has tried at least."""
    if server.kind == zk.OURS:
        return says_why(server)
    return any("Exception when following the leader" in x for x in errors(server, level="WARN"))


def missing(directory, paths):
    """Those of the nodes that no file in there, or below, has anything of."""
    files = [file.read_bytes() for file in directory.rglob("*") if file.is_file()]
    return [path for path in paths if not any(path.encode() in file for file in files)]


def assert_safe(ensemble, kept, owned, level="ERROR"):
    """Those who serve are a majority and agree, with everything in `kept`; who does not serve says
    why. owned: {number: nodes} that were on that server's disk, and must still be; if they are not
    served it has said so, at this level."""
    serving = [server for server in ensemble if server.alive and server.mode()]
    for number, server in enumerate(ensemble, 1):
        known = server in serving or has_said_enough(server)
        assert known, f"server {number} neither serves nor says why: {errors(server)}"
    assert 2 * len(serving) > len(ensemble.servers), "no majority serves"
    assert_equal_trees(serving, kept, with_config=False)
    shown = {line.split(" ")[0] for line in tree.dump(serving[0])}
    for number, paths in owned.items():
        server = ensemble[number]
        lost = missing(server.data, paths)
        assert not lost, f"{len(lost)} are gone from the disk of server {number}: {lost[:5]}"
        if server.kind == zk.OURS and not shown.issuperset(paths):
            told = says_why(server, True, level) or says_why(server, True)
            assert told, f"server {number} gave its nodes up silently"


def assert_stays_safe(ensemble, kept, owned, level="ERROR"):
    """Soon, and so it remains: with new writes, and when those with a history of their own are
    started again."""
    soon(lambda: assert_safe(ensemble, kept, owned, level))
    kept = [*kept, *write(ensemble, "later")]
    soon(lambda: assert_safe(ensemble, kept, owned, level))
    for number in owned:
        ensemble[number].kill()
        wake(ensemble[number])
    soon(lambda: assert_safe(ensemble, kept, owned, level))
    kept += write(ensemble, "latest")
    soon(lambda: assert_safe(ensemble, kept, owned, level))


class SameLeader:
    """Whoever leads at the beginning does so at the end, in the same epoch."""

    def __init__(self, ensemble):
        self.ensemble = ensemble

    def __enter__(self):
        self.before = self.now()

    def now(self):
        leader = self.ensemble.leader()
        return leader.address, (leader.version_2 / "currentEpoch").read_text()

    def __exit__(self, kind, value, trace):
        if kind is None:
            assert self.now() == self.before, "the leader had to go"


def assert_well(ensemble, kept, ever=False):
    """All serve one tree, and have nothing to complain of since they were last started."""
    soon(lambda: assert_equal_trees(ensemble.servers, kept, with_config=False))
    for number, server in enumerate(ensemble, 1):
        if server.kind == zk.OURS:
            assert not errors(server, ever), f"server {number}"


def assert_no_alarm(ensemble, kept):
    """All serve one tree, and nobody has ever complained or set anything aside."""
    assert_well(ensemble, kept, ever=True)
    for number, server in enumerate(ensemble, 1):
        assert not list(server.data.rglob("set-aside*")), f"server {number}"
