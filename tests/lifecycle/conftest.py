"""Fixtures for the lifecycle tests."""

from collections.abc import Iterator
from contextlib import ExitStack
from textwrap import dedent

import pytest

from tests._subprocess import Child

from ._program import PROGRAM
from ._task_functions import BlockedCall


@pytest.fixture
def gate() -> Iterator[BlockedCall]:
    """Yield a callable that blocks until the test releases it or ends."""
    gate = BlockedCall()
    yield gate
    gate.go.set()


@pytest.fixture
def program():
    """Return a function that starts `PROGRAM` with a test-specific main function. The process ends with the test."""
    with ExitStack() as stack:
        yield lambda body: stack.enter_context(Child("-c", PROGRAM + dedent(body)))
