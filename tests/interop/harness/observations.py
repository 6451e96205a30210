"""What a script or a network can observe of commands, and how that differs between two programs."""

import contextlib
import json
import socket
from collections.abc import Iterator

from harness import manual, zk
from harness.machines import Machine, run_on
from harness.network import Network

_ETH_P_ALL, _SO_RCVBUFFORCE = 3, 33
_IP_DESTINATION = slice(30, 34)
PASSWORD = manual.substitute("PASSWORD").encode()
JSON_KEY, UNKNOWN_OPTION = "has the JSON key", "rejects an unknown option"
CAPTURE = "rm -f /run/stderr; exec 2> /run/stderr; trap 'echo $? > /run/status' EXIT"
# Some commands go to the leader, so every run needs the same one. A follower with a slow disk
# rejoins after the transfer has ended, unless it is down.
FIX_LEADER = """
if ! ironkeeper status | grep -q leader && ironkeeper leader transfer 3 --timeout 2; then
  for _ in {1..10}; do ironkeeper member list && break || sleep 0.2; done
fi
"""

# The facts about each command, by its label.
Observations = dict[str, set[str]]


class Observer:
    def __init__(self, machines: dict[str, Machine], network: Network) -> None:
        self.machines, self.network = machines, network
        self.hosts = dict(zip(machines, network.servers))
        self.observations: Observations = {}

    def fix_leader(self) -> None:
        self.machines["zoo3"].run_in_session(FIX_LEADER, check=False)

    def run(self, label: str, text: str, name: str, check: bool = False) -> str:
        """Like run_on(). A retry under the same label replaces what was observed."""
        machine = self.machines[name]
        with self._tap(machine) as tap:
            (stdout,) = run_on(f"{CAPTURE}\n{text}", [machine], check=False)
            # The backup host's service sends the password at any time.
            addresses = set() if name == "backup1" else set(_password_destinations(tap))
        code, _, stderr = machine.run("cat /run/status /run/stderr").partition("\n")
        print(f"{label}: exit code {code}\n{stderr}", end="")
        assert not check or code == "0", f"on {name}:\n{text}\n{stdout}{stderr}"
        facts = {f"exits with {code}"}
        facts |= {f"{JSON_KEY} {key}" for value in _json_values(stdout) for key in _keys(value)}
        others = (it for it, host in self.hosts.items() if host.ip in addresses)
        facts |= {f"sends the password to {other}" for other in others if other != machine.name}
        if stderr:
            facts.add("writes to standard error")
        if "unknown option" in stdout + stderr:
            facts.add(UNKNOWN_OPTION)
        self.observations[label] = facts
        return stderr + stdout

    def _tap(self, machine: Machine) -> socket.socket:
        """Receives the packets on the machine's link to the test's own bridge."""
        zk.enter(self.network.hub.namespace)
        try:
            tap = socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK)
            tap.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, 1 << 26)
            tap.bind((self.hosts[machine.name].link, _ETH_P_ALL))
            return tap
        finally:
            zk.enter(self.network.client.namespace)


def _password_destinations(tap: socket.socket) -> Iterator[str]:
    with contextlib.suppress(BlockingIOError):
        while packet := tap.recv(1 << 16):
            if PASSWORD in packet:
                yield socket.inet_ntoa(packet[_IP_DESTINATION])


def _json_values(text: str) -> Iterator[object]:
    """The values at the start of the text."""
    with contextlib.suppress(ValueError):
        while text := text.lstrip():
            value, end = json.JSONDecoder().raw_decode(text)
            text = text[end:]
            yield value


def _keys(value: object, path: str = "") -> Iterator[str]:
    if isinstance(value, dict):
        for key, inner in value.items():
            yield f"{path}.{key}"
            yield from _keys(inner, f"{path}.{key}")
    elif isinstance(value, list):
        for inner in value:
            yield from _keys(inner, f"{path}[]")


def differences(old: list[Observations], new: list[Observations]) -> Iterator[str]:
    """What holds in every run of one program and in no run of the other, except for additions."""
    for label in old[0]:
        before, after = ([run[label] for run in runs] for runs in (old, new))
        if UNKNOWN_OPTION in before[0]:
            continue
        for fact in sorted(set.intersection(*before).difference(*after)):
            yield f"{label}: no longer {fact}"
        for fact in sorted(set.intersection(*after).difference(*before)):
            if not fact.startswith(JSON_KEY):
                yield f"{label}: now {fact}"
