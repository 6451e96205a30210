"""Regression tests for the security advisories in conf/docs/reference/advisories.md.

They always run our server, because Java 3.9.5 is affected by several.
"""

import pytest

import wire
from harness import releases, tree, zk
from harness.certificates import PASSWORD
from harness.client_tls import serve as serve_tls
from harness.ensembles import CONFIG, said
from harness.quorum_tls import TLS_ONLY, stores
from harness.sasl import MODULE, Login, serve
from harness.shells import our_shell, run
from wire import acls, buffer, create, flag, i32, i64, string, strings

BAD_ARGUMENTS, NO_AUTH = -8, -102
UNREADABLE = [(30, "world", "anyone")]


def events(client, kind=wire.SYNC, body=None):
    """The paths of the watch events that arrive before the reply to a request."""
    xid, paths = client.send(kind, body or string("/")), []
    while (reply := client.read())[:4] != i32(xid):
        paths.append(reply[28:].decode())
    return paths


@pytest.mark.parametrize("kind_of_request", [wire.SET_WATCHES, wire.SET_WATCHES2])
def test_set_watches_needs_read(lab, kind_of_request):
    server = lab.server(zk.OURS).start()
    owner = tree.client(server)
    tree.authenticate(owner, "owner:secret")
    tree.must(owner, wire.CREATE, create("/open"))
    tree.must(owner, wire.CREATE, create("/closed", acl=[(31, "auth", "")]))
    body = i64(0) + strings(["/open", "/closed"]) * 3
    body += strings([]) * 2 if kind_of_request == wire.SET_WATCHES2 else b""
    assert events(tree.client(server), kind_of_request, body) == ["/open"] * 3
    assert events(owner, kind_of_request, body) == ["/open", "/closed"] * 3


def test_persistent_watches_need_read(lab):
    server = lab.server(zk.OURS).start()
    owner, added, renewed = (tree.client(server) for _ in range(3))
    tree.must(added, wire.ADD_WATCH, string("/") + i32(1))
    tree.must(renewed, wire.SET_WATCHES2, i64(0) + strings([]) * 4 + strings(["/"]))
    for path, acl in (("/closed", UNREADABLE), ("/open", wire.WORLD)):
        tree.must(owner, wire.CREATE, create(path, acl=acl))
        tree.must(owner, wire.SET_DATA, string(path) + buffer(b"x") + i32(-1))
        tree.must(owner, wire.DELETE, string(path) + i32(-1))
    assert events(added) == events(renewed) == ["/open"] * 3


@pytest.mark.parametrize("limits", [(3, 2000), (0, -1), (None, None)])
def test_multi_read_limits(lab, limits):
    config = dict(zip(("multiRead.maxOps", "multiRead.maxResponseBytes"), limits))
    client = tree.client(lab.server(zk.OURS, config).start())
    for path, size in (("/empty", 0), ("/large", 1000), ("/dir", 1), ("/dir/" + "n" * 1001, 0)):
        tree.must(client, wire.CREATE, create(path, bytes(size)))
    empty, large, small = (
        (wire.GET_DATA, string(p) + flag(False)) for p in ("/empty", "/large", "/dir")
    )
    children = (wire.GET_CHILDREN, string("/dir") + flag(False))
    over = BAD_ARGUMENTS if limits[0] else 0
    for reads, error in [
        ([empty] * 3, 0),
        ([empty] * 4, over),
        ([empty] * 1001, over),
        ([large] * 2, 0),
        ([large, large, small], over),
        ([children] * 2, over),
    ]:
        tree.must(client, wire.MULTI_READ, wire.multi(*reads), error)
        # After a pending write, a different thread answers the read.
        client.send(wire.SET_DATA, string("/empty") + buffer(b"") + i32(-1))
        tree.must(client, wire.MULTI_READ, wire.multi(*reads), error)


def test_authorization_id_gives_no_identity(lab):
    users = f'Server {{ {MODULE} required "user_eve@OTHER"=secret; }};'
    server = serve(lab, zk.OURS, "-Dzookeeper.superUser=admin", users=users)
    for name in ("admin", "eve@OTHER"):
        tree.must(tree.client(server), wire.CREATE, create(f"/{name}", acl=[(31, "sasl", name)]))
    client = Login(server)
    assert "rspauth" in client.log_in("eve@OTHER", "secret", authzid="admin")
    tree.must(client, wire.GET_DATA, string("/admin") + flag(False), NO_AUTH)
    tree.must(client, wire.GET_DATA, string("/eve@OTHER") + flag(False))


