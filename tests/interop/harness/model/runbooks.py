"""Runbooks: what operators do by hand to Java's files and server lines. It starts no process.

A host's last digit is its server ID, so host 13 is another machine for server 3. Each procedure
starts and ends with all members serving. It starts servers in an order in which no election can
lose a write, because Java's verdict would otherwise depend on a race.
"""

import itertools
import random
from collections.abc import Callable, Iterable, Sequence
from dataclasses import astuple, dataclass, replace

from harness.model.generator import Step

PROCEDURES = 3

# The only situations in which IronKeeper may ask for a remedy although Java serves. A member has
# lost data if its files end at an earlier zxid or epoch than they did, or an epoch file is gone.
QUORUM_LOST_DATA = "a quorum has lost data"
DIRECTORY_MISSING = "a separate directory is missing"
EXCEPTIONS = (QUORUM_LOST_DATA, DIRECTORY_MISSING)
# Two servers may stay out until the rolling restart that adds a voter has gone further: a member
# that lacks the leader's line, and the new voter if the leader lacks its line and the others alone
# are no quorum of the new lines. Java's cannot join such a leader either.
OLD_LINES_REMAIN = "some members lack the line of the new voter"

# File name patterns. Only EVERYTHING includes IronKeeper's state files.
LOGS, SNAPSHOTS, EPOCHS = "log.*", "snapshot.*", "currentEpoch acceptedEpoch"
DATA = f"{LOGS} {SNAPSHOTS}"
JAVA_FILES = f"{DATA} {EPOCHS}"
EVERYTHING = "*"
# Ways to replace a server's data: what is deleted, and what is then copied.
WHOLE, BY_NAME = (EVERYTHING, EVERYTHING), (JAVA_FILES, JAVA_FILES)
INTO_EMPTY, WITHOUT_EPOCHS = (EVERYTHING, JAVA_FILES), (JAVA_FILES, DATA)
KEEPING_EPOCHS = (DATA, DATA)
METHODS = (WHOLE, BY_NAME, INTO_EMPTY, WITHOUT_EPOCHS, KEEPING_EPOCHS)

WILDCARD, RECONFIG, LOG_DIR = "own line 0.0.0.0", "reconfigEnabled", "dataLogDir"
USUAL_TIMEOUTS = "the timeouts of the guide"
MAJORITY, GROUPS, STANDALONE = "majority", "groups", "standalone"

Hosts = list[int]
Method = tuple[str, str]


@dataclass(frozen=True)
class Layout:
    """The server lines of a zoo.cfg. With GROUPS, each half of the voters is a group."""

    voters: Hosts
    observers: Hosts
    quorum: str = MAJORITY

    @property
    def hosts(self) -> Hosts:
        return self.voters + self.observers

    @property
    def groups(self) -> list[Hosts]:
        half = len(self.voters) // 2
        return [self.voters[:half], self.voters[half:]] if self.quorum == GROUPS else [self.voters]

    def is_quorum(self, hosts: Hosts) -> bool:
        return all(2 * len(set(hosts) & set(group)) > len(group) for group in self.groups)

    def moved(self, targets: dict[int, int]) -> "Layout":
        voters = [targets.get(host, host) for host in self.voters]
        return Layout(voters, [targets.get(host, host) for host in self.observers], self.quorum)


ONE = Layout([1], [], STANDALONE)
THREE = Layout([1, 2, 3], [])
FIVE = Layout([1, 2, 3, 4, 5], [])
OBSERVED = Layout([1, 2, 3], [4, 5])
TWO_SITES = Layout([1, 2, 3, 4, 5, 6], [], GROUPS)


def without(hosts: Iterable[int], excluded: Sequence[int]) -> Hosts:
    return [host for host in hosts if host not in excluded]


