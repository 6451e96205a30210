"""The manual's failback keeps every write. One by hand that loses some raises an alert."""

import json
import shutil
from itertools import product

import pytest

from harness import backups, operator_commands, zk
from harness.corruption import assert_all_serve
from harness.histories import write
from harness.operator_commands import UNHEALTHY, Cluster
from harness.reconfig import make_standalone
from harness.zk import kill, launch, start

pytestmark = pytest.mark.usefixtures("only_ours")

DISCARDED, IGNORED = "Writes discarded", "Later data ignored"


class Outage:
    """Servers 1 and 2 have failed. The public methods are the ways in which server 3 continues."""

    def __init__(self, lab, **config):
        self.lab = lab
        self.cluster = Cluster(lab, config={"standaloneEnabled": "false"} | config).start()
        self.failed, self.survivor = self.cluster.servers[:2], self.cluster[3]
        self.paths = write(self.cluster.servers, "before")
        self.original = dict(self.survivor.config)
        self.serving = [self.survivor]

    def _fail(self, has_elected=False):
        """`has_elected`: the others first elect a leader without the survivor."""
        if has_elected:
            self.survivor.kill()
            zk.wait_leader_among(self.failed, 30)
        self.cluster.kill()

    def _serve(self):
        start(*self.serving)
        self.paths += write(self.serving, f"outage{len(self.paths)}")

    def _without_peers(self):
        self.survivor.config |= {"server.1": None, "server.2": None}

    def standalone_after_a_partition(self):
        self._fail(has_elected=True)
        make_standalone(self.survivor)
        self.survivor.config["standaloneEnabled"] = None
        self._serve()

    def sole_voter_after_a_partition(self):
        self._fail(has_elected=True)
        self._without_peers()
        self._serve()

    def sole_voter(self):
        self._fail()
        self._without_peers()
        self._serve()

    def restored_from_its_data(self):
        self._fail(has_elected=True)
        self._without_peers()
        copy = shutil.copytree(self.survivor.data, self.lab.directory / "survivor")
        backups.restore(self.survivor, copy)
        self._serve()

    def recovered(self):
        self._fail()
        operator_commands.run("recover", self.survivor.config_file())
        self._serve()

    def recovered_and_reconfigured(self):
        self.recovered()
        self.cluster.run("member", "remove", 1, 2, via=self.survivor)
        self.survivor.wait_logged("a quorum of voters is reachable again")
        self.survivor.wait_serving()
        self.paths += write(self.serving, "reconfigured")

    def at_another_address(self):
        self._fail()
        self._without_peers()
        self.survivor.config["server.3"] = line("127.0.0.3", self.survivor)
        self._serve()

    def wildcard_with_temporary_peers(self):
        self._fail()
        peers = self.lab.ensemble((zk.OURS,) * 2, self.cluster.shared_config())
        lines = {f"server.{n}": peers[n].config[f"server.{n}"] for n in (1, 2)}
        own = self.original["server.3"]
        self.survivor.config |= lines | {"server.3": own.replace("127.0.0.1", "0.0.0.0", 1)}
        self.original["server.3"] = self.survivor.config["server.3"]
        for peer in peers:
            peer.config |= {"server.3": own, "admin.enableServer": "false"}
            shutil.copytree(self.survivor.version_2, peer.version_2)
        self.serving += peers
        self._serve()

    def end(self):
        """Stops the second site, and puts the original configuration back."""
        for server in self.serving:
            server.stop()
        self.survivor.config = self.original
        (self.survivor.data / "myid").write_text("3\n")

    def restore_everywhere(self, source):
        self.cluster.stop()
        for server in self.cluster.servers:
            backups.restore(server, source)
        # The order that loses the survivor's writes without a restore.
        start(*self.failed)
        start(self.survivor)
        assert_all_serve(self.cluster.servers, self.paths)

    def wait_for_alert(self, name):
        def is_listed():
            return name in self.cluster.run("member", "list", code=None).stdout

        zk.wait_for(f"member list to show '{name}'", is_listed, 60, every=0.2)

    def assert_healthy(self):
        def is_healthy():
            done = self.cluster.run("member", "list", code=None)
            return done.returncode == 0 and not (DISCARDED in done.stdout or IGNORED in done.stdout)

        zk.wait_for("a healthy ensemble", is_healthy, every=0.2)


def line(host, server):
    return f"{host}:{zk.free_port()}:{zk.free_port()}:participant;{server.address}"


def alerts(server):
    status, _, body = server.http("/commands/health")
    assert status == 200
    return " ".join(json.loads(body)["alerts"])


WAYS = [
    Outage.standalone_after_a_partition,
    Outage.sole_voter_after_a_partition,
    Outage.at_another_address,
    Outage.wildcard_with_temporary_peers,
]


@pytest.mark.long
@pytest.mark.parametrize(
    ("way", "reconfig"),
    [
        *product([*WAYS, Outage.restored_from_its_data, Outage.recovered], ["false", "true"]),
        (Outage.recovered_and_reconfigured, "true"),
    ],
)
def test_the_manuals_failback_keeps_every_write(lab, way, reconfig):
    outage = Outage(lab, reconfigEnabled=reconfig)
    way(outage)
    backup = lab.directory / "backup"
    outage.cluster.run("backup", backup, via=outage.survivor)
    outage.end()
    # The failed hosts boot with their old data, and elect a leader.
    start(*outage.failed)
    outage.restore_everywhere(backup)
    outage.assert_healthy()


