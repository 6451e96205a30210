"""Ordinary histories cause no error in the log, and no files are set aside."""

import itertools
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from kazoo.client import KazooClient

import wire
from harness import corruption, histories, tree, zk
from harness.corruption import assert_all_serve
from harness.ensembles import put, put_many, synced
from harness.histories import assert_no_alarm, errors, write
from harness.reconfig import make_standalone, reconfigure
from harness.zk import start
from wire import buffer, create, i32, string

pytestmark = corruption.ours_only

# A follower that missed more than a few transactions gets a SNAP.
SNAP = ["-Dzookeeper.commitLogCount=5", "-Dzookeeper.snapshotSizeFactor=-1"]
JAVA_LEADS = [zk.OURS, zk.OURS, zk.JAVA]


def begin(lab, kinds=(zk.OURS,) * 3, flags=(), config=None):
    return histories.new_ensemble(lab, kinds, flags, corruption.CONFIG | (config or {}))


def restart_without_server_3(ensemble):
    """Restarts servers 1 and 2 in turn, then together, so that one of them leads. Then each is
    restarted again and has to catch up. Returns the paths written."""
    pair, paths = ensemble.servers[:2], []
    for server in pair:
        server.stop()
        start(server)
    ensemble.stop()
    start(*pair)
    for server in pair:
        paths += write(pair, f"restarted-{server.port}")
        server.stop()
        start(server)
        for each in pair:
            histories.eventually(lambda each=each: synced(each).end())
    return paths


def assert_quiet(servers):
    for server in servers:
        assert not errors(server, ever=True)
        assert not list(server.data.rglob("set-aside*"))


@pytest.mark.parametrize("recreated", (True, False), ids=("recreated", "drained"))
def test_znodes_are_deleted_while_a_follower_is_down(lab, recreated):
    ensemble = begin(lab, flags=SNAP).start_led_by_last()
    follower, _, leader = ensemble
    paths, client = write(ensemble, "item", 30), tree.client(leader)
    follower.stop()
    for path in paths:
        tree.must(client, wire.DELETE, string(path) + i32(-1))
    paths = paths if recreated else ["/next-item"]
    put(client, *paths)
    snapshots = int(leader.mntr()["snap_count"])
    start(follower)
    assert int(leader.mntr()["snap_count"]) == snapshots + 1
    paths += restart_without_server_3(ensemble)
    start(leader)
    assert_no_alarm(ensemble, paths)


def churn(server, paths, recreates, done):
    """Keeps a pipeline of writes to the paths going until `done` is set."""
    client = tree.client(server)
    scattered = (paths[n * 7919 % len(paths)] for n in itertools.count())
    while not done.is_set():
        for path in itertools.islice(scattered, 10):
            if recreates:
                client.send(wire.DELETE, string(path) + i32(-1))
                client.send(wire.CREATE, create(path))
            client.send(wire.SET_DATA, string(path) + buffer(b"new") + i32(-1))
        tree.must(client, wire.SYNC, string("/"))
        client.log.clear()
    client.end()


@pytest.mark.long("updates")
@pytest.mark.parametrize("recreates", (False, True), ids=("updates", "creates-and-deletes"))
def test_a_fuzzy_snapshot_from_a_java_leader(lab, recreates):
    ensemble = begin(lab, JAVA_LEADS, SNAP)
    joining, follower, leader = ensemble
    start(leader, follower)
    assert leader.mode() == "leader"
    paths, client = [f"/item-{n}" for n in range(10_000)], tree.client(leader)
    for first in range(0, len(paths), 500):
        put_many(client, paths[first : first + 500])
    snapshots, done = int(leader.mntr()["snap_count"]), threading.Event()

    def advance(server):
        goal = corruption.last_zxid(leader) + 200
        zk.wait_for("more writes", lambda: server.mode() and corruption.last_zxid(server) > goal)

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(churn, leader, paths, recreates, done)
        try:
            advance(leader)
            start(joining)
            advance(joining)
        finally:
            done.set()
        writer.result()
    assert int(leader.mntr()["snap_count"]) == snapshots + 1
    paths += restart_without_server_3(ensemble)
    for server in (joining, follower):
        assert corruption.paths_on(server) == set(paths)
    assert_quiet([joining, follower])


