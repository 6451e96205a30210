"""What the host of a container sees: forwarded ports, the log, and the container's process."""

import contextlib
import json
import os
import subprocess

import pytest

from harness import zk
from harness.backups import StallingProxy
from harness.operator_commands import PASSWORD, UNHEALTHY, UNREACHABLE, USER, Cluster, run
from harness.prerequisites import unavailable

SUPERUSER = {"IRONKEEPER_USER": USER, "IRONKEEPER_PASSWORD": PASSWORD}


@pytest.fixture(scope="module", autouse=True)
def ours(kind):
    if kind != zk.OURS:
        pytest.skip("Java has no such commands")


@pytest.fixture
def cluster(lab):
    """As with port forwarding, no port is open on a host that the servers report."""
    cluster = Cluster(lab, apart=True, config={"reconfigEnabled": "true"})
    for server in cluster.servers:
        server.config |= {k: v.split(";")[0] for k, v in server.config.items() if "server." in k}
        server.host = server.config["clientPortAddress"] = "127.0.0.8"
        server.config |= {"clientPort": server.port, "admin.serverAddress": "127.0.0.9"}
    return cluster.start()


def admin_of(server):
    return f"127.0.0.9:{server.config['admin.serverPort']}"


def test_commands_through_one_port(lab, cluster):
    def through(number, *words, code=0):
        return run(*words, "--admin", admin_of(cluster[number]), code=code, env=SUPERUSER)

    forward = "pass it as --via"
    counts = "1 of 3 voters are serving, and 2 cannot be reached from here"
    listed = run("member", "list", "--server", cluster[1].address, code=UNHEALTHY)
    assert f"The ensemble has a quorum: {counts}" in listed.stdout
    run("member", "list", "--server", ",".join(it.address for it in cluster.servers))
    assert f"Server 3 leads: {counts}" in through(1, "member", "list", code=UNHEALTHY).stdout
    through(1, "du", "/")
    through(1, "backup", lab.directory / "backup")
    for words in (["top"], ["member", "list"], ["session", "list"]):
        partial = through(1, *words, code=UNHEALTHY)
        assert forward in partial.stdout + partial.stderr
        run(*words, "--admin", ",".join(map(admin_of, cluster.servers)), env=SUPERUSER)
    client = cluster.client(cluster[1])
    try:
        session = hex(client.client_id[0])
        assert session in through(3, "session", "list", code=UNHEALTHY).stdout
        assert forward in through(1, "session", "close", session, code=UNREACHABLE).stderr
        assert "Closed session" in through(3, "session", "close", session).stdout
    finally:
        client.stop()
    assert forward in through(1, "leader", "transfer", "--timeout", 2, code=UNREACHABLE).stderr
    through(3, "leader", "transfer", 2)
    assert cluster[2].mode() == "leader"
    for number in (2, 3):
        cluster[number].kill()
    zk.wait_for("the outage", lambda: not cluster[1].mode())
    assert "Quorum unknown: 0 of 3" in through(1, "member", "list", code=UNREACHABLE).stdout


def test_a_removal_does_not_take_hidden_members_for_down(cluster):
    options = ("--server", cluster[3].address, "--admin", admin_of(cluster[3]), "--timeout", 2)
    refused = run("member", "remove", 1, *options, code=UNREACHABLE, env=SUPERUSER)
    assert "The members cannot be reached from here" in refused.stderr


def test_a_forwarded_client_port_is_used_only_if_it_leads_to_the_same_server(lab):
    enforced = {"enforce.auth.enabled": "true", "enforce.auth.schemes": "digest"}
    cluster, other = Cluster(lab, [zk.OURS], config=enforced), lab.server(zk.OURS).start()
    server, backup = cluster[1], lab.directory / "backup"
    server.config |= {"clientPortAddress": "127.0.0.1", "admin.serverAddress": "127.0.0.9"}
    cluster.start()
    options = ("--admin", admin_of(server))
    run("put", "/app", "", "--server", server.address, env=SUPERUSER)
    run("backup", backup, *options, env=SUPERUSER)
    run("delete", "/app", "--server", server.address, env=SUPERUSER)
    for target, code in [(other, UNREACHABLE), (server, 0)]:
        with contextlib.closing(StallingProxy(target.port, 1 << 30, ("127.0.0.9", server.port))):
            result = run("restore", backup, "--path", "/app", *options, code=code, env=SUPERUSER)
        assert ("another server listens there" in result.stderr) == (target is other)
        children = run("ls", "/", "--server", target.address, env=SUPERUSER).stdout
        assert ("app" in children) == (code == 0)
    # The session that has identified the port was closed with a login.
    server.stop()
    assert "do not match any required authentication" not in server.log.read_text()


@pytest.mark.parametrize("program, tls", [(zk.OURS, False), (zk.OURS, True), (zk.JAVA, False)])
def test_the_reported_client_port_is_used_if_it_is_the_servers_own(lab, program, tls):
    cluster = Cluster(lab, [program], tls=tls).start()
    client = cluster.client()
    try:
        client.create("/app", b"old")
        cluster.run("backup", lab.directory / "backup")
        client.delete("/app")
        run("restore", lab.directory / "backup", "--path", "/app", *cluster.options()[2:])
        assert client.get("/app")[0] == b"old"
    finally:
        client.stop()


def test_the_startup_log_as_json(lab):
    server = Cluster(lab, [zk.OURS], config={"log.format": "json"}).start()[1]
    port = server.config["admin.serverPort"]
    started = f"Started AdminServer on address 127.0.0.1, port {port} and command URL /commands"
    server.wait_logged(started)
    server.stop()
    lines = server.log.read_text().removeprefix("--- ours starts\n").splitlines()
    messages = [json.loads(line)["message"] for line in lines]
    assert messages[0].startswith("Server environment:zookeeper.version=3.9.5-ironkeeper.")
    assert messages[0].split(", ")[-1] in run("version").stdout and started in messages


@pytest.mark.parametrize("namespace", ["", "--mount", "--pid"])
def test_a_process_in_a_container_is_not_the_local_server(lab, namespace):
    if os.getuid() != 0:
        unavailable("needs root")
    config = lab.directory / "zoo.cfg"
    config.write_text(f"dataDir={lab.directory}\nclientPort=0\nadmin.enableServer=false\n")
    mount = 'mount --bind /dev/null "$CONFIG" &&' if namespace == "--mount" else ""
    script = f"""{mount} exec sh -c 'echo ready; read line' QuorumPeerMain "$CONFIG" """
    with subprocess.Popen(
        ["unshare", "--fork", *namespace.split(), "sh", "-c", script],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        env=os.environ | {"CONFIG": str(config)},
    ) as process:
        assert process.stdout.readline() == b"ready\n"
        assert ("in use by process" in run("check", config, code=None).stdout) == (not namespace)
