"""Runs the commands in a page of the manual and checks their output.

A `sh` block names the hosts to run it on (`sh on zoo1 zoo2`). A `text` block after it holds the
expected output. With `text soon`, the commands are retried until the output matches. A `python` or
`java` block is saved on its hosts, as the file that the comment in its first line names.
"""

import itertools
import os
import re
import subprocess

from harness import zk

# A heading, or a code block: its language, the rest of its info string, and its text.
PARTS = re.compile(r"^(#+ .*)$|^```(\w+)(?: (.*))?\n((?:.*\n)*?)```$", re.MULTILINE)
END = ("", "", "", "")
# A `properties` block is appended to zoo.cfg, and the server must start with it.
SETTINGS = """cat >> /opt/zookeeper/conf/zoo.cfg <<'END'
{}END
systemctl restart zookeeper
until zkServer.sh status; do sleep 1; done
"""
# Placeholders in the manual, and the values that the tests use.
PLACEHOLDERS = {"PASSWORD": "open-sesame"}


def run_page(page, execute, before=None, wanted=lambda _: True):
    """Runs the code blocks of a page in order.

    execute(text, hosts, check) runs commands on each host and returns the outputs. `before` maps a
    heading to the (commands, hosts) that set up its section. wanted(heading) selects the sections
    to run.
    """
    is_wanted = True
    parts = PARTS.findall((zk.REPO / page).read_text())
    for (heading, kind, info, text), (_, next_kind, next_info, expected) in itertools.pairwise(
        [*parts, END]
    ):
        is_wanted = wanted(heading) if heading else is_wanted
        if not is_wanted:
            continue
        if heading in (before or {}):
            execute(substitute(before[heading][0]), before[heading][1], True)
        elif kind in ("sh", "properties", "python", "java"):
            hosts = info.removeprefix("on ").split()
            assert hosts, f"{page}: this block names no host:\n{text}"
            print(f"--- {page}, {info}:\n{text}")
            run_and_check(
                execute,
                substitute(commands_for(kind, text)),
                hosts,
                expected if next_kind == "text" else "",
                next_info == "soon",
            )


def commands_for(kind: str, block: str) -> str:
    if kind == "sh":
        return block
    if kind == "properties":
        return SETTINGS.format(block)
    _, file = block.splitlines()[0].split()
    return f"cat > {file} <<'END'\n{block}END\n"


def substitute(text):
    for placeholder, value in PLACEHOLDERS.items():
        text = re.sub(rf"\b{placeholder}\b", value, text)
    return text


def run_and_check(execute, text, hosts, expected, retry):
    if retry:
        zk.wait_for(expected, lambda: matches(execute(text, hosts, False), expected), 40)
    else:
        outputs = execute(text, hosts, True)
        assert matches(outputs, expected), f"{text}\nprinted\n{outputs}\ninstead of\n{expected}"


def matches(outputs, text):
    """Whether every output contains every line of `text`, in which … is a wildcard."""
    lines = [re.escape(line).replace("…", ".+") for line in text.splitlines()]
    return all(re.search(f"^{line}$", output, re.MULTILINE) for line in lines for output in outputs)


def join_with_tls():
    """The guide's form of `member join` for an ensemble with TLS."""
    page = (zk.REPO / "conf/docs/guide/servers.md").read_text()
    (command,) = re.findall(r"^ironkeeper member join .*--keystore.*$", page, re.MULTILINE)
    return command


def run_block(section, directory, replaced):
    """Runs the first code block from `section` on that contains every key of `replaced`, with the
    values substituted and `directory` as the home directory."""
    page = zk.REPO / "conf/docs/reference/backup-and-restore.md"
    text = page.read_text().split(f"\n## {section}\n")[1]
    blocks = re.findall(r"^```sh.*\n((?:.*\n)*?)```$", text, re.MULTILINE)
    commands = next(block for block in blocks if all(example in block for example in replaced))
    for example, real in replaced.items():
        commands = commands.replace(example, str(real))
    environment = os.environ | {"HOME": str(directory)}
    subprocess.run(["bash", "-ec", commands], cwd=directory, env=environment, check=True)
