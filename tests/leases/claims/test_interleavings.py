"""Mutual exclusion and cleanup under different task schedules."""

from contextlib import AsyncExitStack

import trio
from trio.testing import wait_all_tasks_blocked

from actors import System
from actors.testing import explored
from leases import MemoryClient
from leases.memory import MemoryStore
from tests.leases._claimants import TTL, Process, keys, process

Holding = list[tuple[str, int]]


async def hold(claimant: Process[MemoryClient], holding: Holding, tokens: list[int]) -> None:
    async with claimant.claim() as held:
        assert holding == [], "there are two holders"
        holding.append((claimant.name, held.token))
        tokens.append(held.token)
        for _ in range(2):
            await trio.lowlevel.checkpoint()
            held.check()
        holding.clear()


@explored(schedules=30)
async def test_holders_are_serialized_with_increasing_tokens(system: System) -> None:
    store = MemoryStore(seed=0)
    holding: Holding = []
    tokens: list[int] = []
    async with AsyncExitStack() as stack:
        claimants = [await stack.enter_async_context(process(store, name)) for name in "abc"]
        async with trio.open_nursery() as nursery:
            for claimant in claimants:
                nursery.start_soon(hold, claimant, holding, tokens)
        assert len(tokens) == 3
        assert tokens == sorted(tokens)
        assert await keys(store) == []
        await wait_all_tasks_blocked()
        assert [claimant.contributions() for claimant in claimants] == [0, 0, 0]


@explored(schedules=30)
async def test_cancellation_during_handover_blocks_no_waiter(system: System) -> None:
    store = MemoryStore(seed=0)
    holding: Holding = []
    tokens: list[int] = []
    async with process(store) as a, process(store, "b") as b, process(store, "c") as c:
        async with trio.open_nursery() as nursery, a.claim():
            scope = trio.CancelScope()

            async def give_up() -> None:
                with scope:
                    await hold(b, [], [])

            nursery.start_soon(give_up)
            await wait_all_tasks_blocked()
            nursery.start_soon(hold, c, holding, tokens)
            await wait_all_tasks_blocked()
            nursery.start_soon(cancel, scope)
        assert len(tokens) == 1
        assert trio.current_time() < TTL, "acquisition had to wait for lease expiry"
        assert await keys(store) == []
        async with b.claim().try_hold() as again:
            assert again.token > tokens[0]
        await wait_all_tasks_blocked()
        assert [claimant.contributions() for claimant in (a, b, c)] == [0, 0, 0]


async def cancel(scope: trio.CancelScope) -> None:
    await trio.lowlevel.checkpoint()
    scope.cancel()
