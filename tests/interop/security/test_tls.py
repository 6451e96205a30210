"""TLS on the client port: kazoo, the Java and C clients, openssl, and rejected clients."""

import re
import ssl
import subprocess

import pytest
from kazoo.client import KazooClient

import wire
from harness import javatools, zk
from harness.aged_certificates import issue_aged
from harness.certificates import PASSWORD, CertificateAuthority
from harness.client_tls import context, four_letter_word, http_status, kazoo, serve, settings
from harness.prerequisites import unavailable


def test_kazoo(lab, kind, authority):
    server = serve(lab, kind, authority)
    with (
        kazoo(authority, server.secure_port) as client,
        kazoo(authority, server.secure_port) as other,
    ):
        seen = []
        client.create("/a", b"x" * 900_000)
        assert other.get("/a", watch=seen.append)[0] == b"x" * 900_000
        writes = [client.set_async("/a", b"%d" % i) for i in range(500)]
        assert [write.get(20).version for write in writes] == list(range(1, 501))
        zk.wait_for("the watch to fire", lambda: seen)
        assert other.get("/a")[0] == b"499"


@pytest.mark.parametrize("version", ["3.9.5", "3.8.0"])
def test_java_client(lab, kind, authority, version):
    """Apache's shell creates a znode that kazoo can read."""
    server = serve(lab, kind, authority)
    store, secret = authority.store("key-java-p12"), PASSWORD
    trust = authority.store("trust-java-p12")
    flags = {
        "client.secure": "true",
        "clientCnxnSocket": "org.apache.zookeeper.ClientCnxnSocketNetty",
        "ssl.keyStore.location": store, "ssl.keyStore.password": secret,
        "ssl.keyStore.type": "PKCS12", "ssl.trustStore.type": "PKCS12",
        "ssl.trustStore.location": trust, "ssl.trustStore.password": secret,
    }  # fmt: skip
    args = ("-server", f"localhost:{server.secure_port}", "create", "/java", "was here")
    shell = "org.apache.zookeeper.ZooKeeperMain"
    command = javatools.command(shell, *args, classpath=zk.classpath(version))
    command[1:1] = [f"-Dzookeeper.{name}={value}" for name, value in flags.items()]
    done = subprocess.run(command, capture_output=True, timeout=60, check=False)
    assert b"Created /java" in done.stdout + done.stderr, done
    with kazoo(authority, server.secure_port) as client:
        assert client.get("/java")[0] == b"was here"


def test_c_client(lab, kind, authority):
    program = zk.cache() / "cli_tls"
    if not program.exists():
        unavailable("tests/interop/peers could not build the C client with TLS")
    server = serve(lab, kind, authority)
    private, pem = authority.issue("bob")
    files = f"{authority.pem},{pem},{private},"
    command = [program, "-h", f"localhost:{server.secure_port}", "-s", files, "-c"]
    for args in ("create /c", "set /c written", "get /c"):
        done = subprocess.run([*command, args], capture_output=True, timeout=60, check=False)
    assert b"written" in done.stdout + done.stderr, done
    with kazoo(authority, server.secure_port) as client:
        assert client.get("/c")[0] == b"written"


def s_client(authority, port, *options, name="bob"):
    private, pem = authority.issue(name)
    files = ("-cert", pem, "-key", private, "-CAfile", authority.pem, "-verify_return_error")
    command = ("openssl", "s_client", "-connect", f"127.0.0.1:{port}", "-ign_eof", *files, *options)
    done = subprocess.run(command, input=b"ruok", capture_output=True, timeout=30, check=False)
    return b"imok" in done.stdout


def test_versions(lab, kind, authority):
    server = serve(lab, kind, authority)
    old = ("-tls1_1", "-cipher", "DEFAULT@SECLEVEL=0")
    negotiated = [
        s_client(authority, server.secure_port, *v) for v in (["-tls1_2"], ["-tls1_3"], old)
    ]
    assert negotiated == [True, True, False]
    server = serve(lab, kind, authority, ssl__enabledProtocols="TLSv1.2", ssl__ciphersuites=(
        "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"))  # fmt: skip
    suites = ("ECDHE-RSA-AES128-GCM-SHA256", "ECDHE-RSA-AES256-GCM-SHA384")
    negotiated = [s_client(authority, server.secure_port, "-cipher", suite) for suite in suites]
    assert negotiated == [True, False]
    assert not s_client(authority, server.secure_port, "-tls1_3")


