"""The patterns and JSON paths with which monitoring tools parse four-letter words and AdminServer
commands. `--server java-3.9.5` validates them against Java."""

import json
import re

import pytest
from kazoo.client import KazooClient

from harness import tree, zk
from harness.ensembles import CONFIG

# The keys of `mntr` that all the tools read.
CLASSIC = """
    version server_state avg_latency max_latency min_latency packets_received packets_sent
    num_alive_connections outstanding_requests znode_count watch_count ephemerals_count
    approximate_data_size open_file_descriptor_count max_file_descriptor_count
"""
NETDATA = """
    stale_requests stale_requests_dropped auth_failed_count connection_drop_count
    connection_rejected global_sessions uptime throttled_ops
"""
LEADER = "synced_followers pending_syncs"
# The keys of `/commands/monitor` that the template "Zookeeper by HTTP" reads.
ZABBIX = """
    server_state uptime version approximate_data_size open_file_descriptor_count
    max_file_descriptor_count outstanding_requests commit_count diff_count snap_count looking_count
    num_alive_connections global_sessions local_sessions connection_drop_count connection_rejected
    connection_revalidate_count revalidate_count min_latency avg_latency max_latency znode_count
    ephemerals_count watch_count packets_received packets_sent bytes_received_count
    avg_election_time cnt_election_time avg_fsynctime cnt_fsynctime avg_snapshottime
    cnt_snapshottime
"""
ZABBIX_LEADER = """
    pending_syncs quorum_size synced_followers synced_non_voting_followers synced_observers learners
"""
ZABBIX_CLIENTS = """
    remote_socket_address max_latency min_latency avg_latency packets_received packets_sent
    outstanding_requests
"""
# The fields of `cons` that the Go client reads.
GO_CLIENT = "queued recved sent sid lop est to lcxid lzxid lresp llat minlat avglat maxlat"
NUMBER = re.compile(r"-?\d+(\.\d+)?(E-?\d+)?")


@pytest.fixture(scope="module")
def servers(kind):
    """A follower and a leader, each with a client."""
    with zk.Lab() as lab:
        ensemble = lab.ensemble([kind] * 3, CONFIG, tree.FLAGS)
        for server in ensemble:
            server.config |= zk.with_http()
        ensemble.start_led_by_last()
        clients = [tree.client(server) for server in ensemble]
        for server in ensemble:
            zk.wait_for("HTTP", lambda s=server: s.http("/commands/ruok"))
        yield ensemble[1], ensemble[3]
        del clients


@pytest.fixture(params=["follower", "leader"])
def server(request, servers):
    return servers[request.param == "leader"]


def test_readers_of_mntr(server):
    lines = server.word("mntr\n").splitlines()
    # Telegraf discards the whole response if one line does not match; others need two fields.
    telegraf = re.compile(r"^zk_(\w[\w\.\-]*)\s+([\w\.\-]+)")
    assert [line for line in lines if not telegraf.match(line)] == []
    values = dict(line.removeprefix("zk_").split("\t") for line in lines)
    leads = values["server_state"] == "leader"
    expected = (CLASSIC + NETDATA + (LEADER if leads else "")).split()
    numbers = [name for name in expected if name not in ("version", "server_state")]
    assert [name for name in numbers if not NUMBER.fullmatch(values.get(name, ""))] == []
    assert re.match(r"^\d+\.\d+\.\d+", values["version"])
    # collectd reads only the first 4096 bytes.
    first = server.word("mntr\r\n")[:4096]
    assert [name for name in CLASSIC.split() if f"zk_{name}\t" not in first] == []


def test_readers_of_stat(server):
    """Datadog depends on the order of the lines."""
    version, clients, rest = re.split(r"\nClients:\n|\n\n", server.word("stat"), maxsplit=2)
    assert re.match(r".*: (\d+\.\d+\.\d+)-.*", version)
    metricbeat = re.compile(r"^ /\S+:\d+\[\d+\]\(queued=\d+,recved=\d+,sent=\d+\)$")
    assert [line for line in clients.splitlines() if not metricbeat.match(line)] == []
    lines = [
        r"Latency min/avg/max: \d+/[\d.]+/\d+", r"Received: \d+", r"Sent: \d+",
        r"Connections: \d+", r"Outstanding: \d+", r"Zxid: 0x[0-9a-f]+", r"Mode: \w+",
        r"Node count: \d+",
    ]  # fmt: skip
    if "Mode: leader" in rest:
        lines.append(r"Proposal sizes last/min/max: -?\d+/-?\d+/-?\d+")
    assert re.fullmatch("\n".join(lines) + "\n", rest), rest


def test_readers_of_other_words(server):
    """The Go client reads `cons`, Solr `conf`, and kazoo `envi` with one read."""
    with_session = [line for line in server.word("cons").splitlines() if "sid=" in line]
    fields = re.findall(r"[(,](\w+)=", with_session[0])
    assert [name for name in GO_CLIENT.split() if name not in fields] == []
    conf = server.word("conf").splitlines()
    assert [line for line in conf if "=" not in line and line.strip() != "membership:"] == []
    client = KazooClient(server.address)
    client.start(20)
    assert client.server_version()[:3] == (3, 9, 5)
    client.stop()


def test_readers_of_commands(server):
    """Zabbix and Canonical's operator read AdminServer commands."""

    def command(name):
        return json.loads(server.http(f"/commands/{name}")[2])

    monitor = command("monitor")
    leads = monitor["server_state"] == "leader"
    expected = (ZABBIX + (ZABBIX_LEADER if leads else "")).split()
    assert [name for name in expected if name not in monitor] == []
    (first, *_) = command("connections")["connections"]
    assert [name for name in ZABBIX_CLIENTS.split() if name not in first] == []
    assert command("ruok")["error"] is None
    assert command("srvr")["version"].startswith("3.9.5")


def test_error_responses_that_tools_match(lab, kind):
    """Exporters and Solr match these sentences."""
    alone = lab.ensemble([kind] * 3, {"4lw.commands.whitelist": "mntr"})[1].start(wait=False)
    response = zk.wait_for("a response", lambda: alone.word("mntr"))
    assert "This ZooKeeper instance is not currently serving requests" in response
    assert alone.word("ruok").endswith("ruok is not executed because it is not in the whitelist.\n")
