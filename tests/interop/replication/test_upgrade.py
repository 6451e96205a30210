"""Rolling upgrade from the last release and rollback, and the files of all earlier ones."""

import json
import subprocess

import pytest

from harness import backups, releases, tree, zk
from harness.ensembles import CONFIG, Loads, assert_one_tree, put_many
from harness.operator_commands import Cluster


@pytest.fixture(params=[release.commit for release in releases.RELEASES])
def release(only_ours, request):
    return releases.binary(request.param)


@pytest.mark.long(keep=[f"{releases.LAST}-leader-last"])
@pytest.mark.parametrize("leader_first", [False, True], ids=["leader-last", "leader-first"])
@pytest.mark.parametrize("release", [releases.LAST], indirect=True)
def test_upgrade_and_rollback_under_load(lab, release, leader_first):
    """The leader is killed at every stage, so that each mix of versions holds an election."""
    ensemble = lab.ensemble([zk.OURS] * 3, CONFIG, tree.FLAGS, program=release).start()
    with Loads(ensemble) as loads:
        for program in (zk.binary(), release):
            while pending := [server for server in ensemble if server.program != program]:
                pending.sort(key=lambda server: server.mode() == "leader", reverse=leader_first)
                pending[0].stop()
                pending[0].program = program
                pending[0].start()
                loads.advance()
                leader = ensemble.leader()
                leader.kill()
                zk.wait_leader_among([server for server in ensemble if server is not leader])
                leader.start()
                loads.advance()
            loads.assert_nobody_lost()
    assert_one_tree(ensemble, loads.acknowledged())


@pytest.mark.long(keep=[releases.LAST])
@pytest.mark.parametrize(
    "release", [releases.COMMITS[it] for it in releases.since("0.3.0")], indirect=True
)
def test_the_backup_of_a_release_is_continued_and_restored(lab, release):
    def command(program, *arguments):
        return json.loads(subprocess.check_output([program, *map(str, arguments), "--json"]))

    cluster, backup = Cluster(lab), lab.directory / "backup"
    for number, program in enumerate([release, zk.binary()]):
        for server in cluster.servers:
            server.program = program
        with backups.superuser(cluster.start()) as client:
            backups.fill(client, f"/round{number}", 20)
            expected = backups.contents(client)
        assert command(program, "backup", backup, *cluster.options())["gap"] is None
        for server in cluster.servers:
            server.stop()

        target = backups.standalone(lab)
        command(zk.binary(), "restore", backup, "--config", target[1].config_file())
        with backups.superuser(target.start()) as client:
            assert backups.contents(client) == expected


@pytest.mark.long(keep=[releases.LAST])
def test_the_snappy_snapshots_of_a_release_are_read(lab, release):
    """Releases before 0.5.0 write no trailer."""
    flags = [*tree.FLAGS, "-Dzookeeper.snapshot.compression.method=snappy"]
    server = lab.server(zk.OURS, tree.CONFIG | {"snapCount": 100}, flags)
    server.program = release
    put_many(tree.client(server.start()), [f"/n{n}" for n in range(200)])
    expected = tree.dump(server)
    zk.wait_for("a snapshot", lambda: len(list(server.version_2.glob("*.snappy"))) > 1)
    server.stop()
    server.program = None
    # Every snapshot is the release's, and the server does not start without one.
    assert tree.dump(server.start()) == expected
