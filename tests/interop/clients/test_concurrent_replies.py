"""kazoo and the C client receive every message when several arrive at once.

Both read one message and then wait for their socket. A second message in the same TLS record would
stay in OpenSSL's buffer until the response to a ping, which is not due while these tests wait."""

import contextlib
import queue

import pytest
from kazoo.client import KazooClient

import wire
from harness import client_tls, tree
from harness.c_client import WAIT_SECONDS, CClient
from harness.counters import counting, curator
from harness.ensembles import assert_one_tree, put_many, synced
from harness.transports import Tls, TlsWithSasl
from wire import create, flag, string

# Whether two replies are sent together depends on timing.
ROUNDS = 20
# Around the 16 KiB of a TLS record, and large enough for the server to share the value.
SIZES = [1, 0, 100, 16_000, 3, 17_000, 200_000, 2]
CHILDREN = 300
SESSION_CLOSED_REQUIRE_AUTH = -124


@pytest.fixture
def server(lab, kind, transport):
    server = transport.start(lab.server(kind, flags=tree.FLAGS))
    writer = synced(server)
    for size in SIZES:
        tree.must(writer, wire.CREATE, create(f"/{size}", b"x" * size))
    put_many(writer, ["/list", *(f"/list/child-{n}" for n in range(CHILDREN))])
    writer.end()
    return server


@pytest.fixture
def kazoo(server, transport):
    options = transport.kazoo_options()
    client = KazooClient(transport.address(server), transport.session_seconds, **options)
    client.start(WAIT_SECONDS)
    yield client
    client.stop()
    client.close()


@pytest.fixture
def c_client(server, transport):
    with contextlib.closing(CClient(server, transport)) as client:
        yield client


@pytest.mark.long(keep=["tls"])
def test_kazoo_fires_its_own_watch(kazoo):
    events = queue.Queue()
    for version in range(ROUNDS):
        kazoo.get_async("/1", events.put).get(timeout=WAIT_SECONDS)
        assert kazoo.set_async("/1", b"x").get(timeout=WAIT_SECONDS).version == version + 1
        assert events.get(timeout=WAIT_SECONDS).type == "CHANGED"


@pytest.mark.long(keep=["tls-sasl"])
def test_kazoo_reads_concurrently(kazoo):
    for sizes in [SIZES[:3], SIZES] * ROUNDS:
        listings = [kazoo.get_children_async("/list") for _ in range(2)]
        reads = [kazoo.get_async(f"/{size}") for size in sizes]
        assert [len(listing.get(timeout=WAIT_SECONDS)) for listing in listings] == [CHILDREN] * 2
        assert [len(read.get(timeout=WAIT_SECONDS)[0]) for read in reads] == sizes


@pytest.mark.long(keep=["tls-sasl"])
def test_the_c_client_fires_its_own_watch(c_client):
    for version in range(ROUNDS):
        c_client.watch("/1")
        c_client.expect_reply()
        c_client.set("/1", version)
        c_client.expect_change()
        c_client.expect_reply(version + 1)


@pytest.mark.long(keep=["tls"])
def test_the_c_client_reads_concurrently(c_client):
    for sizes in [SIZES[:3], SIZES] * ROUNDS:
        for _ in range(2):
            c_client.get_children("/list")
        for size in sizes:
            c_client.get(f"/{size}")
        for length in (CHILDREN, CHILDREN, *sizes):
            c_client.expect_reply(length)


@pytest.mark.long
def test_all_clients_pipeline_writes_on_three_servers(lab, quorum_kind, transport):
    """The workload of the failover tests without a failure, which Java's servers can run too."""
    ensemble = lab.ensemble([quorum_kind] * 3, flags=tree.FLAGS)
    transport.configure(ensemble)
    servers = ensemble.start().servers
    with (
        curator(servers, transport) as advance_curator,
        counting(servers, transport=transport) as advance,
    ):
        for _ in range(3):
            advance()
            advance_curator()
    assert_one_tree(ensemble)


def test_the_secure_transports_are_enforced(lab, kind, authority):
    """Otherwise a client that ignored its options would pass the tests."""
    transport = TlsWithSasl(authority)
    server = transport.start(lab.server(kind))
    assert client_tls.four_letter_word(transport.port(server), None) != b"imok"
    read = (wire.GET_DATA, string("/") + flag(False))
    assert Tls(authority).connect(server).call(*read) == SESSION_CLOSED_REQUIRE_AUTH
    assert transport.connect(server).call(*read) == 0
