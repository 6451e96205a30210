"""dataDir and dataLogDir must belong together: at startup, and when a mount covers one of them."""

import contextlib
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from kazoo.client import KazooClient

import wire
from harness import corruption, disks, log_files, tree, zk
from harness.corruption import assert_all_serve, recover
from harness.prerequisites import unavailable
from harness.sessions import sees

pytestmark = corruption.ours_only

MISSING, FOREIGN = "Missing transaction log", "Foreign transaction log"


def put(server, path):
    tree.must(tree.client(server), wire.CREATE, wire.create(path, b"data"))


def logs(server):
    return server.directory / "logs"


def with_log_dir(server):
    server.config |= {"dataLogDir": logs(server), "preAllocSize": 64}
    return server


def stopped(lab, name="own"):
    """A standalone server with /NAME-snapshot in a snapshot, and /NAME-log only in its log."""
    server = with_log_dir(lab.server(zk.OURS))
    put(server.start(), f"/{name}-snapshot")
    server.kill()
    server.start()
    zk.wait_for("a snapshot", lambda: list(server.version_2.glob("snapshot.[1-9]")))
    put(server, f"/{name}-log")
    server.kill()
    return server


def contents(*directories):
    return {file: file.read_bytes() for it in directories for file in it.glob("version-2/*")}


def check(server):
    command = [zk.binary(), "check", *server.flags, server.config_file()]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)


def assert_refused(server, phrase):
    directories = [Path(server.config[key] or server.data) for key in ("dataDir", "dataLogDir")]
    before = contents(*directories)
    checked = check(server)
    assert checked.returncode != 0 and phrase in checked.stdout + checked.stderr
    assert server.start(wait=False).process.wait(20) == 3
    assert phrase in server.tail(1)
    assert contents(*directories) == before


def delete_named_file(server):
    Path(re.search(r"delete (/.*)", server.tail(1))[1]).unlink()


@contextlib.contextmanager
def mounted(source, target):
    if subprocess.run(["mount", "--bind", source, target], check=False).returncode:
        unavailable("cannot mount")
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", target], check=True)


def test_a_standalone_server_starts_only_with_both_its_directories(lab):
    server, other = stopped(lab), stopped(lab, "other")
    outdated = shutil.copytree(logs(server), lab.directory / "outdated")
    server.flags.append("-Dzookeeper.snapshot.trust.empty=true")
    config = dict(server.config)
    for key, value, phrase in (
        ("dataLogDir", lab.directory / "unmounted", MISSING),
        ("dataLogDir", None, MISSING),
        ("dataLogDir", logs(other), FOREIGN),
        ("dataDir", lab.directory / "unmounted", "Missing snapshots"),
        ("dataDir", other.data, FOREIGN),
    ):
        server.config = config | {key: value}
        assert_refused(server, phrase)
    server.config = config
    assert sees(server.start(), "/own-log")
    server.kill()
    server.config["dataLogDir"] = outdated
    assert_refused(server, MISSING)


@pytest.mark.parametrize("remedy", [recover, delete_named_file])
def test_a_snapshot_alone_needs_one_command(lab, remedy):
    server = stopped(lab)
    shutil.rmtree(logs(server))
    assert_refused(server, "ironkeeper recover")
    remedy(server)
    assert sees(server.start(), "/own-snapshot") and not sees(server, "/own-log")


def test_a_clean_stop_under_load_leaves_every_logged_write_in_the_snapshot(lab):
    server, paths = with_log_dir(lab.server(zk.OURS)), []
    for run in range(3):
        client = KazooClient(server.start().address)
        client.start()
        replies = [client.create_async(f"/{run}-{n}") for n in range(500)]
        replies[50].get()
        server.stop()
        client.stop()
        client.close()
        paths += [reply.value for reply in replies if reply.successful()]
        (log,) = logs(server).glob("version-2/log.*")
        logged = log_files.zxid_of(log) + len(log_files.records(log)) - 1
        assert log_files.zxid_of(log_files.files(server, "snapshot")[-1]) == logged
        shutil.rmtree(logs(server))
    assert corruption.paths_on(server.start()) >= set(paths)


