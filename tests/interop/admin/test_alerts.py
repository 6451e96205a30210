"""An alert blames neither a server for its clients, nor the ensemble for one server's disk."""

import json
import os
import socket

import pytest

import wire
from harness import tree, zk
from harness.disks import add_disks
from harness.ensembles import put
from harness.metrics import failed_checks, samples, with_metrics
from harness.operator_commands import Cluster
from harness.reconfig import reconfigure
from wire import create, i32

pytestmark = pytest.mark.usefixtures("only_ours")


def overview(server):
    return json.loads(server.http("/overview")[2])


def test_oversized_writes_are_shown_but_leave_the_servers_healthy(lab):
    config = {"failoverTimeoutMs": 600_000, "fsync.warningthresholdms": 600_000}
    cluster = Cluster(lab, [zk.OURS] * 2, config=config)
    follower = with_metrics(cluster[1])
    cluster.start()
    for _ in range(2):
        client = tree.client(follower)
        client.socket.sendall(i32(2 << 20) + i32(1) + i32(wire.CREATE) + create("/a"))
        assert client.read() is None
    follower.wait_logged("Clients rejected by limits")
    page = overview(follower)
    assert page["troubles"] == page["notices"] and "by jute.maxbuffer" in page["notices"][0]
    assert failed_checks(follower) == {"clients_refused"}
    assert [it["health"] for it in cluster.json("member", "list")["members"]] == ["healthy"] * 2
    assert [overview(server)["level"] for server in cluster.servers] == ["good"] * 2


def test_a_follower_with_a_stalled_disk_does_not_report_a_missing_leader(lab):
    cluster = Cluster(lab)
    add_disks(cluster, lab.directory)
    follower = with_metrics(cluster[1])
    cluster.start()
    follower.disk.hang()
    put(tree.client(cluster[2]), "/stalls")
    # The next epoch needs the follower's disk.
    assert cluster.http(cluster[3], "transfer_leadership?id=2", "POST")[0] == 200

    def has_waited():
        seconds = samples(follower, "without_leader_seconds")[0][2]
        return seconds > 6 and "disk_stalled" in failed_checks(follower)

    zk.wait_for("the stall to outlast an election", has_waited, 60, every=0.5)
    assert "no_leader" not in failed_checks(follower)
    page = overview(follower)
    assert page["headline"].startswith("Waiting for its disk") and "No leader" not in str(page)


def test_only_a_start_without_a_clean_stop_is_unplanned(lab):
    server = with_metrics(lab.server(zk.OURS))
    unplanned = []
    for end in (server.stop, server.kill, server.stop, server.stop):
        server.start().wait_logged("Server started")
        unplanned.append(samples(server, "ironkeeper_unplanned_start_time_seconds")[0][2] > 0)
        end()
        server.log.unlink()
    assert unplanned == [False, False, True, False]


def test_a_member_that_is_configured_without_a_client_port_is_ready(lab):
    cluster = Cluster(lab, [zk.OURS] * 2)
    for server in cluster.servers:
        server.config["server.1"] = server.config["server.1"].split(";")[0]
        server.start(wait=False)
    member = cluster[1]
    zk.wait_for("the AdminServer", lambda: zk.is_listening(member.config["admin.serverPort"]))
    zk.wait_for("readiness", lambda: member.http("/ready")[0] == 200)
    assert cluster.http(member, "configuration")[1]["client_port"] == -1


def test_a_member_is_not_ready_while_its_client_port_is_taken(lab):
    cluster = Cluster(lab, [zk.OURS] * 2, config={"reconfigEnabled": "true"})
    member = with_metrics(cluster[1])
    cluster.start()
    port = zk.free_port()
    line = member.config["server.1"].replace(f":{member.port}", f":{port}")
    with socket.create_server((member.host, port)):
        reconfigure(cluster, f"server.1={line}", None)
        member.wait_logged("Couldn't bind to")
        status, _, body = member.http("/ready")
        assert status == 503 and b"no client port is open" in body
        assert "client_port_closed" in failed_checks(member)
        assert cluster.http(member, "configuration")[1]["client_port"] == -1
    zk.wait_for("readiness", lambda: member.http("/ready")[0] == 200)
    assert "client_port_closed" not in failed_checks(member)
    assert cluster.http(member, "configuration")[1]["client_port"] == port


@pytest.mark.long
def test_a_member_has_a_leader_while_its_sync_advances(lab, network):
    cluster = Cluster(lab, config={"initLimit": 600, "syncLimit": 60}, network=network)
    for server in (cluster[2], cluster[3]):
        server.start(wait=False)
    client = tree.client(cluster.leader())
    for number in range(10):
        tree.must(client, wire.CREATE, create(f"/{number}", os.urandom(900_000)))
    network.slow_down(1, "1mbit")
    member = with_metrics(cluster[1])
    member.flags.append("-Dzookeeper.db.autocreate=false")
    member.start(wait=False).wait_logged("Synchronization in progress")
    assert "no_leader" not in failed_checks(member)
    assert samples(member, "without_leader_seconds")[0][2] == 0
    assert overview(member)["headline"].startswith("Syncing")
    assert "No leader" not in member.log.read_text()

    network.cut(1, 2)
    network.cut(1, 3)
    member.wait_logged("The sync with the leader has stalled")
    assert "no_leader" in failed_checks(member)
    assert "initialize" not in member.log.read_text()
