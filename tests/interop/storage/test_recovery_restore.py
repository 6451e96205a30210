"""Restoring a backup never moves zxids backwards."""

import shutil
import zlib

import pytest

import wire
from harness import backups, corruption, tree, zk
from harness.admin_server import SUPER, admin_command, try_restore, wait_for_http
from harness.corruption import assert_all_serve, last_zxid, paths_on, recover
from harness.ensembles import CONFIG, begin, is_logged
from harness.histories import errors, eventually, run_epochs, write
from harness.reconfig import membership, reconfigure
from harness.sessions import connect, java_password
from harness.zk import start
from wire import i64, string

pytestmark = corruption.ours_only


def download(server):
    """The file name and content of a backup."""
    wait_for_http(server)
    status, headers, snapshot = server.http("/commands/snapshot", headers=SUPER)
    assert status == 200
    return f"snapshot.{int(headers['last_zxid'], 16):x}", snapshot


def upload(server, snapshot):
    wait_for_http(server)
    return zk.wait_for("the rate limit", lambda: try_restore(server, snapshot))


def reconnect(server, client, seen):
    """The session id in the server's response: 0 if the session has expired."""
    again = wire.Connection(server.address, "again", [])
    response = again.connect(tree.LONG_LIVED, client.session, client.password, seen)
    assert response, f"a client that has seen {seen:#x} is refused"
    return again.session


@pytest.fixture
def standalone(lab):
    config = zk.with_http({"admin.rateLimiterIntervalInMS": 0})
    return lab.server(zk.OURS, config, tree.FLAGS).start()


@pytest.mark.parametrize("restart_as", (None, zk.OURS, zk.JAVA))
def test_clients_return_to_a_restored_standalone_server(standalone, restart_as):
    server = standalone
    paths, old_client = write([server], "kept"), tree.client(server)
    _, snapshot = download(server)
    for _ in range(2):
        write([server], "undone", 30)
        new_client, seen = tree.client(server), last_zxid(server)
        assert upload(server, snapshot) == 200
    # Its session follows the transactions that close the restored ones.
    tree.client(server).end()
    if restart_as:
        server.kill()
        server.become(restart_as).start()
    if restart_as == zk.JAVA:
        # Java has no session key, and would reject both clients whichever sessions it knows.
        for client in (old_client, new_client):
            client.password = java_password(client.session)
    assert last_zxid(server) > seen
    assert reconnect(server, old_client, seen) == 0
    assert reconnect(server, new_client, seen) == 0
    paths += write([server], "after")
    # The other implementation replays the log that follows the restored snapshot.
    server.kill()
    server.become(zk.OURS if restart_as else zk.JAVA).start()
    assert paths_on(server) == set(paths)
    assert server.mntr()["digest_mismatches_count"] == "0"
    assert not errors(server, ever=True)


def restore_file(server, name, snapshot):
    shutil.rmtree(server.version_2)
    server.version_2.mkdir()
    (server.version_2 / name).write_bytes(snapshot)


def test_clients_return_to_a_standalone_server_restored_from_a_file(standalone):
    paths, backup = write([standalone], "kept"), download(standalone)
    for _ in range(2):
        write([standalone], "undone")
        client, seen = tree.client(standalone), last_zxid(standalone)
        standalone.kill()
        restore_file(standalone, *backup)
        recover(standalone)
        assert reconnect(standalone.start(), client, seen) == 0
        assert paths_on(standalone) == set(paths)


def test_clients_return_to_an_ensemble_restored_from_a_standalone_server(lab, standalone):
    paths, backup = write([standalone], "kept"), download(standalone)
    ensemble = corruption.new_ensemble(lab)
    run_epochs(ensemble, "undone-1", "undone-2")
    start(*ensemble)
    client, seen = tree.client(ensemble[1]), last_zxid(ensemble[1])
    ensemble.stop()
    for server in ensemble:
        restore_file(server, *backup)
    start(*ensemble)
    assert reconnect(ensemble[1], client, seen) == 0
    assert paths_on(ensemble[1]) == set(paths)


def with_last_zxid(snapshot, zxid):
    content = snapshot[:-21] + i64(zxid)
    return content + i64(zlib.adler32(content)) + string("/")


def test_a_standalone_server_rejects_a_zxid_out_of_range(standalone):
    _, snapshot = download(standalone)
    paths, highest = write([standalone], "kept"), 2**63 - 1 - 2**48
    for zxid in (-(2**63), -1, highest + 1, 2**63 - 1):
        assert upload(standalone, with_last_zxid(snapshot, zxid)) == 500
        assert paths_on(standalone) == set(paths)
    corruption.wait_logged(standalone, "Snapshot zxid out of range")
    assert upload(standalone, with_last_zxid(snapshot, highest)) == 200
    assert highest <= last_zxid(standalone) < highest + 100
    write([standalone], "after")


def backed_up(lab, config=None):
    """A serving ensemble whose backup is several epochs old, and the paths in that backup."""
    ensemble = corruption.new_ensemble(lab, config=config)
    for server in ensemble:
        server.config |= zk.with_http()
        server.keeps_config = True
    paths = write(ensemble.start(), "kept")
    name, snapshot = download(ensemble[1])
    (lab.directory / name).write_bytes(snapshot)
    ensemble.stop()
    run_epochs(ensemble, "undone-1", "undone-2")
    return ensemble.start(), paths


def restore(lab, ensemble, by_hand):
    ensemble.stop()
    (snapshot,) = lab.directory.glob("snapshot.*")
    for server in ensemble:
        if by_hand:
            restore_file(server, snapshot.name, snapshot.read_bytes())
        else:
            backups.restore(server, snapshot)
    start(*ensemble)


