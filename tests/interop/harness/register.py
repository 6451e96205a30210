"""A compare-and-set workload on one znode that checks linearizability and the order of watches."""

import random
import threading
import time
from collections import deque

from kazoo.client import KazooClient
from kazoo.exceptions import BadVersionError, KazooException

import wire
from harness import zk
from wire import flag, string

TICK = 500  # a lost leader is given up after syncLimit (5) ticks, a learner after initLimit (10)


class Client(threading.Thread):
    """Counts one znode up by compare-and-set, reads back, and keeps a history to be checked."""

    def __init__(self, addresses):
        super().__init__(daemon=True)
        self.won, self.doubtful, self.faults = [], [], []
        self.stopping, self.last_version = False, -1
        self.client = KazooClient(addresses, timeout=10, randomize_hosts=True)
        self.client.start(30)

    def run(self):
        while not self.stopping:
            try:
                self.step()
            except BadVersionError:
                pass
            except KazooException:
                time.sleep(0.05)
            except Exception as error:
                self.faults.append(f"{type(error).__name__}: {error}")
                return

    def step(self):
        data, stat = self.client.get("/register")
        if stat.version < self.last_version:
            self.faults.append(f"read version {stat.version} after {self.last_version}")
        self.last_version = max(self.last_version, stat.version)
        if int(data) != stat.version:
            self.faults.append(f"version {stat.version} holds {data}")
        target = stat.version + 1
        try:
            self.client.set("/register", str(target).encode(), stat.version)
        except BadVersionError:
            raise
        except KazooException:
            self.doubtful.append(target)
            raise
        self.won.append(target)
        self.last_version = target

    def end(self):
        self.stopping = True
        self.join(40)
        self.client.stop()
        self.client.close()


class Watching(threading.Thread):
    """Watches the same znode over raw connections, so that it sees what comes in which order: no
    read may show a change before its event is there."""

    def __init__(self, ensemble):
        super().__init__(daemon=True)
        self.servers, self.faults = list(ensemble), []
        self.stopping, self.events = False, 0

    def run(self):
        while not self.stopping:
            try:
                self.watch(random.choice(self.servers).address)
            except OSError:
                time.sleep(0.05)

    def watch(self, address):
        connection = wire.Connection(address, "w", deque(maxlen=1))
        with connection.socket as socket:
            socket.settimeout(2)
            if connection.connect() is None:
                return
            while (armed := self.read(connection, True)) and not self.stopping:
                version, _ = armed
                told = False
                while not told and not self.stopping:
                    answer = self.read(connection, False)
                    if answer is None:
                        return
                    seen, told = answer
                    if seen > version and not told:
                        self.faults.append(f"{address}: {seen} seen before the change of {version}")
                    time.sleep(0.001)

    def read(self, connection, watch):
        """Version, and whether an event came before it; None when the connection is of no use."""
        xid = connection.send(wire.GET_DATA, string("/register") + flag(watch))
        told = False
        while (body := connection.read()) is not None:
            reader = wire.Reader(body)
            got, _zxid, error = reader.int(), reader.int(8), reader.int()
            if got == -1:
                self.events += 1
                told = True
            elif got == xid and error == 0:
                reader.buffer()
                reader.at += 32
                return reader.int(), told
            else:
                return None
        return None

    def end(self):
        self.stopping = True
        self.join(40)


def begin(ensemble):
    """Four clients that count, and one that watches them."""
    setup = KazooClient(ensemble.addresses)
    setup.start(30)
    setup.create("/register", b"0")
    setup.stop()
    setup.close()
    clients = [Client(ensemble.addresses) for _ in range(4)]
    for client in clients:
        client.start()
    writes(clients, 20)
    watching = Watching(ensemble)
    watching.start()
    return clients, watching


def writes(clients, count, deadline=60):
    goal = sum(len(c.won) for c in clients) + count
    zk.wait_for(f"{count} writes", lambda: sum(len(c.won) for c in clients) >= goal, deadline)


def settle(ensemble, clients):
    """Everything works again, and the history holds together."""
    for server in ensemble:
        server.wait_serving(60)
    writes(clients, 20)
    for client in clients:
        client.end()
    faults = [fault for client in clients for fault in client.faults]
    assert not faults, faults[:5]
    won = [version for client in clients for version in client.won]
    assert len(won) == len(set(won)), "two clients won the same version"
    doubtful = {version for client in clients for version in client.doubtful}
    for server in ensemble:
        reader = KazooClient(server.address)
        reader.start(30)
        reader.sync("/register")
        data, stat = reader.get("/register")
        reader.stop()
        reader.close()
        assert int(data) == stat.version >= max(won)
        # Every version up to the last comes from a write, acknowledged or indeterminate.
        assert set(range(1, stat.version + 1)) <= set(won) | doubtful
