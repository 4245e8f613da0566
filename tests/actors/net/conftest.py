"""Fixtures for the tests of `actors.net`."""

import pytest


@pytest.fixture
def system(actor_system):
    """A connection's requests never run inline, so once is enough."""
    return actor_system