class Runbook:
    """Collects steps, which are calls to the methods of `Executor`."""

    def __init__(self, layout: Layout, *options: str) -> None:
        self.layout, self.options = layout, options
        self.steps: list[Step] = [("use", *options)]
        self.configure(layout.hosts, layout)
        self.set_up()

    @property
    def hosts(self) -> Hosts:
        return self.layout.hosts

    def set_up(self) -> None:
        self.serve(self.hosts)
        self.restart()

    def emit(self, *step: object) -> None:
        if step[1:2] != ([],):
            self.steps.append(step)

    def configure(self, hosts: Hosts, layout: Layout) -> None:
        self.layout = layout
        self.emit("configure", hosts, *astuple(layout))

    def serve(self, hosts: Hosts, *exception: str) -> None:
        if hosts:
            self.emit("start", hosts)
            self.emit("check", *exception)

    def serve_from(self, holders: Hosts, *exception: str) -> None:
        """Starts all hosts, beginning with a quorum that needs one of those with the data."""
        others = without(self.layout.voters, holders)
        subsets = (c for n in range(len(others) + 1) for c in itertools.combinations(others, n))
        first = next(filter(self.layout.is_quorum, ([*holders, *subset] for subset in subsets)))
        self.serve(first, *exception)
        self.serve(without(self.hosts, first))

    def serve_after_deleting(self, patterns: str) -> None:
        """Starts all hosts. Only servers that still have their state files can notice a loss."""
        may_notice = patterns != EVERYTHING
        self.serve(self.hosts, *([QUORUM_LOST_DATA] if may_notice else []))

    def restart(self) -> None:
        self.emit("stop", self.hosts)
        self.serve(self.hosts)

    def replace_files(self, hosts: Hosts, backup: str, method: Method) -> None:
        self.emit("delete", hosts, method[0])
        self.emit("copy", hosts, backup, method[1])

    def shrink_to(self, survivors: Layout) -> None:
        self.emit("kill", without(self.hosts, survivors.hosts))
        self.emit("stop", survivors.hosts)
        self.configure(survivors.hosts, survivors)
        self.serve(survivors.hosts)

    def fail_back(self, original: Layout, others_first: bool = False) -> None:
        """The failed hosts return with the zoo.cfg that they had."""
        survivors = self.hosts
        if others_first:
            self.emit("start", without(original.hosts, survivors))
        self.emit("stop", survivors)
        self.configure(survivors, original)
        if others_first:
            self.serve(survivors)
        else:
            self.serve_from(survivors)

    def edit_stopped(self, layout: Layout) -> None:
        holders = [host for host in layout.hosts if host in self.hosts]
        # A standalone server does not notice that it has lost its epoch files.
        exception = [QUORUM_LOST_DATA] if self.layout.quorum == STANDALONE else []
        self.emit("stop", self.hosts)
        self.configure(layout.hosts, layout)
        self.serve_from(holders, *exception)

    def restore(self, method: Method, tool: str = "cp") -> None:
        """Returns every host to its own earlier backup."""
        self.emit("stop", self.hosts)
        for host in self.hosts:
            self.emit("back_up", host, f"backup-{host}", tool)
        self.serve(self.hosts)
        self.emit("stop", self.hosts)
        for host in self.hosts:
            self.replace_files([host], f"backup-{host}", method)
        self.emit("expect", f"backup-{self.hosts[0]}")
        self.serve_after_deleting(method[0])

    def import_files(self, method: Method, restarts: int) -> None:
        """Gives every host the files of another deployment, which has had `restarts`."""
        own = self.layout
        other = (ONE if own.quorum == STANDALONE else THREE).moved({1: 91, 2: 92, 3: 93})
        self.emit("stop", own.hosts)
        self.emit("delete", other.hosts, EVERYTHING)
        self.emit("expect", None)
        self.configure(other.hosts, other)
        for _ in range(1 + restarts):
            self.serve(other.hosts)
            self.emit("stop", other.hosts)
        self.emit("back_up", 91, "import", "cp")
        self.layout = own
        self.replace_files(own.hosts, "import", method)
        self.serve_after_deleting(method[0])

    def seed(self, host: int, deleted: str) -> None:
        """One member keeps the data, and the others start empty."""
        self.emit("stop", self.hosts)
        self.emit("delete", without(self.hosts, [host]), deleted)
        self.serve_from([host], QUORUM_LOST_DATA)

    def lose_log_directory(self, how: str) -> None:
        self.emit("snapshot")
        self.emit(how, self.hosts)
        self.emit("unmount_logs", self.hosts)
        needs_log = how == "kill" or self.layout.quorum != STANDALONE
        self.serve(self.hosts, *([DIRECTORY_MISSING] if needs_log else []))


def generate(seed: int) -> list[Step]:
    source = random.Random(seed)
    layout = source.choice((ONE, ONE, THREE, THREE, THREE, THREE, FIVE, OBSERVED, TWO_SITES))
    options = [it for it in (WILDCARD, RECONFIG, LOG_DIR) if source.random() < 0.35]
    generator = Generator(source, layout, *options)
    for _ in range(PROCEDURES):
        generator.procedure()
    generator.restart()
    return generator.steps


