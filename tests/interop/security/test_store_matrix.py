"""Keystores and truststores in the variants that tools and editors produce, on the client port and
the election port. Java accepts each one; `--long` checks that too."""

import ssl
import subprocess

import jks
import pytest

from harness import zk
from harness.certificate_matrix import P384, P521, PSS_KEY, Pki
from harness.certificates import PASSWORD, keytool, run
from harness.client_tls import four_letter_word
from harness.tls_probes import (
    TLS13,
    context,
    election_port_accepts,
    identities,
    member,
    tls_settings,
)

BOM = "\ufeff"
TEXT_VARIANTS = {
    "CRLF": lambda a, b: (a + b).replace("\n", "\r\n"),
    "CR": lambda a, b: (a + b).replace("\n", "\r"),
    "byte order marks": lambda a, b: BOM + a + BOM + b,
    "joined without a newline": lambda a, b: a.rstrip() + b.rstrip(),
    "text around the blocks": lambda a, b: f"subject=Zürich\n{a}issuer: {b}\nthe end",
    "blank lines": lambda a, b: (a + b).replace("\n", "\n\n"),
    "one line of base64": lambda a, b: "".join(unwrapped(block) for block in (a, b)),
}


def unwrapped(block):
    begin, *body, end = block.splitlines()
    return f"{begin}\n{''.join(body)}{end}\n"


def values(der):
    """Yields the (tag, contents) of consecutive DER values."""
    while der:
        digits = der[1] & 0x7F if der[1] & 0x80 else 0
        length = int.from_bytes(der[2 : 2 + digits], "big") if digits else der[1]
        yield der[0], der[2 + digits : 2 + digits + length]
        der = der[2 + digits + length :]


def definite(tag, body):
    length = [len(body)] if len(body) < 128 else [0x82, *len(body).to_bytes(2, "big")]
    return bytes([tag, *length]) + body


def as_ber(der):
    """With indefinite lengths and a chunked content, as Bouncy Castle writes PKCS12."""

    def encode(tag, body):
        if tag == 4 and len(body) > 200:
            tag, body = 0x24, definite(4, body[:100]) + definite(4, body[100:])
        elif tag & 0x20:
            body = as_ber(body)
        return bytes([tag, 0x80]) + body + bytes(2) if tag & 0x20 else definite(tag, body)

    return b"".join(encode(*value) for value in values(der))


class Stores(Pki):
    def __init__(self, directory):
        super().__init__(directory)
        self.root = self.ca(None)
        self.server, client = self.issue(self.root), self.issue(self.root)
        self.client = self.bundle(client.key, client.pem)
        self.foreign_root = self.ca(None)
        untrusted = self.issue(self.foreign_root)
        self.untrusted = self.bundle(untrusted.key, untrusted.pem)
        self.keystore = self.bundle(self.server.key, self.server.pem)

    def write(self, suffix, data):
        path = self.path(suffix)
        path.write_bytes(data)
        return path

    def pkcs12(self, *options, leaf=None):
        leaf, path = leaf or self.server, self.path("p12")
        files = ("-inkey", leaf.key, "-in", leaf.pem, "-out", path)
        run("openssl", "pkcs12", "-export", *files, "-passout", f"pass:{PASSWORD}", *options)
        return path

    def several_keys(self, *leaves):
        def entry(alias, leaf):
            key = leaf.key.read_text().replace("PRIVATE KEY", "CERTIFICATE")
            return jks.PrivateKeyEntry.new(alias, [leaf.der()], ssl.PEM_cert_to_DER_cert(key))

        return self.jks([entry(f"key{n}", leaf) for n, leaf in enumerate(leaves)])

    def converted(self, source):
        path, old = self.path("p12"), ("-srckeystore", source, "-srcstorepass", PASSWORD)
        keytool("-importkeystore", *old, "-destkeystore", path, "-deststoretype", "PKCS12")
        return path

    def keystores(self):
        key, pem = self.server.key.read_text(), self.server.pem.read_text()
        for name, save in TEXT_VARIANTS.items():
            yield f"PEM: {name}", self.write("pem", save(key, pem).encode()), ""
        yield "PEM: certificate first", self.bundle(self.server.pem, self.server.key), ""
        for kind in (P384, P521, "ed25519", PSS_KEY, "rsa -pkeyopt rsa_keygen_bits:4104"):
            yield f"{kind} key", self.pkcs12(leaf=self.issue(self.root, key=kind)), PASSWORD
        for cipher in ("AES-128-CBC", "PBE-SHA1-3DES", "PBE-SHA1-RC2-40", "PBE-SHA1-RC2-128"):
            store = self.pkcs12("-legacy", "-keypbe", cipher, "-certpbe", cipher)
            yield f"PKCS12: {cipher}", store, PASSWORD
        yield "PKCS12: SHA-512 MAC", self.pkcs12("-macalg", "sha512"), PASSWORD
        yield "PKCS12: no MAC", self.pkcs12("-nomac"), PASSWORD
        yield "PKCS12: BER", self.write("p12", as_ber(self.pkcs12().read_bytes())), PASSWORD
        others = {
            "an expired": self.issue(self.root, days=-1),
            "a client's": self.issue(self.root, "extendedKeyUsage=clientAuth"),
        }
        for name, other in others.items():
            yield f"JKS: {name} key first", self.several_keys(other, self.server), PASSWORD
            yield f"JKS: {name} key last", self.several_keys(self.server, other), PASSWORD
        store = self.converted(self.several_keys(*others.values(), self.server))
        yield "PKCS12: three keys", store, PASSWORD

    def truststores(self):
        root, other = self.root.pem.read_text(), self.ca(None).pem.read_text()
        for name, save in TEXT_VARIANTS.items():
            # Java finds only one of two certificates that share a line.
            text = save(self.server.key.read_text() if "joined" in name else other, root)
            yield f"PEM: {name}", self.write("pem", text.encode()), ""
        yield "PEM: byte order mark", self.write("pem", (BOM + root).encode()), ""
        yield "PEM: with a key", self.bundle(self.server.key, self.root.pem), ""
        for sign in ("#", ";"):
            lines = self.foreign_root.pem.read_text().splitlines()
            text = "".join(f"{sign} {line}\n" for line in lines) + root
            yield f"PEM: a CA commented out with {sign}", self.write("pem", text.encode()), ""
        text = f"Paste the CA here, from -----BEGIN CERTIFICATE-----\n{root}"
        yield "PEM: a mention of the marker", self.write("pem", text.encode()), ""
        # Each has a long name and a bad signature, which does not matter for a trust anchor.
        model = self.ca(None, subject="/CN=NUMBER" + f"/OU={'x' * 60}" * 3).der()
        many = [model.replace(b"NUMBER", b"%06d" % n) for n in range(500)]
        text = "".join(map(ssl.DER_cert_to_PEM_cert, many)) + root
        yield "PEM: 500 CAs", self.write("pem", text.encode()), ""
        yield "JKS", self.truststore([self.root]), PASSWORD
        store = self.converted(self.truststore([self.root]))
        yield "PKCS12", store, PASSWORD
        yield "PKCS12: BER", self.write("p12", as_ber(store.read_bytes())), PASSWORD


