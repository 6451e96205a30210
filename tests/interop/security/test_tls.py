"""Clients that come by TLS: kazoo, Apache's Java client, openssl; and who is turned away."""

import re
import ssl
import subprocess

import pytest
from kazoo.client import KazooClient

import wire
from harness import javatools, zk
from harness.certificates import PASSWORD, Authority
from harness.client_tls import ask, context, http, kazoo, serve, settings

pytestmark = pytest.mark.usefixtures("program_with_tls")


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
    """Apache's shell: it says what it does, and answers come."""
    server = serve(lab, kind, authority)
    store, secret = authority.made("key-java-p12"), PASSWORD
    trust = authority.made("trust-java-p12")
    flags = {
        "client.secure": "true",
        "clientCnxnSocket": "org.apache.zookeeper.ClientCnxnSocketNetty",
        "ssl.keyStore.location": store, "ssl.keyStore.password": secret,
        "ssl.keyStore.type": "PKCS12", "ssl.trustStore.type": "PKCS12",
        "ssl.trustStore.location": trust, "ssl.trustStore.password": secret,
    }  # fmt: skip
    words = ("-server", f"localhost:{server.secure_port}", "create", "/java", "was here")
    shell = "org.apache.zookeeper.ZooKeeperMain"
    command = javatools.command(shell, *words, classpath=zk.classpath(version))
    command[1:1] = [f"-Dzookeeper.{name}={value}" for name, value in flags.items()]
    done = subprocess.run(command, capture_output=True, timeout=60, check=False)
    assert b"Created /java" in done.stdout + done.stderr, done
    with kazoo(authority, server.secure_port) as client:
        assert client.get("/java")[0] == b"was here"


def test_c_client(lab, kind, authority):
    program = zk.cache() / "cli_tls"
    if not program.exists():
        pytest.skip("the C client could not be built with TLS")
    server = serve(lab, kind, authority)
    private, pem = authority.issue("bob")
    files = f"{authority.pem},{pem},{private},"
    command = [program, "-h", f"localhost:{server.secure_port}", "-s", files, "-c"]
    for words in ("create /c", "set /c written", "get /c"):
        done = subprocess.run([*command, words], capture_output=True, timeout=60, check=False)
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
    spoken = [s_client(authority, server.secure_port, *v) for v in (["-tls1_2"], ["-tls1_3"], old)]
    assert spoken == [True, True, False]
    server = serve(lab, kind, authority, ssl__enabledProtocols="TLSv1.2", ssl__ciphersuites=(
        "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"))  # fmt: skip
    suites = ("ECDHE-RSA-AES128-GCM-SHA256", "ECDHE-RSA-AES256-GCM-SHA384")
    spoken = [s_client(authority, server.secure_port, "-cipher", suite) for suite in suites]
    assert spoken == [True, False]
    assert not s_client(authority, server.secure_port, "-tls1_3")


@pytest.mark.parametrize("wanted", ["need", "want", "none"])
def test_who_needs_a_certificate(lab, kind, authority, wanted):
    """One that nobody knows is worse than none."""
    server = serve(lab, kind, authority, ssl__clientAuth=wanted)
    own = Authority(lab.directory)
    stranger = context(authority, None)
    private, pem = own.issue("stranger")
    stranger.load_cert_chain(pem, private)
    clients = (context(authority), context(authority, None), stranger)
    answers = [ask(server.secure_port, client) == b"imok" for client in clients]
    assert answers == [True, wanted != "need", wanted == "none"]
    assert ask(server.secure_port, None) != b"imok", "plain text at a port for TLS"


def test_certificates(lab, kind, authority):
    """What Java takes, and what it refuses."""
    server = serve(lab, kind, authority)
    issued = {
        "of version 1": {"extensions": ""},
        "for servers only": {"extensions": "extendedKeyUsage=serverAuth"},
        "on a curve": {"key": "ec"},
        "expired": {"days": -1},
    }
    for name, options in issued.items():
        authority.issue(name, **options)
    taken = [name for name in issued if ask(server.secure_port, context(authority, name))]
    assert taken == ["of version 1", "on a curve"]


