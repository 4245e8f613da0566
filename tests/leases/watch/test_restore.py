"""Views follow a store that is restored from a backup."""

import pytest
import trio

from leases import Resynced
from tests.leases._restore import AFTERMATHS, MemoryBackup
from tests.leases._simulated_processes import simulated_process

pytestmark = pytest.mark.usefixtures("virtual_time")


async def events_of(view):
    found = []
    with trio.move_on_after(10):
        async for change in view:
            found.append(change)  # noqa: PERF401
    return found


@pytest.mark.parametrize("aftermath", AFTERMATHS)
@pytest.mark.parametrize("lost", ["creation", "update", "deletion"])
async def test_view_shows_the_restored_store(aftermath, lost):
    async with simulated_process() as process, process.hub.view("p/") as view:
        await process.put("p/a", b"kept")
        backup = MemoryBackup(process.store)
        for _ in range(3):
            await process.put("other")
        await (process.store.delete("p/a") if lost == "deletion" else process.put("p/a" if lost == "update" else "p/b"))
        await events_of(view)
        process.client.partition()
        backup.restore("behind")
        await process.put("p/new", b"new")
        backup.advance(aftermath)
        process.client.heal()
        (*_, event) = await events_of(view)
        assert isinstance(event, Resynced)
        assert event.anew
        assert {key: item.value for key, item in view.items.items()} == {"p/a": b"kept", "p/new": b"new"}
