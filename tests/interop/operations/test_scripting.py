"""What scripts and other tools rely on: raw data, input files, exit codes and health checks."""

import json
import re
import subprocess
from http.client import HTTPConnection

import pytest
from kazoo.client import KazooClient
from kazoo.security import make_acl

from harness import zk
from harness.operator_commands import NOT_AUTHORIZED, REFUSED, Cluster, run
from harness.prerequisites import unavailable

pytestmark = pytest.mark.usefixtures("only_ours")
SUPER_DIGEST = "DigestAuthenticationProvider.superDigest"


def pipe(*arguments, data=b""):
    return subprocess.check_output([zk.binary(), *map(str, arguments)], input=data, timeout=60)


def test_znodes_are_copied_byte_for_byte(lab):
    cluster = Cluster(lab, [zk.OURS]).start()
    for data in (b"", bytes(range(256))):
        assert pipe("put", "/a", *cluster.options(), data=data) == b""
        cluster.run("put", "/a", "other", "--dry-run")
        assert pipe("get", "/a", *cluster.options()) == data
    assert cluster.json("put", "/b", "--dry-run")["created"]
    assert cluster.run("ls", "/").stdout == "a\nzookeeper\n"
    for command in ("get", "put", "ls"):
        cluster.run(command, "/no/such", code=REFUSED)
    config = cluster[1].config_file()
    assert json.loads(pipe("status", config, "--json")) == {"mode": "standalone"}
    assert json.loads(pipe("check", config, "--json"))["would_start"]
    assert json.loads(pipe("setting", config, "tickTime", "--json")) == {"tickTime": "1000"}
    commands = [[name, "/a", *cluster.options()] for name in ("get", "history", "du")]
    commands += [["version"], ["check", config], ["cli", "-server", cluster[1].address, "ls", "/"]]
    with open("/dev/full", "w") as full:
        for command in commands:
            assert subprocess.call([zk.binary(), *command], stdout=full, timeout=60) == 1, command


@pytest.mark.parametrize("implementation", [zk.OURS, zk.JAVA])
def test_a_dry_run_of_put_ends_as_put_does(lab, implementation):
    server = lab.server(implementation, {"enforceQuota": "true"}).start()
    client = KazooClient(server.address)
    client.start()
    client.create("/readonly", acl=[make_acl("world", "anyone", read=True)])
    client.create("/writeonly", acl=[make_acl("world", "anyone", write=True)])
    client.create("/ephemeral", ephemeral=True)
    client.create("/quota")
    run("cli", "-server", server.address, "setquota", "-B", 2, "/quota")
    refused = ["/readonly", "/readonly/a", "/ephemeral/a", "/no/a", "/quota", "/quota/a", "/large"]
    for path in [*refused, "/writeonly", "/new"]:
        data = bytes(2 << 20 if path == "/large" else 3)
        command = [zk.binary(), "put", path, "--server", server.address]
        dry = subprocess.run([*command, "--dry-run"], input=data, timeout=60, check=False)
        assert not client.exists("/new")
        real = subprocess.run(command, input=data, timeout=60, check=False)
        assert dry.returncode == real.returncode and bool(dry.returncode) == (path in refused), path
    client.stop()


def test_a_dry_run_of_put_keeps_its_data_out_of_the_log(lab):
    server = lab.server(zk.OURS, flags=["-Dzookeeper.preAllocSize=64"]).start()
    for _ in ("create", "set"):
        pipe("put", "/a", "--server", server.address, "--dry-run", data=b"secret")
        pipe("put", "/a", "--server", server.address, data=b"public")
    logged = b"".join(file.read_bytes() for file in server.data.glob("version-2/log.*"))
    assert b"public" in logged and b"secret" not in logged


def test_put_empties_a_znode_only_if_told_to(lab):
    server = lab.server(zk.OURS).start()
    (lab.directory / "empty").touch()

    def put(line):
        script = f'put() {{ "$0" put --server {server.address} "$@"; }}; {line}'
        command = ["sh", "-c", script, zk.binary()]
        return subprocess.run(
            command, cwd=lab.directory, capture_output=True, text=True, timeout=60, check=False
        )

    assert put("true | put /a && true | put /a && put /a abc").returncode == 0
    # The length of this one cannot be read.
    assert put("put /b abc --acl world:anyone:w").returncode == 0
    for line in ("false | put /a", "put /a < /dev/null", "false | put /a --dry-run", ": | put /b"):
        done = put(line)
        assert done.returncode == REFUSED and "pass '' as VALUE" in done.stderr, line
    for line in ("put /a ''", "put /a < empty"):
        assert pipe("get", "/a", "--server", server.address) == b"abc"
        assert "empty input has replaced the 3 bytes of /a" in put(line).stderr
        assert pipe("get", "/a", "--server", server.address) == b""
        put("put /a abc")


