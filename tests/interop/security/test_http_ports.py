"""The HTTP ports: certificates, proxies, browsers, floods of refusals, and metrics over HTTPS."""

import contextlib
import http.client
import socket
import ssl

import pytest

import wire
from harness import client_tls, metrics, probes, tree, zk
from harness.admin_server import SUPER, admin_command, wait_for_http
from harness.certificates import PASSWORD, CertificateAuthority
from harness.network import SECOND
from harness.operator_commands import Cluster, audit_records, run
from wire import acls, i32, string

pytestmark = pytest.mark.usefixtures("only_ours")
CHECK = "/commands/check_access"
BROWSER = {"User-Agent": "Mozilla/5.0", "Accept-Language": "en"}


def status(port, path, tls=None, headers=(), source="127.0.0.1", host="127.0.0.1"):
    """None if the connection is rejected. `headers` are pairs, so a name can be repeated."""
    options = {"timeout": 30, "source_address": (source, 0)} | ({"context": tls} if tls else {})
    connect = http.client.HTTPSConnection if tls else http.client.HTTPConnection
    with contextlib.closing(connect(host, port, **options)) as connection:
        try:
            connection.putrequest("GET", path)
            for header in headers:
                connection.putheader(*header)
            connection.endheaders()
            return connection.getresponse().status
        except (ssl.SSLError, ConnectionError):
            return None


@pytest.mark.parametrize("client_auth", ["need", "none"])
def test_an_x509_identity_follows_the_rules_of_the_client_port(lab, client_auth):
    truststore = lab.directory / "clients.pem"
    config = {
        "ssl.clientAuth": client_auth,
        "ssl.clientHostnameVerification": "true",
        "ssl.trustStore.location": truststore,
        "X509AuthenticationProvider.superUser": "CN=client",
    }
    cluster = Cluster(lab, [zk.OURS], tls=True, config=config)
    truststore.write_text(cluster.authority.pem.read_text())
    server = cluster.start()[1]
    request = (
        server.config["admin.serverPort"],
        CHECK,
        cluster.context(),
        [("Authorization", "x509")],
    )
    assert status(*request) == 200
    assert status(*request, source="127.0.0.99") == 401
    server.wait_logged("the certificate does not match the client's IP address")

    def has_kept_the_old_truststore():
        assert status(*request) == 200
        return "Failed to reload" in server.log.read_text()

    truststore.write_text("half written")
    zk.wait_for("a failed reload", has_kept_the_old_truststore)
    truststore.write_text(cluster.authority.issue("server")[1].read_text())
    zk.wait_for("the CA to be distrusted", lambda: status(*request) == 401)


def test_only_the_last_forwarded_address_counts(lab):
    config = zk.with_http({"IPAuthenticationProvider.usexforwardedfor": "true"})
    server = lab.server(zk.OURS, config).start()
    wait_for_http(server)
    acl = acls([(31, "ip", "127.0.0.7")])
    tree.must(tree.client(server), wire.SET_ACL, string("/") + acl + i32(-1))
    for lines, expected in [
        (["127.0.0.8, 127.0.0.7"], 200),
        (["127.0.0.8", "127.0.0.7"], 200),
        (["127.0.0.7, 127.0.0.8"], 403),
        (["127.0.0.7", "127.0.0.8"], 403),
        (["127.0.0.7, unknown"], 401),
        (["127.0.0.7,"], 401),
    ]:
        headers = [("Authorization", "ip"), *(("X-Forwarded-For", line) for line in lines)]
        assert status(config["admin.serverPort"], CHECK, headers=headers) == expected, lines


def test_other_sites_change_nothing_through_a_browser(lab):
    server = lab.server(zk.OURS, zk.with_http()).start()
    wait_for_http(server)
    foreign = {"Host": "other.test:1"}
    allowed = [
        foreign,
        foreign | {"User-Agent": "Mozilla/5.0 PowerShell/7.4"},
        foreign | {"User-Agent": "node", "Accept-Language": "*", "Sec-Fetch-Mode": "cors"},
        BROWSER | {"Sec-Fetch-Site": "none"},
        BROWSER | {"Sec-Fetch-Site": "same-origin", "Host": "LOCALHOST:1"},
        BROWSER | {"Host": "[::1]", "Referer": "http://[::1]/commands"},
    ]
    refused = [
        {"Sec-Fetch-Site": "cross-site"},
        {"Sec-Fetch-Site": "same-site"},
        {"Origin": "null"},
        BROWSER,
        BROWSER | {"Referer": "http://other.test/"},
        BROWSER | foreign | {"Referer": "http://other.test:1/"},
        foreign | {"Origin": "http://other.test:1"},
        {"Sec-Fetch-Site": "same-origin", "Host": "localhost.other.test"},
    ]
    for mask, headers in enumerate(allowed + refused):
        admin_command(server, f"stmk?traceMask={mask}", headers=headers)
        is_changed = admin_command(server, "gtmk", headers=headers)[1]["tracemask"] == mask
        assert is_changed == (headers in allowed), headers
    for name, method in (
        probes.PRIVILEGED | dict.fromkeys(("crst", "orst", "srst"), "GET")
    ).items():
        code, response = admin_command(server, name, method, SUPER | refused[0])
        assert code == 403 and "Cross-site" in response["error"], name