@pytest.mark.parametrize("mounted_while", ["running", "stopped", "killed"])
def test_a_late_mount_after_a_clean_stop_loses_nothing(lab, mounted_while):
    server = with_log_dir(lab.server(zk.OURS))
    put(server.start(), "/before")
    server.stop()
    disk = logs(server).rename(lab.directory / "disk")
    put(server.start(), "/unmounted")
    if mounted_while == "killed":
        server.kill()
        with mounted(disk, logs(server)):
            assert_refused(server, "unmount the disk, start and stop the server")
        server.start()
    if mounted_while != "running":
        server.stop()
    with mounted(disk, logs(server)):
        if server.alive:
            server.wait_logged("Data files repaired")
        put(server if server.alive else server.start(), "/mounted")
        server.kill()
        assert corruption.paths_on(server.start()) == {"/before", "/unmounted", "/mounted"}
        server.kill()


def test_a_clean_stop_does_not_permit_the_earlier_logs_of_another_server(lab):
    """They end at the zxid of one of this server's snapshots."""
    server, other = (with_log_dir(lab.server(zk.OURS)) for _ in range(2))
    for each, path in ((other, "/other"), (server, "/first"), (server, "/second")):
        put(each.start(), path)
        each.stop()
    server.config["dataLogDir"] = logs(other)
    assert_refused(server, MISSING)


def test_the_last_run_is_undone_by_deleting_its_log_and_its_snapshot(lab):
    server = with_log_dir(lab.server(zk.OURS))
    for path in ("/kept", "/undone"):
        put(server.start(), path)
        server.stop()
    max(logs(server).glob("version-2/log.*"), key=log_files.zxid_of).unlink()
    log_files.files(server, "snapshot")[-1].unlink()
    assert_refused(server, MISSING)
    delete_named_file(server)
    assert corruption.paths_on(server.start()) == {"/kept"}


def test_a_chopped_log_names_the_snapshot_that_keeps_the_writes(lab):
    server = with_log_dir(lab.server(zk.OURS))
    put(server.start(), "/kept")
    put(server, "/undone")
    server.stop()
    log = logs(server) / "version-2/log.1"
    subprocess.run([zk.binary(), "txnlog", "--chop", "--zxid", "2", log], check=True)
    log.with_name("log.1.chopped2").rename(log)
    warning = f"remain in {log_files.files(server, 'snapshot')[-1]}"
    checked = check(server)
    assert warning in checked.stdout + checked.stderr
    put(server.start(), "/since")
    server.wait_logged(warning)
    server.stop()
    limit = int(re.search("has a zxid above (.*)", server.log.read_text())[1], 16)
    files = [*log_files.files(server, "snapshot"), *log.parent.glob("log.*")]
    corruption.remove([file for file in files if log_files.zxid_of(file) > limit])
    (server.version_2 / "lastLog").unlink()
    assert corruption.paths_on(server.start()) == {"/kept"}


def test_a_deleted_log_in_the_own_directory_is_refused(lab):
    server = stopped(lab)
    corruption.remove(list(logs(server).glob("version-2/log.*")))
    assert_refused(server, MISSING)
    delete_named_file(server)
    assert sees(server.start(), "/own-snapshot")


def test_a_run_does_not_change_a_copy_of_hard_links(lab):
    server, copy = stopped(lab), lab.directory / "copy"
    subprocess.run(["cp", "-al", server.data, copy], check=True)
    before = contents(copy)
    put(server.start(), "/later")
    server.stop()
    assert contents(copy) == before


def test_a_snapshot_in_new_directories_needs_none(lab):
    source, server = stopped(lab), with_log_dir(lab.server(zk.OURS))
    server.version_2.mkdir()
    shutil.copy(max(source.version_2.glob("snapshot.*")), server.version_2)
    assert sees(server.start(), "/own-snapshot")
    server.wait_logged("Starting from a snapshot alone")


