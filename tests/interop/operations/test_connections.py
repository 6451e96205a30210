"""How the shell connects, to Java's servers and ours, and what it says when it cannot."""

import subprocess

import pytest

from harness import client_tls, sasl, zk
from harness.client_tls import properties
from harness.sessions import accepted
from harness.shells import our_shell, run

pytestmark = pytest.mark.usefixtures("program_with_tls")


def no_quorum(lab, kind, _):
    server = lab.ensemble([kind] * 3)[1].start(wait=False)
    zk.wait_for("an answer", lambda: server.word("srvr"))
    return server.address, None


def too_many(lab, kind, _):
    server = lab.server(kind, {"maxClientCnxns": 1}).start()
    return server.address, zk.wait_for("the only place", lambda: accepted(server))


def wants_tls(lab, kind, authority):
    port = client_tls.serve(lab, kind, authority).secure_port
    zk.wait_for("the port", lambda: not zk.is_free(port))
    return f"127.0.0.1:{port}", None


@pytest.mark.parametrize("whose", [zk.JAVA, zk.OURS])
@pytest.mark.parametrize(
    ("trouble", "why"),
    [(no_quorum, "has no quorum"), (too_many, "maxClientCnxns"), (wants_tls, "wants TLS")],
)
def test_trouble_is_explained(lab, whose, authority, trouble, why):
    address, _held = trouble(lab, whose, authority)
    result = run(our_shell(), address, "-timeout", "6000", "ls", "/")
    explained, failure = result.stderr.splitlines()
    assert explained.startswith(f"{address}: ") and why in explained
    assert failure == "KeeperErrorCode = ConnectionLoss for /"


@pytest.fixture
def by_tls(authority, monkeypatch):
    """The shell has a certificate, and believes the server's."""
    lines = {"client.secure": "true"} | client_tls.settings(authority)
    monkeypatch.setenv("CLIENT_JVMFLAGS", properties(lines))


@pytest.mark.parametrize("whose", [zk.JAVA, zk.OURS])
def test_the_shell_speaks_tls(lab, whose, authority, by_tls, tmp_path):
    server = client_tls.serve(lab, whose, authority)
    zk.wait_for("the port", lambda: not zk.is_free(server.secure_port))
    said = run(our_shell(), f"localhost:{server.secure_port}", "whoami")
    assert "x509: CN=" in said.stdout, said
    plain = run(our_shell(), f"localhost:{server.port}", "ls", "/")
    assert "the port takes plain text" in plain.stderr
    # What stands in a file counts for more.
    (tmp_path / "client.cfg").write_text("zookeeper.client.secure=false\n")
    words = ("-client-configuration", str(tmp_path / "client.cfg"), "ls", "/")
    assert "[zookeeper]" in run(our_shell(), server.address, *words).stdout


@pytest.mark.usefixtures("by_tls")
@pytest.mark.parametrize("whose", [zk.JAVA, zk.OURS])
def test_a_server_without_a_quorum_says_so_by_tls(lab, whose, authority):
    port = zk.free_port()
    lines = {"secureClientPort": port, "secureClientPortAddress": "127.0.0.1"}
    server = lab.ensemble([whose] * 3, lines | client_tls.settings(authority))[1]
    server.start(wait=False)
    zk.wait_for("an answer", lambda: server.word("srvr"))
    said = run(our_shell(), f"localhost:{port}", "-timeout", "6000", "ls", "/")
    assert "has no quorum" in said.stderr, said


@pytest.mark.parametrize("whose", [zk.JAVA, zk.OURS])
def test_the_shell_logs_in_by_sasl(lab, whose, monkeypatch, tmp_path):
    server, jaas = sasl.serve(lab, whose), tmp_path / "client.conf"
    monkeypatch.setenv("CLIENT_JVMFLAGS", f"-Djava.security.auth.login.config={jaas}")

    def who_am_i(password):
        module = "org.apache.zookeeper.server.auth.DigestLoginModule required"
        jaas.write_text(f'Client {{ {module} username="bob" password="{password}"; }};')
        return run(our_shell(), server.address, "whoami")

    assert "sasl: bob" in who_am_i("bobsecret").stdout
    refused = who_am_i("guess")
    assert "user bob is refused; check the password in section Client of" in refused.stderr
    assert refused.returncode == 1 and "guess" not in refused.stderr


def ask(*words):
    command = [zk.binary(), *map(str, words)]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)


@pytest.mark.parametrize("whose", [zk.JAVA, zk.OURS])
def test_words_are_asked_by_tls(lab, whose, authority, by_tls):
    port = client_tls.serve(lab, whose, authority).secure_port
    zk.wait_for("the port", lambda: not zk.is_free(port))
    assert "Mode: standalone" in ask("4lw", "localhost", port, "srvr", "true").stdout
    assert ask("4lw", "localhost", port, "srvr").returncode == 1


def test_the_status_of_a_server_without_plain_text(lab, authority):
    server = client_tls.serve(lab, zk.OURS, authority)
    # The file that the script reads; the server has its other port only for this test's helpers.
    server.config |= {"clientPort": None, "clientPortAddress": None}
    said = ask("status", server.config_file())
    assert said.stdout.endswith("Client SSL: true.\nMode: standalone\n"), said
