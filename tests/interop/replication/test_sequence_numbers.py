"""Sequential znodes after their parent's counter has ended, and the steps that advance a counter,
beside a Java follower that checks the digests."""

import subprocess
import zlib

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import BadArgumentsError

from harness import zk
from wire import buffer, i32, i64, string

pytestmark = [pytest.mark.long, pytest.mark.usefixtures("only_ours")]
END = 2**31 - 1
EXPORT = b"""{"format":"ironkeeper-export","version":1}
{"path":"/","data":""}
{"end":true,"counters":{"/":5}}
"""


def seed(server):
    body = b"ZKSN" + i32(2) + i64(-1) + i32(0) + i32(0)
    system = ["", "/zookeeper", "/zookeeper/quota", "/zookeeper/config"]
    for path, counter in [*((path, 0) for path in system), ("/lock", END - 2)]:
        stat = i64(0) * 4 + i32(0) + i32(counter) + i32(0) + i64(0) * 2
        body += string(path) + buffer(b"") + i64(-1) + stat
    body += string("/")
    server.version_2.mkdir(parents=True, exist_ok=True)
    (server.version_2 / "snapshot.0").write_bytes(body + i64(zlib.adler32(body)) + string("/"))


def test_no_id_is_repeated_and_no_lock_has_two_holders(lab):
    ensemble = lab.ensemble([zk.JAVA, zk.OURS, zk.OURS])
    java = ensemble[1]
    for server in ensemble:
        seed(server)
    ensemble.start_led_by_last()
    client = KazooClient(java.address)
    client.start()
    paths = [client.create(f"/lock/{name}-", sequence=True) for name in "ab"]
    assert [int(path[-10:]) for path in paths] == [END - 2, END - 1]
    for path in paths:
        client.delete(path)
    with pytest.raises(BadArgumentsError):
        client.create("/lock/c-", sequence=True)
    assert client.create("/lock/e-", ephemeral=True, sequence=True) == f"/lock/e-{END}"
    with pytest.raises(BadArgumentsError):
        client.create("/lock/f-", ephemeral=True, sequence=True)
    client.stop()
    client.close()
    assert 'creates below "/lock" fail' in ensemble[3].log.read_text()

    command = [zk.binary(), "import", "/copy", "--server", java.address]
    subprocess.run(command, input=EXPORT, check=True, timeout=60)
    assert java.mntr()["digest_mismatches_count"] == "0"
