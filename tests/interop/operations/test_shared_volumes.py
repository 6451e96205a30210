"""`restore`, `backup` and `purge` leave files that the server can use, or fail: on a volume that it
reaches through a group, for root without CAP_SETUID, and with a java.env of another user."""

import os
import shutil
import subprocess

import pytest

from harness import zk
from harness.operator_commands import FAILED, REFUSED, Cluster
from harness.prerequisites import unavailable

USER, OTHER, GROUP = 54321, 54322, 54323
GOLDEN = zk.REPO / "tests/golden/disk/plain/version-2"
NO_SETUID = ["setpriv", "--bounding-set=-setuid,-setgid"]
NO_CHOWN = ["setpriv", "--bounding-set=-setuid,-setgid,-chown"]


def as_user(uid, group=GROUP):
    return ["setpriv", f"--reuid={uid}", f"--regid={uid}", f"--groups={group}", "--pdeathsig=keep"]


@pytest.fixture
def home(lab, only_ours):
    """An installation and a source for restores, which every user can read."""
    if os.geteuid() != 0:
        unavailable("root is required")
    lab.directory.chmod(0o755)
    subprocess.run([zk.binary(), "install", lab.directory / "home"], check=True)
    shutil.copytree(GOLDEN, lab.directory / "home/source")
    subprocess.run(["chmod", "-R", "a+rX", lab.directory / "home"], check=True)
    return lab.directory / "home"


@pytest.fixture
def server(lab, home):
    server = lab.server(zk.OURS)
    server.program, server.launcher = home / "bin/ironkeeper", as_user(USER)
    return server


def give(path, uid=USER):
    subprocess.run(["chown", "-hR", f"{uid}:{uid}", path], check=True)


