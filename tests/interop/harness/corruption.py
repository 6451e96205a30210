"""Fault injection into data files for the recovery tests, and checks of the server's response."""

import itertools
import shutil
import subprocess
import time

import pytest

import wire
from harness import histories, tree, zk
from harness.ensembles import assert_equal_trees
from harness.histories import errors, eventually, run_epochs, write
from harness.log_files import files, last_logged, records, zxid_of
from harness.zk import start
from wire import flag, string

CORRUPT = "Data directory is damaged"
RECOVERED = "Recovery complete"
NO_QUORUM = "No intact quorum"

CONFIG = {"tickTime": 200, "syncLimit": 15, "initLimit": 50}
# About 30 transactions per log file, so that a short history spans several files.
SMALL_LOGS = ["-Dzookeeper.preAllocSize=1", "-Dzookeeper.txnLogSizeLimitInKb=8"]

ours_only = pytest.mark.skipif(
    f"config.getoption('--server') != '{zk.OURS}'", reason="Java has no automatic recovery"
)


def new_ensemble(lab, kinds=(zk.OURS,) * 3, flags=(), config=None):
    return histories.new_ensemble(lab, kinds, [*SMALL_LOGS, *flags], CONFIG | (config or {}))


def running_ensemble(lab, *arguments, **options):
    """A serving ensemble in its second epoch, and the paths written in the first."""
    ensemble = new_ensemble(lab, *arguments, **options)
    paths = run_epochs(ensemble, "early")
    start(*ensemble)
    return ensemble, paths


# ---- reading files ---------------------------------------------------------------------------


def contents(paths):
    """File contents by name, without preallocated zeros."""
    return {file.name: file.read_bytes().rstrip(b"\0") for file in paths if file.is_file()}


def data_files(server):
    return contents(files(server, "log") + files(server, "snapshot"))


def is_corruptible(server):
    """Whether every fault would destroy data that the server needs."""
    snapshot = zxid_of(files(server, "snapshot")[-1])
    logs = [log for log in files(server, "log") if zxid_of(log) > snapshot]
    return snapshot > 0 and len(logs) >= 3 and len(records(logs[-1])) >= 6


def fill(server, name):
    """Writes through the server until is_corruptible() holds. Returns the paths."""
    paths, rounds = [], itertools.count()

    def filled():
        paths.extend(write([server], f"{name}-{next(rounds)}-{'x' * 60}"))
        zk.wait_for("the log to catch up", lambda: last_logged(server) >= last_zxid(server))
        return is_corruptible(server)

    zk.wait_for("several log files", filled, 60, every=0)
    return paths


# ---- faults, applied to a stopped server ------------------------------------------------------


def flip_bit(file, offset):
    data = bytearray(file.read_bytes())
    data[offset] ^= 1
    file.write_bytes(data)


def remove(paths):
    for path in paths:
        path.unlink()


