"""Fixtures for the lifecycle tests."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from ._bodies import Gate


@pytest.fixture
def gate() -> Iterator[Gate]:
    """Yield a callable that blocks until the test releases it or ends."""
    gate = Gate()
    yield gate
    gate.go.set()
