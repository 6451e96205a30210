"""Servers whose disks tell different stories: a volume of another ensemble, an older backup, lost
disks, a lost log file. Whoever serves has what its leader has; what the majority was told is done
stays done; and nobody gives up the only copy of anything, or stays out, without a word."""

import itertools
import time

import pytest

from harness import tree, zk
from harness.ensembles import Loads, lead_without_followers, wait_leader_among
from harness.histories import (
    SameLeader,
    assert_no_alarm,
    assert_safe,
    assert_stays_safe,
    assert_well,
    backup,
    backup_with,
    begin,
    errors,
    kill,
    live,
    lose_disk,
    restore,
    soon,
    start,
    wake,
    write,
)  # fmt: skip
from harness.reconfig import reconfigure

ORDERS = list(itertools.permutations((1, 2, 3)))


@pytest.fixture(params=ORDERS, ids=str)
def order(request, long):
    """In which they start: in the short form upwards and downwards."""
    if not long and request.param not in (ORDERS[0], ORDERS[-1]):
        pytest.skip("only in the long form")
    return request.param


@pytest.fixture(autouse=True)
def ours_only(quorum_kind):
    if quorum_kind != zk.OURS:
        pytest.skip("Java's servers are known to fail these")


@pytest.fixture
def kinds(request):
    return [{"ours": zk.OURS, "java": zk.JAVA}[word] for word in request.param.split("-")]


def kinds_of(*names):
    return pytest.mark.parametrize("kinds", names, indirect=True)


# ---- a volume of another ensemble ------------------------------------------------------------


@pytest.mark.parametrize("stranger", (1, 3))
@pytest.mark.parametrize("epochs", (1, 2, 4), ids=("younger", "same-age", "older"))
@pytest.mark.parametrize("count", (3, 30), ids=("ahead", "behind"))
def test_a_strangers_volume(lab, epochs, stranger, count):
    """It has gone through so many epochs, the ensemble that it joins through two; it has more or
    less of the second one than they have."""
    elsewhere = begin(lab, [zk.OURS] * 3)
    foreign = live(elsewhere, *(f"foreign-{n}" for n in range(epochs)))
    ensemble = begin(lab, [zk.OURS] * 3)
    joins(ensemble, stranger, backup(elsewhere[3]), foreign, count)


@kinds_of("java-java-ours", "ours-ours-java")
@pytest.mark.parametrize("epochs", (2, 4), ids=("same-age", "older"))
def test_a_strangers_volume_in_a_mixed_ensemble(lab, kinds, epochs):
    if kinds[2] == zk.JAVA and epochs == 2:
        pytest.skip("it takes the leader's transactions for its own, and does not tell")
    elsewhere = begin(lab, [zk.OURS] * 3)
    foreign = live(elsewhere, *(f"foreign-{n}" for n in range(epochs)))
    joins(begin(lab, kinds), 3, backup(elsewhere[3]), foreign, 30)


def joins(ensemble, stranger, volume, foreign, count):
    kept = live(ensemble, "home")
    start(*ensemble)
    ensemble[stranger].kill()
    ensemble.leader()
    kept += write(ensemble, "home-again", count)
    restore(volume, ensemble[stranger])
    with SameLeader(ensemble):
        wake(ensemble[stranger])
        assert_stays_safe(ensemble, kept, {stranger: foreign})


# ---- most disks are lost ---------------------------------------------------------------------


def begun_anew(ensemble, epochs=1):
    """All but the last have lost their disks, and gone on without it. Everybody is down."""
    old = live(ensemble, "old-1", "old-2", "old-3")
    others = ensemble.servers[:-1]
    lose_disk(*others)
    return old, live(others, *(f"new-{n}" for n in range(epochs)))


