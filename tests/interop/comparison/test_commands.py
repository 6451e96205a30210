"""The earlier release's guide, and the operator commands, behave with this program as with that
release: see harness/observations.py. A difference counts if it shows in every run."""

import itertools
import re
import shutil
import subprocess
from fnmatch import fnmatchcase
from pathlib import Path

import pytest

from harness import manual, releases, zk
from harness.admin_server import digest
from harness.incidents import SITE, Reader, incidents
from harness.machines import booted, run_on, start_java
from harness.observations import Observer, differences

pytestmark = [pytest.mark.long, pytest.mark.timeout(3600), pytest.mark.usefixtures("only_ours")]

# The wrong results of a release that this program corrects: patterns of differences, with reasons.
CORRECTED = {
    "0.7.0": [
        # It probed every member with the password, and warned of that.
        "*: no longer sends the password to *",
        "*ironkeeper member *: no longer writes to standard error",
        "*ironkeeper leader *: no longer writes to standard error",
        # It demanded a login although no value could leak.
        "public tree, anonymous: *",
        "updatable tree, anonymous: *",
        "private tree, anonymous: import /new*",
        "private tree, anonymous: restore *",
        # It demanded CREATE for the sake of a counter.
        "updatable tree, owner: import /existing*",
    ],
}
RUNS = 3
COMMANDS = Path(__file__).with_name("commands.txt")
GUIDE = "conf/docs/guide"
ANONYMOUS = "env -u IRONKEEPER_USER -u IRONKEEPER_PASSWORD_FILE"
LOGINS = {
    "anonymous": ANONYMOUS,
    "owner": f"{ANONYMOUS} IRONKEEPER_USER=owner IRONKEEPER_PASSWORD=test",
    "superuser": "",
}
OWNER = f"digest:{digest('owner:test')}:cdrwa"
ACLS = {
    "open": "world:anyone:cdrwa",
    "public": f"world:anyone:r,{OWNER}",
    "updatable": "world:anyone:rw",
    "private": OWNER,
}
# The source has had another child, so its sequence counter is ahead.
TREES = """
for top in /source /existing /new; do ironkeeper delete --recursive $top; done
for path in /source/gone /source/value /existing/value; do
  ironkeeper put $path $path --parents --acl {acl}
done
ironkeeper delete /source/gone
ironkeeper export /source > source.jsonl
rm -rf backup
ironkeeper backup backup
ironkeeper delete --recursive /source
"""
COPIES = (
    "import /new --dry-run",
    "import /new",
    "import /new --json",
    "import /existing",
    "import /existing --overwrite",
    "restore backup --path /source",
)


class Operator(Observer):
    """Follows the earlier release's guide."""

    def __init__(self, machines, network, guide):
        super().__init__(machines, network)
        self.guide, self.heading = guide, ""

    def follow(self, page, wanted=lambda _: True, before=None, execute=None):
        def enter(heading):
            self.heading = f"{page}, {heading.lstrip('# ')}"
            return wanted(heading)

        run_on("cd", self.machines.values())
        manual.run_page(self.guide / page, execute or self.run_block, before, enter)

    def run_block(self, text, names, check):
        if "ironkeeper " in text:
            self.fix_leader()
        commands = re.sub(r"0x\w+|\S+\dZ", "…", "; ".join(text.strip().splitlines()))
        return [self.run(f"{self.heading}, {it}: {commands}", text, it, check) for it in names]

    def set_up(self):
        """Also prepares zoo4 to join, and zoo5 as the backup host."""
        self.follow("set-up.md")
        for name, steps in [("zoo4", ("## Step 1", "## Step 2")), ("zoo5", "## Step 1")]:
            self.follow(
                "set-up.md",
                lambda heading, steps=steps: heading.startswith(steps),
                execute=lambda text, _, check, name=name: self.run_block(text, [name], check),
            )
        self.machines = self.machines | {"backup1": self.machines["zoo5"]}


def guide(operator):
    operator.set_up()
    for page in ("use.md", "monitor.md", "servers.md", "back-up.md"):
        operator.follow(page)


def secured(operator):
    operator.follow("set-up.md")
    for page in ("secure.md", "use.md", "monitor.md"):
        operator.follow(page)


def runbooks(operator):
    operator.follow("set-up.md")
    reader = Reader(operator.run_block, {})
    operator.follow("runbooks.md", lambda it: it not in SITE, incidents(""), reader)


def migration(operator):
    start_java(operator.machines, operator.network)
    operator.follow("migrate.md")


def commands(operator):
    operator.set_up()
    sections = COMMANDS.read_text().split("\n## ")[1:]
    for option, section in itertools.product(("", " --json"), sections):
        heading, *lines = section.replace(" $JSON", option).splitlines()
        operator.fix_leader()
        for line in lines:
            name, prepares, text = re.fullmatch(r"(?:(zoo\d): )?(\+ )?(.+)", line).groups()
            name, text = name or "zoo1", text.replace("$ANONYMOUS", ANONYMOUS)
            if prepares:
                run_on(text, [operator.machines[name]])
            else:
                operator.run(f"{heading}: {line}", text, name)


def copies(operator):
    operator.follow("set-up.md")
    for acl, login in itertools.product(ACLS, LOGINS):
        run_on(TREES.format(acl=ACLS[acl]), [operator.machines["zoo1"]])
        for command in COPIES:
            text = f"{LOGINS[login]} ironkeeper {command} < source.jsonl"
            operator.run(f"{acl} tree, {login}: {command}", text, "zoo1")


@pytest.fixture(scope="session")
def tarballs(tmp_path_factory):
    """The old and the new program, both under the name that the old guide uses. Being of the
    session, this can still fetch crates: the test has not yet entered its own network."""
    name, found = f"ironkeeper-{releases.EARLIER_VERSION}", {}
    for side, program in [
        ("old", releases.binary(releases.EARLIER, release=True)),
        ("new", zk.binary()),
    ]:
        directory = tmp_path_factory.mktemp(side)
        found[side] = directory / f"{name}-linux-x86_64.tar.gz"
        subprocess.run([program, "install", directory / name], check=True)
        subprocess.run(["tar", "-C", directory, "-cf", found[side], name], check=True)
    return found


@pytest.mark.parametrize(
    ("scenario", "size"),
    [(guide, 5), (secured, 3), (runbooks, 3), (migration, 4), (commands, 5), (copies, 3)],
    indirect=["size"],
)
def test_nothing_differs(tarballs, lab, network, scenario):
    def observe(side):
        print(f"=== With the {side} program")
        with booted(lab.directory, network, [tarballs[side]]) as machines:
            operator = Operator(machines, network, lab.directory / GUIDE)
            scenario(operator)
        for name in [*machines, "shared"]:
            shutil.rmtree(lab.directory / name)
        return operator.observations

    releases.extract(releases.EARLIER, lab.directory, GUIDE)
    corrected = CORRECTED.get(releases.EARLIER_VERSION, [])
    old, new = [], []
    for _ in range(RUNS):
        old.append(observe("old"))
        new.append(observe("new"))
        found = list(differences(old, new))
        print("=== Differences so far, including corrections:", *found, sep="\n")
        found = [it for it in found if not any(fnmatchcase(it, known) for known in corrected)]
        if not found:
            return
    pytest.fail("\n".join([f"Differences from {releases.EARLIER_VERSION}:", *found]))
