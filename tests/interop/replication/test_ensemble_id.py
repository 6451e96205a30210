"""The ensemble ID keeps ensembles apart, and never keeps a member out."""

import os
import re
import subprocess

import pytest
from kazoo.client import KazooClient

from harness import backups, corruption, histories, zk
from harness.certificates import CertificateAuthority
from harness.corruption import assert_all_serve, current_log, new_ensemble, wait_logged
from harness.histories import SameLeader, assert_no_alarm, write
from harness.latency import slow_links
from harness.model.two_ensembles import TwoEnsembles
from harness.operator_commands import REFUSED, UNHEALTHY, Cluster
from harness.reconfig import make_standalone, reconfigure
from harness.zk import kill, launch, start

pytestmark = pytest.mark.usefixtures("only_ours")

FOREIGN = "of another ensemble"
# One for each mistake. All fail on release 0.3.0.
SAMPLE = (0, 4, 5)
DYNAMIC = {"reconfigEnabled": "true"}


def pytest_generate_tests(metafunc):
    if "seed" in metafunc.fixturenames:
        offset = int(os.environ.get("SIM_OFFSET", "0"))
        default = range(offset, offset + 60) if metafunc.config.getoption("--long") else SAMPLE
        metafunc.parametrize("seed", metafunc.config.getoption("--seeds") or default)


def stored_id(server):
    file = server.version_2 / "ensembleId"
    fields = file.read_text().split(",") if file.exists() else []
    return fields[0] if "true" in fields else None


def common_id(servers):
    def agreed():
        ids = {stored_id(server) for server in servers}
        return len(ids) == 1 and ids.pop()

    return zk.wait_for("one committed ID", agreed)


def serving(lab, **options):
    """An ensemble, its znodes and its ID."""
    ensemble = new_ensemble(lab, **options).start()
    return ensemble, write(ensemble, f"of-{ensemble[1].port}"), common_id(ensemble)


def move(servers, number, known_to):
    """Gives a server other peer ports, in the configuration of the servers `known_to`."""
    key = f"server.{number}"
    rest = servers[number].config[key].split(":", 3)[3]
    line = f"127.0.0.1:{zk.free_port()}:{zk.free_port()}:{rest}"
    for server in known_to:
        server.config[key] = line


def run_remedy(message):
    subprocess.run(re.search("'(rm [^']+)'", message)[1].split(), check=True)


# ---- other ensembles ---------------------------------------------------------------------------


def test_two_ensembles(lab, seed):
    TwoEnsembles(lab, seed).run()


def test_a_wrong_line_replaces_no_connection_and_both_sides_log_it(lab):
    production, paths, own = serving(lab)
    # An empty one would wait; see test_second_ensemble.py.
    staging, _, _ = serving(lab)
    staging.stop()
    for server in staging:
        server.config["server.2"] = production[2].config["server.2"]
    # A line in the log is the only trace of a replaced connection.
    connected = "Election connection established with server"
    for number in (1, 3):
        wait_logged(production[2], f"{connected} {number}")
    with SameLeader(production):
        start(staging[1], staging[3])
        assert common_id([staging[1], staging[3]]) != own
        before = current_log(production[2]).count(connected)
        for number in (1, 3):
            wait_logged(production[2], f"server {number} {FOREIGN}")
            wait_logged(staging[number], f"server 2 {FOREIGN}: its ensemble ID is {own}")
    assert current_log(production[2]).count(connected) == before
    assert_no_alarm(production, paths)


def test_a_foreign_disk_is_set_aside_even_without_digests(lab):
    flags = ["-Dzookeeper.digest.enabled=false"]
    (ensemble, paths, own), (other, foreign, _) = (serving(lab, flags=flags) for _ in range(2))
    kill(*ensemble, *other)
    histories.restore(other[3].version_2, ensemble[3])
    launch(*ensemble)
    assert_all_serve(ensemble, paths)
    assert common_id(ensemble) == own
    assert "Ensemble ID mismatch" in current_log(ensemble[3])
    assert not histories.missing(next(ensemble[3].data.glob("set-aside.*")), foreign)