def test_clients_return_to_a_restored_ensemble(lab):
    ensemble, paths = backed_up(lab)
    for by_hand in (True, False, True):
        write(ensemble, "undone")
        client, seen = tree.client(ensemble[1]), last_zxid(ensemble[1])
        restore(lab, ensemble, by_hand)
        for server in ensemble:
            assert reconnect(server, client, seen) == 0
        for server in ensemble:
            assert paths_on(server) == set(paths)
        zk.wait_for("the first new transaction", lambda: corruption.files(ensemble[1], "log"))
        assert corruption.zxid_of(corruption.files(ensemble[1], "log")[0]) > seen
    assert_all_serve(ensemble, paths)


def test_reconfig_takes_effect_in_a_restored_ensemble(lab):
    ensemble, paths = backed_up(lab, {"reconfigEnabled": "true"})
    absent = f"server.4=127.0.0.1:{zk.free_port()}:{zk.free_port()};127.0.0.1:{zk.free_port()}"

    def assert_voters(count):
        for server in ensemble:
            wait_for_http(server)
            assert membership(server).count("server.") == count
            assert len(admin_command(server, "voting_view")[1]["current_config"]) == count

    for by_hand in (True, False, True):
        reconfigure(ensemble, absent, None)
        eventually(lambda: assert_voters(4))
        restore(lab, ensemble, by_hand)
        reconfigure(ensemble, None, "4")
        eventually(lambda: assert_voters(3))
    ensemble.stop()
    assert_all_serve(ensemble.start(), paths)
    assert_voters(3)


def with_admin_servers(lab, kinds):
    ensemble = lab.ensemble(kinds, CONFIG, tree.FLAGS)
    for server in ensemble:
        server.config |= zk.with_http({"admin.rateLimiterIntervalInMS": 0})
    return ensemble


def snapshot_after(lab, earlier_epochs):
    """The paths and the snapshot of an ensemble with 200 writes in its last epoch."""
    source = with_admin_servers(lab, [zk.OURS] * 3)
    paths = run_epochs(source, *earlier_epochs) + write(source.start(), "restored", 200)
    _, snapshot = download(source[1])
    source.stop()
    return paths, snapshot


@pytest.mark.long("same-epoch")
@pytest.mark.parametrize("earlier", ([], ["a", "b", "c"]), ids=["same-epoch", "later-epoch"])
def test_a_java_leader_that_has_restored_a_later_zxid(lab, earlier):
    """No member serves without the writes that follow, and the manual's remedy keeps them."""
    paths, snapshot = snapshot_after(lab, earlier)
    ensemble = with_admin_servers(lab, [zk.OURS, zk.JAVA, zk.JAVA])
    ours, *java = ensemble
    start(*java)
    assert [upload(server, snapshot) for server in java] == [200, 200]
    ours.start(wait=not earlier)
    paths += write(java, "later")
    corruption.wait_logged(ours, "Leader reuses zxids")
    zk.wait_for("the member to stop serving", lambda: ours.mode() is None)
    if not earlier:
        assert admin_command(ours, "member_status")[1]["recovering"]

    name, snapshot = download(ensemble.leader())
    (lab.directory / name).write_bytes(snapshot)
    ensemble.stop()
    for server in ensemble:
        backups.restore(server, lab.directory / name)
    paths += write(ensemble.start(), "repaired")
    assert_all_serve(ensemble, paths)


@pytest.mark.long
def test_a_member_returns_once_the_restore_of_a_java_leader_is_undone(lab):
    _, wrong = snapshot_after(lab, ["a", "b", "c"])
    ours, *java = with_admin_servers(lab, [zk.OURS, zk.JAVA, zk.JAVA])
    start(*java)
    paths = write(java, "kept")
    _, right = download(zk.wait_leader_among(java))
    assert [upload(server, wrong) for server in java] == [200, 200]
    ours.start(wait=False)
    corruption.wait_logged(ours, "Leader reuses zxids")
    assert [upload(server, right) for server in java] == [200, 200]
    assert_all_serve([ours, *java], paths)


@pytest.mark.long
def test_recover_restores_a_quorum_that_a_restored_java_leader_has_stopped(lab):
    paths, snapshot = snapshot_after(lab, [])
    ensemble = with_admin_servers(lab, [zk.OURS, zk.OURS, zk.JAVA]).start_led_by_last()
    *ours, java = ensemble
    assert upload(java, snapshot) == 200
    for server in ours:
        server.stop()
        server.start()
    # A new session is a write.
    assert connect(java) is None
    for server in ours:
        corruption.wait_logged(server, "Leader reuses zxids")
        corruption.wait_logged(server, "No intact quorum")

    ours[0].stop()
    recover(ours[0])
    ours[0].start()
    assert_all_serve(ensemble, paths)
    paths += write(ensemble, "repaired")
    ensemble.stop()
    assert_all_serve(ensemble.start(), paths)


def test_a_zxid_that_java_repeats_for_a_malformed_request_stops_no_follower(lab):
    ensemble = begin(lab, [zk.OURS, zk.OURS, zk.JAVA])
    paths = write(ensemble, "before")
    client = tree.client(ensemble[3])
    client.send(wire.CREATE, b"\0")
    corruption.wait_logged(ensemble[3], "Failed to process")
    # That leader still proposes, but commits nothing more.
    client.send(wire.CREATE, wire.create("/next"))
    followers = [ensemble[1], ensemble[2]]
    zk.wait_for("the next proposal", lambda: all(is_logged(it, b"/next") for it in followers))
    ensemble[3].kill()
    assert_all_serve(followers, paths)
