"""A firewall that would break the next election is reported while the ensemble still serves."""

import pytest

from harness import zk
from harness.metrics import failed_checks, with_metrics
from harness.network import SECOND, SUBNET
from harness.operator_commands import Cluster

pytestmark = [pytest.mark.usefixtures("only_ours"), pytest.mark.long]

BLOCKED = "Quorum port blocked"
PROHIBIT = "REJECT --reject-with icmp-host-prohibited"


def start(lab, network, kinds=(zk.OURS,) * 3, has_two_networks=False):
    config = {"failoverTimeoutMs": 10_000, "syncLimit": 15, "fsync.warningthresholdms": 600_000}
    cluster = Cluster(lab, kinds, config=config, network=network)
    for server in cluster.servers:
        if server.kind == zk.OURS:
            with_metrics(server)
        else:
            server.config["admin.enableServer"] = "false"
        if has_two_networks:
            server.config["multiAddress.enabled"] = "true"
            for key in ("server.1", "server.2", "server.3"):
                first = server.config[key].split(":participant")[0]
                server.config[key] = f"{first.replace(SUBNET, SECOND)}|{server.config[key]}"
    cluster.start_led_by_last()
    return cluster


def block(network, cluster, number, action="--syn -j DROP", election_too=False):
    ports = cluster[number].config[f"server.{number}"].split(":")[1 : 3 if election_too else 2]
    for port in ports:
        network.servers[number - 1].run(f"iptables -A INPUT -p tcp --dport {port} {action}")


def wait_for_report(cluster, blocked, tolerated):
    def matches():
        report = cluster.json("member", "list")
        found = [it["id"] for it in report["members"] if BLOCKED in str(it["alerts"])]
        return found == blocked and report

    report = zk.wait_for(f"servers {blocked} to be reported", matches, 150, every=3)
    assert (report["failures_tolerated"], report["leader"]) == (tolerated, 3)


def test_blocked_ports_are_reported_and_nothing_else_is(lab, network):
    """The ensembles share three hosts, because a report takes over a minute."""
    one, both, vanished = (start(lab, network) for _ in range(3))
    mixed = start(lab, network, [zk.OURS, zk.JAVA, zk.OURS])
    beside_java = start(lab, network, [zk.JAVA, zk.OURS, zk.OURS])
    redundant = start(lab, network, has_two_networks=True)
    block(network, redundant, 1, f"-d {SECOND}1 --syn -j DROP")
    # Its idle election connections get no answer either.
    block(network, vanished, 1, "-j DROP", election_too=True)
    vanished[1].pause()
    block(network, one, 2)
    block(network, mixed, 2)
    block(network, beside_java, 2)
    block(network, both, 1, f"--syn -j {PROHIBIT}")
    block(network, both, 2, election_too=True)

    wait_for_report(both, [1, 2], tolerated=0)
    wait_for_report(mixed, [2], tolerated=0)
    wait_for_report(beside_java, [2], tolerated=0)
    wait_for_report(one, [2], tolerated=1)
    for server in both.servers:
        server.wait_logged(BLOCKED)
        assert "quorum_port_blocked" in failed_checks(server)
        assert server.http("/ready")[0] == 200

    one[3].kill()
    assert zk.wait_leader_among([one[1], one[2]], 120) is one[1]
    wait_for_report(redundant, [], tolerated=1)
    for server in vanished.servers + redundant.servers:
        assert BLOCKED not in server.log.read_text()

    network.heal()
    wait_for_report(both, [], tolerated=1)
    for server in both.servers:
        assert sum(BLOCKED in line for line in server.log.read_text().splitlines()) == 1
