"""Session IDs in an ensemble whose server IDs have the same lowest byte."""

import itertools

import pytest

from harness import sessions, zk
from harness.ensembles import CONFIG, put

pytestmark = pytest.mark.usefixtures("only_ours")

LOCAL = {"localSessionsEnabled": "true", "localSessionsUpgradingEnabled": "true"}
IDS_PER_HOUR = 3_600_000 << 16


@pytest.mark.parametrize(
    "first, config", [(zk.OURS, {}), (zk.JAVA, LOCAL)], ids=["global", "local-with-java"]
)
def test_servers_with_the_same_lowest_byte(lab, first, config):
    ensemble = lab.ensemble([first] + [zk.OURS] * 3, CONFIG | config, observers=[4])
    ids = [1, 257, 513, 2**40 + 1]
    for server, own in zip(ensemble, ids):
        (server.data / "myid").write_text(f"{own}\n")
        for old, new in enumerate(ids, 1):
            server.config[f"server.{new}"] = server.config.pop(f"server.{old}")
    ensemble.start_led_by_last()
    clients = [sessions.connect(server, 20000) for server in ensemble]
    for one, other in itertools.combinations(clients, 2):
        assert abs(one.session - other.session) > IDS_PER_HOUR
    for number, client in enumerate(clients):
        assert client.session >> 56 == 1
        put(client, f"/n{number}")
    sessions.session_moves(ensemble[2], ensemble[1])
