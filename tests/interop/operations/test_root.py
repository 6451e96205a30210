"""Commands and scripts that root runs on the files of the server's user."""

import os
import shutil
import subprocess

import pytest

from harness import zk
from harness.operator_commands import REFUSED, Cluster, run
from harness.prerequisites import unavailable

USER, OTHER = 54321, 54322
GOLDEN = zk.REPO / "tests/golden/disk/plain/version-2"


@pytest.fixture(params=[0o755, 0o700], ids=["reachable", "below a private directory"])
def server(lab, request):
    """A stopped server whose data belongs to USER."""
    if os.geteuid() != 0:
        unavailable("root is required")
    lab.directory.chmod(request.param)
    server = lab.server(zk.OURS)
    shutil.copytree(GOLDEN, server.version_2)
    give(server.data)
    return server


@pytest.fixture
def outside(lab):
    """A directory of root that looks like data, and must not change."""
    directory = lab.directory / "outside"
    (directory / "set-aside.20260101T000000").mkdir(parents=True)
    for name in ["file", "myid", *(f"snapshot.{n}" for n in range(5))]:
        shutil.copy(GOLDEN / "snapshot.0", directory / name)

    def state():
        return {it: it.stat().st_ctime_ns for it in [directory, *directory.rglob("*")]}

    before = state()
    yield directory
    assert state() == before


def give(path, uid=USER):
    subprocess.run(["chown", "-hR", f"{uid}:{uid}", path], check=True)


def plant(link, target):
    link.symlink_to(target)
    give(link)


def owners(directory):
    return {path.lstat().st_uid for path in directory.rglob("*")}


def script(server, name, *arguments):
    variables = {"ZOOCFGDIR": server.config_file().parent, "IRONKEEPER": zk.binary()}
    variables |= {"ZOO_LOG_DIR": server.directory}
    options = {"env": os.environ | variables, "capture_output": True, "text": True, "timeout": 60}
    return subprocess.run([zk.REPO / "bin" / name, *arguments], check=False, **options)


def restore(server, code=0):
    return run("restore", GOLDEN, "--config", server.config_file(), code=code)


def test_new_files_belong_to_the_owner(server):
    run("txnlog", "-c", "-z", "1", server.version_2 / "log.1")
    run("recover", server.config_file())
    os.chown(server.version_2, 0, 0)
    # Root gives away only a directory that everyone can read.
    server.version_2.chmod(0o750)
    assert "with chown" in restore(server, code=1).stderr
    os.chown(server.version_2, USER, USER)
    restore(server)
    os.chown(server.version_2, 0, 0)
    server.version_2.chmod(0o755)
    restore(server)
    assert owners(server.data) == {USER}
    removed = run("set-aside", "remove", server.config_file()).stdout
    assert f"Removed {server.data}/set-aside." in removed
    assert script(server, "zkServer-initialize.sh", "--force", "--myid=3").returncode == 0
    assert (server.data / "myid").read_text() == "3\n"
    assert owners(server.data) == {USER} and not list(server.version_2.iterdir())


def test_links_to_files_are_not_followed(server, outside):
    for name in ("version-2/.writable", "version-2/log.1.chopped1", "epochFloor.tmp", "initialize"):
        plant(server.data / name, outside / "file")
    chop = run("txnlog", "-c", "-z", "1", server.version_2 / "log.1", code=1)
    assert "Permission denied" in chop.stderr
    run("recover", server.config_file(), code=None)
    restore(server, code=None)
    assert script(server, "zkServer-initialize.sh", "--force").returncode == 0
    plant(server.data / "zookeeper_server.pid", outside / "file")
    try:
        assert "STARTED" in script(server, "zkServer.sh", "start").stdout
    finally:
        script(server, "zkServer.sh", "stop")


def test_links_to_directories_are_not_followed(server, outside):
    shutil.rmtree(server.version_2)
    for name in ("version-2", "bin", "inner"):
        plant(server.data / name, outside)
    script(server, "zkCleanup.sh", "-n", "3")
    assert restore(server, code=None).returncode != 0
    run("install", server.data, code=1)
    server.config["dataDir"] = server.data / "inner"
    assert script(server, "zkServer-initialize.sh", "--force").returncode == 1


def test_a_backup_is_written_as_the_owner(lab, server, outside):
    cluster = Cluster(lab, [zk.OURS]).start()
    cluster.run("backup", server.data / "backup")
    assert owners(server.data) == {USER}
    plant(server.data / "link", outside)
    cluster.run("backup", server.data / "link", code=1)


