"""Claims, mutexes and elections on every backend."""

from collections.abc import AsyncGenerator, Callable
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager

import pytest
import trio
import trio.lowlevel

from actors.testing import eventually
from leases import (
    NO_LEASE,
    ClaimHolder,
    ClaimLost,
    ClaimTaken,
    CompareFailed,
    CoordinationStore,
    Election,
    HeldClaim,
    Leader,
    LeaseNotFound,
    Mutex,
    Put,
)
from tests.leases._claimants import Process, keys, running

Factory = Callable[[str], AbstractAsyncContextManager[CoordinationStore]]

TTL = 2


@asynccontextmanager
async def two(factory: Factory) -> AsyncGenerator[tuple[Process[CoordinationStore], Process[CoordinationStore]]]:
    async with AsyncExitStack() as stack:
        made: list[Process[CoordinationStore]] = []
        for name in "ab":
            client = await stack.enter_async_context(factory(name))
            made.append(await stack.enter_async_context(running(Process(client, name, TTL))))
        yield made[0], made[1]


async def fenced(process: Process[CoordinationStore], held: HeldClaim, value: bytes) -> None:
    await process.client.commit([held.compare()], [Put("offset", value, lease=NO_LEASE)])


async def test_waiters_acquire_in_order(store: CoordinationStore, store_factory: Factory) -> None:
    order: list[tuple[int, int]] = []

    async def contend(process: Process[CoordinationStore], number: int) -> None:
        async with process.claim() as held:
            order.append((number, held.token))
            await fenced(process, held, b"%d" % number)
            await trio.sleep(0.01)

    async with two(store_factory) as (a, b):
        async with a.claim().try_hold() as held, trio.open_nursery() as nursery:
            with pytest.raises(ClaimTaken) as caught:
                async with b.claim().try_hold():
                    pytest.fail("there are two holders")
            assert (caught.value.token, caught.value.value) == (held.token, b"a")
            for number in range(4):
                nursery.start_soon(contend, (a, b)[number % 2], number)
                await eventually(lambda length=number + 2: length_is(store, length))
            assert order == []
            await held.release()
        assert [number for number, _ in order] == [0, 1, 2, 3]
        assert [token for _, token in order] == sorted({token for _, token in order})
        assert await keys(store) == []
        assert a.contributions() == b.contributions() == 0


async def length_is(store: CoordinationStore, length: int) -> bool:
    return await store.count("claims/orders/") == length


async def test_lease_loss_and_unseat_notify_and_fence_the_holder(
    store: CoordinationStore, store_factory: Factory
) -> None:
    async with two(store_factory) as (a, b):
        for way in ("unseat", "revoke"):
            held: HeldClaim | None = None
            with pytest.raises(ClaimLost) as caught:
                async with a.claim() as held:
                    if way == "unseat":
                        assert await b.claim().unseat(held.token)
                    else:
                        (item,) = (await store.range("claims/orders/")).items
                        await store.revoke(item.lease)
                    with trio.fail_after(10):
                        await trio.sleep_forever()
            assert caught.value.reason in ("unseated", "lease")
            async with b.claim() as later:
                assert held is not None
                assert later.token > held.token
                with pytest.raises(CompareFailed):
                    await fenced(a, held, b"late")
                await fenced(b, later, b"mine")
        assert await keys(store) == []


async def test_claim_does_not_revoke_a_supplied_lease(store: CoordinationStore, store_factory: Factory) -> None:
    async with two(store_factory) as (a, b):
        lease = await a.manager.grant(a.client, TTL)
        async with a.claim(lease=lease, value=b"\x00\xff") as held:
            assert await b.claim().holder() == ClaimHolder(held.token, lease.lease_id, b"\x00\xff")
        assert await keys(store) == []
        assert (await store.time_to_live(lease.lease_id)).ttl == TTL
        own: int = 0
        async with a.claim():
            (item,) = (await store.range("claims/orders/")).items
            own = item.lease
        with pytest.raises(LeaseNotFound):
            await store.time_to_live(own)


async def test_mutex_and_election_work_on_every_backend(store: CoordinationStore, store_factory: Factory) -> None:
    async with two(store_factory) as (a, b):
        inside = 0

        async def work(lock: Mutex) -> None:
            nonlocal inside
            for _ in range(2):
                async with lock:
                    inside += 1
                    assert inside == 1
                    await trio.lowlevel.checkpoint()
                    inside -= 1

        async with trio.open_nursery() as nursery:
            for each in (a, b):
                nursery.start_soon(work, Mutex(each.client, each.manager, each.hub, "ledger", ttl=TTL))

        offices = [Election(each.client, each.manager, each.hub, "scheduler", ttl=TTL) for each in (a, b)]
        async with offices[1].observe() as leaders:
            assert await anext(leaders) is None
            async with offices[0].campaign(b"a:1") as leadership:
                assert await anext(leaders) == Leader(b"a:1", leadership.token)
                await leadership.publish(b"a:2")
                assert await anext(leaders) == Leader(b"a:2", leadership.token)
                assert await offices[1].leader() == Leader(b"a:2", leadership.token)
            assert await anext(leaders) is None
