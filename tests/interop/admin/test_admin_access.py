"""Access control of the AdminServer: snapshots, restores, the znode browser, and secrets."""

import http.client
import json
import subprocess
import zlib

import pytest
from kazoo.security import make_acl, make_digest_acl

import wire
from harness import tree, zk
from harness.admin_server import SUPER, admin_command, digest, try_restore, wait_for_http
from harness.certificates import CertificateAuthority
from harness.client_tls import context, kazoo, settings
from wire import acls, create, i32, i64, string

WRONG = {"Authorization": "digest super:mistyped"}
X509 = {"Authorization": "x509"}
NO_LIMIT = {"admin.rateLimiterIntervalInMS": 0}
SNAPSHOT = "/commands/snapshot"
SETTING = "admin.requireProvenIdentity"
BOB = [(wire.ALL, "digest", digest("bob:secret"))]


@pytest.fixture
def ours(kind):
    if kind != zk.OURS:
        pytest.skip("Java has no such rule")
    return kind


def serve(lab, kind, config=None, flags=()):
    server = lab.server(kind, zk.with_http(NO_LIMIT | (config or {})), flags).start()
    wait_for_http(server)
    return server


def statuses(server, headers):
    """The HTTP statuses of a snapshot and of an invalid restore, which is 500 if authorized."""
    restore = zk.wait_for(
        "the rate limit",
        lambda: {admin_command(server, "rest", "POST", headers, b"nonsense")[0]} - {429},
    )
    return [server.http(SNAPSHOT, headers=headers)[0], *restore]


def set_root_acl(client, acl):
    tree.must(client, wire.SET_ACL, string("/") + acls(acl) + i32(-1))


def test_an_unprotected_server_accepts_any_password(lab, kind):
    assert statuses(serve(lab, kind), WRONG) == [200, 500]


@pytest.mark.parametrize(
    ("config", "cause"),
    [
        ({"DigestAuthenticationProvider.superDigest": digest("super:test")}, "a superuser"),
        ({"superUser": "root"}, "a superuser"),
        ({"enforce.auth.enabled": "true", "enforce.auth.schemes": "digest"}, "enforced"),
        ({"X509AuthenticationProvider.superUser": "CN=root", "skipACL": "yes"}, "a superuser"),
    ],
)
def test_a_protected_server_needs_a_proven_identity(lab, ours, config, cause):
    server = serve(lab, ours, config)
    for headers in (WRONG, {"Authorization": "ip"}):
        assert statuses(server, headers) == [403, 403]
    error = admin_command(server, "snap", headers=WRONG)[1]["error"]
    assert cause in error
    assert f"{SETTING}=false" in error
    assert admin_command(server, "ruok")[0] == 200
    assert statuses(serve(lab, ours, config | {SETTING: "false"}), WRONG) == [200, 500]


def test_a_restrictive_acl_anywhere_protects_the_server(lab, ours):
    server = serve(lab, ours)
    client = tree.client(server)
    empty = server.http(SNAPSHOT, headers=WRONG)[2]
    tree.must(client, wire.CREATE, create("/a"))
    tree.must(client, wire.CREATE, create("/a/closed", b"hidden", BOB))
    assert statuses(server, WRONG) == [403, 403]
    assert admin_command(server, "restore", "POST", WRONG, empty)[0] == 403
    assert client.call(wire.GET_DATA, string("/a/closed") + b"\0") == -102
    check = subprocess.check_output([zk.binary(), "check", server.config_file()], text=True)
    assert "snapshot and restore need a proven identity" in check
    assert "Warning: Account lacks" not in check

    bob, address = {"Authorization": "digest bob:secret"}, {"Authorization": "ip"}
    for entry, headers, expected in [
        (BOB[0], bob, 200),
        (BOB[0], {"Authorization": "digest bob:guess"}, 403),
        ((1, *BOB[0][1:]), bob, 403),
        ((wire.ALL, "ip", "127.0.0.1"), address, 403),
        ((wire.ALL, "ip", "0.0.0.0/0"), address, 403),
    ]:
        set_root_acl(client, [*wire.WORLD, entry])
        assert server.http(SNAPSHOT, headers=headers)[0] == expected, (entry, headers)
    tree.must(client, wire.DELETE, string("/a/closed") + i32(-1))
    assert statuses(server, WRONG) == [200, 500]


