"""The warning about a quorum port that strangers can use."""

import os

import pytest

from harness import zk
from harness.operator_commands import Cluster
from harness.prerequisites import unavailable
from harness.quorum_sasl import ALL, STEPS, jaas_flags

WARNING = "Quorum authentication is disabled"
# Reserved for benchmarks, but not private. It exists only in the server's own network namespace.
ADDRESS = "198.18.0.1"
ISOLATE = f'ip link set lo up && ip address add {ADDRESS} dev lo && exec "$@"'
EVERYWHERE = {"quorumListenOnAllIPs": "true", "server.2": f"{ADDRESS}:2889:3889:observer"}
CASES = {
    "default": (False, {}, True),
    "all-addresses": (False, EVERYWHERE, True),
    "sasl-offered": (False, STEPS[0], True),
    "sasl-outgoing": (False, STEPS[0] | STEPS[1], True),
    "sasl-required": (False, ALL, False),
    "tls-offered": (True, {"sslQuorum": "false", "portUnification": "true"}, True),
    "tls-outgoing": (True, {"portUnification": "true"}, True),
    "tls-anonymous": (True, {"ssl.quorum.clientAuth": "want"}, True),
    "tls-required": (True, {}, False),
}


@pytest.mark.parametrize("case", CASES)
def test_only_required_authentication_silences_the_warning(only_ours, lab, case):
    if os.geteuid() != 0:
        unavailable("network namespaces need root")
    tls, settings, is_open = CASES[case]
    member = {"server.1": f"{ADDRESS}:2888:3888", "standaloneEnabled": "false"}
    config = member | {"initLimit": 10, "syncLimit": 5} | settings
    server = Cluster(lab, [zk.OURS], tls, config, jaas_flags(lab.directory))[1]
    (server.data / "myid").write_text("1")
    server.launcher = ["unshare", "--net", "sh", "-c", ISOLATE, "sh"]
    server.start(wait=False)
    server.wait_logged("leading - broadcast")
    if is_open:
        zk.wait_for("the warning", lambda: WARNING in server.log.read_text(), 5)
    server.stop()
    assert (WARNING in server.log.read_text()) == is_open
