"""Fixtures for tests that install a release in containers."""

import shutil
import subprocess

import pytest

from harness import zk
from harness.machines import Machine, missing_support
from harness.prerequisites import unavailable


@pytest.fixture(scope="session")
def release(tmp_path_factory):
    """The release tarball and the Debian package, built from the binary under test."""
    build = [zk.REPO / "conf/package/build", zk.binary(), tmp_path_factory.mktemp("release")]
    return subprocess.check_output(build, text=True).split()


@pytest.fixture
def machines(request, lab, network, release):
    if lacks := missing_support(lab.directory):
        unavailable(f"cannot run systemd containers: {lacks}")
    names = "\n".join(f"{host.ip} zoo{n}" for n, host in enumerate(network.servers, 1))
    found = {}
    for n in range(1, len(network.servers) + 1):
        home = lab.directory / f"shared/zoo{n}/root"
        home.mkdir(parents=True)
        for file in release:
            shutil.copy(file, home)
    try:
        for n, host in enumerate(network.servers, 1):
            found[f"zoo{n}"] = Machine(f"zoo{n}", host, lab.directory, names)
        yield found
    finally:
        for machine in found.values():
            if getattr(request.node, "failed", False):
                print(
                    f"--- log on {machine.name}:\n{machine.run('journalctl -n 300', check=False)}"
                )
            machine.close()


@pytest.fixture
def debian_packages(lab):
    """Debian's ZooKeeper packages, which are downloaded only with --long."""
    directory = lab.directory / "debians"
    directory.mkdir()
    subprocess.run(["apt-get", "download", "zookeeper", "zookeeperd"], cwd=directory, check=True)
    return list(directory.iterdir())