@pytest.mark.parametrize("mode", ["need", "want", "none"])
def test_client_auth_modes(lab, kind, authority, mode):
    """With `want`, a missing certificate is accepted but an untrusted one is not."""
    server = serve(lab, kind, authority, ssl__clientAuth=mode)
    other_ca = CertificateAuthority(lab.directory)
    untrusted = context(authority, None)
    private, pem = other_ca.issue("untrusted")
    untrusted.load_cert_chain(pem, private)
    clients = (context(authority), context(authority, None), untrusted)
    accepted = [four_letter_word(server.secure_port, client) == b"imok" for client in clients]
    assert accepted == [True, mode != "need", mode == "none"]
    assert four_letter_word(server.secure_port, None) != b"imok", "the TLS port accepted plaintext"


def test_certificates(lab, kind, authority):
    """The same certificates are accepted and rejected as on Java."""
    server = serve(lab, kind, authority)
    issued = {
        "of version 1": {"extensions": ""},
        "for servers only": {"extensions": "extendedKeyUsage=serverAuth"},
        "on a curve": {"key": "ec"},
        "expired": {"days": -1},
    }
    for name, options in issued.items():
        authority.issue(name, **options)
    accepted = [
        name for name in issued if four_letter_word(server.secure_port, context(authority, name))
    ]
    assert accepted == ["of version 1", "on a curve"]


def test_certificate_expiry_is_logged(lab, kind, authority):
    """Operators should learn of it before clients fail."""
    if kind != zk.OURS:
        pytest.skip("Java does not warn")
    old = authority.issue("old-one", days=-1)[1].read_text()
    trust = lab.directory / "trust.pem"
    trust.write_text(old + authority.pem.read_text())
    private, pem = issue_aged(authority, "short-lived", 5)
    key = lab.directory / "key.pem"
    key.write_text(private.read_text() + pem.read_text())
    lines = {"ssl__keyStore__location": key, "ssl__trustStore__location": trust}
    server = serve(lab, kind, authority, key="key-pem", trust="trust-pem", **lines)
    warning = re.compile("Certificate expires soon: CN=short-lived expires in [45] days")
    zk.wait_for("the expiry warning", lambda: warning.search(server.log.read_text()))
    server.wait_logged("Expired certificate in the truststore: CN=old-one")


def test_an_expired_server_certificate_is_logged_without_negative_days(lab, kind, authority):
    if kind != zk.OURS:
        pytest.skip("Java does not warn")
    key = lab.directory / "key.pem"
    key.write_text("".join(file.read_text() for file in authority.issue("outdated", days=-1)))
    lines = {"ssl__keyStore__location": key}
    server = serve(lab, kind, authority, key="key-pem", trust="trust-pem", **lines)
    server.wait_logged("CN=outdated")
    assert not re.search(r"-\d+ days", server.log.read_text())


def test_port_unification(lab, kind, authority):
    provider = "org.apache.zookeeper.server.auth.X509AuthenticationProvider"
    lines = settings(authority, client__portUnification="true", authProvider__x509=provider)
    server = lab.server(kind, lines).start()
    assert (
        four_letter_word(server.port, context(authority))
        == four_letter_word(server.port, None)
        == b"imok"
    )
    with kazoo(authority, server.port) as client:
        client.create("/a", b"secured")
    client = KazooClient(server.address)
    client.start(30)
    assert client.get("/a")[0] == b"secured"
    client.stop()


@pytest.mark.parametrize("setting", ["portUnification", "forceHttps", "needClientAuth"])
def test_admin_commands_over_https(lab, kind, authority, setting):
    """The AdminServer uses the quorum keystore and truststore."""
    lines = {name.replace("ssl.", "ssl.quorum."): v for name, v in settings(authority).items()}
    lines |= {f"admin.{name}": "true" for name in {setting, "portUnification"}}
    server = lab.server(kind, zk.with_http(lines)).start()
    port = server.config["admin.serverPort"]
    zk.wait_for("HTTP", lambda: http_status(port, context(authority)))
    accepted = [
        http_status(port, context(authority, None)) == b"200",
        http_status(port, None) == b"200",
    ]
    assert accepted == [setting != "needClientAuth", setting != "forceHttps"]


