"""Everyday tasks: comparing replicas, moving the log, and filtering the journal."""

import os
import re
import subprocess

import pytest

from harness import manual, zk
from harness.operator_commands import FAILED, INVALID, UNHEALTHY, Cluster, run

pytestmark = pytest.mark.usefixtures("only_ours")
MOVE_LOG = "## Move the log to its own disk"


def test_member_list_shows_digests_and_sizes_below_the_table(lab):
    cluster = Cluster(lab)
    cluster[1].flags.append("-Dzookeeper.digest.enabled=false")
    cluster.start().run("put", "/a", "x" * 50_000)
    members = cluster.json("member", "list")["members"]
    assert [it["digest_matches"] for it in members] == [None, True, True]
    assert all(50_000 < it["data_bytes"] < 50_500 for it in members)
    cluster[2].stop()
    lines = cluster.run("member", "list", code=UNHEALTHY).stdout.splitlines()
    assert "Digest: matches on server 3; unknown on servers 1, 2" in lines
    assert "Data size: 50 kB on servers 1, 3; unknown on server 2" in lines
    assert lines[2].split()[6:] == ["unreachable"]
    assert lines[-1] == "Quorum: 2 of 3 voters are serving. Failures tolerated: 0"


def test_shared_options_may_precede_the_command(lab):
    cluster = Cluster(lab, [zk.OURS]).start()
    address = cluster[1].address
    assert run("--server", address, "ls", "/").stdout == cluster.run("ls", "/").stdout
    assert '"sessions"' in run("--json", *cluster.options(), "session", "list").stdout
    run(f"--server={address}", "--user", "get", "ls", "/", env={"IRONKEEPER_PASSWORD": "x"})
    assert "Znode commands" in run("--server", address, "--help").stdout
    for arguments, error in [
        (["--server"], "usage:"),
        (["--server", address, "dance"], "unknown command 'dance'"),
        (["--server", address, "version"], "unknown option '--server'"),
        (["--config", cluster[1].config_file(), "server"], "after 'server'"),
    ]:
        assert error in run(*arguments, code=INVALID).stderr


@pytest.mark.parametrize("stream", ["/proc/$$/fd/1", "/dev/null"])
def test_only_the_journal_gets_priorities_and_none_for_info(lab, stream):
    server = lab.server(zk.OURS, {"maxClientCnxnz": 1})
    server.launcher = ["sh", "-c", f'JOURNAL_STREAM=$(stat -Lc %d:%i {stream}) exec "$@"', "-"]
    server.start().stop()
    found = re.findall(r"^(<.>)?\d.*? - (INFO|WARN) ", server.log.read_text(), re.MULTILINE)
    prefixes = ("", "") if stream == "/dev/null" else ("", "<4>")
    assert set(found) == set(zip(prefixes, ("INFO", "WARN")))


def move_log(server, target):
    """Runs the manual's commands with this server's paths and user. The caller starts it."""

    def execute(text, _hosts, check):
        config = server.config_file()
        for old, new in {
            "systemctl": "true",
            "-o zookeeper -g zookeeper": f"-o {os.getuid()}",
            "/var/lib/zookeeper/zoo.cfg": config,
            "/var/lib/zookeeper": server.data,
            "/srv/zookeeper-log": target,
            # The tests share their file system.
            "sync -f": "sync",
            "zkServer.sh check": f"{zk.binary()} check {config}",
        }.items():
            text = text.replace(old, str(new))
        done = subprocess.run(["bash", "-ec", text], stdout=subprocess.PIPE, text=True, check=check)
        return [done.stdout]

    manual.run_page("conf/docs/reference/data-files.md", execute, wanted=lambda it: it == MOVE_LOG)
    server.config["dataLogDir"] = target


@pytest.mark.parametrize("count", [1, 2])
def test_moving_the_log_and_a_move_to_the_wrong_directory(lab, count):
    cluster = Cluster(lab, [zk.OURS] * count).start()
    cluster.run("put", "/a", "kept")
    server, target = cluster[1], lab.directory / "log-disk"
    server.stop()
    move_log(server, target)

    logs = target / "version-2"
    misplaced = [file.rename(target / file.name) for file in list(logs.iterdir())]
    logs.rmdir()
    report = run("check", server.config_file(), code=FAILED).stdout
    assert f"move log.* and lastLog.copy to {logs}" in report
    assert "recover" not in report and "corrupt" not in report
    logs.mkdir()
    for file in misplaced:
        file.rename(logs / file.name)

    server.start()
    assert cluster.run("get", "/a").stdout == "kept"
    assert not list(server.data.glob("set-aside*"))


def test_recover_loses_no_log_that_was_moved_to_the_wrong_directory(lab):
    cluster = Cluster(lab, [zk.OURS] * 2).start()
    cluster.run("put", "/a", "kept")
    cluster.kill()
    server, remedy = cluster[1], "move log.* and lastLog.copy"
    target = server.config["dataLogDir"] = lab.directory / "log-disk"
    target.mkdir()
    files = [*server.version_2.glob("log.*"), server.version_2 / "lastLog.copy"]
    misplaced = [file.rename(target / file.name) for file in files]
    assert remedy in run("recover", server.config_file(), code=FAILED).stderr
    server.start(wait=False).wait_logged(remedy)
    server.stop()
    assert remedy in run("recover", server.config_file(), code=FAILED).stderr

    for file in misplaced:
        file.rename(target / "version-2" / file.name)
    run("recover", server.config_file())
    server.start()
    assert run("get", "/a", "--server", server.address).stdout == "kept"
