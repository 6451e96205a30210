"""`ironkeeper restore --path`."""

import datetime
import re
import time
import zlib

import pytest
from kazoo.security import OPEN_ACL_UNSAFE, READ_ACL_UNSAFE, make_digest_acl

import wire
from harness import corruption, tree, zk
from harness.backups import FLAGS, contents, fill, moment, stalled, superuser, top_level
from harness.ensembles import Loads
from harness.operator_commands import FAILED, INVALID, NOT_AUTHORIZED, REFUSED, Cluster

pytestmark = pytest.mark.usefixtures("only_ours")
PRIVATE = [make_digest_acl("app", "secret", all=True)]


@pytest.fixture
def cluster(lab):
    return Cluster(lab, [zk.OURS], flags=FLAGS).start()


def restore(cluster, point, path, *options, **more):
    return cluster.json(
        "restore", cluster[1].data, "--to-time", point, "--path", path, *options, **more
    )


@pytest.mark.parametrize("tls", (False, True), ids=("plain", "tls"))
def test_a_deleted_subtree_comes_back_as_of_a_second_earlier(lab, tls):
    cluster, backup = Cluster(lab, tls=tls, flags=FLAGS).start(), lab.directory / "backup"
    cluster.run("backup", backup)
    with (
        Loads(cluster, 1, **cluster.kazoo_options()) as loads,
        superuser(cluster) as client,
    ):
        fill(client, "/apps/one/data", 10, 30_000)
        client.create("/apps/one/private", b"secret", PRIVATE)
        client.create("/apps/one/private/child", None, READ_ACL_UNSAFE)
        expected, complete = contents(client, "/apps"), time.time()
        zk.wait_for("a second to pass", lambda: time.time() > complete + 1.01)
        earlier = datetime.datetime.now(datetime.UTC) - datetime.timedelta(seconds=1)
        client.delete("/apps", recursive=True)
        cluster.run("backup", backup)
        command = ["restore", backup, "--to-time", earlier.isoformat(), "--path", "/apps/one"]

        assert cluster.json(*command, "--dry-run")["created"] == len(expected)
        assert not client.exists("/apps")
        with stalled(cluster, "--server", 200_000, *command):
            zk.wait_for("a part of the subtree", lambda: client.exists("/apps/one/data/n1"))
        assert 0 < cluster.json(*command)["created"] < len(expected)
        assert contents(client, "/apps") == expected
        # From the directory of a running member, with nothing left to do.
        report = restore(cluster, earlier.isoformat(), "/apps")
        assert [report[key] for key in ("created", "data_set", "acls_set", "counter_steps")] == [
            0
        ] * 4
        loads.advance()
        assert set(loads.acknowledged()) <= top_level(client)


def test_existing_and_newer_znodes(cluster):
    with superuser(cluster) as client:
        fill(client, "/a/b", 4)
        expected, point = contents(client, "/a/b"), moment()
        client.set("/a", b"outside")
        client.set("/a/b/n0", b"changed")
        client.set_acls("/a/b/n1", PRIVATE)
        client.delete("/a/b/n2")
        client.create("/a/b/newer", b"stays")
        report = restore(cluster, point, "/a/b", "--keep-existing")
        assert (report["created"], report["exceptions"]["kept"]["count"]) == (1, 2)
        changed = contents(client, "/a/b")
        assert changed["/a/b/n0"][0] == b"changed"

        command = ["restore", cluster[1].data, "--to-time", point, "--path", "/a/b", "--dry-run"]
        announced = cluster.run(*command).stderr.split("to overwrite")[1]
        assert {n for n in range(4) if f"/a/b/n{n}" in announced} == {0, 1}
        report = restore(cluster, point, "/a/b")
        assert (report["data_set"], report["acls_set"]) == (1, 1)
        assert contents(client, "/a/b") == expected | {"/a/b/newer": (b"stays", OPEN_ACL_UNSAFE)}
        assert client.get("/a")[0] == b"outside"
        undo = ["restore", cluster[1].data, "--to-zxid", report["zxid_before"], "--path", "/"]
        cluster.run(*undo, "--allow-root")
        assert contents(client, "/a/b") == changed

        client.delete("/a/b/n3")
        client.create("/a/b/n3", b"lock", ephemeral=True)
        assert "/a/b/n3" in restore(cluster, point, "/a/b", code=FAILED)["error"]
        assert client.get("/a/b/n3")[0] == b"lock"
    restore(cluster, point, "/a/b/newer", code=REFUSED)
    for path in ("/zookeeper", "/zookeeper/quota", "a", "/a/"):
        restore(cluster, point, path, code=INVALID)


