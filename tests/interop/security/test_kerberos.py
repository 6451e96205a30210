"""Kerberos authentication of clients and between servers, against a real KDC."""

import re
import signal
import subprocess
import time
from pathlib import Path

import pytest

from harness import javatools, quorum_sasl, tree, zk
from harness.ensembles import CONFIG, assert_one_tree, put, said, synced
from harness.kdc import REALM, Realm, section
from harness.shells import java_shell, our_shell, run
from wire import GET_DATA, SASL, buffer, flag, i32, string

SERVICE = f"zookeeper/localhost@{REALM}"
PROVIDER = "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
QUORUM_SASL = {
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
def keytabs(realm):
    return {
        "server": realm.keytab(SERVICE),
        "bob": realm.keytab("bob"),
        "hbase": realm.keytab("hbase/host1"),
    }


def flags(realm, file):
    return [
        f"-Djava.security.krb5.conf={realm.config}",
        f"-Djava.security.auth.login.config={file}",
    ]


def serve(lab, kind, realm, keytabs, *more):
    file = lab.directory / "server.conf"
    file.write_text(section("Server", keytabs["server"], SERVICE))
    config = {"authProvider.1": PROVIDER}
    return lab.server(kind, config, [*flags(realm, file), *more]).start()


def shell(server, realm, keytabs, name, *args, version="3.9.5"):
    """The output of Apache's shell, authenticated as `name`."""
    file = server.directory / f"{name}.conf"
    principal = {"bob": "bob", "hbase": "hbase/host1"}[name]
    file.write_text(section("Client", keytabs[name], f"{principal}@{REALM}"))
    command = javatools.command(
        "org.apache.zookeeper.ZooKeeperMain",
        "-server",
        server.address,
        *args,
        classpath=zk.classpath(version),
    )
    command[1:1] = [*flags(realm, file), f"-Dzookeeper.server.principal={SERVICE}"]
    done = subprocess.run(command, capture_output=True, timeout=60, check=False, text=True)
    return done.stdout + done.stderr


def test_clients(lab, kind, realm, keytabs):
    """ACLs name Kerberos principals."""
    server = serve(lab, kind, realm, keytabs)
    acl = f"sasl:bob@{REALM}:cdrwa"
    assert "Created /b" in shell(server, realm, keytabs, "bob", "create", "/b", "secret", acl)
    assert "secret" in shell(server, realm, keytabs, "bob", "get", "/b")
    assert "secret" in shell(server, realm, keytabs, "bob", "get", "/b", version="3.8.0")
    assert "secret" not in shell(server, realm, keytabs, "hbase", "get", "/b")
    assert tree.client(server).call(GET_DATA, string("/b") + flag(False)) == -102


def test_a_read_only_host_accepts_a_token_once(lab, only_ours, kind, realm, keytabs, monkeypatch):
    """The replay cache needs no temporary directory."""
    monkeypatch.setenv("TMPDIR", str(lab.directory / "missing"))
    server = serve(lab, kind, realm, keytabs)
    file, trace = lab.directory / "client.conf", lab.directory / "trace"
    file.write_text(section("Client", keytabs["bob"], f"bob@{REALM}"))
    args = [*flags(realm, file), f"-Dzookeeper.server.principal={SERVICE}"]
    monkeypatch.setenv("CLIENT_JVMFLAGS", " ".join(args))
    strace = ["strace", "-f", "-xx", "-s9999", "--trace=sendto", "-o", trace]
    command = [*strace, zk.binary(), "cli", "-server", server.address, "whoami"]
    assert f"sasl: bob@{REALM}" in subprocess.check_output(command, text=True, timeout=60)
    sent = map(bytes.fromhex, re.findall(r'"(\w+)"', trace.read_text().replace("\\x", "")))
    token = next(frame[16:] for frame in sent if frame[8:12] == i32(SASL))
    assert tree.client(server).call(SASL, buffer(token)) != 0
    server.wait_logged("Request is a replay")


def test_our_own_shell(lab, kind, realm, keytabs, monkeypatch):
    server = serve(lab, kind, realm, keytabs)
    file = lab.directory / "client.conf"
    file.write_text(section("Client", keytabs["bob"], f"bob@{REALM}"))
    args = [*flags(realm, file), f"-Dzookeeper.server.principal={SERVICE}"]
    monkeypatch.setenv("CLIENT_JVMFLAGS", " ".join(args))
    command = [zk.binary(), "cli", "-server", server.address, "whoami"]
    result = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert f"sasl: bob@{REALM}" in result.stdout, result


def cached_login(realm, name, keytab, principal, cache):
    """A JAAS section that names a ticket cache, which this fills."""
    kinit = ["kinit", "-k", "-t", keytab, "-c", cache, principal]
    subprocess.run(kinit, env=realm.environment, check=True, timeout=60)
    module = "com.sun.security.auth.module.Krb5LoginModule required"
    return f'{name} {{ {module} useTicketCache=true ticketCache="{cache}"; }};\n'


def test_the_shell_uses_only_the_named_ticket_cache(lab, kind, realm, keytabs, monkeypatch):
    server = serve(lab, kind, realm, keytabs)
    file, named, default = (lab.directory / name for name in ("client.conf", "named", "default"))
    cached_login(realm, "Client", keytabs["hbase"], "hbase/host1", default)
    file.write_text(cached_login(realm, "Client", keytabs["bob"], "bob", named))
    args = [*flags(realm, file), f"-Dzookeeper.server.principal={SERVICE}"]
    monkeypatch.setenv("CLIENT_JVMFLAGS", " ".join(args))
    monkeypatch.setenv("KRB5CCNAME", str(default))
    assert f"sasl: bob@{REALM}" in run(our_shell(), server.address, "whoami").stdout
    named.unlink()
    ticketless = run(our_shell(), server.address, "whoami")
    assert "sasl:" not in ticketless.stdout
    # No server has rejected anything, so the client keeps trying.
    assert "ConnectionLoss" in ticketless.stderr


def test_a_learner_uses_the_named_ticket_cache(lab, only_ours, realm):
    principal = f"cached/127.0.0.1@{REALM}"
    keytab, file = realm.keytab(principal), lab.directory / "jaas.conf"
    learner = cached_login(realm, "QuorumLearner", keytab, principal, lab.directory / "cache")
    file.write_text(section("QuorumServer", keytab, principal) + learner)
    config = quorum_sasl.ALL | {"quorum.auth.kerberos.servicePrincipal": principal}
    before = (lab.directory / "cache").read_bytes()
    assert lab.ensemble([zk.OURS] * 2, config, flags(realm, file)).start().leader()
    assert (lab.directory / "cache").read_bytes() == before


@pytest.mark.parametrize("make_shell", [java_shell, our_shell])
def test_shells_find_the_servers_principal(lab, kind, realm, keytabs, monkeypatch, make_shell):
    """They derive it from the server's hostname and the configured service name."""
    service = make_shell.__name__
    principal = f"{service}/localhost@{REALM}"
    file = lab.directory / "jaas.conf"
    sections = section("Server", realm.keytab(principal), principal)
    file.write_text(sections + section("Client", keytabs["bob"], f"bob@{REALM}"))
    server = lab.server(kind, {"authProvider.1": PROVIDER}, flags(realm, file)).start()
    args = [*flags(realm, file), f"-Dzookeeper.sasl.client.username={service}"]
    for variable in ("CLIENT_JVMFLAGS", "JDK_JAVA_OPTIONS"):
        monkeypatch.setenv(variable, " ".join(args))
    result = run(make_shell(), server.address, "whoami")
    assert f"sasl: bob@{REALM}" in result.stdout, result


def test_a_missing_gssapi_library_is_explained(lab, kind, realm, keytabs):
    if kind != zk.OURS:
        pytest.skip("Java needs no GSSAPI library")
    server = serve(lab, kind, realm, keytabs)
    loaded = Path(f"/proc/{server.process.pid}/maps").read_text().split()
    server.stop()
    server.covers[next(word for word in loaded if "libgssapi_krb5" in word)] = "/dev/null"
    assert server.start(wait=False).process.wait(30) == 2
    assert "install libgssapi-krb5-2 (Debian)" in server.tail()


def test_principal_name_mapping(lab, kind, realm, keytabs):
    """As in HBase's guide: its servers map to one user, whichever host they run on."""
    short = [f"-Dzookeeper.kerberos.remove{part}FromPrincipal=true" for part in ("Host", "Realm")]
    rules = r"-Dzookeeper.security.auth_to_local=RULE:[1:$1](b.*)s/ob/eate/DEFAULT"
    server = serve(lab, kind, realm, keytabs, *short, rules)
    assert "Created /h" in shell(
        server, realm, keytabs, "hbase", "create", "/h", "x", "sasl:hbase:r"
    )
    assert "Created /b" in shell(server, realm, keytabs, "bob", "create", "/b", "x", "sasl:beate:r")
    for name, path in [("hbase", "/h"), ("bob", "/b")]:
        assert "x" in shell(server, realm, keytabs, name, "get", path).splitlines()


@pytest.mark.parametrize("java", [(), (1, 2), (3,)], ids=["ours", "java-follows", "java-leads"])
def test_servers(lab, quorum_kind, realm, java):
    """A principal with a valid ticket is rejected if its host is not a member."""
    member, outsider = (f"zkquorum/{host}@{REALM}" for host in ("127.0.0.1", "elsewhere"))
    existing = realm.directory / "zkquorum-127.0.0.1@LAB.TEST.keytab"
    keytab = existing if existing.exists() else realm.keytab(member, outsider)
    files = []
    for principal in (member, outsider):
        file = lab.directory / f"{len(files)}.conf"
        sections = [
            section("QuorumServer", keytab, member),
            section("QuorumLearner", keytab, principal),
        ]
        file.write_text("".join(sections))
        files.append(file)
    kinds = [zk.JAVA if number in java else quorum_kind for number in (1, 2, 3)]
    ensemble = lab.ensemble(kinds, CONFIG | QUORUM_SASL, flags(realm, files[0])).start_led_by_last()
    put(synced(ensemble[1]), "/a")
    ensemble[3].kill()
    put(synced(zk.wait_leader_among([ensemble[1], ensemble[2]])), "/b")
    ensemble[3].flags = flags(realm, files[1])
    ensemble[3].start(wait=False)
    said(
        ensemble,
        f"the host of {outsider} is not in any server.N line",
        "is not authorized to connect",
    )
    assert ensemble[3].mode() is None
    ensemble[3].kill()
    ensemble[3].flags = flags(realm, files[0])
    ensemble[3].start()
    assert_one_tree(ensemble, ["/a", "/b"])


def test_a_principal_without_a_host_is_rejected(lab, quorum_kind, realm):
    member, eve = f"peer/127.0.0.1@{REALM}", f"eve@{REALM}"
    keytab = realm.keytab(member, eve)
    config = CONFIG | QUORUM_SASL | {"quorum.auth.kerberos.servicePrincipal": "peer/_HOST"}
    ensemble = lab.ensemble([quorum_kind] * 3, config)
    for server, principal in zip(ensemble, (member, member, eve)):
        file = server.directory / "jaas.conf"
        learner = section("QuorumLearner", keytab, principal)
        file.write_text(section("QuorumServer", keytab, member) + learner)
        server.flags = flags(realm, file)
    ensemble.start(wait=False)
    said(ensemble, f"the host of {eve} is not in any server.N line", "is not authorized to connect")
    ensemble[1].wait_serving()
    assert ensemble[3].mode() is None


def test_expired_tickets_are_replaced(lab, quorum_kind, realm):
    """The hostname has capital letters in zoo.cfg and none in the principal."""
    if quorum_kind != zk.OURS:
        pytest.skip("Java logs in at most once a minute")
    member, seconds = f"zkquorum/localhost@{REALM}", 4
    keytab = realm.keytab(member, life=f"{seconds}s")
    file = lab.directory / "jaas.conf"
    file.write_text("".join(section(f"Quorum{n}", keytab, member) for n in ("Server", "Learner")))
    ensemble = lab.ensemble([quorum_kind] * 3, CONFIG | QUORUM_SASL, flags(realm, file))
    for server in ensemble:
        for key in ("server.1", "server.2", "server.3"):
            server.config[key] = server.config[key].replace("127.0.0.1", "LocalHost", 1)
    ensemble.start_led_by_last()
    before = realm.logins(member)
    end = time.time() + seconds + 1
    zk.wait_for("the tickets to expire", lambda: time.time() > end)
    ensemble[3].kill()
    put(synced(zk.wait_leader_among([ensemble[1], ensemble[2]])), "/later")
    assert realm.logins(member) > before


def create_principal(realm, server, service, life="1d"):
    """Gives the server a principal of its own. Returns that and its keytab."""
    member = f"{service}/{server.host}@{REALM}"
    keytab = realm.keytab(member, life=life)
    sections = [section(name, keytab, member) for name in ("QuorumServer", "QuorumLearner")]
    file = server.directory / "jaas.conf"
    file.write_text("".join(sections))
    server.flags = flags(realm, file)
    return member, keytab


def ensemble_of(lab, service):
    """Server 1 does not connect to server 2 until that leads: the higher id connects."""
    config = CONFIG | QUORUM_SASL | {"quorum.auth.kerberos.servicePrincipal": f"{service}/_HOST"}
    return lab.ensemble([zk.OURS] * 3, config, apart=True)


def test_a_failed_prefetch_is_retried(lab, only_ours, realm):
    ensemble = ensemble_of(lab, "late")
    first, _ = create_principal(realm, ensemble[1], "late")
    third, _ = create_principal(realm, ensemble[3], "late")
    ensemble[1].start(wait=False)
    zk.wait_for("the first tickets", lambda: realm.tickets(first, third))
    second, _ = create_principal(realm, ensemble[2], "late")
    zk.wait_for("the missing ticket", lambda: realm.tickets(first, second), 60)
    assert realm.tickets(first, third) == 1


def test_a_ticket_for_an_old_key_is_replaced(lab, only_ours, realm):
    ensemble = ensemble_of(lab, "rotated")
    (first, _), (second, keytab), _ = (create_principal(realm, s, "rotated") for s in ensemble)
    ensemble[1].start(wait=False)
    ensemble[3].start()
    zk.wait_for("the ticket", lambda: realm.tickets(first, second))
    realm.rotate(second, keytab)
    ensemble[2].start()
    ensemble[3].kill()
    assert zk.wait_leader_among([ensemble[1], ensemble[2]]) is ensemble[2]
    assert realm.tickets(first, second) > 1


def test_a_wrong_key_is_tried_once(lab, only_ours, realm):
    ensemble = ensemble_of(lab, "outdated")
    create_principal(realm, ensemble[1], "outdated")
    member, keytab = create_principal(realm, ensemble[2], "outdated")
    undelivered = keytab.with_suffix(".new")
    realm.rotate(member, undelivered)
    ensemble[1].start(wait=False)
    ensemble[2].start(wait=False).wait_logged("replace the keytab")
    retried = time.time() + 4
    zk.wait_for("several retries to be due", lambda: time.time() > retried)
    # Without preauthentication, the KDC issues a ticket that the old key cannot decrypt.
    assert realm.logins(member) == 1
    undelivered.rename(keytab)
    ensemble[2].wait_serving(40)
    assert realm.logins(member) == 2


def test_a_rejected_ticket_is_kept_until_it_is_replaced(lab, only_ours, realm, request):
    ensemble = ensemble_of(lab, "kept")
    (first, _), (second, keytab), _ = (create_principal(realm, s, "kept") for s in ensemble)
    ensemble[1].start(wait=False)
    ensemble[3].start()
    ensemble[2].start()
    zk.wait_for("the ticket", lambda: realm.tickets(first, second))
    realm.kdc.send_signal(signal.SIGSTOP)
    request.addfinalizer(lambda: realm.kdc.send_signal(signal.SIGCONT))
    moved = keytab.rename(keytab.with_suffix(".moved"))
    ensemble[3].kill()
    ensemble[2].wait_logged("Failed to authenticate using SASL")
    moved.rename(keytab)
    assert zk.wait_leader_among([ensemble[1], ensemble[2]]) is ensemble[2]


def test_valid_tickets_need_no_kdc(lab, only_ours, realm, request):
    lifetime = 40
    ensemble = ensemble_of(lab, "cached")
    for server in ensemble:
        create_principal(realm, server, "cached", f"{lifetime}s")
    ensemble[1].start(wait=False)
    ensemble[3].start()
    ensemble[2].start()
    renewal = time.time() + lifetime / 2 + 1
    zk.wait_for("the tickets to be due for renewal", lambda: time.time() > renewal, lifetime)
    realm.kdc.send_signal(signal.SIGSTOP)
    request.addfinalizer(lambda: realm.kdc.send_signal(signal.SIGCONT))
    ensemble[3].kill()
    assert zk.wait_leader_among([ensemble[1], ensemble[2]]) is ensemble[2]
    put(synced(ensemble[2]), "/later")
    ensemble[3].start(wait=False).wait_logged("Kerberos KDC is not responding")
