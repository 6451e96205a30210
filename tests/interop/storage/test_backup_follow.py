"""`ironkeeper backup --follow`. tests/bench/backup.py measures how soon it saves a write."""

import fcntl
import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from kazoo.security import make_digest_acl

import wire
from harness import corruption, tree, zk
from harness.admin_server import digest
from harness.backups import (
    FLAGS,
    Follower,
    contents,
    files,
    fill,
    moment,
    restore,
    restored,
    standalone,
    superuser,
    top_level,
)
from harness.ensembles import Loads
from harness.metrics import samples, with_metrics
from harness.operator_commands import PASSWORD, USER, Cluster, audit_records, run, start
from harness.prerequisites import unavailable
from harness.reconfig import make_standalone
from harness.sasl import MODULE

pytestmark = pytest.mark.usefixtures("only_ours")


def mark(cluster, follower, path, *servers):
    """Creates a znode, and waits until the backup has it."""
    with superuser(cluster, *servers) as client:
        zxid = client.create(path, include_data=True)[1].czxid
    follower.wait_saved(zxid)
    return hex(zxid)


def generations(backup):
    """The number and the link of each."""
    manifest = (backup / "backup.manifest").read_text()
    return [(int(n), link) for n, link in re.findall(r"generation (\d+) (\w+)", manifest)]


def logs(backup):
    """Unlike rglob, os.walk tolerates a generation that expires meanwhile."""
    paths = (Path(parent, name) for parent, _, names in os.walk(backup) for name in names)
    return {path for path in paths if path.name.startswith("log.")}


@pytest.mark.long
def test_a_backup_account_is_introduced_and_changed_without_a_gap(lab):
    """The servers require certificates and SASL, and the backup knows only their AdminServers."""
    jaas, backup = lab.directory / "jaas.conf", lab.directory / "backup"
    jaas.write_text(f'Server {{ {MODULE} required user_app="secret"; }};')
    flags = [*FLAGS, f"-Djava.security.auth.login.config={jaas}"]
    config = {"sessionRequireClientSASLAuth": "true", "failoverTimeoutMs": 10_000}
    cluster = Cluster(lab, tls=True, config=config, flags=flags).start()
    login = {"mechanism": "DIGEST-MD5", "username": "app", "password": "secret"}

    def options(user, password):
        file = lab.directory / f"password-{password}"
        file.write_text(password)
        admins = ",".join(map(cluster.admin_url, cluster))
        stores = ["--truststore", cluster.authority.pem, "--keystore", cluster.keystore("backup")]
        return ["--admin", admins, *stores, "--user", user, "--password-file", file]

    def save_private_znode(follower):
        client = cluster.client(sasl_options=login)
        acl = [make_digest_acl("owner", "secret", all=True)]
        _, stat = client.create("/private", acl=acl, sequence=True, include_data=True)
        client.stop()
        client.close()
        follower.wait_saved(stat.czxid)

    # The login of the backup, while a rolling restart gives the account these passwords.
    for user, password, passwords in [
        (USER, PASSWORD, ["old"]),
        ("backup", "old", ["old", "new"]),
        ("backup", "new", ["new"]),
    ]:
        digests = ",".join(digest(f"backup:{it}") for it in passwords)
        with Follower(backup, *options(user, password)) as follower:
            for server in cluster:
                server.config["admin.backupPasswordDigest"] = digests
                server.stop()
                server.start()
                cluster.wait_serving()
                save_private_znode(follower)
            follower.stop()
    assert generations(backup) == [(1, "gap")]
    assert "Wrong password" not in follower.output()
    assert run("history", *options("backup", "new")).stdout.count("create /private") == 9
    refusal = run("backup", backup, *options("backup", "old"), code=4)
    assert "Wrong password for user backup" in refusal.stderr


