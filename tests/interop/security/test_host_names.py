"""Certificates that have only names, for hosts that are known by their addresses: what DNS may
decide, and what not (CVE-2026-24281)."""

import ipaddress
import socket

import pytest

from harness import client_tls, zk
from harness.client_tls import properties
from harness.ensembles import CONFIG, assert_equal_trees, put, said, synced, wait_leader_among
from harness.histories import start
from harness.quorum_tls import ONLY_TLS, election_port, stores
from harness.shells import our_shell, run

pytestmark = pytest.mark.usefixtures("program_with_tls")

SETTING = "ssl.quorum.allowReverseDnsLookup"
REFUSED_BY_JAVA = "Failed to verify"


def only_for(authority, host):
    """Has a certificate made, which goes by this name."""
    authority.issue(host, key="ec", extensions=f"subjectAltName=DNS:{host}")
    return host


@pytest.fixture
def ensemble(lab, quorum_kind, authority, network, names):
    """Not started. Members are listed by their addresses, and hosts are checked."""
    lines = CONFIG | ONLY_TLS | {"fips-mode": "false"}
    ensemble = lab.ensemble([quorum_kind] * 3, lines, network=network)
    for number, server in enumerate(ensemble, 1):
        names.names[server.host] = f"zk{number}.test"
        server.config |= stores(authority, only_for(authority, f"zk{number}.test"))
    names.serve(ensemble, lab.directory)
    return ensemble


def assert_fails_over(ensemble):
    put(synced(ensemble[1]), "/first")
    ensemble[3].kill()
    put(synced(wait_leader_among([ensemble[1], ensemble[2]])), "/second")
    ensemble[3].start()
    # Java's writes the names that it has looked up into its own configuration node.
    assert_equal_trees(ensemble.servers, ["/first", "/second"], with_config=False)


def assert_third_stays_out(ensemble, why):
    start(ensemble[1], ensemble[2])
    ensemble[3].start(wait=False)
    said(ensemble, why, REFUSED_BY_JAVA)
    put(synced(ensemble[1]), "/without")
    assert ensemble[3].mode() is None


def test_members_by_address(ensemble):
    """Java's leads, and then follows."""
    ensemble[3].become(zk.JAVA)
    assert_fails_over(ensemble.start_led_by_last())


def test_a_name_that_does_not_lead_back(ensemble, authority, names):
    """The third calls its address by the name of the first, whose certificate it has got."""
    names.names[ensemble[3].host] = "zk1.test"
    ensemble[3].config |= stores(authority, "zk1.test")
    assert_third_stays_out(ensemble, f"DNS has no name for {ensemble[3].host} that leads back")


def test_a_certificate_for_another_name(ensemble, authority):
    ensemble[3].config |= stores(authority, "zk1.test")
    assert_third_stays_out(ensemble, "nor for zk3.test, as DNS calls")


def test_lookups_are_switched_off(ensemble):
    ensemble[3].config[SETTING] = "false"
    assert_third_stays_out(ensemble, f"{SETTING}=true takes the name")


def test_a_name_in_the_configuration_is_not_replaced(ensemble, names):
    """The third looks for the others by names that their certificates lack."""
    lines = ensemble[3].config
    lines[SETTING] = "true"
    for number in (1, 2):
        key, host, alias = f"server.{number}", ensemble[number].host, f"alias{number}.test"
        names.addresses[alias] = host
        lines[key] = lines[key].replace(host, alias, 1)
    assert_third_stays_out(ensemble, "is not for the host that was looked for")


@pytest.mark.parametrize("how", ["silent", "gone"])
def test_name_servers_fail(ensemble, quorum_kind, names, how):
    if quorum_kind != zk.OURS:
        pytest.skip("Java needs them")
    ensemble.start_led_by_last()
    hosts = [server.host for server in ensemble]
    # Each has known each other one when all have been led by two.
    assert_fails_over(ensemble)
    pointers = [ipaddress.ip_address(host).reverse_pointer for host in hosts]
    names.unanswered |= {(host, pointer) for host in hosts for pointer in pointers}
    if how == "gone":
        names.close()
    ensemble.leader().kill()
    others = [server for server in ensemble if server.alive]
    put(synced(wait_leader_among(others, 20)), "/without")
    said(others, "whose last name is used")


def test_ports_for_both_kinds_of_addresses(ensemble):
    """They show who comes by IPv4 as ::ffff:10.0.0.1."""
    for server in ensemble:
        server.config["quorumListenOnAllIPs"] = "true"
    assert_fails_over(ensemble.start_led_by_last())


@pytest.mark.parametrize("setting", [None, "true"])
def test_who_is_no_member(ensemble, quorum_kind, authority, network, names, setting):
    """It has a name, and a certificate for it."""
    if quorum_kind != zk.OURS:
        pytest.skip("Java lets it in by default")
    name = only_for(authority, "other.test")
    names.addresses[name], names.names[network.client.ip] = network.client.ip, name
    server = ensemble[1]
    server.config[SETTING] = setting
    ensemble.start()
    plain = socket.create_connection((server.host, election_port(server)), 20)
    with client_tls.context(authority, name).wrap_socket(plain, server_hostname="zk1.test"):
        pass
    said([server], f"connection from {network.client.ip} closed")
    assert ("the certificate that it shows is not for" in server.log.read_text()) == (not setting)


@pytest.mark.parametrize("setting", [None, "true"])
def test_clients(lab, kind, authority, setting):
    """127.0.0.1 is called localhost."""
    if kind != zk.OURS:
        pytest.skip("Java takes every client for localhost")
    lines = {"ssl.clientHostnameVerification": "true", "ssl.allowReverseDnsLookup": setting}
    port = client_tls.serve(lab, kind, authority, **lines).secure_port
    zk.wait_for("the port", lambda: not zk.is_free(port))
    clients = ["bob", only_for(authority, "localhost"), only_for(authority, "other.test")]
    answers = [client_tls.ask(port, client_tls.context(authority, name)) for name in clients]
    assert answers == [b"imok", b"imok" if setting else None, None]


def test_the_shell(lab, kind, authority, monkeypatch):
    if kind != zk.OURS:
        pytest.skip("it is our shell that decides")
    key = stores(authority, only_for(authority, "localhost"))["ssl.quorum.keyStore.location"]
    own = {"location": key, "type": "PEM", "password": None}
    own = {f"ssl.keyStore.{name}": value for name, value in own.items()}
    port = client_tls.serve(lab, kind, authority, **own).secure_port
    zk.wait_for("the port", lambda: not zk.is_free(port))

    def ls(more):
        lines = {"client.secure": "true"} | client_tls.settings(authority) | more
        monkeypatch.setenv("CLIENT_JVMFLAGS", properties(lines))
        return run(our_shell(), f"127.0.0.1:{port}", "-timeout", "6000", "ls", "/")

    assert "its certificate is not for 127.0.0.1" in ls({}).stderr
    assert "[zookeeper]" in ls({"ssl.allowReverseDnsLookup": "true"}).stdout
