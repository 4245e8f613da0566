"""A job store with connected clients."""

import pytest

from ._harness import StoreHarness


@pytest.fixture
def harness() -> StoreHarness:
    """A producer and two workers, all on `default`."""
    harness = StoreHarness()
    harness.arrive("producer", "worker", "other")
    return harness
