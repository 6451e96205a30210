"""An interrupted restore from a member's own dataDir is repeated after the member has started."""

import json

import pytest

from harness import corruption, histories, tree, zk
from harness.backups import restore
from harness.operator_commands import FAILED, REFUSED, run

pytestmark = pytest.mark.usefixtures("only_ours")


@pytest.mark.parametrize("resyncs", [False, True], ids=["alone", "with a quorum"])
def test_a_start_does_not_end_an_interrupted_restore(lab, resyncs):
    ensemble = histories.new_ensemble(lab, [zk.OURS] * 3).start()
    first, kept = ensemble[1], histories.write(ensemble, "kept")
    point = ("--to-zxid", hex(corruption.last_zxid(first)))
    undone = histories.write(ensemble, "undone")
    ensemble.stop()
    # Writing this file fails after the old files are set aside.
    (first.version_2 / "currentEpoch.tmp").mkdir()
    restore(first, first.data, *point, code=FAILED)
    (first.version_2 / "currentEpoch.tmp").rmdir()
    if resyncs:
        histories.write(ensemble.start(), "later")
    else:
        first.start(wait=False).wait_logged("No intact quorum")
    ensemble.stop()

    restore(first, first.data, "--to-zxid", "0x100000001", code=REFUSED)
    for server in ensemble:
        assert restore(server, server.data, *point)["zxid"] == point[1]
    assert not (first.version_2 / "restoreTarget").exists()
    histories.assert_healthy(ensemble.start(), kept)
    assert {line.split(" ")[0] for line in tree.dump(first)}.isdisjoint(undone)


def test_warnings_are_in_the_json_report(lab):
    source, target = lab.server(zk.OURS).start(), lab.server(zk.OURS)
    histories.write([source], "some")
    source.stop()

    def warnings():
        done = run("restore", source.data, "--config", target.config_file(), "--json")
        printed = [line for line in done.stderr.splitlines() if line.startswith("Warning: ")]
        assert [f"Warning: {text}" for text in json.loads(done.stdout)["warnings"]] == printed
        return printed

    assert warnings() == []
    (source.version_2 / "currentEpoch").write_text("5")
    assert "its newest log is missing" in warnings()[0]
