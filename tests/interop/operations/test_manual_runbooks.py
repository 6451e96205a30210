"""Causes the incident of each runbook in containers, and follows its steps. See
harness/manual.py."""

import re
from datetime import datetime, timedelta

import pytest

from harness import manual, zk
from harness.machines import SET_UP, run_on, run_page, set_up, with_backup_host

pytestmark = pytest.mark.long
RUNBOOKS = "conf/docs/guide/runbooks.md"
SITE = ("## A site is lost", "### When the site returns")
SECOND_SITE = ["zoo4", "zoo5", "zoo6"]
STOP = "systemctl stop zookeeper"
LOSE_DISK = f"{STOP}; rm -r /var/lib/zookeeper/*; chown root /var/lib/zookeeper"
# Moves the data to a small file system, and writes until that is full and the server exits.
FILL_DISK = f"""
{STOP}
cp -a /var/lib/zookeeper /root/data
mount -t tmpfs -o size=200m tmpfs /var/lib/zookeeper
cp -a /root/data/. /var/lib/zookeeper
systemctl start zookeeper
head -c 1000000 /dev/urandom > /root/value
until journalctl -u zookeeper | grep -q 'No space left on device'; do
  for _ in {{1..10}}; do ironkeeper put /large < /root/value || true; done
done
"""
# The server starts while its name has this address. The step's correction is made in advance.
WRONG_ADDRESS = """
cp /etc/hosts /root/hosts
sed -i 's/.* zoo3$/127.0.1.1 zoo3/' /etc/hosts
systemctl restart zookeeper
until ss -Hltn | grep -q 127.0.1.1:3888; do sleep 0.2; done
cp /root/hosts /etc/hosts
"""
# A wanted write arrives between two deletions.
DELETE = """
echo EUR | ironkeeper put /shop
echo de | ironkeeper put /shop/language
echo empty | ironkeeper put /shop/cart
ironkeeper delete /shop/cart
echo en | ironkeeper put /shop/language
ironkeeper delete --recursive /shop
"""
# A shell that creates an ephemeral znode, and keeps its session.
HOLDER = """
(echo create -e {path}; sleep 100) 2> /dev/null | zkCli.sh {options} -timeout 4000 &> /dev/null &
until ironkeeper get {path}; do sleep 0.2; done
"""
# The holder sorts after the client that waits.
CONTENDERS = ("z-0000000000", "a-0000000001")
TLS_SHELL = "-server zoo1:2281 -client-configuration client.cfg"


def incidents(shell_options):
    frozen = HOLDER.format(path="/frozen", options=shell_options) + "kill -STOP $!"
    lock = "ironkeeper put /lock < /dev/null" + "".join(
        HOLDER.format(path=f"/lock/{name}", options=shell_options) for name in CONTENDERS
    )
    return {
        "## There is no quorum": (STOP, ["zoo2", "zoo3"]),
        "## A server is down": (STOP, ["zoo3"]),
        "## A server's address is wrong": (WRONG_ADDRESS, ["zoo3"]),
        "## A disk is full": (FILL_DISK, ["zoo3"]),
        "## A disk or a host is lost": (LOSE_DISK, ["zoo3"]),
        "## Two of three servers are lost": (LOSE_DISK, ["zoo2", "zoo3"]),
        "## A znode was deleted or overwritten": (DELETE, ["zoo1"]),
        "## Sessions expire": (frozen, ["zoo1"]),
        "## A lock is not released": (lock, ["zoo1"]),
    }


def a_millisecond_before(time):
    earlier = datetime.fromisoformat(time) - timedelta(milliseconds=1)
    return earlier.isoformat(timespec="milliseconds").replace("+00:00", "Z")


class Reader:
    """Runs commands, and fills in their placeholders from earlier output, as the runbooks say."""

    SOURCES = (
        ("TIME", r"^(\S+Z) .* delete /shop", a_millisecond_before),
        ("ZXID", r"zxid (0x\w+) .* setData /shop/language", str),
        ("SESSION_ID", r"session (0x\w+) closeSession - \(session expired", str),
        ("SESSION_ID", r"(0x\w+) +/lock/.*0000000000$", str),
    )

    def __init__(self, machines, replaced):
        self.machines, self.replaced = machines, dict(replaced)

    def __call__(self, text, names, check):
        for old, new in self.replaced.items():
            text = text.replace(old, new)
        outputs = run_on(text, [self.machines[name] for name in names], check)
        for placeholder, pattern, convert in self.SOURCES:
            if found := re.search(pattern, outputs[0], re.MULTILINE):
                self.replaced[placeholder] = convert(found[1])
        return outputs


@pytest.mark.parametrize("size", [3], indirect=True)
@pytest.mark.parametrize("tls", [False, True])
def test_the_runbooks_for_one_site(machines, tls):
    set_up(machines)
    replaced = {}
    if tls:
        run_page("conf/docs/guide/secure.md", machines)
        shell = "## The shell over TLS"
        run_page("conf/docs/reference/tls.md", machines, wanted=lambda it: it == shell)
        replaced = {"ironkeeper member join --server zoo1:2181": manual.join_with_tls()}
    before = incidents(TLS_SHELL if tls else "")
    manual.run_page(RUNBOOKS, Reader(machines, replaced), before, lambda it: it not in SITE)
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
