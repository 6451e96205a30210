"""Test keys, certificates and stores, generated on demand with openssl and keytool."""

import functools
import os
import subprocess
from pathlib import Path

PASSWORD = "secret-of-the-store"
RSA = "rsa:2048"
# Each RSA key that this process has generated, and the directory of the CA that used it last.
_rsa_keys: dict[bytes, Path] = {}


def run(*command):
    # openssl would spend most of its time loading the system's CAs.
    env = os.environ | {"SSL_CERT_FILE": os.devnull}
    done = subprocess.run([str(arg) for arg in command], env=env, capture_output=True, check=False)
    assert done.returncode == 0, f"{command}: {done.stdout.decode()}{done.stderr.decode()}"


def keytool(*args):
    passwords = ("-storepass", PASSWORD, "-noprompt")
    run("keytool", "-J-XX:TieredStopAtLevel=1", "-J-XX:+UseSerialGC", *args, *passwords)


def _write_rsa_key(path: Path) -> None:
    """Generation is slow, so a key is used again once its test has removed its directory."""
    key = next((key for key, directory in _rsa_keys.items() if not directory.exists()), None)
    key = key or subprocess.check_output(["openssl", "genrsa", "2048"])
    _rsa_keys[key] = path.parent
    path.touch(0o600)
    path.write_bytes(key)


class CertificateAuthority:
    """A CA that keeps its files in one directory and generates each only once. For an intermediate
    CA, `issued` is the pair of its key file and certificate file."""

    def __init__(self, directory, issued=None):
        self.directory = Path(directory)
        self.store = functools.cache(self._make)
        if issued:
            self.directory.mkdir()
            for file, name in zip(issued, ("ca.key", "ca.pem")):
                (self / name).write_bytes(file.read_bytes())
            return
        subject = ("-subj", "/CN=authority", "-days", 3650)
        key = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes")
        run("openssl", "req", "-x509", *key, "-keyout", self / "ca.key", "-out", self.pem, *subject)

    def __truediv__(self, name):
        return self.directory / name

    @property
    def pem(self):
        return self / "ca.pem"

    def issue(self, name, subject=None, key=RSA, days=3650, extensions=None):
        """Returns the PEM files of a key and its certificate. Empty `extensions` give an X.509 v1
        certificate."""
        pem, private = self / f"{name}.pem", self / f"{name}.key"
        if pem.exists():
            return private, pem
        request, extension = self / f"{name}.csr", self / f"{name}.ext"
        curve = ("-pkeyopt", "ec_paramgen_curve:P-256") if key == "ec" else ()
        names = ("-subj", subject or f"/CN={name}", "-utf8", "-multivalue-rdn")
        if key == RSA:
            _write_rsa_key(private)
            source = ("-new", "-key", private)
        else:
            source = ("-newkey", key, *curve, "-nodes", "-keyout", private)
        run("openssl", "req", *source, "-out", request, *names)
        if extensions is None:
            extensions = "subjectAltName=DNS:localhost,IP:127.0.0.1"
        extension.write_text(extensions)
        extension_options = ("-extfile", extension) if extensions else ()
        signing = ("-CA", self.pem, "-CAkey", self / "ca.key", "-CAcreateserial", "-days", days)
        run("openssl", "x509", "-req", "-in", request, "-out", pem, *signing, *extension_options)
        return private, pem

    def _make(self, kind):
        """Generates a server keystore ("key-*") or a truststore with this CA ("trust-*")."""
        return getattr(self, "_" + kind.replace("-", "_"))(self / kind)

    def _key_pem(self, path):
        path.write_text("".join(file.read_text() for file in self.issue("server")))
        return path

    def _key_encrypted_pem(self, path):
        private, pem = self.issue("server")
        password = ("-passout", f"pass:{PASSWORD}")
        run("openssl", "pkcs8", "-topk8", "-in", private, "-out", path, *password)
        path.write_text(pem.read_text() + path.read_text())
        return path

    def _key_p12(self, path, *options):
        private, pem = self.issue("server")
        files = ("-inkey", private, "-in", pem, "-out", path, "-certfile", self.pem)
        run("openssl", "pkcs12", "-export", *files, "-passout", f"pass:{PASSWORD}", *options)
        return path

    def _key_old_p12(self, path):
        return self._key_p12(
            path, "-legacy", "-keypbe", "PBE-SHA1-3DES", "-certpbe", "PBE-SHA1-RC2-40"
        )

    def _imported(self, path, kind):
        store = ("-srckeystore", self.store("key-p12"), "-srcstorepass", PASSWORD)
        keytool("-importkeystore", *store, "-destkeystore", path, "-deststoretype", kind)
        return path

    def _key_java_p12(self, path):
        return self._imported(path, "PKCS12")

    def _key_jks(self, path):
        return self._imported(path, "JKS")

    def _key_java_ec(self, path):
        """A self-signed certificate whose private key omits the public key."""
        identity = ("-alias", "own", "-dname", "CN=localhost", "-validity", 3650)
        keytool(
            "-genkeypair", "-keyalg", "EC", "-groupname", "secp256r1", *identity, "-keystore", path
        )
        return path

    def _trust_pem(self, path):
        path.write_text(
            "trusted certificates\n" + self.issue("pinned")[1].read_text() + self.pem.read_text()
        )
        return path

    def _trust_java_p12(self, path):
        keytool("-importcert", "-file", self.pem, "-keystore", path, "-storetype", "PKCS12")
        return path

    def _trust_jks(self, path):
        keytool("-importcert", "-file", self.pem, "-keystore", path, "-storetype", "JKS")
        return path

    def _trust_p12(self, path):
        """Lacks the attribute with which Java marks a certificate as trusted."""
        files = ("-nokeys", "-in", self.pem, "-out", path)
        run("openssl", "pkcs12", "-export", *files, "-passout", f"pass:{PASSWORD}")
        return path