@pytest.mark.parametrize("has_id", (True, False))
def test_the_disk_of_a_copy_does_not_replace_a_reconfigured_original(lab, has_id):
    ensemble, paths, own = serving(lab, config=DYNAMIC)
    line = f"127.0.0.1:{zk.free_port()}:{zk.free_port()}:observer;{zk.free_port()}"
    reconfigure(ensemble, f"server.9={line}", None)
    paths += write(ensemble, "reconfigured")
    ensemble.stop()
    copy = new_ensemble(lab, config=DYNAMIC)
    for original, server in zip(ensemble, copy, strict=True):
        original.keeps_config = True
        histories.restore(original.version_2, server)
    histories.run_epochs(copy.servers, "copy-1", "copy-2")
    histories.restore(copy[3].version_2, ensemble[3])
    if not has_id:
        (ensemble[3].version_2 / "ensembleId").unlink()
    for server in reversed(ensemble.servers):
        launch(server)
    assert_all_serve(ensemble.servers[:2], paths)
    assert corruption.paths_on(ensemble[1]) == set(paths)
    assert common_id(ensemble.servers[:2]) == own


def test_the_disk_of_a_copy_that_kept_one_original_line_has_no_vote(lab):
    ensemble, paths, _ = serving(lab)
    ensemble.stop()
    copy = new_ensemble(lab)
    for original, server in zip(ensemble, copy, strict=True):
        histories.restore(original.version_2, server)
        server.config["server.1"] = original.config["server.1"]
    histories.run_epochs(copy.servers[1:], "copy-1", "copy-2")
    histories.restore(copy[3].version_2, ensemble[3])
    launch(ensemble[3], ensemble[1])
    wait_logged(ensemble[1], "Its data is from other hosts")
    launch(ensemble[2])
    assert_all_serve(ensemble.servers[:2], paths)
    assert corruption.paths_on(ensemble[1]) == set(paths)


def test_the_logged_command_resolves_two_ids_for_the_same_data(lab):
    (ensemble, paths, own), (other, _, _) = serving(lab), serving(lab)
    kill(*ensemble, *other)
    (other[1].version_2 / "ensembleId").rename(ensemble[1].version_2 / "ensembleId")
    pair = ensemble.servers[:2]
    launch(*pair)
    corruption.assert_idle_until(pair, "the remedy", lambda: FOREIGN in current_log(pair[0]))
    pair[0].stop()
    run_remedy(current_log(pair[0]))
    launch(pair[0])
    assert_all_serve(pair, paths)
    assert common_id(pair) == own


def test_commands_do_not_combine_ensembles(lab):
    cluster, other = Cluster(lab).start(), Cluster(lab)
    own, backup = common_id(cluster.servers), lab.directory / "backup"
    write(cluster.servers, "own")
    assert f"Ensemble ID: {own}\n" in cluster.run("member", "list").stdout
    cluster.run("backup", backup)

    cluster[3].stop()
    other[3].port = cluster[3].port
    other[3].config["admin.serverPort"] = cluster[3].config["admin.serverPort"]
    for server in other.servers:
        server.config["server.3"] = cluster[3].config["server.3"]
    common_id(other.start().servers)
    listed = cluster.run("member", "list", via=cluster[1], code=UNHEALTHY)
    assert "2 of 3 voters" in listed.stdout and own in listed.stdout
    assert "Ensemble ID mismatch" in listed.stderr

    before = backups.files(backup)
    other.run("backup", backup, "--dry-run", code=REFUSED)
    refusal = other.run("backup", backup, code=REFUSED).stderr
    assert backups.files(backup) == before
    run_remedy(refusal)
    assert other.json("backup", backup)["gap"]


