"""Where authorities say whom they have revoked: lists, and answers to who asks."""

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
    """The key and the certificate in two files."""
    private, pem = (file.read_bytes() for file in files)
    return load_pem_private_key(private, None), x509.load_pem_x509_certificate(pem)


def revoked_list(authority, revoked=(), since=-HOUR, ends=HOUR, extension=None):
    """A list with these certificates, as the authority signs it."""
    key, issuer = load((authority / "ca.key", authority.pem))
    now = datetime.now(UTC)
    made = x509.CertificateRevocationListBuilder(issuer.subject, now - 2 * HOUR, now + ends)
    for certificate in revoked:
        entry = x509.RevokedCertificateBuilder(certificate.serial_number, now + since)
        made = made.add_revoked_certificate(entry.build())
    if extension:
        made = made.add_extension(extension, critical=True)
    return made.sign(key, SHA256())


class Office(ThreadingHTTPServer):
    """`documents` has what is to be had by GET, and `answers` a function of a certificate for each
    place where one can ask."""

    daemon_threads = True

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Desk)
        self.documents, self.answers, self.asked = {}, {}, []
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def at(self, place):
        return f"http://127.0.0.1:{self.server_port}/{place}"


class Desk(BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def reply(self, code, body=b""):
        self.send_response(code)
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self):
        place, _, question = self.path[1:].partition("/")
        self.server.asked.append(place)
        if place in self.server.answers:
            self.answer(place, base64.b64decode(urllib.parse.unquote(question)))
        elif place in self.server.documents:
            self.reply(200, self.server.documents[place])
        else:
            self.reply(404)

    def do_POST(self):
        self.server.asked.append(self.path[1:])
        self.answer(self.path[1:], self.rfile.read(int(self.headers["Content-Length"])))

    def answer(self, place, question):
        self.reply(200, self.server.answers[place](ocsp.load_der_ocsp_request(question)))


def answer(authority, certificate, status="good", since=-HOUR, made=-HOUR, ends=HOUR, signer=None):
    """What the authority, or a signer with the files of a key and a certificate, says of it."""
    key, issuer = load((authority / "ca.key", authority.pem))
    key, signer = load(signer) if signer else (key, issuer)
    now = datetime.now(UTC)
    times = {"this_update": now + made, "next_update": now + ends if ends else None}
    revoked = {"revocation_time": now + since if status == "revoked" else None}
    response = ocsp.OCSPResponseBuilder().add_response(
        certificate, issuer, SHA1(), ocsp.OCSPCertStatus[status.upper()],
        revocation_reason=None, **times, **revoked,
    )  # fmt: skip
    response = response.responder_id(ocsp.OCSPResponderEncoding.HASH, signer)
    return response.certificates([signer]).sign(key, SHA256()).public_bytes(Encoding.DER)
