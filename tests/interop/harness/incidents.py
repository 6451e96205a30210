"""Causes the incidents of the manual's runbooks, and fills in the placeholders of their steps."""

import re
from collections.abc import Callable
from datetime import datetime, timedelta

SITE = ("## A site is lost", "### When the site returns")
STOP = "systemctl stop zookeeper"
# The new disk also replaces the small one of FILL_DISK.
LOSE_DISK = f"""
{STOP}
if mountpoint -q /var/lib/zookeeper; then umount /var/lib/zookeeper; fi
rm -r /var/lib/zookeeper/*
chown root /var/lib/zookeeper
"""
# Moves the data to a small file system, and writes until that is full and the server exits.
# The value is private, because an application that caches it would fall behind.
FILL_DISK = f"""
{STOP}
cp -a /var/lib/zookeeper /root/data
size=$(($(du -sm /root/data --exclude 'log.*' | cut -f 1) + 200))
mount -t tmpfs -o size=${{size}}m tmpfs /var/lib/zookeeper
cp -a /root/data/. /var/lib/zookeeper
systemctl start zookeeper
head -c 1000000 /dev/urandom > /root/value
until journalctl -u zookeeper | grep -q 'No space left on device'; do
  for _ in {{1..10}}; do ironkeeper put /large --acl auth::cdrwa < /root/value & done
  wait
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
(echo addauth digest shell:test; echo create -e {path}; sleep 100) 2> /dev/null |
  zkCli.sh {options} &> /dev/null &
until ironkeeper get {path}; do sleep 0.2; done
"""
# The runbook's search for an expiry cannot serve as the wait: an earlier shell's may satisfy it.
FREEZE = "kill -STOP $!; while ironkeeper get /frozen; do sleep 0.2; done"
KILL = "kill -KILL $!"
# The holder sorts after the client that waits.
CONTENDERS = ("z-0000000000", "a-0000000001")
TLS_SHELL = "-server zoo1:2281 -client-configuration client.cfg"


def incidents(shell_options: str) -> dict[str, tuple[str, list[str]]]:
    frozen = HOLDER.format(path="/frozen", options=f"{shell_options} -timeout 4000") + FREEZE
    killed = HOLDER.format(path="/worker-1", options=f"{shell_options} -timeout 40000") + KILL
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
        "## An ephemeral znode outlives its process": (killed, ["zoo1"]),
    }


def a_millisecond_before(time: str) -> str:
    earlier = datetime.fromisoformat(time) - timedelta(milliseconds=1)
    return earlier.isoformat(timespec="milliseconds").replace("+00:00", "Z")


class Reader:
    """Runs commands, and fills in their placeholders from earlier output, as the runbooks say."""

    SOURCES = (
        ("TIME", r"^(\S+Z) .* delete /shop", a_millisecond_before),
        ("ZXID", r"zxid (0x\w+) .* setData /shop/language", str),
        ("SESSION_ID", r"session (0x\w+) closeSession - \(session expired", str),
        ("SESSION_ID", r"(0x\w+) +/lock/.*0000000000$", str),
        ("SESSION_ID", r"^ephemeralOwner = (0x\w+)", str),
    )

    def __init__(
        self, execute: Callable[[str, list[str], bool], list[str]], replaced: dict[str, str]
    ) -> None:
        self.execute, self.replaced = execute, dict(replaced)

    def __call__(self, text: str, names: list[str], check: bool) -> list[str]:
        for old, new in self.replaced.items():
            text = text.replace(old, new)
        outputs = self.execute(text, names, check)
        for placeholder, pattern, convert in self.SOURCES:
            if found := re.search(pattern, outputs[0], re.MULTILINE):
                self.replaced[placeholder] = convert(found[1])
        return outputs
