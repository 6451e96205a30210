"""Certificates that have been revoked: who is believed, as lists and answers tell."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from harness import zk
from harness.certificates import Authority
from harness.client_tls import ask, context, http, serve, settings
from harness.ensembles import CONFIG, assert_one_tree, put, said, synced
from harness.offices import HOUR, Office, answer, load, revoked_list
from harness.quorum_tls import ONLY_TLS, stores
from harness.shells import java_shell, our_shell, run

pytestmark = pytest.mark.usefixtures("program_with_tls")


@pytest.fixture
def own(lab):
    """An authority whose certificates can name places of this test."""
    return Authority(lab.directory)


@pytest.fixture
def office():
    with Office() as office:
        yield office
        office.shutdown()


def listed(own, name, *places):
    """A certificate that names these lists."""
    points = ",".join(f"URI:{place}" for place in places)
    files = own.issue(name, key="ec", extensions=f"crlDistributionPoints={points}")
    return load(files)[1]


def scope(**more):
    """What a list says that it tells of."""
    kinds = ("user_certs", "ca_certs", "attribute_certs")
    parts = {f"only_contains_{kind}": False for kind in kinds}
    parts |= {"full_name": None, "relative_name": None}
    parts |= {"only_some_reasons": None, "indirect_crl": False}
    return x509.IssuingDistributionPoint(**parts | more)


def at(place):
    return {"full_name": [x509.UniformResourceIdentifier(place)]}


def test_lists(lab, kind, own, authority, office):
    """Who is on none of them is let in; so is nobody of whom no list tells."""
    dead = f"http://127.0.0.1:{zk.free_port()}/list"
    file = lab.directory / "list of the revoked"
    file.write_bytes(revoked_list(own).public_bytes(Encoding.PEM))
    lists = {
        "good": lambda _: revoked_list(own),
        "revoked": lambda it: revoked_list(own, [it]),
        "revoked-later": lambda it: revoked_list(own, [it], since=HOUR),
        "ended": lambda _: revoked_list(own, ends=-HOUR),
        "ended-just-now": lambda _: revoked_list(own, ends=-HOUR / 12),
        "by-a-stranger": lambda _: revoked_list(authority),
        "for-users": lambda _: revoked_list(own, extension=scope(only_contains_user_certs=True)),
        "for-authorities": lambda _: revoked_list(own, extension=scope(only_contains_ca_certs=True)),
        "of-this-place": lambda _: revoked_list(
            own, extension=scope(**at(office.at("of-this-place")))),
        "of-elsewhere": lambda _: revoked_list(own, extension=scope(**at(dead))),
        "of-changes": lambda _: revoked_list(own, extension=x509.DeltaCRLIndicator(1)),
    }  # fmt: skip
    for name, make in lists.items():
        certificate = listed(own, name, office.at(name))
        office.documents[name] = make(certificate).public_bytes(Encoding.DER)
    office.documents["nonsense"] = b"no list"
    for name in ("nonsense", "missing"):
        listed(own, name, office.at(name))
    listed(own, "dead", dead)
    listed(own, "second-place", dead, office.at("good"))
    listed(own, "in-a-file", f"file://{file}".replace(" ", "%20"))
    listed(own, "in-no-file", "file:///no/such/file")
    own.issue("unlisted")
    own.issue("version-1", extensions="")
    names = [*lists, "nonsense", "missing", "dead", "second-place", "in-a-file", "in-no-file"]
    names += ["unlisted", "version-1", "stranger"]
    server = serve(lab, kind, own, trust="trust-pem", ssl__trustStore__type="PEM", ssl__crl="true")
    taken = {name for name in names if ask(server.secure_port, context(own, name))}
    assert taken == {
        "good", "revoked-later", "ended-just-now", "for-users", "of-this-place",
        "second-place", "in-a-file", "stranger",
    }  # fmt: skip


def test_authorities_between(lab, kind, own, office):
    """Each of them has to be on no list, too, and may have a right to sign lists or not."""
    usage = "basicConstraints=CA:TRUE\nkeyUsage=keyCertSign"
    places = "\ncrlDistributionPoints=URI:" + office.at("")
    between = {
        "good": usage + ",cRLSign" + places + "root",
        "revoked": usage + ",cRLSign" + places + "root-revoked",
        "unlisted": usage + ",cRLSign",
        "signs-no-lists": usage + places + "root",
    }
    office.documents["root"] = revoked_list(own).public_bytes(Encoding.DER)
    taken = set()
    server = serve(lab, kind, own, ssl__crl="true")
    for name, extensions in between.items():
        issued = own.issue(name, key="ec", extensions=extensions)
        authority = Authority(lab.directory / name, issued)
        revoked = revoked_list(own, [load(issued)[1]])
        office.documents["root-" + name] = revoked.public_bytes(Encoding.DER)
        office.documents[name] = revoked_list(authority).public_bytes(Encoding.DER)
        listed(authority, "client", office.at(name))
        private, pem = authority.issue("client")
        pem.write_text(pem.read_text() + authority.pem.read_text())
        client = context(own, None)
        client.load_cert_chain(pem, private)
        if ask(server.secure_port, client):
            taken.add(name)
    assert taken == {"good"}


def asking(own, name, place, *lists):
    """A certificate of which one can ask there."""
    extensions = f"authorityInfoAccess=OCSP;URI:{place}"
    if lists:
        extensions += "\ncrlDistributionPoints=" + ",".join(f"URI:{place}" for place in lists)
    return load(own.issue(name, key="ec", extensions=extensions))[1]


def test_answers(lab, kind, own, authority, office):
    """Who answers counts for more than a list. If nobody does, the list counts."""
    other = load(own.issue("other"))[1]
    delegate = own.issue("delegate", extensions="extendedKeyUsage=OCSPSigning")
    impostor = own.issue("impostor", extensions="extendedKeyUsage=clientAuth")
    answers = {
        "good": {},
        "revoked": {"status": "revoked"},
        "revoked-later": {"status": "revoked", "since": HOUR},
        "unknown": {"status": "unknown"},
        "ended": {"made": -2 * HOUR, "ends": -HOUR},
        "endless": {"made": 0 * HOUR, "ends": None},
        "endless-and-old": {"ends": None},
        "by-a-delegate": {"signer": delegate},
        "by-an-impostor": {"signer": impostor},
        "by-a-stranger": {"signer": (authority / "ca.key", authority.pem)},
    }
    for name, options in answers.items():
        certificate = asking(own, name, office.at(name))

        def reply(question, certificate=certificate, options=options):
            assert question.serial_number == certificate.serial_number
            return answer(own, certificate, **options)

        office.answers[name] = reply
    dead = f"http://127.0.0.1:{zk.free_port()}/"
    good = revoked_list(own).public_bytes(Encoding.DER)
    office.documents["list"] = good
    asking(own, "of-another", office.at("of-another"))
    office.answers["of-another"] = lambda _: answer(own, other)
    office.answers["nonsense"] = lambda _: b"no answer"
    asking(own, "nonsense", office.at("nonsense"))
    asking(own, "dead", dead)
    asking(own, "dead-but-listed", dead, office.at("list"))
    asking(own, "unknown-but-listed", office.at("unknown-but-listed"), office.at("list"))
    office.answers["unknown-but-listed"] = lambda _: b"no answer"
    listed(own, "only-listed", office.at("list"))
    both = asking(own, "listed-but-good", office.at("listed-but-good"), office.at("black-list"))
    office.documents["black-list"] = revoked_list(own, [both]).public_bytes(Encoding.DER)
    office.answers["listed-but-good"] = lambda _: answer(own, both)
    names = [*answers, "of-another", "nonsense", "dead", "dead-but-listed", "unknown-but-listed"]
    names += ["only-listed", "listed-but-good", "other"]
    server = serve(lab, kind, own, ssl__ocsp="true")
    taken = {name for name in names if ask(server.secure_port, context(own, name))}
    assert taken == {
        "good", "revoked-later", "endless", "by-a-delegate", "dead-but-listed",
        "unknown-but-listed", "only-listed", "listed-but-good",
    }  # fmt: skip


def test_who_is_revoked_later(lab, kind, own, office):
    """Whoever is asked is asked each time; a list is looked for anew from time to time."""
    certificate, told = asking(own, "asked", office.at("asked")), {"status": "good"}
    office.answers["asked"] = lambda _: answer(own, certificate, **told)
    server = serve(lab, kind, own, ssl__ocsp="true")
    assert ask(server.secure_port, context(own, "asked"))
    told["status"] = "revoked"
    assert not ask(server.secure_port, context(own, "asked"))
    why = f"the certificate of CN=asked is revoked, says {office.at('asked')}"
    said([server], why, "Certificate has been revoked")
    certificate = listed(own, "listed", office.at("list"))
    office.documents["list"] = revoked_list(own).public_bytes(Encoding.DER)
    assert ask(server.secure_port, context(own, "listed"))
    office.documents["list"] = revoked_list(own, [certificate]).public_bytes(Encoding.DER)
    zk.wait_for("the list", lambda: not ask(server.secure_port, context(own, "listed")), 60, 1)


def test_who_does_not_answer_holds_up_nobody_else(lab, kind, own, office):
    if kind != zk.OURS:
        pytest.skip("Java's few threads wait")
    certificate, may_answer = asking(own, "slow", office.at("slow")), threading.Event()

    def reply(_):
        assert may_answer.wait(30)
        return answer(own, certificate)

    office.answers["slow"] = reply
    listed(own, "quick", office.at("list"))
    office.documents["list"] = revoked_list(own).public_bytes(Encoding.DER)
    server = serve(lab, kind, own, ssl__ocsp="true")
    with ThreadPoolExecutor(20) as pool:
        slow = [pool.submit(ask, server.secure_port, context(own, "slow")) for _ in range(20)]
        zk.wait_for("the questions", lambda: office.asked.count("slow") == len(slow))
        assert ask(server.secure_port, context(own, "quick")) == b"imok"
        assert not any(one.done() for one in slow)
        may_answer.set()
        assert {one.result() for one in slow} == {b"imok"}


def test_properties_of_the_jvm_ask_for_nothing(lab, kind, own):
    """They would where an application has no settings of its own."""
    names = ("com.sun.net.ssl.checkRevocation", "com.sun.security.enableCRLDP", "ocsp.enable")
    port = zk.free_port()
    config = {"secureClientPort": port} | settings(own)
    lab.server(kind, config, [f"-D{name}=true" for name in names]).start()
    assert ask(port, context(own))


def test_shells(lab, kind, own, office):
    """Servers may be revoked, too."""
    shell = our_shell() if kind == zk.OURS else java_shell()
    lines = settings(own) | {
        "client.secure": "true", "ssl.crl": "true",
        "clientCnxnSocket": "org.apache.zookeeper.ClientCnxnSocketNetty",
    }  # fmt: skip
    properties = lab.directory / "client.cfg"
    properties.write_text("".join(f"zookeeper.{name}={lines[name]}\n" for name in lines))
    seen = {}
    for name, revoked in {"good": False, "revoked": True}.items():
        extensions = "subjectAltName=DNS:localhost\ncrlDistributionPoints=URI:" + office.at(name)
        private, pem = own.issue(name, extensions=extensions)
        certificates = [load((private, pem))[1]] if revoked else []
        office.documents[name] = revoked_list(own, certificates).public_bytes(Encoding.DER)
        both = lab.directory / f"{name}-both.pem"
        both.write_text(private.read_text() + pem.read_text())
        files = {"ssl__keyStore__location": both, "ssl__keyStore__type": "PEM"}
        server = serve(lab, zk.JAVA, own, ssl__keyStore__password="", **files)
        words = ("-timeout", "5000", "-client-configuration", str(properties), "ls", "/")
        seen[name] = run(shell, f"localhost:{server.secure_port}", *words)
    assert "[zookeeper]" in seen["good"].stdout, seen
    assert "[zookeeper]" not in seen["revoked"].stdout
    if kind == zk.OURS:
        assert f"certificate of CN=revoked is revoked, says {office.at('revoked')}" in (
            seen["revoked"].stderr
        )


def test_commands_by_https(lab, kind, own, office):
    """Java looks up nobody who sends commands."""
    office.documents["list"] = revoked_list(own).public_bytes(Encoding.DER)
    revoked = listed(own, "revoked", office.at("black-list"))
    office.documents["black-list"] = revoked_list(own, [revoked]).public_bytes(Encoding.DER)
    listed(own, "good", office.at("list"))
    lines = {name.replace("ssl.", "ssl.quorum."): v for name, v in settings(own).items()}
    lines |= {"ssl.quorum.crl": "true"}
    lines |= {f"admin.{name}": "true" for name in ("needClientAuth", "portUnification")}
    server = lab.server(kind, zk.with_http(lines)).start()
    port = server.config["admin.serverPort"]
    zk.wait_for("HTTP", lambda: http(port, context(own, "good")))
    assert (http(port, context(own, "revoked")) == b"200") == (kind != zk.OURS)


@pytest.mark.parametrize("by", ["crl", "ocsp"])
def test_ensembles(lab, quorum_kind, own, office, by):
    """The others go on without a server that is revoked, and take it when it has another key."""
    told = {}
    for name in ("good", "revoked"):
        place = office.at(f"{by}-{name}")
        certificate = listed(own, name, place) if by == "crl" else asking(own, name, place)
        revoked = [certificate] if name == "revoked" else []
        office.documents[f"crl-{name}"] = revoked_list(own, revoked).public_bytes(Encoding.DER)
        told[name] = answer(own, certificate, name)
        office.answers[f"ocsp-{name}"] = lambda _, name=name: told[name]
    lines = CONFIG | ONLY_TLS | stores(own, "good", **{by: "true"})
    ensemble = lab.ensemble([quorum_kind, zk.JAVA, quorum_kind], lines)
    ensemble[3].config |= stores(own, "revoked")
    for server in ensemble:
        server.start(wait=False)
    said(ensemble, "the certificate of CN=revoked is revoked, says", "Certificate has been revoked")
    ensemble[1].wait_serving()
    put(synced(ensemble[1]), "/a")
    assert ensemble[3].mode() is None
    ensemble[3].kill()
    ensemble[3].config |= stores(own, "good")
    ensemble[3].start()
    assert_one_tree(ensemble, ["/a"])
