"""Certificate revocation checks with CRLs and OCSP."""

import os
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from harness import zk
from harness.certificates import CertificateAuthority
from harness.client_tls import context, four_letter_word, http_status, serve, settings
from harness.ensembles import CONFIG, assert_one_tree, put, said, synced
from harness.quorum_tls import TLS_ONLY, stores
from harness.revocation_servers import HOUR, RevocationServer, build_crl, load, ocsp_response
from harness.shells import java_shell, our_shell, run


@pytest.fixture
def ca(lab):
    """A CA for this test alone, because its certificates contain the test's URLs."""
    return CertificateAuthority(lab.directory)


@pytest.fixture
def responder():
    with RevocationServer() as responder:
        yield responder
        responder.shutdown()


def issue_with_crl(ca, name, *urls):
    """Issues a certificate with these CRL distribution points."""
    points = ",".join(f"URI:{url}" for url in urls)
    files = ca.issue(name, key="ec", extensions=f"crlDistributionPoints={points}")
    return load(files)[1]


def scope(**more):
    """An issuing distribution point extension, which limits the scope of a CRL."""
    kinds = ("user_certs", "ca_certs", "attribute_certs")
    parts = {f"only_contains_{kind}": False for kind in kinds}
    parts |= {"full_name": None, "relative_name": None}
    parts |= {"only_some_reasons": None, "indirect_crl": False}
    return x509.IssuingDistributionPoint(**parts | more)


def full_name(url):
    return {"full_name": [x509.UniformResourceIdentifier(url)]}


def test_crls(lab, kind, ca, authority, responder):
    """A certificate is accepted only if a valid CRL covers it and does not revoke it."""
    dead = f"http://127.0.0.1:{zk.free_port()}/list"
    file = lab.directory / "file with spaces.crl"
    file.write_bytes(build_crl(ca).public_bytes(Encoding.PEM))
    crls = {
        "good": lambda _: build_crl(ca),
        "revoked": lambda cert: build_crl(ca, [cert]),
        "revoked-later": lambda cert: build_crl(ca, [cert], since=HOUR),
        "expired": lambda _: build_crl(ca, expires=-HOUR),
        "just-expired": lambda _: build_crl(ca, expires=-HOUR / 12),
        "wrong-issuer": lambda _: build_crl(authority),
        "for-users": lambda _: build_crl(ca, extension=scope(only_contains_user_certs=True)),
        "for-cas": lambda _: build_crl(ca, extension=scope(only_contains_ca_certs=True)),
        "for-this-url": lambda _: build_crl(
            ca, extension=scope(**full_name(responder.url("for-this-url")))),
        "for-another-url": lambda _: build_crl(ca, extension=scope(**full_name(dead))),
        "delta": lambda _: build_crl(ca, extension=x509.DeltaCRLIndicator(1)),
    }  # fmt: skip
    for name, make in crls.items():
        certificate = issue_with_crl(ca, name, responder.url(name))
        responder.crls[name] = make(certificate).public_bytes(Encoding.DER)
    responder.crls["malformed"] = b"not a CRL"
    for name in ("malformed", "missing"):
        issue_with_crl(ca, name, responder.url(name))
    issue_with_crl(ca, "dead", dead)
    issue_with_crl(ca, "second-url", dead, responder.url("good"))
    issue_with_crl(ca, "in-a-file", f"file://{file}".replace(" ", "%20"))
    issue_with_crl(ca, "in-no-file", "file:///no/such/file")
    ca.issue("unlisted")
    ca.issue("version-1", extensions="")
    names = [*crls, "malformed", "missing", "dead", "second-url", "in-a-file", "in-no-file"]
    names += ["unlisted", "version-1", "pinned"]
    server = serve(lab, kind, ca, trust="trust-pem", ssl__trustStore__type="PEM", ssl__crl="true")
    accepted = {name for name in names if four_letter_word(server.secure_port, context(ca, name))}
    assert accepted == {
        "good", "revoked-later", "just-expired", "for-users", "for-this-url",
        "second-url", "in-a-file", "pinned",
    }  # fmt: skip


