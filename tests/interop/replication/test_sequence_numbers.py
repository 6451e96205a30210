"""Sequential znodes after their parent's counter has ended, and the steps that advance a counter,
beside a Java follower that checks the digests."""

import subprocess
import zlib

import pytest
from kazoo.client import KazooClient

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


def test_numbers_increase_through_a_failover_and_a_restart(lab):
    ensemble = lab.ensemble([zk.JAVA, zk.OURS, zk.OURS])
    java = ensemble[1]
    for server in ensemble:
        seed(server)
    ensemble.start_led_by_last()
    numbers = []

    def create_some():
        client = KazooClient(java.address)
        client.start()
        pending = [client.create_async(f"/lock/{name}-", sequence=True) for name in "abc"]
        transaction = client.transaction()
        for name in "de":
            transaction.create(f"/lock/{name}-", sequence=True)
        paths = [it.get() for it in pending] + transaction.commit()
        numbers.extend(int(path[-10:]) for path in paths)
        assert len(client.get_children("/lock")) == len(numbers)
        client.stop()
        client.close()

    create_some()
    # A Java leader would repeat the last number.
    java.pause()
    ensemble[3].stop()
    ensemble[3].start(wait=False)
    ensemble[2].stop()
    ensemble[2].start(wait=False)
    zk.wait_for("a leader", lambda: "leader" in (ensemble[2].mode(), ensemble[3].mode()))
    java.resume()
    zk.wait_for("Java to follow", lambda: java.mode() == "follower")
    create_some()
    assert numbers == list(range(END - 2, END + 8))

    command = [zk.binary(), "import", "/copy", "--server", java.address]
    subprocess.run(command, input=EXPORT, check=True, timeout=60)
    assert java.mntr()["digest_mismatches_count"] == "0"