class Generator(Runbook):
    def __init__(self, source: random.Random, layout: Layout, *options: str) -> None:
        self.random = source
        super().__init__(layout, *options)
        # The hosts whose disks hold an earlier state of the present history.
        self.related = set(self.hosts)

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def dispensable(self) -> Hosts:
        return [host for host in self.hosts if self.layout.is_quorum(without(self.hosts, [host]))]

    def procedure(self) -> None:
        is_ensemble, has_spare = len(self.hosts) > 1, bool(self.dispensable())
        rewinding: dict[Callable[[], None], int] = {
            self.restore_all: 3,
            self.restore_snapshot: 1,
            self.import_all: 2,
            self.reset: 1,
            self.try_a_copy: 1,
        }
        weights = rewinding | {
            self.outages: 6 * is_ensemble,
            self.edit_lines: 6,
            self.move_member: 3 * has_spare,
            self.move_all: 3,
            self.repair_member: 3 * has_spare,
            self.clean_up: 2,
            self.seed_one: 1 * (len(self.layout.voters) > 1),
            self.lose_logs: 2 * (LOG_DIR in self.options),
        }
        chosen = self.random.choices(list(weights), list(weights.values()))[0]
        self.emit("begin", chosen.__name__)
        chosen()
        if chosen in rewinding:
            self.related.clear()
        self.related.update(self.hosts)

    # ---- server lines -------------------------------------------------------------------------

    def outages(self) -> None:
        original = self.layout
        for _ in range(self.random.choice((1, 1, 2))):
            self.shrink_to(self.survivors())
            if len(self.hosts) > 1 and self.chance(0.25):
                survivors = self.survivors()
                failed = without(self.hosts, survivors.hosts)
                self.shrink_to(survivors)
                self.emit("configure", failed, *astuple(original))
            if without(self.hosts, original.observers):
                is_safe = not original.is_quorum(without(original.hosts, self.hosts))
                self.fail_back(original, others_first=is_safe and self.chance(0.5))
            else:
                # As observers, the survivors could not pass their writes on.
                self.edit_stopped(Layout(original.hosts, []))
                self.edit_stopped(original)

    def survivors(self) -> Layout:
        count = self.random.randint(1, (len(self.hosts) + 1) // 2)
        hosts = sorted(self.random.sample(self.hosts, count))
        if self.layout.quorum == GROUPS and self.chance(0.7):
            hosts = self.random.choice(self.layout.groups)
        elif self.layout.observers and self.chance(0.5):
            hosts = self.layout.observers
        return Layout(hosts, [], STANDALONE if len(hosts) == 1 and self.chance(0.6) else MAJORITY)

    def edit_lines(self) -> None:
        original = self.layout
        self.edit(self.random.choice(self.edits()))
        if self.chance(0.5):
            self.edit(original)

    def edits(self) -> list[Layout]:
        voters, observers = self.layout.voters, self.layout.observers
        new = without(range(1, 10), [host % 10 for host in self.hosts])
        voter = self.random.choice(voters)
        rest = without(voters, [voter])
        found = []
        if len(self.hosts) < 5:
            found.append(Layout(voters + new[:2], observers))
        if len(self.hosts) < 6 and rest:
            found += [Layout(voters + new[:1], observers), Layout(voters, observers + new[:1])]
        if len(voters) > 2:
            found += [Layout(rest, observers), Layout(rest, [*observers, voter])]
        if len(voters) > 3:
            quorum = MAJORITY if self.layout.quorum == GROUPS else GROUPS
            found.append(replace(self.layout, quorum=quorum))
        if observers:
            found += [Layout(voters + observers[:1], observers[1:]), Layout(self.hosts, [])]
        return found

    def edit(self, layout: Layout) -> None:
        """Applies new server lines, perhaps while one member is down."""
        added, removed = without(layout.hosts, self.hosts), without(self.hosts, layout.hosts)
        kept = without(self.hosts, removed)
        self.emit("delete", without(added, sorted(self.related)), EVERYTHING)
        self.related.update(added)
        if len(kept) == 1 or not layout.is_quorum(kept):
            self.edit_stopped(layout)
            return
        spare = [h for h in self.dispensable() if layout.is_quorum(without(kept, [h]))]
        down = without(self.random.sample(spare, bool(spare) and self.chance(0.5)), removed)
        if down:
            self.emit("kill", down)
            self.emit("check")
        self.emit("stop", removed)
        self.apply(layout, without(kept, down), added)
        self.configure(down, layout)
        self.serve(down)

    def apply(self, layout: Layout, running: Hosts, added: Hosts) -> None:
        if self.chance(0.2 if RECONFIG in self.options else 0.6):
            self.configure(added, layout)
            self.emit("start", added)
            for host in self.random.sample(running, len(running)):
                self.emit("stop", [host])
                self.configure([host], layout)
                self.emit("start", [host])
                self.emit("let_join", host)
            self.emit("check")
            # With reconfigEnabled, each restarted member has taken the old lines from its peers.
            if RECONFIG not in self.options:
                return
            running, added = running + added, []
        self.emit("stop", running)
        self.configure(running + added, layout)
        self.serve(running + added)

    # ---- hosts --------------------------------------------------------------------------------

    def elsewhere(self, host: int) -> int:
        return (host + self.random.choice((10, 20))) % 30

    def move_member(self) -> None:
        first = self.random.choice(self.dispensable())
        second = self.elsewhere(first)
        for source, target in [(first, second), (second, first)][: self.random.randint(1, 2)]:
            self.emit("stop", [source])
            self.emit("check")
            if self.chance(0.7):
                self.transfer({source: target})
            elif target not in self.related:
                self.emit("delete", [target], EVERYTHING)
            self.apply(self.layout.moved({source: target}), without(self.hosts, [source]), [target])

    def move_all(self) -> None:
        away = {host: self.elsewhere(host) for host in self.hosts}
        back = {target: source for source, target in away.items()}
        for targets in [away, back][: self.random.randint(1, 2)]:
            self.relocate(targets)

    def try_a_copy(self) -> None:
        """Abandons a move: the old hosts resume with the disks that they had."""
        original = self.layout
        self.relocate({host: self.elsewhere(host) for host in self.hosts})
        self.emit("stop", self.hosts)
        self.emit("expect", "moved")
        self.layout = original
        self.serve(self.hosts)

    def relocate(self, targets: dict[int, int]) -> None:
        self.emit("stop", self.hosts)
        deleted, _ = self.transfer(targets)
        self.configure(list(targets.values()), self.layout.moved(targets))
        self.serve_after_deleting(deleted)

    def transfer(self, targets: dict[int, int]) -> Method:
        method = self.random.choice((WHOLE, WHOLE, BY_NAME, WITHOUT_EPOCHS))
        for source, target in targets.items():
            self.emit("back_up", source, "moved", "cp")
            self.replace_files([target], "moved", method)
        return method

    # ---- files --------------------------------------------------------------------------------

    def restore_all(self) -> None:
        self.restore(self.random.choice((WHOLE, *METHODS)), self.random.choice(("cp", "cp -al")))

    def restore_snapshot(self) -> None:
        self.emit("snapshot")
        self.emit("back_up", self.random.choice(self.hosts), "snapshot", "newest snapshot")
        self.emit("check")
        self.emit("stop", self.hosts)
        deleted = self.random.choice((EVERYTHING, JAVA_FILES, DATA))
        self.replace_files(self.hosts, "snapshot", (deleted, SNAPSHOTS))
        self.emit("expect", "snapshot")
        self.serve_after_deleting(deleted)

    def import_all(self) -> None:
        method = self.random.choice(METHODS)
        # Java rejects data from a later epoch than that of its epoch files.
        self.import_files(method, 0 if method == KEEPING_EPOCHS else self.random.randint(0, 2))

    def reset(self) -> None:
        deleted = self.random.choice((EVERYTHING, JAVA_FILES, DATA))
        self.emit("stop", self.hosts)
        self.emit("delete", self.hosts, deleted)
        self.emit("expect", None)
        self.serve_after_deleting(deleted)

    def repair_member(self) -> None:
        """Deletes one member's files, or replaces them with an earlier copy of any member's."""
        host, source = self.random.choices(self.dispensable(), k=2)
        is_copied = self.chance(0.6)
        if is_copied:
            self.emit("stop", [source])
            self.emit("back_up", source, "member", self.random.choice(("cp", "cp -al")))
            self.serve([source])
        self.emit(self.random.choice(("stop", "kill")), [host])
        self.emit("check")
        if is_copied:
            self.replace_files([host], "member", self.random.choice(METHODS))
        else:
            self.emit("delete", [host], self.random.choice((JAVA_FILES, DATA, LOGS, EPOCHS)))
        self.serve([host])

    def clean_up(self) -> None:
        """Deletes files that no write depends on, on all hosts."""
        deleted = self.random.choice((None, LOGS, EPOCHS, "currentEpoch", "acceptedEpoch"))
        if deleted in (None, LOGS):
            self.emit("snapshot")
        self.emit("stop", self.hosts)
        if deleted:
            self.emit("delete", self.hosts, deleted)
            self.serve_after_deleting(deleted)
        else:
            self.emit("purge", self.hosts)
            self.serve(self.hosts)

    def seed_one(self) -> None:
        deleted = self.random.choice((EVERYTHING, JAVA_FILES))
        self.seed(self.random.choice(self.layout.voters), deleted)

    def lose_logs(self) -> None:
        self.lose_log_directory(self.random.choice(("stop", "kill")))