@pytest.mark.parametrize("created_in", ("snapshot", "log"))
def test_a_backup_continues_with_the_successors_of_its_ensemble_only(lab, created_in):
    cluster, backup = Cluster(lab).start(), lab.directory / "backup"
    common_id(cluster.servers)
    if created_in == "log":
        cluster.run("backup", backup)
    for name in ("first", "second"):
        write(cluster.servers, name)
    point = cluster.json("backup", backup)["restore_points"][-1]["last_zxid"]
    kill(*cluster.servers)

    unrelated = Cluster(lab).start()
    write(unrelated.servers, "first")
    common_id(unrelated.servers)
    assert "Ensemble ID mismatch" in unrelated.run("backup", backup, code=REFUSED).stderr
    kill(*unrelated.servers)

    def assert_continues(successor):
        new = common_id(successor.start().servers)
        write(successor.servers, new)
        warnings = successor.run("backup", backup).stderr
        assert "gap in the backup" in warnings and f" to {new}" in warnings
        kill(*successor.servers)

    for _ in range(2):
        restored = Cluster(lab)
        for server in restored.servers:
            backups.restore(server, backup, "--to-zxid", point)
        assert_continues(restored)
    # Older volumes move to new hosts, without their ID.
    moved = Cluster(lab)
    for old, server in zip(cluster.servers, moved.servers, strict=True):
        histories.restore(old.version_2, server)
        (server.version_2 / "ensembleId").unlink()
    assert_continues(moved)
    histories.wipe_disk(*moved.servers)
    assert_continues(moved)


# ---- members -----------------------------------------------------------------------------------


@pytest.mark.parametrize("initial", ("true", "false"))
def test_hosts_are_renamed_one_at_a_time_while_one_is_down(lab, initial):
    ensemble, paths, own = serving(lab, config=DYNAMIC | {"initialMembership": initial})
    ensemble[3].stop()
    for server in ensemble:
        server.stop()
        for number in (1, 2, 3):
            line = server.config[f"server.{number}"]
            server.config[f"server.{number}"] = line.replace("127.0.0.1", "LocalHost", 1)
        server.start()
    assert_no_alarm(ensemble, paths)
    assert common_id(ensemble) == own


def test_a_member_that_missed_the_move_of_a_quorum_completes_the_next_one(lab):
    ensemble, paths, old = serving(lab)
    kill(*ensemble)
    for number in (1, 2):
        move(ensemble, number, ensemble)
    start(ensemble[1], ensemble[2])
    paths += write(ensemble, "moved")
    new = common_id(ensemble.servers[:2])
    ensemble[2].kill()
    start(ensemble[3])
    start(ensemble[2])
    assert_no_alarm(ensemble, paths)
    assert common_id(ensemble) == new != old


@pytest.mark.parametrize("change", ("name", "address"))
def test_a_survivor_fails_back_from_another_line_of_its_own(lab, change):
    """From another address, its data looks like a clone's, so it needs the logged remedy."""
    ensemble, paths, _ = serving(lab, config={"standaloneEnabled": "false"})
    assert_all_serve(ensemble, paths)
    kill(*ensemble)
    survivor, returning, last = ensemble
    original = dict(survivor.config)
    line = original["server.1"].replace(
        "127.0.0.1", "localhost" if change == "name" else "127.0.0.2", 1
    )
    survivor.config |= {"server.1": line, "server.2": None, "server.3": None}
    paths += write([survivor.start()], "outage")
    common_id([survivor])
    survivor.stop()
    survivor.config = original
    launch(survivor, returning)
    if change == "address":
        wait_logged(survivor, "stop server 2 and delete its file ensembleId")
        wait_logged(returning, "Its data is from other hosts")
        returning.stop()
        run_remedy(current_log(returning))
        launch(returning)
    assert_all_serve([survivor, returning], paths)
    launch(last)
    assert_all_serve(ensemble, paths)


@pytest.mark.parametrize("has_data", (False, True))
def test_an_observer_adopts_a_later_membership_from_a_voter_that_it_does_not_list(lab, has_data):
    ensemble = new_ensemble(lab, config=DYNAMIC | {"standaloneEnabled": "false"})
    first, observer, added = ensemble
    voter = {n: f"server.{n}={first.config[f'server.{n}']}" for n in (1, 2, 3)}
    observing = {n: line.replace("participant", "observer") for n, line in voter.items()}

    def configure(server, version, *lines):
        file = server.directory / f"zoo.cfg.dynamic.{version}"
        file.write_text("\n".join(lines))
        server.config |= {f"server.{n}": None for n in voter} | {"dynamicConfigFile": file}
        server.keeps_config = True

    configure(observer, "100000000", voter[1], observing[2])
    paths = []
    if has_data:
        configure(first, "100000000", voter[1], observing[2])
        configure(added, "0", voter[1], observing[3])
        start(*ensemble)
        common_id(ensemble)
        observer.kill()
        for n in (3, 2):
            reconfigure(ensemble, voter[n], None)
            paths += write([added], f"with-{n}")
        first.kill()
    else:
        configure(added, "200000000", voter[2], voter[3])
        launch(added)
    launch(observer)
    assert_all_serve([observer, added], paths)
    assert {observer.mode(), added.mode()} == {"leader", "follower"}


