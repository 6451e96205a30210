"""Generates the certificate chains of the differential TLS tests, each with Java's verdicts."""

import dataclasses
import functools
import ssl
from pathlib import Path

import jks

from harness.certificates import PASSWORD, run

P256, P384, P521 = (f"ec -pkeyopt ec_paramgen_curve:P-{bits}" for bits in (256, 384, 521))
PSS_KEY = "rsa-pss -pkeyopt rsa_keygen_bits:2048"
PSS = "-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest"
LEAF, CA = "basicConstraints=CA:FALSE", "basicConstraints=critical,CA:TRUE"
NO_KEY_IDS = "subjectKeyIdentifier=none\nauthorityKeyIdentifier=none"
UNKNOWN = "1.2.3.4.5=critical,ASN1:NULL"

# Java's verdicts on a chain that a TLS client presents, and on one that a TLS server presents.
BOTH, CLIENT, SERVER, NEITHER = (True, True), (True, False), (False, True), (False, False)


@dataclasses.dataclass
class Certificate:
    key: Path
    pem: Path
    issuer: "Certificate | None"

    def chain(self):
        """This certificate and its issuers, without the root."""
        has_intermediate = self.issuer and self.issuer.issuer
        return [self, *(self.issuer.chain() if has_intermediate else [])]

    def der(self):
        return ssl.PEM_cert_to_DER_cert(self.pem.read_text())


@dataclasses.dataclass
class Case:
    name: str
    # The key and the chain.
    file: Path
    # None if Java's verdict depends on the TLS version.
    java: tuple | None
    # The logged reason, if IronKeeper rejects a chain that Java accepts.
    stricter: str | None


class Pki:
    """Issues certificates with openssl."""

    def __init__(self, directory):
        self.directory, self.count = Path(directory), 0

    def path(self, suffix):
        self.count += 1
        return self.directory / f"{self.count}.{suffix}"

    def key(self, kind):
        path = self.path("key")
        run("openssl", "genpkey", "-algorithm", *kind.split(), "-out", path)
        return path

    def issue(self, issuer, extensions=LEAF, *, key=P256, subject=None, sign="", days=90,
              strings="utf8only", clock=()):  # fmt: skip
        """Self-signed without an issuer; version 1 without extensions. `key`: a type or a file."""
        key = key if isinstance(key, Path) else self.key(key)
        request, config, file, pem = (self.path(s) for s in ("csr", "cnf", "ext", "pem"))
        config.write_text(f"[req]\nstring_mask={strings}\ndistinguished_name=n\n[n]\n")
        name = ("-subj", subject or f"/CN=subject {self.count}", "-utf8", "-config", config)
        run("openssl", "req", "-new", "-key", key, *name, "-out", request)
        file.write_text(extensions)
        signer = ("-CA", issuer.pem, "-CAkey", issuer.key) if issuer else ("-key", key)
        options = [*signer, "-days", days, *sign.split(), *["-extfile", file] * bool(extensions)]
        run(*clock, "openssl", "x509", "-req", "-in", request, *options, "-out", pem)
        return Certificate(key, pem, issuer)

    def ca(self, issuer, extensions="", **options):
        return self.issue(issuer, f"{CA}\n{extensions}", **options)

    def bundle(self, *files):
        path = self.path("pem")
        path.write_text("".join(file.read_text() for file in files))
        return path

    def jks(self, entries):
        path = self.path("jks")
        jks.KeyStore.new("jks", entries).save(str(path), PASSWORD)
        return path

    def truststore(self, certificates):
        entries = (jks.TrustedCertEntry.new(f"{i}", c.der()) for i, c in enumerate(certificates))
        return self.jks(list(entries))