def test_no_failure_of_a_member_or_of_the_backup_leaves_a_gap(lab):
    cluster, backup = Cluster(lab, tls=True, flags=FLAGS).start(), lab.directory / "backup"
    cluster.run("backup", backup)
    with (
        Loads(cluster, 1, **cluster.kazoo_options()) as loads,
        Follower(backup, *cluster.options(), "--timeout", 600) as follower,
    ):
        point = mark(cluster, follower, "/first")
        cluster[3].kill()
        mark(cluster, follower, "/without-leader", cluster[1])
        cluster[3].start()
        cluster[1].pause()
        mark(cluster, follower, "/paused", cluster[2])
        cluster[1].resume()
        assert "create /first" in run("history", "/first", "--from", backup).stdout

        # A crash can leave a part of a record after what the manifest has committed.
        follower.kill()
        with max(backup.rglob("log.*")).open("ab") as log:
            log.write(b"\1" * 100)
        assert restored(lab, backup, view=top_level) >= {"/first", "/paused"}
        assert "create /paused" in run("history", "/paused", "--from", backup).stdout
        follower.start()
        acknowledged = loads.acknowledged()
        mark(cluster, follower, "/last")
        assert restored(lab, backup, view=top_level) >= {*acknowledged, "/last"}
        assert "/paused" not in restored(lab, backup, "--to-zxid", point, view=top_level)
        follower.stop()
    assert generations(backup) == [(1, "gap")]
    # A snapshot, a log of each of the three processes, and the manifest, lock and ensemble files.
    assert len(files(backup)) <= 7
    assert "Warning" not in follower.output()
    # One record per minute, and the single run's.
    assert all(len(audit_records(it, "backup_status")) <= 3 for it in cluster.servers)
    assert all(len(audit_records(it, "transactions")) <= 5 for it in cluster.servers)


@pytest.mark.parametrize("size", [3], indirect=True)
def test_a_member_that_is_cut_off_is_not_waited_for(lab, network):
    """The observer keeps answering, with an old state, for longer than the test waits."""
    config = {"syncLimit": 300, "failoverTimeoutMs": 0}
    cluster = Cluster(lab, config=config, flags=FLAGS, observers=[1], network=network)
    zk.start(*cluster, deadline=40)
    backup = lab.directory / "backup"
    with Follower(backup, *cluster.options(via=cluster[1])) as follower:
        mark(cluster, follower, "/before", cluster[1])
        network.cut(1, 2)
        network.cut(1, 3)
        mark(cluster, follower, "/after", cluster[2])
        assert cluster[1].mode() == "observer"
    assert generations(backup) == [(1, "gap")]


@pytest.mark.long(keep=["survivor"])
@pytest.mark.parametrize("case", ["survivor", "unrelated"])
def test_a_server_that_serves_alone_is_followed_if_it_continues_the_backup(lab, case):
    cluster, backup = Cluster(lab, flags=FLAGS).start(), lab.directory / "backup"
    server = cluster[3]
    with Follower(backup, *cluster.options()) as follower:
        mark(cluster, follower, "/before", server)
        zk.wait_for("the ensemble's ID", (backup / "backup.ensemble").exists)
        cluster.kill()
        if case == "survivor":
            corruption.recover(server)
            server.start()
            mark(cluster, follower, "/alone", server)
        else:
            shutil.rmtree(server.version_2)
            make_standalone(server)
            server.start()
            follower.wait_printed("does not continue the backup")
        follower.stop()
    assert generations(backup) == [(1, "gap")]
    assert ("/alone" in restored(lab, backup, view=top_level)) == (case == "survivor")


@pytest.mark.long
def test_a_gap_while_most_members_are_down_is_explained_and_ends(lab):
    cluster, backup = standalone(lab).start(), lab.directory / "backup"
    cluster.run("put", "/a")
    cluster.run("backup", backup)
    cluster[1].stop()
    restore(cluster[1], backup)
    cluster.start().run("put", "/b")
    options = cluster.options()
    stopped = standalone(lab)
    options[options.index("--admin") + 1] += f",{stopped.admin_url(stopped[1])}"
    with Follower(backup, *options) as follower:
        follower.wait_printed("Waiting up to 60 s")
        zk.wait_for("a new generation", lambda: len(generations(backup)) == 2, 120)
    assert "/b" in restored(lab, backup)


