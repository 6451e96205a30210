"""The Debian package, the man page and the shell completions."""

import json
import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from kazoo.client import KazooClient, KazooState

from harness import manual, releases, zk
from harness.machines import SET_UP, run_on

INSTALL = "dpkg --force-unsafe-io --install ironkeeper_*.deb\n"
REMEDY = "systemctl start zookeeper && dpkg --configure --pending"
MISTYPED = "enforce.auth.enabled=ture"
PURGE = "dpkg --purge ironkeeper\n"
WAIT = "until zkServer.sh status; do sleep 0.1; done\n"
WAIT_FOR_QUORUM = "until zkServer.sh status | grep -E 'leader|follower'; do sleep 0.1; done\n"
CONFIG = "/etc/zookeeper/conf/zoo.cfg"
# Presses Tab in an interactive bash, which loads the completion on demand, and runs the result.
PRESS_TAB = r"""
echo '. /usr/share/bash-completion/bash_completion; ironkeeper() { echo "ran: $*"; }' > rc
touch example.cfg
printf 'ironkeeper config-r\t\nironkeeper bench --sess\t\nironkeeper check exam\t\n' |
  bash --rcfile rc -i 2> /dev/null
"""
# Prints the candidates for the last argument, with stubs for the shell's completion system.
COMPLETE = {
    "bash": """SCRIPT
compopt() { :; }; COMP_WORDS=("$0" "$@") COMP_CWORD=$#; _ironkeeper; echo ${COMPREPLY[*]}""",
    "zsh": """compdef() { :; }; compset() { false; }
compadd() { shift; print -- ${(M)@:#$words[CURRENT]*}; }
SCRIPT
words=("$0" "$@"); CURRENT=$#words; _ironkeeper""",
}

pytestmark = pytest.mark.usefixtures("only_ours")


def program(*arguments):
    return subprocess.check_output([zk.binary(), *arguments], text=True)


@pytest.fixture(scope="module")
def commands():
    """The options of each command, according to --help."""
    overview = program("help", "--all")
    rows = re.findall(r"^  (\w[\w-]*(?: [a-z][a-z-]*(?= ))?) ", overview, re.MULTILINE)
    options = r"^ {4,8}(?:-\w, )?(--[\w-]+)"
    found = {}
    for name in rows:
        text = program(*name.split(), "--help")
        table = text.partition("\nOptions:\n")[2].partition("\n\n")[0] + "\n"
        table += program("help", "options") if "commands\nshare, run" in text else ""
        found[name] = set(re.findall(options, table, re.MULTILINE))
    assert "--dir" in found["bench"]
    return found


def test_the_man_page_is_valid_and_complete(commands):
    shown = subprocess.run(
        ["man", "--warnings=w", "--local-file", "-"],
        input=program("man"),
        env=os.environ | {"LC_ALL": "C.UTF-8", "MANWIDTH": "80"},
        capture_output=True,
        text=True,
        check=True,
    )
    assert shown.stderr == ""
    shared = shown.stdout.split("\nOPERATOR OPTIONS\n")[1].split("\nSCRIPTS\n")[0]
    for name, options in commands.items():
        section = re.search(rf"^   {name}\n((?: {{7}}.*\n|\n)+)", shown.stdout, re.MULTILINE)[1]
        section += shared if "OPERATOR OPTIONS" in section else "--help"
        assert [option for option in options if option not in section] == [], name
    for script in (zk.REPO / "bin").iterdir():
        assert f"\n       {script.name}" in shown.stdout


@pytest.mark.parametrize("shell", ["bash", pytest.param("zsh", marks=pytest.mark.long)])
def test_every_command_and_option_is_completed(commands, shell):
    script = COMPLETE[shell].replace("SCRIPT", program("completion", shell))

    def complete(*words):
        command = [shell, "-c", script, "ironkeeper", *words]
        return subprocess.check_output(command, text=True).split()

    for name, options in commands.items():
        *first, last = name.split()
        assert last in complete(*first, "")
        assert complete(*first, last, "--") == sorted(options)
    assert subprocess.run([zk.binary(), "completion", "fish"], check=False).returncode == 2


