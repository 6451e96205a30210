"""The migration's playbook, with the real ansible-core."""

import fcntl
import json
import os
import re
import shlex
import subprocess
from dataclasses import replace

import pytest
from kazoo.client import KazooClient

from harness import conda, releases, zk
from harness.java_hosts import LAYOUTS, START
from harness.machines import ENVIRONMENT, PATH

pytestmark = [pytest.mark.usefixtures("only_ours"), pytest.mark.timeout(1800), pytest.mark.long]
alone = pytest.mark.parametrize("size", [1], indirect=True)
# The range of ansible-core that the manual names, and a Python that each release runs on.
ANSIBLE = {"oldest": ("2.14", "3.11"), "newest": ("2.22", "3.13")}
each_ansible = pytest.mark.parametrize("ansible_program", list(ANSIBLE), indirect=True)
PLAYBOOK = "conf/docs/migrate.yml"
FAILED = 2
# The variables that the playbook of 0.6.0 needed.
FORMER_VARIABLES = {
    "zookeeper_home": "/opt/java",
    "zookeeper_release": "3.8.0",
    "zookeeper_user": "zookeeper",
    "ironkeeper_options": "-Dzookeeper.jmx.log4j.disable=true",
}
CHANGES = "ls -A /opt /etc/systemd/system/zookeeper*; cat /opt/java/bin/*"
JAVAS_FILES = "opt/java-1.0/{bin,conf} etc/systemd/system/zookeeper.service"
# As public roles do, it unpacks the files whenever they differ, and then restarts the server.
JAVA_PLAY = """
- hosts: zookeeper
  gather_facts: false
  tasks:
    - unarchive: {src: /root/java.tar, dest: /, remote_src: true}
      register: files
    - systemd:
        name: zookeeper
        daemon_reload: true
        state: "{{ 'restarted' if files.changed else 'started' }}"
"""
# Stands in for the program, to fail at a chosen call on zoo1. Only zoo3 has a server that serves.
FAILING_PROGRAM = """#!/bin/bash
echo >> /srv/calls
[ "$HOSTNAME $(wc -l < /srv/calls)" != "zoo1 {call}" ] || exit 1
[ "$HOSTNAME" = zoo3 ] || echo No server is serving
[[ $* = *--dry-run* ]] || echo Switching to IronKeeper
"""


@pytest.fixture
def release(program_alone):
    return program_alone


@pytest.fixture(scope="session")
def ansible_program(request):
    """The scope installs it before a test enters its own network, which cannot reach PyPI."""
    version, python = ANSIBLE[getattr(request, "param", "newest")]
    programs = conda.install(f"ansible-{version}", f"python={python}", "pip")
    with open(programs / "pip") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        subprocess.run([programs / "pip", "install", f"ansible-core=={version}.*"], check=True)
    return programs / "ansible-playbook"


@pytest.fixture
def ansible(ansible_program, machines, lab):
    """Runs a playbook. The machines have no SSH server, so a script enters them instead."""
    inventory = "[zookeeper]\n"
    for name, machine in machines.items():
        ssh = lab.directory / f"ssh-{name}"
        enter = shlex.join([*machine.enter, *ENVIRONMENT, PATH])
        ssh.write_text(f'#!/bin/bash\nexec {enter} sh -c "${{!#}}"\n')
        ssh.chmod(0o755)
        inventory += f"{name} ansible_user=root ansible_ssh_executable={ssh}\n"
    (lab.directory / "inventory").write_text(inventory)
    environment = os.environ | {
        "ANSIBLE_HOME": str(lab.directory / "ansible"),
        "ANSIBLE_PIPELINING": "true",
        "ANSIBLE_PYTHON_INTERPRETER": "/usr/bin/python3",
        "ANSIBLE_SSH_ARGS": "-C",
        "ANSIBLE_SSH_TRANSFER_METHOD": "piped",
        "LC_ALL": "C.UTF-8",
    }

    def run(*options, playbook=zk.REPO / PLAYBOOK, code=0, **variables):
        variables = json.dumps({"ironkeeper_program": str(zk.binary())} | variables)
        command = [ansible_program, "-i", "inventory", "-e", variables, *options, playbook]
        done = subprocess.run(
            command,
            cwd=lab.directory,
            env=environment,
            input="",
            capture_output=True,
            text=True,
            check=False,
        )
        print(done.stdout + done.stderr)
        assert done.returncode == code
        return done.stdout

    return run


def switched(output):
    """The hosts that a run has changed, in order."""
    tasks = re.findall(r"TASK \[Switch the server\](.*?)\n(?:TASK|PLAY) ", output, re.DOTALL)
    return re.findall(r"^changed: \[(\w+)\]", "".join(tasks), re.MULTILINE)


