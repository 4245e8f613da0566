"""A holder whose key a restore has removed loses its claim, although its lease survives."""

import pytest
import trio

from leases import ClaimLost
from leases.memory import MemoryStore
from tests.leases._claimants import TTL, process
from tests.leases._restore import AFTERMATHS, MemoryBackup


@pytest.mark.parametrize("aftermath", AFTERMATHS)
@pytest.mark.parametrize("has_seen_its_key", [True, False])
async def test_holder_is_unseated_by_a_restore(autojump_clock, aftermath, has_seen_its_key):
    store = MemoryStore()
    async with process(store) as a, a.hub.view("claims/job/"):
        lease = await a.manager.grant(a.client, TTL)
        backup = MemoryBackup(store)
        if not has_seen_its_key:
            a.client.lose_watches()
        with pytest.raises(ClaimLost) as lost:
            async with a.claim("job", lease=lease):
                await trio.sleep(1 if has_seen_its_key else 0)
                backup.restore(aftermath)
                await trio.sleep(TTL / 2)
        assert lost.value.reason == "unseated"
        lease.release()