@pytest.mark.parametrize("size", [1], indirect=True)
def test_any_password_suffices_only_where_the_caller_could_be_a_client(lab, network):
    listening, other = network.client.ip, f"{SECOND}100"
    config = zk.with_http({"admin.serverAddress": "0.0.0.0", "clientPortAddress": listening})
    server = lab.server(zk.OURS, config).start(wait=False)

    def code(host, path=CHECK, credentials="any:password"):
        header = ("Authorization", f"digest {credentials}")
        return status(config["admin.serverPort"], path, headers=[header], source=host, host=host)

    zk.wait_for("the server to serve", lambda: code(other, "/commands/monitor") == 200)
    assert [code(host) for host in (listening, "127.0.0.1", other)] == [200, 200, 403]
    assert code(other, "/commands/snapshot") == 403
    url = f"http://{other}:{config['admin.serverPort']}"
    run("backup", lab.directory / "backup", "--admin", url)

    server.stop()
    server.flags += tree.FLAGS
    server.start(wait=False)
    zk.wait_for("a superuser's access", lambda: code(other, credentials="super:test") == 200)


def test_refusals_cannot_flush_the_audit_log(lab):
    server = Cluster(lab, [zk.OURS]).start()[1]
    port, wrong = server.config["admin.serverPort"], [("Authorization", f"digest {'u' * 2000}:x")]
    query = "&".join(f"{'k' * 100}{n}={'%E2%80%AE' * 30}" for n in range(10))
    for name in ("snapshot", "member_settings") * 75:
        assert status(port, f"/commands/{name}?{query}", headers=wrong) == 403
    assert status(port, CHECK, source="127.0.0.2") == 401
    assert status(port, CHECK, headers=SUPER.items()) == 200
    zk.wait_for("both records", lambda: len(audit_records(server, "check_access")) == 2)
    kept = audit_records(server, "snapshot") + audit_records(server, "member_settings")
    counts = [record["arguments"] for record in audit_records(server, "omitted_refusals")]
    assert 100 <= len(kept) < 110
    assert len(kept) + sum(int(count.removeprefix("count:")) for count in counts) == 150
    assert max(len("".join(record.values())) for record in kept) < 800


def https_metrics(authority, more):
    options = {
        "className": metrics.PROVIDER,
        "httpHost": "127.0.0.1",
        "httpsPort": zk.free_port(),
        "ssl.keyStore.location": authority.store("key-p12"),
        "ssl.keyStore.password": PASSWORD,
        "ssl.trustStore.location": authority.pem,
    }
    return {f"metricsProvider.{key}": value for key, value in (options | more).items()}


@pytest.mark.parametrize("plaintext", ["none", "same port", "other port"])
def test_metrics_over_https(lab, authority, plaintext):
    port, is_needed = zk.free_port(), plaintext != "other port"
    plain = {"none": None, "same port": port, "other port": zk.free_port()}[plaintext]
    more = {"httpsPort": port, "httpPort": plain}
    more |= {} if is_needed else {"ssl.need.client.auth": "false"}
    cluster = Cluster(lab, [zk.OURS], config=https_metrics(authority, more)).start()
    zk.wait_for("metrics", lambda: status(port, "/metrics", client_tls.context(authority)) == 200)
    assert status(port, "/metrics", probes.tls()) == (None if is_needed else 200)
    assert status(port, "/metrics") == (200 if plain == port else None)
    untrusted = probes.tls(CertificateAuthority(cluster.directory).store("key-pem"))
    assert status(port, "/metrics", untrusted) is None
    if plain:
        zk.wait_for("plain HTTP", lambda: status(plain, "/metrics") == 200)
    report = run("check", cluster[1].config_file(), code=None).stdout
    assert f"Secure metrics port 127.0.0.1:{port}" in report
    assert ("Metrics port" in report) == bool(plain)
    inherited = cluster.http(cluster[1], "member_settings")[1]["properties"]
    assert inherited["zookeeper.metricsProvider.ssl.keyStore.password"] == PASSWORD


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("httpsPort", "https"),
        ("ssl.keyStore.location", None),
        ("ssl.trustStore.location", None),
        ("ssl.need.client.auth", "yes"),
    ],
)
def test_invalid_https_settings_prevent_startup(lab, authority, key, value):
    server = lab.server(zk.OURS, https_metrics(authority, {key: value}))
    assert f"metricsProvider.{key}" in run("check", server.config_file(), code=1).stdout
    server.start(wait=False)
    zk.wait_for("the server to exit", lambda: not server.alive)
    assert f"metricsProvider.{key}" in server.log.read_text()


def test_tls_1_2_prefers_the_cipher_without_a_key_limit(lab):
    cluster = Cluster(lab, [zk.OURS], tls=True).start()
    for offered, expected in [("ECDHE+AESGCM:ECDHE+CHACHA20", "CHACHA20"), ("ECDHE+AESGCM", "GCM")]:
        context = cluster.context()
        context.maximum_version = ssl.TLSVersion.TLSv1_2
        context.set_ciphers(offered)
        plain = socket.create_connection(("127.0.0.1", cluster[1].port), 30)
        with context.wrap_socket(plain, server_hostname="localhost") as stream:
            assert expected in stream.cipher()[0]
        assert client_tls.four_letter_word(cluster[1].port, context) == b"imok"