def serve_https(lab, kind, authority, more=None):
    """Enables TLS on the client port and on the AdminServer, which also accepts plain HTTP."""
    port, stores = zk.free_port(), settings(authority, "key-p12", "trust-java-p12")
    lines = {name.replace("ssl.", "ssl.quorum."): value for name, value in stores.items()}
    lines |= stores | {"secureClientPort": port, "secureClientPortAddress": "127.0.0.1"}
    lines |= {"admin.needClientAuth": "true", "admin.portUnification": "true"}
    server = lab.server(kind, zk.with_http(NO_LIMIT | lines | (more or {})))
    server.secure_port = port
    server.start(wait=False)
    zk.wait_for("the server", lambda: server.http("/commands/ruok"))
    zk.wait_for("the server to serve", lambda: admin_command(server, "ruok")[1]["error"] is None)
    return server


def https(server, tls, path, headers=None):
    port = server.config["admin.serverPort"]
    connection = http.client.HTTPSConnection("localhost", port, context=tls, timeout=30)
    try:
        connection.request("GET", path, headers=headers or {})
        response = connection.getresponse()
        return response.status, response.headers, response.read()
    finally:
        connection.close()


def snapshot_status(server, tls, headers=X509):
    return zk.wait_for("the rate limit", lambda: {https(server, tls, SNAPSHOT, headers)[0]} - {429})


def test_x509_and_hsts_match_java(lab, kind, authority):
    for each in {zk.JAVA, kind}:
        superuser = {"X509AuthenticationProvider.superUser": "CN=root"}
        server = serve_https(lab, each, authority, superuser)
        bob, eve, root = (context(authority, name) for name in ("bob", "eve", "root"))
        assert snapshot_status(server, eve) == {200}
        with kazoo(authority, server.secure_port) as client:
            client.set_acls("/", [make_acl("x509", "CN=bob", all=True)])
        assert [snapshot_status(server, tls) for tls in (bob, eve, root)] == [{200}, {403}, {200}]
        assert server.http(SNAPSHOT, headers=X509)[0] == 401
        hsts = https(server, bob, "/commands/ruok")[1]["Strict-Transport-Security"]
        assert hsts == "max-age=86400; includeSubDomains"
        assert "Strict-Transport-Security" not in server.http("/commands/ruok")[1]


def test_only_the_client_truststore_establishes_an_identity(lab, kind, authority):
    """The quorum CA issues a certificate with the superuser's name."""
    other = CertificateAuthority(lab.directory)
    more = {"X509AuthenticationProvider.superUser": "CN=root"}
    tls = context(other, "root")
    tls.load_verify_locations(authority.pem)
    both = lab.directory / "both.pem"
    both.write_text(other.pem.read_text() + authority.issue("root")[1].read_text())
    more |= {"ssl.quorum.trustStore.location": both, "ssl.quorum.trustStore.type": "PEM"}
    for each in {zk.JAVA, kind}:
        server = serve_https(lab, each, authority, more)
        assert snapshot_status(server, tls) == {401}
        assert snapshot_status(server, context(authority, "root")) == {200}


