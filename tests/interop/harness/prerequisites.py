"""Handles a test prerequisite that this host lacks, such as Chromium or network namespaces."""

import os
from typing import NoReturn

import pytest

# Set by .ci/run, where a skipped test would look like a passed one.
STRICT = "IRONKEEPER_TEST_STRICT"


def unavailable(reason: str) -> NoReturn:
    """Skips the test, or fails it in strict mode."""
    if os.environ.get(STRICT):
        pytest.fail(f"Test setup failed: {reason}")
    pytest.skip(reason)