def middle_of_newest_log(server):
    log = files(server, "log")[-1]
    found = records(log)
    return log, found[len(found) // 2][0]


def gap(server):
    files(server, "log")[-2].unlink()


def corrupt_log(server):
    log, offset = middle_of_newest_log(server)
    flip_bit(log, offset + 36)


def missing_log(server):
    files(server, "log")[-1].unlink()


def shortened_log(server):
    """At a record boundary, so the file is still well-formed."""
    log, offset = middle_of_newest_log(server)
    log.write_bytes(log.read_bytes()[:offset])


def zero_tailed_log(server):
    """From inside a record, so it resembles a torn write."""
    log, offset = middle_of_newest_log(server)
    data = log.read_bytes()
    log.write_bytes(data[: offset + 20].ljust(len(data), b"\0"))


def missing_snapshots(server):
    remove(files(server, "snapshot"))


def corrupt_snapshots(server):
    for snapshot in files(server, "snapshot"):
        flip_bit(snapshot, snapshot.stat().st_size // 2)


def corrupt_current_epoch(server):
    (server.version_2 / "currentEpoch").write_bytes(b"\xff?")


def corrupt_accepted_epoch(server):
    (server.version_2 / "acceptedEpoch").write_bytes(b"")


def epochs_without_data(server):
    remove(files(server, "log") + files(server, "snapshot"))


def wiped(server):
    shutil.rmtree(server.version_2)


def only_a_snapshot(server):
    remove(set(server.version_2.iterdir()) - {files(server, "snapshot")[-1]})


def missing_epochs(server):
    remove(server.version_2 / name for name in ("currentEpoch", "acceptedEpoch"))


def missing_log_and_watermark(server):
    missing_log(server)
    (server.version_2 / "highWatermark").unlink()


def empty_log_and_watermark(server):
    for file in (files(server, "log")[-1], server.version_2 / "highWatermark"):
        file.write_bytes(b"")


def missing_member_state(server):
    (server.version_2 / "memberState").unlink()


def epoch_out_of_range(server):
    (server.version_2 / "acceptedEpoch").write_text(str(2**31 - 1))


# The server detects these by itself and logs an error.
DETECTED_LOCALLY = [
    gap, corrupt_log, missing_log, shortened_log, zero_tailed_log, missing_snapshots,
    corrupt_snapshots, corrupt_current_epoch, corrupt_accepted_epoch, epochs_without_data,
    missing_epochs, missing_log_and_watermark, empty_log_and_watermark, missing_member_state,
    epoch_out_of_range,
]  # fmt: skip
# These resemble a new or restored server until a peer reports the ensemble's history.
DETECTED_BY_PEERS = [wiped, only_a_snapshot]
FAULTS = DETECTED_LOCALLY + DETECTED_BY_PEERS


# ---- checks ----------------------------------------------------------------------------------


def last_zxid(server):
    return int(server.word("srvr").split("Zxid: ")[1].split()[0], 16)


def paths_on(server):
    """The paths of the root's children."""
    reader = tree.client(server)
    names = tree.answer(reader, wire.GET_CHILDREN, string("/") + flag(False)).names()
    reader.end()
    return {f"/{name}" for name in names} - {"/zookeeper"}


def current_log(server):
    """What the server has logged since it last started."""
    return server.log.read_text(errors="replace").rpartition(f"--- {server.kind} starts\n")[2]


def wait_logged(server, text):
    zk.wait_for(f"{server.address} to log {text!r}", lambda: text in current_log(server))


def assert_idle_until(servers, what, condition):
    """The servers run without serving until the condition holds."""

    def check():
        done = condition()
        for server in servers:
            assert server.alive, f"{server.address} exited with {server.process.poll()}"
            assert server.mode() is None, f"{server.address} is serving"
        return done

    zk.wait_for(what, check, 60)


def assert_idle_for(servers, seconds):
    end = time.monotonic() + seconds
    assert_idle_until(servers, "the observation to end", lambda: time.monotonic() > end)


def assert_no_intact_quorum(*servers):
    """The servers report it instead of completing an election."""
    assert_idle_until(servers, NO_QUORUM, lambda: all(NO_QUORUM in current_log(s) for s in servers))
    assert_idle_for(servers, 0.5)  # An election is final after 200 ms.


def assert_all_serve(servers, paths):
    servers = list(servers)
    for server in servers:
        server.wait_serving()
    eventually(lambda: assert_equal_trees(servers, paths, with_config=False))


def assert_recovered(server, fault, old_files):
    """The server has reported the fault, resynced, and kept `old_files` (see data_files)."""
    wait_logged(server, RECOVERED)
    if fault in DETECTED_LOCALLY:
        assert any(CORRUPT in line for line in errors(server))
    else:
        assert not [line for line in errors(server) if NO_QUORUM not in line]
    kept = [contents(folder.rglob("*")) for folder in server.data.rglob("set-aside.*")]
    if fault in DETECTED_BY_PEERS:
        # Its files are a valid earlier state, so they stay in place, as on any lagging member.
        # Only an uncommitted tail moves, to a truncated.* file.
        names = [file.name for file in server.version_2.iterdir()]
        assert all(any(name.endswith(old) for name in names) for old in old_files)
        return
    lost = [name for name, data in old_files.items() if all(k.get(name) != data for k in kept)]
    assert not lost, f"not set aside unchanged: {lost}"


def configuration(server):
    return contents(server.directory.glob("zoo.cfg*"))


def recover(server, *options, succeeds=True):
    before = configuration(server)
    command = [zk.binary(), "recover", *options, server.directory / "zoo.cfg"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert (done.returncode == 0) == succeeds, done.stdout + done.stderr
    assert configuration(server) == before
    return done.stdout + done.stderr