def test_digests_are_disabled_and_enabled_by_rolling_restarts(lab):
    ensemble = begin(lab).start()
    paths = write(ensemble, "before")
    for enabled in ("false", "true"):
        for server in sorted(ensemble, key=lambda server: server.mode() == "leader"):
            server.stop()
            paths += write([ensemble.leader()], f"down-{len(paths)}", 5)
            server.flags = [*tree.FLAGS, f"-Dzookeeper.digest.enabled={enabled}"]
            start(server)
            paths += write([server], f"up-{len(paths)}", 5)
    paths += restart_without_server_3(ensemble)
    start(ensemble[3])
    assert_no_alarm(ensemble, paths)


@pytest.mark.long("ISO-8859-1")
@pytest.mark.parametrize("encoding", ("US-ASCII", "ISO-8859-1"))
def test_a_java_leader_computes_digests_in_another_encoding(lab, encoding):
    ensemble = begin(lab, JAVA_LEADS)
    ensemble[3].flags.append(f"-Dfile.encoding={encoding}")
    ensemble.start_led_by_last()
    paths = [f"/{name}-{n}" for name in ("\u00e4\u4e16", "plain") for n in range(80)]
    # A follower that cannot explain a digest resyncs, which may interrupt the client.
    client = KazooClient(ensemble.addresses, command_retry={"max_tries": -1, "deadline": 60})
    client.start(30)
    try:
        for path in paths:
            client.retry(client.ensure_path, path)
    finally:
        client.stop()
        client.close()
    assert_all_serve(ensemble, paths)
    paths += restart_without_server_3(ensemble)
    # Finally the files that Java wrote are migrated.
    start(ensemble[3].become(zk.OURS))
    assert_all_serve(ensemble, paths)
    assert_quiet(ensemble.servers[:2])
    assert not errors(ensemble[3])
    assert not list(ensemble[3].data.rglob("set-aside*"))


def test_a_non_ascii_znode_is_created_and_deleted_within_one_batch(lab):
    ensemble = begin(lab, JAVA_LEADS)
    ensemble[3].flags.append("-Dfile.encoding=ISO-8859-1")
    paused, other, leader = ensemble.start_led_by_last()
    # The leader's remaining follower has to agree with its digests.
    other.stop()
    other.flags = leader.flags
    start(other.become(zk.JAVA))
    client, path, paths = tree.client(leader), "/lock-\u00e9", []
    for attempt in range(3):
        paused.pause()
        tree.must(client, wire.CREATE, wire.create(path, b""))
        tree.must(client, wire.DELETE, wire.string(path) + wire.i32(-1))
        paused.resume()
        paths += write([leader], f"after-{attempt}", 1)
        assert_all_serve(ensemble, paths)
    assert_quiet([paused])


@pytest.mark.parametrize("origin", ("standalone", "single-voter"))
def test_one_server_grows_to_three_by_restart(lab, origin):
    ensemble = begin(lab)
    first, members = ensemble[1], dict(ensemble[1].config)
    if origin == "standalone":
        make_standalone(first)
    else:
        first.config |= {"standaloneEnabled": "false", "server.2": None, "server.3": None}
    paths = write([first.start()], "alone")
    first.stop()
    first.config = members
    (first.data / "myid").write_text("1\n")
    start(first, ensemble[2])
    start(ensemble[3])
    assert_no_alarm(ensemble, paths)


def test_one_server_grows_to_three_by_reconfig(lab):
    ensemble = begin(lab, config={"reconfigEnabled": "true", "standaloneEnabled": "false"})
    for number, server in enumerate(ensemble, 1):
        server.config |= {f"server.{later}": None for later in range(number + 1, 4)}
    paths = write([ensemble[1].start()], "alone")
    for number in (2, 3):
        server, key = ensemble[number], f"server.{number}"
        start(server)
        reconfigure(ensemble, f"{key}={server.config[key]}", None)
    assert_no_alarm(ensemble, paths)
    ensemble[1].stop()
    ensemble.leader()
    assert_all_serve(ensemble.servers[1:], paths)