def test_another_observer_line_keeps_the_id(lab):
    ensemble, _, own = serving(lab)
    ensemble.stop()
    line = f"127.0.0.1:{zk.free_port()}:{zk.free_port()}:observer"
    for server in ensemble:
        server.config["server.9"] = line
    assert common_id(ensemble.start()) == own


def test_members_behind_proxies_form_an_ensemble_and_replace_a_disk(lab, request):
    """No two servers have the same name for any of them."""
    ensemble = new_ensemble(lab)
    for own, server in enumerate(ensemble, 1):
        for number in (1, 2, 3):
            _, quorum, election, rest = server.config[f"server.{number}"].split(":", 3)
            if number != own:
                proxy = backups.StallingProxy(int(election), 1 << 60)
                request.addfinalizer(proxy.close)
                election = proxy.address.split(":")[1]
            host = "0.0.0.0" if number == own else "127.0.0.1"
            server.config[f"server.{number}"] = f"{host}:{quorum}:{election}:{rest}"
    paths, own = write(ensemble.start(), "before"), common_id(ensemble)
    for server in (ensemble[1], ensemble[3]):
        server.stop()
        histories.wipe_disk(server)
        server.start()
    assert_no_alarm(ensemble, paths)
    assert common_id(ensemble) == own


@pytest.mark.long
def test_distant_members_with_tls_and_wildcards_agree_and_repair_a_foreign_disk(lab, network):
    """With a wildcard, each server must ask its peers' addresses which process listens there."""
    authority, keystore = CertificateAuthority(lab.directory), lab.directory / "keystore.pem"
    names = ",".join(f"IP:{host.ip}" for host in network.servers)
    files = authority.issue("server", extensions=f"subjectAltName={names}")
    keystore.write_text("".join(file.read_text() for file in files))
    config = {"tickTime": 2000, "sslQuorum": "true", "ssl.quorum.keyStore.location": keystore}
    config["ssl.quorum.trustStore.location"] = authority.pem
    ensemble = lab.ensemble([zk.OURS] * 3, config, network=network)
    for number, server in enumerate(ensemble, 1):
        key = f"server.{number}"
        server.config[key] = server.config[key].replace(server.host, "0.0.0.0", 1)
    # A round trip takes longer than a server waits for a peer's first notification.
    with slow_links(network, delay=0.25, jitter=0.05, loss=0.01):
        write(ensemble.start(), "foreign", 1)
        foreign = common_id(ensemble)
        kill(*ensemble)
        volume = histories.backup(ensemble[3])
        histories.wipe_disk(*ensemble)
        paths, own = write(ensemble.start(), "own", 1), common_id(ensemble)
        kill(*ensemble)
        histories.restore(volume, ensemble[3])
        launch(*ensemble)
        assert_all_serve(ensemble, paths)
        assert common_id(ensemble) == own != foreign
        assert "Ensemble ID mismatch" in current_log(ensemble[3])


@pytest.mark.parametrize("tls", (False, True))
def test_a_rehearsal_is_no_foreign_server(lab, tls):
    cluster = Cluster(lab, tls=tls).start()
    own = common_id(cluster.servers)
    assert "Digest: equal" in cluster.run("rehearse", "--duration", 0).stdout
    assert common_id(cluster.servers) == own
    assert not any(FOREIGN in current_log(server) for server in cluster.servers)


@pytest.mark.long
def test_a_second_migration_after_the_other_disks_were_replaced(lab):
    ensemble, paths, old = serving(lab)

    def restart(server, kind, wipe=False):
        server.stop()
        if wipe:
            histories.wipe_disk(server)
        server.become(kind).start()
        ensemble.wait_serving()
        paths.extend(write(ensemble, f"step-{len(paths)}"))

    for wipe in (False, True):
        for server in ensemble:
            restart(server, zk.JAVA, wipe and server is not ensemble[3])
        for server in ensemble:
            restart(server, zk.OURS)
        assert_all_serve(ensemble, paths)
        assert common_id(ensemble) == old or wipe