class Matrix(Pki):
    """The test `cases`, and the trust `anchors` to validate them against."""

    def __init__(self, directory, long):
        super().__init__(directory)
        self.cases, self.anchors = [], []
        self.root = self.trust(self.ca(None, subject="/CN=root"))
        self.server = self.issue(self.root)
        self.leaves()
        self.usages()
        self.algorithms(long)
        self.intermediates()
        self.chains()
        self.renewals()
        self.trust_anchors()
        self.name_constraints()
        self.policies()
        self.subjects()

    def trust(self, certificate):
        self.anchors.append(certificate)
        return certificate

    def add(self, name, java, leaf, stricter=None, chain=None):
        file = self.bundle(leaf.key, *(one.pem for one in chain or leaf.chain()))
        self.cases.append(Case(name, file, java, stricter))

    def leaves(self):
        leaf = functools.partial(self.issue, self.root)
        future = ("env", f"LD_PRELOAD={faketime()}", "FAKETIME=+10d")
        self.add("plain", BOTH, leaf())
        self.add("version 1", BOTH, leaf(""))
        self.add("leaf with CA:TRUE", BOTH, leaf(CA))
        self.add("expired", NEITHER, leaf(days=-1))
        self.add("expired version 1", NEITHER, leaf("", days=-1))
        self.add("not yet valid", NEITHER, leaf(clock=future))
        self.add("unknown extension", BOTH, leaf("1.2.3.4.5=ASN1:NULL"))
        self.add("unknown critical extension", NEITHER, leaf(UNKNOWN))
        self.add("critical CRL URL", NEITHER, leaf("crlDistributionPoints=critical,URI:file:///a"))
        self.add("critical SAN", BOTH, leaf("subjectAltName=critical,DNS:a.test"))
        self.add("serial number 0", BOTH, leaf(sign="-set_serial 0"))
        self.add("negative serial number", BOTH, leaf(sign="-set_serial -5"))
        contradictory = leaf("basicConstraints=CA:FALSE,pathlen:0")
        self.add("pathlen without CA", BOTH, contradictory, "inconsistent certificate extension")
        self.add("empty critical SAN", NEITHER, leaf("2.5.29.17=critical,DER:3000"))
        self.add("relative URI", NEITHER, leaf("subjectAltName=critical,URI:relative"))
        self.add("self-signed", NEITHER, self.issue(None))
        self.add("unknown CA", NEITHER, self.issue(self.ca(None)))
        impostor = self.ca(None, NO_KEY_IDS, subject="/CN=root")
        self.add("CA with the trusted name", NEITHER, self.issue(impostor, NO_KEY_IDS))
        self.add("version 1 from a CA with the trusted name", NEITHER, self.issue(impostor, ""))
        self.add("name of its CA", BOTH, leaf("", subject="/CN=root"))
        self.add("name of its CA, expired", NEITHER, leaf("", subject="/CN=root", days=-1))
        self.add("self-signed with the trusted name", NEITHER, impostor)

    def usages(self):
        for extension, java in {
            "keyUsage=critical,digitalSignature": BOTH,
            "keyUsage=digitalSignature,keyEncipherment": BOTH,
            "keyUsage=critical,nonRepudiation": NEITHER,
            "keyUsage=keyAgreement": NEITHER,
            "keyUsage=keyEncipherment": NEITHER,
            "extendedKeyUsage=clientAuth": CLIENT,
            "extendedKeyUsage=serverAuth": SERVER,
            "extendedKeyUsage=critical,serverAuth,clientAuth": BOTH,
            "extendedKeyUsage=anyExtendedKeyUsage": BOTH,
            "extendedKeyUsage=codeSigning": NEITHER,
            "extendedKeyUsage=msSGC": SERVER,
            "extendedKeyUsage=nsSGC": SERVER,
            "nsCertType=client": CLIENT,
            "nsCertType=server": SERVER,
            "nsCertType=client,server": BOTH,
            "nsCertType=email": NEITHER,
            "nsCertType=critical,client,server": NEITHER,
        }.items():
            self.add(extension, java, self.issue(self.root, extension))

    def algorithms(self, long):
        weak_key, weak_signature = "weak or unsupported key", "weak or unsupported signature"
        rsa = functools.cache(lambda bits: self.key(f"rsa -pkeyopt rsa_keygen_bits:{bits}"))
        keys = {"P-384": P384, "P-521": P521, "Ed25519": "ed25519", "RSA-PSS": PSS_KEY}
        keys |= {f"RSA {bits}": rsa(bits) for bits in (2048, 4104, *[8192] * long)}
        for name, key in keys.items():
            self.add(f"{name} key", BOTH, self.issue(self.root, key=key))
            issuer = self.ca(self.root, key=key)
            self.add(f"{name} issuer", BOTH, self.issue(issuer))
        self.add("RSA 1024 key", BOTH, self.issue(self.root, key=rsa(1024)), weak_key)
        self.add("RSA 1024 issuer", BOTH, self.issue(self.ca(self.root, key=rsa(1024))), weak_key)
        self.add("RSA 768 issuer", NEITHER, self.issue(self.ca(self.root, key=rsa(768))))
        self.add("Ed448 issuer", BOTH, self.issue(self.ca(self.root, key="ed448")), weak_key)
        for curve in ("secp256k1", "P-224"):
            issuer = self.ca(self.root, key=f"ec -pkeyopt ec_paramgen_curve:{curve}")
            self.add(f"{curve} issuer", NEITHER, self.issue(issuer))
        rsa_ca = self.ca(self.root, key=rsa(2048))
        for name, issuer, padding in [("ECDSA", self.root, ""), ("RSA", rsa_ca, ""),
                                      ("PSS", rsa_ca, PSS)]:  # fmt: skip
            for digest in ("sha1", "sha384", "sha512"):
                leaf = self.issue(issuer, sign=f"-{digest} {padding}")
                java = None if (name, digest) == ("PSS", "sha1") else BOTH
                self.add(f"{name} {digest}", java, leaf, weak_signature * (digest == "sha1"))
        self.add("ECDSA sha224", None, self.issue(self.root, sign="-sha224"), weak_signature)
        self.add("RSA md5", NEITHER, self.issue(rsa_ca, sign="-md5"))
        old_root = self.trust(self.ca(None, key=rsa(2048), sign="-sha1"))
        self.add("root signed with SHA-1", BOTH, self.issue(old_root))

    def intermediates(self):
        for name, java, extensions in [
            ("CA", BOTH, CA),
            ("CA, not critical", BOTH, "basicConstraints=CA:TRUE"),
            ("CA:FALSE", NEITHER, LEAF),
            ("version 1", NEITHER, ""),
            ("no basic constraints", NEITHER, "keyUsage=keyCertSign"),
            ("keyCertSign", BOTH, f"{CA}\nkeyUsage=critical,keyCertSign"),
            ("no keyCertSign", NEITHER, f"{CA}\nkeyUsage=critical,digitalSignature,cRLSign"),
            ("serverAuth only", BOTH, f"{CA}\nextendedKeyUsage=serverAuth"),
            ("nsCertType", BOTH, f"{CA}\nnsCertType=emailCA"),
            ("unknown critical extension", NEITHER, f"{CA}\n{UNKNOWN}"),
            ("pathlen 0", BOTH, f"{CA},pathlen:0"),
        ]:
            self.add(f"intermediate: {name}", java, self.issue(self.issue(self.root, extensions)))
        unnamed = self.ca(self.root, "subjectAltName=critical,DNS:a.test", subject="/")
        self.add("intermediate: empty subject", NEITHER, self.issue(unnamed))
        self.add("intermediate: expired", NEITHER, self.issue(self.ca(self.root, days=-1)))
        self.add("version 1 under an intermediate", BOTH, self.issue(self.ca(self.root), ""))
        for length, java in [(0, NEITHER), (1, BOTH)]:
            limited = self.issue(self.root, f"{CA},pathlen:{length}")
            self.add(f"pathlen {length} above a CA", java, self.issue(self.ca(limited)))
            old = self.ca(self.root, subject="/CN=rekeyed")
            new = self.issue(old, f"{CA},pathlen:{length}", subject="/CN=rekeyed")
            self.add(f"self-issued pathlen {length} above a CA", java, self.issue(self.ca(new)))
        newest = self.ca(new, subject="/CN=rekeyed")
        self.add("pathlen does not count self-issued CAs", BOTH, self.issue(self.ca(newest)))

    def chains(self):
        upper = self.ca(self.root)
        lower = self.ca(upper)
        leaf = self.issue(lower)
        self.add("chain with its root", BOTH, leaf, chain=[leaf, lower, upper, self.root])
        self.add("chain out of order", BOTH, leaf, chain=[leaf, upper, lower])
        self.add(
            "chain with an unrelated CA", BOTH, leaf, chain=[leaf, self.ca(None), lower, upper]
        )
        self.add("incomplete chain", NEITHER, leaf, chain=[leaf, lower])
        foreign = self.issue(self.ca(None))
        self.add("chain with a foreign root", NEITHER, foreign, chain=[foreign, foreign.issuer])
        self.add("foreign leaf before the root", NEITHER, foreign, chain=[foreign, self.root])
        self.add("foreign leaf before a good one", NEITHER, foreign, chain=[foreign, self.server])
        for _ in range(7):
            lower = self.ca(lower)
        self.add("chain of 10", BOTH, self.issue(lower))
        self.add("chain of 11", NEITHER, self.issue(self.ca(lower)))

    def renewals(self):
        """A CA certificate is reissued with the same name and key."""
        by_serial = f"{LEAF}\nauthorityKeyIdentifier=keyid,issuer:always"
        old = self.ca(self.root, subject="/CN=renewed")
        again = functools.partial(self.ca, subject="/CN=renewed", key=old.key)
        leaf, new = self.issue(old, by_serial), again(self.root)
        self.add("renewed intermediate", BOTH, leaf, chain=[leaf, new])
        leaf, new = self.issue(old), again(self.root, "subjectKeyIdentifier=01020304")
        self.add("renewed intermediate, other key identifier", BOTH, leaf, chain=[leaf, new])
        other_key = self.ca(self.root, subject="/CN=renewed")
        self.add("intermediate with another key", NEITHER, leaf, chain=[leaf, other_key])
        no_signing = again(self.root, "subjectKeyIdentifier=01020304\nkeyUsage=cRLSign")
        self.add("renewed without keyCertSign", NEITHER, leaf, chain=[leaf, no_signing])
        foreign = again(self.ca(None))
        self.add("cross-signed, foreign first", BOTH, leaf, chain=[leaf, foreign, old])
        self.add("cross-signed, foreign only", NEITHER, leaf, chain=[leaf, foreign])
        self.add(
            "new root before its cross certificate", BOTH, leaf, chain=[leaf, again(None), old]
        )
        root = self.ca(None, subject="/CN=renewed root")
        self.trust(self.ca(None, subject="/CN=renewed root", key=root.key))
        self.add("renewed root", BOTH, self.issue(root))
        self.add("renewed root, named by serial number", NEITHER, self.issue(root, by_serial))
        link = self.ca(self.root, subject="/CN=root")
        self.add("root with a new key, and a link", BOTH, self.issue(link))

    def trust_anchors(self):
        for name, java, extensions in [
            ("version 1", BOTH, ""),
            ("CA:FALSE", NEITHER, LEAF),
            ("no basic constraints", NEITHER, "subjectAltName=DNS:a.test"),
            ("no keyCertSign", NEITHER, f"{CA}\nkeyUsage=digitalSignature"),
            ("unknown critical extension", BOTH, f"{CA}\n{UNKNOWN}"),
        ]:
            anchor = self.trust(self.issue(None, extensions, subject=f"/CN={name}"))
            self.add(f"pinned: {name}", BOTH, anchor)
            self.add(f"anchor: {name}", java, self.issue(anchor))
            self.add(f"anchor: {name}, version 1 leaf", java, self.issue(anchor, ""))
            namesake = self.issue(anchor, "", subject=f"/CN={name}")
            self.add(f"anchor: {name}, leaf with its name", java, namesake)
        expired = self.trust(self.ca(None, days=-1))
        self.add("pinned: expired", BOTH, expired)
        self.add("anchor: expired", BOTH, self.issue(expired))
        self.add("anchor: expired, expired leaf", NEITHER, self.issue(expired, days=-1))
        self.add("pinned: wrong usage", BOTH, self.trust(self.issue(None, "nsCertType=email")))
        limited = self.trust(self.issue(None, f"{CA},pathlen:0"))
        self.add("anchor: pathlen 0 above a CA", BOTH, self.issue(self.ca(limited)))
        foreign = self.ca(None)
        self.add("anchor: an intermediate", BOTH, self.issue(self.trust(self.ca(foreign))))
        self.add("sibling of a trusted intermediate", NEITHER, self.issue(self.ca(foreign)))
        pinned = self.trust(self.issue(foreign))
        self.add("pinned: from a foreign CA", BOTH, pinned)
        self.add("issued by a pinned leaf", NEITHER, self.issue(pinned))
        pinned = self.trust(self.issue(foreign, ""))
        self.add("issued by a pinned version 1 leaf", BOTH, self.issue(pinned), "invalid CA")
        for age in ("old", "new"):
            rotated = self.trust(self.ca(None, subject="/CN=rotated"))
            self.add(f"rotated CA: {age} key", BOTH, self.issue(rotated, ""))

    def name_constraints(self):
        directory = "dirName:d\n[d]\nO=Org"
        for constraint, inside, outside in [
            ("DNS:a.test", "DNS:zk.a.test", "DNS:zk.b.test"),
            ("IP:10.0.0.0/255.0.0.0", "IP:10.1.2.3", "IP:11.1.2.3"),
            ("email:a.test", "email:zk@a.test", "email:zk@b.test"),
            ("URI:.a.test", "URI:spiffe://zk.a.test/x", "URI:spiffe://zk.b.test/x"),
            (directory, "/O=Org/CN=zk", "/O=Other/CN=zk"),
        ]:
            for kind, verdicts in [("permitted", (BOTH, NEITHER)), ("excluded", (NEITHER, BOTH))]:
                issuer = self.ca(self.root, f"nameConstraints=critical,{kind};{constraint}")
                for name, java in zip((inside, outside), verdicts):
                    if constraint == directory:
                        leaf = self.issue(issuer, subject=name)
                    else:
                        leaf = self.issue(issuer, f"subjectAltName={name}")
                    self.add(f"{kind} {constraint.split(':')[0]}: {name}", java, leaf)
        constraint = "nameConstraints=critical,permitted;DNS:a.test"
        issuer = self.ca(self.root, constraint)
        for name, java in [("zk.a.test", BOTH), ("zk.b.test", NEITHER), ("admin", NEITHER),
                           ("an admin", BOTH), ("*.b.test", BOTH), ("12345", BOTH)]:  # fmt: skip
            self.add(f"permitted DNS: CN={name}", java, self.issue(issuer, subject=f"/CN={name}"))
        for name, java in [("ca.a.test", BOTH), ("Issuing", NEITHER)]:
            leaf = self.issue(self.ca(issuer, subject=f"/CN={name}"))
            self.add(f"permitted DNS: intermediate CN={name}", java, leaf)
        excluding = self.ca(self.root, "nameConstraints=critical,excluded;DNS:admin")
        for name, java in [("Admin", NEITHER), ("sysadmin", BOTH)]:
            self.add(f"excluded DNS: CN={name}", java, self.issue(excluding, subject=f"/CN={name}"))
        leaf = self.issue(issuer, "subjectAltName=DNS:zk.a.test", subject="/CN=zk.b.test")
        self.add("permitted DNS: SAN overrides CN", BOTH, leaf)
        issuer = self.ca(self.root, "nameConstraints=critical,permitted;IP:10.0.0.0/255.0.0.0")
        for name, java in [("10.1.2.3", BOTH), ("11.1.2.3", NEITHER), ("11.1.2.03", NEITHER)]:
            self.add(f"permitted IP: CN={name}", java, self.issue(issuer, subject=f"/CN={name}"))
        anchor = self.trust(self.ca(None, constraint))
        self.add("user of a constrained anchor", BOTH, self.issue(anchor, subject="/CN=john.doe"))
        leaf = self.issue(anchor, "subjectAltName=DNS:zk.b.test")
        self.add("outside the constraints of the anchor", BOTH, leaf, "permitted subtree violation")

    def policies(self):
        def policy(oid):
            return f"certificatePolicies={oid}"

        self.add("critical policy", BOTH, self.issue(self.root, policy("critical,1.2.3.4")))
        qualified = "@p\n[p]\npolicyIdentifier=1.2.3.4\nCPS.1=http://a.test"
        self.add("policy qualifier", BOTH, self.issue(self.root, policy(qualified)))
        leaf = self.issue(self.root, policy("critical," + qualified))
        self.add("critical policy qualifier", NEITHER, leaf)
        required = "policyConstraints=critical,requireExplicitPolicy:0\n" + policy("1.2.3.4")
        issuer = self.ca(self.root, required)
        self.add("required policy", BOTH, self.issue(issuer, policy("1.2.3.4")))
        self.add("required policy: another", NEITHER, self.issue(issuer, policy("1.2.3.5")))
        self.add("required policy: none", NEITHER, self.issue(issuer))
        self.add("required policy: any", BOTH, self.issue(issuer, policy("2.5.29.32.0")))
        issuer = self.ca(self.root, required + "\ninhibitAnyPolicy=critical,0")
        self.add("inhibited anyPolicy", NEITHER, self.issue(issuer, policy("2.5.29.32.0")))
        issuer = self.ca(self.root, required + "\npolicyMappings=1.2.3.4:1.2.3.5")
        self.add("mapped policy", BOTH, self.issue(issuer, policy("1.2.3.5")))

    def subjects(self):
        leaf = functools.partial(self.issue, self.root)
        self.add("empty subject", BOTH, leaf("subjectAltName=critical,DNS:a.test", subject="/"))
        self.add("empty subject, SAN not critical", NEITHER,
                 leaf("subjectAltName=DNS:a.test", subject="/"))  # fmt: skip
        self.add("empty subject, no SAN", NEITHER, leaf(subject="/"))
        for kind, mask in [("Teletex", "MASK:0x4"), ("BMP", "MASK:0x800")]:
            for name in ("Jorg", "Jörg", "Jürg"):
                self.add(f"{kind} {name}", BOTH, leaf(subject=f"/CN={name}", strings=mask))


def faketime():
    return next(Path("/usr/lib").glob("*/faketime/libfaketime.so.1"))
