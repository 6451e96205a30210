"""Fixtures for tests that install a release in containers."""

import shutil
import subprocess

import pytest

from harness import zk
from harness.java_hosts import DEBIAN, JavaHost
from harness.machines import Machine, booted


@pytest.fixture(scope="session")
def release(tmp_path_factory):
    """The release tarball and the Debian package, built from the binary under test."""
    build = [zk.REPO / "conf/package/build", zk.binary(), tmp_path_factory.mktemp("release")]
    return subprocess.check_output(build, text=True).split()


@pytest.fixture
def program_alone(lab):
    """All that a migration needs of a release."""
    return [shutil.copy(zk.binary(), lab.directory / "ironkeeper")]


@pytest.fixture
def machines(request, lab, network, release):
    with booted(lab.directory, network, release) as found:
        yield found
        if getattr(request.node, "failed", False):
            for name, machine in found.items():
                print(f"--- log on {name}:\n{machine.run('journalctl -n 300', check=False)}")


@pytest.fixture
def new_host(machines, network):
    return lambda layout, n=1: JavaHost(machines[f"zoo{n}"], network.servers[n - 1].ip, layout)


@pytest.fixture
def cut_power(machines, network, lab):
    """Kills the machine of a JavaHost, and boots it again."""

    def cut(host):
        name, names = host.machine.name, host.machine.run("cat /etc/hosts")
        machines.pop(name).close()
        server = network.servers[int(name.removeprefix("zoo")) - 1]
        host.machine = machines[name] = Machine(name, server, lab.directory, names)

    return cut


@pytest.fixture
def debian_host(new_host, debian_packages, lab):
    host = new_host(DEBIAN)
    host.install_debians_packages(debian_packages, lab.directory / "shared")
    return host


@pytest.fixture(scope="session")
def debian_packages(tmp_path_factory):
    """Debian's ZooKeeper packages. They are downloaded before a test enters its own network."""
    directory = tmp_path_factory.mktemp("debian")
    subprocess.run(["apt-get", "download", "zookeeper", "zookeeperd"], cwd=directory, check=True)
    return list(directory.iterdir())