def test_formats(lab, kind, authority):
    """The format of a store is detected from its contents, whichever tool wrote it."""
    if kind != zk.OURS:
        pytest.skip("Java supports fewer formats")
    keys = ["pem", "encrypted-pem", "p12", "old-p12", "java-p12", "jks"]
    trust = ["pem", "p12", "java-p12", "jks", "pem", "pem"]
    for key, trusted in zip(keys, trust):
        server = serve(lab, kind, authority, key=f"key-{key}", trust=f"trust-{trusted}")
        assert four_letter_word(server.secure_port, context(authority)) == b"imok", (key, trusted)
        server.stop()
    server = serve(lab, kind, authority, key="key-java-ec")
    unverified = context(authority)
    unverified.check_hostname, unverified.verify_mode = False, ssl.CERT_NONE
    assert four_letter_word(server.secure_port, unverified) == b"imok"


def test_refused_settings(lab, kind, authority):
    """A server that cannot provide the configured TLS exits and names the setting."""
    if kind != zk.OURS:
        pytest.skip("Java starts and then rejects every client")
    private, pem = authority.issue("server")
    (lab.directory / "other").write_bytes(b"no key store")
    wrong = {
        "keyStore.location is not set": {"ssl.keyStore.location": None},
        "trustStore.location is not set": {"ssl.trustStore.location": None},
        "the password is wrong": {"ssl.keyStore.password": "another-secret"},
        "cannot read the file": {"ssl.keyStore.location": "/no/such/file"},
        "unrecognized keystore format": {"ssl.keyStore.location": lab.directory / "other"},
        "no private key": {"ssl.keyStore.location": pem},
        "no certificate for its private key": {"ssl.keyStore.location": private},
        "keytool -importkeystore -srckeystore k.bcfks": {"ssl.keyStore.location": "k.bcfks"},
        "only TLSv1.2 and TLSv1.3 are supported": {"ssl.enabledProtocols": "TLSv1.1"},
        "no supported cipher suite; supported: TLS_AES_256": {
            "ssl.ciphersuites": "TLS_RSA_WITH_NULL"
        },
        "expected 'need'": {"ssl.clientAuth": "perhaps"},
    }
    for reason, lines in wrong.items():
        config = {"secureClientPort": zk.free_port()} | settings(authority) | lines
        server = lab.server(kind, config)
        assert server.start(wait=False).process.wait(30) == 2, reason
        log = server.log.read_text()
        assert reason in log and "ssl." in log, f"{reason}: {log}"
        assert PASSWORD not in log and "another-secret" not in log


def test_passwords_in_files(lab, kind, authority):
    """A password file takes precedence over the setting. Its trailing newline is ignored."""
    file = lab.directory / "password"
    file.write_text(PASSWORD + "\n")
    paths = {"ssl__keyStore__passwordPath": file, "ssl__trustStore__passwordPath": file}
    wrong = {"ssl__keyStore__password": "x", "ssl__trustStore__password": "x"}
    server = serve(lab, kind, authority, **paths, **wrong)
    assert four_letter_word(server.secure_port, context(authority)) == b"imok"
    for word in ("conf", "envi", "mntr"):
        assert PASSWORD not in server.word(word)


def test_a_build_without_tls_says_how_to_get_one(lab, kind, authority, monkeypatch):
    if kind != zk.OURS:
        pytest.skip("Java always has TLS")
    binary = zk.REPO / "target/debug/ironkeeper"
    if not binary.exists():
        unavailable(f"{binary} does not exist: run `cargo build`")
    assert not zk.has_tls(binary), "run `cargo build`, without features"
    monkeypatch.setenv("IRONKEEPER_BIN", str(binary))
    server = lab.server(kind, {"secureClientPort": zk.free_port()} | settings(authority))
    assert server.start(wait=False).process.wait(30) == 2
    assert "cargo build --release --features tls" in server.log.read_text()