@pytest.fixture(scope="module")
def stores(tmp_path_factory):
    return Stores(tmp_path_factory.mktemp("stores"))


@pytest.fixture
def kinds(kind, long):
    return dict.fromkeys((zk.JAVA, kind) if long else (kind,))


def presents_a_valid_certificate(server, stores):
    client = context(ssl.PROTOCOL_TLS_CLIENT, stores.client, TLS13)
    client.verify_mode = ssl.CERT_REQUIRED
    client.load_verify_locations(stores.root.pem)
    return four_letter_word(server.config["secureClientPort"], client) == b"imok"


def test_keystores(lab, kinds, stores):
    for name, keystore, password in stores.keystores():
        passwords = {f"ssl.{port}keyStore.password": password for port in ("", "quorum.")}
        for kind in kinds:
            server = member(lab, kind, tls_settings(keystore, stores.root.pem, "") | passwords)
            assert presents_a_valid_certificate(server.start(), stores), (kind, name)
            if "rsa-pss" not in name:
                assert election_port_accepts(server, stores.client), (kind, name)
            server.kill()


def test_truststores(lab, kinds, stores):
    for name, truststore, password in stores.truststores():
        for kind in kinds:
            server = member(lab, kind, tls_settings(stores.keystore, truststore, password)).start()
            for file, is_trusted in [(stores.client, True), (stores.untrusted, False)]:
                assert bool(identities(server, file)) == is_trusted, (kind, name)
                # With that many CAs, Java fails this TLS 1.2 handshake for every peer.
                if kind == zk.OURS or "500 CAs" not in name:
                    assert election_port_accepts(server, file) == is_trusted, (kind, name)
            server.kill()


@pytest.mark.parametrize("curve", ["X25519", "prime256v1", "secp384r1", "secp521r1"])
def test_a_client_that_offers_one_group(lab, kind, stores, curve):
    server = lab.server(kind, tls_settings(stores.keystore, stores.root.pem, "")).start()
    # The ssl module of Debian 12's Python cannot select X25519.
    client = ["openssl", "s_client", "-quiet", "-tls1_3", "-groups", curve, "-cert", stores.client]
    client += ["-connect", f"127.0.0.1:{server.config['secureClientPort']}"]
    done = subprocess.run(client, input=b"ruok", capture_output=True, timeout=30, check=False)
    assert done.stdout == b"imok", done.stderr
