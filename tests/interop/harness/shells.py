"""Apache's shell and ours: run on the same lines, and what they print made comparable."""

import os
import re
import subprocess

from harness import zk

# JLine's warning, whenever it has no terminal.
NO_TERMINAL = re.compile(r"(?m)^.* org\.jline\.utils\.Log .*\nWARNING: .* dumb terminal .*\n")
# Another thread prints these, also in the middle of a line.
WATCHER = re.compile(r"\n(?:WATCHER::|WatchedEvent .*)\n")


def java_shell():
    return [*zk.java(), "org.apache.zookeeper.ZooKeeperMain"]


def our_shell():
    return [str(zk.binary()), "cli"]


def run(shell, server, *words, typed=""):
    command = [*shell, "-server", server, *words]
    env = {**os.environ, "LC_ALL": "C.UTF-8", "TZ": "UTC"}
    return subprocess.run(
        command, input=typed, capture_output=True, text=True, timeout=120, env=env, check=False
    )


def events(text):
    """Takes the events out of the output: they come from another thread, whenever they come."""
    found = sorted(re.findall(r"WatchedEvent .*", text))
    # How often a session's own beginning and end are seen depends on when threads end.
    found = [event for event in found if "type:None" not in event]
    return [line for line in WATCHER.sub("", text).splitlines() if line.strip()], found


def steady(text):
    """Without JLine's warning, and with prompts that do not depend on how soon a shell connects."""
    return re.sub(r"\[zk: \S+\(CONNECT(ED|ING)\)", "[zk: (CONNECTED)", NO_TERMINAL.sub("", text))


def without_prompts(text):
    """Only the output of the commands."""
    return re.sub(r"\[zk: \S* ?\(\w+\) \d+\] ", "", steady(text))


def plain(text, server):
    """Without log lines and what differs from run to run: addresses, zxids, sessions, dates."""
    text = re.sub(r"(?m)^\d{4}-\d\d-\d\d .* (ERROR|WARN) .*\n", "", text)
    text = steady(text).replace(server, "SERVER")
    text = re.sub(r"0x[0-9a-f]{3,}", "0xID", text)
    return re.sub(r"\w{3} \w{3} \d\d \d\d:\d\d:\d\d UTC 20\d\d", "DATE", text)
