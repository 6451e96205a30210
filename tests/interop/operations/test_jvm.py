"""JVM options, JAAS syntax and auth_to_local rules are parsed as a real JVM parses them."""

import os
import pty
import select
import subprocess
import termios

import pytest

import wire
from harness import javatools, zk
from harness.sasl import MODULE, PROVIDER, USERS, Login, serve
from wire import create

NAME = "zookeeper.superUser"
D = f"-D{NAME}"

# Environment variables; FILE and INNER are the contents of the files `file` and `inner`.
OPTIONS = [
    {"JAVA_TOOL_OPTIONS": f"{D}=tool", "JDK_JAVA_OPTIONS": f"{D}=launcher"},
    {"JDK_JAVA_OPTIONS": f"{D}=launcher", "SERVER_JVMFLAGS": f"{D}=script"},
    {"JVMFLAGS": f"{D}=script", "_JAVA_OPTIONS": f"{D}=last"},
    {"JAVA_TOOL_OPTIONS": f"""-Da=1\t{D}="a 'b"c' "d\\'  """},
    {"JDK_JAVA_OPTIONS": f"'{D}=a b'\n-Da=\\"},
    {"JVMFLAGS": f'{D}="a"'},
    {"_JAVA_OPTIONS": f"{D}='open"},
    {"JDK_JAVA_OPTIONS": f'{D}="open'},
    {"JDK_JAVA_OPTIONS": "@file", "FILE": f'# {D}=no\n{D}="a\\t#\\\n    b"\\c # {D}=no\n'},
    {"JVMFLAGS": f"{D}=first @file", "FILE": f"{D}='to the end of the line\n-Da=b"},
    {"JVMFLAGS": f"@file {D}=later", "FILE": f"{D}=first"},
    {"JVMFLAGS": "@file", "FILE": f"{D}=first\n{D}=dropped#comment\n"},
    {"JVMFLAGS": "@file", "FILE": "-XX:VMOptionsFile=inner", "INNER": f"{D}='a b'"},
    {"JAVA_TOOL_OPTIONS": "-XX:VMOptionsFile=file", "FILE": f'-Da=b\n{D}="a\\n"\n'},
    {"JVMFLAGS": "-XX:Flags=file -XX:+IgnoreUnrecognizedVMOptions", "FILE": f"{D}=no\n"},
    {"JVMFLAGS": "@missing"},
    {"JVMFLAGS": "-XX:VMOptionsFile=missing"},
    {"JVMFLAGS": "@file", "FILE": "@inner", "INNER": f"{D}=nested"},
    {"JVMFLAGS": "-XX:VMOptionsFile=file", "FILE": "-XX:VMOptionsFile=inner", "INNER": f"{D}=a"},
    {"JAVA_TOOL_OPTIONS": "@file", "FILE": f"{D}=a"},
    {"JVMFLAGS": f'"{D}=a -Xmx128m"'},
    {"JVMFLAGS": f"-Xmx128m{D}=a"},
    {"JVMFLAGS": f"--add-opens java.base/java.lang=ALL-UNNAMED -server {D}=a"},
]

BOB = f"{MODULE} required user_bob"
JAAS = [
    f'Server {{ {BOB}="to the end of the line\n; }};',
    f'Server {{ {BOB}="a\\\nb\\101"; }};',
    f"'Server' {{ {BOB}=a; }}; Client {{ }}; /* no end",
    f"\x01Server\x00{{ {BOB}=§a×1.-*$; }};",
    f"// comment\rServer {{ {BOB}=a; }};",
    f"/*/ still a comment */ Server {{ {BOB}=a; }};",
    f"/\nswallowed\nServer {{ {BOB}=a; }};",
    f'Server {{ {BOB}="${{user.name}}${{/}}${{user.home}}${{file.separator}}${{os.name}}"; }};',
    f'Server {{ {BOB}="${{java.io.tmpdir}}${{path.separator}}${{os.arch}}"; }};',
    f'Server {{ {BOB}="${{{{self}}}}${{/}}${{open"; }};',
    "Server { };",
    f"\ufeffServer {{ {BOB}=a; }};",
    f'Server {{ {BOB}="${{undefined}}"; }};',
    f'Server {{ {BOB}="${{empty}}"; }};',
    f"Server {{ {BOB}='a'; }};",
    f"Server {{ {BOB}=1a; }};",
    f"Server {{ {BOB}=-a; }};",
    f'Server {{ {BOB}="a; }};',
    f"Server {{ }}; Server {{ {BOB}=a; }};",
]