@pytest.mark.parametrize("hosts", ("same", "new"))
@pytest.mark.parametrize("command", ("restore", "recover"))
def test_a_repair_keeps_the_id_on_the_same_hosts_only(lab, command, hosts):
    source, paths, old = serving(lab)
    kill(*source)
    volume = histories.backup(source[1])
    ensemble = source if hosts == "same" else new_ensemble(lab)
    if command == "restore":
        for server in ensemble:
            backups.restore(server, volume)
    else:
        histories.restore(volume, ensemble[1])
        ensemble[1].config_file()
        corruption.recover(ensemble[1])
        start(ensemble[1], ensemble[2])
    launch(*(server for server in ensemble if not server.alive))
    assert_all_serve(ensemble, paths)
    assert (common_id(ensemble) == old) == (hosts == "same")


def grown_to_five(lab):
    """An ensemble whose initial server lines list three members, and the lines of all five."""
    ensemble = new_ensemble(lab, [zk.OURS] * 5, config=DYNAMIC | {"initialMembership": "true"})
    initial, later = ensemble.servers[:3], ensemble.servers[3:]
    lines = {f"server.{n}": ensemble[n].config[f"server.{n}"] for n in range(1, 6)}
    for number, server in enumerate(ensemble, 1):
        server.keeps_config = False
        server.config |= {f"server.{n}": None for n in (4, 5) if n != number}
    start(*initial)
    start(*later)
    reconfigure(ensemble, ",".join(f"{key}={lines[key]}" for key in ("server.4", "server.5")), None)
    return ensemble, lines


def test_empty_initial_members_accept_a_later_one_only_after_recover(lab):
    ensemble, _ = grown_to_five(lab)
    initial = ensemble.servers[:3]
    paths = write(ensemble, "reconfigured")
    kill(*ensemble)
    start(*ensemble)
    paths += write(ensemble, "restarted")
    kill(*ensemble)
    histories.wipe_disk(*initial)
    for server in initial:
        server.config["db.autocreate"] = "false"
    launch(*ensemble)
    wait_logged(ensemble[1], "This server has no server.")
    assert not any(server.mode() for server in ensemble)
    ensemble[5].stop()
    assert "Members: 1, 2, 3, 4, 5" in corruption.recover(ensemble[5])
    launch(ensemble[5])
    assert_all_serve(ensemble, paths)
    assert "Membership edited" not in ensemble[5].log.read_text()


def test_an_empty_member_with_mostly_replaced_lines_follows_once_they_are_updated(lab):
    ensemble, lines = grown_to_five(lab)
    empty, survivor = ensemble[3], ensemble[5]
    reconfigure(ensemble, None, "1,2")
    kill(ensemble[1], ensemble[2])
    paths = write(ensemble.servers[2:], "replaced")
    assert_all_serve(ensemble.servers[2:], paths)
    kill(*ensemble.servers[2:])
    histories.wipe_disk(empty)
    assert "Members: 3, 4, 5\n" in corruption.recover(survivor)
    launch(empty, survivor)
    wait_logged(empty, "Election connection established with server 5")
    wait_logged(empty, "No leader for")
    assert not empty.mode()
    empty.kill()
    empty.config |= lines | {"server.1": None, "server.2": None}
    launch(empty)
    assert_all_serve([empty, survivor], paths)


def test_recover_takes_the_membership_from_the_lines_after_java(lab):
    ensemble, lines = grown_to_five(lab)
    paths = write(ensemble, "grown")
    assert_all_serve(ensemble, paths)
    kill(*ensemble)
    # Java starts from the lines, so servers 4 and 5 are no longer members.
    members = ensemble.servers[:3]
    start(*(server.become(zk.JAVA) for server in members))
    paths += write(members, "java")
    assert_all_serve(members, paths)
    kill(*members)
    survivor, *lost = (server.become(zk.OURS) for server in members)
    histories.wipe_disk(*lost)
    survivor.config["server.4"] = lines["server.4"]
    survivor.config_file()
    assert "Members: 1, 2, 3, 4\n" in corruption.recover(survivor, "--dry-run")
    survivor.config["server.4"] = None
    survivor.config_file()
    assert "Members: 1, 2, 3\n" in corruption.recover(survivor)
    launch(*members)
    assert_all_serve(members, paths)


