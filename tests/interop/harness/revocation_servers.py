"""A CRL server and OCSP responder, and builders of CRLs and OCSP responses."""

import base64
import threading
import urllib.parse
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA1, SHA256
from cryptography.hazmat.primitives.serialization import Encoding, load_pem_private_key
from cryptography.x509 import ocsp

HOUR = timedelta(hours=1)


def load(files):
    """Loads a pair of PEM files: a private key and a certificate."""
    private, pem = (file.read_bytes() for file in files)
    return load_pem_private_key(private, None), x509.load_pem_x509_certificate(pem)


def build_crl(authority, revoked=(), since=-HOUR, expires=HOUR, extension=None):
    """A CRL of the given certificates, signed by the CA. Times are relative to now."""
    key, issuer = load((authority / "ca.key", authority.pem))
    now = datetime.now(UTC)
    builder = x509.CertificateRevocationListBuilder(issuer.subject, now - 2 * HOUR, now + expires)
    for certificate in revoked:
        entry = x509.RevokedCertificateBuilder(certificate.serial_number, now + since)
        builder = builder.add_revoked_certificate(entry.build())
    if extension:
        builder = builder.add_extension(extension, critical=True)
    return builder.sign(key, SHA256())


class RevocationServer(ThreadingHTTPServer):
    """Serves the CRLs in `crls` and answers OCSP requests with the functions in `responders`. Both
    are keyed by URL path. `requests` records the paths requested."""

    daemon_threads = True

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.crls, self.responders, self.requests = {}, {}, []
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def url(self, path):
        return f"http://127.0.0.1:{self.server_port}/{path}"


class Handler(BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def reply(self, code, body=b""):
        self.send_response(code)
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self):
        path, _, request = self.path[1:].partition("/")
        self.server.requests.append(path)
        if path in self.server.responders:
            self.respond(path, base64.b64decode(urllib.parse.unquote(request)))
        elif path in self.server.crls:
            self.reply(200, self.server.crls[path])
        else:
            self.reply(404)

    def do_POST(self):
        self.server.requests.append(self.path[1:])
        self.respond(self.path[1:], self.rfile.read(int(self.headers["Content-Length"])))

    def respond(self, path, request):
        self.reply(200, self.server.responders[path](ocsp.load_der_ocsp_request(request)))


def ocsp_response(
    authority, certificate, status="good", since=-HOUR, issued=-HOUR, expires=HOUR, signer=None
):
    """An OCSP response, signed by the CA or by `signer`, a pair of key and certificate files."""
    key, issuer = load((authority / "ca.key", authority.pem))
    key, signer = load(signer) if signer else (key, issuer)
    now = datetime.now(UTC)
    times = {"this_update": now + issued, "next_update": now + expires if expires else None}
    revoked = {"revocation_time": now + since if status == "revoked" else None}
    response = ocsp.OCSPResponseBuilder().add_response(
        certificate, issuer, SHA1(), ocsp.OCSPCertStatus[status.upper()],
        revocation_reason=None, **times, **revoked,
    )  # fmt: skip
    response = response.responder_id(ocsp.OCSPResponderEncoding.HASH, signer)
    return response.certificates([signer]).sign(key, SHA256()).public_bytes(Encoding.DER)
