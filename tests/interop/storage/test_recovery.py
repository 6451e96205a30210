"""A member with corrupt files never wins an election, and resyncs without an operator."""

import itertools
import os
import subprocess

import pytest

from harness import corruption, tree, zk
from harness.corruption import (
    CORRUPT,
    NO_QUORUM,
    RECOVERED,
    assert_all_serve,
    assert_idle_for,
    assert_idle_until,
    assert_no_intact_quorum,
    assert_recovered,
    current_log,
    data_files,
    fill,
    running_ensemble,
    wait_logged,
)
from harness.ensembles import Loads
from harness.histories import SameLeader, errors, eventually, run_epochs, write
from harness.zk import kill, launch, start

pytestmark = corruption.ours_only

# How far the corrupt server's log reaches, relative to the intact one that starts with it.
POSITIONS = ("an-epoch-ahead", "ahead", "level", "behind")
ORDERS = ("corrupt-first", "intact-first", "all-at-once")
SAMPLE = [
    (corruption.gap, "ahead", "corrupt-first"),
    (corruption.epochs_without_data, "an-epoch-ahead", "intact-first"),
    (corruption.wiped, "ahead", "intact-first"),
    (corruption.shortened_log, "ahead", "intact-first"),
    (corruption.zero_tailed_log, "level", "all-at-once"),
    (corruption.only_a_snapshot, "ahead", "corrupt-first"),
    (corruption.corrupt_snapshots, "behind", "corrupt-first"),
]


def pytest_generate_tests(metafunc):
    if metafunc.function is test_no_acknowledged_write_is_lost:
        matrix = list(itertools.product(corruption.FAULTS, POSITIONS, ORDERS))
        cases = matrix if metafunc.config.getoption("--long") else SAMPLE
        metafunc.parametrize("fault,position,order", cases)


def stopped_at(lab, position, **options):
    """A stopped ensemble and its acknowledged paths. Server 1 holds all of them. Server 3, which
    wins ties in elections, is ready to be corrupted and at `position` relative to server 2."""
    ensemble, paths = running_ensemble(lab, **options)
    complete, partner, victim = ensemble
    if position == "an-epoch-ahead":
        kill(*ensemble)
        start(complete, victim)
    elif position == "ahead":
        stop_member(ensemble, partner)
    paths += fill(victim, "main")
    if position == "behind":
        stop_member(ensemble, victim)
        paths += write(ensemble, "late")
    alive = [server for server in ensemble if server.alive]
    zk.wait_for("equal logs", lambda: len({corruption.last_logged(s) for s in alive}) == 1)
    kill(*sorted(alive, key=lambda server: server.mode() == "leader"))
    return ensemble, paths


def stop_member(ensemble, server):
    """Kills it and waits until the others serve."""
    server.kill()
    ensemble.leader()
    assert_all_serve((other for other in ensemble if other.alive), [])


def test_no_acknowledged_write_is_lost(lab, fault, position, order):
    ensemble, paths = stopped_at(lab, position)
    complete, partner, victim = ensemble
    fault(victim)
    old_files = data_files(victim)
    if order == "all-at-once":
        launch(victim, partner, complete)
    else:
        for server in (victim, partner) if order == "corrupt-first" else (partner, victim):
            launch(server)
        wait_logged(partner, "Election connection established with server 3")
        assert_idle_for([victim, partner], 1)  # An election is final after 200 ms.
        launch(complete)
    assert_all_serve(ensemble, paths)
    assert_recovered(victim, fault, old_files)
    for server in (complete, partner):
        assert CORRUPT not in current_log(server)
        assert not list(server.data.rglob("set-aside.*"))


def test_each_fault_under_load(lab, long):
    ensemble, paths = running_ensemble(lab)
    rotating = zip(corruption.FAULTS, itertools.cycle(ensemble))
    retry = {"max_tries": -1, "delay": 0.05, "max_delay": 0.2}
    with Loads(ensemble, count=2, connection_retry=retry) as loads:
        for fault, victim in itertools.product(corruption.FAULTS, ensemble) if long else rotating:
            print(f"{fault.__name__} on {victim.address}")
            zk.wait_for("files to corrupt", lambda victim=victim: stop_if_corruptible(victim), 120)
            fault(victim)
            old_files = data_files(victim)
            start(victim)
            assert_recovered(victim, fault, old_files)
            loads.advance(5)
        loads.assert_nobody_lost()
    assert_all_serve(ensemble, paths + loads.acknowledged())


def stop_if_corruptible(server):
    """Stops the server if its files are ready to be corrupted. It shuts down cleanly, because after
    a crash under load the loss of an unacknowledged tail would rightly go unreported."""
    if not corruption.is_corruptible(server):
        return False
    server.stop()
    if corruption.is_corruptible(server):
        return True
    start(server)  # It rolled its log in the meantime.
    return False


