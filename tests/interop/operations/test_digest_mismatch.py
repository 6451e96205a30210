"""The operator commands report digest mismatches in ensembles with Java servers."""

import contextlib
import socket
import socketserver
import struct
import threading
import zlib

import pytest

import wire
from harness import ensembles, log_files, tree, zk
from harness.operator_commands import REFUSED, UNHEALTHY, Cluster, run, start

pytestmark = pytest.mark.usefixtures("only_ours")
ORIGINAL, ALTERED = b"original value", b"modified value"


def create_znode(cluster, path):
    client = cluster.client(cluster.servers[-1])
    client.create(path, ORIGINAL)
    client.stop()
    client.close()


def alter_log(server):
    """Replaces the value in the transaction log, and keeps the checksums valid."""
    for log in log_files.files(server, "log"):
        data = bytearray(log.read_bytes().replace(ORIGINAL, ALTERED))
        for offset, _ in log_files.records(log):
            (length,) = struct.unpack_from(">i", data, offset + 8)
            checksum = zlib.adler32(data[offset + 12 : offset + 12 + length])
            struct.pack_into(">q", data, offset, checksum)
        log.write_bytes(data)


def test_a_diverged_java_member_is_degraded(lab):
    cluster = Cluster(lab, [zk.OURS, zk.JAVA, zk.OURS], config={"preAllocSize": 64}).start()
    java = cluster[2]

    def health():
        return [member["health"] for member in cluster.json("member", "list")["members"]]

    create_znode(cluster, "/a")
    zk.wait_for("the transaction in Java's log", lambda: ensembles.is_logged(java, ORIGINAL))
    assert health()[1] == "healthy"
    report = cluster.run("member", "list").stdout
    assert "\nDigest: matches on servers 1, 3; unknown on server 2\n" in report
    assert all(it["data_bytes"] for it in cluster.json("member", "list")["members"])
    java.stop()
    alter_log(java)
    java.start()
    create_znode(cluster, "/b")
    java.wait_logged("Digests are not matching")
    assert cluster.run("get", "/a", via=java).stdout == ALTERED.decode()

    assert health()[1] == "degraded"
    without_admin = run("member", "list", "--server", cluster[1].address)
    assert "Server 2: Digest mismatch" in without_admin.stdout
    assert "\nDigest: differs on server 2; unknown on servers 1, 3\n" in without_admin.stdout
    assert "Server 2: Digest mismatch" in cluster.run("rehearse", "--duration", 0).stdout
    for options in (["--dry-run"], []):
        assert "fast failover" in cluster.run("leader", "transfer", *options, code=REFUSED).stderr
    assert cluster[3].mode() == "leader"


class AlteringProxy(socketserver.ThreadingTCPServer):
    """Forwards to a quorum port. Alters the value on connections opened while `alters` is set."""

    daemon_threads = True

    def __init__(self, port):
        super().__init__(("127.0.0.1", zk.free_port()), None)
        self.target, self.alters = port, False
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, learner, _address):
        value = ALTERED if self.alters else ORIGINAL
        zk.wait_for("the quorum port", lambda: zk.is_listening(self.target))
        with socket.create_connection(("127.0.0.1", self.target)) as leader:
            threading.Thread(target=self.forward, args=(learner, leader), daemon=True).start()
            self.forward(leader, learner, value)

    @staticmethod
    def forward(source, destination, value=ORIGINAL):
        with contextlib.suppress(OSError):
            while chunk := source.recv(65536):
                destination.sendall(chunk.replace(ORIGINAL, value))
            destination.shutdown(socket.SHUT_WR)

    def server_close(self):
        self.shutdown()
        super().server_close()


def test_a_rehearsal_reports_a_digest_mismatch(lab, tmp_path):
    cluster = Cluster(lab, [zk.JAVA] * 2)
    host, port, rest = cluster[1].config["server.2"].split(":", 2)
    with AlteringProxy(int(port)) as proxy:
        # The rehearsal reads the leader's address from server 1.
        cluster[1].config["server.2"] = f"{host}:{proxy.server_address[1]}:{rest}"
        cluster.start()
        assert cluster.json("rehearse", "--duration", 0)["digest_equal"]
        proxy.alters = True
        create_znode(cluster, "/a")
        options = ["--duration", 0, *cluster.options()]
        with start("rehearse", *options, env={"TMPDIR": str(tmp_path)}) as rehearsal:
            out, err = rehearsal.communicate(timeout=120)
        assert rehearsal.returncode == UNHEALTHY, out + err
        assert "Digest: differs from the leader's" in out
        assert "Digests are not matching" in out
        zk.wait_for("the cleanup", lambda: not list(tmp_path.iterdir()))


def test_a_rehearsal_tolerates_the_wrong_predictions_of_a_java_leader(lab):
    cluster = Cluster(lab, [zk.JAVA] * 2).start()
    client = tree.client(cluster[2])
    with start("rehearse", "--duration", 3, *cluster.options()) as rehearsal:
        assert any(line.startswith("Following") for line in rehearsal.stderr)
        tree.must(client, wire.CREATE, wire.create("/container", flags=4))
        out, err = rehearsal.communicate(timeout=120)
    client.end()
    assert rehearsal.returncode == 0, out + err
    assert "Digest: equal to the leader's. 1 earlier digests differed" in out