def test_the_files_of_a_root_server_are_purged_in_another_users_directory(server):
    give(server.version_2, 0)
    for zxid in range(0xF000, 0xF003):
        shutil.copy(GOLDEN / "snapshot.0", server.version_2 / f"snapshot.{zxid:x}")
    assert f"\t{server.version_2}/snapshot.0\n" in script(server, "zkCleanup.sh", "-n", "3").stdout
    assert len(list(server.version_2.glob("snapshot.*"))) == 3


def test_the_configuration_cannot_point_root_elsewhere(server, outside):
    give(server.config_file())
    server.config["dataDir"] = outside / "new"
    assert "Not a data directory" in restore(server, REFUSED).stderr
    assert "Not a data directory" in script(server, "zkServer-initialize.sh").stderr
    logs = server.directory / "logs"
    logs.mkdir()
    give(logs, OTHER)
    server.config |= {"dataDir": server.data, "dataLogDir": logs}
    assert f"dataLogDir to UID {OTHER}" in restore(server, REFUSED).stderr


def test_another_users_java_env_does_not_see_the_password(server, monkeypatch):
    monkeypatch.setenv("IRONKEEPER_PASSWORD", "secret")
    file = server.directory / "java.env"
    file.write_text('JVMFLAGS="-Dseen=${IRONKEEPER_PASSWORD:-nothing}"\n')
    give(file)
    assert "-Dseen=nothing" in script(server, "zkServer.sh", "print-cmd").stdout


def test_java_env_runs_with_the_privileges_of_its_writers(server):
    file = server.directory / "java.env"
    file.write_text('JVMFLAGS="-Dzookeeper.superUser=$UID:$(id -g)"\n')
    for owner, mode, expected in [
        ((0, 0), 0o664, "0:0"),
        ((0, OTHER), 0o640, "0:0"),
        ((0, OTHER), 0o664, f"65534:{OTHER}"),
        ((0, 0), 0o666, "65534:65534"),
        ((USER, OTHER), 0o600, f"{USER}:{OTHER}"),
        ((USER, 0), 0o644, f"{USER}:65534"),
    ]:
        os.chown(file, *owner)
        file.chmod(mode)
        assert run("setting", server.config_file(), "superUser").stdout == f"{expected}\n"
        assert f'={expected}"' in script(server, "zkServer.sh", "print-cmd").stdout
    file.write_text("export IRONKEEPER=/bin/false\n")
    assert "IronKeeper" in script(server, "zkServer.sh", "version").stdout
    file.chmod(0)
    assert "cannot source java.env" in run("recover", server.config_file(), code=2).stderr


def test_a_link_between_two_paths_of_root_is_not_followed(server, outside):
    plant(server.data / "inner", outside)
    (server.directory / "alias").symlink_to(server.data / "inner")
    server.config["dataDir"] = server.directory / "alias"
    done = script(server, "zkServer-initialize.sh", "--force")
    assert done.returncode == 1 and "Permission denied" in done.stderr


@pytest.mark.parametrize("server", [0o755], indirect=True)
@pytest.mark.parametrize(("first", "second"), [(0, 0), (0, USER), (USER, USER)])
def test_zookeeper_env_can_select_the_directory_of_java_env(server, first, second):
    selected = server.directory / "sélection"
    selected.mkdir()
    shutil.copy(server.config_file(), selected / "other.cfg")
    (selected / "java.env").write_text("JVMFLAGS=-Duid=$UID\n")
    (server.directory / "zookeeper-env.sh").write_text(f"ZOOCFGDIR={selected}\n")
    give(server.directory / "zookeeper-env.sh", first)
    give(selected, second)
    done = script(server, "zkServer.sh", "print-cmd", "other.cfg")
    assert f"-Duid={second}" in done.stdout and f"{selected}/other.cfg" in done.stderr


def test_java_env_of_another_user_gets_no_open_files_of_root(server):
    file, secret = server.directory / "java.env", server.directory / "password"
    secret.touch(0o600)
    secret.write_text("secret")
    file.write_text('JVMFLAGS="-Dseen=$POD:$(cat <&9):"\n')
    give(file)
    variables = {"ZOOCFGDIR": server.directory, "POD": "a"}
    code = 'exec 9< "$1"; . "$0"; echo "$JVMFLAGS $(cat <&9)"'
    line = ["bash", "-c", code, zk.REPO / "bin/zkEnv.sh", secret]
    output = subprocess.check_output(line, env=os.environ | variables, text=True, timeout=60)
    assert output == "-Dseen=a:: secret\n"


