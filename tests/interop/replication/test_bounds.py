"""Memory stays bounded while one server's disk hangs, and the other servers keep serving."""

import threading

import pytest

import wire
from harness import tree, zk
from harness.disks import add_disks
from harness.ensembles import assert_one_tree, put
from wire import buffer, create, i32, multi, string

MB = 1 << 20
# The queue limit, plus the process itself, requests in flight and recent transactions.
MEMORY_LIMIT = 500 * MB


@pytest.fixture
def ensemble(lab, quorum_kind):
    """Three servers, each with a `disk`. Their queues fill up long before `syncLimit` expires."""
    if quorum_kind != zk.OURS:
        pytest.skip("Java's queues are unbounded")
    ensemble = lab.ensemble([quorum_kind] * 3, {"tickTime": 1000, "syncLimit": 25})
    add_disks(ensemble, lab.directory)
    return ensemble.start_led_by_last()


def resident(server):
    with open(f"/proc/{server.process.pid}/status") as status:
        return next(int(line.split()[1]) << 10 for line in status if line.startswith("VmRSS"))


class Writers:
    """Four clients that keep writing 100 KB values to one server, reconnecting when necessary."""

    def __init__(self, server):
        self.stopped = threading.Event()
        put(tree.client(server), *(f"/{n}" for n in range(4)))
        self.threads = [threading.Thread(target=self.run, args=(server, n)) for n in range(4)]
        for thread in self.threads:
            thread.start()

    def run(self, server, n):
        body = string(f"/{n}") + buffer(bytes(100_000)) + i32(-1)
        while not self.stopped.wait(0.1):
            try:
                connection = tree.client(server)
                while not self.stopped.is_set() and self.write(connection, body):
                    connection.log.clear()
            except (OSError, AssertionError):
                pass

    @staticmethod
    def write(connection, body):
        for _ in range(16):
            connection.send(wire.SET_DATA, body)
        return all(connection.read() is not None for _ in range(16))

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stopped.set()
        for thread in self.threads:
            thread.join()


def write_until_it_leaves(hung, target, ensemble):
    """Writes until the server with the hung disk stops serving, checking memory throughout."""
    with Writers(target):

        def has_left():
            usage = [resident(server) >> 20 for server in ensemble]
            assert max(usage) < MEMORY_LIMIT >> 20, f"resident memory in MB: {usage}"
            return hung.mode() is None

        zk.wait_for("the server with the hung disk to stop serving", has_left, 300)


def test_a_leader_whose_disk_hangs(ensemble):
    """Its followers still acknowledge every write. It steps down, and one of them takes over."""
    leader, follower = ensemble[3], ensemble[1]
    leader.disk.hang()
    write_until_it_leaves(leader, follower, ensemble)
    zk.wait_leader_among([ensemble[1], ensemble[2]])
    follower.wait_serving()
    put(tree.client(follower), "/without")
    leader.disk.resume()
    leader.wait_serving()
    assert_one_tree(ensemble, ["/without"])


def test_a_follower_whose_disk_hangs(ensemble):
    leader, follower = ensemble[3], ensemble[1]
    follower.disk.hang()
    write_until_it_leaves(follower, leader, ensemble)
    put(tree.client(leader), "/without")
    follower.disk.resume()
    # It has a gigabyte to catch up with.
    follower.wait_serving(120)
    assert_one_tree(ensemble, ["/without"])


def test_memory_is_released_when_znodes_are_deleted(lab):
    """This includes small znodes, whose allocations are interleaved with others."""
    server = lab.server(zk.OURS).start()
    client = tree.client(server)
    small = [f"/{n}" for n in range(40_000)]
    for first in range(0, len(small), 500):
        batch = [(wire.CREATE, create(path, bytes(1000))) for path in small[first : first + 500]]
        tree.must(client, wire.MULTI, multi(*batch))
    for n in range(60):
        tree.must(client, wire.CREATE, create(f"/large-{n}", bytes(1_000_000)))
    full = resident(server)
    for n in range(60):
        tree.must(client, wire.DELETE, string(f"/large-{n}") + i32(-1))
    for first in range(0, len(small), 500):
        batch = [(wire.DELETE, string(path) + i32(-1)) for path in small[first : first + 500]]
        tree.must(client, wire.MULTI, multi(*batch))
    # Evicts the large transactions from the cache that is kept for followers.
    tree.must(client, wire.CREATE, create("/last", b""))
    for _ in range(600):
        tree.must(client, wire.SET_DATA, string("/last") + buffer(b"") + i32(-1))
    zk.wait_for("memory to be released", lambda: resident(server) < full / 2, 20)