class TlsConnection(wire.Connection):
    """A raw connection with a client certificate."""

    def __init__(self, authority, server, name):
        super().__init__(f"127.0.0.1:{server.secure_port}", name, [])
        self.socket = context(authority, name).wrap_socket(self.socket, server_hostname="localhost")
        self.connect()

    def ids(self):
        """The client's identities, sorted because Java returns them in hash order."""
        self.call(wire.WHO_AM_I, b"")
        fields, rest = [], self.log[-1][2].bytes[24:]
        while rest:
            end = 4 + int.from_bytes(rest[:4], "big")
            fields.append(rest[4:end])
            rest = rest[end:]
        return sorted(zip(fields[::2], fields[1::2]))


SUBJECTS = {
    "plain": "/C=CH/O=Example/OU=a/CN=bob",
    "escaped": '/O=a, b;c/CN=x="y" <z> #1',
    "umlauts": "/L=Zürich/CN=Jürg",
    "blanks": "/CN=  bob  ",
    "mail": "/DC=org/DC=example/CN=bob/emailAddress=bob@example.org/serialNumber=5",
    "several": "/CN=a+OU=b/UID=c",
}


def test_distinguished_names_match_java(lab, kind, authority):
    """ACLs contain them, so every character must match."""
    results = []
    for name, subject in SUBJECTS.items():
        authority.issue(name, subject, key="ec")
    for each in dict.fromkeys((zk.JAVA, kind)):
        server = serve(lab, each, authority)
        clients = [TlsConnection(authority, server, name) for name in SUBJECTS]
        results.append([client.ids() for client in clients])
    assert results[0][0][1] == (b"x509", b"CN=bob,OU=a,O=Example,C=CH")
    assert results[0] == results[-1]


NAMES = (
    " CN=a", "CN =a ", "CN=a, ", "CN=a#b=c", r"CN=a\x", r"CN=a\41", "CN=a\nb", "CN=a\\", "3.1=a", "1.50=a",
    'CN="a" ', "CN=#1601", "CN=#xx", "cn=a,,cn=b",
    "CN=bob", "cn = a, ou=b", "CN=a;OU=b", "a", "", "SN=x", "CN=a,", "CN=", "CN=a+OU=b", "CN=a<b", "1.2.3=a",
    "OID.1.2.3=a", "1=a", "CN=#16", "CN=#160161", 'CN="a,b"', 'CN="a"b', r"CN=a\,b", "X=a", "=a", "EMAILADDRESS=a",
)  # fmt: skip


def test_acls(lab, kind, authority):
    """Which names are valid in x509 ACLs, whom they authorize, and the superuser."""
    results = []
    for each in dict.fromkeys((zk.JAVA, kind)):
        server = serve(lab, each, authority, X509AuthenticationProvider__superUser="CN=root")
        bob, eve, root = (TlsConnection(authority, server, name) for name in ("bob", "eve", "root"))
        acls = [[(wire.ALL, "x509", name)] for name in NAMES] + [[(wire.ALL, "auth", "")]]
        codes = [bob.call(wire.CREATE, wire.create(f"/{i}", b"", a)) for i, a in enumerate(acls)]
        seen = []
        for client in (bob, eve, root):
            for node in (NAMES.index("CN=bob"), len(NAMES)):
                seen.append(client.call(wire.GET_DATA, wire.string(f"/{node}") + wire.flag(False)))
        results.append([codes, seen, root.ids()])
    assert results[0] == results[-1]
    assert results[0][1] == [0, 0, -102, -102, 0, 0]


@pytest.mark.parametrize(("name", "error"), [("bob", 0), (None, -115)])
def test_an_x509_auth_packet_needs_a_certificate_and_adds_no_identity(
    lab, only_ours, authority, name, error
):
    server = serve(
        lab, zk.OURS, authority, key="key-pem", trust="trust-pem", ssl__clientAuth="want"
    )
    client = wire.Connection(f"127.0.0.1:{server.secure_port}", "client", [])
    client.socket = context(authority, name).wrap_socket(client.socket, server_hostname="localhost")
    client.connect()
    packet = wire.i32(0) + wire.string("x509") + wire.string("CN=eve")
    assert client.call(wire.AUTH, packet) == error
    if name:
        assert client.call(wire.WHO_AM_I, b"") == 0
        reply = client.log[-1][2].bytes
        assert b"CN=bob" in reply and b"CN=eve" not in reply