@pytest.mark.parametrize("target", (zk.OURS, zk.JAVA))
def test_every_kind_of_znode(lab, target):
    cluster = Cluster(lab, [target], flags=FLAGS).start()
    raw = tree.client(cluster[1])
    with superuser(cluster) as client:
        client.create("/v/queue", makepath=True)
        tree.nodes(raw, "/v")
        items = [client.create("/v/queue/item-", b"%d" % n, sequence=True) for n in range(20)]
        for item in items[:15] + items[-1:]:
            client.delete(item)
        lock = client.create("/v/lock/", ephemeral=True, sequence=True, makepath=True)
        # The largest data that a setData can carry does not fit into a create.
        client.create("/v/large")
        client.set("/v/large", b"x" * (0xFFFFF - 28))
        expected, point = contents(client, "/v"), moment()
        client.delete("/v", recursive=True)

        exceptions = restore(cluster, point, "/v")["exceptions"]
        assert exceptions.keys() == {"ephemeral", "ttl"} and exceptions["ttl"]["count"] == 2
        assert contents(client, "/v") == expected and not client.exists(lock)
        assert client.create("/v/queue/item-", sequence=True) > items[-1]
        assert client.create("/v/lock/", sequence=True) > lock
    logged = b"".join(log.read_bytes() for log in cluster[1].version_2.glob("log.*"))
    for op, path in [(wire.CREATE_CONTAINER, "/v/box"), (wire.CREATE_TTL, "/v/ttl")]:
        # In a multi, the length of an operation comes between its type and its path.
        pattern = re.escape(wire.i32(op)) + b"(?:....)?" + re.escape(wire.string(path))
        assert len(re.findall(pattern, logged, re.DOTALL)) == 2
    assert cluster[1].mntr()["digest_mismatches_count"] == "0"


def test_a_reused_sequence_number_is_not_overwritten(cluster):
    with superuser(cluster) as client:
        old = [client.create("/q/", b"old", sequence=True, makepath=True) for _ in range(3)]
        point = moment()
        client.delete("/q", recursive=True)
        assert client.create("/q/", b"new", sequence=True, makepath=True) == old[0]
        report = restore(cluster, point, "/q", "--ignore-counters", "--dry-run")
        assert report["exceptions"].keys() == {"conflict", "counter"}
        error = restore(cluster, point, "/q", code=FAILED)["error"]
        assert old[0] in error and "submit the live item again" in error
        assert [client.get(path)[0] for path in old] == [b"new", b"old", b"old"]
        # Following the advice loses neither item.
        again = client.create("/q/", b"new", sequence=True)
        client.delete(old[0])
        assert again > old[-1] and restore(cluster, point, "/q")["created"] == 1
        assert [client.get(path)[0] for path in [*old, again]] == [b"old", b"old", b"old", b"new"]


@pytest.mark.parametrize("fields", ({}, {"command": b"old"}, {"command": b"new"}))
def test_a_new_sequential_znode_is_not_merged_but_a_restored_one_is_completed(cluster, fields):
    def submit(**children):
        job = client.create("/jobs/job-", sequence=True, makepath=True)
        for name, data in children.items():
            client.create(f"{job}/{name}", data)
        return job

    with superuser(cluster) as client:
        job, leaf = submit(command=b"old", done=b"yes"), submit()
        client.create("/jobs/job-", b"read-only", READ_ACL_UNSAFE, sequence=True)
        old, point = contents(client, "/jobs"), moment()
        client.delete("/jobs", recursive=True)
        assert (submit(**fields), submit()) == (job, leaf)
        new = contents(client, job)
        for path, conflicts in [("/jobs", [job, leaf]), (f"{job}/done", [job])]:
            error = restore(cluster, point, path, code=FAILED)["error"].split("Conflicts")[1]
            assert [it for it in (job, leaf) if it in error] == conflicts
            assert contents(client, job) == new

        client.delete("/jobs", recursive=True)
        restore(cluster, point, f"{job}/command", superuser=False)
        for created in (3, 0):
            assert restore(cluster, point, "/jobs", superuser=False)["created"] == created
        assert contents(client, "/jobs") == old


