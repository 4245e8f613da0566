"""Exception propagation and cleanup in the package's context managers."""

from contextlib import AbstractAsyncContextManager, AsyncExitStack

import pytest
import trio
import trio.testing

from leases import (
    Election,
    HoldingError,
    LeaseHandle,
    LeaseLost,
    LeasesError,
    ManagerClosed,
    MemberInfo,
    Mutex,
    StoreClosed,
    StoreLimits,
    StoreUrlInvalid,
    join,
    open_leases,
    open_store,
)
from leases.memory import MemoryStore

from ._claimants import TTL, Process, keys, process

pytestmark = pytest.mark.usefixtures("virtual_time")

KINDS = ["claim", "three claims", "mutex", "office", "membership", "handle", "all of it"]


class InjectedError(Exception):
    pass


async def enter(kind: str, a: Process, store: MemoryStore, stack: AsyncExitStack) -> None:
    blocks: list[AbstractAsyncContextManager[object]]
    match kind:
        case "claim":
            blocks = [a.claim()]
        case "three claims":
            blocks = [a.claim("x"), a.claim("y"), a.claim("z")]
        case "mutex":
            blocks = [Mutex(a.client, a.manager, a.hub, "m")]
        case "office":
            blocks = [Election(a.client, a.manager, a.hub, "o").campaign(b"")]
        case "membership":
            blocks = [join(a.client, a.manager, a.hub, "c", MemberInfo("a", "b"))]
        case "handle":
            blocks = [await a.manager.grant(a.client, TTL), await a.manager.grant(a.client, TTL)]
        case _:
            leases = await stack.enter_async_context(open_leases(store))
            blocks = [await leases.grant(TTL)]
    for block in blocks:
        await stack.enter_async_context(block)


# -- exception propagation


@pytest.mark.parametrize("error", [InjectedError, KeyboardInterrupt, SystemExit])
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("cancelled", [False, True])
@pytest.mark.parametrize("lost", [False, True])
async def test_body_exception_propagates_unchanged(
    error: type[BaseException], kind: str, cancelled: bool, lost: bool
) -> None:
    store, raised = MemoryStore(), error("body")
    async with process(store) as a:
        caught: BaseException | None = None
        with trio.CancelScope() as outside:
            try:
                async with AsyncExitStack() as stack:
                    await enter(kind, a, store, stack)
                    if lost:
                        with trio.CancelScope(shield=True):
                            for lease in store.state().leases:
                                await store.revoke(lease)
                    if cancelled:
                        outside.cancel()
                    raise raised
            except BaseException as exc:  # noqa: ASYNC103 (what it is, is asserted below)
                caught = exc
        assert caught is raised
        await trio.sleep(0.1)
        assert a.contributions() == 0


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("first", ["loss", "cancellation"])
async def test_simultaneous_loss_and_cancellation(kind: str, first: str) -> None:
    store = MemoryStore()
    async with process(store) as a:
        with trio.CancelScope() as outside:

            async def both() -> None:
                await trio.sleep(1)
                if first == "cancellation":
                    outside.cancel()
                a.manager._registry.lose_all("gone")
                outside.cancel()

            try:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(both)
                    async with AsyncExitStack() as stack:
                        await enter(kind, a, store, stack)
                        await trio.sleep_forever()
            except* HoldingError:
                pass
        assert outside.cancel_called
        await trio.sleep(2 * TTL + 20)
        assert a.contributions() == 0
        assert store.state().leases == ()


async def test_releasing_a_supplied_lease_ends_the_membership() -> None:
    store = MemoryStore()
    async with process(store) as a:
        lease = await a.manager.grant(a.client, TTL)
        with (
            pytest.raises(HoldingError, match="dropped out of cluster"),
            trio.fail_after(1),
        ):  # before other members see it leave
            async with join(a.client, a.manager, a.hub, "c", MemberInfo("w", "x"), lease=lease):
                lease.release()
                await trio.sleep_forever()
        await trio.sleep(TTL + 1)
        assert await keys(store, "") == []


# -- open_leases, open_store


async def test_a_block_without_a_body() -> None:
    async with open_leases("embedded:"):
        pass


async def test_exit_loses_all_held_leases() -> None:
    store = MemoryStore()
    async with open_leases(store) as leases:
        handle: LeaseHandle = await leases.grant(TTL)
        await store.put("k", b"", lease=handle.lease_id)
    assert handle.reason == "unkept"
    with pytest.raises(LeaseLost):
        handle.check()
    with pytest.raises(ManagerClosed):
        await leases.grant(TTL)
    assert await store.get("k") is not None  # nothing is revoked, and the caller's store stays open
    await trio.sleep(TTL)
    assert await store.get("k") is None


async def test_components_share_one_store() -> None:
    async with open_leases("embedded:", limits=StoreLimits(min_ttl=2)) as leases:
        assert leases.store.limits.min_ttl == 2
        async with leases.join(MemberInfo("one", "h:1")) as membership, leases.members() as members:
            await members.until(lambda members: "one" in members)
            assert members["one"].incarnation == membership.incarnation
        async with leases.mutex("m") as guard, leases.election("e").campaign(b"me") as office, leases.ids("i") as ids:
            assert office.token > guard.token
            assert await leases.election("e").leader() is not None
            assert await ids.next() == 1
        assert {item.key for item in (await leases.store.range("")).items} == {"ids/i"}


async def test_store_backend_is_selected_by_url() -> None:
    async with open_store("embedded:") as one, open_store("embedded:") as other:
        assert one.uid != other.uid
        async with open_store(one) as same:
            assert same is one
        await one.status()
    with pytest.raises(StoreClosed):
        await one.status()
    for url in ("embedded", "memory:", "redis://h", "etcd:/h"):
        with pytest.raises(StoreUrlInvalid):
            async with open_leases(url):
                raise AssertionError
    with pytest.raises(StoreUrlInvalid) as caught:
        async with open_store("redis://user:hunter2@h"):
            raise AssertionError
    assert "hunter2" not in str(caught.value)
    with pytest.raises(LeasesError):
        async with open_store(MemoryStore(), limits=StoreLimits()):
            raise AssertionError
