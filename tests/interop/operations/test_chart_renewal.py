"""Which renewed certificates a pod of the Helm chart takes from its secret."""

import os
import shutil
import signal
import subprocess

import pytest

from harness import zk
from harness.certificates import CertificateAuthority, run

pytestmark = pytest.mark.usefixtures("only_ours")
SCRIPT = zk.REPO / "conf/kubernetes/scripts/renew-certificate.sh"
FILES = ("tls.key", "tls.crt", "ca.crt")
NAMES = "subjectAltName=DNS:localhost"


def issue(authority, name, extensions=NAMES):
    """Returns the directory of a secret."""
    directory = authority / name
    directory.mkdir()
    sources = (*authority.issue(name, key="ec", extensions=extensions), authority.pem)
    for source, file in zip(sources, FILES):
        shutil.copy(source, directory / file)
    return directory


def contents(directory):
    return [(directory / file).read_text() for file in FILES]


def renew(secret, copy):
    """Returns the script's first message."""
    (copy.parent / "ironkeeper").symlink_to(zk.binary())
    command = zk.with_death_signal(["bash", SCRIPT, secret, copy, "localhost"])
    env = {"PATH": f"{copy.parent}:{os.environ['PATH']}"}
    output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
    with subprocess.Popen(command, env=env, process_group=0, **output) as script:
        try:
            return script.stdout.readline()
        finally:
            os.killpg(script.pid, signal.SIGKILL)


def assert_rejected(authority, secret, reason):
    copy = issue(authority, "copy")
    before = contents(copy), (authority / "copy.pem").read_text()
    message = renew(secret, copy)
    assert "Certificate not renewed" in message and reason in message
    assert (contents(copy), (authority / "copy.pem").read_text()) == before


@pytest.fixture
def authority(tmp_path):
    return CertificateAuthority(tmp_path)


def test_a_renewed_certificate_replaces_the_keystore(authority):
    secret, copy = issue(authority, "secret"), issue(authority, "copy")
    assert renew(secret, copy) == f"Certificate renewed from {secret}\n"
    assert contents(copy) == contents(secret)
    assert (authority / "copy.pem").read_text() == "".join(contents(secret)[:2])


def with_renewed_ca(authority):
    secret, key = issue(authority, "secret"), ("-key", authority / "ca.key")
    run("openssl", "x509", "-in", authority.pem, *key, "-days", 90, "-out", secret / "ca.crt")
    return secret


def test_a_ca_may_be_renewed_with_the_same_key(authority):
    secret, copy = with_renewed_ca(authority), issue(authority, "copy")
    assert contents(secret)[2] != contents(copy)[2]
    assert renew(secret, copy) == f"Certificate renewed from {secret}\n"
    assert contents(copy)[:2] == contents(secret)[:2]


def test_a_self_signed_certificate_is_not_used(authority):
    secret = issue(authority, "secret")
    names = ("-subj", "/CN=localhost", "-addext", NAMES)
    run("openssl", "req", "-x509", "-key", secret / "tls.key", *names, "-out", secret / "tls.crt")
    shutil.copy(secret / "tls.crt", secret / "ca.crt")
    assert_rejected(authority, secret, "Replace a CA")


@pytest.mark.parametrize(
    "extensions, reason",
    [
        ("subjectAltName=DNS:other", "does not match this server's host"),
        (f"{NAMES}\nextendedKeyUsage=serverAuth", "Peers would reject"),
    ],
)
def test_a_certificate_needs_the_pods_name_and_both_usages(authority, extensions, reason):
    assert_rejected(authority, issue(authority, "secret", extensions), reason)


@pytest.mark.parametrize(
    "files, reason",
    [(FILES, "Replace a CA"), (FILES[:2], "Peers would reject"), (FILES[:1], "keystore.pem")],
    ids=["new CA", "ca.crt is outdated", "wrong key"],
)
def test_files_of_another_ca_are_not_used(authority, tmp_path_factory, files, reason):
    other = issue(CertificateAuthority(tmp_path_factory.mktemp("other")), "secret")
    secret = issue(authority, "secret")
    for file in files:
        shutil.copy(other / file, secret)
    assert_rejected(authority, secret, reason)


def test_a_certificate_needs_one_of_several_cas(authority, tmp_path_factory):
    second, other = (CertificateAuthority(tmp_path_factory.mktemp(it)) for it in ("a", "b"))
    secret, copy = issue(other, "secret"), issue(authority, "copy")
    for directory in secret, copy:
        (directory / "ca.crt").write_text(authority.pem.read_text() + second.pem.read_text())
    before = contents(copy)
    assert "Certificate not renewed" in renew(secret, copy)
    assert contents(copy) == before
