"""`ironkeeper recover` accepts a loss of data, so that a server without an intact quorum serves."""

import subprocess
import time

import pytest

import wire
from harness import corruption, tree, zk
from harness.corruption import (
    assert_all_serve,
    fill,
    last_zxid,
    paths_on,
    recover,
    running_ensemble,
)
from harness.histories import missing, run_epochs, write
from harness.reconfig import membership, reconfigure
from harness.zk import kill, launch, start

pytestmark = corruption.ours_only

DYNAMIC = {"reconfigEnabled": "true", "standaloneEnabled": "false"}


def all_files(server):
    return {path: path.is_file() and path.read_bytes() for path in server.data.rglob("*")}


def apply_log_fault(server, fault, paths):
    """Applies gap or corrupt_log. Returns the paths that were logged before the corruption."""
    *older, previous, newest = [log.read_bytes() for log in corruption.files(server, "log")]
    if fault is corruption.corrupt_log:
        older += [previous, newest[: corruption.middle_of_newest_log(server)[1]]]
    older.append(corruption.files(server, "snapshot")[-1].read_bytes())
    fault(server)
    return [path for path in paths if any(path.encode() in data for data in older)]


def assert_serves_exactly(server, paths, seen):
    """The server has exactly these paths, and accepts a client that has seen the zxid `seen`."""
    client = wire.Connection(server.address, "returning", [])
    assert client.connect(seen=seen), f"a client that has seen {seen:#x} is refused"
    assert last_zxid(server) > seen, "the new session has reused a zxid"
    client.end()
    assert paths_on(server) == set(paths)


@pytest.mark.parametrize("fault", (corruption.gap, corruption.corrupt_log))
def test_a_standalone_server_keeps_the_longest_consistent_prefix(lab, fault):
    server = lab.server(zk.OURS, flags=tree.FLAGS + corruption.SMALL_LOGS)
    paths = run_epochs([server], "early") + fill(server.start(), "main")
    seen = last_zxid(server)
    server.kill()
    prefix = apply_log_fault(server, fault, paths)
    before, destroyed = all_files(server), missing(server.data, paths)
    assert recover(server, "--dry-run")
    assert all_files(server) == before
    recover(server)
    assert missing(server.data, paths) == destroyed, "the discarded transactions must be kept"
    assert_serves_exactly(server.start(), prefix, seen)
    prefix += write([server], "after")
    server.kill()
    assert_serves_exactly(server.start(), prefix, seen)


def test_corruption_that_a_snapshot_covers_loses_no_data(lab):
    ensemble = corruption.new_ensemble(lab)
    server, paths = ensemble[1], run_epochs(ensemble, "early")
    start(*ensemble)
    old_log = corruption.files(server, "log")[0]
    end = corruption.last_logged(server)
    zk.wait_for(
        "a snapshot", lambda: corruption.zxid_of(corruption.files(server, "snapshot")[-1]) >= end
    )
    paths += write([server], "late")
    kill(*ensemble)
    corruption.flip_bit(old_log, corruption.records(old_log)[3][0] + 36)
    assert "Corruption" in recover(server)
    assert paths_on(server.start()) == set(paths)


def test_the_last_copy_is_repaired_without_a_leader(lab):
    ensemble, paths = running_ensemble(lab)
    survivor, *others = ensemble
    paths += write([survivor], "last")
    kill(*others)
    zk.wait_for("the loss of the quorum", lambda: survivor.mode() is None)
    corruption.remove(corruption.files(survivor, "log"))
    corruption.wait_logged(survivor, "Data files repaired")
    survivor.kill()
    recover(survivor)
    assert paths_on(survivor.start()) == set(paths)


def test_it_refuses_while_the_server_runs(lab):
    server = lab.server(zk.OURS, flags=tree.FLAGS).start()
    paths = write([server], "before")
    names = set(all_files(server))
    assert "Cannot recover" in recover(server, succeeds=False)
    assert set(all_files(server)) == names
    assert paths_on(server) == set(paths)