@pytest.mark.long
def test_malformed_quota_nodes(lab):
    """They are refused, but those that an earlier release has stored do no harm."""
    server = lab.server(zk.OURS, {"enforceQuota": "true"})
    server.program = releases.binary(releases.COMMITS["0.10.0"])
    client = tree.client(server.start())
    quota = "/zookeeper/quota"
    texts = [None, b"", b"\xff=,;", b"count=x,bytes", b"count=%d,bytes=%d" % (2**63 - 1, -(2**63))]
    for number, text in enumerate(texts):
        for path in (f"/{number}", f"{quota}/{number}"):
            tree.must(client, wire.CREATE, create(path))
        for parent in (quota, f"{quota}/{number}"):
            for name in ("zookeeper_stats", "zookeeper_limits"):
                assert client.call(wire.CREATE, create(f"{parent}/{name}", text)) in (0, -110)
                tree.must(
                    client, wire.SET_DATA, string(f"{parent}/{name}") + buffer(text) + i32(-1)
                )
        tree.must(client, wire.CREATE, create(f"/{number}/child", b"data"))
    server.program = None
    # The first restart replays the log; the second reads the snapshot that the first wrote.
    for terminate in (server.kill, server.stop):
        terminate()
        client = tree.client(server.start())
        for number in range(len(texts)):
            tree.must(client, wire.SET_DATA, string(f"/{number}/child") + buffer(b"") + i32(-1))
        assert server.mntr()["server_state"] == "standalone"
    limits = string(f"{quota}/0/zookeeper_limits")
    assert client.call(wire.SET_DATA, limits + buffer(b"count=5k") + i32(-1)) == BAD_ARGUMENTS
    tree.must(client, wire.SET_DATA, limits + buffer(b"count=5") + i32(-1))


def test_ensemble_name_forges_no_log_line(lab):
    provider = "org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider"
    server = lab.server(zk.OURS, {"authProvider.1": provider, "ensembleAuthName": "blue"}).start()
    packet = i32(0) + string("ensemble") + buffer(b"red\nforged\rforged")
    assert tree.client(server).call(wire.AUTH, packet, wire.AUTH_XID) is None
    server.stop()
    (line,) = (line for line in server.log.read_text().splitlines() if "forged" in line)
    assert "Unexpected ensemble name" in line


def test_users_and_acls_forge_no_audit_fields(lab):
    server = lab.server(zk.OURS, {"audit.enable": "true"})
    server.flags.append(f"-Dzookeeper.log.dir={server.directory}")
    client = tree.client(server.start())
    tree.authenticate(client, "eve\tforged=1:secret")
    acl = acls([(31, "digest", "eve\tforged=2\n:hash")])
    tree.must(client, wire.SET_ACL, string("/") + acl + i32(-1))
    server.stop()
    lines = (server.directory / "zookeeper_audit.log").read_text().splitlines()
    (line,) = (line for line in lines if "forged" in line)
    assert line.count("forged") == 2 and "\tforged" not in line and line.endswith("result=success")


@pytest.mark.parametrize("trusted", [None, "true"])
def test_forwarded_address_is_ignored_by_default(lab, trusted):
    config = zk.with_http({"IPAuthenticationProvider.usexforwardedfor": trusted})
    server = lab.server(zk.OURS, config).start()
    acl = acls([(31, "ip", "192.0.2.1")])
    tree.must(tree.client(server), wire.SET_ACL, string("/") + acl + i32(-1))
    headers = {"Authorization": "ip", "X-Forwarded-For": "192.0.2.1"}
    response = zk.wait_for("a response", lambda: server.http("/commands/snapshot", headers=headers))
    assert response[0] == (200 if trusted else 403)


def test_watch_listings_are_disabled_by_default(lab):
    server = lab.server(zk.OURS, {"4lw.commands.whitelist": None}).start()
    for word in ("wchp", "wchc"):
        assert "not in the whitelist" in server.word(word)


def test_passwords_are_not_logged(lab, authority, monkeypatch):
    monkeypatch.setenv("RUST_LOG", "trace")
    server = serve_tls(lab, zk.OURS, authority)
    flags = [f"-Dzookeeper.{k}={v}" for k, v in server.config.items() if k.startswith("ssl.")]
    monkeypatch.setenv("CLIENT_JVMFLAGS", " ".join(["-Dzookeeper.client.secure=true", *flags]))
    shell = run(our_shell(), f"127.0.0.1:{server.secure_port}", "ls", "/")
    server.stop()
    assert "[zookeeper]" in shell.stdout
    assert PASSWORD not in shell.stdout + shell.stderr + server.log.read_text()


def test_hostnames_are_verified_in_fips_mode(lab, authority):
    authority.issue("elsewhere", extensions="subjectAltName=DNS:elsewhere.example")
    config = CONFIG | TLS_ONLY | {"fips-mode": "true"} | stores(authority)
    ensemble = lab.ensemble([zk.OURS] * 3, config)
    ensemble[3].config |= stores(authority, "elsewhere")
    ensemble.start(wait=False)
    for wanted in "the configured host", "its IP address or any member's host":
        said(ensemble, f"the peer's certificate does not match {wanted}")
    ensemble[1].wait_serving()
    assert ensemble[3].mode() is None
