"""A leader whose tree has diverged silently does not overwrite the data of intact followers."""

import struct
import zlib

import pytest

import wire
from harness import tree, zk
from harness.admin_server import SUPER, admin_command, wait_for_http
from harness.ensembles import SLOW_DETECTION, assert_equal_trees
from harness.histories import eventually, new_ensemble, write
from harness.log_files import files, last_logged
from harness.zk import kill, launch, start

pytestmark = pytest.mark.usefixtures("only_ours")
PATH, ORIGINAL, ALTERED = "/value", b"original value", b"modified value"
# The size of a checksum and the path "/" that follows it; of a digest with its zxid and version.
SEAL, DIGEST = 13, 20


def alter_snapshot(server):
    """Replaces the value in the newest snapshot, and keeps its digest and checksums valid."""
    snapshot = files(server, "snapshot")[-1]
    old = snapshot.read_bytes()
    new = bytearray(old.replace(ORIGINAL, ALTERED))
    # The stat follows the value and the ACL's index. In a digest, pzxid is its third field.
    stat = old[old.index(ORIGINAL) + len(ORIGINAL) + 8 :][:60]
    hashed = stat[:16] + stat[52:] + stat[16:52]
    before, after = (zlib.crc32(PATH.encode() + value + hashed) for value in (ORIGINAL, ALTERED))
    first = old.index(wire.string("/"), old.rindex(ORIGINAL)) + len(wire.string("/"))
    second = first + SEAL + DIGEST
    (digest,) = struct.unpack_from(">q", old, second - 8)
    struct.pack_into(">q", new, second - 8, digest - before + after)
    # The last zxid has a third seal, if the snapshot has that field.
    for seal in (first, second, len(old) - SEAL):
        struct.pack_into(">q", new, seal, zlib.adler32(new[:seal]))
    snapshot.write_bytes(new)


def value_on(server):
    reader = tree.client(server)
    value = tree.answer(reader, wire.GET_DATA, wire.string(PATH) + wire.flag(False)).text()
    reader.end()
    return value


def wait_equal_logs(*servers):
    zk.wait_for("equal logs", lambda: len({last_logged(server) for server in servers}) == 1)


def test_a_follower_that_has_not_compared_its_tree_does_not_confirm_the_leader(lab):
    """The lagging server gets a DIFF whose digests are right, so it establishes the leader. Only
    the next transaction can show it the difference, which the current server finds at once."""
    ensemble = new_ensemble(lab, [zk.OURS] * 3, [SLOW_DETECTION])
    lagging, current, leader = ensemble
    leader.config |= zk.with_http()
    ensemble.start_led_by_last()
    writer = tree.client(leader)
    tree.must(writer, wire.CREATE, wire.create(PATH, ORIGINAL))
    writer.end()
    wait_equal_logs(*ensemble)
    lagging.kill()
    kept = write(ensemble, "missed")
    wait_equal_logs(current, leader)
    wait_for_http(leader)
    assert admin_command(leader, "snapshot?streaming=false", headers=SUPER)[0] == 200
    kill(leader, current)
    alter_snapshot(leader)

    start(leader, lagging)
    assert leader.mode() == "leader"
    launch(current)
    # The first mismatch only causes a reload. A session would be a transaction, so none is opened.
    mismatch = "Data diverged from server 3"
    zk.wait_for("the second mismatch", lambda: current.log.read_text().count(mismatch) >= 2)

    eventually(lambda: assert_equal_trees(ensemble.servers, kept, with_config=False))
    assert [eventually(lambda s=s: value_on(s)) for s in ensemble] == [ORIGINAL] * 3
    assert not [*lagging.data.glob("set-aside.*"), *current.data.glob("set-aside.*")]
