"""Data directories and backups written by IronKeeper's releases, for record.py."""

import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import wire
from harness import admin_server, javatools, releases, tree, zk
from harness.ensembles import put, synced
from harness.operator_commands import Cluster
from harness.reconfig import reconfigure

FLAGS = ["-Dzookeeper.extendedTypesEnabled=true", "-Dzookeeper.preAllocSize=1"]
FIRST_WITH_BACKUPS = 2
FIRST_WITH_FINAL_SNAPSHOT = 6
FIRST_WITH_CONTINUED_LOG = 12


def record(directory: Path) -> None:
    """Adds each missing format, as its first release writes it."""
    for release in releases.RELEASES:
        target = directory / str(release.format)
        if target.exists():
            continue
        with zk.Lab() as lab:
            recorded = lab.directory / "recorded"
            recorded.mkdir()
            standalone(lab, release, recorded)
            member(lab, release, recorded)
            if release.format >= FIRST_WITH_FINAL_SNAPSHOT:
                stopped(lab, release, recorded)
            if release.format >= FIRST_WITH_CONTINUED_LOG:
                continued(lab, release, recorded)
            shutil.copytree(recorded, target)


def write(server: zk.Server, top: str) -> wire.Connection:
    """Writes every kind of znode. Returns the session that owns the ephemeral one."""
    client = tree.client(server)
    tree.authenticate(client, "bob:secret")
    put(client, top, f"{top}/é世")
    tree.access(client, top)
    tree.multis(client, top, wire.CREATE2)
    return client


def restart(server: zk.Server) -> None:
    server.kill()
    server.start()


def stop_and_keep(server: zk.Server, stop: Callable[[], object], target: Path) -> None:
    synced(server).end()
    lines = tree.dump(server)
    stop()
    shutil.copytree(server.version_2, target / "version-2")
    (target / "tree.txt").write_text("\n".join(lines) + "\n")


def standalone(lab: zk.Lab, release: releases.Release, target: Path) -> None:
    server = lab.server(zk.OURS, {"snapCount": 12}, [*FLAGS, tree.SUPER])
    server.program = releases.binary(release.commit)
    tree.quota(write(server.start(), "/first"), "/first")
    zk.wait_for("a snapshot", lambda: len(javatools.log_files(server.version_2, "snapshot")) > 1)
    del server.config["snapCount"]
    restart(server)
    write(server, "/second")
    stop_and_keep(server, server.kill, target / "standalone")


def stopped(lab: zk.Lab, release: releases.Release, target: Path) -> None:
    """Only the dataDir of a server with a separate dataLogDir, after a clean stop."""
    flags = [*FLAGS, tree.SUPER, "-Dzookeeper.snapshot.compression.method=snappy"]
    server = lab.server(zk.OURS, {"dataLogDir": lab.directory / "log-disk"}, flags)
    server.program = releases.binary(release.commit)
    write(server.start(), "/first")
    stop_and_keep(server, server.stop, target / "stopped")


def continued(lab: zk.Lab, release: releases.Release, target: Path) -> None:
    """A standalone server whose only log goes on after an operator's snapshot."""
    config = {"admin.enableServer": "true", "admin.serverPort": zk.free_port()}
    server = lab.server(zk.OURS, config, [*FLAGS, tree.SUPER])
    server.program = releases.binary(release.commit)
    write(server.start(), "/first")
    admin_server.wait_for_http(server)
    assert server.http("/commands/snapshot", headers=admin_server.SUPER)[0] == 200
    write(server, "/second")
    stop_and_keep(server, server.kill, target / "continued")


def member(lab: zk.Lab, release: releases.Release, target: Path) -> None:
    """One of three voters after a reconfiguration and two epochs, and two runs of a backup."""
    program = releases.binary(release.commit)
    cluster = Cluster(
        lab, config={"reconfigEnabled": "true"}, flags=FLAGS, program=program, keeps_config=True
    )
    cluster.start_led_by_last()

    def write_and_back_up(top: str) -> None:
        write(cluster[1], top).end()
        if release.format >= FIRST_WITH_BACKUPS:
            command = [program, "backup", target / "backup", *cluster.options()]
            subprocess.run(list(map(str, command)), check=True)

    quorum, election, client = (zk.free_port() for _ in range(3))
    observer = f"server.4=127.0.0.1:{quorum}:{election}:observer;127.0.0.1:{client}"
    reconfigure(cluster, observer, None)
    write_and_back_up("/first")
    restart(cluster[3])
    cluster.wait_serving()
    write_and_back_up("/second")
    stop_and_keep(cluster[3], cluster[3].kill, target / "member")
