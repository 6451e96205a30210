"""The znode commands against Java servers, and across a failover."""

import base64
import json
import os
import subprocess

import pytest
from kazoo.client import KazooClient
from kazoo.security import make_acl, make_digest_acl

from harness import backups, manual, zk
from harness.operator_commands import FAILED, NOT_AUTHORIZED, REFUSED, run, start

pytestmark = pytest.mark.usefixtures("only_ours")
KINDS = [zk.OURS, zk.JAVA]
LOGIN = {"IRONKEEPER_USER": "user", "IRONKEEPER_PASSWORD": "secret"}
SEARCH = "## Find the znodes whose value contains a text"


@pytest.fixture
def connect():
    clients = []

    def connected(server):
        clients.append(KazooClient(server.address, auth_data=[("digest", "user:secret")]))
        clients[-1].start()
        return clients[-1]

    yield connected
    for client in clients:
        client.stop()
        client.close()


def start_import(export, path, servers, *options):
    """`export` is a file. No ACL in it names the user."""
    with export.open() as file:
        command = [zk.binary(), "import", path, "--server", servers, *options]
        variables = os.environ | {"IRONKEEPER_USER": "importer", "IRONKEEPER_PASSWORD": "any"}
        return subprocess.Popen(
            command, stdin=file, stdout=subprocess.PIPE, text=True, env=variables
        )


def imported(export, path, server, *options, code=0):
    with start_import(export, path, server.address, "--json", *options) as process:
        report = json.loads(process.communicate(timeout=180)[0])
    assert process.returncode == code, report
    return report


def write_export(file, parents, children):
    """Returns the number of znodes. The parents' ACL excludes the importer."""
    lines = [{"path": "/", "data": None, "acl": ["world:anyone:cdrwa"]}]
    for parent in range(parents):
        lines.append({"path": f"/{parent:04}", "data": "", "acl": ["world:anyone:dr"]})
        lines += [
            {"path": f"/{parent:04}/{child:04}", "data": "x", "acl": ["world:anyone:r"]}
            for child in range(children)
        ]
    whole = [{"format": "ironkeeper-export", "version": 1}, *lines, {"end": True}]
    file.write_text("".join(json.dumps(line, separators=(",", ":")) + "\n" for line in whole))
    return len(lines)


def run_examples(server, directory, wanted=lambda _: True):
    """Returns the output of each code block in the manual's page."""
    (directory / "ironkeeper").symlink_to(zk.binary())
    variables = {"IRONKEEPER_SERVER": server.address, "PATH": f"{directory}:{os.environ['PATH']}"}
    outputs = []

    def execute(text, _hosts, _check):
        # timeout ends the whole process group, including a watch.
        shell = ["timeout", "60", "bash", "-ec", text]
        environment = os.environ | variables
        outputs.append(subprocess.check_output(shell, cwd=directory, env=environment, text=True))
        return outputs[-1:]

    manual.run_page("conf/docs/reference/znode-commands.md", execute, wanted=wanted)
    return outputs


@pytest.mark.parametrize("implementation", [zk.JAVA, pytest.param(zk.OURS, marks=pytest.mark.long)])
def test_the_examples_in_the_manual(lab, implementation, tmp_path):
    run_examples(lab.server(implementation).start(), tmp_path)


def test_the_searches_in_the_manual_find_exactly_the_matching_values(lab, connect, tmp_path):
    server = lab.server(zk.OURS).start()
    client = connect(server)
    values = {
        "config/mode": b"active",
        "large \\ value": b"active\n" + bytes(range(256)) * 3_000,
        "null": None,
        "other/active": b"\0activ\xffe",
        # Its Base64 contains the text.
        "other/base64": base64.b64decode("AAAAactiveAA"),
    }
    for name, value in values.items():
        client.create(f"/shop/{name}", value, makepath=True)
    client.create("/shop/owner", b"active", ephemeral=True)
    outputs = run_examples(server, tmp_path, lambda heading: heading == SEARCH)
    exported, listed = ([it for it in out.splitlines() if it.startswith("/")] for out in outputs)
    assert exported == ["/config/binary", "/config/mode", "/large \\ value"]
    assert listed == [f"/shop{path}" for path in [*exported, "/owner"]]


@pytest.mark.long
@pytest.mark.parametrize("kinds", [KINDS, KINDS[::-1]], ids=["to Java", "from Java"])
def test_a_subtree_is_copied_exactly(lab, connect, kinds, tmp_path):
    source, target = (lab.server(kind).start() for kind in kinds)
    old, new = connect(source), connect(target)
    private = [make_digest_acl("user", "secret", all=True)]
    shared = [*private, make_acl("world", "anyone", read=True)]
    znodes = {
        "": (b"", None),
        "/binary": (bytes(range(256)) * 3_000, None),
        "/null": (None, None),
        "/shared": ("张\u3000三\n".encode(), shared),
        "/shared/张\u3000三": (b"secret", private),
        "/shared/张\u3000三/a": (b"", private),
    }
    for path, (data, acl) in znodes.items():
        old.create(f"/from{path}", data, acl)
    old.create("/from/ephemeral", ephemeral=True)
    run("cli", "-server", source.address, "create", "-c", "/from/container")
    denied = run("export", "/from", "--server", source.address, code=NOT_AUTHORIZED)
    assert "hides the password digests in the ACL of /from/shared" in denied.stderr
    export = tmp_path / "export"
    export.write_text(run("export", "/", "--server", f"{source.address}/from", env=LOGIN).stdout)

    assert imported(export, "/to", target)["created"] == len(znodes) + 1
    for path, (data, _) in znodes.items():
        assert new.get(f"/to{path}")[0] == data
        assert new.get_acls(f"/to{path}")[0] == old.get_acls(f"/from{path}")[0]
    assert new.exists("/to/container") and not new.exists("/to/ephemeral")
    assert imported(export, "/to", target)["unreadable"] == 2
    new.set("/to/null", b"")
    new.set_acls("/to/shared/张\u3000三", [make_acl("world", "anyone", all=True)])
    assert "differ: 2" in imported(export, "/to", target, code=FAILED)["error"]
    new.set_acls("/to/shared/张\u3000三/a", [make_acl("world", "anyone", all=True)])
    assert imported(export, "/to", target, "--overwrite")["overwritten"] == 3
    assert run("export", "/to", "--server", target.address, env=LOGIN).stdout == export.read_text()


