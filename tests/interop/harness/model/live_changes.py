"""Runbooks that change the membership while a client writes, also with one voter dead.

Server lines change by one voter at a time. Old and new quorums then overlap, so that no order of
elections may lose a write. The steps are for `ProductionExecutor`.
"""

import random
from dataclasses import astuple

from harness.model import runbooks
from harness.model.generator import Step
from harness.model.runbooks import EVERYTHING, OLD_LINES_REMAIN, RECONFIG, Hosts, Layout, without

# Seconds for a new voter to copy the data, where the check need not have waited for it.
SYNC_TIMEOUT = 15


def generate(seed: int) -> list[Step]:
    source = random.Random(seed)
    layout = source.choice((runbooks.THREE, runbooks.THREE, runbooks.THREE, runbooks.FIVE))
    # Not WILDCARD: members that lack the line of such a host cannot connect back to it.
    options = source.choice(([], [], [runbooks.LOG_DIR], [RECONFIG], [RECONFIG]))
    runbook = LiveChanges(source, layout, *options)
    for _ in range(runbooks.PROCEDURES):
        runbook.live_procedure()
    runbook.leave()
    started = (host for step in runbook.steps if step[0] == "start" for host in step[1])
    first_new = next((host for host in started if host not in layout.hosts), layout.hosts[0])
    slow = (first_new, runbook.first_leader, first_new)[seed % 3]
    runbook.equip(("tls", "plaintext")[seed % 2], slow)
    # After a reconfiguration, the stored membership can override the lines that these edit.
    if RECONFIG not in options:
        runbook.related = set(runbook.hosts)
        runbook.procedure()
    runbook.restart()
    return runbook.steps


