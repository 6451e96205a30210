"""An alert blames neither a server for its clients, nor the ensemble for one server's disk."""

import json

import pytest

import wire
from harness import tree, zk
from harness.disks import add_disks
from harness.ensembles import put
from harness.metrics import parse_metrics, scrape, with_metrics
from harness.operator_commands import Cluster
from wire import create, i32

pytestmark = pytest.mark.usefixtures("only_ours")


def overview(server):
    return json.loads(server.http("/overview")[2])


def failed_checks(server):
    _, samples = parse_metrics(zk.wait_for("metrics", lambda: scrape(server))[2])
    return {labels["check"] for _, labels, value in samples["ironkeeper_alert"] if value}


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
    add_disks(cluster.ensemble, lab.directory)
    follower = with_metrics(cluster[1])
    cluster.start()
    follower.disk.hang()
    put(tree.client(cluster[2]), "/stalls")
    # The next epoch needs the follower's disk.
    assert cluster.http(cluster[3], "transfer_leadership?id=2", "POST")[0] == 200

    def has_waited():
        _, samples = parse_metrics(scrape(follower)[2])
        seconds = samples["without_leader_seconds"][0][2]
        return seconds > 6 and "disk_stalled" in failed_checks(follower)

    zk.wait_for("the stall to outlast an election", has_waited, 60, every=0.5)
    assert "no_leader" not in failed_checks(follower)
    page = overview(follower)
    assert page["headline"].startswith("Waiting for its disk") and "No leader" not in str(page)