def test_logs_alone_need_one_command(lab):
    server = stopped(lab)
    shutil.rmtree(server.version_2)
    assert_refused(server, "No snapshot found, but there are log entries")
    server.flags.append("-Dzookeeper.snapshot.trust.empty=true")
    assert_refused(server, "Missing snapshots")
    delete_named_file(server)
    assert sees(server.start(), "/own-log")


def test_recover_sets_a_foreign_log_aside(lab):
    server, other = stopped(lab), stopped(lab, "other")
    server.config["dataLogDir"] = logs(other)
    assert_refused(server, FOREIGN)
    assert FOREIGN in recover(server)
    assert sees(server.start(), "/own-snapshot") and not sees(server, "/other-log")
    assert list(logs(other).glob("set-aside.*/version-2/log.1"))


def test_a_foreign_log_directory_does_not_pass_for_a_purged_one(lab):
    server, other = with_log_dir(lab.server(zk.OURS)), stopped(lab, "other")
    put(server.start(), "/own")
    server.kill()
    server.start()
    zk.wait_for("a snapshot", lambda: list(server.version_2.glob("snapshot.[1-9]")))
    server.kill()
    (logs(other) / "version-2/log.1").unlink()
    server.config["dataLogDir"] = logs(other)
    assert_refused(server, MISSING)


