from __future__ import annotations

from contextlib import ExitStack
from textwrap import dedent

import pytest

from tests._subprocess import Child

from ._program import PROGRAM


@pytest.fixture
def program():
    """Return a function that starts `PROGRAM` with a test-specific main function. The process ends with the test."""
    with ExitStack() as stack:
        yield lambda body: stack.enter_context(Child("-c", PROGRAM + dedent(body)))