def test_a_recovered_server_with_a_wrong_line_does_not_take_an_empty_member(lab):
    production, paths, _ = serving(lab, config=DYNAMIC)
    kill(*production)
    staging = new_ensemble(lab, [zk.OURS] * 5, config=DYNAMIC)
    for server in staging:
        server.keeps_config = True
        server.config |= {"server.1": None, "server.2": None}
        server.config["server.3"] = production[3].config["server.3"]
    start(staging[4], staging[5])
    write([staging[4], staging[5]], "staging")
    kill(staging[4], staging[5])
    corruption.recover(staging[5])
    histories.wipe_disk(production[3])
    launch(production[3], staging[5])
    wait_logged(production[3], "Election connection established with server 5")
    wait_logged(production[3], "No leader for")
    assert not production[3].mode()
    launch(production[1], production[2])
    assert_all_serve(production, paths)


def test_a_member_keeps_its_id_while_it_runs_standalone(lab):
    ensemble, paths, old = serving(lab)
    kill(*ensemble)
    rejoin = make_standalone(ensemble[1])
    paths += write([ensemble[1].start()], "alone")
    ensemble[1].stop()
    rejoin()
    histories.wipe_disk(ensemble[2], ensemble[3])
    start(ensemble[1], ensemble[2])
    start(ensemble[3])
    assert_no_alarm(ensemble, paths)
    assert common_id(ensemble) == old


def test_removed_servers_observe_and_join_again_with_their_old_volumes(lab):
    ensemble = new_ensemble(lab, [zk.OURS] * 5, config=DYNAMIC)
    lines = {n: ensemble[n].config[f"server.{n}"] for n in (4, 5)}
    for number, server in enumerate(ensemble, 1):
        for n, line in lines.items():
            observer = line.replace("participant", "observer")
            server.config[f"server.{n}"] = observer if n == number else None
    start(*ensemble.servers[:3])
    own, paths = common_id(ensemble.servers[:3]), []
    for _ in range(2):
        start(ensemble[4], ensemble[5])
        assert common_id(ensemble) == own
        reconfigure(ensemble, ",".join(f"server.{n}={line}" for n, line in lines.items()), None)
        zk.wait_for("five voters", lambda: ensemble[4].mode() == ensemble[5].mode() == "follower")
        assert_no_alarm(ensemble, paths)
        kill(ensemble[4], ensemble[5])
        reconfigure(ensemble, None, "4,5")
        paths += write(ensemble, f"three-{len(paths)}")


def test_a_removed_server_that_a_pending_reconfiguration_needs_returns_by_the_logged_remedy(lab):
    config = DYNAMIC | {"syncLimit": 100, "failoverTimeoutMs": 0}
    ensemble = new_ensemble(lab, config=config).start_led_by_last()
    paths, own = write(ensemble, "before"), common_id(ensemble)
    first, removed, leader = ensemble
    line = removed.config["server.2"]
    for server in ensemble:
        server.keeps_config = True
    reconfigure(ensemble, None, "2")
    saved = re.compile(r"\.dynamic\.\w*(?<!0{8})$", re.MULTILINE)
    zk.wait_for("the saved removal", lambda: saved.search(removed.config_file().read_text()))
    paths += write(ensemble, "removed")
    admin = KazooClient(leader.address, auth_data=[("digest", "super:test")])
    admin.start()
    removed.pause()
    admin.reconfig_async(f"server.2={line}", "3", None, -1)
    for server in (first, leader):
        zk.wait_for("the proposal", (server.directory / "zoo.cfg.dynamic.next").exists)
    kill(*ensemble)
    admin.stop()
    admin.close()

    launch(*ensemble)
    wait_logged(removed, "Add a server.2= line")
    removed.process.wait(30)
    with open(re.search(r"line to (\S+);", current_log(removed))[1], "a") as file:
        file.write(f"\nserver.2={line.replace('participant', 'observer')}\n")
    launch(removed)
    assert_all_serve([first, removed], paths)
    assert common_id([first, removed]) == own
