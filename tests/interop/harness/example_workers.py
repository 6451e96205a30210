"""Runs the kazoo and Curator workers of the manual's page for developers."""

import re
import sys

from harness import zk
from harness.machines import Machine, run_page

PAGE = "conf/docs/guide/applications.md"
KAZOO, CURATOR = "python worker.py", "java -cp 'lib/*' Worker.java"
# Stands in for pip and Maven, because the machines cannot reach a registry.
INSTALL_LIBRARIES = """
printf '#!/bin/sh\\nexec {python} "$@"\\n' | install /dev/stdin /usr/local/bin/python
mkdir lib
ln -s $(echo '{classpath}' | tr : ' ') lib
"""


def run_examples(machines: dict[str, Machine]) -> None:
    """Needs the guide's secured ensemble."""
    classpath = zk.installed_classpath("3.9.5")
    machines["zoo4"].run(INSTALL_LIBRARIES.format(python=sys.executable, classpath=classpath))
    run_page(PAGE, machines)


def assert_recovers_from_a_lost_session(machines: dict[str, Machine], worker: str) -> None:
    """Also checks that only the worker's password gives access to its lock."""
    operator, host = machines["zoo1"].run_in_session, machines["zoo4"].run
    pid = host(f"{worker} 1000 &> worker.log & echo $!").strip()

    def first_steps(count: int) -> list[int]:
        def tokens() -> list[str]:
            return re.findall(r"^Step 1, fencing token (\d+)", host("cat worker.log"), re.MULTILINE)

        zk.wait_for(f"start {count} of the job", lambda: len(tokens()) >= count, 60, every=0.5)
        return [int(token) for token in tokens()]

    def holder() -> tuple[str, str]:
        listing = operator("ironkeeper ls --recursive --long /billing")
        (found,) = re.findall(r"(0x\w+) +(/billing/\S+)", listing)
        return found

    first_steps(1)
    session, path = holder()
    acl = re.findall(r"^acl = (\w+:\w+)", operator(f"ironkeeper stat {path}"), re.MULTILINE)
    assert acl == ["digest:billing"]
    operator(f"ironkeeper session close {session}")
    before, after = first_steps(2)[:2]
    assert after > before
    assert "Job interrupted" in host(f"cat worker.log; kill {pid}")
    operator(f"ironkeeper session close {holder()[0]}")
