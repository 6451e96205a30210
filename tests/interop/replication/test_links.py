"""What the settings of the links between servers promise: where they listen, how long they try, and
that they find who has moved."""

import itertools
import subprocess
import time

import pytest

from harness import tree, zk
from harness.ensembles import CONFIG, put, synced
from harness.network import SUBNET

TICK = 500
# Java would keep the addresses of names for half a minute.
FORGETFUL = ["-Dsun.net.inetaddr.ttl=0", "-Dsun.net.inetaddr.negative.ttl=0"]


def named(lab, kind, network, names, called, config):
    """Three servers; in the file of server `own`, `member` goes by the name called(own, member)."""
    config = {"tickTime": TICK} | config
    ensemble = lab.ensemble([kind] * 3, config, FORGETFUL, network=network)
    for own, server in enumerate(ensemble, 1):
        for member in (1, 2, 3):
            between, clients = server.config[f"server.{member}"].split(";")
            ports = between.split(":", 1)[1]
            line = f"{called(own, member)}:{ports};{clients.rsplit(':')[-1]}"
            server.config[f"server.{member}"] = line
    names.serve(ensemble, lab.directory)
    return ensemble


def by_name(own, member):
    return f"zk{member}.test"


def between_ports(server, number):
    """The ports of a server for learners and for elections."""
    return [int(port) for port in server.config[f"server.{number}"].split(";")[0].split(":")[1:3]]


def ss(server):
    """State, local and remote address, and what else there is of the TCP sockets on its host."""
    inside = ["nsenter", f"--net={server.namespace}"] if server.namespace else []
    lines = subprocess.check_output([*inside, "ss", "-Htnao"], text=True).splitlines()
    for line in lines:
        state, _received, _sent, local, remote, *more = line.split()
        yield state, local, remote, more


def listening(server):
    """Where servers listen on its host, by port."""
    pairs = [local.rsplit(":", 1) for state, local, _, _ in ss(server) if state == "LISTEN"]
    return {int(port): host for host, port in pairs}


def dials(server, port):
    """From where it is about to connect to such a port."""
    sent = [(local, remote) for state, local, remote, _ in ss(server) if state == "SYN-SENT"]
    return {local for local, remote in sent if remote.endswith(f":{port}")}


def wait_for_a_connect_timeout(server, port, not_before):
    """Waits until a new connection attempt is abandoned, no sooner than `not_before` seconds. The
    clock starts before the attempt does, so a slow host cannot fail this check."""
    absent_at, before = time.monotonic(), dials(server, port)

    def new_attempt():
        nonlocal absent_at
        now = time.monotonic()
        if attempts := dials(server, port) - before:
            return attempts.pop()
        absent_at = now
        return None

    attempt = zk.wait_for("a connection attempt", new_attempt)
    zk.wait_for("the attempt to time out", lambda: attempt not in dials(server, port))
    assert time.monotonic() - absent_at > not_before


@pytest.mark.parametrize("name", ("nowhere{}.test", f"{SUBNET}99"))
def test_listening_on_all_addresses(lab, quorum_kind, network, names, name):
    """Each server goes by another address in its own file than it has, or by none: it is there for
    the others all the same, whoever leads, and never asks where it is itself."""
    if quorum_kind != zk.OURS:
        pytest.skip("it is looked for where it says that it is, and by chance elsewhere")

    def called(own, member):
        return name.format(own) if own == member else by_name(own, member)

    config = {"quorumListenOnAllIPs": "true"}
    ensemble = named(lab, quorum_kind, network, names, called, config).start()
    leader = ensemble.leader()
    for number, server in enumerate(ensemble, 1):
        for port in between_ports(server, number)[0 if server is leader else 1 :]:
            assert listening(server)[port] in ("*", "0.0.0.0", "[::]")
    leader.kill()
    others = [server for server in ensemble if server is not leader]
    zk.wait_leader_among(others)
    leader.start()
    own = {(server.host, name.format(number)) for number, server in enumerate(ensemble, 1)}
    assert names.asked.isdisjoint(own)


def test_listening_on_the_named_address_only(lab, quorum_kind, network, names):
    """The IPv4 one, where Java's servers look, though each name has one of IPv6, too."""
    ensemble = named(lab, quorum_kind, network, names, by_name, {})
    hosts = lab.directory / "hosts"
    hosts.write_text("".join(f"::1 {name}\n{ip} {name}\n" for name, ip in names.addresses.items()))
    for server, number in itertools.product(ensemble, (1, 2, 3)):
        server.covers["/etc/hosts"] = hosts
        line = server.config[f"server.{number}"]
        server.config[f"server.{number}"] = line.replace(";", f";{by_name(server, number)}:")
    ensemble.start()
    leader = ensemble.leader()
    for number, server in enumerate(ensemble, 1):
        for port in between_ports(server, number)[0 if server is leader else 1 :]:
            assert listening(server)[port].removeprefix("[::ffff:").rstrip("]") == server.host


@pytest.mark.parametrize("number", (1, 3))
def test_a_server_that_moves(lab, quorum_kind, network, names, number):
    """Its machine is gone all of a sudden, and it comes back on another, with its name: the others
    find it there, also when it leads."""
    ensemble = named(lab, quorum_kind, network, names, by_name, {}).start()
    moving = ensemble[number]
    network.unplug(number)
    moving.kill()
    others = [server for server in ensemble if server is not moving]
    leader = zk.wait_leader_among(others)
    network.move(number, 50)
    moving.host = names.addresses[f"zk{number}.test"] = f"{SUBNET}50"
    moving.start()
    put(tree.client(moving), "/moved")
    for server in ensemble:
        synced(server).end()
    # Those that remain have all there is: the one with the greater number leads.
    leader.kill()
    left = [server for server in ensemble if server.alive]
    zk.wait_leader_among(left[-1:])
    left[0].wait_serving()


