"""Random process failures under load."""

import os
from random import randrange

import pytest

from ._child import TTL
from ._children import Site
from ._workload import RandomWorkload

SECONDS = 15.0


@pytest.mark.row("channels:A50")
async def test_random_process_failures_lose_and_reorder_nothing(site: Site) -> None:
    workload = RandomWorkload(site, 1 if os.environ.get("CI") else randrange(10**6))
    print("seed", workload.seed)  # reproduces the actions but not their timing
    async with site.open_client() as kv, kv.producer("jobs", ttl=TTL, retention=TTL):
        await workload.run(SECONDS)
        traces = await site.traces()
    assert list(workload.violations()) == []
    print(workload.counts)
    assert workload.counts["messages: put"] > 100
    await site.is_clean(traces)
