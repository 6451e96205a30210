"""Kerberos: clients of a Java server's make, and servers that log in to each other."""

import subprocess
import time
from pathlib import Path

import pytest

from harness import javatools, tree, zk
from harness.ensembles import CONFIG, assert_one_tree, put, said, synced, wait_leader_among
from harness.kdc import REALM, Realm, section
from harness.shells import java_shell, our_shell, run
from wire import GET_DATA, flag, string

SERVICE = f"zookeeper/localhost@{REALM}"
PROVIDER = "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
BETWEEN_SERVERS = {
    "quorum.auth.enableSasl": "true",
    "quorum.auth.learnerRequireSasl": "true",
    "quorum.auth.serverRequireSasl": "true",
    "quorum.auth.kerberos.servicePrincipal": "zkquorum/_HOST",
}


@pytest.fixture(scope="module")
def realm(tmp_path_factory):
    realm = Realm(tmp_path_factory.mktemp("realm"))
    yield realm
    realm.close()


@pytest.fixture(scope="module")
def keys(realm):
    return {
        "server": realm.keys(SERVICE),
        "bob": realm.keys("bob"),
        "hbase": realm.keys("hbase/host1"),
    }


def flags(realm, file):
    return [
        f"-Djava.security.krb5.conf={realm.config}",
        f"-Djava.security.auth.login.config={file}",
    ]


def serve(lab, kind, realm, keys, *more):
    file = lab.directory / "server.conf"
    file.write_text(section("Server", keys["server"], SERVICE))
    config = {"authProvider.1": PROVIDER}
    return lab.server(kind, config, [*flags(realm, file), *more]).start()


def shell(server, realm, keys, name, *words, version="3.9.5"):
    """What Apache's shell says that has logged in."""
    file = server.directory / f"{name}.conf"
    principal = {"bob": "bob", "hbase": "hbase/host1"}[name]
    file.write_text(section("Client", keys[name], f"{principal}@{REALM}"))
    command = javatools.command(
        "org.apache.zookeeper.ZooKeeperMain",
        "-server",
        server.address,
        *words,
        classpath=zk.classpath(version),
    )
    command[1:1] = [*flags(realm, file), f"-Dzookeeper.server.principal={SERVICE}"]
    done = subprocess.run(command, capture_output=True, timeout=60, check=False, text=True)
    return done.stdout + done.stderr


def test_clients(lab, kind, realm, keys):
    """ACLs name who they are."""
    server = serve(lab, kind, realm, keys)
    acl = f"sasl:bob@{REALM}:cdrwa"
    assert "Created /b" in shell(server, realm, keys, "bob", "create", "/b", "secret", acl)
    assert "secret" in shell(server, realm, keys, "bob", "get", "/b")
    assert "secret" in shell(server, realm, keys, "bob", "get", "/b", version="3.8.0")
    assert "secret" not in shell(server, realm, keys, "hbase", "get", "/b")
    assert tree.client(server).call(GET_DATA, string("/b") + flag(False)) == -102


def test_our_own_shell(lab, kind, realm, keys, monkeypatch):
    server = serve(lab, kind, realm, keys)
    file = lab.directory / "client.conf"
    file.write_text(section("Client", keys["bob"], f"bob@{REALM}"))
    words = [*flags(realm, file), f"-Dzookeeper.server.principal={SERVICE}"]
    monkeypatch.setenv("CLIENT_JVMFLAGS", " ".join(words))
    command = [zk.binary(), "cli", "-server", server.address, "whoami"]
    said = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert f"sasl: bob@{REALM}" in said.stdout, said


@pytest.mark.parametrize("whose", [java_shell, our_shell])
def test_shells_find_the_servers_principal(lab, kind, realm, keys, monkeypatch, whose):
    """By the name of its address, and the name of its service."""
    service = whose.__name__
    principal = f"{service}/localhost@{REALM}"
    file = lab.directory / "jaas.conf"
    own = section("Server", realm.keys(principal), principal)
    file.write_text(own + section("Client", keys["bob"], f"bob@{REALM}"))
    server = lab.server(kind, {"authProvider.1": PROVIDER}, flags(realm, file)).start()
    words = [*flags(realm, file), f"-Dzookeeper.sasl.client.username={service}"]
    for variable in ("CLIENT_JVMFLAGS", "JDK_JAVA_OPTIONS"):
        monkeypatch.setenv(variable, " ".join(words))
    told = run(whose(), server.address, "whoami")
    assert f"sasl: bob@{REALM}" in told.stdout, told