@pytest.fixture
def third_not_found(lab, quorum_kind, network, names):
    """Two servers that wait half a minute when they want to know where the third is."""
    if quorum_kind != zk.OURS:
        pytest.skip("it waits for all addresses before it does anything else")
    ensemble = named(lab, quorum_kind, network, names, by_name, {})
    names.unanswered = {(server.host, "zk3.test") for server in (ensemble[1], ensemble[2])}
    return ensemble


def test_a_leader_who_is_not_found(third_not_found, names):
    """They vote for the third. When it is gone they elect one another, instead of waiting for the
    answer."""
    third_not_found.start(wait=False)
    first, second, third = third_not_found
    port = between_ports(third, 3)[0]
    zk.wait_for("the third to be elected", lambda: port in listening(third))
    zk.wait_for("the others to look for it", lambda: names.asked.issuperset(names.unanswered))
    third.kill()
    zk.wait_leader_among([first, second], 15)


def test_who_is_not_found_may_call(third_not_found, names):
    first, second, third = third_not_found
    first.start(wait=False)
    second.start(wait=False)
    zk.wait_leader_among([first, second], 15)
    zk.wait_for("them to look for the third", lambda: names.asked.issuperset(names.unanswered))
    third.start(wait=False)
    third.wait_serving(15)


def test_a_name_server_that_falls_silent(lab, quorum_kind, network, names):
    """Its last answers do: those who are left elect one of them."""
    if quorum_kind != zk.OURS:
        pytest.skip("it waits for the name server")
    ensemble = named(lab, quorum_kind, network, names, by_name, {}).start()
    everything = {(server.host, name) for server in ensemble for name in names.addresses}
    zk.wait_for("each to have looked for all", lambda: names.asked.issuperset(everything))
    names.unanswered = everything
    ensemble.leader().kill()
    zk.wait_leader_among([server for server in ensemble if server.alive], 15)


@pytest.mark.parametrize("swallows", (1, 3))
def test_nobody_waits_for_an_election_port_that_swallows_packets(
    lab, quorum_kind, network, swallows
):
    config = {"tickTime": TICK, "cnxTimeout": 60_000}
    ensemble = lab.ensemble([quorum_kind] * 3, config, network=network)
    others = [server for server in ensemble if server is not ensemble[swallows]]
    for other in {1, 2, 3} - {swallows}:
        network.drop(swallows, other, swallows)
    zk.start(*others, wait=False)
    zk.wait_leader_among(others, 20)


def test_an_election_port_that_swallows_packets_is_given_up(lab, quorum_kind, network):
    """After cnxTimeout: server 2 gives up while the earlier attempt of server 1 is pending."""
    config = {"tickTime": TICK, "cnxTimeout": 1_500}
    ensemble = lab.ensemble([quorum_kind] * 3, config, network=network)
    ensemble[1].config["cnxTimeout"] = 120_000
    port = between_ports(ensemble[2], 3)[1]
    for other in (1, 2):
        network.drop(3, other, 3)
    ensemble[1].start(wait=False)
    pending = zk.wait_for("an attempt of server 1", lambda: dials(ensemble[1], port))
    ensemble[2].start(wait=False)
    wait_for_a_connect_timeout(ensemble[2], port, not_before=1.4)
    assert pending <= dials(ensemble[1], port)
    network.heal()
    ensemble[3].start()


def test_a_leader_whose_port_swallows_packets_is_given_up(lab, quorum_kind, network):
    """After connectToLearnerMasterLimit ticks, and not after initLimit of them."""
    config = {"tickTime": TICK, "connectToLearnerMasterLimit": 1}
    ensemble = lab.ensemble([quorum_kind] * 3, config, network=network)
    port = between_ports(ensemble[1], 3)[0]
    network.servers[2].run(f"iptables -A INPUT -s {ensemble[1].host} -p tcp --dport {port} -j DROP")
    for server in (ensemble[3], ensemble[2]):
        server.start(wait=False)
    zk.wait_leader_among([ensemble[3]])
    # Five minutes: far longer than the test waits.
    ensemble[1].config["initLimit"] = 600
    ensemble[1].start(wait=False)
    wait_for_a_connect_timeout(ensemble[1], port, not_before=0.4)
    network.heal()
    ensemble.wait_serving()


@pytest.mark.parametrize("wanted", (True, False))
def test_keep_alive(lab, quorum_kind, wanted):
    """Both ends of each election link have the kernel probe it; Java's if tcpKeepAlive says so."""
    probed = wanted or quorum_kind != zk.JAVA
    config = CONFIG | {"tcpKeepAlive": str(wanted).lower()}
    ensemble = lab.ensemble([quorum_kind] * 3, config).start()
    ports = {str(between_ports(server, number)[1]) for number, server in enumerate(ensemble, 1)}

    def as_wanted():
        links = [
            "keepalive" in str(more)
            for state, local, remote, more in ss(ensemble[1])
            if state == "ESTAB" and ports & {local.rsplit(":")[-1], remote.rsplit(":")[-1]}
        ]
        return links == 6 * [probed]

    zk.wait_for("six ends of election links", as_wanted)
