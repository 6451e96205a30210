"""Keystores and truststores that change while a server runs, and those for one direction."""

import os
import socket
import ssl
import time
from ipaddress import ip_address

import pytest

from harness import zk
from harness.aged_certificates import issue_aged
from harness.certificates import CertificateAuthority
from harness.ensembles import put, synced
from harness.metrics import samples, with_metrics
from harness.operator_commands import UNREACHABLE, Cluster, run
from harness.prerequisites import unavailable
from harness.quorum_tls import TLS_ONLY, election_port
from harness.tls_probes import TLS13, context, election_port_accepts, identities

pytestmark = pytest.mark.usefixtures("only_ours")

HOSTS = "subjectAltName=DNS:localhost,IP:127.0.0.1"
SERVER_ONLY, CLIENT_ONLY = (f"{HOSTS}\nextendedKeyUsage={it}Auth" for it in ("server", "client"))
KEYS, TRUST = (f"ssl.quorum.{it}Store.location" for it in ("key", "trust"))
ALERT = "certificate_renewal_failed"
UNUSABLE = "Failed to reload the keystore or truststore"
HELD_BACK = "New certificate not loaded"
REJECTED = "Peers would reject this server's certificate"
UNVERIFIED = "This server does not trust its own certificate"


def new_ca(lab, name):
    (lab.directory / name).mkdir()
    return CertificateAuthority(lab.directory / name)


@pytest.fixture
def ca(lab):
    return new_ca(lab, "ca")


def intermediate(ca, days=3650):
    files = ca.issue("issuing", key="ec", days=days, extensions="basicConstraints=CA:TRUE")
    return CertificateAuthority(ca / "issuing", files)


def install(target, *files):
    """Replaces `target` with the concatenated files, by a rename."""
    temporary = target.with_suffix(".tmp")
    temporary.write_text("".join(file.read_text() for file in files))
    return temporary.rename(target)


def keystore(ca, name, extensions=HOSTS, days=365):
    files = ca.issue(name, key="ec", days=days, extensions=extensions)
    return install(ca / f"{name}-keystore.pem", *files)


def presents(port, file):
    """With TLS 1.3, a client sees the certificate even if it is then rejected."""
    with (
        socket.create_connection(("127.0.0.1", port), 20) as plain,
        context(ssl.PROTOCOL_TLS_CLIENT, None, TLS13).wrap_socket(plain) as stream,
    ):
        return ssl.DER_cert_to_PEM_cert(stream.getpeercert(True)) in file.read_text()


def wait_presented(port, file):
    zk.wait_for(f"{file.name} to be presented", lambda: presents(port, file), every=0.2)


def wait_kept(server, port, file, message):
    """Handshakes make the server look at its files sooner."""

    def is_logged():
        found = message in server.log.read_text()
        assert presents(port, file)
        return found

    zk.wait_for(message, is_logged, every=0.2)


def alerts(server):
    return {labels["check"] for _, labels, value in samples(server, "ironkeeper_alert") if value}


def days_left(server):
    found = zk.wait_for("the expiry", lambda: samples(server, "certificate_end_timestamp_seconds"))
    return {labels["key"]: round((end - time.time()) / 86400) for _, labels, end in found}


def check(server, code=0):
    return run("check", server.config_file(), code=code).stdout


def standalone(lab, ca, file):
    lines = {"secureClientPort": zk.free_port(), "secureClientPortAddress": "127.0.0.1"}
    lines |= {"ssl.keyStore.location": file, "ssl.trustStore.location": ca.pem}
    return with_metrics(lab.server(zk.OURS, lines)), lines["secureClientPort"]


def members(lab, keystores, truststores, config=None):
    """Three members with quorum TLS and files of their own. The last one leads."""
    cluster = Cluster(lab, config=TLS_ONLY | (config or {}))
    for server, keys, trusted in zip(cluster.servers, keystores, truststores):
        with_metrics(server).config |= {
            KEYS: install(server.directory / "keys.pem", keys),
            TRUST: install(server.directory / "trust.pem", *trusted),
        }
    return cluster.start()


def assert_survives_an_election(cluster):
    leader = zk.wait_leader_among(cluster.servers)
    leader.kill()
    put(synced(zk.wait_leader_among([it for it in cluster.servers if it is not leader])), "/after")


