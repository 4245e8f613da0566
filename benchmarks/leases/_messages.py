"""The cost of a commit and of a watch notification on the embedded store."""

from typing import Final

import trio
import trio.testing

from benchmarks._common._harness import Case, Stopwatch, trio_case
from leases import Compare, MemoryStore, Put, WatchHub

VALUE: Final = b"x" * 150


async def _channel(watch: Stopwatch, n: int) -> None:
    """Time the baseline: alternating send and receive on a memory channel."""
    sender, receiver = trio.open_memory_channel[int](1)
    with watch:
        for number in range(n):
            await sender.send(number)
            await receiver.receive()


async def _commit(watch: Stopwatch, n: int) -> None:
    """Commit new leased keys, guarded by a claim and an offset as a producer's are."""
    store = MemoryStore()
    lease = (await store.grant(60)).id
    claim, offset = [await store.put(key, b"", lease=lease) for key in ("claims/1", "offsets/1")]
    with watch:
        for number in range(n):
            guards = [Compare.created_at("claims/1", claim), Compare.unmodified("offsets/1", offset)]
            await store.commit(guards, [Put(f"channels/1/messages/{number:016x}", VALUE, lease=lease)])


async def _commit_and_notify(watch: Stopwatch, n: int) -> None:
    """Commit new keys, waiting for a view's listener after each."""
    store, changes_seen, notified = MemoryStore(), 0, trio.Event()
    hub = WatchHub(store)

    def listen(changes: tuple[object, ...], _: object) -> None:
        nonlocal changes_seen
        changes_seen += len(changes)
        notified.set()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(hub.run)
        async with hub.view("channels/1/") as view:
            view.on_change(listen)
            await trio.testing.wait_all_tasks_blocked()
            with watch:
                for number in range(n):
                    await store.commit((), [Put(f"channels/1/messages/{number:016x}", VALUE, lease=0)])
                    if changes_seen <= number:
                        notified = trio.Event()
                        await notified.wait()
        nursery.cancel_scope.cancel()


def cases() -> list[Case]:
    """Return the cases and their baseline."""
    return [
        trio_case("raw.channel_message", "messages", 20_000, _channel),
        trio_case("tenure.commit", "messages", 20_000, _commit),
        trio_case("tenure.commit_heard", "messages", 20_000, _commit_and_notify),
    ]