HANGING_DATA_DIR = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
int open64(const char *path, int flags, int mode) {
    int (*real)(const char *, int, int) = dlsym(RTLD_NEXT, "open64");
    while (strstr(path, "/data/") && access(getenv("HANGS"), F_OK) == 0) usleep(10000);
    return real(path, flags, mode);
}
"""


def test_writes_do_not_wait_for_a_separate_data_dir(lab):
    server = with_log_dir(lab.server(zk.OURS, {"snapCount": 10}))
    disk = disks.Disk(server, disks.build_library(lab.directory / "hangs.so", HANGING_DATA_DIR))
    put(server.start(), "/first")
    record = server.version_2 / "lastLog"
    before = record.read_text()
    disk.hang()
    for n in range(20):
        put(server, f"/{n}")
    assert len(list(logs(server).glob("version-2/log.*"))) > 1 and record.read_text() == before
    disk.resume()
    zk.wait_for("the record", lambda: record.read_text() != before)


@pytest.mark.parametrize("has_log_dir", [False, True])
def test_an_earlier_copy_of_data_dir_is_repaired(lab, has_log_dir):
    server = lab.server(zk.OURS, {"snapCount": 10, "preAllocSize": 64})
    put((with_log_dir(server) if has_log_dir else server).start(), "/first")
    disk = shutil.copytree(server.data, lab.directory / "disk")
    # One snapshot and a second log, and too few transactions for another snapshot.
    client = tree.client(server)
    log_dir = Path(server.config.get("dataLogDir", server.data))
    while len(list(log_dir.glob("version-2/log.*"))) < 2:
        tree.must(client, wire.CREATE, wire.create("/n", b"", flags=2))
    tree.must(client, wire.CREATE, wire.create("/last", b""))
    zk.wait_for("a snapshot", lambda: list(server.version_2.glob("snapshot.[1-9a-f]")))
    with mounted(disk, server.data):
        server.wait_logged("Data files repaired")
        server.kill()
        assert sees(server.start(), "/last")
        server.kill()


def test_logs_can_be_moved(lab):
    server = stopped(lab)
    for target in (lab.directory / "new", server.data, logs(server)):
        (target / "version-2").mkdir(parents=True, exist_ok=True)
        for file in list(server.config["dataLogDir"].glob("version-2/log.*")):
            file.rename(target / "version-2" / file.name)
        server.config["dataLogDir"] = target
        assert sees(server.start(), "/own-log")
        server.kill()


def test_java_continues_and_purges_the_log(lab):
    server = stopped(lab)
    ours = list(logs(server).glob("version-2/log.*"))
    put(server.become(zk.JAVA).start(), "/java")
    server.kill()
    corruption.remove(ours)
    assert sees(server.become(zk.OURS).start(), "/java") and sees(server, "/own-log")


def test_a_member_with_a_foreign_log_resyncs(lab):
    """The foreign log is longer, so it would win the election."""
    own, other = (lab.ensemble([zk.OURS] * 3) for _ in range(2))
    for ensemble, paths in ((own, ["/own"]), (other, ["/a", "/b", "/c"])):
        for server in ensemble:
            with_log_dir(server)
        ensemble.start_led_by_last()
        for path in paths:
            put(ensemble[3], path)
        ensemble.stop()
    own[3].config["dataLogDir"] = logs(other[3])
    checked = check(own[3])
    assert FOREIGN in checked.stdout + checked.stderr
    assert_all_serve(own.start(), ["/own"])
    own[3].wait_logged(FOREIGN)
    own[3].stop()
    assert check(own[3]).returncode == 0


@pytest.mark.parametrize("then", ["idle", "write", "stop"])
@pytest.mark.parametrize("key", ["dataDir", "dataLogDir"])
def test_files_that_a_mount_brings_in_are_not_superseded(lab, key, then):
    """Nothing warns the server at startup: the data has no record, as if it came from Java."""
    server = stopped(lab)
    corruption.remove(list(server.directory.rglob("lastLog*")))
    if key == "dataDir":
        shutil.copytree(logs(server), server.data, dirs_exist_ok=True)
        server.config["dataLogDir"] = None
    mount_point = Path(server.config[key])
    disk = mount_point.rename(lab.directory / "disk")
    before = contents(disk)
    client = tree.client(server.start())
    with mounted(disk, mount_point):
        if then == "write":
            with pytest.raises((OSError, EOFError, AssertionError)):
                tree.must(client, wire.CREATE, wire.create("/late", b""))
        elif then == "stop":
            server.process.terminate()
        assert server.process.wait(20) == 10
        assert "Data directory replaced" in server.tail()
        assert contents(disk) == before
        if key == "dataLogDir":
            # The client's session has begun another history.
            assert_refused(server, FOREIGN)
            delete_named_file(server)
        assert sees(server.start(), "/own-log")
        server.kill()


@pytest.mark.parametrize("fault", ["mv data gone", "mv logs gone", "rm logs/version-2/log.*"])
def test_a_repair_of_either_directory_permits_the_next_start(lab, fault):
    server = with_log_dir(lab.server(zk.OURS)).start()
    put(server, "/kept")
    subprocess.run(["sh", "-ec", fault], cwd=server.directory, check=True)
    server.wait_logged("Data files repaired")
    server.kill()
    assert sees(server.start(), "/kept")


@pytest.mark.parametrize("is_copy", [False, True], ids=["empty", "copy"])
def test_a_mount_without_other_data_is_repaired(lab, is_copy):
    server, disk = with_log_dir(lab.server(zk.OURS)).start(), lab.directory / "disk"
    put(server, "/first")
    disk.mkdir()
    if is_copy:
        shutil.copytree(logs(server), disk, dirs_exist_ok=True)
    put(server, "/second")
    with mounted(disk, logs(server)):
        server.wait_logged("Data files repaired")
        server.kill()
        assert sees(server.start(), "/second")
        server.kill()


def test_an_election_does_not_change_a_backup_of_hard_links(lab):
    """With a later epoch than its log has, the restored copy could win an election."""
    ensemble = lab.ensemble([zk.OURS] * 3).start()
    leader = ensemble.leader()
    follower = next(server for server in ensemble if server is not leader)
    original, copy = follower.version_2 / "currentEpoch", lab.directory / "currentEpoch"
    copy.hardlink_to(original)
    epoch = copy.read_text()
    leader.kill()
    zk.wait_for("the next epoch", lambda: original.read_text() != epoch)
    assert copy.read_text() == epoch
