"""Empty or removed servers form no second ensemble, and say why they wait."""

import re

import pytest

from harness import operator_commands, zk
from harness.corruption import NO_QUORUM, assert_all_serve, assert_idle_until, current_log
from harness.histories import wipe_disk, write
from harness.operator_commands import Cluster
from harness.zk import kill, launch, start

pytestmark = pytest.mark.usefixtures("only_ours")

JOINING = "Joining an existing ensemble"


def lines_of(servers):
    """The own line of each server, which are numbered from 1."""
    return {f"server.{n}": it.config[f"server.{n}"] for n, it in enumerate(servers, 1)}


@pytest.mark.long(keep=["stopped-wildcard"])
@pytest.mark.parametrize("own_line", ["address", "wildcard"])
@pytest.mark.parametrize("old_hosts", ["running", "stopped"])
def test_empty_hosts_that_replace_both_followers_serve_no_empty_tree(lab, old_hosts, own_line):
    cluster = Cluster(lab).start()
    paths, leader = write(cluster.servers, "before"), cluster[3]
    new = Cluster(lab).servers[:2]
    lines = lines_of([*new, leader])
    for number, server in enumerate(new, 1):
        key = f"server.{number}"
        server.config |= lines
        if own_line == "wildcard":
            server.config[key] = lines[key].replace("127.0.0.1", "0.0.0.0", 1)
        if old_hosts == "stopped":
            kill(cluster[number])
        launch(server)
        zk.wait_for("the state", lambda it=server: JOINING in current_log(it))

    def is_settled(server):
        return NO_QUORUM in current_log(server) or server.mode() == "follower"

    zk.wait_for("both to wait or follow", lambda: all(map(is_settled, new)), 60)
    assert "LEADING" not in "".join(map(current_log, new))

    # The manual's step if a quorum has lost its disks.
    kill(*(it for it in cluster.servers[:2] if it.alive))
    leader.stop()
    leader.config |= lines
    operator_commands.run("recover", leader.config_file())
    launch(leader)
    assert_all_serve([*new, leader], paths)


def test_a_new_ensemble_waits_until_its_line_for_another_is_corrected(lab):
    production = Cluster(lab).start()
    paths = write(production.servers, "production")
    staging = Cluster(lab).servers
    lines = lines_of(staging)
    for server in staging[0], staging[2]:
        server.config["server.2"] = production[2].config["server.2"]
        launch(server)
        assert_idle_until([server], "the state", lambda it=server: JOINING in current_log(it))
    reason = "server 2 has the data of ensemble"
    assert_idle_until(staging[::2], "the reason", lambda: NO_QUORUM in current_log(staging[2]))
    assert reason in current_log(staging[2])
    for server in staging[::2]:
        server.stop()
        server.config |= lines
    start(*staging)
    assert_all_serve(staging, [])
    assert_all_serve(production.servers, paths)


def test_three_voters_grow_to_seven_at_once(lab):
    cluster = Cluster(lab).start()
    paths = write(cluster.servers, "before")
    added = Cluster(lab, kinds=(zk.OURS,) * 7).servers[3:]
    lines = lines_of([*cluster.servers, *added])
    for server in added:
        server.config |= lines
    launch(*added)
    for server in added:
        zk.wait_for("the state", lambda it=server: JOINING in current_log(it))
    for server in cluster.servers:
        server.stop()
        server.config |= lines
        launch(server)
    assert_all_serve([*cluster.servers, *added], paths)


@pytest.mark.long
def test_a_member_expects_no_data_of_voters_that_its_leader_lacks(lab):
    cluster = Cluster(lab).start()
    paths = write(cluster.servers, "before")
    added = Cluster(lab, kinds=(zk.OURS,) * 4)[4]
    lines = lines_of([*cluster.servers, added])
    for server in [*cluster.servers, added]:
        server.config |= lines
    start(added)
    cluster[1].stop()
    start(cluster[1])
    kill(*cluster.servers, added)
    wipe_disk(added)
    launch(added, cluster[1], cluster[3])
    assert_all_serve([added, cluster[1], cluster[3]], paths)


