"""Our client library against Apache's Java client: in the same situations they give the same
results, states and events, in the same order. With --long, also against Java's server.

Session `a` is the one under test. `b` changes and observes the tree over a sound network.
"""

import contextlib
import struct

import pytest

from harness import sasl, scripted_clients, zk

OPEN = "31:world:anyone"
PLAIN = f"0 {OPEN} -1"
CLOSE_SESSION = struct.pack(">iii", 8, 1, -11)
WITH_PATH = [
    f"create PATH x {PLAIN}", f"create PATH x 2 {OPEN} -1", "delete PATH -1", "exists PATH",
    "get PATH", "set PATH x -1", "ls PATH", "count PATH", "ephemerals PATH", "getacl PATH",
    f"setacl PATH {OPEN} -1", "sync PATH", "addwatch PATH 0", "unwatch PATH 3",
    "multi create,PATH,0", "multi create,PATH,2", "multi ttl,PATH,60000", "multi delete,PATH,-1",
    "multi set,PATH,-1", "multi check,PATH,-1", "multi get,PATH", "multi ls,PATH",
]  # fmt: skip


class Stage:
    """A fresh server and a fresh client process, for one run of a situation."""

    def __init__(self, lab, kind, command, stack):
        self.lab, self.kind, self.command, self.stack = lab, kind, command, stack
        self.runners = []

    def client(self, *flags):
        command = self.command(flags)
        self.runners.append(self.stack.enter_context(scripted_clients.running(command, flags)))
        return self.runners[-1]

    def begin(self, chroot="", timeout=30_000):
        """Returns the clients' process, and the network of session `a`."""
        server = self.lab.server(self.kind, flags=["-Dzookeeper.extendedTypesEnabled=true"])
        self.stack.callback(server.start().kill)
        network = scripted_clients.Proxy(server.port)
        self.stack.callback(network.close)
        client = self.client()
        client.ask(f"b connect {server.address} 30000")
        client.ask(f"a connect {network.address}{chroot} {timeout}")
        client.do("b await SyncConnected\na await SyncConnected\na state\na timeout")
        return client, network


def operations(stage):
    client, _ = stage.begin(timeout=999_000)
    for mode in range(7):
        ttl = 600_000 if mode > 4 else -1
        path = client.do(f"a create /m{mode} x {mode} {OPEN} {ttl}").removeprefix("ok ")
        client.do(f"a get {path}\na create {path}/child null {PLAIN}\na get {path}/child")
    client.do(f"""
        a create /m0 x {PLAIN}
        a create /é grüße {PLAIN}
        a create /ttl x 5 {OPEN} 0
        a create /ttl x 5 {OPEN} {2**40}
        a create /acl x 0 none -1
        a create /acl x 0 31:ip:nonsense -1
        a create /acl x 0 31:auth: -1
        a create /large *900000 {PLAIN}
        a get /large
        a repeat set /large *900000 12 12
        a repeat get /large x 12 12
        a set /m0 '' 0
        a set /m0 y 0
        a get /m0
        a ls /
        a count /
        a ephemerals /
        a ephemerals /m3
        a setacl /m0 none -1
        a setacl /é 1:world:anyone 7
        a setacl /é 1:world:anyone 0
        a getacl /é
        a set /é x -1
        a delete /m0 -1
        a delete /m0/child 7
        a delete /m0/child 0
        a delete / -1
        a sync /
        a config
        a reconfig 1
        a multi
        a multi create,/t,0 create,/t/s,2 create,/t/c,4 ttl,/t/l,600000 set,/t,0 check,/t,1
        a multi delete,/t/c,-1 check,/t,0 set,/t,-1
        a multi create,/u,5
        a multi create,/u,99
        a multi ttl,/u,0
        a multi get,/t ls,/t get,/missing
        a multi get,/t delete,/t,-1
        a multi delete,/t,-1 get,/t
    """)
    for path in ["''", "relative", "/t/", "/t//x", "/t/..", "/t/\x01", "/missing/x"]:
        client.do("\n".join(f"a {line}".replace("PATH", path) for line in WITH_PATH))
    client.do("""
        a events
        a close
        a await Closed
        a state
        a get /t
        a close
        b exists /m1
    """)


def chroot(stage):
    client, network = stage.begin(chroot="/app")
    client.do(f"""
        a exists / watch
        a create /x x {PLAIN}
        b multi create,/app,0 create,/app2,0 create,/app2/config,0
        a delete / -1
        a multi delete,2/config,-1
        a ls / watch
        a create /x x {PLAIN}
        a create /x/ x 2 {OPEN} -1
        a multi create,/y,0 set,/x,-1
        a multi check,/x,-1 delete,/missing,-1
        a multi get,/x ls,/
        a count /
        a config
        a get /y watch
        a addwatch /x 1
        a events
    """)
    with outage(client, network):
        client.do("b set /app/y new -1")
    client.do("""
        a events
        b set /app/x new -1
        a unwatch /x 5
        a events
        b count /app2
        c connect 127.0.0.1:1/app/ 30000
        c connect /app 30000
    """)


@contextlib.contextmanager
def outage(client, network):
    network.cut()
    client.do("a await Disconnected")
    yield
    network.heal()
    client.do("a await SyncConnected")