@pytest.mark.long(keep=["mode"])
@pytest.mark.parametrize("way", ["in-place", "rename", "link", "key-last", "gap", "mode", "owner"])
def test_every_way_of_writing_a_keystore(lab, ca, way):
    old, new = keystore(ca, "old"), keystore(ca, "new")
    file, link = install(lab.directory / "keys.pem", old), lab.directory / "link.pem"
    link.symlink_to(file)
    server, port = standalone(lab, ca, link)
    if os.getuid() == 0:
        server.launcher = ["setpriv", "--bounding-set=-dac_override,-dac_read_search"]
    elif way == "owner":
        unavailable("changing a file's owner needs root")
    server.start()
    staged = install(lab.directory / "staged.pem", new)
    if way == "in-place":
        file.write_text(new.read_text())
    elif way == "rename":
        staged.rename(file)
    elif way == "link":
        (lab.directory / "next").symlink_to(staged)
        (lab.directory / "next").rename(link)
    elif way == "key-last":
        install(file, ca / "new.pem", ca / "old.key")
        wait_kept(server, port, old, UNUSABLE)
        install(file, ca / "new.pem", ca / "new.key")
    elif way == "gap":
        file.unlink()
        wait_kept(server, port, old, UNUSABLE)
        staged.rename(file)
    elif way == "mode":
        staged.chmod(0)
        staged.rename(file)
        wait_kept(server, port, old, UNUSABLE)
        file.chmod(0o600)
    else:
        staged.chmod(0o600)
        os.chown(staged, 12345, -1)
        staged.rename(file)
        wait_kept(server, port, old, UNUSABLE)
        os.chown(file, 0, -1)
    wait_presented(port, new)


@pytest.mark.long
def test_alerts_describe_the_certificate_in_use_without_any_handshake(lab, ca):
    file, new = keystore(ca, "old", days=-1), keystore(ca, "new")
    server = standalone(lab, ca, file)[0].start()
    expected = {ALERT, "certificate_expires", "certificate_expired"}
    install(file, ca / "new.pem")
    zk.wait_for("the alerts", lambda: expected <= alerts(server), every=1)
    assert days_left(server) == {"ssl.keyStore.location": -1}
    install(file, new)
    zk.wait_for("the end of the alerts", lambda: not expected & alerts(server), every=1)
    assert days_left(server) == {"ssl.keyStore.location": 365}


@pytest.mark.parametrize(("is_trusted", "days"), [(False, 5), (True, 365)])
def test_a_chain_expires_with_an_intermediate_ca_unless_that_is_trusted(lab, ca, is_trusted, days):
    issuing = intermediate(ca, days=5)
    file = install(lab.directory / "keys.pem", keystore(issuing, "leaf"), issuing.pem)
    server = standalone(lab, issuing if is_trusted else ca, file)[0].start()
    assert days_left(server) == {"ssl.keyStore.location": days}


def test_a_ca_that_clients_may_not_need_has_no_expiry(lab, ca):
    """A public CA's chain can end in its own root, cross-signed by an older one."""
    root = intermediate(ca, days=5)
    files = root.issue("second", key="ec", days=30, extensions="basicConstraints=CA:TRUE")
    issuing = CertificateAuthority(root / "second", files)
    file = install(lab.directory / "keys.pem", keystore(issuing, "leaf"), issuing.pem, root.pem)
    server = standalone(lab, ca, file)[0]
    server.config["ssl.clientAuth"] = "none"
    assert days_left(server.start()) == {"ssl.keyStore.location": 30}


@pytest.mark.parametrize(
    ("trusted", "expected"),
    [("issuer", set()), ("root", {"expires", "expired"}), ("unknown", {"expires", "expired"})],
)
def test_an_expired_issuer_is_critical_unless_it_is_in_the_truststore(lab, ca, trusted, expected):
    issuing = intermediate(ca, days=-1)
    file = install(lab.directory / "keys.pem", keystore(issuing, "leaf"), issuing.pem)
    server = standalone(lab, issuing if trusted == "issuer" else ca, file)[0]
    server.config["ssl.clientAuth"] = "none"
    if trusted == "unknown":
        del server.config["ssl.trustStore.location"]
    days_left(server.start())
    found = {it.removeprefix("certificate_") for it in alerts(server) if "certificate" in it}
    assert found == expected


