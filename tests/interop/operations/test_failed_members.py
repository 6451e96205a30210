"""Commands while a member that is named first has failed, or is distant.

No test measures time. A command gets a --timeout of an hour, which it must not wait for."""

import json
import os
import pty
import select
import shutil
import socket
import subprocess
from functools import partial

import pytest

from harness import disks, latency, operator_commands, zk
from harness.operator_commands import (
    FAILED,
    REFUSED,
    UNHEALTHY,
    UNREACHABLE,
    USER,
    Cluster,
    run,
)

NEVER = ("--timeout", 3600)
RECONFIG = {"reconfigEnabled": "true"}
ADMIN_PORT = 8080


@pytest.fixture(scope="module", autouse=True)
def ours(kind):
    if kind != zk.OURS:
        pytest.skip("Java has no such commands")


def on_hosts(lab, network, kinds=(zk.OURS,) * 3, **options):
    """Each member has its own host and the default ports, which its server line omits."""
    cluster = Cluster(lab, kinds, network=network, **options)
    for server in cluster.servers:
        server.config |= {k: v.split(";")[0] for k, v in server.config.items() if "server." in k}
        server.port = server.config["secureClientPort" if cluster.tls else "clientPort"] = 2181
        server.config["admin.serverPort"] = ADMIN_PORT
    return cluster


def start(cluster):
    cluster.ensemble.start_led_by_last()
    for server in cluster.servers:
        zk.wait_for("the AdminServer", lambda it=server: accepts(it.host, ADMIN_PORT))
    return cluster


def accepts(*address):
    with socket.socket() as probe:
        return probe.connect_ex(address) == 0


def naming_first(cluster, first, with_admins=False):
    servers = sorted(cluster.servers, key=lambda it: it is not first)
    options = ["--server", ",".join(it.address for it in servers)]
    if with_admins:
        options += ["--admin", ",".join(map(cluster.admin_url, servers))]
    return [*options, "--user", USER, "--password-file", cluster.password_file]


def check(*words, code=0):
    done = run(*words, *NEVER, code=code)
    assert "os error" not in done.stdout + done.stderr
    return done


def health(*options, code):
    report = json.loads(check("member", "list", "--json", *options, code=code).stdout)
    return [it["health"] for it in report["members"]]


def test_a_frozen_member_is_not_waited_for(lab):
    cluster = Cluster(lab).start()
    cluster[1].pause()
    options = naming_first(cluster, cluster[1], with_admins=True)
    assert health(*options, code=UNHEALTHY) == ["unreachable", "healthy", "healthy"]
    assert "no response for 2 s" in check("top", *options, code=UNHEALTHY).stdout
    check("history", "/zookeeper", *options)
    # Such a session would last for the hour.
    cluster[1].resume()
    zk.wait_for("the member", lambda: not run("member", "list", *options, code=None).returncode)
    assert not json.loads(check("session", "list", "--json", *options).stdout)["sessions"]


@pytest.mark.long
@pytest.mark.parametrize("role", ["follower", "leader"])
@pytest.mark.parametrize("fault", ["frozen", "unplugged", "refusing", "stalled", "java"])
def test_every_command_with_a_failed_member(lab, network, fault, role):
    number = 3 if role == "leader" else 1
    kinds = [zk.JAVA if fault == "java" and it == number else zk.OURS for it in (1, 2, 3)]
    cluster = on_hosts(lab, network, kinds, config=RECONFIG)
    disks.add_disks(cluster.ensemble, lab.directory)
    failed, others = start(cluster)[number], [it for it in (1, 2, 3) if it != number]
    options, backup = naming_first(cluster, failed), lab.directory / "backup"
    if fault == "stalled":
        failed.disk.hang()
        run("put", "/stall", "--server", cluster[2].address, code=None)
        zk.wait_for("the alert", lambda: "Disk stalled" in str(cluster.http(failed, "health")))
    elif fault != "java":
        unplug = partial(network.unplug, number)
        {"frozen": failed.pause, "unplugged": unplug, "refusing": failed.kill}[fault]()
        zk.wait_for("a leader", lambda: "leader" in [cluster[it].mode() for it in others])

    is_down = fault in ("frozen", "unplugged", "refusing")
    states = health(*options, code=UNHEALTHY if is_down else None)
    assert (states.pop(number - 1) == "unreachable") == is_down and states == ["healthy"] * 2
    for words in (["top"], ["session", "list"]):
        assert check(*words, *options, code=None).returncode in (UNHEALTHY, UNHEALTHY * is_down)
    for words in (["put", "/a"], ["get", "/a"], ["ls", "/"], ["history", "/a"]):
        check(*words, *options)
    if fault == "java":
        # It responds, and is therefore the one that is asked.
        check("du", "/", *options, code=REFUSED)
        options = naming_first(cluster, cluster[2])
    check("du", "/", *options)
    check("backup", backup, *options)
    options = naming_first(cluster, failed)
    check("delete", "/a", *options)
    check("restore", backup, "--path", "/a", *options)
    check("rehearse", "--duration", 0, *options)
    check("member", "promote", 2, *options)
    home = lab.directory / "new"
    run("install", home)
    (home / "conf/zoo.cfg").unlink(missing_ok=True)
    join = [home / "bin/ironkeeper", "member", "join", "--dry-run", "--observer"]
    join += ["--address", network.client.ip, f"dataDir={home}/data", *options, *NEVER]
    subprocess.run(list(map(str, join)), check=True, timeout=180)
    is_java_leader = (fault, role) == ("java", "leader")
    check("session", "close", "0x200000000000001", *options, code=REFUSED * is_java_leader)
    follower = next(it for it in others if cluster[it].mode() == "follower")
    check("leader", "transfer", follower, *options, code=REFUSED * (fault == "java"))
    if is_down:
        check("member", "remove", follower, *options, code=REFUSED)
        for words in (["status"], ["4lw", "srvr"]):
            assert "os error" not in run(*words, "--server", failed.address, code=FAILED).stderr
    check("member", "remove", number, "--dry-run", *options)
    if is_down:
        check("member", "remove", number, *options)
        assert health(*options, code=0) == ["healthy"] * 2


