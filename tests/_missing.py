"""What a test does without a program, server or commit that it needs."""

import os
from typing import NoReturn

import pytest


def skip_or_fail(reason: str) -> NoReturn:
    """Skip the test, or fail it if `CI` is set, because nobody reads the skips of a run that passes."""
    if os.environ.get("CI"):
        pytest.fail(reason)
    pytest.skip(reason)