PRINCIPALS = ["bob@B.TEST", "bob@BxTEST", "hive-1/h.example@B.TEST", "Ann_2@C", "a@b@C", "plain"]
RULES = [
    "DEFAULT",
    r"RULE:[1:$1@$0](.*@\QB.TEST\E$)s/@\QB.TEST\E$//RULE:[2:$1@$0](.*@\QB.TEST)s/@.*//",
    r"RULE:[2:$1%$2]s/^(\w+)-(?<n>\d{1,2})%(.*?)\..*/$3${n}$10\$/",
    r"RULE:[1:$1]s/(?i)a|o/<$0>/g",
    r"RULE:[1:$1]s/b*/-/g",
    r"RULE:[1:$1](\p{Upper}[\p{Lower}_]+[^\p{Alpha}])s/\x41|\u006e/./g",
    r"RULE:[1:$1]([]a-b\Q^o\E-]+)s/b|bo/\\/",
    r"RULE:[1:$1](\<?[\w-.]+\Z)s/\bb//",
    r"RULE:[1:$1@$0]",
    r"RULE:[1:$1]s/b/$1/",
]


def oracle(*args, flags=(), **options):
    """Java's results; None where it fails."""
    command = javatools.command("JvmOracle", *args, classpath=javatools.compiled())
    command[1:1] = flags
    done = subprocess.run(command, capture_output=True, text=True, check=False, **options)
    lines = [line for line in done.stdout.splitlines() if line[:1] in ("=", "!")]
    return [None if line == "!" else bytes.fromhex(line[1:]).decode() for line in lines]


def ironkeeper(*args, **options):
    command = [zk.binary(), *args]
    return subprocess.run(command, capture_output=True, text=True, check=False, **options)


@pytest.mark.parametrize("case", OPTIONS)
def test_options(tmp_path, case):
    (tmp_path / "zoo.cfg").write_text(f"dataDir={tmp_path}\nadmin.enableServer=false\n")
    for name in ("FILE", "INNER"):
        (tmp_path / name.lower()).write_text(case.get(name, ""))
    options = {"env": os.environ | case, "cwd": tmp_path, "timeout": 60}
    flags = f"{case.get('SERVER_JVMFLAGS', '')} {case.get('JVMFLAGS', '')}".split()
    if java := oracle("property", NAME, flags=flags, **options):
        assert ironkeeper("setting", "zoo.cfg", "superUser", **options).stdout == java[0] + "\n"
        return
    for command, code in (("check", 1), ("server", 2)):
        done = ironkeeper(command, "zoo.cfg", **options)
        assert done.returncode == code and "Invalid JVM options" in done.stdout + done.stderr


