"""Solr and Kafka keep their sessions and their data through leader failures."""

import contextlib
import http.client
import json
import re
import subprocess

import pytest

import wire
from harness import conda, ensembles, tree, zk

VALUES = [f"{n:02}" for n in range(50)]
LOGGING = """\
appender.console.type=Console
appender.console.name=console
appender.console.target=SYSTEM_ERR
rootLogger.level=INFO
rootLogger.appenderRef.console.ref=console
"""


class Distribution:
    """Solr's package, which includes a Kafka broker and depends on a recent JDK."""

    def __init__(self, directory):
        programs = conda.install("solr", "apache-solr=10.0.0")
        self.directory, self.root = directory, programs.parent / "libexec/apache-solr"
        (directory / "log4j2.properties").write_text(LOGGING)
        self.java = [
            programs / "java", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
            f"-Djava.io.tmpdir={directory}",
            f"-Dlog4j.configurationFile={directory}/log4j2.properties",
        ]  # fmt: skip

    @contextlib.contextmanager
    def running(self, arguments, is_ready):
        with open(self.directory / "log", "w") as log:
            process = subprocess.Popen(
                zk.with_death_signal([*self.java, *arguments]),
                cwd=self.root / "server",
                stdout=log,
                stderr=log,
            )
        try:
            zk.wait_for("startup", lambda: process.poll() is not None or is_ready(), 240, 0.5)
            assert process.poll() is None
            yield
            process.terminate()
            process.wait(120)
        finally:
            process.kill()
            process.wait()
            print(self.log()[-6000:])

    def log(self):
        return (self.directory / "log").read_text()


@pytest.fixture
def distribution(tmp_path):
    return Distribution(tmp_path)


@pytest.fixture
def ensemble(distribution, lab, quorum_kind):
    return lab.ensemble([quorum_kind] * 3).start()


def session_of(ensemble, ephemeral):
    reader = ensembles.synced(ensemble.leader())
    stat = tree.answer(reader, wire.EXISTS, wire.string(ephemeral) + b"\0").fields()
    reader.end()
    return int(re.search(r"owner=(-?\d+)", stat)[1])


def write_through_failures(ensemble, ephemeral, write):
    """Calls write(name) first, and again while each failed leader is down. Returns the names."""
    write("first")
    session = session_of(ensemble, ephemeral)
    failures = ["kill", "pause", "stop"]
    for failure in failures:
        leader = ensemble.leader()
        getattr(leader, failure)()
        zk.wait_leader_among([it for it in ensemble if it is not leader])
        # A client of a paused server would wait for most of its session timeout.
        leader.kill()
        write(failure)
        leader.start()
        assert session_of(ensemble, ephemeral) == session != 0
    return ["first", *failures]


@pytest.mark.long
def test_solr(distribution, ensemble, tmp_path):
    port, root = zk.free_port(), distribution.root
    properties = {
        "zkHost": ensemble.addresses,
        # The Overseer's election can hang after a reconnect, with Java servers too (SOLR-18301).
        "solr.cloud.overseer.enabled": "false",
        "solr.host.advertise": "127.0.0.1",
        "solr.host.bind": "127.0.0.1",
        "solr.port.listen": port,
        "solr.solr.home": tmp_path,
        "solr.logs.dir": tmp_path,
        "solr.install.dir": root,
        "solr.configset.default.confdir": root / "server/solr/configsets/_default/conf",
    }
    solr = [*(f"-D{k}={v}" for k, v in properties.items()), "-jar", "start.jar", "--module=http"]

    def request(path, body=None):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=180)) as it:
            headers = {"Content-Type": "application/json"}
            it.request("POST" if body else "GET", f"/solr/{path}", body, headers)
            response = it.getresponse()
            if response.status == 200:
                return json.load(response)
            print(path, response.read()[:500])
            return None

    def is_healthy():
        return zk.is_listening(port) and request("admin/info/health?requireHealthyCores=true")

    def retry(path, body=None):
        """Solr rejects requests while it registers its cores, as it does after each reconnect."""
        return zk.wait_for(path, lambda: is_healthy() and request(path, body), 120, 0.5)

    def write(name):
        retry(f"admin/collections?action=CREATE&name={name}&numShards=1")
        retry(f"{name}/update?commit=true", json.dumps([{"id": it} for it in VALUES]))

    with distribution.running(solr, is_healthy):
        names = write_through_failures(ensemble, f"/live_nodes/127.0.0.1:{port}_solr", write)
    # After a restart, the collections and their schemas can only come from the ensemble.
    with distribution.running(solr, is_healthy):
        for name in names:
            found = retry(f"{name}/select?q=*:*&rows=1000")["response"]["docs"]
            assert sorted(it["id"] for it in found) == VALUES
    ensembles.assert_one_tree(ensemble, [f"/collections/{it}/state.json" for it in names])


@pytest.mark.long
def test_kafka(distribution, ensemble, tmp_path):
    address = f"127.0.0.1:{zk.free_port()}"
    settings = {
        "broker.id": 1,
        "listeners": f"PLAINTEXT://{address}",
        "log.dirs": tmp_path / "topics",
        "log.cleaner.enable": "false",
        "auto.create.topics.enable": "false",
        "zookeeper.connect": ensemble.addresses,
        "zookeeper.session.timeout.ms": 30000,
    }
    config = tmp_path / "kafka.properties"
    config.write_text("".join(f"{k}={v}\n" for k, v in settings.items()))
    libraries = (
        "cross-dc-manager/lib",
        "modules/cross-dc/lib",
        "server/lib/ext",
        "server/solr-webapp/webapp/WEB-INF/lib",
    )
    classpath = ["-cp", ":".join(f"{distribution.root}/{it}/*" for it in libraries)]
    broker = [*classpath, "kafka.Kafka", config]

    def has_started():
        return "[KafkaServer id=1] started" in distribution.log()

    def topics(*arguments):
        source = zk.INTEROP / "java/kafka/Topics.java"
        command = [*distribution.java, *classpath, source, address, *arguments]
        return subprocess.check_output(zk.with_death_signal(command), text=True)

    with distribution.running(broker, has_started):
        names = write_through_failures(ensemble, "/brokers/ids/1", lambda it: topics(it, *VALUES))
    # After a restart, the list of topics can only come from the ensemble.
    with distribution.running(broker, has_started):
        records = zk.wait_for("the records", topics, 120).splitlines()
    assert sorted(records) == sorted(f"{name} {it}" for name in names for it in VALUES)
    ensembles.assert_one_tree(ensemble, [f"/brokers/topics/{it}" for it in names])
