"""Operator commands that overlap a leader transfer or a failover.

With -s, the long tests print how many runs of each command have failed."""

import contextlib
import random
import select
import socket
import socketserver
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import zk
from harness.members import Hosts, finish, ip, join
from harness.operator_commands import REFUSED, UNHEALTHY, UNREACHABLE

pytestmark = pytest.mark.usefixtures("only_ours")

NOT_SERVING = b"This ZooKeeper instance is not currently serving requests"
REJECTION = b'HTTP/1.0 200 OK\r\nContent-Type: application/json\r\n\r\n{"error":"%s"}' % NOT_SERVING
FIRST_RANGE = tuple(b"GET /commands/transactions?after=%#x&" % zxid for zxid in (0, 1 << 32))
VOTERS = (1, 2, 3)
ROUNDS = 8


class Voters(Hosts):
    """Its commands name all voters, in the order of `client_ports`."""

    def __init__(self, lab):
        super().__init__(lab, [zk.OURS] * 3, config={"admin.rateLimiterIntervalInMS": 0})
        self.client_ports = dict.fromkeys(VOTERS, self.port)
        self.admin_ports = dict.fromkeys(VOTERS, self.admin_port)

    def command(self, *words, **options):
        line = super().command(*words, **options)
        for option, ports in (("--server", self.client_ports), ("--admin", self.admin_ports)):
            line[line.index(option) + 1] = ",".join(
                f"{ip(n)}:{ports[n]}" for n in self.client_ports
            )
        if words[0] == "import":
            return ["sh", "-c", 'exec "$@" <"$0"', str(self.lab.directory / "export"), *line]
        return line

    def wait_for_leader(self):
        def leader():
            modes = [self[n].mode() for n in VOTERS]
            if modes == ["follower"] * 3:  # A member that has joined may lead.
                self.run("leader", "transfer", 1)
            return all(modes) and modes.count("leader") == 1 and modes.index("leader") + 1

        return zk.wait_for("all voters", leader, 60)

    def name_first(self, number):
        self.client_ports = {number: self.port} | self.client_ports

    def disrupt(self, how, leader):
        others = [n for n in VOTERS if n != leader]
        if how == "kill":
            self[leader].kill()
        else:
            path = f"/commands/transfer_leadership?id={random.choice(others)}"
            headers = {"Authorization": "digest super:test"}
            self[leader].http(path, "POST", headers, port=self.admin_port)

    def heal(self):
        self.start_stopped()
        return self.wait_for_leader()


@pytest.fixture
def ensemble(request, lab):
    ensemble = Voters(lab)
    yield ensemble.start()
    ensemble.close(getattr(request.node, "failed", False))


class Proxy(socketserver.ThreadingTCPServer):
    """Forwards to a port, but answers a request that starts with a key of `responses` itself, once
    for each of that key's values."""

    daemon_threads = True

    def __init__(self, host, port, responses):
        super().__init__((host, zk.free_port()), None)
        self.target, self.responses = (host, port), responses
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    def finish_request(self, client, _):
        request = client.recv(65536)
        for start, responses in list(self.responses.items()):
            with contextlib.suppress(IndexError):
                # The line end marks the greeting that precedes a session.
                if request.startswith(start) and request != b"srvr\n":
                    client.sendall(responses.pop())
                    return
        with contextlib.suppress(OSError), socket.create_connection(self.target) as server:
            server.sendall(request)
            while data := (source := select.select([client, server], [], [])[0][0]).recv(65536):
                (server if source is client else client).sendall(data)

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


def test_what_a_server_rejects_is_sent_again_and_nothing_else(ensemble, lab):
    leader = ensemble.wait_for_leader()
    ensemble.name_first(leader)
    follower, responses = leader % 3 + 1, {}
    with contextlib.ExitStack() as proxies:

        def proxy(number, port):
            return proxies.enter_context(Proxy(ip(number), port, responses)).server_address[1]

        ensemble.client_ports[follower] = proxy(follower, ensemble.port)
        ensemble.admin_ports = {n: proxy(n, ensemble.admin_port) for n in VOTERS}
        for request, response, *words in (
            (b"srvr", NOT_SERVING, "member", "list"),
            (b"srvr", b"", "member", "list"),
            (b"srvr", NOT_SERVING, "member", "remove", leader, "--dry-run"),
            (b"GET /commands/du", REJECTION, "du", "/"),
            (b"GET /commands/du", b"", "du", "/"),
            (b"GET /commands/top", REJECTION, "top"),
            (b"GET /commands/sessions", REJECTION, "session", "list"),
            (b"GET /commands/snapshot", REJECTION, "backup", lab.directory / "backup"),
            (b"GET /commands/transactions", b"", "backup", lab.directory / "backup"),
            (FIRST_RANGE, b"", "history"),
            (b"POST /commands/close_session", REJECTION, "session", "close", "0x1"),
        ):
            responses[request] = [response]
            ensemble.must(*words)
            assert not responses.pop(request), words

        # The connection closes without a response, so the request may have been applied.
        responses[b"POST /commands/transfer_leadership"] = unsent = [b""] * 2
        assert ensemble.run("leader", "transfer", follower).returncode == UNREACHABLE
        assert len(unsent) == 1