def test_ends_of_certificates(lab, kind, authority):
    """Nobody likes to hear of them from clients."""
    if kind != zk.OURS:
        pytest.skip("Java says nothing")
    old = authority.issue("old-one", days=-1)[1].read_text()
    trust = lab.directory / "trust.pem"
    trust.write_text(old + authority.pem.read_text())
    private, pem = authority.issue("short-lived", days=5)
    key = lab.directory / "key.pem"
    key.write_text(private.read_text() + pem.read_text())
    lines = {"ssl__keyStore__location": key, "ssl__trustStore__location": trust}
    said = serve(lab, kind, authority, key="key-pem", trust="trust-pem", **lines).log.read_text()
    assert re.search("the certificate of CN=short-lived ends in [45] days", said)
    assert "the certificate of CN=old-one has ended. It is believed" in said


def test_one_port_for_both(lab, kind, authority):
    provider = "org.apache.zookeeper.server.auth.X509AuthenticationProvider"
    lines = settings(authority, client__portUnification="true", authProvider__x509=provider)
    server = lab.server(kind, lines).start()
    assert ask(server.port, context(authority)) == ask(server.port, None) == b"imok"
    with kazoo(authority, server.port) as client:
        client.create("/a", b"secured")
    client = KazooClient(server.address)
    client.start(30)
    assert client.get("/a")[0] == b"secured"
    client.stop()


@pytest.mark.parametrize("setting", ["portUnification", "forceHttps", "needClientAuth"])
def test_commands_by_https(lab, kind, authority, setting):
    """With the files of the ports between servers."""
    lines = {name.replace("ssl.", "ssl.quorum."): v for name, v in settings(authority).items()}
    lines |= {f"admin.{name}": "true" for name in {setting, "portUnification"}}
    server = lab.server(kind, zk.with_http(lines)).start()
    port = server.config["admin.serverPort"]
    zk.wait_for("HTTP", lambda: http(port, context(authority)))
    answers = [http(port, context(authority, None)) == b"200", http(port, None) == b"200"]
    assert answers == [setting != "needClientAuth", setting != "forceHttps"]


def test_formats(lab, kind, authority):
    """Whatever a file is called, and whoever has written it."""
    if kind != zk.OURS:
        pytest.skip("Java reads fewer")
    keys = ["pem", "encrypted-pem", "p12", "old-p12", "java-p12", "jks"]
    trust = ["pem", "p12", "java-p12", "jks", "pem", "pem"]
    for key, trusted in zip(keys, trust):
        server = serve(lab, kind, authority, key=f"key-{key}", trust=f"trust-{trusted}")
        assert ask(server.secure_port, context(authority)) == b"imok", (key, trusted)
        server.stop()
    server = serve(lab, kind, authority, key="key-java-ec")
    careless = context(authority)
    careless.check_hostname, careless.verify_mode = False, ssl.CERT_NONE
    assert ask(server.secure_port, careless) == b"imok"


def test_refused_settings(lab, kind, authority):
    """Who starts has the protection that is asked for; else the message says what to do."""
    if kind != zk.OURS:
        pytest.skip("Java starts, and turns every client away")
    private, pem = authority.issue("server")
    (lab.directory / "other").write_bytes(b"no key store")
    wrong = {
        "keyStore.location is not set": {"ssl.keyStore.location": None},
        "trustStore.location is not set": {"ssl.trustStore.location": None},
        "the password is wrong": {"ssl.keyStore.password": "another-secret"},
        "cannot be read": {"ssl.keyStore.location": "/no/such/file"},
        "neither PEM nor PKCS12": {"ssl.keyStore.location": lab.directory / "other"},
        "no private key": {"ssl.keyStore.location": pem},
        "no certificate for its private key": {"ssl.keyStore.location": private},
        "keytool -importkeystore -srckeystore k.bcfks": {"ssl.keyStore.location": "k.bcfks"},
        "there are only TLSv1.2": {"ssl.enabledProtocols": "TLSv1.1"},
        "none of them is known; allowed: TLS_AES_256": {"ssl.ciphersuites": "TLS_RSA_WITH_NULL"},
        "allowed: 'need'": {"ssl.clientAuth": "perhaps"},
    }
    for why, lines in wrong.items():
        config = {"secureClientPort": zk.free_port()} | settings(authority) | lines
        server = lab.server(kind, config)
        assert server.start(wait=False).process.wait(30) == 2, why
        said = server.log.read_text()
        assert why in said and "ssl." in said, f"{why}: {said}"
        assert PASSWORD not in said and "another-secret" not in said