def test_masked_password_hashes_are_not_reported_as_changes(cluster):
    with superuser(cluster) as client:
        client.create("/a", b"", PRIVATE + READ_ACL_UNSAFE)
        point = moment()
        client.create("/later")
        for options in (["--dry-run"], []):
            report = restore(cluster, point, "/a", *options, superuser=False)
            assert (report["acls_set"], report["exceptions"]) == (0, {})

        client.set_acls("/a", [make_digest_acl("app", "other", all=True), *READ_ACL_UNSAFE])
        report = restore(cluster, point, "/a", "--dry-run", superuser=False)
        assert (report["acls_set"], report["exceptions"]["hidden_acl"]["paths"]) == (0, ["/a"])
        restore(cluster, point, "/a", superuser=False, code=NOT_AUTHORIZED)
        assert restore(cluster, point, "/a")["acls_set"] == 1


def test_a_counter_beyond_the_limit_is_refused(lab, cluster):
    with superuser(cluster) as client:
        path = client.create("/q/", b"item", sequence=True, makepath=True)
        source = lab.directory / "source"
        source.mkdir()
        for file in cluster[1].version_2.iterdir():
            (source / file.name).write_bytes(file.read_bytes())
        client.delete("/q", recursive=True)
        set_counter(source / "log.1", path, 2_000_000_000)
        command = ["restore", source, "--path", "/q"]
        assert "--ignore-counters" in cluster.run(*command, code=REFUSED).stderr
        assert not client.exists("/q")
        assert cluster.json(*command, "--ignore-counters")["exceptions"]["counter"]["paths"] == [
            "/q"
        ]


def set_counter(log, path, counter):
    """Ends the log with the creation of `path`, without a digest and with this parent cversion."""
    data = log.read_bytes()
    start = max(
        offset for offset, _ in corruption.records(log) if offset < data.index(path.encode())
    )
    txn = data[start + 12 :][: int.from_bytes(data[start + 8 : start + 12]) - 16] + wire.i32(
        counter
    )
    log.write_bytes(data[:start] + wire.i64(zlib.adler32(txn)) + wire.buffer(txn) + b"B")


def test_acls_and_quotas_apply_to_the_writes(lab):
    cluster = Cluster(lab, [zk.OURS], flags=[*FLAGS, "-Dzookeeper.enforceQuota=true"]).start()
    with superuser(cluster) as client:
        fill(client, "/a", 5)
        client.create("/a/private", b"secret", PRIVATE)
        client.create("/a/private/child")
        expected, point = contents(client, "/a"), moment()
        client.delete("/a", recursive=True)
        error = restore(cluster, point, "/a", superuser=False, code=NOT_AUTHORIZED)["error"]
        assert "Login required" in error and "/a/private" in error and not client.exists("/a")
        restore(cluster, point, "/a")
        client.delete("/a/private/child")
        error = restore(cluster, point, "/a", superuser=False, code=NOT_AUTHORIZED)["error"]
        assert "/a/private" in error and client.get_acls("/a/private")[0] == PRIVATE

        client.create("/zookeeper/quota/a/zookeeper_stats", b"count=0,bytes=0", makepath=True)
        client.create("/zookeeper/quota/a/zookeeper_limits", b"count=-1,bytes=-1=;countHardLimit=7")
        assert "Quota" in restore(cluster, point, "/a", code=FAILED)["error"]
        client.delete("/zookeeper/quota/a", recursive=True)
        assert restore(cluster, point, "/a")["created"] == 1
        assert contents(client, "/a") == expected
