"""Commands while a member that is named first has failed, is cut off, or is distant.

No test measures time. A command gets a --timeout of an hour, which it must not wait for."""

import contextlib
import fcntl
import json
import os
import pty
import select
import shutil
import socket
import struct
import subprocess
import termios
from functools import partial

import pytest

from harness import disks, latency, operator_commands, zk
from harness.network import NameServer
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
    cluster.start_led_by_last()
    for server in cluster.servers:
        if server.config["admin.enableServer"] == "true":
            address = server.host, server.config["admin.serverPort"]
            zk.wait_for("the AdminServer", partial(accepts, *address))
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


def listing(*options, code):
    return json.loads(check("member", "list", "--json", *options, code=code).stdout)


def health(*options, code):
    return [it["health"] for it in listing(*options, code=code)["members"]]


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
    disks.add_disks(cluster, lab.directory)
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
    states = health(*options, code=0 if fault == "java" else UNHEALTHY)
    expected = {"stalled": "not serving", "java": "healthy"}.get(fault, "unreachable")
    assert states.pop(number - 1) == expected and states == ["healthy"] * 2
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


@pytest.mark.long(keep=["True-ours"])
@pytest.mark.parametrize("program", [zk.OURS, zk.JAVA])
@pytest.mark.parametrize("has_admin", [True, False])
def test_a_follower_that_is_cut_off_is_not_counted(lab, network, program, has_admin):
    config = RECONFIG | {"syncLimit": 600, "admin.enableServer": str(has_admin).lower()}
    cluster = on_hosts(lab, network, [program] * 3, config=config)
    start(cluster)
    options = naming_first(cluster, cluster[3])
    check("member", "remove", 2, "--dry-run", *options)
    network.cut(1, 2)
    network.cut(1, 3)

    report = listing(*options, code=UNHEALTHY)
    assert [it["health"] for it in report["members"]] == ["not serving", "healthy", "healthy"]
    assert (report["failures_tolerated"], report["writes_commit"]) == (0, True)
    assert "not serving: 1" in check("member", "remove", 2, *options, code=REFUSED).stderr
    assert "is not serving" in check("leader", "transfer", 1, *options, code=REFUSED).stderr
    assert cluster[1].mode() == "follower", "it has lost its role, so the test shows nothing"
    check("member", "remove", 1, "--dry-run", *options)


@pytest.mark.long
def test_a_backup_avoids_a_member_that_is_cut_off(lab, network):
    cluster = start(on_hosts(lab, network, config={"syncLimit": 600}))
    network.cut(1, 2)
    network.cut(1, 3)
    check("put", "/later", *naming_first(cluster, cluster[3]))
    zk.wait_for("the member to notice", lambda: cluster[1].http("/ready")[0] == 503)
    options, backup = naming_first(cluster, cluster[1], with_admins=True), lab.directory / "backup"
    check("backup", backup, *options)
    check("restore", backup, "--path", "/later", "--dry-run", *options)


@pytest.mark.long
@pytest.mark.parametrize("has_admin", [True, False])
@pytest.mark.parametrize("has_local_sessions", [False, True])
def test_member_list_fails_while_no_write_commits(lab, has_admin, has_local_sessions):
    config = {"syncLimit": 600, "admin.enableServer": str(has_admin).lower()}
    config["localSessionsEnabled"] = str(has_local_sessions).lower()
    cluster = Cluster(lab, config=config)
    disks.add_disks(cluster, lab.directory)
    start(cluster)
    assert cluster.json("member", "list")["writes_commit"] is True
    for number in (1, 2):
        cluster[number].disk.hang()
    report = cluster.json("member", "list", "--timeout", 3, via=cluster[3], code=UNREACHABLE)
    # Without an AdminServer or a session, it cannot know whether there are other members.
    assert report["writes_commit"] is (False if has_admin or has_local_sessions else None)
    assert {it["health"] for it in report["members"]} == {"not serving"}


@pytest.mark.long
@pytest.mark.parametrize("program", [zk.OURS, zk.JAVA])
def test_without_credentials_the_report_says_what_is_unknown(lab, network, program):
    config = {"enforce.auth.enabled": "true", "enforce.auth.schemes": "digest"}
    cluster = on_hosts(lab, network, [program] * 3, config=config | {"admin.enableServer": "false"})
    start(cluster)
    assert health(*naming_first(cluster, cluster[1]), code=0) == ["healthy"] * 3
    anonymous = ("--config", cluster[1].config_file())
    assert health(*anonymous, code=0) == ["unverified"] * 3
    assert "Writes not verified" in check("member", "list", *anonymous).stdout