def test_without_the_library(lab, kind, realm, keys):
    if kind != zk.OURS:
        pytest.skip("Java needs none")
    server = serve(lab, kind, realm, keys)
    loaded = Path(f"/proc/{server.process.pid}/maps").read_text().split()
    server.stop()
    server.covers[next(word for word in loaded if "libgssapi_krb5" in word)] = "/dev/null"
    assert server.start(wait=False).process.wait(30) == 2
    assert "install libgssapi-krb5-2 (Debian)" in server.tail()


def test_names(lab, kind, realm, keys):
    """As HBase's guide has it: its servers are one user, wherever they run."""
    short = [f"-Dzookeeper.kerberos.remove{part}FromPrincipal=true" for part in ("Host", "Realm")]
    rules = r"-Dzookeeper.security.auth_to_local=RULE:[1:$1](b.*)s/ob/eate/DEFAULT"
    server = serve(lab, kind, realm, keys, *short, rules)
    assert "Created /h" in shell(server, realm, keys, "hbase", "create", "/h", "x", "sasl:hbase:r")
    assert "Created /b" in shell(server, realm, keys, "bob", "create", "/b", "x", "sasl:beate:r")
    for name, path in [("hbase", "/h"), ("bob", "/b")]:
        assert "x" in shell(server, realm, keys, name, "get", path).splitlines()


@pytest.mark.parametrize("java", [(), (1, 2), (3,)], ids=["ours", "java-follows", "java-leads"])
def test_servers(lab, quorum_kind, realm, java):
    """One of another host has a ticket, too, but is no member."""
    member, stranger = (f"zkquorum/{host}@{REALM}" for host in ("127.0.0.1", "elsewhere"))
    made = realm.directory / "zkquorum-127.0.0.1@LAB.TEST.keytab"
    key_tab = made if made.exists() else realm.keys(member, stranger)
    files = []
    for principal in (member, stranger):
        file = lab.directory / f"{len(files)}.conf"
        own = [
            section("QuorumServer", key_tab, member),
            section("QuorumLearner", key_tab, principal),
        ]
        file.write_text("".join(own))
        files.append(file)
    kinds = [zk.JAVA if number in java else quorum_kind for number in (1, 2, 3)]
    ensemble = lab.ensemble(
        kinds, CONFIG | BETWEEN_SERVERS, flags(realm, files[0])
    ).start_led_by_last()
    put(synced(ensemble[1]), "/a")
    ensemble[3].kill()
    put(synced(wait_leader_among([ensemble[1], ensemble[2]])), "/b")
    ensemble[3].flags = flags(realm, files[1])
    ensemble[3].start(wait=False)
    said(ensemble, f"the host of {stranger} is in no server.N line", "is not authorized to connect")
    assert ensemble[3].mode() is None
    ensemble[3].kill()
    ensemble[3].flags = flags(realm, files[0])
    ensemble[3].start()
    assert_one_tree(ensemble, ["/a", "/b"])


def test_a_principal_without_a_host_is_no_member(lab, quorum_kind, realm):
    member, eve = f"peer/127.0.0.1@{REALM}", f"eve@{REALM}"
    key_tab = realm.keys(member, eve)
    config = CONFIG | BETWEEN_SERVERS | {"quorum.auth.kerberos.servicePrincipal": "peer/_HOST"}
    ensemble = lab.ensemble([quorum_kind] * 3, config)
    for server, principal in zip(ensemble, (member, member, eve)):
        file = server.directory / "jaas.conf"
        learner = section("QuorumLearner", key_tab, principal)
        file.write_text(section("QuorumServer", key_tab, member) + learner)
        server.flags = flags(realm, file)
    ensemble.start(wait=False)
    said(ensemble, f"the host of {eve} is in no server.N line", "is not authorized to connect")
    ensemble[1].wait_serving()
    assert ensemble[3].mode() is None


def test_tickets_end(lab, quorum_kind, realm):
    """Servers get new ones. Their host has capitals in zoo.cfg, and none in their principal."""
    if quorum_kind != zk.OURS:
        pytest.skip("Java gets no more than one a minute")
    member, seconds = f"zkquorum/localhost@{REALM}", 4
    key_tab = realm.keys(member, life=f"{seconds}s")
    file = lab.directory / "jaas.conf"
    file.write_text("".join(section(f"Quorum{n}", key_tab, member) for n in ("Server", "Learner")))
    ensemble = lab.ensemble([quorum_kind] * 3, CONFIG | BETWEEN_SERVERS, flags(realm, file))
    for server in ensemble:
        for key in ("server.1", "server.2", "server.3"):
            server.config[key] = server.config[key].replace("127.0.0.1", "LocalHost", 1)
    ensemble.start_led_by_last()
    end = time.time() + seconds + 1
    zk.wait_for("the tickets to end", lambda: time.time() > end)
    before = realm.logins(member)
    ensemble[3].kill()
    put(synced(wait_leader_among([ensemble[1], ensemble[2]])), "/later")
    assert realm.logins(member) > before
