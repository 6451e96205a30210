"""Exit code 0 from `ironkeeper restore` means the state that was asked for."""

import contextlib
import http.server
import re
import shutil
import threading
import zlib
from http.client import HTTPConnection

import pytest

import wire
from harness import corruption, log_files, operator_commands, zk
from harness.backups import FLAGS, moment, restore, standalone, superuser, top_level
from harness.operator_commands import REFUSED, Cluster

pytestmark = pytest.mark.usefixtures("only_ours")
HOUR = 3_600_000
# A running server renames these.
TEMPORARY = shutil.ignore_patterns("*.tmp")


@pytest.fixture
def cluster(lab):
    return standalone(lab).start()


def create(client, path, data=b""):
    """Returns the zxid, and a time after it and before the next one."""
    zxid = client.create(path, data, include_data=True)[1].czxid
    moment()
    return hex(zxid), moment()


def wait_in_log(server, zxid):
    """The other members can commit a transaction before this one has logged it."""
    zk.wait_for(f"{zxid} in the log", lambda: log_files.last_logged(server) >= int(zxid, 16))


def dry_run(cluster, source, *options, **more):
    return restore(cluster[1], source, "--dry-run", *options, **more)


def nearest(cluster, source, *options):
    """The zxids that a refusal offers, each of which must be restorable."""
    error = dry_run(cluster, source, *options, code=REFUSED)["error"]
    zxids = re.findall(r"^  zxid (\w+)", error, re.MULTILINE)
    assert [dry_run(cluster, source, "--to-zxid", zxid)["zxid"] for zxid in zxids] == zxids
    return zxids


def rewrite(log, zxid, change):
    """Changes the bytes of a transaction, with a valid checksum."""
    data = bytearray(log.read_bytes())
    (start,) = (offset for offset, it in log_files.records(log) if hex(it) == zxid)
    end = start + 12 + int.from_bytes(data[start + 8 : start + 12])
    txn = change(bytes(data[start + 12 : end]))
    data[start:end] = wire.i64(zlib.adler32(txn)) + wire.buffer(txn)
    log.write_bytes(data)


