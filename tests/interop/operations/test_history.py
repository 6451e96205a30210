"""`history` reports every gap in its record, and no gap that does not exist."""

import json
import shutil

import pytest

from harness import zk
from harness.operator_commands import FAILED, REFUSED, UNHEALTHY, UNREACHABLE, Cluster, run

pytestmark = pytest.mark.usefixtures("only_ours")
ALWAYS_SNAP = ["-Dzookeeper.forceSnapshotSync=true"]
SINCE = ["--since", "1h ago"]


def history(*options, code=0):
    report = json.loads(run("history", "/", "--recursive", "--json", *options, code=code).stdout)
    assert bool(report["missing"]) == (code != 0)
    assert bool(report["error"]) == (code in (FAILED, REFUSED))
    return report


def paths(report):
    return [event["path"] for event in report["events"]]


def logged_by(server):
    return run("history", "--from", server.data, code=None).stdout


def complete_snapshots(server):
    return [it for it in server.version_2.glob("snapshot.*") if it.suffix != ".tmp"]


def logs_of(server):
    return sorted(server.version_2.glob("log.*"), key=lambda it: int(it.suffix[1:], 16))


def write_without(cluster, server, path):
    server.stop()
    cluster.run("put", path, via=cluster.leader())
    server.start()


def alone(cluster, server):
    """Options that lead to no other member's AdminServer."""
    options = cluster.options(via=server)
    options[options.index("--admin") + 1] = cluster.admin_url(server)
    return options


def test_members_fill_each_others_gaps(lab):
    cluster = Cluster(lab, flags=ALWAYS_SNAP).start()
    cluster.run("put", "/first")
    for number in (1, 2, 3):
        write_without(cluster, cluster[number], f"/without{number}")
    cluster.run("put", "/last")
    written = ["/first", "/without1", "/without2", "/without3", "/last"]
    for server in cluster.servers:
        report = history(*SINCE, *cluster.options(via=server))
        assert paths(report) == written and len(report["covered"]) == 1
    last = report["events"][-1]["time"]
    for source in (alone(cluster, cluster[1]), ["--from", cluster[1].data]):
        report = history(*SINCE, *source, code=UNHEALTHY)
        assert "/first" in paths(report) and "/without1" not in paths(report)
        assert paths(history("--since", last, *source)) == ["/last"]
    assert len(history(*alone(cluster, cluster[1]), code=UNHEALTHY)["warnings"]) == 2


def test_a_discarded_proposal_is_never_a_fact(lab):
    config = {"failoverTimeoutMs": 600000, "syncLimit": 60}
    cluster = Cluster(lab, config=config, flags=ALWAYS_SNAP).start()
    *others, leader = cluster.servers
    client = cluster.client(leader)
    client.create("/kept")
    for server in others:
        zk.wait_for("the log", lambda it=server: "/kept" in logged_by(it))
    for server in others:
        server.pause()
    client.create_async("/discarded")
    zk.wait_for("the proposal", lambda: "/discarded" in logged_by(leader))
    cluster.kill()
    client.stop()
    output = run("history", "/discarded", "--from", leader.data).stdout
    assert "[unconfirmed]" in output and "complete" not in output

    zk.start(*others, wait=False)
    cluster.run("put", "/later", via=cluster.leader())
    leader.start()
    assert paths(history(*SINCE, *cluster.options(via=leader))) == ["/kept", "/later"]
    assert "/discarded" not in paths(history(*SINCE, *alone(cluster, leader), code=UNHEALTHY))
    report = history("--from", leader.data, *cluster.options(via=leader), code=UNHEALTHY)
    assert [it["confirmed"] for it in report["events"] if it["path"] == "/discarded"] == [False]