def test_passwords_in_files(lab, kind, authority):
    """They count for more than those in the configuration, without the end of their line."""
    file = lab.directory / "password"
    file.write_text(PASSWORD + "\n")
    paths = {"ssl__keyStore__passwordPath": file, "ssl__trustStore__passwordPath": file}
    wrong = {"ssl__keyStore__password": "x", "ssl__trustStore__password": "x"}
    server = serve(lab, kind, authority, **paths, **wrong)
    assert ask(server.secure_port, context(authority)) == b"imok"
    for word in ("conf", "envi", "mntr"):
        assert PASSWORD not in server.word(word)


def test_a_build_without_tls_says_how_to_get_one(lab, kind, authority, monkeypatch):
    release = zk.REPO / "target/release/ironkeeper"
    if kind != zk.OURS or not release.exists() or zk.has_tls(release):
        pytest.skip("there is none")
    monkeypatch.setenv("IRONKEEPER_BIN", str(release))
    server = lab.server(kind, {"secureClientPort": zk.free_port()} | settings(authority))
    assert server.start(wait=False).process.wait(30) == 2
    assert "cargo build --release --features tls" in server.log.read_text()


class Certified(wire.Connection):
    """A client with a certificate, and what it is told."""

    def __init__(self, authority, server, name):
        super().__init__(f"127.0.0.1:{server.secure_port}", name, [])
        self.socket = context(authority, name).wrap_socket(self.socket, server_hostname="localhost")
        self.connect()

    def ids(self):
        """Whom the server takes it for; Java tells in the order of a hash table."""
        self.call(wire.WHO_AM_I, b"")
        words, rest = [], self.log[-1][2].bytes[24:]
        while rest:
            end = 4 + int.from_bytes(rest[:4], "big")
            words.append(rest[4:end])
            rest = rest[end:]
        return sorted(zip(words[::2], words[1::2]))


SUBJECTS = {
    "plain": "/C=CH/O=Example/OU=a/CN=bob",
    "escaped": '/O=a, b;c/CN=x="y" <z> #1',
    "umlauts": "/L=Zürich/CN=Jürg",
    "blanks": "/CN=  bob  ",
    "mail": "/DC=org/DC=example/CN=bob/emailAddress=bob@example.org/serialNumber=5",
    "several": "/CN=a+OU=b/UID=c",
}


def test_names(lab, kind, authority):
    """They stand in ACLs: each character is Java's."""
    told = []
    for name, subject in SUBJECTS.items():
        authority.issue(name, subject, key="ec")
    for one in dict.fromkeys((zk.JAVA, kind)):
        server = serve(lab, one, authority)
        clients = [Certified(authority, server, name) for name in SUBJECTS]
        told.append([client.ids() for client in clients])
    assert told[0][0][1] == (b"x509", b"CN=bob,OU=a,O=Example,C=CH")
    assert told[0] == told[-1]


NAMES = (
    " CN=a", "CN =a ", "CN=a, ", "CN=a#b=c", r"CN=a\x", r"CN=a\41", "CN=a\nb", "CN=a\\", "3.1=a", "1.50=a",
    'CN="a" ', "CN=#1601", "CN=#xx", "cn=a,,cn=b",
    "CN=bob", "cn = a, ou=b", "CN=a;OU=b", "a", "", "SN=x", "CN=a,", "CN=", "CN=a+OU=b", "CN=a<b", "1.2.3=a",
    "OID.1.2.3=a", "1=a", "CN=#16", "CN=#160161", 'CN="a,b"', 'CN="a"b', r"CN=a\,b", "X=a", "=a", "EMAILADDRESS=a",
)  # fmt: skip


def test_acls(lab, kind, authority):
    """What may stand in an ACL; who is let in by it, and who may do everything."""
    told = []
    for one in dict.fromkeys((zk.JAVA, kind)):
        server = serve(lab, one, authority, X509AuthenticationProvider__superUser="CN=root")
        bob, eve, root = (Certified(authority, server, name) for name in ("bob", "eve", "root"))
        acls = [[(wire.ALL, "x509", name)] for name in NAMES] + [[(wire.ALL, "auth", "")]]
        codes = [bob.call(wire.CREATE, wire.create(f"/{i}", b"", a)) for i, a in enumerate(acls)]
        seen = []
        for client in (bob, eve, root):
            for node in (NAMES.index("CN=bob"), len(NAMES)):
                seen.append(client.call(wire.GET_DATA, wire.string(f"/{node}") + wire.flag(False)))
        told.append([codes, seen, root.ids()])
    assert told[0] == told[-1]
    assert told[0][1] == [0, 0, -102, -102, 0, 0]
