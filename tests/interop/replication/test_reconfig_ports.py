"""A reconfiguration applies the TLS port in a `server.N` line, as in Apache's 3.10. Java 3.9 does
not accept such lines."""

import pytest
from kazoo.security import make_acl

from harness import client_tls, tree, zk
from harness.reconfig import reconfigure

pytestmark = pytest.mark.usefixtures("only_ours")


class Member:
    """A follower of two voters, whose line is changed through the leader."""

    def __init__(self, lab, authority, config=None, flags=(), has_keystore=True):
        self.authority = authority
        common = {"reconfigEnabled": "true", "tickTime": 500}
        common |= client_tls.settings(self.authority) if has_keystore else {}
        self.ensemble = lab.ensemble(
            [zk.OURS] * 2, common, [*tree.FLAGS, *flags], keeps_config=True
        )
        self.server = self.ensemble[1]
        self.server.config |= config or {}
        self.peer_addresses = self.server.config["server.1"].split(";")[0]
        self.ensemble.start_led_by_last()

    def list_ports(self, plaintext, tls):
        ports = [f"127.0.0.1:{port}" if port else "" for port in (plaintext, tls)]
        line = ";".join([self.peer_addresses, *ports]).rstrip(";")
        reconfigure(self.ensemble, f"server.1={line}", None)

    def remove_ports(self):
        lines = f"server.1={self.peer_addresses},server.2={self.server.config['server.2']}"
        reconfigure(self.ensemble, None, None, lines)

    def conf(self, tls_port):
        answer = client_tls.four_letter_word(tls_port, client_tls.context(self.authority), b"conf")
        return dict(line.split("=", 1) for line in answer.decode().splitlines() if "=" in line)


def wait_for_ports(listening, closed):
    def are_applied():
        return all(map(zk.is_listening, listening)) and not any(map(zk.is_listening, closed))

    zk.wait_for(f"listeners on {listening}, and none on {closed}", are_applied)


def test_the_ports_follow_the_line(lab, authority):
    member = Member(lab, authority)
    plaintext, tls, moved = member.server.port, zk.free_port(), zk.free_port()
    member.list_ports(None, tls)
    wait_for_ports([tls], [plaintext])
    with client_tls.kazoo(member.authority, tls) as client:
        client.create("/own", acl=[make_acl("auth", "", all=True)])
        assert client.get_acls("/own")[0][0].id.scheme == "x509"
        conf = member.conf(tls)
        assert (conf["clientPort"], conf["secureClientPort"]) == ("-1", str(tls))
        member.list_ports(plaintext, moved)
        wait_for_ports([plaintext, moved], [tls])
        assert client.exists("/own")
    member.list_ports(plaintext, None)
    member.server.wait_logged("TLS client port stays open")
    conf = member.conf(moved)
    assert (conf["clientPort"], conf["secureClientPort"]) == (str(plaintext), str(moved))


def test_a_restart_opens_the_same_ports(lab, authority):
    member = Member(lab, authority)
    # The same number, so the plaintext listener must release it.
    port = member.server.port
    member.list_ports(None, port)
    member.server.wait_logged(f"Listening for clients-tls on 127.0.0.1:{port}")
    assert member.conf(port)["secureClientPort"] == str(port)
    member.server.stop()
    member.server.start(wait=False)
    context = client_tls.context(member.authority)
    zk.wait_for("the TLS port", lambda: client_tls.four_letter_word(port, context) == b"imok")
    assert member.server.word("ruok") != "imok"


def test_a_line_without_ports_closes_none(lab, authority):
    """The manual moves the ports to zoo.cfg in this way, without a restart."""
    member = Member(lab, authority)
    plaintext, tls = member.server.port, zk.free_port()
    member.list_ports(plaintext, tls)
    wait_for_ports([plaintext, tls], [])
    member.remove_ports()
    member.server.wait_logged("TLS client port stays open")
    assert member.server.word("ruok") == "imok"
    assert member.conf(tls)["clientPort"] == str(plaintext)


def test_the_plaintext_port_of_the_static_file_stays_open(lab, authority):
    member, tls = Member(lab, authority), zk.free_port()
    member.remove_ports()
    member.server.wait_logged(f"committed: server.1={member.peer_addresses} ")
    member.server.stop()
    with member.server.config_file().open("a") as config:
        config.write(f"\nclientPort={member.server.port}\nclientPortAddress=127.0.0.1\n")
    member.server.start()
    member.list_ports(None, tls)
    member.server.wait_logged("Plaintext client port stays open")
    wait_for_ports([member.server.port, tls], [])


def test_the_tls_port_of_the_static_file_takes_precedence(lab, authority):
    static, listed = zk.free_port(), zk.free_port()
    member = Member(
        lab, authority, {"secureClientPort": static, "secureClientPortAddress": "127.0.0.1"}
    )
    member.list_ports(None, listed)
    member.server.wait_logged("TLS client port not moved")
    wait_for_ports([static], [listed, member.server.port])


@pytest.mark.parametrize(
    "options",
    [
        {"has_keystore": False},
        {"config": {"ssl.keyStore.password": "wrong"}},
        {"flags": ["-Djdk.tls.namedGroups=secp384r1"]},
    ],
    ids=["no keystore", "unreadable keystore", "unenforceable restriction"],
)
def test_without_usable_tls_the_plaintext_port_stays_open(lab, authority, options):
    member, tls = Member(lab, authority, **options), zk.free_port()
    member.list_ports(None, tls)
    member.server.wait_logged("Cannot open the TLS client port")
    assert "secureClientPort=-1" in member.server.word("conf")
    wait_for_ports([member.server.port], [tls])