@kinds_of("ours-ours-ours", "java-java-ours", "ours-ours-java")
@pytest.mark.parametrize("epochs", (1, 5), ids=("younger", "older"))
def test_two_lost_their_disks_and_the_third_comes_back(lab, kinds, epochs):
    """Until then they have gone through fewer epochs than it, or more."""
    if kinds[2] == zk.JAVA and epochs == 5:
        pytest.skip("it takes the leader's transactions for its own, and does not tell")
    ensemble = begin(lab, kinds)
    old, new = begun_anew(ensemble, epochs)
    start(ensemble[1], ensemble[2])
    with SameLeader(ensemble):
        wake(ensemble[3])
        assert_stays_safe(ensemble, new, {3: old})


def test_two_lost_their_disks_and_all_start_at_once(lab, order):
    ensemble = begin(lab, [zk.OURS] * 3)
    old, new = begun_anew(ensemble)
    wake(*(ensemble[number] for number in order))
    assert_stays_safe(ensemble, new, {3: old})


def test_two_lost_their_disks_and_a_mixture_starts_at_once(lab):
    """The old one is Java's: it leads, and nobody else can know better. It is enough that the others
    keep what they had. (Where two are Java's they follow ours, which they tell nothing of that.)"""
    ensemble = begin(lab, [zk.OURS, zk.OURS, zk.JAVA])
    _, new = begun_anew(ensemble)
    wake(*ensemble)
    assert_stays_safe(ensemble, [], {1: new, 2: new})


@pytest.mark.parametrize("late", (True, False), ids=("late", "at-once"))
def test_three_of_five_lost_their_disks(lab, late):
    ensemble = begin(lab, [zk.OURS] * 5)
    old = live(ensemble, "old-1", "old-2", "old-3")
    majority = ensemble.servers[:3]
    lose_disk(*majority)
    start(*majority)
    new = write(majority, "new")
    if not late:
        kill(*majority)
    wake(*(server for server in ensemble if not server.alive))
    assert_stays_safe(ensemble, new, {4: old, 5: old})


# ---- an older backup -------------------------------------------------------------------------


def restored(ensemble, count):
    """Servers 1 and 2 got a backup back and have written on; server 3 has another history of the
    same epoch. Everybody is down."""
    both = live(ensemble, "both")
    volumes = [backup(ensemble[n]) for n in (1, 2)]
    old = live(ensemble, "old")
    for number, volume in enumerate(volumes, 1):
        restore(volume, ensemble[number])
    return old, both + live(ensemble.servers[:2], "new", count=count)


@kinds_of("ours-ours-ours", "java-java-ours")
@pytest.mark.parametrize("count", (3, 30), ids=("ahead", "behind"))
def test_two_got_a_backup_back_and_the_third_comes_back(lab, kinds, count):
    """It has more of that epoch than they have, or less."""
    if kinds[0] == zk.JAVA and count == 3:
        pytest.skip("a Java leader's TRUNC does not tell whether it leads with another history")
    ensemble = begin(lab, kinds)
    old, kept = restored(ensemble, count)
    start(ensemble[1], ensemble[2])
    with SameLeader(ensemble):
        wake(ensemble[3])
        assert_stays_safe(ensemble, kept, {3: old})


@pytest.mark.parametrize("count", (3, 30), ids=("ahead", "behind"))
def test_two_got_a_backup_back_and_all_start_at_once(lab, order, count):
    ensemble = begin(lab, [zk.OURS] * 3)
    old, kept = restored(ensemble, count)
    wake(*(ensemble[number] for number in order))
    assert_stays_safe(ensemble, kept, {3: old})


# ---- a standalone server ---------------------------------------------------------------------


def standalone(lab):
    """A volume with 20 nodes, and their names."""
    server = lab.server(zk.OURS, flags=tree.FLAGS).start()
    paths = write([server], "alone", 20)
    server.kill()
    return backup(server), paths


def test_a_standalone_server_becomes_three(lab, order):
    """Its data are on server 1, whichever starts first: either all have them in the end, or it
    stays out and says how to go on."""
    ensemble = begin(lab, [zk.OURS] * 3)
    volume, paths = standalone(lab)
    restore(volume, ensemble[1])
    start(ensemble[order[0]], ensemble[order[1]])
    kept = paths if 1 in order[:2] else write(ensemble, "new", 3)
    wake(ensemble[order[2]])
    assert_stays_safe(ensemble, kept, {1: paths})