@pytest.mark.parametrize(("days", "is_due"), [(1, True), (3, False)])
def test_each_certificate_of_a_chain_is_judged_by_its_own_lifetime(lab, ca, days, is_due):
    files = issue_aged(ca, "issuing", 20.5, extensions="basicConstraints=CA:TRUE")
    issuing = CertificateAuthority(ca / "issuing", files)
    names = "subjectAltName=critical,DNS:zoo1"
    leaf = issue_aged(issuing, "leaf", days + 0.5, lifetime=10, subject="/", extensions=names)
    server = standalone(lab, ca, install(lab.directory / "keys.pem", *leaf, issuing.pem))[0]
    report = check(server)
    assert "expires soon: CN=issuing expires in 20 days" in report
    assert ("expires soon: zoo1 " in report) == is_due


FAULTS = {
    "no-clientAuth": (lambda ca: keystore(ca, "bad", SERVER_ONLY), "does not permit"),
    "no-serverAuth": (lambda ca: keystore(ca, "bad", CLIENT_ONLY), "does not permit"),
    "no-intermediate": (lambda ca: keystore(intermediate(ca), "bad"), "unable to get local issuer"),
    "expired": (lambda ca: keystore(ca, "bad", days=-1), "certificate has expired"),
    "other-host": (lambda ca: keystore(ca, "bad", ""), "does not match this server's host"),
    "shared-host": (
        lambda ca: keystore(ca, "bad", "subjectAltName=DNS:clients.example"),
        "does not match this server's host",
    ),
}


@pytest.mark.long(keep=["no-clientAuth"])
@pytest.mark.parametrize("fault", FAULTS)
def test_a_certificate_that_peers_would_reject_is_held_back(lab, ca, long, fault):
    issue, cause = FAULTS[fault]
    old, bad = keystore(ca, "old", f"{HOSTS},DNS:clients.example"), issue(ca)
    cluster = members(lab, [old] * 3, [[ca.pem]] * 3)
    assert REJECTED not in check(cluster[1])
    for server in cluster.servers:
        install(server.config[KEYS], bad)
    for server in cluster.servers:
        wait_kept(server, election_port(server), old, HELD_BACK)
    # Without the old certificate, `check` cannot rule out that peers use another address.
    finding, code = (UNVERIFIED, 0) if fault.endswith("-host") else (REJECTED, 1)
    report = check(cluster[1], code)
    assert finding in report and cause in report
    if long:
        zk.wait_for("the alert", lambda: ALERT in alerts(cluster[1]), every=1)
        assert cause in cluster.run("member", "list", code=None).stdout
    assert_survives_an_election(cluster)


@pytest.mark.long
@pytest.mark.parametrize(
    ("extensions", "config"),
    [
        (SERVER_ONLY, {"ssl.quorum.clientAuth": "none"}),
        ("", {"ssl.quorum.hostnameVerification": "false"}),
        ("subjectAltName=DNS:localhost", {}),
    ],
    ids=["no-client-certificates", "no-hostname-verification", "reverse-dns"],
)
def test_a_certificate_needs_only_what_peers_verify(lab, ca, extensions, config):
    cluster = members(lab, [keystore(ca, "old")] * 3, [[ca.pem]] * 3, config)
    for server in cluster.servers:
        install(server.config[KEYS], keystore(ca, "new", extensions))
        wait_presented(election_port(server), server.config[KEYS])
    assert REJECTED not in check(cluster[1])
    assert_survives_an_election(cluster)


