"""One round of the entity soak test, with real processes and servers."""

from __future__ import annotations

import math

import pytest

from tests.soak._entities import soak_entities


@pytest.mark.system
@pytest.mark.parametrize("store", ["postgres", "sqlite"])
def test_bank_survives_restarts_and_faults(store):
    # Failover time depends on the machine's load, so only `make soak` and the simulated tests limit it.
    counts = soak_entities(store, 0, 1, print, max_failover=math.inf, max_fault_seconds=1)
    assert counts["requests: acknowledged"]
    assert counts["requests during rolling restarts"]
