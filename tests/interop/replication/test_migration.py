"""A live Java ensemble becomes one of our servers and a Java one again: server by server, on the
same directories and configuration files, clients writing all the while."""

import pytest

from harness import tree, zk
from harness.ensembles import CONFIG, Loads, assert_one_tree, begin
from harness.reconfig import membership, reconfigure


@pytest.mark.long("leader-first")
@pytest.mark.parametrize("order", [(1, 2, 3), (3, 2, 1)], ids=["leader-last", "leader-first"])
def test_migration_under_load(lab, quorum_kind, long, order):
    ensemble = begin(lab, [zk.JAVA] * 3)
    for connection in tree.write(ensemble[1]):
        connection.end()  # Their sessions would expire while the trees are compared.
    with Loads(ensemble) as loads:
        for target in [quorum_kind, zk.JAVA] * (3 if long else 1):
            for number in order:
                server = ensemble[number]
                configured = server.config_file().read_bytes()
                server.stop()
                server.become(target).start()
                assert server.config_file().read_bytes() == configured
                loads.advance()
                assert len({s.mode() for s in ensemble} & {"leader", "follower"}) == 2
            loads.assert_nobody_lost()
    assert_one_tree(ensemble, ["/v", *loads.acknowledged()])


def test_migration_of_a_dynamic_ensemble(lab, quorum_kind):
    """With reconfigEnabled each server has written the membership into files of its own, which the
    other kind finds; and it changes while there are both."""
    ensemble = lab.ensemble([zk.JAVA] * 3, CONFIG | {"reconfigEnabled": "true"}, tree.FLAGS)
    lines = {}
    for number, server in enumerate(ensemble, 1):
        server.keeps_config = True
        lines[number] = f"server.{number}={server.config[f'server.{number}']}"
    ensemble.start_led_by_last()
    with Loads(ensemble) as loads:
        for target in (quorum_kind, zk.JAVA):
            for number, server in enumerate(ensemble, 1):
                server.stop()
                server.become(target).start()
                loads.advance()
                follower = next(n for n in lines if ensemble[n].mode() == "follower")
                for joining, leaving in [(None, str(follower)), (lines[follower], None)]:
                    reconfigure(ensemble, joining, leaving)
                loads.advance()
            loads.assert_nobody_lost()
    memberships = {membership(server) for server in ensemble}
    assert len(memberships) == 1 and all(line in min(memberships) for line in lines.values())
    assert_one_tree(ensemble, loads.acknowledged())


def test_all_servers_switch_to_java_after_their_first_start(lab, only_ours):
    """A Java leader serves the membership in its snapshot."""
    ensemble = begin(lab, [zk.OURS] * 3)
    expected = membership(ensemble[3])

    def is_stored(server):
        files = (file for file in server.version_2.glob("snapshot.*") if file.suffix != ".tmp")
        return any(expected.encode() in file.read_bytes() for file in files)

    zk.wait_for("snapshots with the membership", lambda: all(map(is_stored, ensemble)))
    ensemble.kill()
    for server in ensemble:
        server.become(zk.JAVA)
    assert [membership(server) for server in ensemble.start()] == [expected] * 3