def watches(stage):
    client, network = stage.begin()
    arm = """
        a get /data watch
        a ls /parent watch
        a exists /new watch
        a get /absent watch
        a exists /doomed watch
    """
    change = """
        b set /data x -1
        b create /parent/ x 2 31:world:anyone -1
        b multi create,/new,0 create,/absent,0 delete,/doomed,-1
        b multi delete,/absent,-1 set,/data,-1
    """
    client.do("b multi create,/data,0 create,/parent,0 create,/doomed,0")
    restore = "a events\nb multi delete,/new,-1 create,/doomed,0\na events"
    for script in [arm, change, restore, arm]:
        client.do(script)
    # One watch of each kind: the clients restore those of one kind in different orders.
    client.do("a unwatch /doomed 2")
    with outage(client, network):
        client.do(change)
    for script in [restore, arm, "a addwatch /data 0\na addwatch /parent 1"]:
        client.do(script)
    with outage(client, network):
        client.do("a get /data\na unwatch /new 2\na unwatch /new 2 local")
    client.do(change)
    client.do("a events\na get /data watch\na ls /data watch")
    for kind in [1, 1, 2, 5, 4, 3]:
        client.do(f"a unwatch /data {kind}\na events")
    client.do("b set /data y -1\na events")


def digests(stage):
    client, network = stage.begin()
    client.do("a auth digest bob:secret\na create /own x 0 31:auth: -1\na getacl /own\nb get /own")
    with outage(client, network):
        client.do("a auth digest eve:other")
    client.do("""
        a get /own
        a whoami
        a auth unknown x
        a await AuthFailed
        a state
        a get /own
    """)


def sasl_logins(stage):
    server = sasl.serve(stage.lab, stage.kind, "-Dzookeeper.fips-mode=false")
    stage.stack.callback(server.kill)
    for password in ["bobsecret", "wrong"]:
        file = server.directory / f"{password}.conf"
        file.write_text(
            f'Client {{ {sasl.MODULE} required username="bob" password="{password}"; }};'
        )
        flags = [f"-Djava.security.auth.login.config={file}", "-Dzookeeper.fips-mode=false"]
        client = stage.client(*flags)
        client.ask(f"a connect {server.address} 30000")
        if password == "wrong":
            # Only Java reports a connection before the login.
            assert "AuthFailed" in client.ask("a await AuthFailed")
        else:
            client.do("a await SyncConnected\na whoami")
        client.do("a create /own x 0 31:auth: -1\na getacl /own\na state")


def read_only(stage):
    # Without local sessions, Java's read-only server grants none.
    config = {"localSessionsEnabled": "true", "localSessionsUpgradingEnabled": "true"}
    ensemble = stage.lab.ensemble([stage.kind] * 2, config, ["-Dreadonlymode.enabled=true"])
    stage.stack.callback(ensemble.kill)
    ensemble[1].start(wait=False)
    zk.wait_for("read-only mode", lambda: ensemble[1].mode() == "read-only", 60)
    client = stage.client()
    for name, words in [("a", "30000 read-only"), ("b", "30000")]:
        client.ask(f"{name} connect {ensemble[1].address} {words}")
    client.do(f"""
        a await ConnectedReadOnly
        a state
        a ls /
        a create /x x {PLAIN}
        a multi create,/x,0
        b ls /
    """)
    ensemble[2].start()
    # The election may pass through read-only mode again.
    client.ask("a await SyncConnected")
    client.do(f"a state\na create /x x {PLAIN}\nb await SyncConnected\nb get /x")


def expiry_by_the_server(stage):
    client, network = stage.begin()
    client.do(f"a create /lock x 1 {OPEN} -1\nb exists /lock watch")
    network.inject(CLOSE_SESSION)
    client.do("b await NodeDeleted\na await Disconnected")
    network.heal()
    client.do("a await Expired\na state\na get /lock\na multi check,/,-1\na close\na events")


def silence_during_a_large_write(stage):
    client, network = stage.begin(timeout=12_000)
    client.do(f"a create /lock x 1 {OPEN} -1\nb exists /lock watch")
    network.fail_after(1000, "requests", is_silent=True)
    # To Java's client, a TCP handshake counts as hearing from a server.
    scripted_clients.shut_down(network.listener)
    client.do("a repeat set /lock *900000 20 20\na await Disconnected")
    assert client.do("b get /lock").startswith("ok x"), "the lock went before its holder knew"
    client.do("b await NodeDeleted\na await Expired\na state\na get /lock")


def failures_within_a_request(stage):
    client, network = stage.begin()
    client.do(f"a create /lock x 1 {OPEN} -1\na create /value old {PLAIN}")
    # More than a ping or its reply.
    for direction, count in [("requests", 1000), ("replies", 50)]:
        network.fail_after(count, direction)
        client.do("a set /value *100000 -1\na await Disconnected")
        network.heal()
        client.do("a await SyncConnected\na get /value\na ephemerals /")
    # A request that exceeds jute.maxbuffer ends the connection.
    client.do("a set /value *2000000 -1\na await SyncConnected\na get /value")


SITUATIONS = [
    operations, chroot, watches, digests, sasl_logins, read_only, expiry_by_the_server,
    silence_during_a_large_write, failures_within_a_request,
]  # fmt: skip


@pytest.fixture(scope="module")
def program(tmp_path_factory):
    return scripted_clients.build(tmp_path_factory.mktemp("library"))


@pytest.mark.long(keep=["operations"])
@pytest.mark.parametrize("situation", SITUATIONS, ids=lambda it: it.__name__)
def test_the_library_behaves_like_javas_client(lab, kind, program, long, situation):
    def transcript(server, command):
        with contextlib.ExitStack() as stack:
            stage = Stage(lab, server, command, stack)
            situation(stage)
            return [line for runner in stage.runners for line in runner.transcript]

    java, ours = scripted_clients.java_command, lambda _: [program]
    expected = transcript(zk.JAVA if long else kind, java)
    assert transcript(kind, ours) == expected
    if long:
        assert transcript(zk.JAVA, ours) == expected
        assert transcript(kind, java) == expected