@pytest.mark.parametrize("fault", (corruption.gap, corruption.wiped))
def test_the_recovering_state_survives_restarts(lab, fault):
    ensemble, paths = stopped_at(lab, "ahead")
    complete, partner, victim = ensemble
    fault(victim)
    launch(victim, partner)
    assert_no_intact_quorum(victim, partner)
    kill(victim, partner)
    assert (victim.version_2 / "memberState").exists()
    old_files = data_files(victim)
    victim.flags.append("-Dreadonlymode.enabled=true")
    launch(victim)
    assert_idle_for([victim], 3)  # Read-only mode would start after 2 s.
    assert data_files(victim) == old_files
    victim.kill()
    victim.flags.pop()
    launch(victim, partner)
    assert_no_intact_quorum(victim, partner)
    launch(complete)
    assert_all_serve(ensemble, paths)
    wait_logged(victim, RECOVERED)
    # It counts towards a quorum again.
    kill(*ensemble)
    start(victim, partner)
    assert_all_serve([victim, partner], paths)
    assert not errors(victim)


def status_errors(server):
    """The standard error of a failing `zkServer.sh status`."""
    done = subprocess.run(
        [zk.REPO / "bin/zkServer.sh", "--config", server.directory, "status"],
        env=os.environ | {"ZOO_LOG_DIR": str(server.directory), "IRONKEEPER": str(zk.binary())},
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert done.returncode != 0
    return done.stderr


@pytest.mark.parametrize("with_page", (2, 3), ids=("page-on-intact", "page-on-corrupt"))
def test_the_lack_of_an_intact_quorum_is_explained(lab, with_page):
    ensemble, _ = stopped_at(lab, "level")
    _, partner, victim = ensemble
    corruption.gap(victim)
    ensemble[with_page].config |= zk.with_http()
    held = f"{corruption.last_logged(partner):#x}"
    launch(partner, victim)
    assert_no_intact_quorum(partner, victim)

    def check():
        page = ensemble[with_page].http("/overview")
        assert page
        texts = [page[2].decode()]
        for server in (partner, victim):
            lines = [line for line in current_log(server).splitlines() if NO_QUORUM in line]
            texts += [lines[-1], status_errors(server)]
        for text in texts:
            assert NO_QUORUM in text
            for part in ("server 1", "server 2", "server 3", held, "ironkeeper recover"):
                assert part in text.lower()

    eventually(check)


@pytest.mark.parametrize(
    "fault", (corruption.gap, corruption.corrupt_log, corruption.corrupt_snapshots)
)
def test_a_corrupt_standalone_server_refuses_to_start(lab, fault):
    server = lab.server(zk.OURS, flags=tree.FLAGS + corruption.SMALL_LOGS)
    run_epochs([server], "early")
    fill(server.start(), "main")
    server.kill()
    fault(server)
    old_files = data_files(server)
    for _ in range(2):
        assert server.start(wait=False).process.wait(30) != 0
        assert any(str(server.data) in line for line in errors(server))
        assert data_files(server) == old_files


@pytest.mark.parametrize("fault,number", ((corruption.gap, 2), (corruption.wiped, 1)))
def test_one_of_two_voters_repairs_the_other(lab, fault, number):
    ensemble, paths = running_ensemble(lab, [zk.OURS] * 2)
    victim = ensemble[number]
    paths += fill(victim, "main")
    victim.kill()
    fault(victim)
    old_files = data_files(victim)
    launch(victim)
    assert_all_serve(ensemble, paths)
    assert_recovered(victim, fault, old_files)


def test_a_corrupt_member_resyncs_from_a_java_leader(lab):
    ensemble = corruption.new_ensemble(lab, [zk.OURS, zk.OURS, zk.JAVA]).start_led_by_last()
    victim, paths = ensemble[1], write(ensemble, "early")
    victim.stop()
    start(victim)
    with SameLeader(ensemble):
        for fault in (corruption.gap, corruption.corrupt_log, corruption.epochs_without_data):
            paths += fill(victim, fault.__name__)
            victim.kill()
            fault(victim)
            old_files = data_files(victim)
            launch(victim)
            assert_all_serve(ensemble, paths)
            assert_recovered(victim, fault, old_files)


def test_a_wiped_java_member_cannot_establish_a_lagging_leader(lab):
    ensemble, paths = stopped_at(lab, "ahead")
    complete, lagging, java = ensemble
    corruption.wiped(java.become(zk.JAVA))
    launch(lagging, java)
    noticed = "server 3 has an empty disk"
    assert_idle_until([lagging, java], "Java's vote", lambda: noticed in current_log(lagging))
    assert_idle_for([lagging, java], 2)
    launch(complete)
    assert_all_serve(ensemble, paths)
