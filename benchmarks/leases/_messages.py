"""What a message costs on the embedded store: a commit, and that somebody hears of it."""

from __future__ import annotations

from typing import Final

import trio
import trio.testing

from benchmarks._common._harness import Case, Watch, trio_case
from leases import Compare, MemoryStore, Put, WatchHub

VALUE: Final = b"x" * 150


async def _channel(watch: Watch, n: int) -> None:
    """The floor: sent to a memory channel and received from it, one by one."""
    sender, receiver = trio.open_memory_channel[int](1)
    with watch:
        for number in range(n):
            await sender.send(number)
            await receiver.receive()


async def _commit(watch: Watch, n: int) -> None:
    """A new key under a lease, guarded by a claim and by an offset, as a producer writes it."""
    store = MemoryStore()
    lease = (await store.grant(60)).id
    claim, offset = [await store.put(key, b"", lease=lease) for key in ("claims/1", "offsets/1")]
    with watch:
        for number in range(n):
            guards = [Compare.created_at("claims/1", claim), Compare.unmodified("offsets/1", offset)]
            await store.commit(guards, [Put(f"channels/1/messages/{number:016x}", VALUE, lease=lease)])


async def _hear(watch: Watch, n: int) -> None:
    """A new key, written when the listener of a view has heard of the one before."""
    store, heard, told = MemoryStore(), 0, trio.Event()
    hub = WatchHub(store)

    def listen(changes: tuple[object, ...], _: object) -> None:
        nonlocal heard
        heard += len(changes)
        told.set()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(hub.run)
        async with hub.view("channels/1/") as view:
            view.on_change(listen)
            await trio.testing.wait_all_tasks_blocked()
            with watch:
                for number in range(n):
                    await store.commit((), [Put(f"channels/1/messages/{number:016x}", VALUE, lease=0)])
                    if heard <= number:
                        told = trio.Event()
                        await told.wait()
        nursery.cancel_scope.cancel()


def cases() -> list[Case]:
    """All of them, in one family."""
    return [
        trio_case("raw.channel_message", "messages", 20_000, _channel),
        trio_case("tenure.commit", "messages", 20_000, _commit),
        trio_case("tenure.commit_heard", "messages", 20_000, _hear),
    ]
