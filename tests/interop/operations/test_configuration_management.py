"""The manual's migration without `ironkeeper migrate`: by hand, and with the real ansible-core."""

import json
import os
import re
import shlex
import subprocess
import textwrap

import pytest
from kazoo.client import KazooClient

from harness import zk
from harness.java_hosts import LAYOUTS
from harness.machines import ENVIRONMENT, PATH, run_page

pytestmark = [pytest.mark.usefixtures("only_ours"), pytest.mark.timeout(1800)]
PAGE = "conf/docs/reference/configuration-management.md"
PLAYBOOK = zk.REPO / "conf/docs/migrate.yml"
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


@pytest.fixture
def release(program_alone):
    return program_alone


@pytest.fixture(scope="session")
def ansible_program():
    """The scope installs it before a test enters its own network, which cannot reach PyPI."""
    return subprocess.check_output([zk.REPO / "tests/interop/peers", "ansible"], text=True).strip()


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

    def run(playbook, code=0, **variables):
        command = [ansible_program, "-i", "inventory", "-e", json.dumps(variables), playbook]
        done = subprocess.run(
            command,
            cwd=lab.directory,
            env=environment,
            input="",
            capture_output=True,
            text=True,
            check=False,
        )
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout

    return run


def test_the_page_and_the_playbook_have_the_same_drop_in():
    def drop_in(file):
        text = re.search(r" *\[Unit\].*MAINPID", file.read_text(), re.DOTALL)[0]
        return re.sub(r"(?s){% if.*endif %}\n", "", textwrap.dedent(text))

    assert drop_in(PLAYBOOK) == drop_in(zk.REPO / PAGE)


@pytest.mark.long
@pytest.mark.parametrize("size", [1], indirect=True)
@pytest.mark.parametrize("layout", ["forking", "kafka"])
def test_the_steps_migrate_and_roll_back(new_host, machines, layout):
    host = new_host(LAYOUTS[layout])
    run = host.machine.run
    host.install(version="3.8.0")
    host.start()
    host.wait("java")
    run("install -D unpacked/ironkeeper ironkeeper-0.6.0/bin/ironkeeper")
    run_page(PAGE, machines, wanted=lambda it: it != "### Roll back")
    pid = host.wait("ironkeeper")
    # Without the variable, `check` lists what the running server got from the file.
    assert "zookeeper.multi.create2Enabled" in run("/opt/ironkeeper/bin/zkServer.sh check")
    run(f"systemctl reload zookeeper; while [ -e /proc/{pid} ]; do sleep 0.1; done")
    host.wait("ironkeeper")
    run_page(PAGE, machines, wanted=lambda it: it == "### Roll back")
    host.wait("java")


@pytest.mark.long
def test_the_playbook_migrates_an_ensemble_that_another_play_manages(new_host, ansible, lab):
    def migrate(**variables):
        fixed = {"zookeeper_home": "/opt/java", "zookeeper_release": "3.8.0"}
        return ansible(PLAYBOOK, ironkeeper_program=str(zk.binary()), **fixed, **variables)

    def processes(program):
        return [host.wait(program) for host in hosts]

    option = "-Djute.maxbuffer=2000000 -Dzookeeper.jmx.log4j.disable=true"
    hosts = [new_host(LAYOUTS[it], n) for n, it in enumerate(["runuser", "forking", "kafka"], 1)]
    members = "".join(f"server.{4 - n}=zoo{n}:2888:3888\n" for n in (1, 2, 3))
    for n, host in enumerate(hosts, 1):
        host.install(f"initLimit=20\nsyncLimit=10\n{members}", option, "3.8.0")
        # The host that comes last in the inventory has the lowest ID, and so does not lead.
        host.machine.write("/opt/java/data/myid", str(4 - n))
        host.machine.run(f"cd /; tar -cf root/java.tar --remove-files {JAVAS_FILES}")
    (lab.directory / "java.yml").write_text(JAVA_PLAY)
    ansible("java.yml")
    java = processes("java")
    assert "not checked: jute.maxbuffer" in migrate(code=2)
    assert processes("java") == java

    (leader,) = [host.machine.name for host in hosts if host.mode() == "leader"]
    client = KazooClient(",".join(host.address for host in hosts), timeout=40)
    client.start(60)
    try:
        client.create("/ephemeral", ephemeral=True)
        output = migrate(ironkeeper_options=option)
        assert re.findall(r"Stop the server.*\nchanged: \[(\w+)\]", output)[2:] == [leader]
        migrated = processes("ironkeeper")
        for output in ansible("java.yml"), migrate(ironkeeper_options=option):
            assert re.findall(r"changed=(\d+)", output) == ["0"] * 3
        assert processes("ironkeeper") == migrated
        hosts[1].machine.run("rm /opt/java/bin/zkServer.sh")
        ansible("java.yml")
        assert processes("ironkeeper") != migrated
        migrate(ironkeeper_options=option, ironkeeper_rollback=True)
        processes("java")
        assert client.retry(client.exists, "/ephemeral")
    finally:
        client.stop()
        client.close()
