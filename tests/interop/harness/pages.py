"""A page of the manual, followed by somebody who types what is in its blocks of `sh` where they say
(`sh on zoo1 zoo2`), and sees what the `text` behind one says. `text soon` may take a moment: until
then the command is given again."""

import itertools
import os
import re
import subprocess

from harness import zk

# A heading; or a block: its kind, what stands behind that, and the text.
PARTS = re.compile(r"^(#+ .*)$|^```(\w+)(?: (.*))?\n((?:.*\n)*?)```$", re.MULTILINE)
END = ("", "", "", "")
# Lines of a zoo.cfg are put there; with them the server must start.
SETTINGS = """cat >> /opt/zookeeper/conf/zoo.cfg <<'END'
{}END
systemctl restart zookeeper
until zkServer.sh status; do sleep 1; done
"""
# Words in capitals stand for others.
MEANT = {"PASSWORD": "open-sesame"}


def follow(page, type_in, before=None, wanted=lambda _: True):
    """type_in(text, places, check) types something at each place, and returns what each shows.
    before: for headings, what has happened before somebody reads there: a text and places.
    wanted(heading): whether to follow the part under that heading."""
    is_wanted = True
    parts = PARTS.findall((zk.REPO / page).read_text())
    for (heading, kind, info, text), (_, then, when, shown) in itertools.pairwise([*parts, END]):
        is_wanted = wanted(heading) if heading else is_wanted
        if not is_wanted:
            continue
        if heading in (before or {}):
            type_in(meant(before[heading][0]), before[heading][1], True)
        elif kind in ("sh", "properties"):
            places = info.removeprefix("on ").split()
            assert places, f"{page}: where is this to be typed?\n{text}"
            print(f"--- {page}, {info}:\n{text}")
            text = SETTINGS.format(text) if kind == "properties" else text
            try_out(type_in, meant(text), places, shown if then == "text" else "", when == "soon")


def meant(text):
    for word, other in MEANT.items():
        text = re.sub(rf"\b{word}\b", other, text)
    return text


def try_out(type_in, text, places, shown, may_take_time):
    if may_take_time:
        zk.wait_for(shown, lambda: shows(type_in(text, places, False), shown), 40)
    else:
        said = type_in(text, places, True)
        assert shows(said, shown), f"{text}\nsays\n{said}\nand not\n{shown}"


def shows(said, text):
    """Whether all lines of the page are there at each place, in which … stands for anything."""
    lines = [re.escape(line).replace("…", ".+") for line in text.splitlines()]
    return all(re.search(f"^{line}$", one, re.MULTILINE) for line in lines for one in said)


def from_the_manual(section, directory, replaced):
    """Does what that of a section's code blocks says that has all this, in a home directory."""
    text = (zk.REPO / "conf/OPERATING.md").read_text().split(f"\n## {section}\n")[1]
    blocks = re.findall(r"^```sh.*\n((?:.*\n)*?)```$", text, re.MULTILINE)
    commands = next(block for block in blocks if all(example in block for example in replaced))
    for example, real in replaced.items():
        commands = commands.replace(example, str(real))
    environment = os.environ | {"HOME": str(directory)}
    subprocess.run(["bash", "-ec", commands], cwd=directory, env=environment, check=True)
