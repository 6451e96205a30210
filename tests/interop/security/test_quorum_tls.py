"""Servers that talk to each other by TLS: ours, Java's, and both; and who is kept out."""

import socket
import ssl

import pytest

from harness import zk
from harness.certificates import Authority, run
from harness.ensembles import CONFIG, Loads, assert_one_tree, put, said, synced, wait_leader_among
from harness.quorum_tls import BOTH, BY_TLS, ONLY_TLS, PLAIN, election_port, stores

pytestmark = pytest.mark.usefixtures("program_with_tls")


@pytest.mark.parametrize("java", [(), (1, 2), (3,)], ids=["ours", "java-follows", "java-leads"])
def test_ensembles(lab, quorum_kind, authority, java):
    """Each kind leads once, and learns from the other."""
    kinds = [zk.JAVA if number in java else quorum_kind for number in (1, 2, 3)]
    ensemble = lab.ensemble(kinds, CONFIG | ONLY_TLS | stores(authority)).start_led_by_last()
    connection = synced(ensemble[1])
    put(connection, "/first")
    connection.end()
    ensemble[3].kill()
    leader = wait_leader_among([ensemble[1], ensemble[2]])
    connection = synced(leader)
    put(connection, "/second")
    connection.end()
    ensemble[3].start()
    assert_one_tree(ensemble, ["/first", "/second"])


def test_a_java_peer_with_a_p521_key_in_tls_1_2(lab, quorum_kind, authority):
    run("openssl", "ecparam", "-name", "secp521r1", "-out", lab.directory / "curve")
    authority.issue("p521", key=f"ec:{lab.directory}/curve")
    lines = CONFIG | ONLY_TLS | stores(authority, "p521", enabledProtocols="TLSv1.2")
    ensemble = lab.ensemble([quorum_kind, zk.JAVA], lines).start()
    put(synced(ensemble[1]), "/a")
    assert_one_tree(ensemble, ["/a"])


@pytest.mark.parametrize("last", ["ours", "java"])
def test_change_over(lab, quorum_kind, authority, long, last):
    """From plain text to TLS and back, server by server, while clients write. The last one leads
    at first, and again each time when the second restarts."""
    kinds = [quorum_kind, quorum_kind, zk.JAVA if last == "java" else quorum_kind]
    steps = [BOTH, BY_TLS, ONLY_TLS, BY_TLS, BOTH, PLAIN]
    ensemble = lab.ensemble(kinds, CONFIG | PLAIN | stores(authority)).start_led_by_last()
    with Loads(ensemble) as loads:
        for step in steps if long else steps[:3]:
            for server in ensemble:
                server.stop()
                server.config |= step
                server.start()
                loads.advance()
        loads.assert_nobody_lost()
    assert_one_tree(ensemble, loads.acknowledged())
    assert speaks_plain(election_port(ensemble[1])) == bool(long), "somebody still takes plain text"


def speaks_plain(port):
    """Whether who says nothing but the beginning of a vote is waited for."""
    with socket.create_connection(("127.0.0.1", port), 20) as stranger:
        stranger.sendall(b"\xff\xff\xff\xff")
        stranger.settimeout(1)
        try:
            return stranger.recv(1) != b""
        except TimeoutError:
            return True
        except ConnectionError:
            return False


def test_who_is_kept_out(lab, quorum_kind, authority):
    """The others go on without a server that they cannot believe, and say why."""
    other = Authority(lab.directory)
    wrong = {
        "plain": (PLAIN, "it does not speak TLS, as sslQuorum=true wants", "Blocked insecure"),
        "stranger": (
            stores(other) | {"ssl.quorum.trustStore.location": authority.pem},
            "no TLS: invalid peer certificate",
            "Socket is closed",
        ),
    }
    ensemble = lab.ensemble([quorum_kind] * 3, CONFIG | ONLY_TLS | stores(authority))
    right = dict(ensemble[3].config)
    for name, (lines, *reasons) in wrong.items():
        ensemble[3].config |= lines
        for server in ensemble:
            if not server.alive:
                server.start(wait=False)
        said(ensemble, *reasons)
        ensemble[1].wait_serving()
        put(synced(ensemble[1]), "/" + name)
        assert ensemble[3].mode() is None, f"{name}: it takes part"
        ensemble[3].kill()
        ensemble[3].config = dict(right)
    ensemble[3].start()
    assert_one_tree(ensemble, ["/plain", "/stranger"])