def changes(output):
    return sum(map(int, re.findall(r"changed=(\d+)", output)))


def processes(hosts, program):
    return [host.wait(program) for host in hosts]


def ensemble(new_host, layouts, flags=""):
    """Installs the members. The host that comes first in the inventory is likely to lead."""
    hosts = [new_host(layout, n) for n, layout in enumerate(layouts, 1)]
    members = "".join(f"server.{4 - n}=zoo{n}:2888:3888\n" for n in (1, 2, 3))
    for n, host in enumerate(hosts, 1):
        host.install(f"initLimit=20\nsyncLimit=10\n{members}", flags, "3.8.0")
        host.machine.write("/opt/java/data/myid", str(4 - n))
    return hosts


def started(hosts):
    for host in hosts:
        host.start()
    processes(hosts, "java")
    return hosts


def leader(hosts):
    (name,) = [host.machine.name for host in hosts if host.mode() == "leader"]
    return name


@each_ansible
@pytest.mark.parametrize(
    ("call", "expected"),
    [(1, []), (2, []), (3, ["zoo2"])],
    ids=["dry-run", "last-dry-run", "switch"],
)
def test_a_failure_on_one_host_stops_the_others(ansible, machines, lab, call, expected):
    program = lab.directory / "failing"
    program.write_text(FAILING_PROGRAM.format(call=call))
    assert switched(ansible(ironkeeper_program=str(program), code=FAILED)) == expected
    for machine in machines.values():
        machine.run("test ! -e /opt/.ironkeeper-playbook")


@each_ansible
def test_an_ensemble_that_another_play_manages(new_host, ansible, lab):
    layouts = [LAYOUTS[name] for name in ("runuser", "forking", "kafka")]
    hosts = ensemble(new_host, layouts, "-Djute.maxbuffer=2000000")
    for host in hosts:
        host.machine.run(f"cd /; tar -cf root/java.tar --remove-files {JAVAS_FILES}")
    (lab.directory / "java.yml").write_text(JAVA_PLAY)
    ansible(playbook="java.yml")
    java = processes(hosts, "java")
    before = [host.machine.run(CHANGES) for host in hosts]
    assert changes(ansible("--check")) == 3
    # A refusal on the last host protects the first.
    hosts[2].set_options("-Dzookeeper.skipACL=yes")
    for options in ["--check"], []:
        assert "would differ in: -Dzookeeper.skipACL" in ansible(*options, code=FAILED)
    hosts[2].machine.run("tar -xf java.tar -C / opt/java-1.0/conf/kafka")
    assert processes(hosts, "java") == java
    assert [host.machine.run(CHANGES) for host in hosts] == before

    last = leader(hosts)
    first, second = (host.machine.name for host in hosts if host.machine.name != last)
    client = KazooClient(",".join(host.address for host in hosts), timeout=40)
    client.start(60)
    try:
        client.create("/ephemeral", ephemeral=True)
        assert switched(ansible("--limit", second)) == [second]
        assert switched(ansible(**FORMER_VARIABLES)) == [first, last]
        migrated = processes(hosts, "ironkeeper")
        assert (changes(ansible()), changes(ansible("--check"))) == (0, 0)
        assert processes(hosts, "ironkeeper") == migrated
        # The role removes the forwarder, and restarts the servers.
        ansible("--limit", first, playbook="java.yml")
        assert processes(hosts, "ironkeeper") != migrated
        last = leader(hosts)
        assert switched(ansible(ironkeeper_rollback=True))[2:] == [last]
        processes(hosts, "java")
        assert client.retry(client.exists, "/ephemeral")
    finally:
        client.stop()
        client.close()


