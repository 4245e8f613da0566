"""Fixtures for all tests of `actors`."""

import pytest

from actors import System


@pytest.fixture
def system(actor_system_both: System) -> System:
    """Run the test twice: with and without inline dispatch."""
    return actor_system_both
