"""A pytest plugin for `--shard I/N`, which selects the Ith of N disjoint shares of the tests.

The tests are dealt out in turn, so that the cases of an expensive test go to different shards.
All shards must therefore collect the same tests: give them the same options and SIM_OFFSET.
"""

import re

import pytest


def shares_fixtures(item: pytest.Function) -> bool:
    """Whether the test uses something, such as a server, that its module sets up only once."""
    fixtures = item._fixtureinfo.name2fixturedefs.values()
    return any(each[-1].scope == "module" for each in fixtures)


def unit(item: pytest.Function) -> tuple[str, str]:
    """Tests of the same unit stay together."""
    return str(item.path), "" if shares_fixtures(item) else item.name


class Shard:
    def __init__(self, text: str) -> None:
        match = re.fullmatch(r"(\d+)/(\d+)", text)
        if not match or not 1 <= int(match[1]) <= int(match[2]):
            raise pytest.UsageError(f"--shard {text}: expected I/N, with I from 1 to N")
        self.number, self.count = int(match[1]), int(match[2])

    # Last, so that only the tests that will run are dealt out.
    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(
        self, config: pytest.Config, items: list[pytest.Function]
    ) -> None:
        units = sorted({unit(item) for item in items})
        own = set(units[self.number - 1 :: self.count])
        config.hook.pytest_deselected(items=[item for item in items if unit(item) not in own])
        items[:] = [item for item in items if unit(item) in own]