@each_ansible
def test_failures_interruptions_and_servers_that_are_down(new_host, ansible):
    hosts = started(ensemble(new_host, [LAYOUTS["simple"]] * 3))
    first, second = (host for host in hosts if host.mode() != "leader")
    # The trial installation is elsewhere, so the dry run does not see the fault.
    first.set_options("$([[ $0 != /opt/ironkeeper/* ]] || echo -Dother=1)")
    untouched = second.wait("java")
    assert "Java serves again" in ansible(code=FAILED)
    first.wait("java")
    assert second.wait("java") == untouched
    first.set_options("")

    # The command is killed after it has stopped Java.
    hook = "/etc/systemd/system/zookeeper.service.d/interrupt.conf"
    holder = "lslocks -no PID,PATH | awk '/ironkeeper-migrate.lock/ { print $1 }'"
    second.machine.write("/srv/interrupt", f"kill -KILL $({holder})")
    second.machine.run(f"""mkdir -p $(dirname {hook})
        printf '[Service]\\nExecStopPost=-+/bin/sh /srv/interrupt' > {hook}
        systemctl daemon-reload""")
    ansible("--limit", second.machine.name, code=FAILED)
    second.machine.run(f"rm {hook}; systemctl daemon-reload")
    assert not second.mode()
    assert switched(ansible())[:2] == [second.machine.name, first.machine.name]
    processes(hosts, "ironkeeper")

    # No server could serve with Java if they were switched one at a time.
    for host in hosts[:2]:
        host.machine.run("systemctl stop zookeeper")
    zk.wait_for("the loss of the quorum", lambda: not hosts[2].mode(), 120, 0.3)
    ansible(ironkeeper_rollback=True)
    processes(hosts, "java")
    first.machine.run("systemctl stop zookeeper")
    output = ansible("--limit", second.machine.name, code=FAILED)
    assert "no quorum would remain" in output
    second.wait("java")


@alone
def test_a_server_that_rejects_the_query_does_not_count_as_down(new_host, ansible):
    host = new_host(LAYOUTS["simple"])
    host.install("maxClientCnxns=3\n")
    started([host])
    host.migrate()
    pid = host.wait("ironkeeper")
    watch = "/root/unpacked/ironkeeper watch / --server 127.0.0.1"
    host.machine.run(f"for _ in 1 2 3; do systemd-run -p Restart=always {watch}; done")
    count = "ss -Htn state established 'dport = 2181' | wc -l"
    zk.wait_for("three local clients", lambda: host.machine.run(count) == "3\n")
    assert "rejects the query" in ansible(ironkeeper_rollback=True, code=FAILED)
    host.machine.run(f"test -e /proc/{pid}")


@alone
def test_debians_standalone_server_opens_no_port(debian_host, ansible):
    (host,) = started([debian_host])
    assert "does not run in other.service" in ansible(zookeeper_unit="other", code=FAILED)
    ansible(zookeeper_unit="zookeeper")
    host.wait("ironkeeper")
    assert not host.machine.run("ss -Hltn 'sport = 8080'")
    host.machine.run("systemctl stop zookeeper")
    ansible(ironkeeper_rollback=True)
    host.wait("java")


@alone
def test_a_host_that_the_former_playbook_has_switched(new_host, ansible, lab):
    forking = LAYOUTS["forking"]
    host = new_host(replace(forking, service=f"{forking.service}\nKillMode=none"))
    run = host.machine.run
    host.install(version="3.8.0")
    started([host])
    commit = releases.COMMITS["0.6.0"]
    releases.extract(commit, lab.directory, PLAYBOOK)
    ansible(playbook=PLAYBOOK, ironkeeper_program=str(releases.binary(commit)), **FORMER_VARIABLES)
    run("/root/unpacked/ironkeeper install /opt/ironkeeper")
    # With KillMode=none, the unit does not stop the former release.
    run(f"""old={host.wait("ironkeeper")}; systemctl stop zookeeper; kill $old
        while kill -0 $old; do sleep 0.1; done; systemctl start zookeeper""")
    pid = host.wait("ironkeeper")
    output = ansible(**FORMER_VARIABLES)
    assert changes(output) == 0
    assert host.wait("ironkeeper") == pid

    run(f"chmod -x {START}")
    assert "IronKeeper serves again" in host.roll_back(code=1)
    run(f"chmod +x {START}; cmp /root/unpacked/ironkeeper /proc/{host.wait('ironkeeper')}/exe")

    # Java's link now leads to a copy of the data, which lacks the next write.
    run("cp -a /opt/java-1.0 /opt/java-2.0; ln -sfn java-2.0 /opt/java")
    run("echo | /root/unpacked/ironkeeper put /later --server localhost")
    assert "The started server lacks data" in host.roll_back(code=1)
    run("/root/unpacked/ironkeeper get /later --server localhost; ln -sfn java-1.0 /opt/java")
    ansible(ironkeeper_rollback=True, **FORMER_VARIABLES)
    host.wait("java")
    run("test ! -e /etc/systemd/system/zookeeper.service.d")
    restricted = "-Dzookeeper.jmx.log4j.disable=true -Dzookeeper.enforce.auth.enabled=true"
    output = ansible(ironkeeper_options=restricted, code=FAILED)
    assert "Java lacks -Dzookeeper.enforce.auth.enabled of" in output
    ansible(**FORMER_VARIABLES)
    host.wait("ironkeeper")
    run("systemctl stop zookeeper")
    assert not host.mode()