def run(launcher, program, *arguments, code=0):
    words = [*launcher, program, *map(str, arguments)]
    done = subprocess.run(words, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout + done.stderr


def restore(launcher, server, code=0):
    source, config = server.program.parents[1] / "source", server.config_file()
    return run(launcher, server.program, "restore", source, "--config", config, code=code)


def assert_restored(server):
    assert int(server.start().mntr()["znode_count"]) > 100
    server.stop()


def owners(directory):
    return {path.lstat().st_uid for path in directory.rglob("*")}


@pytest.mark.parametrize(
    ("launcher", "owner", "group", "mode"),
    [
        ([], 0, GROUP, 0o770),
        ([], 0, GROUP, 0o2770),
        ([], 0, 0, 0o777),
        ([], OTHER, GROUP, 0o770),
        ([], OTHER, 0, 0o770),
        (NO_CHOWN, 0, GROUP, 0o2770),
        (as_user(OTHER), 0, GROUP, 0o770),
    ],
    ids=["group", "setgid", "everybody", "other owner", "root's group", "no chown", "a member"],
)
def test_a_server_that_does_not_own_its_volume(server, launcher, owner, group, mode):
    os.chown(server.data, owner, group)
    server.data.chmod(mode)
    server.launcher = as_user(USER, group)
    restore(launcher, server)
    assert_restored(server)


def test_a_version_2_of_root_is_given_to_the_group(server):
    server.version_2.mkdir(0o755)
    os.chown(server.data, 0, GROUP)
    server.data.chmod(0o770)
    restore([], server)
    assert_restored(server)


def test_a_private_directory_is_not_shared(server):
    give(server.data)
    restore([], server)
    assert not [path for path in server.data.rglob("*") if path.stat().st_mode & 0o022]


@pytest.mark.parametrize(("owner", "mode", "whom"), [(USER, 0o755, "UID"), (0, 0o770, "GID")])
def test_a_restore_fails_if_it_cannot_hand_over_the_files(server, owner, mode, whom):
    os.chown(server.data, owner, GROUP)
    server.data.chmod(mode)
    assert f"cannot give new files to {whom}" in restore(NO_CHOWN, server, FAILED)
    assert not list(server.data.iterdir())


def test_root_without_setuid(lab, server):
    give(server.data)
    for _ in range(2):
        restore(NO_SETUID, server)
        assert owners(server.data) == {USER}
        assert_restored(server)
    assert "Removed" in run(NO_SETUID, server.program, "set-aside", "remove", server.config_file())

    # The server may have begun a snapshot after it closed the restored sessions.
    restored, *later = sorted(server.version_2.glob("snapshot.*"))
    for file in later:
        file.unlink()
    for zxid in range(4):
        shutil.copy(restored, server.version_2 / f"snapshot.{zxid}")
    run(NO_SETUID, server.program, "purge", server.data, "-n", 3)
    assert len(list(server.version_2.glob("snapshot.*"))) == 3

    cluster = Cluster(lab, [zk.OURS]).start()
    for launcher, name, owner in [(NO_SETUID, "given", USER), (NO_CHOWN, "kept", 0)]:
        for _ in range(2):
            run(launcher, server.program, "backup", server.data / name, *cluster.options())
        assert owners(server.data / name) == {owner}


def test_root_without_setuid_follows_no_link(lab, server):
    outside = lab.directory / "outside"
    outside.mkdir()
    for zxid in range(5):
        shutil.copy(GOLDEN / "snapshot.0", outside / f"snapshot.{zxid}")
    before = {path: path.stat().st_ctime_ns for path in [outside, *outside.iterdir()]}

    def link(name, target=outside):
        (server.data / name).symlink_to(target)
        give(server.data)

    link("version-2")
    assert "has a link" in restore(NO_SETUID, server, FAILED)
    assert "has a link" in run(NO_SETUID, server.program, "purge", server.data, "-n", 3, code=1)
    server.version_2.unlink()
    server.version_2.mkdir()
    for name in ("version-2/.writable", "version-2/memberState.tmp", "epochFloor.tmp"):
        link(name, outside / "snapshot.0")
    restore(NO_SETUID, server)

    options = Cluster(lab, [zk.OURS]).start().options()
    link("linked")
    run(NO_SETUID, server.program, "backup", server.data / "backup", *options)
    (generation,) = (path for path in (server.data / "backup").iterdir() if path.is_dir())
    shutil.rmtree(generation)
    link(generation.with_name(generation.name[:-1] + "2"))
    for name in ("linked", "linked/new", "backup"):
        words = ("backup", server.data / name, *options)
        assert "has a link" in run(NO_SETUID, server.program, *words, code=FAILED)
    assert {path: path.stat().st_ctime_ns for path in [outside, *outside.iterdir()]} == before


@pytest.fixture
def selected(lab, home, server):
    """java.env selects the configuration of `server`. That next to it has another dataDir."""
    (home / "conf/java.env").write_text(f"export ZOOCFG='{server.config_file()}' # comment\n")
    (home / "conf/zoo.cfg").write_text(f"dataDir={server.data}/unused\nclientPort=1\n")
    give(server.data)
    yield server.program, "restore", home / "source"
    assert not (server.data / "unused").exists()


def test_the_java_env_of_the_installations_owner_is_sourced(home, server, selected):
    give(home, OTHER)
    assert "Cannot tell" in run([], *selected, "--config", home / "conf/zoo.cfg", code=REFUSED)
    run(as_user(USER), *selected)
    assert_restored(server)


@pytest.mark.parametrize(("owner", "mode"), [(OTHER, 0o644), (0, 0o600)])
def test_a_restore_does_not_guess_without_java_env(home, server, selected, owner, mode):
    give(home / "conf/java.env", owner)
    (home / "conf/java.env").chmod(mode)
    assert "Cannot tell which configuration" in run(as_user(USER), *selected, code=REFUSED)
    restore(as_user(USER), server)
    assert_restored(server)


def test_root_without_setuid_reads_only_the_assignments_of_java_env(home, server, selected):
    file, mark = home / "conf/java.env", home / "executed"
    plain = file.read_text() + 'PATH=/nowhere\nJVMFLAGS=-Da=b\nJVMFLAGS="$JVMFLAGS -Dc=d"\n'
    give(file)
    for line in (
        f"touch {mark}",
        f"JVMFLAGS=$(touch {mark})",
        f'JVMFLAGS="`touch {mark}`"',
        f"JVMFLAGS=a touch {mark}",
        f"JVMFLAGS='a';touch {mark}",
        'JVMFLAGS="$HOME"',
    ):
        file.write_text(f"{plain}{line}\n")
        assert "Cannot tell which configuration" in run(NO_SETUID, *selected, code=REFUSED), line
    file.write_text(f"{plain}RANDOM='a[$(touch {mark})]'\n")
    assert '"-Da=b -Dc=d"' in run(NO_SETUID, home / "bin/zkServer.sh", "print-cmd")
    run(NO_SETUID, *selected)
    run(NO_SETUID, home / "bin/zkCleanup.sh", "-n", 3)
    assert_restored(server)
    assert not mark.exists()