def test_all_members_are_corrupt(lab):
    """The operator's choice leads, although it has the lowest id."""
    ensemble, paths = running_ensemble(lab)
    chosen, *others = ensemble
    paths += fill(chosen, "main")
    seen = last_zxid(chosen)
    kill(*ensemble)
    prefix = apply_log_fault(chosen, corruption.gap, paths)
    for server in others:
        corruption.corrupt_snapshots(server)
    launch(*ensemble)
    corruption.assert_no_intact_quorum(*ensemble)
    chosen.stop()
    recover(chosen)
    assert_serves_exactly(chosen.start(), prefix, seen)
    assert_all_serve(ensemble, prefix)
    stop_and_fail_over(ensemble, chosen, prefix)


def stop_and_fail_over(ensemble, server, paths):
    server.kill()
    ensemble.leader()
    assert_all_serve((other for other in ensemble if other.alive), paths)


def last_survivor(lab, config=None):
    """Server 1 serves alone after the others lost their disks. Returns ensemble and paths."""
    ensemble = corruption.new_ensemble(lab, config=config)
    for server in ensemble:
        server.keeps_config = True
    survivor, *others = ensemble.start()
    paths = write(ensemble, "before")
    seen = last_zxid(survivor)
    zk.wait_for("the log to catch up", lambda: corruption.last_logged(survivor) >= seen)
    kill(*ensemble)
    for server in others:
        corruption.wiped(server)
    recover(survivor)
    assert_serves_exactly(survivor.start(), paths, seen)
    return ensemble, paths + write([survivor], "alone")


def test_the_last_survivor_serves_alone_until_a_quorum_returns(lab):
    ensemble, paths = last_survivor(lab)
    survivor, *others = ensemble
    survivor.kill()
    began = time.monotonic()
    start(survivor)
    delay = time.monotonic() - began
    paths += write([survivor], "restarted")
    launch(*others)
    assert_all_serve(ensemble, paths)
    kill(*others)
    zk.wait_for("the loss of the quorum", lambda: survivor.mode() is None)
    survivor.kill()
    launch(survivor)
    corruption.assert_idle_for([survivor], delay + 1)
    launch(others[0])
    assert_all_serve([survivor, others[0]], paths)


def test_an_empty_java_member_joins_the_last_survivor(lab):
    ensemble, paths = last_survivor(lab, DYNAMIC)
    survivor, java, _ = ensemble
    launch(java.become(zk.JAVA))
    assert_all_serve([survivor, java], paths)
    assert membership(java).count("server.") == 3
    java.kill()
    zk.wait_for("the loss of the quorum", lambda: survivor.mode() is None)


def test_the_last_survivor_removes_the_dead_members(lab):
    ensemble, paths = last_survivor(lab, DYNAMIC)
    survivor = ensemble[1]
    assert membership(survivor).count("server.") == 3
    reconfigure(ensemble, None, "2,3")
    assert_all_serve([survivor], paths)
    survivor.stop()
    assert_all_serve([survivor.start()], paths)
    assert membership(survivor).count("server.") == 1


def test_a_quorum_that_was_not_lost_revokes_the_order(lab):
    ensemble, paths = running_ensemble(lab)
    survivor, *others = ensemble
    kill(*ensemble)
    recover(survivor)
    start(survivor)
    alone = write([survivor], "alone")
    survivor.kill()
    start(*others)
    paths += write(others, "majority")
    launch(survivor)
    corruption.wait_logged(survivor, "Recovery order revoked")
    assert_all_serve(ensemble, paths)
    kill(*ensemble)
    start(*ensemble)
    assert_all_serve(ensemble, paths)
    assert not missing(survivor.data, alone)


def test_it_refuses_under_a_java_server(lab):
    server = lab.server(zk.JAVA, flags=tree.FLAGS).start()
    write([server], "java")
    assert "is running" in recover(server, succeeds=False)
    assert not (server.version_2 / "memberState").exists()


def test_an_unknown_option_removes_nothing(lab):
    server = lab.server(zk.OURS, flags=tree.FLAGS).start()
    kept = server.version_2 / "truncated.20260101T000000.log.1"
    kept.write_bytes(b"the last copy")
    command = [zk.binary(), "set-aside", "remove", server.directory / "zoo.cfg"]
    assert subprocess.run([*command, "--dry-run"], check=False).returncode == 2
    assert kept.exists()
    subprocess.run(command, check=True)
    assert not kept.exists()
