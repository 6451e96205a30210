"""`rehearse` over a slow link, and with members whose addresses the membership does not give."""

import json
import subprocess

import pytest

from harness import zk
from harness.operator_commands import FAILED, INVALID, UNREACHABLE, Cluster, run, start

pytestmark = pytest.mark.usefixtures("only_ours")
SPARE = 3


def rehearse_on_spare_host(network, server, directory, *options):
    enter = ["nsenter", f"--net={network.servers[SPARE - 1].namespace}"]
    command = [zk.binary(), "rehearse", "--server", server.address, "initLimit=60", *options]
    return subprocess.Popen(
        zk.with_death_signal([*enter, "env", f"TMPDIR={directory}", *command]),
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )


@pytest.mark.long("Following")
@pytest.mark.parametrize("phase", ["Syncing", "Following"])
def test_a_rehearsal_leaves_when_it_falls_behind(lab, network, tmp_path, long, phase):
    kinds = [zk.JAVA if long else zk.OURS] * 2
    cluster = Cluster(lab, kinds, config={"initLimit": 120}, network=network)
    cluster.start_led_by_last()
    leader = cluster[2]
    client = cluster.client(leader)
    client.create("/state")
    if phase == "Syncing":
        for number in range(8):
            client.create(f"/{number}", bytes(500_000))
    network.slow_down(SPARE, "1mbit")
    options = ["--duration", "100", "--max-backlog", "1"]
    with rehearse_on_spare_host(network, leader, tmp_path, *options) as rehearsal:
        assert any(line.startswith(phase) for line in rehearsal.stdout)
        zk.wait_for("the observer", lambda: leader.mntr()["learners"] == "2")
        for _ in range(40):
            client.set("/state", bytes(100_000))
        output = rehearsal.stdout.read()
    assert rehearsal.returncode == FAILED, output
    assert "Rehearsal stopped to protect the leader: the observer fell behind" in output
    assert ("before it had synced" in output) == (phase == "Syncing")
    assert not list(tmp_path.iterdir())
    zk.wait_for("the observer to be gone", lambda: leader.mntr()["learners"] == "1")

    # A backlog below the default limit does not stop it.
    network.heal()
    network.slow_down(SPARE, "8mbit")
    with rehearse_on_spare_host(network, leader, tmp_path, "--duration", "1") as rehearsal:
        assert any(line.startswith(phase) for line in rehearsal.stdout)
        for _ in range(40):
            client.set("/state", bytes(100_000))
        assert "Digest: equal" in rehearsal.stdout.read()
    client.stop()


def test_members_on_one_host_without_admin_servers(lab):
    ensemble = lab.ensemble([zk.OURS] * 3, {"admin.enableServer": "false"})
    for server in ensemble:
        server.config["clientPort"] = server.port
        for key in ("server.1", "server.2", "server.3"):
            server.config[key] = server.config[key].split(";")[0]
    ensemble.start_led_by_last()
    options = ["--server", ensemble.addresses, "--admin", f"127.0.0.1:{zk.free_port()}"]
    done = run("rehearse", *options, "--duration", 0, "snapCuont=5")
    assert "Digest: equal" in done.stdout
    (warning,) = [line for line in done.stderr.splitlines() if line.startswith("Warning")]
    assert "snapCuont" in warning
    assert "megabytes" in run("rehearse", *options, "--max-backlog", "1G", code=INVALID).stderr


def test_a_rehearsal_outlives_the_leader_that_it_was_given(lab):
    cluster = Cluster(lab).start()
    with start("rehearse", "--duration", 3, *cluster.options(via=cluster[3])) as rehearsal:
        assert any("Following" in line for line in rehearsal.stderr)
        cluster[3].stop()
        assert "Digest: equal" in rehearsal.stdout.read(), rehearsal.stderr.read()


def test_a_wildcard_stands_for_the_member_that_lists_it(lab, network):
    cluster = Cluster(lab, network=network)
    for number, server in enumerate(cluster.servers, 1):
        key = f"server.{number}"
        server.config[key] = server.config[key].replace(server.host, "0.0.0.0")
        server.config |= {"admin.serverAddress": "0.0.0.0", "admin.serverPort": 8080}
    cluster.start_led_by_last()

    def listed(field, *options, code=0):
        report = json.loads(run("member", "list", "--json", *options, code=code).stdout)
        return [member[field] for member in report["members"]]

    everyone = ["--server", cluster.addresses]
    superuser = ["--user", "super", "--password-file", cluster.password_file]
    via = ["--via", cluster[1].host, *superuser]
    for options in (everyone, ["--server", cluster[1].address], ["--admin", cluster[1].host], via):
        assert listed("role", *options) == ["follower", "follower", "leader"]
    assert listed("address", *everyone) == [server.address for server in cluster.servers]
    client = cluster.client(cluster[1])
    sessions = run("session", "list", "--server", cluster[1].address, *superuser).stdout
    (row,) = [line for line in sessions.splitlines() if hex(client.client_id[0]) in line]
    assert network.client.ip in row
    client.stop()
    rehearsal = run("rehearse", "--server", cluster[3].address, "--duration", 0)
    assert "Digest: equal" in rehearsal.stdout
    assert "loopback" not in rehearsal.stderr

    cluster[2].stop()
    cluster[3].stop()
    zk.wait_for("the loss of the quorum", lambda: "Mode" not in cluster[1].word("srvr"))
    health = listed("health", *everyone, "--timeout", 2, code=UNREACHABLE)
    assert health == ["not serving", "unreachable", "unreachable"]