@pytest.mark.parametrize("implementation", [zk.OURS, zk.JAVA])
def test_elections_leave_no_gap(lab, implementation):
    cluster = Cluster(lab, [implementation, zk.OURS], config={"forceSync": "no"}).start()
    # Some epochs have no transaction, including the first.
    for path in ("/a", None, "/b"):
        cluster[2].stop()
        cluster[2].start()
        cluster.wait_serving()
        if path:
            cluster.run("put", path)
    files = ["--from", cluster[1].data]
    assert [it["confirmed"] for it in history(*SINCE, *files)["events"]] == [True, False]
    for source in ([], files):
        report = history(*SINCE, "--until", "today", *source, *cluster.options())
        assert paths(report) == ["/a", "/b"] and not report["unconfirmed"]
    if implementation == zk.JAVA:
        assert "--from DATADIR" in run("history", *alone(cluster, cluster[1]), code=REFUSED).stderr


def test_an_election_within_one_log_needs_no_digest(lab):
    flags = ["-Dzookeeper.digest.enabled=false"]
    cluster = Cluster(lab, [zk.JAVA, zk.OURS, zk.OURS], flags=flags).start()
    cluster.run("put", "/a")
    cluster[3].stop()
    cluster[3].start()
    cluster.wait_serving()
    cluster.run("put", "/b")
    assert paths(history(*SINCE, "--from", cluster[1].data)) == ["/a", "/b"]


def test_purged_and_corrupt_logs(lab):
    cluster = Cluster(lab, [zk.OURS])
    server = cluster[1]
    for starts, path in enumerate(("/a", "/b", "/corrupt"), 1):
        cluster.start().run("put", path)
        # A stop abandons the snapshot of this start, without which no log may be purged.
        zk.wait_for("the snapshot", lambda n=starts: len(complete_snapshots(server)) >= n)
        server.stop()
    oldest, _, newest = logs_of(server)
    oldest.unlink()
    files = ["--from", server.data]
    for source in (files, cluster.start().options()):
        assert "does not reach back" in run("history", *source).stdout
        [gap] = history(*SINCE, *source, code=UNHEALTHY)["missing"]
        assert gap["after"] is None
        assert paths(history("--since", gap["before"]["time"], *source)) == ["/b", "/corrupt"]
    server.stop()
    [gap] = history("--until", "today", *files, code=UNHEALTHY)["missing"]
    assert gap["before"] is None
    newest.write_bytes(newest.read_bytes().replace(b"/corrupt", b"/CORRUPT"))
    report = history(*files, code=FAILED)
    assert paths(report) == ["/b"] and newest.name in report["warnings"][0]
    assert "Incomplete" in run("history", *files, code=FAILED).stdout


def test_gaps_in_a_backup(lab):
    cluster = Cluster(lab, [zk.OURS]).start()
    backup = lab.directory / "backup"
    for path in ("/a", "/b", "/c"):
        cluster.run("put", path)
        cluster.run("backup", backup)
    assert paths(history("--from", backup)) == ["/b", "/c"]
    report = history("--from", backup, *SINCE, "--until", "today", code=UNHEALTHY)
    assert len(report["missing"]) == 2
    log = min(backup.rglob("log.*"))
    log.write_bytes(log.read_bytes().replace(b"/b", b"/B"))
    assert paths(history("--from", backup, code=FAILED)) == ["/c"]
    log.unlink()
    # The damage makes the next run start a generation, after a gap.
    for path in ("/d", "/e"):
        cluster.run("put", path)
        cluster.run("backup", backup)
    report = history("--from", backup, code=REFUSED)
    assert paths(report) == ["/c", "/e"] and len(report["missing"]) == 2


def test_the_advice_for_a_server_without_an_admin_server_works(lab):
    cluster = Cluster(lab, [zk.OURS], config={"admin.enableServer": "false"})
    server, copy = cluster[1].start(), lab.directory / "copy"
    cluster.run("put", "/a")
    assert "--from DATADIR" in cluster.run("history", code=UNREACHABLE).stderr
    assert paths(history(*SINCE, "--from", server.data, *cluster.options())) == ["/a"]
    assert "copy its dataDir" in cluster.run("backup", copy, code=UNREACHABLE).stderr
    shutil.copytree(server.data, copy)
    run("restore", "--dry-run", copy, "--config", server.config_file())