@pytest.mark.parametrize("implementation", [zk.OURS, zk.JAVA])
def test_delete_removes_the_named_subtree_or_nothing(lab, implementation):
    server = lab.server(implementation).start()
    client = KazooClient(server.address)
    client.start()
    leaves = ["/a/b/c", "/a/d", "/ab", "/locked/a", "/locked/m/kept", "/locked/z"]
    for path in leaves:
        client.ensure_path(path)
    client.set_acls("/locked/m", [make_acl("world", "anyone", read=True)])

    def delete(*words, chroot="", code=0):
        done = run("delete", *words, "--json", "--server", server.address + chroot, code=code)
        return json.loads(done.stdout).get("deleted")

    for mode in (["--dry-run"], []):
        for path in ("", "/a/", "//a", "/a/.."):
            delete(path, "--recursive", *mode, code=2)
        for chroot, path in [("", "/"), ("/a", "/"), ("", "/zookeeper"), ("/zookeeper", "/quota")]:
            delete(path, "--recursive", *mode, chroot=chroot, code=REFUSED)
        delete("/a", *mode, code=REFUSED)
        delete("/locked", "--recursive", *mode, code=NOT_AUTHORIZED)
        delete("/locked/m/missing", *mode, code=NOT_AUTHORIZED)
        assert all(client.exists(path) for path in leaves)
        assert delete("/a", "--recursive", *mode) == 4
        assert delete("/ab", *mode) == 1
    assert sorted(client.get_children("/")) == ["locked", "zookeeper"]
    assert delete("/a") == delete("/a", "--recursive") == 0
    client.stop()


def test_paths_are_relative_to_a_chroot(lab):
    cluster = Cluster(lab, [zk.OURS]).start()
    options = [*cluster.options(), "--timeout", "1m"]
    options[1] += "/kafka"
    for path in ("/", "/a"):
        pipe("put", path, *options, data=b"abc")
    assert cluster.run("get", "/kafka/a").stdout == run("get", "/a", *options).stdout == "abc"
    assert run("ls", "/", *options).stdout == "a\n"
    assert "/kafka (total)" in run("du", "/", *options).stdout
    assert "create /kafka/a" in run("history", "/a", "--since", "yesterday", *options).stdout
    assert "Restored /kafka/a" in run("restore", cluster[1].data, "--path", "/a", *options).stdout
    run("member", "list", *options)


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_files_mean_the_same_to_every_reader(lab, encoding):
    content = "\r\nsecret \r\n\r\n".encode(encoding)
    digest = pipe("digest", "super", data=content).decode().strip()
    cluster = Cluster(lab, [zk.OURS], config={SUPER_DIGEST: digest}).start()
    cluster.password_file.write_bytes(content)
    assert pipe("read-file", "password", cluster.password_file) == b"secret "
    cluster.run("history")
    cluster.password_file.write_text("secret")
    cluster.run("history", code=NOT_AUTHORIZED)
    assert pipe("read-file", "settings", "/dev/stdin", data="a=b\r\n".encode(encoding)) == b"a=b\n"


def test_a_converted_export_names_its_remedy(lab):
    at = ("--server", lab.server(zk.OURS).start().address)
    pipe("put", "/a", *at, data="é\r\n".encode())
    export = pipe("export", "/a", *at)
    for path, data in {
        "/b": export.decode().encode("utf-16"),
        "/c": export.replace(b"\n", b"\r"),
    }.items():
        command = [zk.binary(), "import", path, *at]
        error = subprocess.run(command, input=data, capture_output=True, check=False).stderr
        _, remedy = re.search(r"Convert it with (.)(.*)\1", error.decode()).groups()
        pipe("import", path, *at, data=subprocess.check_output(["sh", "-c", remedy], input=data))
        assert pipe("get", path, *at) == "é\r\n".encode()


