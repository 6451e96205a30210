"""Java and IronKeeper validate the same certificate chains, on the client and quorum ports.
IronKeeper accepts no chain that Java rejects; where it is stricter, it logs the cause."""

import contextlib
import socket
import ssl
import threading

import pytest

from harness import zk
from harness.certificate_matrix import Matrix
from harness.tls_probes import (
    TLS12,
    TLS13,
    context,
    election_port_accepts,
    identities,
    member,
    tls_settings,
)

AS_CLIENT, AS_SERVER = 0, 1


@pytest.fixture(scope="module")
def matrix(tmp_path_factory, request):
    matrix = Matrix(tmp_path_factory.mktemp("matrix"), request.config.getoption("--long"))
    assert len({case.name for case in matrix.cases}) == len(matrix.cases) >= 100
    return matrix


def matrix_settings(matrix):
    keystore = matrix.bundle(matrix.server.key, matrix.server.pem)
    return tls_settings(keystore, matrix.truststore(matrix.anchors))


def assert_verdicts(server, cases, verdicts, side, version):
    def expected(case):
        if server.kind != zk.OURS:
            return case.java[side] if case.java else verdicts[case.name]
        # rustls has no signature schemes for these keys in TLS 1.2.
        return (
            not (case.stricter or (case.name, version) == ("RSA-PSS key", TLS12))
            and case.java[side]
        )

    wrong = {c.name: verdicts[c.name] for c in cases if verdicts[c.name] != expected(c)}
    assert not wrong, f"{server.kind}: {wrong}"


def both(kind):
    return dict.fromkeys((zk.JAVA, kind))


def test_client_port(lab, kind, matrix):
    names = {}
    for each in both(kind):
        server = lab.server(each, matrix_settings(matrix)).start()
        ids = {case.name: identities(server, case.file) for case in matrix.cases}
        verdicts = {name: bool(found) for name, found in ids.items()}
        assert_verdicts(server, matrix.cases, verdicts, AS_CLIENT, TLS13)
        names[each] = {name: found["x509"] for name, found in ids.items() if found}
    # Java gives distinct names the same identity if they are not valid UTF-8.
    lossy = {name for name, identity in names[zk.JAVA].items() if "\ufffd" in identity}
    exact = names[kind].keys() - lossy
    assert {n: names[kind][n] for n in exact} == {n: names[zk.JAVA][n] for n in exact}
    assert kind != zk.OURS or len({names[kind][name] for name in lossy}) == len(lossy) == 4


def test_a_stricter_verdict_names_its_cause(lab, kind, matrix):
    if kind != zk.OURS:
        pytest.skip("Java accepts these")
    for case in (case for case in matrix.cases if case.stricter):
        server = lab.server(kind, matrix_settings(matrix)).start()
        assert identities(server, case.file) is None
        zk.wait_for(f"the cause for {case.name}", lambda s=server, c=case: c.stricter in s.tail())
        server.stop()


def test_incoming_quorum_connections(lab, kind, matrix):
    for each in both(kind):
        server = member(lab, each, matrix_settings(matrix)).start()
        verdicts = {case.name: election_port_accepts(server, case.file) for case in matrix.cases}
        assert_verdicts(server, matrix.cases, verdicts, AS_CLIENT, TLS12)


def present(listener, case, verdicts):
    """Acts as a peer's election port for one connection."""
    with listener, contextlib.suppress(TimeoutError):
        plain = listener.accept()[0]
        plain.settimeout(60)
        try:
            tls = context(ssl.PROTOCOL_TLS_SERVER, case.file, TLS13)
            with tls.wrap_socket(plain, server_side=True) as stream:
                verdicts[case.name] = stream.recv(1) != b""
        except (ssl.SSLError, ConnectionError):
            verdicts[case.name] = False


def test_outgoing_quorum_connections(lab, kind, matrix):
    for each in both(kind):
        verdicts, ports, peers = {}, [], []
        for case in matrix.cases:
            listener = socket.create_server(("127.0.0.1", 0))
            ports.append(listener.getsockname()[1])
            listener.settimeout(120)
            peers.append(threading.Thread(target=present, args=(listener, case, verdicts)))
            peers[-1].start()
        long_timeouts = {
            "tickTime": 10_000,
            "cnxTimeout": 60_000,
            "quorum.cnxn.threads.size": len(ports),
        }
        server = member(lab, each, matrix_settings(matrix) | long_timeouts, ports).start(wait=False)
        for peer in peers:
            peer.join()
        server.kill()
        assert_verdicts(server, matrix.cases, verdicts, AS_SERVER, TLS13)