@pytest.mark.parametrize("variable", ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS"])
def test_sasl_is_required_by_a_variable(lab, kind, monkeypatch, variable):
    """The shell reads its JAAS configuration from the same variable."""
    jaas = lab.directory / "jaas.conf"
    jaas.write_text(f'{USERS} Client {{ {MODULE} required username=bob password="bobsecret"; }};')
    required = "-Dzookeeper.sessionRequireClientSASLAuth=true"
    monkeypatch.setenv(variable, f"-Djava.security.auth.login.config={jaas} {required}")
    server = lab.server(kind, flags=[PROVIDER]).start()
    assert Login(server).call(wire.CREATE, create("/a")) == -124
    assert "Created /a" in ironkeeper("cli", "-server", server.address, "create", "/a").stderr


def identity(server, user, password):
    """The SASL identity that a login gets; None if it fails."""
    client = Login(server)
    if "rspauth" not in client.log_in(user, password):
        return None
    client.send(wire.WHO_AM_I)
    _, found, rest = client.read().partition(wire.string("sasl"))
    return rest[4 : 4 + int.from_bytes(rest[:4])].decode() if found else None


def test_jaas_syntax(lab, kind):
    files = [lab.directory / f"{number}.conf" for number in range(len(JAAS))]
    for file, text in zip(files, JAAS):
        file.write_bytes(text.encode())
    passwords = oracle("jaas", *files, flags=["-Dempty="])
    assert None in passwords and "" in passwords and "a" in passwords
    for file, text, password in zip(files, JAAS, passwords, strict=True):
        flags = [PROVIDER, "-Dempty=", f"-Djava.security.auth.login.config={file}"]
        server = lab.server(kind, flags=flags)
        if password is None:
            assert server.start(wait=False).process.wait(30) != 0, text
            continue
        server.start()
        if password:
            assert identity(server, "bob", password) == "bob", text
        else:
            assert Login(server).token(b"") == "", text
        server.kill()


def test_name_rules(lab, kind):
    realm = ["-Djava.security.krb5.realm=C", "-Djava.security.krb5.kdc=127.0.0.1"]
    short = [f"-Dzookeeper.kerberos.remove{part}FromPrincipal=true" for part in ("Host", "Realm")]
    users = " ".join(f'"user_{principal}"=secret' for principal in PRINCIPALS)
    pairs = [(rules, principal) for rules in RULES for principal in PRINCIPALS]
    java = oracle("names", *(arg for pair in pairs for arg in pair), flags=realm)
    found = []
    for rules in RULES:
        flags = [*realm, *short, f"-Dzookeeper.security.auth_to_local={rules}"]
        server = serve(lab, kind, *flags, users=f"Server {{ {MODULE} required {users}; }};")
        found += [identity(server, principal, "secret") for principal in PRINCIPALS]
        server.kill()
    assert dict(zip(pairs, found)) == dict(zip(pairs, java, strict=True))


@pytest.mark.parametrize(
    "line", ["secureClientPort=0", "quorum.auth.enableSasl=true", "metricsProvider.httpPort="]
)
def test_unused_settings_do_not_stop_the_start(lab, line):
    lab.server(zk.OURS, dict([line.split("=")])).start()


def test_check_names_settings_without_effect(lab):
    server = lab.server(zk.OURS, {"tcpKeepAlive": "true"})
    done = ironkeeper("check", server.config_file())
    assert done.returncode == 0 and "Setting has no effect: tcpKeepAlive" in done.stdout


def test_digest_rejects_an_empty_password():
    for args, stdin in ((["super"], ""), (["super"], "\n"), (["a:b", "super:"], "")):
        done = ironkeeper("digest", *args, input=stdin)
        assert (done.returncode, done.stdout) == (2, "") and "Empty password" in done.stderr
    piped = ironkeeper("digest", "super", input="test\r\n")
    assert piped.stdout == "super:D/InIHSb7yEEbrWz8b9l71RjZJU=\n"


@pytest.mark.parametrize(("keys", "code"), [(b"test\n", 0), (b"test\x03", 2)])
def test_digest_prompts_without_echo(keys, code):
    master, terminal = pty.openpty()
    before = termios.tcgetattr(terminal)
    command = [zk.binary(), "digest", "super"]
    process = subprocess.Popen(
        zk.with_death_signal(command), stdin=terminal, stdout=terminal, stderr=terminal
    )
    shown = b""

    def shows(text):
        nonlocal shown
        if select.select([master], [], [], 0)[0]:
            shown += os.read(master, 4096)
        return text in shown

    zk.wait_for("the prompt", lambda: shows(b"Password for super: "))
    os.write(master, keys)
    zk.wait_for("the result", lambda: shows(b"Interrupted" if code else b"super:D/InIHSb7"))
    assert process.wait(30) == code and b"test" not in shown
    assert termios.tcgetattr(terminal) == before
    os.close(master)
    os.close(terminal)
