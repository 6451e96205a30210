"""Helpers for the tests of AdminServer commands and four-letter words."""

import json
import re

import wire
from harness import tree, zk
from wire import create, flag, string

# Java's own: the machine under it, its threads and memory, what has a thread for each learner
# there, the configuration node that each server writes for itself; and one that is ours.
JAVA_S_OWN = re.compile(
    r"zk_(jvm|open_file|max_file|approximate_data|cnxn_closed|learner|.*netty|.*jmx)"
    r"|zk_\w*(_learner_handler_qp_|_zookeeper_write_per_namespace)|zk_zxids_left"
    r"|java\.|os\.|user\.|host\.|jvm"
)
SUPER = {"Authorization": "digest super:test"}


def client_with_state(server):
    client = tree.client(server)
    tree.must(client, wire.CREATE, create("/a", b"x"))
    tree.must(client, wire.CREATE, create("/a/e", b"x", flags=1))
    tree.must(client, wire.GET_DATA, string("/a") + flag(True))
    tree.must(client, wire.GET_CHILDREN, string("/a") + flag(True))
    return client


def jackson(value, indent=""):
    """JSON as Java prints it; objects are lists of pairs."""
    if isinstance(value, dict):
        deeper = indent + "  "
        fields = [f"\n{deeper}{json.dumps(k)} : {jackson(v, deeper)}" for k, v in value.items()]
        return f"{{{','.join(fields)}\n{indent}}}" if fields else "{ }"
    if isinstance(value, list):
        return f"[ {', '.join(jackson(v, indent) for v in value)} ]" if value else "[ ]"
    return json.dumps(value, ensure_ascii=False)


def ask(server, path, method="GET", headers=None, body=None):
    """Status, and the answer if it is JSON."""
    status, headers, text = server.http(f"/commands/{path}", method, headers, body)
    if headers["Content-Type"] != "application/json":
        return status, None
    answer = json.loads(text)
    assert text.decode() == jackson(answer)
    return status, answer


def listening(server):
    return zk.wait_for("it to answer by HTTP", lambda: server.http("/commands/ruok"))


def digest(user):
    import base64
    import hashlib

    return f"{user.split(':')[0]}:{base64.b64encode(hashlib.sha1(user.encode()).digest()).decode()}"


def refused(server, body):
    status, _ = ask(server, "restore", "POST", SUPER, body)
    return status != 429 and status