def test_another_users_java_env_gets_the_arguments(server):
    file = server.directory / "java.env"
    file.write_text('set -eu\nJVMFLAGS="-Dverb=$1 -Dscript=${0##*/} -Dbin=$ZOOBIN"\n')
    give(file)
    done = script(server, "zkServer.sh", "print-cmd")
    assert f"-Dverb=print-cmd -Dscript=zkServer.sh -Dbin={zk.REPO}/bin" in done.stdout, done


@pytest.mark.parametrize("server", [0o755], indirect=True)
def test_another_user_cannot_stop_the_server(server):
    scripts = shutil.copytree(zk.REPO / "bin", server.directory / "bin")
    pid_file = server.data / "zookeeper_server.pid"
    stop = ["setpriv", f"--reuid={OTHER}", f"--regid={OTHER}", "--clear-groups"]
    stop += ["env", f"ZOOPIDFILE={pid_file}", scripts / "zkServer.sh", "stop"]
    try:
        assert "STARTED" in script(server, "zkServer.sh", "start").stdout
        for mode, reason in [(0o777, "belongs to another user"), (0o700, "cannot read")]:
            server.data.chmod(mode)
            done = subprocess.run(stop, capture_output=True, text=True, check=False)
            assert (done.returncode, pid_file.exists()) == (1, True), done
            assert "FAILED TO STOP" in done.stdout and reason in done.stderr
    finally:
        assert "STOPPED" in script(server, "zkServer.sh", "stop").stdout


@pytest.mark.parametrize("server", [0o755], indirect=True)
def test_a_start_does_not_run_java_env_as_root(server):
    file = server.directory / "java.env"
    file.write_text("umask 077\nexport OTHER=1\nJVMFLAGS=-Dzookeeper.snapCount=$UID\n")
    give(file)
    try:
        for action in ("start", "restart"):
            done = script(server, "zkServer.sh", action)
            assert f"UID {USER} can change: OTHER." in done.stderr
            pid_file = server.data / "zookeeper_server.pid"
            with open(f"/proc/{pid_file.read_text()}/environ") as variables:
                assert f"JVMFLAGS=-Dzookeeper.snapCount={USER}\0" in variables.read()
            assert pid_file.stat().st_mode & 0o077 == 0
    finally:
        script(server, "zkServer.sh", "stop")


@pytest.mark.parametrize("server", [0o755], indirect=True)
@pytest.mark.parametrize("launcher", [(), ("setpriv", "--bounding-set=-setuid,-setgid")])
def test_a_start_applies_the_limits_of_java_env(server, launcher):
    file, program = server.directory / "java.env", server.directory / "program"
    file.write_text("ulimit -n 777 # files\nulimit -S -n 555 -c 0\n")
    give(file)
    program.write_text("#!/bin/bash\necho $(ulimit -Sn) $(ulimit -Hn)\n")
    program.chmod(0o755)
    variables = {"ZOOCFGDIR": server.config_file().parent, "IRONKEEPER": program}
    variables |= {"ZOO_LOG_DIR": server.directory, "ZOOPIDFILE": server.directory / "pid"}

    def limits(action):
        words = [*launcher, zk.REPO / "bin/zkServer.sh", action]
        return subprocess.check_output(words, env=os.environ | variables, text=True, timeout=60)

    assert limits("start-foreground") == "555 777\n"
    assert limits("version") != "555 777\n"


def test_check_uses_the_java_env_next_to_the_file(lab):
    home, server = lab.directory / "home", lab.server(zk.OURS)
    run("install", home)

    def check(file):
        words = [home / "bin/zkServer.sh", "check", file]
        return subprocess.run(words, capture_output=True, text=True, timeout=60, check=False).stdout

    unsupported = "JVMFLAGS=-Djava.security.manager\n"
    (home / "conf/java.env").write_text(unsupported)
    assert "The server would start" in check(server.config_file())
    # The installed file may be outside the configuration directory.
    (home / "conf/java.env").write_text(f"{unsupported}ZOOCFG={server.config_file()}\n")
    assert "Unsupported security setting" in check(server.config_file())
    (home / "conf/java.env").unlink()
    (server.directory / "java.env").write_text(unsupported)
    assert "Unsupported security setting" in check(server.config_file())


