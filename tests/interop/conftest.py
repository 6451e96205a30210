"""Fixtures of the interop tests: `lab` makes servers, `kind` is the server under test."""

import os
import subprocess

import pytest

# Failed assertions in the harness then show their operands, as those in tests do.
pytest.register_assert_rewrite("harness")

from harness import certificates, ensembles, failures, tiers, transports, zk
from harness.cpu_times import CpuTimes
from harness.model.tally import Tally
from harness.network import NameServer, Network
from harness.prerequisites import unavailable
from harness.shards import Shard, shares_fixtures

# Each of these can keep two cores busy, so they do not run at the same time.
HEAVY = {"test_failover", "test_handshakes", "test_kazoo", "test_manual", "test_stability"}
# Starting Log4j Core would add a sixth to the cost of each JVM. The benchmarks keep it.
SIMPLE_LOGGER = [
    "-Dlog4j.provider=org.apache.logging.log4j.simple.internal.SimpleProvider",
    "-Dlog4j2.simplelogLevel=WARN",
    "-Dlog4j2.simplelogShowdatetime=true",
    "-Dlog4j2.simplelogDateTimeFormat=yyyy-MM-dd HH:mm:ss,SSS",
    "-Dzookeeper.jmx.log4j.disable=true",
]


def pytest_addoption(parser):
    parser.addoption(
        "--server",
        default=zk.OURS,
        choices=(zk.OURS, zk.JAVA, zk.OLD_JAVA),
        help="the server under test; a Java one proves the tests themselves",
    )
    parser.addoption("--long", action="store_true", help="the long forms of the tests")
    parser.addoption("--shard", metavar="I/N", help="only the Ith of N shares of the tests")
    parser.addoption(
        "--seeds", type=seeds, help="the histories of storage/test_model.py, such as 7,100-120"
    )
    parser.addoption(
        "--cpu-times", type=int, metavar="N", help="show the cost of each file and the top N tests"
    )


def pytest_configure(config):
    config.pluginmanager.register(tiers)
    config.pluginmanager.register(failures)
    config.pluginmanager.register(Tally())
    if (shard := config.getoption("--shard")) is not None:
        config.pluginmanager.register(Shard(shard))
    if (count := config.getoption("--cpu-times")) is not None:
        config.pluginmanager.register(CpuTimes(count))
    zk.JVM_OPTIONS.extend(SIMPLE_LOGGER)
    if config.getoption("--long"):
        ensembles.Load.pause = 0


def seeds(text):
    ranges = (part.partition("-") for part in text.split(","))
    return [n for first, _, last in ranges for n in range(int(first), int(last or first) + 1)]


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items):
    """Tests that share servers of their module stay with one worker; all others go to any."""
    for item in items:
        if item.path.stem in HEAVY:
            item.add_marker(pytest.mark.xdist_group("heavy"))
        elif shares_fixtures(item):
            item.add_marker(pytest.mark.xdist_group(item.path.stem))


def pytest_runtest_logreport(report):
    """Shows a worker's failure at once. The summary at the end adds the servers' logs."""
    if report.failed and hasattr(report, "node"):
        print(f"\nFAILED {report.nodeid} ({report.when})\n{report.longreprtext}", flush=True)


@pytest.fixture(scope="session")
def kind(request):
    kind = request.config.getoption("--server")
    if kind == zk.OURS:
        binary = zk.binary()
        remedy = "run `cargo build --release --features tls`, or set IRONKEEPER_BIN"
        assert binary.exists() and zk.has_tls(binary), f"No TLS build at {binary}: {remedy}"
    return kind


@pytest.fixture(scope="session")
def quorum_kind(kind):
    """The server under test, where it is one of an ensemble."""
    return kind


@pytest.fixture(scope="session")
def only_ours(kind):
    if kind != zk.OURS:
        pytest.skip("Java lacks this feature")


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
    failures.keep_logs(request.node, lab)
    lab.close(failed=getattr(request.node, "failed", False))


@pytest.fixture(scope="session")
def authority(tmp_path_factory):
    return certificates.CertificateAuthority(tmp_path_factory.mktemp("certificates"))


@pytest.fixture(params=["plaintext", *transports.SECURE])
def transport(request):
    """How the clients under test reach the servers."""
    if request.param == "plaintext":
        return transports.PLAINTEXT
    return transports.SECURE[request.param](request.getfixturevalue("authority"))


@pytest.fixture
def size(request):
    """How many servers there are on the network: three, or as the test's mark says."""
    return getattr(request, "param", 3)


@pytest.fixture
def network(quorum_kind, size):
    try:
        if os.geteuid() != 0:
            raise PermissionError("root is required")
        network = Network(size)
    except (OSError, subprocess.CalledProcessError) as error:
        unavailable(f"cannot create network namespaces: {error}")
    yield network
    network.close()


@pytest.fixture
def names(network):
    hosts = enumerate(network.servers, 1)
    names = NameServer(network, {f"zk{number}.test": host.ip for number, host in hosts})
    yield names
    names.close()
