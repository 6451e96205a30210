"""Clients that log in by SASL DIGEST-MD5, with users of a JAAS file: byte for byte as on Java."""

import os
import subprocess

import pytest
from kazoo.client import KazooClient
from kazoo.security import make_acl

import wire
from harness import javatools, tree, zk
from harness.sasl import USERS, Login, answer, serve
from wire import buffer, create, flag, i32, string


def who_comes(server):
    """Those who prove who they are, and others."""
    for user, password in (("bob", "bobsecret"), ("jürg", "päss"), ("bob", "x"), ("eve", "")):
        client = Login(server)
        client.log_in(user, password)
        client.look()
        client.ask(wire.WHO_AM_I, b"")
        yield client.told
    for changes in (
        {"realm": "other"}, {"digest-uri": "zookeeper/other"}, {"qop": "auth-int"},
        {"digest-uri": "ZOOKEEPER/zk-sasl-md5"}, {"nonce": "other"}, {"more": "a, b"},
        {"charset": "latin-1"}, {"authzid": "eve"},
    ):  # fmt: skip
        client = Login(server)
        client.token(answer(client.token(b""), "bob", "bobsecret", **changes))
        client.look()
        yield changes, client.told


def what_is_sent(server):
    """Tokens that are none, or too many."""
    for tokens in ([b"x", b"x"], [b"", b""], [b"", b"x" * 5000], [b"", b'username="b']):
        client = Login(server)
        for token in tokens:
            client.token(token)
        client.look()
        yield tokens, client.told
    client = Login(server)
    client.log_in("bob", "bobsecret")
    client.token(b"")
    client.look()
    yield client.told
    client = Login(server)
    client.ask(wire.AUTH, i32(0) + string("sasl") + buffer(b"bob"))
    yield client.told


def what_users_may(server):
    """ACLs of the scheme, and who passes them."""
    bob, nobody, root = Login(server), Login(server), Login(server)
    bob.log_in("bob", "bobsecret")
    root.log_in("super", "adminsecret")
    for name in ("bob", "eve", "bob@R", "b/h@R", "b@R@S", "anyone", "b/h/i@R"):
        path = "/" + name.replace("/", "-")
        bob.ask(wire.CREATE, create(path, acl=[(31, "sasl", name)]))
        for client in (bob, nobody, root):
            client.ask(wire.GET_DATA, string(path) + flag(False))
    bob.ask(wire.CREATE, create("/mine", acl=[(31, "auth", "")]))
    bob.ask(wire.GET_ACL, string("/mine"))
    nobody.ask(wire.DELETE, string("/mine") + i32(-1))
    yield bob.told, nobody.told, root.told


@pytest.mark.parametrize(
    ("play", "flags"),
    [
        (who_comes, []),
        (who_comes, ["zookeeper.sessionRequireClientSASLAuth=true"]),
        (who_comes, ["zookeeper.allowSaslFailedClients=true"]),
        (what_is_sent, []),
        (what_is_sent, ["zookeeper.enforce.auth.enabled=true",
                        "zookeeper.enforce.auth.schemes=sasl"]),
        (what_users_may, ["zookeeper.letAnySaslUserDoX=anyone"]),
        (what_users_may, ["zookeeper.superUser=bob"]),
    ],
)  # fmt: skip
def test_sasl(lab, kind, play, flags):
    flags = [f"-D{flag}" for flag in flags]
    java, other = (list(play(serve(lab, k, *flags))) for k in (zk.JAVA, kind))
    assert other == java


def test_without_users_for_clients(lab, kind):
    """Java goes on without SASL."""
    users = USERS.replace("Server", "Client")
    told = []
    for each in (zk.JAVA, kind):
        client = Login(serve(lab, each, users=users))
        client.token(b"")
        client.token(b"x")
        client.look()
        told.append(client.told)
    assert told[0] == told[1]


@pytest.mark.parametrize("version", ["3.9.5", "3.8.0"])
def test_a_java_client_logs_in(lab, kind, version):
    server = serve(lab, kind)
    client = server.directory / "client.conf"
    client.write_text(
        "Client { org.apache.zookeeper.server.auth.DigestLoginModule required "
        'username="bob" password="bobsecret"; };'
    )
    options = os.environ | {
        "JDK_JAVA_OPTIONS": f"-Djava.security.auth.login.config={client} -Dzookeeper.fips-mode=false"
    }
    command = javatools.command(
        "org.apache.zookeeper.ZooKeeperMain", "-server", server.address, "create", "/j", "x",
        "auth::r", classpath=zk.classpath(version),
    )  # fmt: skip
    # Who has not logged in cannot give rights to `auth`.
    subprocess.run(command, env=options, check=True, capture_output=True, timeout=60)
    reader = tree.client(server)
    assert reader.call(wire.GET_DATA, string("/j") + flag(False)) == -102


def test_kazoo_logs_in(lab, kind):
    server = serve(lab, kind)
    options = {"mechanism": "DIGEST-MD5", "username": "bob", "password": "bobsecret"}
    client = KazooClient(server.address, sasl_options=options)
    client.start(30)
    client.create("/k", b"x", acl=[make_acl("sasl", "bob", all=True)])
    assert client.get("/k")[0] == b"x"
    client.stop()
    client.close()
