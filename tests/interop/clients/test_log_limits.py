"""A client cannot flood the server's log."""

import re

import pytest

import wire
from harness import tree, zk
from wire import buffer, i32, string

BURST = 1000
ATTEMPTS = 2500


@pytest.fixture
def server(lab, kind):
    if kind != zk.OURS:
        pytest.skip("Java does not limit its log")
    return lab.server(kind, flags=tree.FLAGS).start()


@pytest.mark.parametrize("stops", (False, True), ids=("running", "stopped"))
def test_every_line_of_a_flood_is_logged_or_counted(server, stops):
    for _ in range(ATTEMPTS):
        connection = wire.Connection(server.address, "ahead", [])
        assert connection.connect(seen=1 << 40) is None
        connection.socket.close()
    for _ in range(5):
        tree.client(server).socket.close()
    other = "it probably closed the socket"
    zk.wait_for("other messages", lambda: server.log.read_text().count(other) >= 5)
    if stops:
        server.stop()

    def counts():
        log = server.log.read_text()
        reports = re.findall(r"Log rate limit: suppressed (\d+) similar", log)
        return log.count("Refusing session("), sum(map(int, reports))

    zk.wait_for("the report of suppressed lines", lambda: sum(counts()) == ATTEMPTS)
    assert BURST <= counts()[0] < 1.5 * BURST


def test_a_long_string_from_a_client_is_truncated(server):
    request = i32(0) + string("x" * 500_000) + buffer(b"")
    assert tree.client(server).call(wire.AUTH, request, xid=wire.AUTH_XID) == -115
    server.stop()
    (line,) = [x for x in server.log.read_text().splitlines() if "Authentication failed" in x]
    assert len(line) < 5000