class LiveChanges(runbooks.Generator):
    def __init__(self, source: random.Random, layout: Layout, *options: str) -> None:
        self.dead: Hosts = []
        self.first_hosts, self.first_leader = layout.hosts, layout.hosts[len(layout.hosts) // 2]
        super().__init__(source, layout, runbooks.USUAL_TIMEOUTS, *options)

    def set_up(self) -> None:
        """With equal data, the highest ID of the first quorum leads."""
        first = [host for host in self.hosts if host <= self.first_leader]
        self.serve(first)
        self.serve(without(self.hosts, first))
        self.emit("start_bystanders")

    def equip(self, security: str, slow_host: int) -> None:
        """Every runbook needs this once. It comes last, when the hosts are known."""
        self.steps.insert(1, ("equip", self.first_hosts, security, slow_host))

    @property
    def live(self) -> Hosts:
        return without(self.hosts, self.dead)

    def unused(self) -> Hosts:
        return without(range(1, 10), [host % 10 for host in self.hosts])

    def shuffled(self, hosts: Hosts) -> Hosts:
        return self.random.sample(hosts, len(hosts))

    def live_procedure(self) -> None:
        size = len(self.hosts)
        weights = {
            self.grow: 4 * (size < 6),
            self.shrink: 4 * (size > 3),
            self.replace_host: 2,
            self.restart_each: 1,
            self.change_site: 2 * (size == 3),
        }
        chosen = self.random.choices(list(weights), list(weights.values()))[0]
        self.emit("begin", chosen.__name__)
        if self.chance(0.5):
            self.lose(self.random.choice(self.hosts))
        chosen()
        self.revive()

    # ---- procedures ---------------------------------------------------------------------------

    def grow(self) -> None:
        self.add(self.unused()[0], self.shuffled(self.live), self.chance(0.5))

    def shrink(self) -> None:
        self.remove(self.random.choice(self.dead or self.hosts))

    def replace_host(self) -> None:
        """An empty disk, another host with the same ID, or another ID."""
        if not self.dead:
            self.lose(self.random.choice(self.hosts))
        (old,) = self.dead
        new = self.random.choice((old, self.elsewhere(old), self.unused()[0]))
        if new == old:
            self.emit("delete", [old], EVERYTHING)
        else:
            self.remove(old)
            self.add(new, self.shuffled(self.live), self.chance(0.5))

    def restart_each(self) -> None:
        for host in self.shuffled(self.live):
            self.emit("write")
            self.emit(self.random.choice(("stop", "kill")), [host])
            self.serve([host])

    def change_site(self) -> None:
        for site in [self.unused()[:3], self.hosts][: self.random.randint(1, 2)]:
            self.hand_over(site)

    # ---- their parts --------------------------------------------------------------------------

    def leave(self) -> None:
        """Precedes an outage, and the end. The check lets the last writes reach every disk."""
        self.emit("stop_bystanders", bool(self.dead))
        self.emit("check")

    def lose(self, host: int) -> None:
        self.dead = [host]
        self.emit("write")
        self.emit("kill", [host])
        self.emit("check")

    def revive(self) -> None:
        if self.dead:
            if RECONFIG not in self.options:
                self.configure(self.dead, self.layout)
            self.emit("write")
            self.serve(self.dead)
            self.dead = []

    def start_empty(self, hosts: Hosts, layout: Layout) -> None:
        self.emit("delete", hosts, EVERYTHING)
        self.emit("configure", hosts, *astuple(layout))
        self.emit("start", hosts)

    def restart_with(self, host: int, layout: Layout) -> None:
        self.emit("stop", [host])
        self.configure([host], layout)
        self.emit("start", [host])

    def change_to(self, layout: Layout, order: Hosts, *exception: str) -> None:
        """By a reconfiguration if that is enabled, and otherwise by restarts in this order."""
        self.layout = layout
        if RECONFIG in self.options:
            self.emit("write")
            self.emit("reconfigure", layout.voters, layout.observers)
            self.emit("check")
            return
        for host in order:
            self.emit("write")
            self.restart_with(host, layout)
            self.emit("check", *(exception if host != order[-1] else ()))

    def add(self, new: int, order: Hosts, starts_first: bool) -> None:
        """With a dead voter, the new one may serve only once a member has its line."""
        layout = Layout([*self.hosts, new], [])
        # An observer cannot vote for its own promotion.
        if RECONFIG in self.options and not layout.is_quorum(self.live):
            self.revive()
        # The first member to restart cannot join a leader that has no quorum under the new lines.
        would_stay_out = self.layout.is_quorum(order[1:]) and not layout.is_quorum(order[1:])
        self.emit("write")
        if RECONFIG in self.options:
            self.start_empty([new], Layout(self.hosts, [new]))
        elif starts_first or would_stay_out:
            self.start_empty([new], layout)
            # The manual waits until it serves, unless a voter is down.
            self.emit("let_join", new, *([] if self.dead else [SYNC_TIMEOUT]))
            self.restart_with(order[0], layout)
        else:
            self.restart_with(order[0], layout)
            self.emit("let_join", order[0])
            self.start_empty([new], layout)
        self.emit("check", *([] if RECONFIG in self.options else [OLD_LINES_REMAIN]))
        if self.dead:
            self.emit("let_join", new, SYNC_TIMEOUT)
        self.change_to(layout, order[1:], OLD_LINES_REMAIN)

    def remove(self, host: int) -> None:
        self.emit("stop", without([host], self.dead))
        self.dead = without(self.dead, [host])
        rest = without(self.hosts, [host])
        self.change_to(Layout(rest, []), self.shuffled(without(rest, self.dead)))

    def hand_over(self, site: Hosts) -> None:
        """Empty hosts catch up as observers. The voters are lost, and the observers take over."""
        voters, observed = self.live, Layout(self.hosts, site)
        self.start_empty(site, observed)
        self.change_to(observed, voters)
        self.leave()
        self.emit("stop", site)
        self.emit("kill", voters)
        self.dead = []
        self.configure(site, Layout(site, []))
        self.serve(site)
        self.emit("start_bystanders")