def test_host_names(lab, quorum_kind, authority):
    """Checked where that is asked for: a certificate of the right authority is not enough."""
    checks = {"hostnameVerification": "true", "clientHostnameVerification": "true"}
    authority.issue("elsewhere", extensions="subjectAltName=DNS:elsewhere.example")
    lines = CONFIG | ONLY_TLS | {"fips-mode": "false"}
    ensemble = lab.ensemble([quorum_kind] * 3, lines | stores(authority, **checks))
    ensemble[3].config |= stores(authority, "elsewhere", **checks)
    for server in ensemble:
        server.start(wait=False)
    said(ensemble, "the certificate that it shows is not for", "Failed to verify")
    ensemble[1].wait_serving()
    put(synced(ensemble[1]), "/a")
    assert ensemble[3].mode() is None
    ensemble[3].kill()
    ensemble[3].config |= stores(authority)
    ensemble[3].start()
    assert_one_tree(ensemble, ["/a"])


def test_no_host_names(lab, quorum_kind, authority):
    """One setting switches off what both sides check."""
    authority.issue("elsewhere", extensions="subjectAltName=DNS:elsewhere.example")
    own = stores(authority, "elsewhere", hostnameVerification="false")
    ensemble = lab.ensemble([quorum_kind] * 3, CONFIG | ONLY_TLS | {"fips-mode": "false"} | own)
    ensemble.start()
    put(synced(ensemble[1]), "/a")
    assert_one_tree(ensemble, ["/a"])
    if quorum_kind == zk.OURS:
        said(ensemble, "verification is disabled: accepted certificate 'CN=elsewhere'")


def test_hostname_verification_requires_no_certificate(lab, quorum_kind, authority):
    """Without `fips-mode` hostnames are verified, but only of peers that are asked for one."""
    lines = {"fips-mode": "false"} | stores(authority, clientAuth="none")
    ensemble = lab.ensemble([quorum_kind] * 3, CONFIG | ONLY_TLS | lines).start()
    put(synced(ensemble[1]), "/a")
    assert_one_tree(ensemble, ["/a"])
    assert not any("verification is disabled" in server.log.read_text() for server in ensemble)


def shown(port, authority):
    """The certificate that an election port shows."""
    context = ssl.create_default_context(cafile=authority.pem)
    private, pem = authority.issue("server")
    context.load_cert_chain(pem, private)
    plain = socket.create_connection(("127.0.0.1", port), 20)
    with context.wrap_socket(plain, server_hostname="localhost") as stream:
        return stream.getpeercert()["subject"][0][0][1]


def test_a_renewed_certificate_is_used(lab, quorum_kind, authority):
    """Without a restart, also when a link is turned to another directory, as Kubernetes does it.
    What cannot be used is not."""
    lines = stores(authority, "old") | {"sslQuorumReloadCertFiles": "true"}
    link = lab.directory / "current"
    for name in ("old", "new"):
        stores(authority, name)
        (lab.directory / name).mkdir()
        (lab.directory / name / "key.pem").write_bytes(
            (authority / f"{name}-both.pem").read_bytes()
        )
    link.symlink_to(lab.directory / "old")
    lines["ssl.quorum.keyStore.location"] = link / "key.pem"
    ensemble = lab.ensemble([quorum_kind] * 3, CONFIG | ONLY_TLS | lines).start()
    election = election_port(ensemble[1])
    assert shown(election, authority) == "old"
    if quorum_kind != zk.OURS:
        pytest.skip("Java misses a link that is turned")
    replace(link, lab.directory / "new")
    zk.wait_for("the new certificate", lambda: shown(election, authority) == "new")
    (lab.directory / "new" / "key.pem").write_text("no key")
    zk.wait_for("the log to say so", lambda: reload_fails(ensemble[1], election, authority))
    assert shown(election, authority) == "new"


def replace(link, target):
    other = link.with_name("next")
    other.symlink_to(target)
    other.rename(link)


def reload_fails(server, election, authority):
    shown(election, authority)
    return "until they are right, those of before are used" in server.log.read_text()
