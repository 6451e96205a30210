"""Fixtures of the interop tests: `lab` makes servers, `kind` is the server under test."""

import os
import subprocess

import pytest

# Failed assertions in the harness then show their operands, as those in tests do.
pytest.register_assert_rewrite("harness")

from harness import certificates, zk
from harness.network import NameServer, Network

# These spend most of their time waiting for time-outs. tests/run runs them beside the others.
WAITING = {
    "test_bounds",
    "test_divergence",
    "test_recovery",
    "test_recovery_command",
    "test_revocation",
    "test_roles",
}


def pytest_addoption(parser):
    parser.addoption(
        "--server",
        default=zk.OURS,
        choices=(zk.OURS, zk.JAVA, zk.OLD_JAVA),
        help="the server under test; a Java one proves the tests themselves",
    )
    parser.addoption("--long", action="store_true", help="the long forms of the tests")


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items):
    """Tests that share servers of their module stay with one worker; all others go to any."""
    for item in items:
        fixtures = item._fixtureinfo.name2fixturedefs.values()
        if any(each[-1].scope == "module" for each in fixtures):
            item.add_marker(pytest.mark.xdist_group(item.path.stem))
        if item.path.stem in WAITING:
            item.add_marker(pytest.mark.waits)


@pytest.fixture(scope="session")
def kind(request):
    kind = request.config.getoption("--server")
    binary = zk.binary()
    assert kind != zk.OURS or binary.exists(), f"{binary}: build it, or set IRONKEEPER_BIN"
    return kind


@pytest.fixture(scope="session")
def quorum_kind(kind):
    """The server under test, where it is one of an ensemble."""
    return kind


@pytest.fixture
def long(request):
    return request.config.getoption("--long")


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item, call):
    outcome = yield
    item.failed = call.excinfo is not None or getattr(item, "failed", False)
    return outcome


@pytest.fixture
def lab(request):
    lab = zk.Lab()
    yield lab
    lab.close(failed=getattr(request.node, "failed", False))


@pytest.fixture(scope="session")
def authority(tmp_path_factory):
    return certificates.CertificateAuthority(tmp_path_factory.mktemp("certificates"))


@pytest.fixture
def program_with_tls(kind, monkeypatch):
    """Rust's tests build a program that has TLS; the release that others test may have none."""
    if kind == zk.OURS and not zk.has_tls(zk.binary()):
        program = zk.REPO / "target/debug/ironkeeper"
        assert program.exists() and zk.has_tls(program), "no TLS: cargo build --features tls"
        monkeypatch.setenv("IRONKEEPER_BIN", str(program))


@pytest.fixture
def size(request):
    """How many servers there are on the network: three, or as the test's mark says."""
    return getattr(request, "param", 3)


@pytest.fixture
def network(quorum_kind, size):
    try:
        if os.geteuid() != 0:
            raise PermissionError("only root makes a network")
        network = Network(size)
    except (OSError, subprocess.CalledProcessError) as error:
        if "CI" in os.environ:
            raise
        pytest.skip(f"no network namespaces here: {error}")
    yield network
    network.close()


@pytest.fixture
def names(network):
    hosts = enumerate(network.servers, 1)
    names = NameServer(network, {f"zk{number}.test": host.ip for number, host in hosts})
    yield names
    names.close()
