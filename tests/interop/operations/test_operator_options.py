"""The options that operator commands share, tested through `ironkeeper session`."""

import contextlib
import json
import os
import pty
import select
import shutil
import socket
import socketserver
import subprocess
import threading

import pytest

from harness import zk
from harness.admin_server import digest
from harness.certificates import CertificateAuthority
from harness.operator_commands import (
    FAILED,
    INVALID,
    NOT_AUTHORIZED,
    REFUSED,
    UNREACHABLE,
    Cluster,
    run,
)
from harness.prerequisites import unavailable

# Needs authorization, and changes nothing.
PROBE = ("session", "close", "0x1", "--dry-run")
DEBUG = "-Dzookeeper.root.logger=DEBUG,CONSOLE"
PASSPHRASE = "sésame: open up"
CONFIG = {"DigestAuthenticationProvider.superDigest": digest(f"super:{PASSPHRASE}")}
ENFORCED = {"enforce.auth.enabled": "true", "enforce.auth.schemes": "digest"}


@pytest.fixture(scope="module", autouse=True)
def ours(kind):
    if kind != zk.OURS:
        pytest.skip("Java has no such commands")


@pytest.fixture(scope="module")
def plain():
    with zk.Lab() as lab:
        cluster = Cluster(lab, [zk.OURS], config=CONFIG).start()
        cluster.password_file.write_text(PASSPHRASE)
        yield cluster


@pytest.fixture(scope="module")
def tls():
    """As on separate hosts, the members have the same ports."""
    with zk.Lab() as lab:
        cluster = Cluster(lab, tls=True, apart=True)
        for server in cluster.servers:
            server.port = server.config["secureClientPort"] = cluster[1].port
            server.config["admin.serverPort"] = cluster[1].config["admin.serverPort"]
        cluster.start()
        for server in cluster.servers:
            zk.wait_for("the AdminServer", lambda it=server: is_logged(it, "Listening for Admin"))
        yield cluster


def is_logged(server, text):
    return text in server.log.read_text()


@pytest.fixture
def recorder():
    """A plaintext HTTP server that records what it receives, and sends its `response`."""

    class Handler(socketserver.BaseRequestHandler):
        def handle(self):
            self.server.received += self.request.recv(65536)
            self.request.sendall(self.server.response)

    with socketserver.TCPServer(("127.0.0.1", 0), Handler) as server:
        server.received, server.response = b"", b"HTTP/1.0 400 Bad Request\r\n\r\n"
        server.address = "{}:{}".format(*server.server_address)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()


def replaced(options, name, value):
    """The options with another value for one of them; None removes it."""
    at = options.index(name)
    return options[:at] + ([] if value is None else [name, value]) + options[at + 2 :]


@pytest.mark.parametrize("form", ["{}\n", "{}\r\n", "\ufeff{}\r\n"])
def test_a_password_file_as_editors_save_it(plain, tmp_path, form):
    (tmp_path / "password").write_bytes(form.format(PASSPHRASE).encode())
    run(*PROBE, *replaced(plain.options(), "--password-file", tmp_path / "password"))


def test_a_trailing_space_makes_another_password(plain, tmp_path):
    (tmp_path / "password").write_text(f"{PASSPHRASE} \n")
    options = replaced(plain.options(), "--password-file", tmp_path / "password")
    run(*PROBE, *options, code=NOT_AUTHORIZED)


def test_the_prompt_does_not_echo(plain):
    terminal, device = pty.openpty()
    command = [zk.binary(), *PROBE, *replaced(plain.options(), "--password-file", None)]
    shown = bytearray()

    def shows(text):
        while select.select([terminal], [], [], 0)[0]:
            shown.extend(os.read(terminal, 4096))
        return text in shown

    with subprocess.Popen(command, stdin=device, stdout=device, stderr=device) as process:
        try:
            zk.wait_for("the prompt", lambda: shows(b"Password for super: "))
            os.write(terminal, f"{PASSPHRASE}\n".encode())
            zk.wait_for("the result", lambda: shows(b"nothing to do"))
        finally:
            process.kill()
            os.close(terminal)
            os.close(device)
    assert b"open up" not in shown