def with_discarded_writes(lab, way):
    outage = Outage(lab)
    way(outage)
    outage.end()
    if way != Outage.standalone_after_a_partition:
        # Only a leader with a later epoch replaces the survivor's data.
        for _ in range(2):
            start(*outage.failed)
            kill(*outage.failed)
    launch(outage.survivor, outage.failed[0])
    start(outage.failed[1])
    outage.wait_for_alert(DISCARDED)
    outage.survivor.wait_serving()
    assert IGNORED not in outage.cluster.run("member", "list", code=None).stdout
    return outage


@pytest.mark.long(keep=["standalone_after_a_partition"])
@pytest.mark.parametrize("way", WAYS)
def test_discarded_writes_are_reported_and_can_be_restored(lab, way):
    outage = with_discarded_writes(lab, way)
    outage.survivor.stop()
    start(outage.survivor)
    assert DISCARDED in alerts(outage.survivor)

    [folder] = outage.survivor.data.glob("set-aside.*")
    outage.restore_everywhere(shutil.copytree(folder, lab.directory / "copy"))
    outage.assert_healthy()


@pytest.mark.long
def test_removing_the_set_aside_files_accepts_the_loss(lab):
    outage = with_discarded_writes(lab, Outage.standalone_after_a_partition)
    operator_commands.run("set-aside", "remove", outage.survivor.config_file())
    outage.assert_healthy()

    # Later files have nothing to do with those writes.
    state = outage.survivor.version_2 / "memberState"
    zk.wait_for("the next health check", lambda: "\ndiscarded=0\n" in state.read_text())
    (outage.survivor.version_2 / "truncated.20270101-000000.log.1").write_text("other")
    assert operator_commands.run("set-aside", "list", outage.survivor.config_file()).stdout
    assert DISCARDED not in alerts(outage.survivor)


@pytest.mark.long(keep=["sole_voter-restore"])
@pytest.mark.parametrize("remedy", ["restore", "discard"])
@pytest.mark.parametrize("way", [Outage.sole_voter, *WAYS[2:]])
def test_ignored_later_data_is_reported(lab, way, remedy):
    outage = Outage(lab, failoverTimeoutMs=10_000)
    way(outage)
    outage.end()
    # Their leader takes the survivor's epoch, so the survivor cannot resync from it.
    start(*outage.failed)
    launch(outage.survivor)
    # Each session of `member list` would bring the leader nearer to the survivor's last zxid.
    leader = outage.cluster.leader()
    zk.wait_for("the alert", lambda: IGNORED in alerts(leader), 60, every=0.2)
    outage.wait_for_alert(IGNORED)
    outage.survivor.stop()
    if remedy == "restore":
        outage.restore_everywhere(shutil.copytree(outage.survivor.data, lab.directory / "copy"))
    else:
        outage.survivor.version_2.rename(lab.directory / "moved")
        start(outage.survivor)
    outage.assert_healthy()


@pytest.mark.long
def test_a_standalone_server_that_is_grown_from_copies_raises_no_alert(lab):
    cluster = Cluster(lab, flags=["-Dzookeeper.forceSnapshotSync=true"])
    *copies, original = cluster.servers
    back = make_standalone(original)
    write([original.start()], "alone")
    with backups.superuser(cluster, original) as client:
        client.set("/", b"1")
    original.stop()
    back()
    for server in copies:
        shutil.copytree(original.version_2, server.version_2)
    start(*copies)
    with backups.superuser(cluster, *copies) as client:
        client.set("/", b"2")
    start(original)
    original.wait_logged("Getting a snapshot")
    assert DISCARDED not in alerts(original)


@pytest.mark.long
def test_reads_in_a_standalone_run_raise_no_alert(lab):
    cluster = Cluster(lab).start()
    with backups.superuser(cluster, cluster[1]) as client:
        client.create("/state")
        client.set("/state", b"1")
    cluster[1].stop()
    back = make_standalone(cluster[1])
    with backups.superuser(cluster, cluster[1].start()) as client:
        assert client.get("/state")[0] == b"1"
    cluster[1].stop()
    back()
    cluster[3].stop()
    start(cluster[3])
    with backups.superuser(cluster, cluster[2]) as client:
        client.set("/state", b"2")
    start(cluster[1])
    assert DISCARDED not in alerts(cluster[1])


@pytest.mark.long
def test_member_list_fails_on_a_second_leader(lab):
    outage = Outage(lab, reconfigEnabled="true")
    outage.recovered_and_reconfigured()
    outage.end()
    outage.survivor.keeps_config = True
    copy = shutil.copytree(outage.survivor.data, lab.directory / "copy")
    for server in outage.cluster.servers:
        backups.restore(server, copy)
    start(*outage.failed)
    start(outage.survivor)
    report = outage.cluster.json("member", "list", via=outage.failed[0], code=UNHEALTHY)
    assert [it["health"] for it in report["members"]].count("second leader") == 1