@kinds_of("ours-ours-ours", "java-java-ours")
def test_a_former_standalone_server_joins(lab, kinds):
    """The ensemble has more than it; it gets that, which is what was asked for."""
    ensemble = begin(lab, kinds)
    kept = live(ensemble, "home-1", "home-2", "home-3")
    volume, paths = standalone(lab)
    restore(volume, ensemble[3])
    start(ensemble[1], ensemble[2])
    with SameLeader(ensemble):
        wake(ensemble[3])
        assert_stays_safe(ensemble, kept, {3: paths}, level="WARN")


# ---- a hole ----------------------------------------------------------------------------------


@pytest.mark.parametrize("digests", (True, False), ids=("digests", "no-digests"))
@pytest.mark.parametrize("damaged", ((3,), (2, 3)), ids=("one", "two"))
def test_a_log_between_two_epochs_is_lost(lab, damaged, digests):
    """Somebody has everything, and nobody serves without it, though the highest id has the hole."""
    flags = [] if digests else ["-Dzookeeper.digest.enabled=false"]
    ensemble = begin(lab, [zk.OURS] * 3, flags)
    kept = live(ensemble, "one", "two", "three")
    for number in damaged:
        for log in ensemble[number].version_2.glob("log.2*"):
            log.unlink()
    wake(*ensemble)
    assert_stays_safe(ensemble, kept, {})


# ---- who stays out can come back -------------------------------------------------------------


def test_the_others_data_are_chosen(lab):
    """The old ones are moved away, and the server joins like a new one."""
    ensemble = begin(lab, [zk.OURS] * 3)
    old, new = begun_anew(ensemble)
    wake(*ensemble)
    assert_stays_safe(ensemble, new, {3: old})
    ensemble[3].kill()
    ensemble[3].version_2.rename(ensemble[3].directory / "moved-away")
    start(ensemble[3])
    assert_well(ensemble, new)


def test_the_old_data_are_chosen(lab):
    """The server that has them starts first, the others with empty disks after it."""
    ensemble = begin(lab, [zk.OURS] * 3)
    old, new = begun_anew(ensemble)
    wake(*ensemble)
    assert_stays_safe(ensemble, new, {3: old})
    kill(*ensemble)
    restore(backup_with(ensemble[3], old), ensemble[3])
    lose_disk(ensemble[1], ensemble[2])
    start(ensemble[3], ensemble[1])
    start(ensemble[2])
    assert_well(ensemble, old)


def test_who_stays_out_does_not_go_on_about_it(lab):
    """Nor does it fetch the others' tree again and again."""
    ensemble = begin(lab, [zk.OURS] * 3)
    old, new = begun_anew(ensemble)
    start(ensemble[1], ensemble[2])
    wake(ensemble[3])
    soon(lambda: assert_safe(ensemble, new, {3: old}))
    end = time.monotonic() + 5
    zk.wait_for("some time to pass", lambda: time.monotonic() > end)
    assert len(errors(ensemble[3])) <= 2
    assert int(ensemble.leader().mntr()["snap_count"]) <= 1


# ---- no alarm --------------------------------------------------------------------------------


@pytest.mark.parametrize("count", (1, 450))
def test_leaders_come_back_with_what_they_could_not_commit(lab, count):
    ensemble = begin(lab, [zk.OURS] * 3).start_led_by_last()
    kept = write(ensemble, "before")
    for round_ in range(2):
        old = ensemble.leader()
        lead_without_followers(ensemble, count=count, name=f"lost-{round_}")
        kept += write(ensemble, f"round-{round_}")
        start(old)
        assert_no_alarm(ensemble, kept)


def test_epochs_without_a_transaction(lab):
    """Leaders come and go; a server that was away has heard of fewer, or of more."""
    ensemble = begin(lab, [zk.OURS] * 3).start_led_by_last()
    kept = write(ensemble, "before")
    for _ in range(4):
        gone = ensemble.leader()
        gone.kill()
        wait_leader_among([server for server in ensemble if server.alive])
        start(gone)
    assert_no_alarm(ensemble, kept)


