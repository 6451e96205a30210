"""Commands read the configuration that the server reads, and share its startup checks."""

import os
import shutil
import subprocess

import pytest

from harness import members, zk
from harness.operator_commands import REFUSED, run
from harness.prerequisites import unavailable

GOLDEN = zk.REPO / "tests/golden/disk/plain/version-2"
OPTION = "-Dzookeeper.superUser="
ARGFILE = 'SERVER_JVMFLAGS="@$ZOOCFGDIR/jvm.options"\n'


@pytest.mark.parametrize(
    ("java_env", "options", "expected"),
    [
        (ARGFILE, f"# Don't\n{OPTION}a\n# {OPTION}b\n", "a"),
        (ARGFILE, f"\ufeff{OPTION}a\r\n", "a"),
        (f"export JAVA_TOOL_OPTIONS={OPTION}a", "", "a"),
        (f"JAVA_TOOL_OPTIONS={OPTION}a", "", ""),
        (f"declare JVMFLAGS={OPTION}${{ZOOBINDIR##*/}}:${{ZOOCFG##*/}}", "", "bin:zoo.cfg"),
        (f"\ufeffA=a\r\n\r\nJVMFLAGS={OPTION}$A$A\r\n", "", "aa"),
        (f"A=a\rJVMFLAGS={OPTION}$A\r", "", "a"),
    ],
)
def test_java_env_applies(tmp_path, java_env, options, expected):
    for name, text in {"java.env": java_env, "jvm.options": options, "zoo.cfg": ""}.items():
        (tmp_path / name).write_text(text)
    done = run("setting", tmp_path / "zoo.cfg", "superUser")
    assert (done.stdout, done.stderr) == (f"{expected}\n", "")


def test_the_installed_java_env_applies_only_to_the_file_that_it_selects(lab, tmp_path):
    selected, other = (lab.server(zk.OURS).config_file() for _ in range(2))
    (tmp_path / "java.env").write_text(f"ZOOCFG={selected}\nJVMFLAGS=@{tmp_path}/missing\n")
    installed = {"ZOOCFGDIR": str(tmp_path)}
    for command in (["recover"], ["set-aside", "list"], ["restore", GOLDEN, "--config"]):
        assert "Invalid JVM options" in run(*command, selected, code=2, env=installed).stderr
    run("set-aside", "list", other, env=installed)


def test_a_relative_data_directory_must_be_the_servers(lab, monkeypatch, tmp_path):
    server, neighbour = (lab.server(zk.OURS, {"dataDir": "./data"}) for _ in range(2))
    for each in (server, neighbour):
        shutil.copytree(GOLDEN, each.version_2)
    (tmp_path / "data").mkdir()
    commands = [["recover"], ["restore", GOLDEN, "--config"], ["set-aside", "remove"]]
    for directory in (tmp_path, neighbour.directory):
        monkeypatch.chdir(directory)
        before = set(directory.rglob("*"))
        for command, code in zip(commands, (1, REFUSED, 1)):
            assert "Relative data" in run(*command, server.config_file(), code=code).stderr
        assert "Warning: Relative data" in run("check", server.config_file()).stdout
        assert set(directory.rglob("*")) == before
    monkeypatch.chdir(server.directory)
    for command in commands:
        run(*command, server.config_file())


def member(lab, **config):
    """A one-member ensemble whose membership is in the first line of its file."""
    line = {"server.1": f"127.0.0.1:{zk.free_port()}:{zk.free_port()}"}
    config |= {"initLimit": 10, "syncLimit": 5}
    config |= {"reconfigEnabled": "true", "standaloneEnabled": "false"}
    server = lab.server(zk.OURS, config)
    server.config = line | server.config
    (server.data / "myid").write_text("1\n")
    return server


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be"])
def test_files_of_windows_editors_survive_a_rewrite(lab, encoding):
    server = member(lab)
    server.keeps_config = True
    for file in (server.config_file(), server.data / "myid"):
        file.write_text("\ufeff" + file.read_text().replace("\n", " \r\n"), encoding)
    assert "a Java server would misread it" in run("check", server.config_file()).stdout
    server.start()
    zk.wait_for("the rewrite", lambda: b"dynamicConfigFile" in server.config_file().read_bytes())
    server.stop()
    assert "File encoding" not in run("check", server.config_file()).stdout


def test_ambiguous_text_is_named(tmp_path):
    file = tmp_path / "zoo.cfg"
    file.write_text(f"# café\ndataDir\u00a0={tmp_path}\nadmin.enableServer=false\n")
    assert "zoo.cfg:2 has a non-ASCII character" in run("check", file, code=1).stdout
    file.write_text('superUser="a"\n')
    assert "Quotes are part of the value" in run("check", file, code=1).stdout
    file.write_text(f"dataDir={tmp_path}\n", "utf-16-le")
    assert "as UTF-16 does" in run("check", file, code=1).stdout


def test_check_knows_that_reconfiguration_needs_a_writable_directory(lab, tmp_path):
    if os.geteuid() != 0:
        unavailable("root is required")
    file = shutil.copy(member(lab).config_file(), tmp_path)
    read_only = ["unshare", "-m", "sh", "-c", 'mount --bind -o ro "$0" "$0" && exec "$@"', tmp_path]
    for command, code in (("check", 1), ("server", 2)):
        line = [*read_only, zk.binary(), command, file]
        done = subprocess.run(line, capture_output=True, text=True, timeout=60, check=False)
        assert done.returncode == code and "zoo.cfg.bak" in done.stdout
    run("check", file)
    assert os.listdir(tmp_path) == ["zoo.cfg"]


def test_the_log_has_the_address_warnings_of_check(lab):
    server = member(lab)
    server.config["server.2"] = server.config["server.1"].replace("127.0.0.1", "localhost")
    assert "Duplicate member address" in run("check", server.config_file()).stdout
    server.start(wait=False)
    zk.wait_for("the warning", lambda: "Duplicate member address" in server.log.read_text())


def test_join_keeps_a_data_directory_as_text(lab):
    cluster = members.Hosts(lab, [zk.OURS]).start()
    data = f"{cluster.directory(2)}/it's $(echo a) `echo b` \\t"
    try:
        refused = cluster.run(*members.join(2, f"dataDir={data}\n/data"), on=2)
        assert refused.returncode == REFUSED and "control character" in refused.stderr
        for _ in range(2):
            cluster.must(*members.join(2, f"dataDir={data}"), on=2)
        dynamic = run("setting", f"{data}/zoo.cfg", "dynamicConfigFile").stdout
        assert dynamic.startswith(f"{data}/zoo.cfg.dynamic.")
    finally:
        cluster.close(failed=False)
