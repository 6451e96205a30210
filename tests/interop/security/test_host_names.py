"""Hostname verification of certificates with only DNS names, for hosts configured by IP address:
when reverse DNS is trusted (CVE-2026-24281)."""

import ipaddress
import socket

import pytest

from harness import client_tls, zk
from harness.client_tls import system_properties
from harness.ensembles import CONFIG, assert_equal_trees, put, said, synced
from harness.quorum_tls import TLS_ONLY, election_port, stores
from harness.shells import our_shell, run
from harness.zk import start

SETTING = "ssl.quorum.allowReverseDnsLookup"
REJECTED_BY_JAVA = "Failed to verify"


def issue_for_host(authority, host):
    """Issues a certificate whose only SAN is the DNS name `host`. Returns that name."""
    authority.issue(host, key="ec", extensions=f"subjectAltName=DNS:{host}")
    return host


@pytest.fixture
def ensemble(lab, quorum_kind, authority, network, names):
    """A stopped ensemble with hostname verification, whose members are listed by IP address."""
    lines = CONFIG | TLS_ONLY | {"fips-mode": "false"}
    ensemble = lab.ensemble([quorum_kind] * 3, lines, network=network)
    for number, server in enumerate(ensemble, 1):
        names.names[server.host] = f"zk{number}.test"
        server.config |= stores(authority, issue_for_host(authority, f"zk{number}.test"))
    names.serve(ensemble, lab.directory)
    return ensemble


def assert_fails_over(ensemble):
    put(synced(ensemble[1]), "/first")
    ensemble[3].kill()
    put(synced(zk.wait_leader_among([ensemble[1], ensemble[2]])), "/second")
    ensemble[3].start()
    # Java writes the resolved hostnames into its own /zookeeper/config.
    assert_equal_trees(ensemble.servers, ["/first", "/second"], with_config=False)


def assert_third_is_rejected(ensemble, reason):
    start(ensemble[1], ensemble[2])
    ensemble[3].start(wait=False)
    said(ensemble, reason, REJECTED_BY_JAVA)
    put(synced(ensemble[1]), "/without")
    assert ensemble[3].mode() is None


def test_members_by_address(ensemble):
    """The Java server leads first, then follows."""
    ensemble[3].become(zk.JAVA)
    # 3.10 disables the lookup by default.
    ensemble[3].config[SETTING] = "true"
    assert_fails_over(ensemble.start_led_by_last())


def test_reverse_dns_must_be_forward_confirmed(ensemble, authority, names):
    """Server 3 has the certificate of server 1, and a PTR record with that server's name."""
    names.names[ensemble[3].host] = "zk1.test"
    ensemble[3].config |= stores(authority, "zk1.test")
    assert_third_is_rejected(
        ensemble, f"{ensemble[3].host} has no forward-confirmed reverse DNS name"
    )


def test_a_certificate_for_another_name(ensemble, authority):
    ensemble[3].config |= stores(authority, "zk1.test")
    assert_third_is_rejected(ensemble, "does not match zk3.test, the reverse DNS name of")


def test_reverse_lookups_disabled(ensemble):
    ensemble[3].config[SETTING] = "false"
    assert_third_is_rejected(ensemble, f"{SETTING}=true to also accept the DNS name")


def test_a_name_in_the_configuration_is_not_replaced(ensemble, names):
    """Server 3 connects to the others by aliases that their certificates lack."""
    lines = ensemble[3].config
    lines[SETTING] = "true"
    for number in (1, 2):
        key, host, alias = f"server.{number}", ensemble[number].host, f"alias{number}.test"
        names.addresses[alias] = host
        lines[key] = lines[key].replace(host, alias, 1)
    assert_third_is_rejected(ensemble, "does not match the configured host")


@pytest.mark.parametrize("how", ["unresponsive", "gone"])
def test_name_servers_fail(ensemble, quorum_kind, names, how):
    if quorum_kind != zk.OURS:
        pytest.skip("Java needs working DNS")
    ensemble.start_led_by_last()
    hosts = [server.host for server in ensemble]
    # After two different leaders, every server has resolved every other one.
    assert_fails_over(ensemble)
    pointers = [ipaddress.ip_address(host).reverse_pointer for host in hosts]
    names.unanswered |= {(host, pointer) for host in hosts for pointer in pointers}
    if how == "gone":
        names.close()
    ensemble.leader().kill()
    others = [server for server in ensemble if server.alive]
    put(synced(zk.wait_leader_among(others, 20)), "/without")
    said(others, "Using the last known name")


def test_dual_stack_ports(ensemble):
    """They report an IPv4 peer as ::ffff:10.0.0.1."""
    for server in ensemble:
        server.config["quorumListenOnAllIPs"] = "true"
    assert_fails_over(ensemble.start_led_by_last())


@pytest.mark.parametrize("setting", [None, "true"])
def test_a_host_that_is_not_a_member(ensemble, quorum_kind, authority, network, names, setting):
    """It has a DNS name and a valid certificate for that name."""
    if quorum_kind != zk.OURS:
        pytest.skip("Java accepts it by default")
    name = issue_for_host(authority, "other.test")
    names.addresses[name], names.names[network.client.ip] = network.client.ip, name
    server = ensemble[1]
    server.config[SETTING] = setting
    ensemble.start()
    plain = socket.create_connection((server.host, election_port(server)), 20)
    with client_tls.context(authority, name).wrap_socket(plain, server_hostname="zk1.test"):
        pass
    said([server], f"connection from {network.client.ip}: ")
    assert ("the peer's certificate does not match" in server.log.read_text()) == (not setting)


@pytest.mark.parametrize("setting", [None, "true"])
def test_clients(lab, kind, authority, setting):
    """127.0.0.1 resolves to localhost."""
    if kind != zk.OURS:
        pytest.skip("Java verifies every client against localhost")
    lines = {"ssl.clientHostnameVerification": "true", "ssl.allowReverseDnsLookup": setting}
    port = client_tls.serve(lab, kind, authority, **lines).secure_port
    clients = [
        "bob",
        issue_for_host(authority, "localhost"),
        issue_for_host(authority, "other.test"),
    ]
    responses = [
        client_tls.four_letter_word(port, client_tls.context(authority, name)) for name in clients
    ]
    assert responses == [b"imok", b"imok" if setting else None, None]


def test_the_shell(lab, kind, authority, monkeypatch):
    if kind != zk.OURS:
        pytest.skip("this tests IronKeeper's shell")
    key = stores(authority, issue_for_host(authority, "localhost"))["ssl.quorum.keyStore.location"]
    keystore = {"location": key, "type": "PEM", "password": None}
    keystore = {f"ssl.keyStore.{name}": value for name, value in keystore.items()}
    port = client_tls.serve(lab, kind, authority, **keystore).secure_port

    def ls(more):
        lines = {"client.secure": "true"} | client_tls.settings(authority) | more
        monkeypatch.setenv("CLIENT_JVMFLAGS", system_properties(lines))
        return run(our_shell(), f"127.0.0.1:{port}", "-timeout", "6000", "ls", "/")

    assert "the certificate does not match 127.0.0.1" in ls({}).stderr
    assert "[zookeeper]" in ls({"ssl.allowReverseDnsLookup": "true"}).stdout
