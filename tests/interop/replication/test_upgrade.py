"""Rolling upgrade from earlier releases, and rollback, under load."""

import pytest

from harness import releases, tree, zk
from harness.ensembles import CONFIG, Loads, assert_one_tree, wait_leader_among


@pytest.fixture(params=["a0c898d", "793a6fb", "8ee3517", "406def3"])
def release(only_ours, long, request):
    if not long:
        pytest.skip("only with --long")
    return releases.binary(request.param)


@pytest.mark.parametrize("leader_first", [False, True], ids=["leader-last", "leader-first"])
def test_upgrade_and_rollback_under_load(lab, release, leader_first):
    """The leader is killed at every stage, so that each mix of versions holds an election."""
    ensemble = lab.ensemble([zk.OURS] * 3, CONFIG, tree.FLAGS)
    for server in ensemble:
        server.program = release
    ensemble.start()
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
                wait_leader_among([server for server in ensemble if server is not leader])
                leader.start()
                loads.advance()
            loads.assert_nobody_lost()
    assert_one_tree(ensemble, loads.acknowledged())
