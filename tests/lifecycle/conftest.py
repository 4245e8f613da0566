"""Fixtures for the lifecycle tests."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from ._task_functions import BlockedCall


@pytest.fixture
def gate() -> Iterator[BlockedCall]:
    """Yield a callable that blocks until the test releases it or ends."""
    gate = BlockedCall()
    yield gate
    gate.go.set()