@pytest.mark.long
@pytest.mark.parametrize("size", [5], indirect=True)
def test_a_lost_site_with_observers_is_not_waited_for(lab, network):
    cluster = start(on_hosts(lab, network, [zk.OURS] * 5, observers=[4, 5]))
    for number in (1, 4, 5):
        network.servers[number - 1].run("iptables -A INPUT -j DROP")
    options = naming_first(cluster, cluster[1])
    lost, serving = ["unreachable"], ["healthy"]
    assert health(*options, code=UNHEALTHY) == lost + serving * 2 + lost * 2
    for words in (["top"], ["session", "list"]):
        done = check(*words, *options, code=UNHEALTHY)
        assert (done.stdout + done.stderr).count("no response for 2 s") == 3


@pytest.mark.long
@pytest.mark.parametrize("size", [4], indirect=True)
def test_a_frozen_observer_of_a_java_leader_is_not_waited_for(lab, network):
    config = {"admin.enableServer": "false", "4lw.commands.whitelist": "srvr"}
    cluster = on_hosts(lab, network, [zk.JAVA] * 4, config=config, observers=[4])
    start(cluster)
    cluster[4].pause()
    members = listing(*naming_first(cluster, cluster[4]), code=UNHEALTHY)["members"]
    assert [it["health"] for it in members] == ["healthy"] * 3 + ["unreachable"]
    assert "no response for 2 s" in members[3]["error"]


@pytest.mark.long
@pytest.mark.parametrize("size", [4], indirect=True)
def test_a_distant_observer_with_rare_pings_is_healthy(lab, network):
    config = {"tickTime": 20000, "failoverTimeoutMs": 0}
    cluster = start(on_hosts(lab, network, [zk.OURS] * 4, config=config, observers=[4]))
    with latency.slow_links(network, 0.3, 0, 0, [network.client, network.servers[3]]):
        for _ in range(3):
            assert health("--server", cluster[3].address, code=0) == ["healthy"] * 4


@pytest.mark.long
def test_a_name_server_that_hangs_is_named(lab, network):
    cluster = Cluster(lab, network=network)
    server, names = cluster[1], NameServer(network, {})
    for number, host in enumerate(network.servers, 1):
        line = server.config[f"server.{number}"]
        server.config[f"server.{number}"] = line.replace(host.ip, f"zk{number}.test")
        names.unanswered.add((server.host, f"zk{number}.test"))
    with contextlib.closing(names):
        names.serve([server], lab.directory)
        words = ["member", "list", "--config", server.config_file(), "--timeout=2"]
        command = [*server.in_namespaces(), zk.binary(), *words]
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=180)
    assert done.returncode == UNREACHABLE and "are serving" not in done.stdout
    assert "cannot resolve zk2.test" in done.stderr and "may be paused" not in done.stderr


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

    def diagnosis():
        listed = run(*command[1:], code=UNREACHABLE).stdout
        return "Cannot reach 2 of 3 voters" in listed and listed

    listed = zk.wait_for("the diagnosis", diagnosis)
    # Health checks search for this role.
    assert "leader" not in listed and "VERSION" in listed
    lines = on_terminal(command, columns=72)
    assert max(map(len, lines)) <= 72 and "Cannot reach 2 of 3" in "".join(lines), lines
    assert "VERSION" not in lines[2] and any(line.startswith("Version: ") for line in lines), lines


def on_terminal(command, columns):
    """The lines that a command shows."""
    terminal, device = pty.openpty()
    fcntl.ioctl(terminal, termios.TIOCSWINSZ, struct.pack("HHHH", 24, columns, 0, 0))
    shown = bytearray()
    with subprocess.Popen(command, stdout=device, stderr=device):
        os.close(device)
        # Reading fails once the command has exited.
        with contextlib.suppress(OSError):
            while part := os.read(terminal, 4096):
                shown.extend(part)
    os.close(terminal)
    return shown.decode().splitlines()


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
    # In a checkout, the program could find conf/zoo.cfg.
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