def test_generations_follow_each_other_and_expire_but_not_under_a_reader(lab):
    cluster, backup = standalone(lab).start(), lab.directory / "backup"
    with (
        Loads([cluster[1]], 1, cluster[1].address) as loads,
        Follower(backup, *cluster.options(), "--keep", "0s") as follower,
    ):
        mark(cluster, follower, "/first")
        zk.wait_for("an expiry", lambda: generations(backup)[0][0] > 1)
        # The test stands in for a reader, once it has seen which lock a real one takes.
        reader = os.open(backup, os.O_RDONLY)
        fcntl.flock(reader, fcntl.LOCK_EX)
        with start("restore", backup, "--dry-run", env={"IRONKEEPER_SERVER": "x"}) as real:
            waiting = f"-> FLOCK +ADVISORY +READ +{real.pid} "
            zk.wait_for("its lock", lambda: re.search(waiting, Path("/proc/locks").read_text()))
            fcntl.flock(reader, fcntl.LOCK_SH)
            assert real.wait(30) == 0, real.communicate()
        before = logs(backup)
        for number in range(5):
            mark(cluster, follower, f"/while-read-{number}")
        assert before <= logs(backup)
        os.close(reader)
        zk.wait_for("the postponed expiry", lambda: not before & logs(backup))
        acknowledged = loads.acknowledged()
        mark(cluster, follower, "/last")
        follower.stop()
    assert {link for _, link in generations(backup)} == {"continuous"}
    assert restored(lab, backup, view=top_level) >= {*acknowledged, "/last"}
    listed = re.findall(r"^file (\S+)", (backup / "backup.manifest").read_text(), re.MULTILINE)
    assert sorted(listed) == sorted(path.name for path in backup.glob("*/*/*"))


def test_a_restore_or_other_data_at_the_address_keeps_earlier_points_and_is_reported(lab):
    cluster, backup = standalone(lab), lab.directory / "backup"
    server = with_metrics(cluster[1])
    cluster.start()

    def reported(name):
        found = samples(server, f"ironkeeper_backup_{name}_seconds")
        return {labels["directory"]: value for _, labels, value in found}.get(str(backup), 0)

    with Follower(backup, *cluster.options(), "--alert-after", "1h") as follower:
        follower.wait_printed("Following")
        point = mark(cluster, follower, "/a")
        mark(cluster, follower, "/b")
        time = moment()
        mark(cluster, follower, "/later")
        zk.wait_for("a report", lambda: reported("time") > float(time[1:]))
        assert reported("deadline") > float(time[1:]) + 3600 and reported("gap_time") == 0
        server.stop()
        restore(server, backup, "--to-zxid", point)
        cluster.start()
        mark(cluster, follower, "/c")
        zk.wait_for("a report of the gap", lambda: reported("gap_time") > float(time[1:]))
        server.stop()
        shutil.rmtree(server.version_2)
        cluster.start()
        zk.wait_for("a second gap", lambda: len(generations(backup)) == 3)
    assert follower.output().count("gap in the backup") == 2
    assert restored(lab, backup, "--to-time", time, view=top_level) == {"/a", "/b", "/zookeeper"}

    # A single run reports only if it is to be monitored.
    for name, options in {"once": [], "scheduled": ["--alert-after", "1h"]}.items():
        cluster.run("backup", lab.directory / name, *options)
    found = {it["directory"] for _, it, _ in samples(server, "ironkeeper_backup_time_seconds")}
    assert found - {str(backup)} == {str(lab.directory / "scheduled")}


