"""Metrics as Prometheus scrapes them: each that Java 3.9.5 has, in the same roles, of the same type
and with the same labels. `tests/golden/metrics.txt` has Java's."""

import json
import os
import re
import socket
import time

import pytest

import wire
from harness import tree, zk
from harness.admin_server import SUPER
from harness.client_tls import settings
from harness.ensembles import CONFIG
from harness.metrics import GOLDEN, java_s, read, scrape, with_metrics
from wire import create, flag, string


@pytest.fixture(scope="module")
def texts(kind):
    """What a server answers in each role."""
    if kind != zk.OURS:
        pytest.skip("Java's provider needs a library that is not in its packages here")
    with zk.Lab() as lab:
        alone = with_metrics(lab.server(kind, flags=tree.FLAGS)).start()
        ensemble = lab.ensemble([kind] * 3, CONFIG, tree.FLAGS, observers=[1])
        for server in ensemble:
            with_metrics(server)
        ensemble[3].start(wait=False)
        found = {"looking": zk.wait_for("metrics", lambda: scrape(ensemble[3]))}
        for number in (1, 2):
            ensemble[number].start(wait=False)
        ensemble.wait_serving()
        clients = []
        for server in (alone, ensemble[3]):
            client = tree.client(server)
            tree.must(client, wire.CREATE, create('/a"b\\c', b"x"))
            tree.must(client, wire.GET_DATA, string('/a"b\\c') + flag(False))
            clients.append(client)
        for server in (alone, *ensemble):
            found[server.mode()] = scrape(server)
        yield found
        del clients


@pytest.mark.parametrize("role", ["looking", "standalone", "follower", "leader", "observer"])
def test_metrics_of_each_role(texts, role):
    status, content_type, text = texts[role]
    assert (status, content_type) == (200, "text/plain; version=0.0.4; charset=utf-8")
    kinds, samples = read(text)
    java = java_s(role)
    assert {name: kinds.get(name) for name in java} == {
        name: kind for name, (kind, _) in java.items()
    }
    for name, (kind, expected) in java.items():
        # A summary by key has nothing before the first key; so had Java's when it was recorded.
        if samples[name] and (kind, expected) != ("summary", "-"):
            found = dict.fromkeys(labels.get("quantile") for _, labels, _ in samples[name])
            assert (",".join(filter(None, found)) or "-") == expected, name
    # Gauges that Java does not have in this role would be counted by whoever adds them up.
    known = {line.split()[0] for line in GOLDEN.read_text().splitlines()}
    assert (kinds.keys() & known) - java.keys() == set()


def test_values(texts):
    _, samples = read(texts["standalone"][2])
    (_, _, nodes), *_ = samples["znode_count"]
    assert nodes == 6
    # Text of clients stays text.
    reads = [
        (labels["key"], labels.get("quantile")) for _, labels, _ in samples["read_per_namespace"]
    ]
    assert reads == [('a\\"b\\\\c', quantile) for quantile in ("0.5", None, None)]
    assert samples["process_resident_memory_bytes"][0][2] > 1 << 20


def test_who_is_turned_away(lab, kind):
    if kind != zk.OURS:
        pytest.skip("Java does not count them by limit")
    server = with_metrics(lab.server(kind, {"maxClientCnxns": 1})).start()
    connections = []

    def refused():
        connections.append(socket.create_connection((server.host, server.port)))
        found = read(scrape(server)[2])[1]["refused_clients_total"]
        return {labels["key"] for _, labels, count in found if count} == {"maxClientCnxns"}

    zk.wait_for("a refusal to be counted", refused)
    for connection in connections:
        connection.close()


def test_other_requests(lab, kind):
    if kind != zk.OURS:
        pytest.skip("Java's provider needs a library that is not in its packages here")
    server = with_metrics(lab.server(kind)).start()
    zk.wait_for("metrics", lambda: scrape(server))
    port = server.config["metricsProvider.httpPort"]
    assert [server.http(path, port=port)[0] for path in ("/", "/metrics/", "/commands")] == [
        404
    ] * 3
    assert scrape(server, "TRACE")[0] == 403
    # Four-letter words do not change with it: tools read them line by line.
    assert server.mntr()["znode_count"] == "5"


def test_a_certificate_that_ends_soon(lab, kind, authority, program_with_tls):
    """Is told in metrics, on the page and in the log."""
    if kind != zk.OURS:
        pytest.skip("Java does not look")
    file = authority / "ends-soon.pem"
    file.write_text("".join(part.read_text() for part in authority.issue("ending", days=12)))
    files = {"ssl.keyStore.location": file, "ssl.trustStore.location": authority.pem}
    lines = {"secureClientPort": zk.free_port(), "secureClientPortAddress": "127.0.0.1"} | files
    server = with_metrics(lab.server(kind, zk.with_http(lines))).start()
    name = "certificate_end_timestamp_seconds"

    def ends():
        answer = scrape(server)
        return answer and read(answer[2])[1][name]

    ((_, labels, when),) = zk.wait_for("it to look at the certificate", ends)
    days = (when - time.time()) / 86400
    assert (labels, 11 < days <= 12) == ({"key": "ssl.keyStore.location"}, True)
    said = re.compile("ends in 1[12] days")
    assert said.search(troubles(server)) and "CN=ending" in troubles(server)
    assert said.search(server.log.read_text())


def troubles(server):
    """What stands on the server's page."""
    return "\n".join(json.loads(server.http("/overview")[2])["troubles"])


def test_slow_and_full_disks(lab, kind):
    """Each is told in metrics, on the page and in the log. On a small disk of the server's own."""
    if kind != zk.OURS:
        pytest.skip("Java does not look")
    if os.geteuid() != 0:
        pytest.skip("only root makes a disk")
    lines = zk.with_http({"fsync.warningthresholdms": 0})
    server = with_metrics(lab.server(kind, lines, tree.FLAGS))
    mount = f'mount -t tmpfs -o size=8m none {server.data} && exec "$0" "$@"'
    server.launcher = ["unshare", "--mount", "sh", "-c", mount]
    server.start()
    client = tree.client(server)
    for n in range(5):
        tree.must(client, wire.CREATE, create(f"/{n}", bytes(1_000_000)))
    snapshot = "/commands/snapshot?streaming=false"
    status = zk.wait_for("HTTP", lambda: server.http(snapshot, headers=SUPER))[0]
    assert status == 500
    _, samples = read(scrape(server)[2])
    assert [samples[name][0][2] > 0 for name in ("failed_snapshots", "slow_fsyncs_total")] == [
        True, True]  # fmt: skip
    assert "no snapshot could be written to" in troubles(server)
    zk.wait_for("slow syncs on the page", lambda: "was slow of late" in troubles(server))
    log = server.log.read_text()
    assert all(
        text in log for text in ("no snapshot", "fsync-ing the write ahead log", "has room for")
    )


def test_who_asks_for_commands_without_tls_is_counted(lab, kind, authority, program_with_tls):
    lines = {name.replace("ssl.", "ssl.quorum."): v for name, v in settings(authority).items()}
    lines |= {"admin.portUnification": "true"}
    for each in (zk.JAVA, kind):
        server = lab.server(each, zk.with_http(lines)).start()
        zk.wait_for("HTTP", lambda s=server: s.http("/commands/ruok"))
        assert server.mntr()["insecure_admin_count"] == "1"
