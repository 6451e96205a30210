"""The audit log: who changed what, in Java's words, in a file of its own."""

import re

import wire
from harness import tree, zk
from wire import create

FLAGS = [*tree.FLAGS, "-Dzookeeper.audit.enable=true", "-Dzookeeper.log.level=info"]


def audited(file):
    """(level, fields) of each line; sessions by the order in which they come."""
    sessions, lines = {}, []
    for line in file.read_text().splitlines():
        found = re.search(r" (INFO|ERROR) .*Slf4jAuditLogger:? (.*)", line)
        if found:
            fields = dict(field.split("=", 1) for field in found[2].split("\t"))
            # Java has the ids of a client in any order.
            fields["user"] = sorted(fields["user"].split(","))
            if "session" in fields:
                number = len(sessions)
                fields["session"] = sessions.setdefault(fields["session"], number)
            lines.append((found[1], list(fields.items())))
    return lines


def in_order(lines):
    """Java deletes what goes with a session in any order."""
    kept = [line for line in lines if not is_ephemeral(line)]
    return kept + sorted(filter(is_ephemeral, lines), key=str)


def is_ephemeral(line):
    return dict(line[1])["operation"].startswith("ephemeral")


def as_known(line, to):
    """Java does not know the type of each node that a multi has created."""
    level, fields = line
    names = dict(to[1])
    return level, [field for field in fields if field[0] in names or field[0] != "znode_type"]


def test_java_s_lines(lab):
    """Creates of every kind, multis, refusals, ACLs, nodes that go with their session."""
    told = {}
    for kind in (zk.OURS, zk.JAVA):
        server = lab.server(kind, flags=FLAGS)
        logs = server.directory / "logs"
        server.flags.append(f"-Dzookeeper.log.dir={logs}")
        server.start()
        for connection in tree.write(server):
            connection.end()
        server.stop()
        file = logs / "zookeeper_audit.log" if kind == zk.OURS else server.log
        told[kind] = in_order(audited(file))
    ours, java = told[zk.OURS], told[zk.JAVA]
    assert len(java) > 50
    assert [as_known(*pair) for pair in zip(ours, java, strict=True)] == java


def test_clients_write_no_fields(lab):
    server = lab.server(zk.OURS, flags=FLAGS)
    server.flags.append(f"-Dzookeeper.log.dir={server.directory}")
    server.start()
    client = tree.client(server)
    tree.must(client, wire.CREATE, create("/a\tresult=success\n", b""), error=-8)
    client.end()
    server.stop()
    lines = (server.directory / "zookeeper_audit.log").read_text().splitlines()
    assert [line.split("result=")[-1] for line in lines] == ["success", "failure", "invoked"]