@pytest.mark.parametrize(
    ("name", "value", "message"),
    [
        ("--user", "super:secret", "--user takes only a name"),
        ("--user", None, "--password-file requires --user"),
        ("--password-file", None, "--user requires --password-file"),
        ("--password-file", "/nonexistent", "cannot use password file /nonexistent"),
        ("--password-file", "/dev/null", "it is empty"),
        ("--password-file", "/dev/zero", "too long"),
        ("--server", "127.0.0.1:1/a,127.0.0.1:2/a", "at most one chroot"),
        ("--admin", "ftp://127.0.0.1", "expected http://"),
        ("--admin", "http://super:secret@127.0.0.1:1", "takes no credentials"),
        ("--timeout", "30000", "expected seconds"),
        ("--timeout", "nan", "expected seconds"),
        ("--truststore", "/nonexistent", "cannot use TLS"),
        ("--config", "/nonexistent/zoo.cfg", "cannot read the file"),
        ("--client-configuration", "/nonexistent", "cannot read /nonexistent"),
        ("--password", "secret", "unknown option '--password'"),
    ],
)
def test_invalid_options(plain, name, value, message):
    options = plain.options()
    options = replaced(options, name, value) if name in options else [*options, name, value]
    text = run(*PROBE, *options, code=INVALID)
    assert message in text.stderr and "secret" not in text.stderr and not text.stdout
    report = json.loads(run(*PROBE, *options, "--json", code=INVALID).stdout)
    assert message in report["error"] and report["exit_code"] == INVALID


def test_variables_supply_options(plain):
    env = {"IRONKEEPER_ADMIN": plain.admin_url(plain[1]), "IRONKEEPER_USER": "super"}
    run(*PROBE, env=env | {"IRONKEEPER_PASSWORD": PASSPHRASE, "IRONKEEPER_SERVER": ""})
    env["IRONKEEPER_PASSWORD"] = "mistyped"
    run(*PROBE, env=env, code=NOT_AUTHORIZED)
    env["IRONKEEPER_PASSWORD_FILE"] = str(plain.password_file)
    run(*PROBE, env=env)
    run(*PROBE, "--user", "other", env=env, code=NOT_AUTHORIZED)
    env["IRONKEEPER_SERVER"] = "not an address"
    assert "for IRONKEEPER_SERVER" in run(*PROBE, env=env, code=INVALID).stderr
    run(*PROBE, "--config", plain[1].config_file(), env=env)


def test_a_wrong_password_is_named(plain):
    options = [*plain.options(superuser=False), "--user", "super"]
    error = run(*PROBE, *options, env={"IRONKEEPER_PASSWORD": "x"}, code=NOT_AUTHORIZED).stderr
    assert "Wrong password for user super" in error
    assert "--password-file" not in error and "requireProvenIdentity" not in error
    assert "SASL" not in error


def test_the_admin_port_is_not_a_client_port(plain):
    address = plain.admin_url(plain[1]).removeprefix("http://")
    error = run("member", "list", "--server", address, code=UNREACHABLE).stderr
    assert "Port serves HTTP" in error and "--admin" in error


def test_a_certificate_and_its_key_in_two_files(tls):
    files = tls.authority.issue("split", "/CN=split")
    certificate, key = sorted(files, key=lambda it: "PRIVATE KEY" in it.read_text())
    options = replaced(tls.options(), "--keystore", certificate)
    run(*PROBE, *options, "--key", key)
    for more, message in [
        ([], f"--keystore={certificate}: the keystore contains no private key"),
        (["--key", certificate], f"--key={certificate}: the keystore contains no private key"),
        (["--key", "/nonexistent"], "cannot read --key /nonexistent"),
    ]:
        assert message in run(*PROBE, *options, *more, code=INVALID).stderr
    error = run(*PROBE, *replaced(tls.options(), "--truststore", None), code=INVALID).stderr
    assert "--truststore is not set" in error


def test_status_and_check_default_to_the_installed_configuration(plain, tmp_path):
    for command in ("status", "check"):
        run(command, env={"ZOOCFGDIR": str(plain[1].directory)})
        missing = run(command, env={"ZOOCFGDIR": str(tmp_path)}, code=FAILED)
        text = missing.stdout + missing.stderr
        assert f"{tmp_path}/zoo.cfg" in text and "cannot read" in text and "port" not in text


