"""Fixtures for all tests of `actors`."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from actors import System


@pytest.fixture
def system(actor_system_both: System) -> System:
    """Run the test twice: with and without inline dispatch."""
    return actor_system_both