def test_commands_answer_for_what_was_named(lab, tmp_path):
    server = lab.server(zk.OURS).start()
    config, broken = server.config_file(), tmp_path / "broken.cfg"
    broken.write_text("tickTime=abc\n")
    installed = {"ZOOCFGDIR": str(config.parent), "ZOOCFG": config.name}
    dead = f"--server=127.0.0.1:{zk.free_port()}"
    for code, text, *words in [
        (0, "Mode: standalone", "status"),
        (1, "tickTime", "check", f"--config={broken}"),
        (2, "tickTime", "server", f"--config={broken}"),
        (2, "tickTime", "recover", "--dry-run", f"--config={broken}"),
        (1, "Error contacting service", "status", dead),
        (2, "unknown option", "check", dead),
        (2, "unexpected argument", "status", dead, config),
        (2, "unexpected argument", "check", f"--config={broken}", config),
        (2, "--config", "check", "--config="),
        (2, "--config", "check", "--config", "--json"),
        (2, "--server", "status", "--server="),
        (0, "Mode: standalone", "status", "--server", server.address),
        (0, "Mode: standalone", "status", "-server", config),
        (0, "Mode: standalone", "4lw", "--server", server.address, "srvr"),
        (0, str(server.port), "setting", "clientPort", f"--config={config}"),
        (0, "", "set-aside", f"--config={config}", "list"),
    ]:
        done = run(*words, code=code, env=installed)
        assert text in done.stdout + done.stderr, words


def test_a_sasl_superuser_is_told_the_remedy(lab):
    cluster = Cluster(lab, [zk.OURS], config={SUPER_DIGEST: None, "superUser": "super"}).start()
    error = cluster.run("backup", lab.directory / "backup", code=NOT_AUTHORIZED).stderr
    assert "only in SASL" in error
    assert "Wrong password" not in error
    flags = ["-javaagent:exporter.jar", "-Dcom.sun.management.jmxremote.port=1"]
    report = run("check", *flags, cluster[1].config_file()).stdout
    for warning in ("No superuser for backup", "JMX", "JVM agents"):
        assert f"Warning: {warning}" in report


def test_the_log_names_the_setting_for_ttl_znodes(lab):
    server = lab.server(zk.OURS).start()
    done = run("cli", "-server", server.address, "create", "-t", 1000, "/a", code=1)
    assert "Unimplemented" in done.stderr
    server.wait_logged("Set extendedTypesEnabled=true")


def test_a_free_admin_port_is_logged_and_answers_options(lab):
    server = lab.server(zk.OURS, {"admin.enableServer": "true", "admin.serverPort": 0}).start()
    server.wait_logged("Started AdminServer")
    port = re.search(r"Started AdminServer .* port (\d+)", server.log.read_text())[1]
    for path in ("/ready", "/commands/ruok"):
        connection = HTTPConnection(server.host, int(port), timeout=30)
        connection.request("OPTIONS", path)
        assert connection.getresponse().status == 200
        connection.close()


@pytest.mark.parametrize("zone", ["lo", "25lo", "1"])
def test_an_ipv6_zone_may_be_a_name(tmp_path, zone):
    if subprocess.call(["unshare", "-n", "ip", "address", "add", "fe80::1/64", "dev", "lo"]):
        unavailable("needs a network namespace with IPv6")
    script = """ip link set lo up; ip address add fe80::1/64 dev lo
        "$0" server 2181 "$1" > "$1/log" &
        until grep -qs 'Started AdminServer' "$1/log"; do sleep 0.1; done
        "$0" du / --admin "http://[fe80::1%$2]:8080" """
    isolated = ["unshare", "--net", "--pid", "--kill-child", "sh", "-c", script]
    subprocess.run([*isolated, zk.binary(), tmp_path, zone], check=True, timeout=60)


def test_an_ignored_krb5_conf_is_logged(tmp_path):
    """Without /proc, the server cannot tell whether it may change its environment."""
    if subprocess.call(["unshare", "-m", "mount", "-t", "tmpfs", "none", "/proc"]):
        unavailable("needs a mount namespace")
    sandbox = ["unshare", "-m", "sh", "-c", 'mount -t tmpfs none /proc && exec "$@"', "sh"]
    server = [zk.binary(), "server", "-Djava.security.krb5.conf=realm", tmp_path / "missing.cfg"]
    done = subprocess.run([*sandbox, *server], capture_output=True, timeout=60, check=False)
    assert b"Ignoring java.security.krb5.conf" in done.stdout + done.stderr
