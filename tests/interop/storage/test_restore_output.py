"""What a restore copies and reads depends on the tree, and not on the length of the history."""

import os
import re
import shutil
from pathlib import Path

import pytest

from harness import zk
from harness.backups import (
    contents,
    files,
    fill,
    moment,
    restore,
    restored,
    served,
    size_of,
    standalone,
    superuser,
)
from harness.operator_commands import INVALID, REFUSED, run, start

pytestmark = pytest.mark.usefixtures("only_ours")


def write(cluster, path):
    with superuser(cluster) as client:
        return client.create(path, b"value", include_data=True)[1].czxid


def test_an_earlier_point_replaces_a_later_one_and_zxids_keep_increasing(lab):
    cluster = standalone(lab).start()
    backup, output, copy = (lab.directory / name for name in ("backup", "output", "copy"))
    cluster.run("backup", backup)
    early = write(cluster, "/early-é")
    expected = served(cluster)
    cluster.run("backup", backup)
    # This makes the epoch jump, which a snapshot of the early point does not show.
    cluster[1].stop()
    restore(cluster[1], backup)
    late = write(cluster.start(), "/late")
    cluster.run("backup", backup)

    for point in ([], ["--to-zxid", hex(early)]):
        environment = {"IRONKEEPER_SERVER": cluster[1].address}
        run("restore", backup, *point, "--output", output, env=environment)
        shutil.copytree(output, copy, dirs_exist_ok=True)
    (snapshot,) = output.glob("*/*/*")
    target = standalone(lab)
    report = restore(target[1], copy)
    assert report["zxid"] == hex(early) and "Warning" not in report["warnings"]
    assert report["time"] == restore(target[1], backup, *point, "--dry-run")["time"]
    assert served(target.start()) == expected
    assert write(target, "/new") >> 32 > late >> 32

    os.truncate(snapshot, snapshot.stat().st_size - 1)
    assert "Corrupt backup" in restore(standalone(lab)[1], output, code=REFUSED)["error"]


def test_the_output_replaces_no_backup_and_no_data(lab):
    cluster = standalone(lab).start()
    backup, continued, new = (lab.directory / name for name in ("backup", "continued", "new"))
    cluster.run("backup", backup)
    run("restore", backup, "--output", continued)
    write(cluster, "/a")
    cluster.run("backup", continued)
    cluster[1].stop()
    copied = shutil.copytree(cluster[1].data / "version-2", lab.directory / "copied")
    for directory in (backup, continued, cluster[1].data, copied):
        before = files(directory)
        run("restore", backup, "--output", directory, code=REFUSED)
        assert files(directory) == before
    run("restore", backup, "--output", new, "--path", "/a", code=INVALID)
    run("restore", backup, "--output", new, "--dry-run")
    assert not new.exists()


@pytest.mark.long
@pytest.mark.parametrize("charset", ["UTF-8", "US-ASCII", "GBK"])
def test_javas_data_can_be_saved_in_any_charset(lab, charset):
    java, backup = standalone(lab, zk.JAVA), lab.directory / "backup"
    java[1].flags.append(f"-Dfile.encoding={charset}")
    with superuser(java.start()) as client:
        fill(client, "/数据", 10)
        expected = contents(client)
    java.run("backup", backup)
    for source in (backup, java[1].data):
        run("restore", source, "--output", lab.directory / "output")
        assert restored(lab, lab.directory / "output") == expected


def bytes_read(expected, *arguments):
    with start(*arguments) as process:
        # The counters last until the process is reaped.
        os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)
        counters = Path(f"/proc/{process.pid}/io").read_text()
        out, err = process.communicate()
    assert process.returncode == 0 and expected in out, out + err
    return int(re.search(r"rchar: (\d+)", counters)[1])


@pytest.mark.long
def test_a_time_is_found_without_reading_the_whole_backup(lab):
    cluster, backup = standalone(lab).start(), lab.directory / "backup"
    points = []
    with superuser(cluster) as client:
        client.create("/value")
        for _ in range(24):
            since = moment()
            zxid = client.set("/value", bytes(1_000_000)).mzxid
            points.append((f"zxid {zxid:#x} ", since, moment()))
            client.set("/value", bytes(1_000_000))
            client.set("/value", b"")
            cluster.run("backup", backup)
            client.set("/value", b"")
    expected, since, until = points[12]
    for command in (
        ["restore", backup, "--path", "/value", "--to-time", until, *cluster.options()],
        ["history", "--from", backup, "--since", since, "--until", until],
    ):
        assert bytes_read(expected, *command) < 0.6 * size_of(backup)
