"""Helpers for the tests of fast failover and leadership transfer."""

import ssl
import time
from collections.abc import Callable
from typing import Any

from kazoo.exceptions import ConnectionLoss

import wire
from harness import tree, zk
from harness.admin_server import SUPER, admin_command, wait_for_http
from harness.transports import PLAINTEXT, Transport

# Far longer than any test waits, so only fast failover can replace an unresponsive leader.
LONG_SYNC_LIMIT = {"tickTime": 2000, "syncLimit": 100}
HOLD_EXPIRED = "held client connections: no leader for"
DISCONNECTS = (ConnectionLoss, BrokenPipeError, ConnectionResetError, ssl.SSLEOFError)


def start(
    lab: zk.Lab,
    kinds: list[str],
    config: dict[str, Any],
    transport: Transport = PLAINTEXT,
    **options: Any,
) -> zk.Ensemble:
    """Starts an ensemble with AdminServers and a superuser. The last voter leads."""
    ensemble = lab.ensemble(kinds, config, tree.FLAGS, **options)
    transport.configure(ensemble)
    ours = [server for server in ensemble if server.kind == zk.OURS]
    for server in ours:
        server.config |= zk.with_http({"admin.serverAddress": server.host})
    ensemble.start_led_by_last()
    for server in ours:
        wait_for_http(server)
    return ensemble


def transfer(server: zk.Server, target: object = None) -> tuple[int, Any]:
    query = "" if target is None else f"?id={target}"
    return admin_command(server, f"transfer_leadership{query}", "POST", SUPER)


def make_leader(ensemble: zk.Ensemble, number: int) -> None:
    """Retries while the server is still syncing."""
    zk.wait_for(f"server {number} to lead", lambda: transfer(ensemble.leader(), number)[0] == 200)


def epoch(server: zk.Server) -> int:
    return int((server.version_2 / "currentEpoch").read_text())


def assert_stays(seconds: float, condition: Callable[[], bool]) -> None:
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        assert condition()
        time.sleep(0.05)


def next_frame(connection: wire.Connection) -> bytes:
    """Tells a closed connection from a reply that never comes."""
    frame = connection.read()
    if frame is None:
        assert connection.log[-1][1] == "-", "the server is silent"
        raise ConnectionLoss("the server closed the connection")
    return frame


def only_disconnects(error: BaseException | None) -> bool:
    """A disconnect during cleanup must not hide the failure that preceded it."""
    return error is None or (isinstance(error, DISCONNECTS) and only_disconnects(error.__context__))


def tolerating_stalls(scenario: Callable[[zk.Lab], None], attempts: int = 3) -> None:
    """Runs a scenario in which no client may be disconnected.

    Servers hold connections for a few seconds, and a stalled machine can exceed that. The
    scenario is repeated only after a disconnect, and only if a server has logged this cause."""
    for remaining in reversed(range(attempts)):
        with zk.Lab() as lab:
            try:
                return scenario(lab)
            except DISCONNECTS as error:
                logs = (server.log.read_text() for server in lab.servers if server.log.exists())
                expired = any(HOLD_EXPIRED in log for log in logs)
                if not (remaining and expired and only_disconnects(error)):
                    raise
                print(f"Repeating the scenario because a hold expired: {error!r}")