def test_a_renewal_behind_nat_needs_only_a_name_of_the_old_certificate(lab, ca):
    """Peers know the server as public.example. No peer has to run for it to check its files."""
    public = "subjectAltName=DNS:public.example"
    file = install(lab.directory / "keys.pem", keystore(ca, "old", f"{public},IP:127.0.0.1"))
    config = TLS_ONLY | {KEYS: file, TRUST: ca.pem}
    server = Cluster(lab, config=config)[1].start(wait=False)
    port, new = election_port(server), keystore(ca, "new", public)
    zk.wait_for("the election port", lambda: zk.is_listening(port))
    install(file, new)
    wait_presented(port, new)
    report = check(server)
    assert UNVERIFIED in report and "would reject" not in report + server.log.read_text()
    server.wait_logged(UNVERIFIED)
    for name, extensions, cause in [
        ("usage", f"{public}\nextendedKeyUsage=serverAuth", "key usage"),
        ("host", "subjectAltName=DNS:other.example", "'CN=host' does not match"),
    ]:
        install(file, keystore(ca, name, extensions))
        wait_kept(server, port, new, f"{file}: {cause}")
    assert HELD_BACK in server.log.read_text()


@pytest.mark.long
@pytest.mark.parametrize("order", ["both key new", "key both new", "key new", "new key"])
def test_a_ca_can_be_replaced_in_any_order(lab, ca, order):
    other = new_ca(lab, "other")
    new = keystore(other, "new")
    cluster = members(lab, [keystore(ca, "old")] * 3, [[ca.pem]] * 3)
    steps = {"both": (TRUST, ca.pem, other.pem), "new": (TRUST, other.pem), "key": (KEYS, new)}

    def reloads():
        presents(election_port(cluster[3]), new)
        log = cluster[3].log.read_text()
        return sum(map(log.count, ("Reloaded the keystore", HELD_BACK, REJECTED)))

    for setting, *files in map(steps.get, order.split()):
        before = reloads()
        for server in cluster.servers:
            install(server.config[setting], *files)
        zk.wait_for("the reload", lambda before=before: reloads() > before, every=0.2)
    for server in cluster.servers:
        wait_presented(election_port(server), new)
    if order == "both key new":
        assert "would reject" not in cluster[3].log.read_text()
    zk.wait_for("no alert", lambda: ALERT not in alerts(cluster[1]), every=1)
    assert_survives_an_election(cluster)


@pytest.mark.long
@pytest.mark.parametrize("removed", ["own", "other"])
def test_a_removed_ca_is_distrusted_even_beside_a_bad_keystore(lab, ca, removed):
    other, old = new_ca(lab, "other"), keystore(ca, "old")
    server = members(lab, [old] * 3, [[ca.pem, other.pem]] * 3)[1]
    server.election_port = election_port(server)
    gone, kept = (ca, other) if removed == "own" else (other, ca)
    visitor = keystore(gone, "visitor")
    install(server.config[KEYS], keystore(ca, "bad", SERVER_ONLY))
    wait_kept(server, server.election_port, old, HELD_BACK)
    assert election_port_accepts(server, visitor)
    install(server.config[TRUST], kept.pem)
    zk.wait_for("the rejection", lambda: not election_port_accepts(server, visitor), every=0.2)
    assert presents(server.election_port, old) == (removed == "other")
    if removed == "own":
        server.wait_logged(REJECTED)


@pytest.mark.long
@pytest.mark.parametrize("lists_itself", [False, True])
@pytest.mark.parametrize("entry", ["pinned", "ca"])
def test_an_entry_is_replaced_in_only_the_others_truststores(lab, entry, lists_itself):
    cas = {name: new_ca(lab, name) for name in "abcd"}
    *old, new = (keystore(cas[name], name) for name in cas)
    entries = {name: ca.pem if entry == "ca" else ca / f"{name}.pem" for name, ca in cas.items()}

    def trusted(own, names):
        return [entries[name] for name in names if lists_itself or name != own]

    cluster = members(lab, old, [trusted(name, "abc") for name in "abc"])
    for server, name in zip(cluster.servers[1:], "bc"):
        install(server.config[TRUST], *trusted(name, "dbc"))
    install(cluster[1].config[KEYS], new)
    wait_presented(election_port(cluster[1]), new)
    assert_survives_an_election(cluster)
    log = cluster[1].log.read_text()
    assert "would reject" not in log + check(cluster[1])
    assert (UNVERIFIED in log) == lists_itself