def test_an_empty_server_joins(lab):
    ensemble = begin(lab, [zk.OURS] * 3)
    kept = live(ensemble, "one", "two")
    ensemble.start()
    for server in ensemble:
        server.kill()
        lose_disk(server)
        start(server)
        kept += write(ensemble, f"after-{server.port}")
    assert_no_alarm(ensemble, kept)


@pytest.mark.parametrize("epochs", (1, 3))
def test_a_server_joins_after_a_purge(lab, epochs):
    """What it has last the others have no more of but its result."""
    flags = ["-Dzookeeper.snapCount=20", "-Dzookeeper.commitLogCount=10"]
    purge = {"autopurge.purgeInterval": 1, "autopurge.snapRetainCount": 3}
    ensemble = begin(lab, [zk.OURS] * 3, flags, purge)
    kept = live(ensemble, "before")
    others = [ensemble[1], ensemble[2]]
    for n in range(epochs):
        start(*others)
        for part in range(10):
            kept += write(others, f"missed-{n}-{part}", 100)
        kill(*others)
    start(*others)  # which purges

    def purged():
        return not any((server.version_2 / "log.100000001").exists() for server in others)

    zk.wait_for("the first log to be purged", purged)
    start(ensemble[3])
    assert_no_alarm(ensemble, kept)


def test_an_observer_votes_and_observes_again(lab):
    config = {"reconfigEnabled": "true"}
    ensemble = begin(lab, [zk.OURS] * 4, config=config, observers=[4]).start()
    line = ensemble[4].config["server.4"]
    kept = []
    for role in ("participant", "observer", "participant"):
        reconfigure(ensemble, f"server.4={line.replace('observer', role)}", None)
        kept += write(ensemble, f"{role}-{len(kept)}")
        ensemble[4].kill()
        kept += write(ensemble, f"without-{len(kept)}")
        start(ensemble[4])
    assert_no_alarm(ensemble, kept)


def test_one_of_two_goes_on_by_an_oracle(lab):
    oracle = lab.directory / "oracle"
    oracle.write_text("1")
    ensemble = begin(lab, [zk.OURS] * 2, config={"oraclePath": oracle}).start()
    kept = write(ensemble, "both")
    for server in ensemble:
        server.kill()
        wait_leader_among([s for s in ensemble if s is not server])
        kept += write(ensemble, f"without-{server.port}")
        start(server)
    assert_no_alarm(ensemble, kept)


@pytest.mark.parametrize("before", (zk.OLD_JAVA, zk.JAVA))
def test_an_upgrade_and_back(lab, before, long):
    """Server by server, under load; one of Java's computes no digests."""
    if before == zk.JAVA and not long:
        pytest.skip("test_migration.py does much the same")
    ensemble = begin(lab, [before] * 3)
    ensemble[2].flags.append("-Dzookeeper.digest.enabled=false")
    ensemble.start_led_by_last()
    with Loads(ensemble) as loads:
        for kind in (zk.OURS, before):
            for server in ensemble:
                server.stop()
                server.become(kind).start()
                loads.advance()
    assert_no_alarm(ensemble, loads.acknowledged())


def test_a_java_leader_that_cannot_spell(lab):
    """Without a locale it takes each character beyond ASCII for a question mark when it computes
    digests (ZOOKEEPER-3915). That is worth a warning, and no more."""
    ensemble = begin(lab, [zk.OURS, zk.OURS, zk.JAVA])
    ensemble[3].flags.append("-Dfile.encoding=US-ASCII")
    ensemble.start_led_by_last()
    snapshots = ensemble[3].mntr()["snap_count"]
    kept = write(ensemble, "\u00e4\u4e16") + write(ensemble, "plain", 200)
    assert_no_alarm(ensemble, kept)
    assert ensemble[3].mntr()["snap_count"] == snapshots
    for server in (ensemble[1], ensemble[2]):
        said = server.log.read_text()
        assert said.count("LC_ALL") == 1, "it does not say how to mend that, or too often"