@pytest.fixture
def installed(lab):
    """Runs the zkServer.sh of an installation whose data and logs belong to USER. As in the guide,
    zoo.cfg is not in the directory of java.env."""
    if os.geteuid() != 0:
        unavailable("root is required")
    lab.directory.chmod(0o755)
    home = lab.directory / "home"
    run("install", home)
    shutil.copytree(GOLDEN, home / "data/version-2")
    (home / "logs").mkdir()
    config = home / "data/zoo.cfg"
    config.write_text(
        f"dataDir={home}/data\nclientPort={zk.free_port()}\nclientPortAddress=127.0.0.1\n"
        "admin.enableServer=false\n"
    )
    (home / "conf/zookeeper-env.sh").write_text(f"ZOOCFG={config}\n")
    give(home / "data")
    give(home / "logs")

    def zk_server(word, uid=0):
        words = [*as_user(uid), home / "bin/zkServer.sh", word]
        environment = {"PATH": os.environ["PATH"], "USER": str(uid)}
        options = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        return subprocess.run(words, env=environment, cwd="/", timeout=60, check=False, **options)

    yield home, zk_server
    zk_server("stop")


def as_user(uid):
    return ["setpriv", f"--reuid={uid}", f"--regid={uid}", "--clear-groups"]


SAME_PORTS = """. <(grep clientPort= data/zoo.cfg); echo 1 > data/myid
printf '%s\\n' initLimit=5 syncLimit=2 standaloneEnabled=false \\
  server.1=127.0.0.1:QUORUM_PORT:$clientPort >> data/zoo.cfg"""
# Root's changes to the installation, by a part of the error.
OBSTACLES = {
    "conf/java.env: Permission denied": "install -m 600 /dev/null conf/java.env",
    "Port configured twice": SAME_PORTS,
}


@pytest.mark.parametrize("error", OBSTACLES)
def test_roots_check_fails_where_the_users_start_fails(installed, error):
    home, zk_server = installed
    change = OBSTACLES[error].replace("QUORUM_PORT", str(zk.free_port()))
    subprocess.run(["bash", "-ec", change], cwd=home, check=True)
    checked = zk_server("check")
    assert checked.returncode == 1 and error in checked.stdout, checked.stdout
    zk_server("start", USER)
    zk.wait_for("the start to fail", lambda: not processes_in(home))


def processes_in(home):
    found = subprocess.run(["pgrep", "-f", f"^{home}/bin/"], capture_output=True, check=False)
    return found.stdout.split()


def test_check_knows_which_files_the_running_servers_restart_needs(installed):
    home, zk_server = installed
    zk_server("start", USER)
    zk.wait_for("the server", lambda: zk_server("status").returncode == 0)
    assert zk_server("check").returncode == 0
    give(home / "logs", 0)
    os.chown(home / "logs", USER, USER)
    assert ".out: Permission denied" in zk_server("check").stdout.split("Error: ")[1]
    assert zk_server("restart", USER).returncode == 1

    give(home / "logs", 0)
    with subprocess.Popen([*as_user(USER), home / "bin/zkServer.sh", "start-foreground"]) as server:
        try:
            zk.wait_for("the server", lambda: zk_server("status").returncode == 0)
            checked = zk_server("check")
        finally:
            server.terminate()
    assert checked.returncode == 0 and "Warning: Cannot write to log dir" in checked.stdout


def test_check_fails_for_a_pid_file_only_if_the_server_is_known_to_write_it(installed):
    home, zk_server = installed
    pid_file = home / "data/zookeeper_server.pid"
    pid_file.write_text("1")
    checked = zk_server("check")
    assert checked.returncode == 0 and "Warning: Cannot write PID file" in checked.stdout
    pid_file.unlink()
    zk_server("start", USER)
    zk.wait_for("the server", lambda: zk_server("status").returncode == 0)
    os.chown(pid_file, 0, 0)
    checked = zk_server("check")
    assert checked.returncode == 1 and "Error: Cannot write PID file" in checked.stdout


def test_install_does_not_advise_root_to_start_a_server_by_hand(lab):
    if os.geteuid() != 0:
        unavailable("root is required")
    directory = lab.directory / "new"
    advice = subprocess.check_output([zk.binary(), "install", directory], text=True)
    assert "zkServer.sh start" not in advice and f"{directory}/docs/guide/set-up.md" in advice