def test_a_family_lists_its_commands():
    listings = [run("session", code=INVALID).stderr, run("session", "end", code=INVALID).stderr]
    assert "unknown command 'end'" in listings[1]
    for text in [*listings, run("help", "session").stdout, run("session", "--help").stdout]:
        assert "  session list " in text and "  session close ID" in text and "digest" not in text


def test_an_admin_url_alone_suffices(plain, tls):
    for cluster in (plain, tls):
        run(*PROBE, *replaced(cluster.options(), "--server", None))


def test_an_unreachable_admin_server_is_explained(plain):
    options = replaced(plain.options(), "--admin", f"127.0.0.1:{zk.free_port()}")
    error = run(*PROBE, *options, code=UNREACHABLE).stderr
    assert all(it in error for it in ("admin.enableServer", "admin.serverAddress", "--admin"))
    options = replaced(plain.options(), "--admin", plain.admin_url(plain[1]) + "/other")
    assert "admin.commandURL" in run(*PROBE, *options, code=FAILED).stderr


def test_a_server_configuration_supplies_addresses_and_tls(tls):
    """The server's own certificate is authorized while no znode has a restrictive ACL."""
    assert not run("session", "list", "--config", tls[1].directory).stderr
    run(*PROBE, "--config", tls[2].config_file())
    run(*PROBE, env={"ZOOCFGDIR": str(tls[1].directory)})


def test_one_admin_url_implies_the_others(tls):
    assert not run(
        "session", "list", *replaced(tls.options(), "--admin", tls.admin_url(tls[1]))
    ).stderr


def test_an_installed_program_needs_no_options(lab):
    """The settings are in a file that java.env names, and in an option file."""
    cluster = Cluster(lab, [zk.OURS], tls=True, config={"admin.commandURL": "/zk"}).start()
    home = lab.directory / "an installation"
    run("install", home)
    lines = cluster[1].config_file().read_text().splitlines(keepends=True)
    (home / "live.cfg").write_text("".join(it for it in lines if not it.startswith("admin.")))
    flags = (f"-Dzookeeper.{line}" for line in lines if line.startswith("admin."))
    (lab.directory / "jvm.options").write_text("".join(flags))
    (home / "conf/java.env").write_text(
        f'echo noise\nZOOCFG="{home}/live.cfg"\nSERVER_JVMFLAGS="-Xmx1g @{lab.directory}/jvm.options"'
    )
    (lab.directory / "link").symlink_to(home / "bin/ironkeeper")
    output = subprocess.check_output([lab.directory / "link", "session", "list", "--json"])
    assert json.loads(output) == {"sessions": [], "failures": []}


def test_root_does_not_run_the_java_env_of_another_user(plain, lab):
    if os.getuid() != 0:
        unavailable("needs root")
    lab.directory.chmod(0o755)
    shutil.copy(plain[1].config_file(), lab.directory)
    (lab.directory / "java.env").write_text('echo "sourced by $UID"')
    os.chown(lab.directory / "java.env", 65534, 65534)
    assert "sourced by 65534" in run("session", "list", "--config", lab.directory).stderr


def test_the_configuration_file_cannot_redirect_a_local_audit_record(lab, tmp_path):
    """The server's user may own that file, and root may run the command."""
    source = Cluster(lab, [zk.OURS]).start()[1]
    source.stop()
    target = Cluster(lab, [zk.OURS], config={"log.dir": tmp_path})[1]
    environment = {"ZOO_LOG_DIR": str(lab.directory)}
    run(
        "restore",
        source.version_2 / "snapshot.0",
        "--config",
        target.config_file(),
        env=environment,
    )
    assert "operation=restore" in (lab.directory / "zookeeper_audit.log").read_text()
    assert not list(tmp_path.iterdir())


def test_tls_is_verified(tls, tmp_path):
    options = tls.options()
    other = CertificateAuthority(tmp_path)
    for name, value, message in [
        ("--truststore", other.pem, "TLS connection failed"),
        ("--keystore", None, "TLS connection failed"),
    ]:
        assert message in run(*PROBE, *replaced(options, name, value), code=UNREACHABLE).stderr
    plaintext = replaced(replaced(options, "--keystore", None), "--truststore", None)
    assert "Pass --truststore" in run(*PROBE, *plaintext, code=UNREACHABLE).stderr