@pytest.mark.long
def test_conditions_and_filters_with_java(lab, connect):
    server = lab.server(zk.JAVA).start()
    client = connect(server)

    def command(*words, code=0):
        return run(*words, "--server", server.address, code=code, env=LOGIN)

    command("put", "/t/data", "x", "--parents", "--acl", "auth::cdrwa")
    command("put", "/t/data", "y", "--create", code=REFUSED)
    command("put", "/t/data", "y", "--version", 1, code=REFUSED)
    command("put", "/t/data", "z", "--version", 0, "--acl", "auth::cdrwa")
    command("put", "/t/empty/a", "", "--parents", code=REFUSED)
    command("put", "/t/empty/a", "", "--parents", "--acl", "world:anyone:cdrwa")
    stat = json.loads(command("stat", "/t/data", "--json").stdout)
    assert (stat["version"], stat["acl"][0][:12]) == (1, "digest:user:")
    client.create("/t/held/lock", ephemeral=True, makepath=True)
    listed = json.loads(command("ls", "/t/held", "--long", "--json").stdout)["children"]
    assert [(it["name"], int(it["ephemeral_owner"], 16)) for it in listed] == [
        ("lock", client.client_id[0])
    ]
    choice = json.loads(command("delete", "/t", "-R", "--empty", "--dry-run", "--json").stdout)
    assert choice == {"znodes": ["/t/empty/a", "/t/empty"], "deleted": 2, "dry_run": True}
    command("delete", "/t", "-R", "--empty")
    command("delete", "/t", "-R", "--older-than", "1h")
    assert command("ls", "/t", "-R").stdout == "/t\n/t/data\n/t/held\n/t/held/lock\n"
    command("delete", "/t", "-R", "--older-than", "0s")
    assert command("ls", "/t", "-R").stdout == "/t\n/t/held\n/t/held/lock\n"


def test_delete_after_java_was_seeded_with_another_snapshot(lab, connect):
    old = backups.standalone(lab).start()
    client = connect(old[1])
    # The walk reaches /app/z last, when the deletions have taken the new server past its zxids.
    for number in range(30):
        client.create(f"/app/z/{number}", makepath=True)
    for pending in [client.create_async(f"/app/{number}") for number in range(1_100)]:
        pending.get()
    old.run("backup", lab.directory / "backup")
    (snapshot,) = (lab.directory / "backup").rglob("snapshot.*")
    new = lab.server(zk.JAVA)
    new.version_2.mkdir(parents=True, exist_ok=True)
    (new.version_2 / "snapshot.0").write_bytes(snapshot.read_bytes())
    new.start()
    assert "not atomic" not in run("export", "/app", "--server", new.address).stderr
    assert "znodes: 1132" in run("delete", "/app", "-R", "--server", new.address).stdout


@pytest.mark.long
def test_batches_shrink_to_the_packet_limit_of_java(lab, tmp_path):
    server = lab.server(zk.JAVA, flags=["-Djute.maxbuffer=8000"]).start()
    count = write_export(tmp_path / "export", 2, 1_000)
    assert imported(tmp_path / "export", "/t", server)["created"] == count
    assert f"znodes: {count}" in run("delete", "/t", "-R", "--server", server.address).stdout


@pytest.mark.long
@pytest.mark.parametrize("implementation", KINDS)
def test_commands_outlast_the_loss_of_the_leader(lab, implementation, tmp_path):
    ensemble = lab.ensemble([implementation] * 3).start()
    servers = ",".join(server.address for server in ensemble)
    export = tmp_path / "export"
    count = write_export(export, 100, 500)

    def fail_over_during(process, has_begun):
        """Returns the rest of the output."""
        leader = ensemble.leader()
        zk.wait_for("the command to begin", has_begun, 120)
        leader.kill()
        assert process.poll() is None
        output = process.stdout.read()
        assert process.wait() == 0
        leader.start()
        return output

    def exists(path):
        return run("stat", path, "--server", servers, code=None).returncode == 0

    with start("watch", "/marker", "--json", "--server", servers) as watch:
        try:
            events = (json.loads(line)["event"] for line in watch.stdout)
            assert next(events) == "watching"
            with start_import(export, "/t", servers) as process:
                assert f"created: {count}," in fail_over_during(process, lambda: exists("/t"))
            run("put", "/marker", "x", "--server", servers)
            # A follower of IronKeeper may keep its clients during an election.
            if (event := next(events)) != "created":
                assert (event, next(events)) == ("disconnected", "reconnected")
        finally:
            watch.kill()
    with start("export", "/t", "--server", servers) as process:
        rest = fail_over_during(process, process.stdout.readline)
        assert rest == export.read_text().partition("\n")[2]
    with start("delete", "/t", "--recursive", "--server", servers) as process:
        report = fail_over_during(process, lambda: not exists("/t/0000/0000"))
        assert report == f"Deleted /t (znodes: {count})\n"
    assert not exists("/t")