def test_intermediate_cas(lab, kind, ca, responder):
    """An intermediate CA is checked for revocation too, and needs cRLSign to sign CRLs."""
    usage = "basicConstraints=CA:TRUE\nkeyUsage=keyCertSign"
    urls = "\ncrlDistributionPoints=URI:" + responder.url("")
    intermediates = {
        "good": usage + ",cRLSign" + urls + "root",
        "revoked": usage + ",cRLSign" + urls + "root-revoked",
        "unlisted": usage + ",cRLSign",
        "no-crl-sign": usage + urls + "root",
    }
    responder.crls["root"] = build_crl(ca).public_bytes(Encoding.DER)
    accepted = set()
    server = serve(lab, kind, ca, ssl__crl="true")
    for name, extensions in intermediates.items():
        issued = ca.issue(name, key="ec", extensions=extensions)
        authority = CertificateAuthority(lab.directory / name, issued)
        revoked = build_crl(ca, [load(issued)[1]])
        responder.crls["root-" + name] = revoked.public_bytes(Encoding.DER)
        responder.crls[name] = build_crl(authority).public_bytes(Encoding.DER)
        issue_with_crl(authority, "client", responder.url(name))
        private, pem = authority.issue("client")
        pem.write_text(pem.read_text() + authority.pem.read_text())
        client = context(ca, None)
        client.load_cert_chain(pem, private)
        if four_letter_word(server.secure_port, client):
            accepted.add(name)
    assert accepted == {"good"}


def issue_with_ocsp(ca, name, url, *crls):
    """Issues a certificate with this OCSP responder URL, and optional CRL distribution points."""
    extensions = f"authorityInfoAccess=OCSP;URI:{url}"
    if crls:
        extensions += "\ncrlDistributionPoints=" + ",".join(f"URI:{url}" for url in crls)
    return load(ca.issue(name, key="ec", extensions=extensions))[1]


def test_ocsp(lab, kind, ca, authority, responder):
    """An OCSP response takes precedence over a CRL. Without a response, the CRL decides."""
    other = load(ca.issue("other"))[1]
    delegate = ca.issue("delegate", extensions="extendedKeyUsage=OCSPSigning")
    impostor = ca.issue("impostor", extensions="extendedKeyUsage=clientAuth")
    responses = {
        "good": {},
        "revoked": {"status": "revoked"},
        "revoked-later": {"status": "revoked", "since": HOUR},
        "unknown": {"status": "unknown"},
        "expired": {"issued": -2 * HOUR, "expires": -HOUR},
        "no-next-update": {"issued": 0 * HOUR, "expires": None},
        "old-without-next-update": {"expires": None},
        "by-a-delegate": {"signer": delegate},
        "by-an-impostor": {"signer": impostor},
        "wrong-issuer": {"signer": (authority / "ca.key", authority.pem)},
    }
    for name, options in responses.items():
        certificate = issue_with_ocsp(ca, name, responder.url(name))

        def reply(request, certificate=certificate, options=options):
            assert request.serial_number == certificate.serial_number
            return ocsp_response(ca, certificate, **options)

        responder.responders[name] = reply
    dead = f"http://127.0.0.1:{zk.free_port()}/"
    good = build_crl(ca).public_bytes(Encoding.DER)
    responder.crls["list"] = good
    issue_with_ocsp(ca, "wrong-certificate", responder.url("wrong-certificate"))
    responder.responders["wrong-certificate"] = lambda _: ocsp_response(ca, other)
    responder.responders["malformed"] = lambda _: b"not a response"
    issue_with_ocsp(ca, "malformed", responder.url("malformed"))
    issue_with_ocsp(ca, "dead", dead)
    issue_with_ocsp(ca, "dead-but-listed", dead, responder.url("list"))
    issue_with_ocsp(
        ca, "unknown-but-listed", responder.url("unknown-but-listed"), responder.url("list")
    )
    responder.responders["unknown-but-listed"] = lambda _: b"not a response"
    issue_with_crl(ca, "only-listed", responder.url("list"))
    both = issue_with_ocsp(
        ca, "listed-but-good", responder.url("listed-but-good"), responder.url("revoking-list")
    )
    responder.crls["revoking-list"] = build_crl(ca, [both]).public_bytes(Encoding.DER)
    responder.responders["listed-but-good"] = lambda _: ocsp_response(ca, both)
    names = [
        *responses,
        "wrong-certificate",
        "malformed",
        "dead",
        "dead-but-listed",
        "unknown-but-listed",
    ]
    names += ["only-listed", "listed-but-good", "other"]
    server = serve(lab, kind, ca, ssl__ocsp="true")
    accepted = {name for name in names if four_letter_word(server.secure_port, context(ca, name))}
    assert accepted == {
        "good", "revoked-later", "no-next-update", "by-a-delegate", "dead-but-listed",
        "unknown-but-listed", "only-listed", "listed-but-good",
    }  # fmt: skip