def test_tls_never_falls_back_to_plaintext(plain, tls, recorder):
    options = tls.options()
    error = run(*PROBE, *replaced(options, "--server", plain[1].address), code=UNREACHABLE).stderr
    assert "Port does not use TLS" in error
    run(*PROBE, *replaced(tls.options(), "--admin", recorder.address), code=UNREACHABLE)
    assert recorder.received.startswith(b"\x16") and b"HTTP" not in recorder.received


def test_credentials_go_only_to_the_member_itself(tls, recorder):
    recorder.response = b'HTTP/1.0 200 OK\r\n\r\n{"server_id": 9}'
    run(*PROBE, *replaced(tls.options(), "--admin", f"http://{recorder.address}"), code=UNREACHABLE)
    assert b"/commands/identity" in recorder.received and b"Authorization" not in recorder.received


def test_a_redirect_is_not_followed(plain, recorder):
    location = f"{plain.admin_url(plain[1])}/commands/identity"
    recorder.response = f"HTTP/1.0 302 Found\r\nLocation: {location}\r\n\r\n".encode()
    error = run(*PROBE, *replaced(plain.options(), "--admin", recorder.address), code=FAILED)
    assert "HTTP status 302" in error.stderr


@pytest.mark.parametrize("secure", ["client port", "AdminServer"])
def test_a_password_goes_to_a_discovered_host_only_if_both_ports_are_alike(lab, secure):
    port = zk.free_port()
    cluster = Cluster(lab, [zk.OURS] * 2, tls=True, apart=True)
    options = cluster.options()
    for server in cluster.servers:
        server.config["admin.serverPort"] = port
        if secure == "client port":
            server.config |= {"admin.forceHttps": None, "admin.needClientAuth": None}
        else:
            server.config |= {"secureClientPort": None, "secureClientPortAddress": None}
            server.config["clientPort"] = server.port
            del server.word
    cluster.start()
    zk.wait_for("the AdminServer", lambda: is_logged(cluster[2], "Listening for Admin"))
    if secure == "AdminServer":
        stores = cluster.directory / "client.cfg"
        stores.write_text(
            f"zookeeper.ssl.keyStore.location={cluster.keystore('client')}\n"
            f"zookeeper.ssl.trustStore.location={cluster.authority.pem}\n"
        )
        options = replaced(replaced(options, "--keystore", None), "--truststore", None)
        options += ["--client-configuration", stores]
    scheme = "http" if secure == "client port" else "https"
    urls = [f"{scheme}://{server.host}:{port}" for server in cluster.servers]
    refused = run(*PROBE, *replaced(options, "--admin", urls[0]), code=REFUSED)
    assert f"Password not sent to {urls[1]}" in refused.stderr
    run(*PROBE, *replaced(options, "--admin", ",".join(urls)))


@contextlib.contextmanager
def wiretap(server, port):
    """Yields a port that leads to `port`, and the bytes that clients have sent to it."""
    sent = bytearray()

    class Handler(socketserver.BaseRequestHandler):
        def handle(self):
            with socket.create_connection((server.host, port)) as target:
                while True:
                    source = select.select([self.request, target], [], [])[0][0]
                    if not (data := source.recv(65536)):
                        return
                    sent.extend(data if source is self.request else b"")
                    (target if source is self.request else self.request).sendall(data)

    with socketserver.ThreadingTCPServer((server.host, 0), Handler) as proxy:
        threading.Thread(target=proxy.serve_forever, args=[0.02], daemon=True).start()
        try:
            yield proxy.server_address[1], sent
        finally:
            proxy.shutdown()


def test_a_plaintext_client_port_gets_no_password_for_a_read_or_a_test_write(lab):
    cluster = Cluster(lab, [zk.OURS], tls=True, config=CONFIG | ENFORCED)
    server, port = cluster[1], zk.free_port()
    server.config |= {"clientPort": port, "clientPortAddress": server.host}
    cluster.start().password_file.write_text(PASSPHRASE)
    with wiretap(server, port) as (tap, sent):
        options = ["--config", server.config_file(), "--server", f"{server.host}:{tap}"]
        options += ["--admin", cluster.admin_url(server)]
        options += ["--user", "super", "--password-file", cluster.password_file]
        run(*PROBE, *options)
        assert json.loads(run("member", "list", "--json", *options).stdout)["writes_commit"]
        assert PASSPHRASE.encode() not in sent
        run("ls", "/", *options)
        assert PASSPHRASE.encode() in sent
    server.stop()
    assert not is_logged(server, "ERROR")