def test_the_adminserver_does_not_bypass_client_certificates(lab, ours, authority):
    only_tls = {"clientPort": None, "clientPortAddress": None, "admin.tree.enabled": "true"}
    server = serve_https(lab, ours, authority, only_tls)
    bob, eve = context(authority), context(authority, "eve")
    assert statuses(server, WRONG) == [403, 403]
    assert snapshot_status(server, bob, WRONG) == {403}
    with kazoo(authority, server.secure_port) as client:
        client.create("/open", b"for certificates")
        acl = [make_acl("x509", "CN=bob", all=True), make_digest_acl("bob", "secret", read=True)]
        client.create("/bobs", b"hidden", acl)
    assert [snapshot_status(server, tls) for tls in (bob, eve)] == [{200}, {403}]

    password = {"Authorization": "digest bob:secret"}
    for path in ("/open", "/bobs", "/missing"):
        for headers in ({}, WRONG):
            assert server.http(f"/node?path={path}", headers=headers)[0] == 403
    assert server.http("/node?path=/bobs", headers=password)[0] == 200
    requests = [(eve, "/open"), (eve, "/bobs"), (bob, "/bobs"), (bob, "/missing")]
    assert [https(server, tls, f"/node?path={p}")[0] for tls, p in requests] == [200, 403, 200, 404]


def test_plain_http_does_not_bypass_need_client_auth(lab, ours, authority):
    no_client_tls = {"secureClientPort": None, "secureClientPortAddress": None}
    server = serve_https(lab, ours, authority, no_client_tls)
    assert statuses(server, WRONG) == [403, 403]
    assert snapshot_status(server, context(authority), WRONG) == {200}


def crafted(session=(1, 10_000), data=b"", path="/a", stat=bytes(60)):
    """A snapshot with correct checksums."""
    content = b"ZKSN" + i32(2) + i64(-1) + i32(1) + i64(session[0]) + i32(session[1]) + i32(0)
    for name, value in (("", b""), ("/zookeeper", b""), (path, data)):
        content += string(name) + wire.buffer(value) + i64(-1) + stat
    for part in (string("/"), i64(7)):
        content += part
        content += i64(zlib.adler32(content)) + string("/")
    return content


def test_restore_bounds_fields_and_survives_extreme_values(lab, ours):
    limits = ["-Djute.maxbuffer=4096", "-Dzookeeper.jute.maxbuffer.extrasize=1024"]
    server = serve(lab, ours, flags=[tree.SUPER, *limits])

    def upload(**fields):
        return zk.wait_for("the rate limit", lambda: try_restore(server, crafted(**fields)))

    assert upload(data=bytes(5120)) == 200
    assert [upload(data=bytes(5121)), upload(path="/" + "a" * 5120)] == [500, 500]
    zk.wait_for("the cause", lambda: "Unreasonable length = 5121" in server.log.read_text())
    for long, number in ((2**63 - 1, 2**31 - 1), (-(2**63), -(2**31))):
        stat = i64(long) * 4 + i32(number) * 3 + i64(0) + i64(long)
        assert upload(session=(long, number), stat=stat) == 200
        client = tree.client(server)
        tree.must(client, wire.SET_DATA, string("/a") + wire.buffer(b"x") + i32(-1))
        tree.must(client, wire.CREATE, create("/a/b", flags=3))
        assert [admin_command(server, command)[0] for command in ("dump", "mntr")] == [200, 200]
        assert server.http(SNAPSHOT, headers=SUPER)[0] == 200


def test_a_query_does_not_select_the_command(lab, kind):
    assert admin_command(serve(lab, kind), "ruok?x=http://a/commands/srvr")[1]["command"] == "ruok"


def test_passwords_are_neither_shown_nor_logged(lab, ours):
    server = lab.server(ours, zk.with_http(), ["-Djavax.net.ssl.keyStorePassword=hunter0"])
    lines = "ssl.keyStore.password hunter1\nssl.trustStore.password=hunter2\\\n  hunter3\n"
    file = server.config_file()
    file.write_text(file.read_text() + lines + "# ssl.quorum.keyStore.password hunter4\n")
    server.keeps_config = True
    wait_for_http(server.start())
    shown = json.dumps(
        [admin_command(server, command) for command in ("icfg", "sysp", "conf", "envi")]
    )
    assert "ssl.keyStore.password ********" in shown
    check = subprocess.check_output([zk.binary(), "check", file], text=True)
    assert "hunter" not in shown + server.word("conf") + check + server.log.read_text()