def test_later_revocations_take_effect(lab, kind, ca, responder):
    """OCSP is queried on every handshake; a CRL is refreshed periodically."""
    certificate, current = issue_with_ocsp(ca, "asked", responder.url("asked")), {"status": "good"}
    responder.responders["asked"] = lambda _: ocsp_response(ca, certificate, **current)
    server = serve(lab, kind, ca, ssl__ocsp="true")
    assert four_letter_word(server.secure_port, context(ca, "asked"))
    current["status"] = "revoked"
    assert not four_letter_word(server.secure_port, context(ca, "asked"))
    reason = f"Certificate has been revoked: CN=asked, according to {responder.url('asked')}"
    said([server], reason, "Certificate has been revoked")
    certificate = issue_with_crl(ca, "listed", responder.url("list"))
    responder.crls["list"] = build_crl(ca).public_bytes(Encoding.DER)
    assert four_letter_word(server.secure_port, context(ca, "listed"))
    responder.crls["list"] = build_crl(ca, [certificate]).public_bytes(Encoding.DER)
    zk.wait_for(
        "the CRL to be refreshed",
        lambda: not four_letter_word(server.secure_port, context(ca, "listed")),
        60,
        1,
    )


@pytest.mark.usefixtures("only_ours")
def test_a_cached_crl_outlasts_a_chmod_of_the_keystore(lab, ca, responder):
    issue_with_crl(ca, "listed", responder.url("list"))
    responder.crls["list"] = build_crl(ca).public_bytes(Encoding.DER)
    server = serve(lab, zk.OURS, ca, ssl__crl="true")
    assert four_letter_word(server.secure_port, context(ca, "listed"))
    responder.crls["list"] = b"no CRL"
    os.chmod(server.config["ssl.keyStore.location"], 0o600)

    def has_reloaded():
        is_logged = "Reloaded the keystore" in server.log.read_text()
        assert four_letter_word(server.secure_port, context(ca, "listed"))
        return is_logged

    zk.wait_for("the reload", has_reloaded, every=0.2)


def test_a_slow_responder_does_not_delay_other_handshakes(lab, kind, ca, responder):
    if kind != zk.OURS:
        pytest.skip("Java blocks its few event loop threads")
    certificate, may_respond = issue_with_ocsp(ca, "slow", responder.url("slow")), threading.Event()

    def reply(_):
        assert may_respond.wait(30)
        return ocsp_response(ca, certificate)

    responder.responders["slow"] = reply
    issue_with_crl(ca, "quick", responder.url("list"))
    responder.crls["list"] = build_crl(ca).public_bytes(Encoding.DER)
    server = serve(lab, kind, ca, ssl__ocsp="true")
    with ThreadPoolExecutor(20) as pool:
        slow = [
            pool.submit(four_letter_word, server.secure_port, context(ca, "slow"))
            for _ in range(20)
        ]
        zk.wait_for("the OCSP requests", lambda: responder.requests.count("slow") == len(slow))
        assert four_letter_word(server.secure_port, context(ca, "quick")) == b"imok"
        assert not any(future.done() for future in slow)
        may_respond.set()
        assert {future.result() for future in slow} == {b"imok"}


def test_jvm_properties_do_not_enable_revocation_checks(lab, kind, ca):
    """They only affect applications that do not configure revocation checks themselves."""
    names = ("com.sun.net.ssl.checkRevocation", "com.sun.security.enableCRLDP", "ocsp.enable")
    port = zk.free_port()
    config = {"secureClientPort": port} | settings(ca)
    if kind == zk.OURS:
        # It does not start until the operator has decided.
        config["ssl.crl"] = "false"
    lab.server(kind, config, [f"-D{name}=true" for name in names]).start()
    assert four_letter_word(port, context(ca))