def test_a_wrong_password_or_a_full_disk_is_reported_once_and_damages_nothing(lab):
    cluster, disk = standalone(lab).start(), lab.directory / "disk"
    disk.mkdir()
    if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1m", "x", disk], check=False).returncode:
        unavailable("cannot mount a tmpfs")
    backup = lab.directory / "backup"
    backup.symlink_to(disk)
    wrong = lab.directory / "wrong"
    wrong.write_text("wrong\n")
    try:
        with Follower(backup, *cluster.options()[:-1], wrong) as follower:
            follower.wait_printed("Wrong password")
            zk.wait_for("a retry", lambda: cluster[1].log.read_text().count("Rejected Admin") > 1)
            follower.stop()
        assert follower.output().count("Wrong password") == 1
        with Follower(backup, *cluster.options()) as follower, superuser(cluster) as client:
            follower.wait_printed("Following")
            mark(cluster, follower, "/before")
            # There is space for the download, but not for appending it too.
            free = shutil.disk_usage(disk).free
            (disk / "other").write_bytes(bytes(free - 150_000))
            fill(client, "/large", 10, 10_000)
            follower.wait_printed("Free disk space")
            assert "/before" in restored(lab, backup)
            (disk / "other").unlink()
            mark(cluster, follower, "/after")
            follower.wait_printed("up to date again")
            assert restored(lab, backup) == contents(client)

        # There is space for logs, but not for the snapshot of the next generation.
        (disk / "other").write_bytes(bytes(shutil.disk_usage(disk).free - 60_000))
        with Follower(backup, *cluster.options(), "--keep", "0s") as follower:
            follower.wait_printed("The next generation needs")
            mark(cluster, follower, "/without-rollover")
            assert follower.output().count("No space left") == 1
        assert generations(backup) == [(1, "gap")]
    finally:
        subprocess.run(["umount", disk], check=True)


def test_damage_to_the_directory_is_noticed_and_reported(lab):
    cluster, backup = standalone(lab), lab.directory / "backup"
    server = with_metrics(cluster[1])
    cluster.start()

    def gap_time():
        return samples(server, "ironkeeper_backup_gap_time_seconds")[0][2]

    with Follower(backup, *cluster.options()) as follower:
        follower.wait_printed("Following")
        mark(cluster, follower, "/a")
        corruption.flip_bit(max(backup.rglob("log.*")), 40)
        follower.wait_printed("gap in the backup")
        mark(cluster, follower, "/b")
        assert restored(lab, backup, view=top_level) >= {"/a", "/b"}

        # As after a mount, the path leads to a directory with the same names, but no lock.
        first = zk.wait_for("the first gap", gap_time)
        (backup / "backup.lock").unlink()
        follower.wait_printed("the directory was replaced")
        mark(cluster, follower, "/c")
        backup.rename(lab.directory / "away")
        follower.wait_printed("is gone")
        zk.wait_for("a report of the loss", lambda: gap_time() > first)


def test_private_znodes_without_a_superuser_are_named_and_cost_few_snapshots(lab):
    cluster = standalone(lab, **{"DigestAuthenticationProvider.superDigest": None}).start()
    backup, private = lab.directory / "backup", [make_digest_acl("alice", "secret", all=True)]

    def take_lock(client):
        transaction = client.transaction()
        transaction.create("/lock", acl=private, ephemeral=True)
        transaction.delete("/lock")
        assert transaction.commit() == ["/lock", True]

    with Follower(backup, *cluster.options()) as follower, superuser(cluster) as client:
        mark(cluster, follower, "/a")
        take_lock(client)
        mark(cluster, follower, "/b")
        assert re.search("gap in the backup .*Superuser required", follower.output())
        take_lock(client)
        follower.wait_printed("only occasional snapshots")
        follower.stop()
    assert generations(backup) == [(1, "gap"), (2, "gap")]


@pytest.mark.long
def test_java_members_are_named_and_the_others_followed(lab):
    cluster = Cluster(lab, [zk.JAVA, zk.OURS, zk.JAVA], flags=FLAGS).start()
    backup = lab.directory / "backup"
    with Follower(backup, *cluster.options()) as follower:
        mark(cluster, follower, "/a")
        follower.wait_printed(f"Cannot follow {cluster.admin_url(cluster[1])}: Java")
        cluster[2].kill()
        with superuser(cluster, cluster[1]) as client:
            client.create("/b")
        cluster[2].start()
        mark(cluster, follower, "/c")
        # Java logs a wrong digest for this request, and the backup ends with it.
        client = tree.client(cluster[3])
        tree.must(client, wire.CREATE, wire.create("/container", flags=4))
        read = wire.string("/container") + wire.flag(False)
        follower.wait_saved(tree.answer(client, wire.EXISTS, read).int(8))
    client.end()
    assert "Digests are not matching" in cluster[2].log.read_text()
    assert generations(backup) == [(1, "gap")]
    assert restored(lab, backup, view=top_level) >= {"/a", "/b", "/c", "/container"}
