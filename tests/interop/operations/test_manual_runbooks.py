"""Causes the incident of each runbook in containers, and follows its steps. See
harness/manual.py."""

import pytest

from harness import manual, zk
from harness.incidents import CONTENDERS, SITE, STOP, TLS_SHELL, Reader, incidents
from harness.machines import SET_UP, run_on, run_page, set_up, with_backup_host

pytestmark = pytest.mark.long
RUNBOOKS = "conf/docs/guide/runbooks.md"
SECOND_SITE = ["zoo4", "zoo5", "zoo6"]


@pytest.mark.parametrize("size", [3], indirect=True)
@pytest.mark.parametrize("tls", [False, True])
def test_the_runbooks_for_one_site(machines, tls):
    def execute(text, names, check):
        return run_on(text, [machines[name] for name in names], check)

    set_up(machines)
    replaced = {}
    if tls:
        run_page("conf/docs/guide/secure.md", machines)
        shell = "## The shell over TLS"
        run_page("conf/docs/reference/tls.md", machines, wanted=lambda it: it == shell)
        replaced = {"ironkeeper member join --server zoo1:2181": manual.join_with_tls()}
    before = incidents(TLS_SHELL if tls else "")
    manual.run_page(RUNBOOKS, Reader(execute, replaced), before, lambda it: it not in SITE)
    run = machines["zoo2"].run
    assert run("ironkeeper get /shop; ironkeeper get /shop/language") == "EUR\nen\n"
    assert run("ironkeeper get /shop/cart") == "empty\n"
    assert run("ironkeeper ls /").split() == ["hello", "large", "lock", "shop", "zookeeper"]
    assert run("ironkeeper ls /lock").split() == [CONTENDERS[1]]


@pytest.mark.parametrize("size", [7], indirect=True)
def test_a_lost_site_and_its_return(machines):
    """The old servers return with a write that the backup lacks, and form a quorum."""

    def on_second_site(text, _, check):
        for old in (1, 2, 3):
            text = text.replace(f"server.{old}=zoo{old}", f"server.{old + 3}=zoo{old + 3}")
        return run_on(text, [machines[name] for name in SECOND_SITE], check)

    first_site = [machines[name] for name in ("zoo1", "zoo2", "zoo3")]
    run_page(SET_UP, machines)
    machines = with_backup_host(machines, "zoo7")
    run_page("conf/docs/guide/back-up.md", machines, wanted=lambda it: it == "## Start the backup")
    machines["backup1"].run("systemctl stop zookeeper-backup")
    run_on("echo lost | ironkeeper put /after-backup", first_site[:1])
    run_on(STOP, first_site)
    steps = ("## Step 1", "## Step 2", "## Step 3")
    manual.run_page(SET_UP, on_second_site, wanted=lambda it: it.startswith(steps))
    run_page(RUNBOOKS, machines, wanted=lambda it: it == SITE[0])
    machines["zoo4"].run("echo kept | ironkeeper put /during-outage")
    history = "ironkeeper history /during-outage --from /var/backups/zookeeper --since '1h ago'"
    zk.wait_for("the backup", lambda: "create /" in machines["backup1"].run(history, check=False))
    run_on("systemctl start zookeeper", first_site)
    run_on("until zkServer.sh status; do sleep 0.2; done", first_site)
    run_page(RUNBOOKS, machines, wanted=lambda it: it == SITE[1])
    for machine in first_site:
        assert machine.run("ironkeeper ls /").split() == ["during-outage", "hello", "zookeeper"]