@pytest.mark.long
@pytest.mark.parametrize(
    ("issuers", "fault"), [("aaa", "no-intermediate"), ("abc", "no-clientAuth"), ("abc", "expired")]
)
def test_a_bad_certificate_is_held_back_among_several_cas(lab, issuers, fault):
    cas = {name: new_ca(lab, name) for name in "abc"}
    old = [keystore(cas[name], name) for name in issuers]
    cluster = members(lab, old, [[ca.pem for ca in cas.values()]] * 3)
    issue, cause = FAULTS[fault]
    install(cluster[1].config[KEYS], issue(cas["a"]))
    wait_kept(cluster[1], election_port(cluster[1]), old[0], HELD_BACK)
    # The certificate without its intermediate CA could be from a CA that only the peers trust.
    assert cause in check(cluster[1], code=int(fault != "no-intermediate"))
    assert_survives_an_election(cluster)


@pytest.mark.long
def test_member_list_names_the_renewal_that_locks_it_out(lab):
    cluster = Cluster(lab, tls=True).start()
    install(cluster.keystore("server"), keystore(cluster.authority, "bad", SERVER_ONLY))
    done = run("member", "list", "--config", cluster[1].config_file(), code=UNREACHABLE)
    assert "does not permit TLS client authentication" in done.stderr


@pytest.mark.long
def test_a_renewal_does_not_make_an_election_wait_for_dns(lab, ca, network, names):
    addresses = [host.ip for host in network.servers]
    old = keystore(ca, "old", "subjectAltName=" + ",".join(f"IP:{ip}" for ip in addresses))
    config = TLS_ONLY | {KEYS: old, TRUST: ca.pem}
    ensemble = lab.ensemble([zk.OURS] * 3, config, network=network)
    names.serve(ensemble, lab.directory)
    names.unanswered = {(ip, ip_address(ip).reverse_pointer) for ip in addresses}
    ensemble.start_led_by_last()
    install(old, keystore(ca, "other-host"))
    for server in ensemble:
        server.wait_logged(HELD_BACK)
    assert names.unanswered <= names.asked
    assert_survives_an_election(ensemble)


@pytest.mark.long
def test_a_wrong_host_is_held_back_if_dns_had_no_name_at_the_start(lab, ca, network, names):
    file = keystore(ca, "old", "subjectAltName=DNS:zk1.test")
    config = TLS_ONLY | {KEYS: file, TRUST: ca.pem}
    ensemble = lab.ensemble([zk.OURS] * 3, config, network=network)
    names.serve(ensemble, lab.directory)
    server = with_metrics(ensemble[1]).start(wait=False)
    # The expiry is reported once the server has checked its own certificate.
    days_left(server)
    names.names[server.host] = "zk1.test"
    install(file, keystore(ca, "other-host"))
    server.wait_logged(HELD_BACK)


def test_each_direction_can_have_its_own_certificate_and_ca(lab, ca, long):
    private = new_ca(lab, "private")
    outgoing, outsider = keystore(private, "out", CLIENT_ONLY, days=100), keystore(ca, "outsider")
    stores = {
        "keyStore.location": keystore(ca, "in", SERVER_ONLY),
        "trustStore.location": ca.pem,
        "client.keyStore.location": outgoing,
        "server.trustStore.location": private.pem,
    }
    lines = {prefix + key: stores[key] for key in stores for prefix in ("ssl.", "ssl.quorum.")}
    cluster = Cluster(lab, tls=True, config=lines)
    cluster.context = lambda: context(ssl.PROTOCOL_TLS_CLIENT, private / "own.pem", TLS13)
    install(private / "own.pem", outgoing)
    server = with_metrics(cluster[1])
    cluster.start()
    server.election_port = election_port(server)
    assert identities(server, outgoing)["x509"] == "CN=out"
    assert not identities(server, outsider) and not election_port_accepts(server, outsider)
    assert days_left(server)["ssl.quorum.client.keyStore.location"] == 100
    assert REJECTED not in check(server)
    local = ("--config", server.config_file())
    run("du", "/", *local)
    assert "zookeeper" in run("ls", "/", *local).stdout
    if long:
        assert run("ls", "/", *local, "--keystore", outsider, code=None).returncode != 0
        install(outgoing, outsider)
        server.wait_logged(HELD_BACK)
        assert REJECTED in check(server, code=1)
        cluster[3].kill()
        zk.wait_leader_among(cluster.servers[:2])