class Tally:
    """Counts the runs that have overlapped a disruption, and those of them that have failed."""

    def __init__(self, how):
        self.how, self.runs, self.failures = how, Counter(), []

    def add(self, name, done, is_correct):
        self.runs[name] += 1
        if not is_correct:
            self.failures.append((name, done.returncode, done.stdout + done.stderr))

    def check(self):
        failed = Counter(name for name, *_ in self.failures)
        for name, count in sorted(self.runs.items()):
            print(f"{self.how}: {name}: {failed[name]} of {count} runs failed")
        print(f"{self.how}: {len(self.failures)} of {self.runs.total()} runs failed")
        assert not self.failures, "\n".join(map(str, self.failures))


def is_correct(name, done, dead):
    """Whether a command has succeeded, or has reported only what the death of a voter causes."""
    if done.returncode == 0 or not dead:
        return done.returncode == 0
    if name == "member list" and done.returncode == UNHEALTHY:
        rows = [line for line in done.stdout.splitlines() if line[:1].isdigit()]
        down = [row for row in rows if not row.endswith(("healthy", "degraded"))]
        return [int(row.split()[0]) for row in down] == [dead]
    if name in ("top", "session list"):
        return done.returncode == UNHEALTHY and "not currently" not in done.stdout + done.stderr
    if name == "member remove":
        return done.returncode == REFUSED and done.stderr.endswith(f"not serving: {dead}\n")
    return name == "put" and "Check whether the value was written" in done.stderr


def repeatable_commands(directory):
    """In groups that run at the same time."""
    backup = directory / "backup"
    return [
        [("member list",), ("member remove", 1, "--dry-run"), ("session list",), ("top",)],
        [("backup", backup), ("du", "/"), ("history", "/app"), ("session close", "0x1")],
        [("get", "/app"), ("ls", "/"), ("stat", "/app"), ("put", "/app", "x"), ("export", "/app")],
        [
            ("restore", directory / "first", "--path", "/app", "--dry-run"),
            ("import", "/copy", "--overwrite"),
            ("delete", "/copy", "--recursive", "--dry-run"),
            ("rehearse", "--duration", 0),
        ],
    ]


@pytest.mark.long
@pytest.mark.parametrize("how", ["transfer", "kill"])
def test_commands_in_a_loop_across_elections(ensemble, lab, how):
    ensemble.must("put", "/app", "x")
    ensemble.must("put", "/copy", "x")
    ensemble.must("backup", lab.directory / "first")
    (lab.directory / "export").write_text(ensemble.run("export", "/app").stdout)
    tally = Tally(how)

    def loop(name, words, dead, has_begun, has_ended):
        while not has_ended.is_set():
            done = ensemble.run(*name.split(), *words)
            if has_begun.is_set():
                tally.add(name, done, is_correct(name, done, dead))

    for group in repeatable_commands(lab.directory) * ROUNDS:
        leader = ensemble.heal()
        ensemble.name_first(random.choice(VOTERS))
        state = leader if how == "kill" else None, threading.Event(), threading.Event()
        with ThreadPoolExecutor(len(group)) as pool:
            loops = [pool.submit(loop, name, words, *state) for name, *words in group]
            try:
                # So that the election meets each command at another step.
                time.sleep(random.uniform(0.2, 0.5))
                state[1].set()
                ensemble.disrupt(how, leader)
                zk.wait_leader_among([ensemble[n] for n in VOTERS if n != leader], 30)
            finally:
                state[2].set()
        for it in loops:
            it.result()
    tally.check()


@pytest.mark.long
@pytest.mark.parametrize("how", ["transfer", "kill"])
def test_changes_across_elections(ensemble, how):
    tally = Tally(how)

    def across_election(*words, **options):
        leader = ensemble.heal()
        process = ensemble.spawn(*words, **options)
        time.sleep(random.uniform(0, 0.15))
        ensemble.disrupt(how, leader)
        ensemble.heal()
        done = finish(process)
        # These are right while the killed voter is down.
        refusals = ("cannot vote for its own promotion", f"Server {leader} is not serving")
        is_refused = how == "kill" and any(it in done.stderr for it in refusals)
        tally.add(" ".join(words[:2]), done, done.returncode == 0 or is_refused)
        ensemble.wait_healthy()
        if done.returncode:
            ensemble.must(*words, **options)

    for number in range(4, 4 + ROUNDS // 2):
        across_election(*join(number, "--observer", "--id", number), on=number)
        across_election("member", "promote", number)
        across_election("member", "remove", number)
        across_election("leader", "transfer", random.choice(VOTERS))
    tally.check()
