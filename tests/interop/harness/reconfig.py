"""Changes and reads the membership of an ensemble."""

from kazoo.client import KazooClient
from kazoo.exceptions import NewConfigNoQuorumError

import wire
from harness import tree, zk
from harness.ensembles import synced
from wire import flag, string


def reconfigure(ensemble, joining, leaving, members=None):
    """Connects to the leader, because other servers may close the connection before replying."""
    admin = KazooClient(ensemble.leader().address, timeout=20)
    admin.start(30)
    admin.add_auth("digest", "super:test")

    def done():
        try:
            return admin.reconfig(joining, leaving, members)
        except NewConfigNoQuorumError:
            return None  # A server is still rejoining.

    zk.wait_for("the reconfiguration", done)
    admin.stop()
    admin.close()


def membership(server):
    reader = synced(server)
    data = tree.answer(reader, wire.GET_DATA, string("/zookeeper/config") + flag(False)).text()
    reader.end()
    return data.decode()


def make_standalone(server):
    """Makes the next start standalone. Returns a function that restores the membership."""
    members = server.config
    lines = {k: v for k, v in members.items() if not k.startswith("server.")}
    own = {"clientPort": server.port, "clientPortAddress": "127.0.0.1"}
    server.config = lines | own
    myid = server.data / "myid"
    number = myid.read_text()
    myid.unlink()

    def back():
        server.config = members
        myid.write_text(number)

    return back
