"""Generates a history of operator actions from a seed. It starts no process.

A history is a series of episodes, each of which starts and ends with all members running. The
conditions on the choices keep it clear of "Limits" in conf/docs/reference/recovery.md.
"""

import random
from collections.abc import Sequence
from typing import Any

CURRENT, RELEASE, JAVA = "current", "release", "java"
EPISODES = 6

# The name of a method of Deployment, followed by its arguments.
Step = tuple[Any, ...]


def generate(seed: int) -> list[Step]:
    generator = _Generator(seed)
    for _ in range(EPISODES):
        generator.episode()
    endings = (generator.staging_copy, generator.edit_files, generator.removal)
    endings[seed % len(endings)]()
    generator.recreate_all()
    return generator.steps


class _Generator:
    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.programs = dict.fromkeys((1, 2, 3), CURRENT)
        self.after_java = RELEASE if seed % 4 == 0 else CURRENT
        self.membership = "dynamic" if self.chance(0.7) else "static"
        self.steps: list[Step] = []
        self.emit("create", self.membership, self.random.choice(("updates", "all writes")))
        self.emit("start", self.members)
        self.emit("backup", 1)

    @property
    def members(self) -> list[int]:
        return sorted(self.programs)

    def emit(self, *step: object) -> None:
        self.steps.append(step)

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def minority(self) -> list[int]:
        return sorted(self.random.sample(self.members, (len(self.members) - 1) // 2))

    def others(self, ids: Sequence[int]) -> list[int]:
        return [n for n in self.members if n not in ids]

    def are_current(self, ids: Sequence[int]) -> bool:
        return all(self.programs[n] == CURRENT for n in ids)

    def episode(self) -> None:
        is_protected = self.are_current(self.members)
        weights = {
            self.maintenance: 3,
            self.outage: 5,
            self.needless_recovery: 2,
            self.resize: 3 * (self.membership == "dynamic"),
            self.restore_subtree: 2,
            self.restore_all: 2,
            self.lose_majority: 2 * is_protected,
            self.revert_to_copy: 1 * is_protected,
        }
        self.random.choices(list(weights), list(weights.values()))[0]()
        if self.chance(0.4):
            self.backup()

    # ---- episodes -----------------------------------------------------------------------------

    def maintenance(self) -> None:
        """A minority is changed while the others serve."""
        ids = self.minority()
        self.stop(ids)
        if self.chance(0.5):
            self.switch_program(ids)
        self.disturb(ids)
        self.emit("start", ids)

    def outage(self) -> None:
        """A minority misses writes, the others stop too, and the minority starts first."""
        lagging = self.minority()
        self.stop(lagging)
        if is_disturbed := self.are_current(self.members) and self.chance(0.8):
            self.disturb(lagging)
        self.stop(self.others(lagging))
        if not is_disturbed:
            # The files that Java has just used count as the operator's decision.
            ran_java = any(self.programs[n] == JAVA for n in lagging)
            self.switch_program(self.members)
            if self.are_current(lagging) and self.chance(0.5) and not ran_java:
                self.emit("recreate_container", lagging)
        self.emit("start", lagging)
        self.emit("start", self.others(lagging))

    def needless_recovery(self) -> None:
        """The operator runs `recover`, but then the other members return with their data."""
        self.stop(self.members)
        self.emit("recover", self.random.choice(self.members))
        if not self.are_current(self.members) or self.chance(0.7):
            self.switch_program(self.members)
        self.emit("start", self.members)

    def resize(self) -> None:
        size = self.random.choice([n for n in (3, 4, 5, 5) if n != len(self.members)])
        for n in range(len(self.members), size, -1):
            del self.programs[n]
            self.emit("remove_member", n)
        for n in range(len(self.members) + 1, size + 1):
            self.programs[n] = CURRENT
            self.emit("add_member", n)

    def restore_subtree(self) -> None:
        self.emit("restore_subtree", *self.restore_point())

    def restore_all(self) -> None:
        point = self.restore_point()
        self.stop(self.members)
        # Zxids would go backwards under a Java leader.
        self.install(self.members, CURRENT)
        if self.chance(0.3):
            self.emit("wipe", self.members)
        if self.chance(0.5):
            self.set_clock(self.members)
        self.emit("restore", *point)
        self.emit("start", self.members)

    def lose_majority(self) -> None:
        """The survivors start first, since empty members on their own form a new ensemble."""
        survivors = self.minority()
        lost = self.others(survivors)
        self.stop(survivors[:1])
        self.stop(self.others(survivors[:1]))
        self.emit("wipe", lost)
        self.emit("start", survivors)
        for n in lost:
            self.emit("start", [n])
        if self.chance(0.3):
            self.stop(survivors)
            self.emit("wipe", survivors)
            self.emit("start", survivors)
        self.emit("accept_loss")
        self.backup()

    def revert_to_copy(self) -> None:
        self.emit("copy_files", self.random.choice(self.members))
        self.emit("kill", self.members)
        self.emit("replace_with_copy", self.members)
        self.emit("start", self.members)
        self.emit("accept_loss")

    def staging_copy(self) -> None:
        """Copies of all volumes start at other addresses, while a member's ID is free."""
        self.stop(self.members)
        self.emit("copy_volumes")
        absent = self.minority()
        self.emit("start", self.others(absent))
        self.emit("run_copy")
        self.emit("start", absent)

    def edit_files(self) -> None:
        """The operator moves the members by editing all files, and may drop one."""
        self.stop(self.members)
        if len(self.members) > 3 and self.chance(0.5):
            del self.programs[self.members[-1]]
        self.emit("edit_files", self.members)
        self.emit("start", self.members)

    def removal(self) -> None:
        """A removed member starts again, with its data and its first configuration."""
        if self.membership == "static":
            return
        if len(self.members) == 3:
            self.programs[4] = CURRENT
            self.emit("add_member", 4)
        n = self.members[-1]
        del self.programs[n]
        self.emit("remove_and_restart", n)

    def recreate_all(self) -> None:
        if self.are_current(self.members):
            self.stop(self.members)
            self.emit("recreate_container", self.members)
            self.emit("start", self.members)

    # ---- parts of episodes --------------------------------------------------------------------

    def stop(self, ids: list[int]) -> None:
        self.emit(self.random.choice(("stop", "kill")), ids)

    def backup(self) -> None:
        if ids := [n for n in self.members if self.programs[n] != JAVA]:
            self.emit("backup", self.random.choice(ids))

    def switch_program(self, ids: list[int]) -> None:
        if self.are_current(ids):
            self.install(ids, self.random.choice((JAVA, JAVA, RELEASE)))
        elif all(self.programs[n] == JAVA for n in ids):
            self.install(ids, self.after_java)
        else:
            self.install(ids, CURRENT)

    def install(self, ids: list[int], program: str) -> None:
        if changed := [n for n in ids if self.programs[n] != program]:
            self.programs |= dict.fromkeys(changed, program)
            self.emit("install", changed, program)

    def set_clock(self, ids: list[int]) -> None:
        self.emit("set_clock", ids, self.random.choice((-1, 1, 2)))

    def disturb(self, ids: list[int]) -> None:
        """Changes the hosts of a stopped minority."""
        choices = ["wipe", "replace_with_copy", "set_clock"]
        if self.are_current(self.members):
            choices += ["recreate_container", "run_standalone"] * 2
        match self.random.choice(choices):
            case "set_clock":
                self.set_clock(ids)
            case "run_standalone":
                self.emit("run_standalone", ids[0])
            case "replace_with_copy":
                self.emit("copy_files", self.random.choice(self.others(ids)))
                self.emit("replace_with_copy", ids)
            case action:
                self.emit(action, ids)

    def restore_point(self) -> tuple[str, str, int]:
        """A source, the option that names the point, and how far back it is, in percent."""
        source = self.random.choice(("backup", "backup", "copy"))
        if source == "copy":
            self.emit("copy_files", self.random.choice(self.members))
        else:
            self.backup()
        return source, self.random.choice(("--to-zxid", "--to-time")), self.random.randrange(100)
