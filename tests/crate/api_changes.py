"""Lists the changes between two outputs of public_api.py that can break a user's code.

    api_changes.py RECORDED CURRENT

The exit code is 1 if there are any. A changed line always counts, even if the change is harmless.
"""

import re
import sys
from collections.abc import Iterator
from pathlib import Path

FEATURE = re.compile(r" \[(no )?tls\]$")
# public_api.py lists an auto trait only if the type lacks it, or has it conditionally. With Drop,
# fields can no longer be moved out.
RESTRICTIVE_IMPL = re.compile(r"(^impl|,) !?(Send|Sync|Unpin|(Ref)?UnwindSafe|Drop)\b")


def parse(line: str) -> tuple[str, str]:
    """The name and the declaration of an item."""
    name, _, declaration = FEATURE.sub("", line).partition(": ")
    return name, declaration


def objection(line: str, recorded: list[tuple[str, str]]) -> str | None:
    """Why this line must not be added."""
    name, declaration = parse(line)
    if RESTRICTIVE_IMPL.search(declaration) and any(name == known for known, _ in recorded):
        return "new restriction on a released type"
    parent = re.sub(r"(\.|::)\w+$", "", name)
    for owner in (it for known, it in recorded if known == parent):
        is_exhaustive = "#[non_exhaustive" not in owner
        if is_exhaustive and owner.endswith("{all public}") and name.startswith(f"{parent}."):
            return "new field of a struct that users can construct"
        if is_exhaustive and re.search(r"\benum\b", owner) and re.match(r"#\d+ ", declaration):
            return "new variant of an enum that users can match"
        # The listing does not show whether an associated constant has a default.
        is_required = declaration.endswith(" required") or declaration.startswith("assoc_")
        if owner.startswith("trait") and is_required:
            return "new required item of a trait that users can implement"
    return None


def breaking_changes(recorded: list[str], current: list[str]) -> Iterator[str]:
    for line in sorted(set(recorded) - set(current)):
        yield f"removed or changed: {line}"
    items = [parse(line) for line in recorded]
    for line in sorted(set(current) - set(recorded)):
        if reason := objection(line, items):
            yield f"{reason}: {line}"


if __name__ == "__main__":
    before, after = (Path(file).read_text().splitlines() for file in sys.argv[1:])
    if changes := list(breaking_changes(before, after)):
        sys.exit("\n".join(changes))