def test_a_plaintext_client_port_without_the_digest_scheme_gets_no_password(lab):
    config = CONFIG | {"DigestAuthenticationProvider.enabled": "false"}
    cluster = Cluster(lab, [zk.OURS], tls=True, config=config)
    server, port = cluster[1], zk.free_port()
    server.config |= {"clientPort": port, "clientPortAddress": server.host}
    cluster.start().password_file.write_text(PASSPHRASE)
    with wiretap(server, port) as (tap, sent):
        options = ["--config", server.config_file(), "--server", f"{server.host}:{tap}"]
        options += ["--admin", cluster.admin_url(server)]
        options += ["--user", "super", "--password-file", cluster.password_file]
        assert json.loads(run("member", "list", "--json", *options).stdout)["writes_commit"]
    assert PASSPHRASE.encode() not in sent


def test_member_list_sends_the_password_only_to_the_member_that_it_names(lab):
    cluster = Cluster(lab, [zk.OURS] * 2, config=CONFIG | ENFORCED)
    cluster.password_file.write_text(PASSPHRASE)
    with wiretap(cluster[2], cluster[2].port) as (tap, sent):
        cluster[1].config["server.2"] = f"{cluster[1].config['server.2'].split(';')[0]};{tap}"
        assert cluster.start().json("member", "list", via=cluster[1])["writes_commit"] is True
    assert b"digest" in sent
    assert PASSPHRASE.encode() not in sent


def test_a_guessed_admin_server_of_another_ensemble_is_not_used(plain, lab):
    other = Cluster(lab, [zk.OURS], config=CONFIG).start()
    # With --server, the configuration supplies only the port on which AdminServers are expected.
    options = [*replaced(plain.options(), "--admin", None), "--config"]
    for command in (PROBE, ("du", "/")):
        run(*command, *options, plain[1].config_file())
        refused = run(*command, *options, other[1].config_file(), code=REFUSED)
        assert "may belong to another ensemble" in refused.stderr


def test_an_unprotected_server_needs_no_credentials_unless_it_enforces_them(lab):
    config = {"DigestAuthenticationProvider.superDigest": None}
    Cluster(lab, [zk.OURS], config=config).start().run(*PROBE, superuser=False)
    enforcing = Cluster(lab, [zk.OURS], config=ENFORCED).start()
    enforcing.run("session", "list", superuser=False, code=NOT_AUTHORIZED)
    enforcing.run("session", "list")


def test_a_standalone_server_with_the_data_of_an_ensemble_is_its_only_member(lab):
    ensemble = Cluster(lab, [zk.OURS] * 2).start()
    assert ensemble.http(ensemble[2], "snapshot?streaming=false")[0] == 200
    standalone = Cluster(lab, [zk.OURS])
    standalone[1].version_2.mkdir()
    for snapshot in ensemble[2].version_2.glob("snapshot.*"):
        shutil.copy(snapshot, standalone[1].version_2)
    client = standalone.start().client()
    assert b"server.2=" in client.get("/zookeeper/config")[0]
    assert [it["server"] for it in standalone.json("session", "list")["sessions"]] == [0]
    client.stop()


def test_a_server_that_requires_sasl(lab):
    """HTTP has no SASL, so the AdminServer takes the superuser's password."""
    module = "org.apache.zookeeper.server.auth.DigestLoginModule required"

    def jaas(name, section, options):
        (lab.directory / name).write_text(f"{section} {{ {module} {options}; }};")
        return f"-Djava.security.auth.login.config={lab.directory / name}"

    flags = [jaas("server.conf", "Server", 'user_bob="secret"')]
    config = {"sessionRequireClientSASLAuth": "true"}
    options = Cluster(lab, [zk.OURS], config=config, flags=flags).start().options()
    run(*PROBE, *options, code=NOT_AUTHORIZED)
    for password, code in [("secret", 0), ("wrong", NOT_AUTHORIZED)]:
        client = jaas("client.conf", "Client", f'username="bob" password="{password}"')
        run(
            *PROBE,
            *options,
            "--timeout",
            1 if code else 10,
            code=code,
            env={"CLIENT_JVMFLAGS": client},
        )