def test_shells(lab, kind, ca, responder):
    """The shell checks the server's certificate for revocation too."""
    shell = our_shell() if kind == zk.OURS else java_shell()
    lines = settings(ca) | {
        "client.secure": "true", "ssl.crl": "true",
        "clientCnxnSocket": "org.apache.zookeeper.ClientCnxnSocketNetty",
    }  # fmt: skip
    properties = lab.directory / "client.cfg"
    properties.write_text("".join(f"zookeeper.{name}={lines[name]}\n" for name in lines))
    seen = {}
    for name, revoked in {"good": False, "revoked": True}.items():
        extensions = "subjectAltName=DNS:localhost\ncrlDistributionPoints=URI:" + responder.url(
            name
        )
        private, pem = ca.issue(name, extensions=extensions)
        certificates = [load((private, pem))[1]] if revoked else []
        responder.crls[name] = build_crl(ca, certificates).public_bytes(Encoding.DER)
        both = lab.directory / f"{name}-both.pem"
        both.write_text(private.read_text() + pem.read_text())
        files = {"ssl__keyStore__location": both, "ssl__keyStore__type": "PEM"}
        server = serve(lab, zk.JAVA, ca, ssl__keyStore__password="", **files)
        args = ("-timeout", "5000", "-client-configuration", str(properties), "ls", "/")
        seen[name] = run(shell, f"localhost:{server.secure_port}", *args)
    assert "[zookeeper]" in seen["good"].stdout, seen
    assert "[zookeeper]" not in seen["revoked"].stdout
    if kind == zk.OURS:
        assert (
            f"Certificate has been revoked: CN=revoked, according to {responder.url('revoked')}"
            in (seen["revoked"].stderr)
        )


def test_admin_commands_over_https(lab, kind, ca, responder):
    """Java does not check AdminServer clients for revocation."""
    responder.crls["list"] = build_crl(ca).public_bytes(Encoding.DER)
    revoked = issue_with_crl(ca, "revoked", responder.url("revoking-list"))
    responder.crls["revoking-list"] = build_crl(ca, [revoked]).public_bytes(Encoding.DER)
    issue_with_crl(ca, "good", responder.url("list"))
    lines = {name.replace("ssl.", "ssl.quorum."): v for name, v in settings(ca).items()}
    lines |= {"ssl.quorum.crl": "true"}
    lines |= {f"admin.{name}": "true" for name in ("needClientAuth", "portUnification")}
    server = lab.server(kind, zk.with_http(lines)).start()
    port = server.config["admin.serverPort"]
    zk.wait_for("HTTP", lambda: http_status(port, context(ca, "good")))
    assert (http_status(port, context(ca, "revoked")) == b"200") == (kind != zk.OURS)


@pytest.mark.parametrize("method", ["crl", "ocsp"])
def test_ensembles(lab, quorum_kind, ca, responder, method):
    """The others continue without a revoked server, and accept it with a new certificate."""
    current = {}
    for name in ("good", "revoked"):
        url = responder.url(f"{method}-{name}")
        certificate = (
            issue_with_crl(ca, name, url) if method == "crl" else issue_with_ocsp(ca, name, url)
        )
        revoked = [certificate] if name == "revoked" else []
        responder.crls[f"crl-{name}"] = build_crl(ca, revoked).public_bytes(Encoding.DER)
        current[name] = ocsp_response(ca, certificate, name)
        responder.responders[f"ocsp-{name}"] = lambda _, name=name: current[name]
    lines = CONFIG | TLS_ONLY | stores(ca, "good", **{method: "true"})
    # These certificates name no host.
    lines["ssl.quorum.hostnameVerification"] = "false"
    ensemble = lab.ensemble([quorum_kind, zk.JAVA, quorum_kind], lines)
    ensemble[3].config |= stores(ca, "revoked")
    ensemble.start(wait=False)
    said(
        ensemble,
        "Certificate has been revoked: CN=revoked, according to",
        "Certificate has been revoked",
    )
    ensemble[1].wait_serving()
    put(synced(ensemble[1]), "/a")
    assert ensemble[3].mode() is None
    ensemble[3].kill()
    ensemble[3].config |= stores(ca, "good")
    ensemble[3].start()
    assert_one_tree(ensemble, ["/a"])