@pytest.mark.long
def test_empty_voters_do_not_elect_a_member_that_has_missed_writes(lab):
    cluster = Cluster(lab).start()
    stale, *others = cluster.servers
    stale.stop()
    paths = write(others, "missed")
    added = Cluster(lab, kinds=(zk.OURS,) * 7).servers[3:]
    lines = lines_of([*cluster.servers, *added])
    for server in [*cluster.servers, *added]:
        server.config |= lines
    launch(*added)
    for server in added:
        zk.wait_for("the reason", lambda it=server: "but no line for this" in current_log(it))
    kill(*others)
    launch(stale)
    assert_idle_until([stale], "the alert", lambda: "No leader for" in current_log(stale))
    launch(*others)
    assert_all_serve([*cluster.servers, *added], paths)


def test_a_removed_voter_gives_the_reason_for_a_missing_leader(lab):
    settings = {"reconfigEnabled": "true", "standaloneEnabled": "false"}
    cluster = Cluster(lab, config=settings | {"initialMembership": "true"}).start()
    lagging, removed, voter = cluster.servers
    paths = write(cluster.servers, "before")
    kill(lagging)
    cluster.run("member", "remove", 1, 2, via=voter)
    paths += write([voter], "after")
    kill(removed, voter)

    # Each gets its original zoo.cfg back.
    launch(lagging, removed)
    reason = "server 2 does not vote under this outdated membership"

    def has_reason():
        response = str(lagging.http("/commands/health"))
        return re.search(f'No leader for [^"]*{reason}', response)

    assert_idle_until([lagging, removed], "the alert", has_reason)
    assert reason in cluster.run("member", "list", via=lagging, code=None).stdout
    start(voter)
    assert_all_serve([voter], paths)


def test_an_emptied_server_takes_over_with_its_original_lines(lab):
    cluster = Cluster(lab, config={"reconfigEnabled": "true", "standaloneEnabled": "false"}).start()
    *rebuilt, voter = cluster.servers
    lines = lines_of(cluster.servers)
    cluster.run("member", "remove", 1, 2, via=voter)
    paths = write([voter], "alone")
    kill(*rebuilt)
    for server in rebuilt:
        wipe_disk(server)
        for key in "server.1", "server.2":
            server.config[key] = re.sub(
                r"(:participant)?(;|$)", r":observer\2", lines[key], count=1
            )
    start(*rebuilt)
    for server in cluster.servers:
        server.stop()
        server.config |= lines
    launch(*rebuilt)
    assert_all_serve(rebuilt, paths)


@pytest.mark.long("0")
@pytest.mark.parametrize("timeout", ["default", "0"])
def test_a_voter_is_added_while_another_is_dead(lab, timeout):
    # A candidate that waited for its deadline would outlast the test.
    settings = {"initLimit": 10_000} | ({"failoverTimeoutMs": 0} if timeout == "0" else {})
    cluster = Cluster(lab, config=settings).start()
    paths = write(cluster.servers, "before")
    follower, dead, leader = cluster.servers
    kill(dead)
    added = Cluster(lab, kinds=(zk.OURS,) * 4, config=settings)[4]
    lines = lines_of([*cluster.servers, added])
    follower.stop()
    zk.wait_for("the loss of the quorum", lambda: leader.mode() != "leader", 60)
    elected = current_log(leader).count("Elected by")
    for server in follower, added:
        server.config |= lines
    launch(follower)
    zk.wait_for("a candidate", lambda: current_log(leader).count("Elected by") > elected)
    launch(added)
    assert_all_serve([follower, leader, added], paths)


@pytest.mark.long
def test_a_missing_leader_is_explained_by_overridden_lines(lab):
    cluster = Cluster(lab, config={"reconfigEnabled": "true", "standaloneEnabled": "false"}).start()
    removed, voter, _ = cluster.servers
    cluster.run("member", "remove", 1, via=voter)
    paths = write([voter], "after")
    kill(*cluster.servers)

    # Each gets its original zoo.cfg back, in which the two are a quorum.
    launch(voter, removed)
    reason = "this server uses the voters from its data (2, 3) instead of its server lines"
    assert_idle_until([voter], "the alert", lambda: reason in str(voter.http("/commands/health")))
    assert reason in cluster.run("member", "list", via=voter, code=None).stdout
    kill(voter, removed)
    for server in voter, removed:
        server.config["reconfigEnabled"] = "false"
    launch(voter, removed)
    assert_all_serve([voter, removed], paths)