def test_the_checksums_cover_each_file_and_the_sbom_each_licensed_crate(release):
    tarball, _, sbom, sums = map(Path, release)
    checked = subprocess.check_output(["sha256sum", "-c", sums], cwd=sums.parent, text=True)
    assert checked.splitlines() == [f"{Path(file).name}: OK" for file in release[:3]]
    extract = ["tar", "-xOf", tarball, "--wildcards", "*/THIRD-PARTY-LICENSES"]
    licensed = re.findall(r"\n==== (\S+) (\S+) ", subprocess.check_output(extract, text=True))
    components = json.loads(sbom.read_text())["components"]
    linked = [each for each in components if each["scope"] == "required"]
    assert [(each["name"], each["version"]) for each in linked] == licensed
    assert {len(each["hashes"][0]["content"]) for each in components} == {64}


def test_the_sbom_and_the_licenses_need_only_vendored_crates(release, lab):
    tarball, _, sbom, _ = release
    home, scripts = lab.directory / "cargo", zk.REPO / "conf/package"
    home.mkdir()
    vendor = ["cargo", "vendor", "--locked", "--respect-source-config", lab.directory / "vendor"]
    (home / "config.toml").write_bytes(subprocess.check_output(vendor, cwd=zk.REPO))
    offline = os.environ | {"CARGO_HOME": str(home), "CARGO_NET_OFFLINE": "true"}
    assert subprocess.check_output([scripts / "sbom"], env=offline) == Path(sbom).read_bytes()
    subprocess.run([scripts / "licenses", lab.directory], env=offline, check=True)
    extract = ["tar", "-xOf", tarball, "--wildcards", "*/THIRD-PARTY-LICENSES"]
    assert (lab.directory / "THIRD-PARTY-LICENSES").read_bytes() == subprocess.check_output(extract)


