"""A pytest plugin for the marker `long`, which selects the tests that run only with --long.

`@pytest.mark.long` applies to a whole test, `@pytest.mark.long("a", "b-*")` to the cases with these
IDs, and `@pytest.mark.long(keep=["a"])` to all other cases.
"""

from collections.abc import Generator, Iterable
from fnmatch import fnmatchcase
from typing import Any

import pytest


def matches(item: pytest.Item, patterns: Iterable[str]) -> bool:
    case = item.name.partition("[")[2].removesuffix("]")
    return any(fnmatchcase(case, pattern) for pattern in patterns)


def is_long(item: pytest.Item) -> bool:
    return any(
        matches(item, mark.args or ["*"]) and not matches(item, mark.kwargs.get("keep", []))
        for mark in item.iter_markers("long")
    )


@pytest.hookimpl(wrapper=True)
def pytest_pycollect_makeitem(name: str) -> Generator[None, Any, Any]:
    """Rejects an outdated ID, which could remove every case of a test from the default run."""
    cases = yield
    if isinstance(cases, list) and cases:
        for mark in cases[0].iter_markers("long"):
            if unknown := mark.kwargs.keys() - {"keep"}:
                pytest.fail(f"{name}: the marker `long` has no option {unknown}", pytrace=False)
            for pattern in (*mark.args, *mark.kwargs.get("keep", [])):
                if not any(matches(case, [pattern]) for case in cases):
                    pytest.fail(f"{name} has no case {pattern!r}", pytrace=False)
    return cases


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if not config.getoption("--long"):
        config.hook.pytest_deselected(items=[item for item in items if is_long(item)])
        items[:] = [item for item in items if not is_long(item)]