@pytest.mark.long
@pytest.mark.parametrize("source", ["monitor", "mntr"])
def test_a_java_leader_counts_its_followers(lab, network, source):
    cluster = on_hosts(lab, network, [zk.JAVA] * 3)
    for server in cluster.servers:
        server.config["4lw.commands.whitelist"] = f"srvr,{source}"
        server.config["admin.enableServer"] = str(source == "monitor").lower()
    cluster.ensemble.start_led_by_last()
    cluster[1].pause()
    states = health("--server", cluster.ensemble.addresses, code=UNHEALTHY)
    assert states == ["unreachable", "healthy", "healthy"]


@pytest.mark.long
def test_a_distant_member_with_tls_is_waited_for(lab, network, monkeypatch):
    names = ",".join(f"IP:{host.ip}" for host in network.servers)
    monkeypatch.setattr(operator_commands, "HOSTS", f"subjectAltName={names}")
    cluster = start(on_hosts(lab, network, tls=True))
    options = naming_first(cluster, cluster[1])
    options += ["--truststore", cluster.authority.pem, "--keystore", cluster.keystore("client")]
    with latency.slow_links(network, 0.4, 0, 0, [network.client, network.servers[0]]):
        assert health(*options, code=0) == ["healthy"] * 3
        check("top", *options)
        assert not json.loads(check("session", "list", "--json", *options).stdout)["sessions"]


@pytest.mark.long
def test_a_change_waits_only_for_the_members_that_it_needs(lab, network):
    cluster = start(on_hosts(lab, network))
    network.drop(1, 100, 1)
    options = naming_first(cluster, cluster[1])
    check("session", "close", "0x200000000000001", *options)
    check("leader", "transfer", 2, *options)
    assert cluster[2].mode() == "leader"


@pytest.mark.long
def test_members_that_list_themselves_by_private_addresses(lab, network):
    cluster = on_hosts(lab, network, config={"quorumListenOnAllIPs": "true"})
    for number, server in enumerate(cluster.servers, 1):
        line = server.config[f"server.{number}"]
        server.config[f"server.{number}"] = line.replace(server.host, f"127.0.1.{number}")
    start(cluster)
    for server in cluster.servers:
        for options in (["--server", server.address], ["--admin", cluster.admin_url(server)]):
            assert health(*options, code=0) == ["healthy"] * 3
            check("session", "list", *options)


def test_without_a_quorum_the_verdict_comes_first(lab):
    cluster = Cluster(lab)
    cluster[1].start(wait=False).wait_logged("Started AdminServer")
    command = [zk.binary(), "member", "list", "--config", cluster[1].config_file(), "--timeout=1"]
    done = subprocess.run(
        command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False
    )
    verdict, heading, *_ = done.stdout.splitlines()
    assert done.returncode == UNREACHABLE and "0 of 3 voters are serving" in verdict
    assert heading.startswith("ID") and "os error" not in done.stdout


@pytest.mark.parametrize("words", [["get", "/", *NEVER], ["status"]], ids=["get", "status"])
def test_a_terminal_shows_for_whom_a_command_waits(words):
    terminal, device = pty.openpty()
    shown = bytearray()

    def shows(text):
        while select.select([terminal], [], [], 0)[0]:
            shown.extend(os.read(terminal, 4096))
        return text.encode() in shown

    with socket.create_server(("127.0.0.1", 0)) as frozen:
        address = "{}:{}".format(*frozen.getsockname())
        command = [zk.binary(), *map(str, words), "--server", address]
        with subprocess.Popen(command, stdout=device, stderr=device) as process:
            try:
                zk.wait_for("the notice", lambda: shows(f"Waiting for {address}"))
            finally:
                process.kill()
                os.close(terminal)
                os.close(device)


def test_an_oversized_put_is_refused(lab):
    server = lab.server(zk.OURS, flags=["-Djute.maxbuffer=50000"]).start()
    command = [zk.binary(), "put", "/a", "--server", server.address]
    done = subprocess.run(command, input=bytes(60000), capture_output=True, check=False)
    assert done.returncode == REFUSED and b"jute.maxbuffer" in done.stderr


def test_a_backup_is_verified_without_a_configuration(lab, monkeypatch):
    cluster, backup = Cluster(lab, [zk.OURS]).start(), lab.directory / "backup"
    cluster.run("backup", backup)
    # In a checkout, the program would find conf/zoo.cfg.
    monkeypatch.setenv("IRONKEEPER_BIN", str(shutil.copy(zk.binary(), lab.directory)))
    profile = {"IRONKEEPER_SERVER": cluster[1].address, "ZOOCFGDIR": str(cluster[1].directory)}
    for env in ({}, profile):
        assert "Only the source was verified" in run("restore", "--dry-run", backup, env=env).stdout
    assert "requires --path" in run("restore", backup, env=profile, code=None).stderr
    snapshot = next(backup.rglob("snapshot*"))
    snapshot.write_bytes(bytes(snapshot.stat().st_size))
    assert run("restore", "--dry-run", backup, code=None).returncode


def test_check_names_a_wrong_myid(lab, network):
    server = on_hosts(lab, network)[1]
    server.config["server.2"] = f"{network.client.ip}:2888:3888"
    report = run("check", server.config_file(), code=FAILED).stdout
    assert "Wrong myid: it is 1, but this host has the address of server.2" in report
