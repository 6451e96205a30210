"""The audit log has Java's format and is written to its own file."""

import re

import pytest

import wire
from harness import tree, zk
from wire import create

FLAGS = [*tree.FLAGS, "-Dzookeeper.audit.enable=true", "-Dlog4j2.simplelogLevel=INFO"]


def parse_audit_log(file):
    """The (level, fields) of each line. Sessions are numbered in order of appearance."""
    sessions, lines = {}, []
    for line in file.read_text().splitlines():
        found = re.search(r" (INFO|ERROR) .*Slf4jAuditLogger:? (.*)", line)
        if found:
            fields = dict(field.split("=", 1) for field in found[2].split("\t"))
            # Java lists a client's identities in arbitrary order.
            fields["user"] = sorted(fields["user"].split(","))
            if "session" in fields:
                number = len(sessions)
                fields["session"] = sessions.setdefault(fields["session"], number)
            lines.append((found[1], list(fields.items())))
    return lines


def normalize_order(lines):
    """Java deletes the ephemeral znodes of a session in arbitrary order."""
    kept = [line for line in lines if not is_ephemeral(line)]
    return kept + sorted(filter(is_ephemeral, lines), key=str)


def is_ephemeral(line):
    return dict(line[1])["operation"].startswith("ephemeral")


def comparable(line, java_line):
    """Drops znode_type where Java's line lacks it, as for some znodes created by a multi."""
    level, fields = line
    names = dict(java_line[1])
    return level, [field for field in fields if field[0] in names or field[0] != "znode_type"]


def test_lines_match_java(lab):
    """Covers every create mode, multis, failures, ACLs, and the deletion of ephemeral znodes."""
    entries = {}
    for kind in (zk.OURS, zk.JAVA):
        server = lab.server(kind, flags=FLAGS)
        logs = server.directory / "logs"
        server.flags.append(f"-Dzookeeper.log.dir={logs}")
        server.start()
        for connection in tree.write(server):
            connection.end()
        server.stop()
        file = logs / "zookeeper_audit.log" if kind == zk.OURS else server.log
        entries[kind] = normalize_order(parse_audit_log(file))
    ours, java = entries[zk.OURS], entries[zk.JAVA]
    assert len(java) > 50
    assert [comparable(*pair) for pair in zip(ours, java, strict=True)] == java


@pytest.mark.parametrize("enabled", [True, False])
def test_a_start_that_fails_on_its_configuration(lab, enabled):
    entries = {}
    for kind in (zk.OURS, zk.JAVA):
        config = {"dataDir": None, "audit.enable": str(enabled).lower()}
        server = lab.server(kind, config, ["-Dlog4j2.simplelogLevel=INFO"])
        server.flags.append(f"-Dzookeeper.log.dir={server.directory}")
        assert server.start(wait=False).process.wait(60) == 2
        assert "dataDir" in server.log.read_text()
        file = server.directory / "zookeeper_audit.log" if kind == zk.OURS else server.log
        entries[kind] = parse_audit_log(file) if file.exists() else []
    assert [dict(fields)["result"] for _, fields in entries[zk.JAVA]] == ["failure"] * enabled
    assert entries[zk.OURS] == entries[zk.JAVA]


def test_clients_cannot_inject_fields(lab):
    server = lab.server(zk.OURS, flags=FLAGS)
    server.flags.append(f"-Dzookeeper.log.dir={server.directory}")
    server.start()
    client = tree.client(server)
    tree.must(client, wire.CREATE, create("/a\tresult=success\n", b""), error=-8)
    client.end()
    server.stop()
    lines = (server.directory / "zookeeper_audit.log").read_text().splitlines()
    assert [line.split("result=")[-1] for line in lines] == ["success", "failure", "invoked"]