def backup_with_offsets(cluster, directory, code=0, **offsets):
    """Takes a backup through a proxy that adds to numeric headers of the server's responses."""

    class Proxy(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            port = cluster[1].config["admin.serverPort"]
            with contextlib.closing(HTTPConnection("127.0.0.1", port)) as server:
                server.request("GET", self.path, headers=dict(self.headers))
                response = server.getresponse()
                self.send_response_only(response.status)
                for name, value in response.getheaders():
                    self.send_header(name, int(value) + offsets[name] if name in offsets else value)
                self.end_headers()
                self.wfile.write(response.read())

    with http.server.HTTPServer(("127.0.0.1", 0), Proxy) as proxy:
        threading.Thread(target=proxy.serve_forever, args=[0.01], daemon=True).start()
        options = cluster.options()
        options[options.index("--admin") + 1] = f"127.0.0.1:{proxy.server_port}"
        try:
            return operator_commands.run("backup", directory, *options, code=code)
        finally:
            proxy.shutdown()


@pytest.mark.parametrize("offset", (HOUR, -HOUR))
def test_the_clock_of_the_member_that_is_backed_up_does_not_matter(lab, cluster, offset):
    backup = lab.directory / "backup"
    with superuser(cluster) as client:
        _, too_early = create(client, "/deleted")
        client.delete("/deleted")
        backup_with_offsets(cluster, backup, time=offset)
        # Enough to end the generation.
        points = [create(client, f"/é{n}", bytes(600_000)) for n in range(2)]
        backup_with_offsets(cluster, backup, time=offset)
        points.append(create(client, "/not-saved-yet"))
        for time in (too_early, points[-1][1]):
            dry_run(cluster, backup, "--to-time", time, code=REFUSED)
    cluster.run("backup", backup)
    assert len(list(backup.glob("generation-*"))) == 2
    for zxid, time in points:
        report = dry_run(cluster, backup, "--to-time", time)
        assert report["zxid"] == zxid
        assert dry_run(cluster, backup, "--to-time", report["time"])["zxid"] == zxid


def test_a_time_before_a_gap_or_a_lost_log_needs_the_next_transaction(lab, cluster):
    backup, points = lab.directory / "backup", []
    with superuser(cluster) as client:
        for name in "abcd":
            points.append(create(client, f"/{name}"))
            (printed,) = cluster.json("backup", backup)["restore_points"]
    zxids, times = zip(*points, strict=True)
    assert dry_run(cluster, backup, "--to-time", times[3])["zxid"] == zxids[3]
    assert standalone(lab).start().json("backup", backup)["gap"]
    assert nearest(cluster, backup, "--to-time", times[3]) == [zxids[3]]
    for time, zxid in [("from", "first_zxid"), ("until", "last_zxid")]:
        assert dry_run(cluster, backup, "--to-time", printed[time])["zxid"] == printed[zxid]
    next(backup.rglob(f"log.{zxids[2][2:]}")).unlink()
    for time in times[1:3]:
        assert nearest(cluster, backup, "--to-time", time) == [zxids[1], "0x0"]


def test_a_time_in_a_gap_before_a_leaders_snapshot_is_refused(lab):
    cluster, source = Cluster(lab, flags=FLAGS).start(), lab.directory / "source"
    with superuser(cluster, cluster[3]) as client:
        last, _ = create(client, "/café")
        wait_in_log(cluster[3], last)
        shutil.copytree(cluster[3].version_2, source, ignore=TEMPORARY)
        _, missed = create(client, "/missed")
    cluster.run("backup", lab.directory / "backup", via=cluster[3])
    cluster.stop()
    with superuser(cluster.start(), cluster[3]) as client:
        zxid, later = create(client, "/later")
        # Only the next transaction shows that the state still held at that time.
        wait_in_log(cluster[3], create(client, "/next")[0])
    assert "newest log is missing" not in dry_run(cluster, source)["warnings"]
    shutil.copy(cluster[3].version_2 / "currentEpoch", source)
    assert "newest log is missing" in dry_run(cluster, source)["warnings"]
    shutil.copy(log_files.files(cluster[3], "log")[-1], source)
    assert nearest(cluster, source, "--to-time", missed) == [last]
    # A Java leader names its snapshot after the start of its epoch.
    start = int(zxid, 16) >> 32 << 32
    shutil.copy(next(lab.directory.glob("backup/*/*/snapshot.*")), source / f"snapshot.{start:x}")
    assert nearest(cluster, source, "--to-time", missed) == [last, hex(start)]
    assert dry_run(cluster, source, "--to-time", later)["zxid"] == zxid


def test_a_time_that_a_clock_passed_twice_is_refused(cluster):
    with superuser(cluster) as client:
        (first, time), _, (last, _) = (create(client, f"/{name}") for name in "abc")
    cluster[1].stop()
    # The transaction closes the session, so no digest depends on its time.
    close = hex(int(last, 16) + 1)
    rewrite(cluster[1].version_2 / "log.1", close, lambda it: it[:20] + wire.i64(1) + it[28:])
    assert nearest(cluster, cluster[1].data, "--to-time", time) == [first, close]


@pytest.mark.parametrize("digests", ("true", "false"))
def test_a_digest_mismatch_is_refused_despite_non_ascii_names(lab, cluster, digests):
    with superuser(cluster) as client:
        (good, _), (bad, _) = create(client, "/café"), create(client, "/数据", b"right")
    backup, target = lab.directory / "backup", standalone(lab, **{"digest.enabled": digests})
    assert "Digest mismatch" in backup_with_offsets(cluster, backup, REFUSED, digest=1).stderr
    dry_run(target, backup, code=REFUSED)
    cluster[1].stop()
    corruption.remove(log_files.files(cluster[1], "snapshot")[1:])
    rewrite(cluster[1].version_2 / "log.1", bad, lambda it: it.replace(b"right", b"wrong"))
    assert nearest(target, cluster[1].data) == [good]


def test_a_server_without_digests_gets_a_snapshot_without_one(lab, cluster):
    """Java could not read it otherwise."""
    sizes = []
    for digests in ("true", "false"):
        target = standalone(lab, **{"digest.enabled": digests})[1]
        restore(target, cluster[1].version_2 / "snapshot.0")
        sizes += [file.stat().st_size for file in log_files.files(target, "snapshot")]
    assert sizes[1] < sizes[0]


def test_a_relative_data_directory_is_the_servers_or_refused(lab, monkeypatch):
    cluster, elsewhere = standalone(lab, dataDir="./data").start(), lab.directory / "elsewhere"
    with superuser(cluster) as client:
        (zxid, _), _ = create(client, "/kept"), create(client, "/undone")
    server = cluster[1]
    server.stop()
    elsewhere.mkdir()
    with monkeypatch.context() as patch:
        patch.chdir(elsewhere)
        assert "Relative data directory" in restore(server, server.data, code=REFUSED)["error"]
        assert not list(elsewhere.iterdir())
        patch.chdir(server.directory)
        report = restore(server, "data", "--to-zxid", zxid)
    assert report["data_dir"] == report["source"] == str(server.data.resolve())
    with superuser(cluster.start()) as client:
        assert top_level(client) == {"/zookeeper", "/kept"}


def test_java_in_another_charset_is_verified_too(lab):
    java, backup = standalone(lab, zk.JAVA), lab.directory / "backup"
    java[1].flags.append("-Dfile.encoding=US-ASCII")
    with superuser(java.start()) as client:
        (good, _), (bad, _) = create(client, "/café"), create(client, "/数据", b"right")
    java.run("backup", backup)
    java[1].kill()
    assert dry_run(java, backup)["zxid"] == dry_run(java, java[1].data)["zxid"]
    corruption.remove(log_files.files(java[1], "snapshot")[1:])
    rewrite(java[1].version_2 / "log.1", bad, lambda it: it.replace(b"right", b"wrong"))
    assert nearest(java, java[1].data) == [good]


def test_java_in_an_unknown_charset_gets_a_warning(lab):
    java, backup = standalone(lab, zk.JAVA), lab.directory / "backup"
    java[1].flags.append("-Dfile.encoding=GBK")
    with superuser(java.start()) as client:
        create(client, "/数据")
        assert "digests not verified" in dry_run(java, java[1].data)["warnings"]
        assert "digests not verified" in java.run("backup", backup).stderr
    for source in (backup, java[1].data):
        assert "digests not verified" in dry_run(java, source)["warnings"]


def test_a_copy_of_a_running_member_is_valid_up_to_the_end_of_its_log(lab):
    cluster, copy = Cluster(lab, flags=FLAGS).start(), lab.directory / "copy"
    with superuser(cluster, cluster[3]) as client:
        valid, _ = create(client, "/café")
        wait_in_log(cluster[3], valid)
        shutil.copytree(cluster[3].version_2, copy, ignore=TEMPORARY)
        missing, time = create(client, "/missing")
        wait_in_log(cluster[3], missing)
    cluster.stop()
    shutil.copy(cluster[3].version_2 / "highWatermark", copy)
    for server in cluster.servers:
        shutil.rmtree(server.version_2)
        shutil.copytree(copy, server.version_2)
    for point in (["--to-zxid", missing], ["--to-time", time]):
        assert nearest(cluster, cluster[1].data, *point) == [valid]
    cluster[1].start(wait=False)
    corruption.wait_logged(cluster[1], "Missing transactions")
    cluster[1].stop()
    for server in cluster.servers:
        text = operator_commands.run(
            "restore", server.data, "--config", server.config_file()
        ).stdout
        assert f"valid up to zxid {valid}" in text and f"Data directory: {server.data}\n" in text
    with superuser(cluster.start()) as client:
        assert top_level(client) == {"/zookeeper", "/café"}


@pytest.mark.parametrize("zone", ("UTC", "IST-5:30", "<-03>3", "GMT+8"))
def test_printed_times_are_accepted_back(cluster, zone):
    def run(*arguments):
        return operator_commands.run(*arguments, env={"TZ": zone}).stdout

    with superuser(cluster) as client:
        before, time = create(client, "/before")
        # The tools print whole seconds, which name the state before the change.
        zk.wait_for("the next second", lambda: float(moment()[1:]) > int(float(time[1:])) + 1)
        zxid, _ = create(client, "/change")
        mtime = client.exists("/change").mtime
    stat = run("cli", "-server", cluster[1].address, "stat", "/change")
    listing = run("txnlog", cluster[1].version_2 / "log.1")
    command = ["restore", cluster[1].data, "--dry-run", "--config", cluster[1].config_file()]
    truncated = before if mtime % 1000 else zxid
    for text, expected in [
        (re.search(r"mtime = (.*)", stat)[1], truncated),
        (re.search(r"(.*) session .* /change", listing)[1], truncated),
        (mtime, zxid),
    ]:
        assert f"zxid {expected} (" in run(*command, "--to-time", text)