def test_lintian_finds_no_error_and_no_warning(release):
    lintian = ["lintian", "--no-override", "--fail-on", "error,warning", release[1]]
    done = subprocess.run(lintian, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (0, ""), done.stderr


@pytest.fixture
def machine(machines):
    machine = machines["zoo1"]
    machine.receive()
    # Indexing all man pages would take longer than the installation.
    machine.run("rm -f /var/lib/man-db/auto-update")
    return machine


def service(machine):
    """Whether the service is enabled, and whether it is active."""
    query = "systemctl is-enabled zookeeper 2> /dev/null || true; systemctl is-active zookeeper"
    return " ".join(machine.run(query, check=False).split())


def main_pid(machine):
    return machine.run("systemctl show --property MainPID zookeeper")


@pytest.mark.parametrize("size", [1], indirect=True)
def test_install_upgrade_remove_and_purge(machine):
    machine.run(INSTALL + WAIT + "/usr/share/zookeeper/bin/zkCli.sh create /kept here")
    assert service(machine) == "enabled active"
    assert "IronKeeper" in machine.run("/usr/share/zookeeper/bin/ironkeeper version")
    machine.run("curl -fsS http://zoo1:8080/commands/ruok")
    assert machine.run(PRESS_TAB).splitlines() == [
        "ran: config-reference",
        "ran: bench --session",
        "ran: check example.cfg",
    ]

    assert_a_refused_start_fails_the_upgrade(machine, CONFIG)
    machine.run(f"echo '# edited' >> {CONFIG}")
    for choice, expected in [
        ("systemctl disable zookeeper", "disabled active"),
        ("systemctl stop zookeeper", "disabled inactive"),
        ("systemctl enable zookeeper", "enabled inactive"),
    ]:
        machine.run(choice)
        before = main_pid(machine)
        machine.run(INSTALL)
        assert service(machine) == expected
        assert (main_pid(machine) != before) == expected.endswith(" active")

    machine.run("systemctl start zookeeper; dpkg --remove ironkeeper")
    assert_removed(machine)
    assert "here" in machine.run(f"{INSTALL}{WAIT}grep edited {CONFIG}; zkCli.sh get /kept")
    assert service(machine) == "enabled active"
    assert is_hardened(machine)

    # The guide keeps a member's configuration in dataDir, which survives a purge.
    machine.run(f"cp {CONFIG} /var/lib/zookeeper/; dpkg --purge ironkeeper")
    assert_removed(machine)
    machine.run("test ! -e /etc/zookeeper/conf_ironkeeper")
    # The purge may have deleted security settings, so the operator has to start it.
    machine.run(INSTALL)
    assert service(machine) == "disabled inactive"
    machine.run("systemctl enable --now zookeeper")
    output = machine.run(f"{WAIT}grep edited {CONFIG}; zkCli.sh get /kept")
    assert "Using config: /var/lib/zookeeper/zoo.cfg" in output
    assert "here" in output


def assert_a_refused_start_fails_the_upgrade(machine, config):
    """Then follows the message."""
    machine.run(f"echo {MISTYPED} >> {config}")
    output = machine.run(f"! {INSTALL}")
    assert "did not start after the upgrade" in output and REMEDY in output, output
    assert "Mistyped security setting" in machine.run("journalctl -u zookeeper")
    machine.run(f"sed -i /{MISTYPED}/d {config}; {REMEDY}\n{WAIT}")
    assert "ok installed" in machine.run("dpkg --status ironkeeper")


TWO_MEMBERS = f"""systemctl stop zookeeper; rm -r /var/lib/zookeeper/version-2
printf '%s\\n' initLimit=10 syncLimit=5 admin.enableServer=false \\
  server.1=127.0.0.1:2888:3888 server.2=127.0.0.2:2888:3888 >> {CONFIG}
echo SERVER_JVMFLAGS=-Dreadonlymode.enabled=true > /etc/zookeeper/conf/java.env
mkdir /srv/peer; sed 's|/var/lib/zookeeper|/srv/peer|; s/2181/2182/' {CONFIG} > /srv/peer/zoo.cfg
echo 1 > /var/lib/zookeeper/myid; echo 2 > /srv/peer/myid
systemd-run --unit peer ironkeeper server /srv/peer/zoo.cfg; systemctl start zookeeper
{WAIT_FOR_QUORUM}"""
UNPACK_WITH_SHORT_TIMEOUT = """dpkg --force-unsafe-io --unpack ironkeeper_*.deb
sed -i 's/^rejoin_timeout=.*/rejoin_timeout=2/' /var/lib/dpkg/info/ironkeeper.postinst
"""
CONFIGURE = "dpkg --configure --pending"


@pytest.mark.parametrize("size", [1], indirect=True)
def test_an_upgrade_fails_until_a_member_that_served_has_rejoined(machine):
    def assert_fails():
        output = machine.run(f"! {CONFIGURE}")
        assert "does not serve now" in output and remedy in output, output

    remedy = f"systemctl restart zookeeper && {CONFIGURE}"
    machine.run(INSTALL + TWO_MEMBERS)
    before = main_pid(machine)
    # Other ports take effect at the restart, and cut the member off.
    machine.run(f"sed -i s/888/889/g {CONFIG}\n{UNPACK_WITH_SHORT_TIMEOUT}")
    assert_fails()
    restarted = main_pid(machine)
    assert restarted != before
    assert "Mode: read-only" in machine.run(WAIT)
    assert_fails()
    assert main_pid(machine) == restarted

    machine.run(UNPACK_WITH_SHORT_TIMEOUT)
    assert_fails()
    assert main_pid(machine) != restarted
    machine.run(f"systemctl stop zookeeper && {CONFIGURE}; systemctl start zookeeper")
    # A server that did not serve before is not waited for.
    assert "Waiting" not in machine.run(INSTALL)

    machine.run(f"sed -i s/889/888/g {CONFIG}; systemctl restart zookeeper\n{WAIT_FOR_QUORUM}")
    assert "Mode: read-only" not in machine.run(f"{INSTALL}zkServer.sh status")


@pytest.mark.parametrize("size", [1], indirect=True)
def test_an_upgrade_leaves_a_masked_unit_alone(machine):
    machine.run(f"{INSTALL}systemctl mask zookeeper")
    before = main_pid(machine)
    machine.run(INSTALL)
    assert (service(machine), main_pid(machine)) == ("masked active", before)
    # As an older systemctl does for a masked unit, even if that is stopped.
    old = '#!/bin/sh\n[ "$1" != try-restart ] && exec /bin/systemctl "$@"\n'
    machine.write("/usr/local/bin/systemctl", old)
    machine.run(f"chmod +x /usr/local/bin/systemctl; systemctl stop zookeeper; {INSTALL}")
    assert service(machine) == "masked inactive"


@pytest.mark.parametrize("size", [1], indirect=True)
def test_the_package_starts_nothing_beside_another_installation(machine):
    unit = "/etc/systemd/system/zookeeper.service"
    machine.write(unit, "[Service]\nExecStart=sleep infinity\n")
    machine.run("systemctl start zookeeper")
    before = main_pid(machine)
    assert f"cannot account for {unit}" in machine.run(INSTALL + "dpkg --remove ironkeeper")
    assert main_pid(machine) == before
    machine.run(f"systemctl stop zookeeper; rm {unit}; mkdir -p /var/lib/zookeeper/version-2")
    assert "version-2" in machine.run(PURGE + INSTALL)
    machine.run("! systemctl start zookeeper")
    assert service(machine) == "disabled inactive"
    assert machine.run("find /var/lib/zookeeper -printf '%u '") == "root root "

    # The refusal outlasts its reason.
    assert "ironkeeper migrate" in machine.run(f"rm -r /var/lib/zookeeper; {INSTALL}")
    assert service(machine) == "disabled inactive"

    machine.run("""mkdir -p /etc/zookeeper/old; cd /etc/zookeeper/old
        touch zoo.cfg; echo 'touch /tmp/sourced' > environment; chown 54321 environment""")
    assert "account for /etc/zookeeper/old/zoo.cfg" in machine.run(PURGE + INSTALL)
    machine.run("""cp /usr/share/zookeeper/zoo.cfg /etc/zookeeper/conf_ironkeeper/
        dpkg-reconfigure ironkeeper; test ! -e /tmp/sourced""")
    assert service(machine) == "enabled active"

    machine.run(f"systemctl disable zookeeper; dpkg --remove ironkeeper; {INSTALL}")
    assert service(machine) == "disabled inactive"


@pytest.mark.parametrize("size", [1], indirect=True)
def test_the_package_does_not_replace_an_operators_files(machine):
    for path in [
        "/lib/systemd/system/zookeeper.service",
        "/etc/init.d/zookeeper",
        "/usr/share/zookeeper/bin/zkServer.sh",
    ]:
        machine.run(f"echo '# mine' | install -D /dev/stdin {path}")
        for _ in range(2):
            assert f"not installed: it cannot account for {path}" in machine.run(f"! {INSTALL}")
        assert machine.run(f"test ! -e /usr/bin/ironkeeper; cat {path}; rm {path}") == "# mine\n"


def is_hardened(machine):
    return "yes" in machine.run("systemctl show --property NoNewPrivileges zookeeper")


def assert_removed(machine):
    assert service(machine) == "inactive"
    left = "ps -C ironkeeper -o pid=; find /etc/systemd /usr/bin -name 'zookeeper*' -o -name 'zk*'"
    assert machine.run(f"set +e; {left}") == ""


def set_up_ensemble(machines, install):
    """Follows the guide, with the changes that installation.md lists."""

    def execute(text, names, check):
        text = text.replace("/opt/zookeeper/conf", "/etc/zookeeper/conf")
        return run_on(text, [machines[name] for name in names], check)

    hosts = machines.values()
    run_on(f"{install}{WAIT}systemctl stop zookeeper; rm -r /var/lib/zookeeper/version-2", hosts)
    manual.run_page(SET_UP, execute, wanted=lambda it: not it.startswith("## Step 1"))
    assert not any("Mode: standalone" in output for output in run_on(WAIT, hosts))


@pytest.mark.long
@pytest.mark.parametrize("size", [3], indirect=True)
def test_the_guide_applies_to_the_package(machines):
    set_up_ensemble(machines, INSTALL)


@pytest.fixture
def released_package(lab, commit):
    """A release's binary, packaged by its own scripts from the Git history."""
    released = releases.binary(commit)
    directory = lab.directory / "released"
    directory.mkdir()
    releases.extract(commit, directory)
    build = [directory / "conf/package/debian", released, directory]
    return subprocess.check_output(build, text=True).strip()


@pytest.mark.long
@pytest.mark.parametrize("size", [1], indirect=True)
@pytest.mark.parametrize("state", ["enabled active", "disabled inactive"])
@pytest.mark.parametrize(
    # A host that got its first package before 0.4.0 has no sandbox, and an upgrade adds none.
    ("commit", "hardened"),
    [(releases.COMMITS["0.3.0"], False), (releases.LAST, True)],
)
def test_upgrade_from_the_release(released_package, lab, machine, state, hardened):
    shutil.copy(released_package, lab.directory / "shared/released.deb")
    machine.run(f"dpkg --install /mnt/released.deb\n{WAIT}zkCli.sh create /kept here")
    config = machine.run(f"cat {CONFIG}")
    assert is_hardened(machine) == hardened
    if state == "disabled inactive":
        machine.run("systemctl disable --now zookeeper")
    machine.run(INSTALL)
    assert (service(machine), machine.run(f"cat {CONFIG}")) == (state, config)
    assert is_hardened(machine) == hardened
    assert "here" in machine.run(f"systemctl start zookeeper\n{WAIT}zkCli.sh get /kept")
    machine.run("test ! -L /usr/bin/ironkeeper; dpkg --remove ironkeeper")
    assert_removed(machine)


@pytest.mark.long
@pytest.mark.parametrize("size", [1], indirect=True)
@pytest.mark.parametrize("commit", [releases.LAST])
def test_upgrade_from_the_release_and_back(released_package, lab, machine, commit):
    shutil.copy(released_package, lab.directory / "shared/released.deb")
    old = ("dpkg --install /mnt/released.deb\n", releases.binary(commit))
    new = (INSTALL, zk.binary())
    running = "/proc/$(systemctl show --value --property MainPID zookeeper)/exe --version"
    configs = set()
    for number, (install, binary) in enumerate([old, new, old, new]):
        machine.run(f"{install}{WAIT}zkCli.sh create /{number}")
        assert machine.run(running) == subprocess.check_output([binary, "--version"], text=True)
        assert service(machine) == "enabled active"
        assert is_hardened(machine)
        configs.add(machine.run(f"cat {CONFIG}"))
    assert len(configs) == 1
    assert "[0, 1, 2, 3, zookeeper]" in machine.run("zkCli.sh ls /")


@pytest.mark.long
@pytest.mark.parametrize("size", [3], indirect=True)
@pytest.mark.parametrize("commit", [releases.LAST])
def test_a_rolling_upgrade_keeps_a_lock_also_after_a_refusal(
    released_package, lab, machines, network
):
    shutil.copy(released_package, lab.directory / "shared/released.deb")
    run_on("rm -f /var/lib/man-db/auto-update", machines.values())
    set_up_ensemble(machines, "dpkg --force-unsafe-io --install /mnt/released.deb\n")
    addresses = ",".join(f"{host.ip}:2181" for host in network.servers)
    holder, rival = clients = [KazooClient(addresses, timeout=30) for _ in range(2)]
    states = []
    holder.add_listener(states.append)
    try:
        for client in clients:
            client.start(40)
        assert holder.Lock("/lock", "holder").acquire(timeout=30)
        session = holder.client_id
        leader_last = sorted(machines.values(), key=lambda it: "Mode: leader" in it.run(WAIT))
        for machine in leader_last:
            assert_a_refused_start_fails_the_upgrade(machine, "/var/lib/zookeeper/zoo.cfg")
            machine.run("cmp /usr/bin/ironkeeper /proc/$(pgrep -x ironkeeper)/exe")
            zk.wait_for("the clients", lambda: holder.connected and rival.connected, 60)
            assert rival.retry(rival.Lock("/lock").contenders) == ["holder"]
            assert not rival.Lock("/lock").acquire(blocking=False)
        holder.retry(holder.set, "/lock", b"still held")
        assert (holder.client_id, KazooState.LOST in states) == (session, False)
    finally:
        for client in clients:
            client.stop()
            client.close()


# Java is installed, but not under the package name that these depend on.
DEBIAN_FILES = "dpkg --force-depends --force-unsafe-io --install /mnt/zookeeper_*.deb\n"
DEBIAN_SERVICE = "dpkg --force-depends --force-unsafe-io --install /mnt/zookeeperd_*.deb\n"
SELECT_OTHER = "update-alternatives --install /etc/zookeeper/conf zookeeper-conf /srv/other 50"
DROP_IN = "install -Dm 644 /dev/null /etc/systemd/system/zookeeper.service.d/limits.conf"
# Debian's init script sources the file too, when dpkg starts it again.
TRACE = '[ "$0" = /etc/init.d/zookeeper ] || touch /tmp/sourced'
# Changes in /etc/zookeeper/conf_example, by a part of the reason for the refusal.
UNDONE_LAYOUTS = {
    "limits.conf": DROP_IN,
    "account for /etc/zookeeper/conf.": "rm ../conf; cp -r . ../conf",
    "conf_example has another": "chmod 750 .",
    "environment has another": f"echo '{TRACE}' >> environment; chown nobody environment",
    "ZOOCFG has": "echo ZOOCFG=/srv/zoo.cfg >> environment",
    "JAVA_TOOL_OPTIONS has": "echo export JAVA_TOOL_OPTIONS=-Da=b >> environment",
    "init.d/zookeeper has": "echo >> /etc/init.d/zookeeper",
    "other configuration files": "echo JAVA_OPTS=@/srv/arguments >> environment",
    "reconfiguration": "echo reconfigEnabled=true >> zoo.cfg",
}
OTHER_LAYOUTS = {
    # Undoing this installation would start Java with the wrong configuration.
    "/srv/other/zoo.cfg": f"cp -r . /srv/other; {SELECT_OTHER}; {DROP_IN}",
    "relative": "echo dataDir=data >> zoo.cfg",
    "not ASCII": "echo dataLogDir=/srv/数据 >> zoo.cfg",
    "/var/lib/zookeeper/version-2.": "echo dataDir=/srv >> zoo.cfg",
    "no server has run": "rmdir /var/lib/zookeeper/version-2",
    "currentEpoch": "echo 1 > /var/lib/zookeeper/version-2/currentEpoch",
    "has found errors": "echo tickTime=2s >> zoo.cfg",
}


@pytest.fixture
def debian_host(debian_packages, lab, machine):
    """Has Debian's packages, with an enabled service that is not running."""
    for file in debian_packages:
        shutil.copy(file, lab.directory / "shared")
    machine.run(f"""{DEBIAN_FILES}echo dataDir=/var/lib/zookeeper >> {CONFIG}
        echo 7 > /etc/zookeeper/conf/myid
        install -d -o zookeeper /var/lib/zookeeper/version-2
        printf '#!/bin/sh\\nexit 101' | install /dev/stdin /usr/sbin/policy-rc.d
        {DEBIAN_SERVICE}rm /usr/sbin/policy-rc.d""")
    return machine


@pytest.mark.long
@pytest.mark.parametrize("size", [1], indirect=True)
@pytest.mark.parametrize("reason", OTHER_LAYOUTS)
def test_only_debians_stock_layout_is_replaced(debian_host, reason):
    debian_host.run(f"cd /etc/zookeeper/conf_example; {OTHER_LAYOUTS[reason]}")
    output = debian_host.run(f"! {INSTALL}")
    assert reason in output, output
    assert "ironkeeper migrate" in output
    for again in [INSTALL, "dpkg --configure ironkeeper"]:
        assert reason in debian_host.run(f"! {again}")
    debian_host.run("! systemctl start zookeeper")
    assert service(debian_host) == "disabled inactive"
    debian_host.run("test ! -e /etc/zookeeper/conf_ironkeeper/zoo.cfg")


@pytest.mark.long
@pytest.mark.parametrize("size", [1], indirect=True)
def test_a_second_replacement_takes_the_current_files_and_state(debian_host):
    debian_host.run(INSTALL)
    assert service(debian_host) == "enabled active"
    debian_host.run(f"""dpkg --remove ironkeeper; {DEBIAN_FILES}{DEBIAN_SERVICE}
        echo '# later' >> {CONFIG}; systemctl disable zookeeper; {INSTALL}grep later {CONFIG}""")
    assert service(debian_host) == "disabled inactive"
    assert debian_host.run("cat /var/lib/zookeeper/myid") == "7\n"


@pytest.mark.long
@pytest.mark.parametrize("size", [1], indirect=True)
@pytest.mark.parametrize("reason", UNDONE_LAYOUTS)
def test_an_early_refusal_keeps_debians_server(debian_host, reason):
    debian_host.run(f"cd /etc/zookeeper/conf_example; {UNDONE_LAYOUTS[reason]}")
    state = f"""dpkg-query --show --showformat '${{db:Status-Status}} ' zookeeper zookeeperd
        realpath {CONFIG}; cat /var/lib/zookeeper/myid"""
    before = debian_host.run(state)
    for _ in range(2):
        assert reason in debian_host.run(f"! {INSTALL}")
        assert debian_host.run(state) == before
    debian_host.run("systemctl is-active zookeeper; test ! -e /usr/bin/ironkeeper")
    debian_host.run("test ! -e /tmp/sourced")


@pytest.mark.long
@pytest.mark.parametrize("size", [1], indirect=True)
def test_a_replacement_fails_until_the_server_starts(debian_host):
    ours = "/etc/zookeeper/conf_ironkeeper/zoo.cfg"
    configure = "dpkg --configure ironkeeper"
    assert configure in debian_host.run(f"echo tickTime=2s >> {CONFIG}; ! {INSTALL}")
    debian_host.run(f"cp /etc/zookeeper/conf_example/zoo.cfg {ours}; ! {configure}")
    debian_host.run(f"! {INSTALL}")
    debian_host.run(f"sed -i /=2s/d {ours}; {configure}")
    assert service(debian_host) == "enabled active"


DEFAULTS = {
    "admin.serverAddress": "0.0.0.0",
    "admin.snapshot.enabled": "true",
    "admin.restore.enabled": "true",
    "multi.create2Enabled": "true",
}
PROPERTIES = " ".join(f"-Dzookeeper.{key}={value}" for key, value in DEFAULTS.items())
OVERRIDES = {
    "nothing": "",
    "zoo.cfg": "; ".join(f"echo {key}={value} >> {CONFIG}" for key, value in DEFAULTS.items()),
    "JAVA_OPTS": f"echo \"JAVA_OPTS='{PROPERTIES}'\" >> /etc/default/zookeeper",
    "unverified TLS": f"echo sslQuorum=true >> {CONFIG}",
    "verified TLS": f"""echo sslQuorum=true >> {CONFIG}
        echo JAVA_OPTS=-Dzookeeper.fips-mode=false >> /etc/default/zookeeper""",
}


@pytest.mark.long
@pytest.mark.parametrize("size", [1], indirect=True)
@pytest.mark.parametrize(
    ("version", "override", "expected"),
    [
        ("3.8.0-11", "nothing", "127.0.0.1 false false false"),
        ("3.8.2-1", "nothing", "127.0.0.1 false false true"),
        ("3.9.3-1", "nothing", "127.0.0.1 true true true"),
        ("3.9.3-1", "unverified TLS", "127.0.0.1 true true true"),
        ("3.9.3-1", "verified TLS", "127.0.0.1 true true true"),
        ("3.8.0-11", "zoo.cfg", "0.0.0.0 true true true"),
        ("3.8.0-11", "JAVA_OPTS", "0.0.0.0 true true true"),
    ],
)
def test_a_replacement_keeps_debians_behavior(debian_host, version, override, expected):
    debian_host.run(f"""{OVERRIDES[override]}
        sed -i '/^Package: zookeeper$/,/^$/s/^Version:.*/Version: {version}/' /var/lib/dpkg/status
        {INSTALL}{WAIT}curl -fsS http://127.0.0.1:8080/commands/ruok""")
    settings = debian_host.run(f""". /etc/zookeeper/conf/java.env
        ironkeeper setting $SERVER_JVMFLAGS {CONFIG} {" ".join(DEFAULTS)}""")
    assert settings.split() == expected.split()
    assert ("127.0.0.1" in debian_host.run("ss -Hltn sport = 8080")) == ("127.0.0.1" in expected)
    defaults = debian_host.run("cat /etc/zookeeper/conf/java.env")
    assert "ostnameVerification" not in defaults
    assert ("allowReverseDnsLookup=true" in defaults) == (override == "verified TLS")
