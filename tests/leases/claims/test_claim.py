"""Claim acquisition, ordering, fencing, loss and release."""

import itertools
import logging
import math
from typing import Any

import pytest
import trio
import trio.testing

from actors.testing import eventually
from leases import (
    NO_LEASE,
    Claim,
    ClaimHolder,
    ClaimLost,
    ClaimTaken,
    CompareFailed,
    HeldClaim,
    HoldingError,
    LeaseContractViolation,
    LeaseLost,
    LeaseReleased,
    MemoryClient,
    Put,
    StoreLimits,
    StoreUnavailable,
    TransactionResult,
    ValueTooLarge,
)
from leases._claims._attempt import RELEASE_TIMEOUT
from leases._claims._claim import CLAIM_TTL
from leases._claims._wait_queue import key_of
from leases.memory import MemoryStore
from tests.leases._claimants import TTL, Process, keys, process


async def fenced(process: Process[MemoryClient], held: HeldClaim, value: bytes) -> None:
    await process.client.commit([held.compare()], [Put("offset", value, lease=NO_LEASE)])


# -- holding


async def test_a_free_claim_is_held_at_once_with_one_transaction(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with process(store) as a:
        before = store.state().revision
        async with a.claim() as held:
            assert trio.current_time() == pytest.approx(0.0, abs=1e-3)
            (item,) = (await store.range("claims/orders/")).items
            assert item.create_revision == held.token == before + 1
            assert item.key == held.key == key_of("orders", item.lease)
            assert (await store.time_to_live(item.lease)).ttl == TTL
            held.check()
            assert not held.lost.is_set()
            await fenced(a, held, b"1")
        assert (await store.range("claims/")).items == ()
        assert store.state().leases == ()
        assert a.contributions() == 0


async def test_release_hands_over_in_fifo_order(
    autojump_clock: trio.testing.MockClock,
) -> None:
    store = MemoryStore()
    order: list[tuple[int, int]] = []
    holding = 0

    async def contend(process: Process[MemoryClient], number: int) -> None:
        nonlocal holding
        await trio.sleep(number * 0.01)
        async with process.claim() as held:
            holding += 1
            assert holding == 1
            order.append((number, held.token))
            await trio.sleep(1)
            holding -= 1

    async with process(store) as a, process(store, "b") as b, trio.open_nursery() as nursery:
        for number in range(8):
            nursery.start_soon(contend, (a, b)[number % 2], number)
    assert [number for number, _ in order] == list(range(8))
    assert [token for _, token in order] == sorted({token for _, token in order})
    assert trio.current_time() == pytest.approx(8.0, abs=0.5)


async def test_only_the_next_waiter_calls_the_store(autojump_clock: trio.testing.MockClock) -> None:
    """No thundering herd: with twenty waiters, a handoff costs one confirmation, one deletion and one revocation."""
    store = MemoryStore()
    calls: list[str] = []

    async with process(store) as a, process(store, "b") as b:
        transact, revoke = b.client.transact, b.client.revoke

        async def counted(*arguments: Any) -> TransactionResult:
            calls.append("transact")
            return await transact(*arguments)

        async def counted_revoke(lease_id: int) -> None:
            calls.append("revoke")
            await revoke(lease_id)

        b.client.transact, b.client.revoke = counted, counted_revoke  # type: ignore[method-assign]

        async def wait() -> None:
            async with b.claim():
                await trio.sleep(0.1)

        async with trio.open_nursery() as nursery, a.claim():
            for _ in range(20):
                nursery.start_soon(wait)
            await eventually(lambda: len(calls) == 20)  # their places
            await trio.sleep(TTL * 0.9)
            assert len(calls) == 20
        assert calls[20:] == ["transact", "transact", "revoke"] * 20


async def test_the_block_is_entered_only_when_the_store_has_confirmed_it(
    autojump_clock: trio.testing.MockClock,
) -> None:
    store = MemoryStore()
    async with process(store) as a, process(store, "b") as b, trio.open_nursery() as nursery:
        entered = trio.Event()

        async def wait() -> None:
            async with b.claim():
                entered.set()

        async with a.claim():
            nursery.start_soon(wait)
            await trio.testing.wait_all_tasks_blocked()
            b.client.faults.next("transact", "slow", delay=3.0)
        gone = trio.current_time()
        await entered.wait()
        assert trio.current_time() == pytest.approx(gone + 3.0, abs=0.1)


async def test_claim_is_not_reentrant_but_hold_is_reusable(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with process(store) as a:
        claim = a.claim()
        async with claim as first:
            with pytest.raises(LeaseContractViolation, match="already in use as a context manager"):
                async with claim:
                    pytest.fail("it was entered twice")
            with trio.move_on_after(1.0) as scope:
                async with claim.hold():
                    pytest.fail("there are two holders")
            assert scope.cancelled_caught
            first.check()
        async with claim as second:
            assert second.token > first.token
        with pytest.raises(HoldingError, match="was already released"):
            first.check()


async def test_claims_with_different_names_are_independent(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with process(store) as a, a.claim("a") as one, a.claim("a/b") as two, a.claim("ab") as three:
        assert len({one.key, two.key, three.key}) == 3
        for name in ("a", "a/b", "ab"):
            holder = await a.claim(name).holder()
            assert holder is not None
            assert holder.token in {one.token, two.token, three.token}


# -- try_hold, holder, value, unseat


async def test_try_hold_fails_without_leaving_a_key(
    autojump_clock: trio.testing.MockClock,
) -> None:
    store = MemoryStore()
    async with process(store) as a, process(store, "b") as b, a.claim() as held:
        before = store.state()
        with pytest.raises(ClaimTaken) as caught:
            async with b.claim().try_hold():
                pytest.fail("there are two holders")
        error = caught.value
        (lease,) = before.leases
        assert (error.claim, error.token, error.lease_id, error.value) == ("orders", held.token, lease, b"a")
        assert "b'a'" not in str(error) + repr(error)
        assert store.state() == before  # nothing was even written
    async with process(store, "b") as b, b.claim().try_hold() as now:
        now.check()


async def test_exactly_one_concurrent_try_hold_succeeds(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    got: list[str] = []

    async def attempt(process: Process[MemoryClient]) -> None:
        try:
            async with process.claim().try_hold():
                got.append(process.name)
                await trio.sleep(1)
        except ClaimTaken as taken:
            got.append(f"taken from {taken.value.decode()}")
            assert process.contributions() == 0

    async with process(store) as a, process(store, "b") as b:
        for each in (a, b):
            each.client.faults.next("range", "slow_reply", delay=0.1)  # both see the claim as free
        async with trio.open_nursery() as nursery:
            nursery.start_soon(attempt, a)
            nursery.start_soon(attempt, b)
        assert sorted(got) in (["a", "taken from a"], ["b", "taken from b"])
        assert await keys(store) == []


async def test_other_clients_see_the_holder_and_its_published_value(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with process(store) as a, process(store, "b") as b:
        watching = b.claim()
        assert await watching.holder() is None
        claim = a.claim(value=b"\x00one")
        async with claim as held:
            lease = (await store.range("claims/")).items[0].lease
            assert await watching.holder() == ClaimHolder(held.token, lease, b"\x00one")
            await held.publish(b"two")
            await held.publish(b"three")
            assert await watching.holder() == ClaimHolder(held.token, lease, b"three")
            await fenced(a, held, b"still mine")
        with pytest.raises(HoldingError, match="was already released"):
            await held.publish(b"four")
        assert await watching.holder() is None
        claim.value = b"later"
        async with claim:
            holder = await watching.holder()
            assert holder is not None
            assert holder.value == b"later"


async def test_evicted_holder_loses_the_claim_and_its_successor_has_a_higher_token(
    autojump_clock: trio.testing.MockClock,
) -> None:
    store = MemoryStore()
    tokens: list[int] = []

    async def stall(process: Process[MemoryClient]) -> None:
        held: HeldClaim | None = None
        with pytest.raises(ClaimLost) as caught:
            async with process.claim() as held:
                tokens.append(held.token)
                await trio.sleep_forever()
        assert held is not None
        assert (caught.value.reason, caught.value.token) == ("unseated", held.token)
        assert held.lost.is_set()
        with pytest.raises(ClaimLost):
            held.check()
        with pytest.raises(CompareFailed):
            await fenced(process, held, b"late")
        assert process.contributions() == 0

    async with process(store) as a, process(store, "b") as b:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(stall, a)
            await eventually(lambda: tokens)
            assert not await b.claim().unseat(tokens[0] + 1)
            nursery.start_soon(stall, b)
            await trio.sleep(1)
            assert await b.claim().unseat(tokens[0])
            await eventually(lambda: len(tokens) == 2)
            assert trio.current_time() < 2
            assert not await b.claim().unseat(tokens[0])
            assert await b.claim().unseat(tokens[1])
        assert tokens[1] > tokens[0]
        assert await keys(store) == []


async def test_waiter_can_be_evicted(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with process(store) as a, process(store, "b") as b, a.claim(), trio.open_nursery() as nursery:

        async def wait() -> None:
            with pytest.raises(ClaimLost) as caught:
                async with b.claim():
                    pytest.fail("it was unseated")
            assert caught.value.reason == "unseated"

        nursery.start_soon(wait)
        await trio.sleep(1)
        last = max(item.create_revision for item in (await store.range("claims/")).items)
        assert await a.claim().unseat(last)


# -- loss


@pytest.mark.row("channels:A95")
async def test_claim_stays_exclusive_while_renewed(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with process(store) as a, process(store, "b") as b:
        async with a.claim() as held:
            with trio.move_on_after(3 * TTL) as scope:
                async with b.claim():
                    pytest.fail("there are two holders")
            assert scope.cancelled_caught
            held.check()
            await fenced(a, held, b"mine")
        async with b.claim() as later:
            assert later.token > held.token


async def test_partitioned_holder_stops_before_takeover(
    autojump_clock: trio.testing.MockClock,
) -> None:
    store = MemoryStore()
    given_up, taken = math.inf, 0.0

    async def wait(process: Process[MemoryClient]) -> None:
        nonlocal taken
        async with process.claim():
            taken = trio.current_time()

    async with process(store) as a, process(store, "b") as b, trio.open_nursery() as nursery:
        held: HeldClaim | None = None
        with pytest.raises(ClaimLost) as caught:
            async with a.claim() as held:
                nursery.start_soon(wait, b)
                await trio.sleep(1)
                a.client.partition()
                try:
                    await trio.sleep_forever()
                finally:
                    given_up = trio.current_time()
        assert caught.value.reason == "lease"
        assert isinstance(caught.value.__cause__, LeaseLost)
        assert caught.value.__cause__.reason == "expired"
        assert trio.current_time() == given_up  # exiting the block does not wait for the unreachable store
        a.client.heal()
        await eventually(lambda: taken > 0.0, within=TTL)
        assert held is not None
        with pytest.raises(CompareFailed):
            await fenced(a, held, b"late")
    assert given_up < taken < given_up + TTL / 2


@pytest.mark.row("channels:A95")
async def test_suspended_holder_detects_the_loss_and_is_fenced(
    autojump_clock: trio.testing.MockClock,
) -> None:
    store = MemoryStore()
    async with process(store) as a, process(store, "b") as b:
        with pytest.raises(ClaimLost):
            async with a.claim() as held:
                await store.revoke((await store.range("claims/")).items[0].lease)  # simulates expiry on the server
                a.asleep = 2.0 * TTL
                assert not held.lost.is_set()  # the loss notification has not run
                with pytest.raises(ClaimLost) as caught:
                    held.check()
                assert held.lost.is_set()
                assert isinstance(caught.value.__cause__, LeaseLost)
                async with b.claim().try_hold() as later:
                    assert later.token > held.token
                    with trio.CancelScope(shield=True), pytest.raises(CompareFailed):
                        await fenced(a, held, b"late")
                    with trio.CancelScope(shield=True):
                        await fenced(b, later, b"in time")


async def test_undetected_loss_is_raised_on_exit(
    autojump_clock: trio.testing.MockClock,
) -> None:
    store = MemoryStore()
    async with process(store) as a:
        with pytest.raises(ClaimLost):
            async with a.claim():
                a.asleep = 2.0 * TTL


async def test_body_exception_propagates_unchanged(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with process(store) as a:
        error = KeyError("its own")
        with pytest.raises(KeyError) as caught:
            async with a.claim():
                raise error
        assert caught.value is error
        assert await keys(store) == []
        with pytest.raises(KeyError):
            async with a.claim():
                a.asleep += 2.0 * TTL
                raise error
        with trio.move_on_after(1.0) as scope:
            async with a.claim():
                await trio.sleep_forever()
        assert scope.cancelled_caught


async def test_rebound_key_loses_the_claim_and_is_deleted(
    autojump_clock: trio.testing.MockClock,
) -> None:
    """A put without a lease would detach the key, which would then block the claim forever."""
    store = MemoryStore()
    async with process(store) as a, process(store, "b") as b:
        with pytest.raises(ClaimLost) as caught:
            async with a.claim() as held:
                await b.client.put(held.key, b"by hand", lease=NO_LEASE)
                await trio.sleep_forever()
        assert caught.value.reason == "rebound"
        assert await keys(store) == []


async def test_publishing_fails_once_the_claim_is_lost(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with process(store) as a:
        a.client.faults.rate("receive", "slow", 1.0, delay=(5.0, 5.0))
        with pytest.raises(ClaimLost) as caught:
            async with a.claim() as held:
                await store.delete(held.key)
                await held.publish(b"mine?")
        assert caught.value.reason == "unseated"
        assert await keys(store) == []


async def test_waiter_raises_when_its_lease_is_lost(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with process(store) as a, process(store, "b") as b, a.claim(), trio.open_nursery() as nursery:

        async def wait() -> None:
            with pytest.raises(ClaimLost) as caught:
                async with b.claim():
                    pytest.fail("it is held by another")
            assert caught.value.reason == "lease"
            assert trio.current_time() < 1 + TTL

        nursery.start_soon(wait)
        await trio.sleep(1)
        b.client.partition()


# -- the caller's lease


async def test_supplied_lease_and_handle_outlive_the_claim(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with process(store) as a:
        lease = await a.manager.grant(a.client, TTL)
        await a.client.put("other", b"", lease=lease.lease_id)
        async with a.claim(lease=lease) as first:
            assert first.key == key_of("orders", lease.lease_id)
        assert await keys(store) == []
        async with a.claim(lease=lease) as second:
            assert second.key == first.key
            assert second.token > first.token
            with pytest.raises(CompareFailed):  # the key is the same, but the acquisition is new
                await fenced(a, first, b"late")
            await fenced(a, second, b"mine")
        lease.check()
        assert a.contributions() == 1
        await trio.sleep(2 * TTL)
        assert await store.get("other") is not None


async def test_a_claim_keeps_the_callers_lease_while_it_is_held(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with process(store) as a:
        lease = await a.manager.grant(a.client, TTL)
        async with a.claim(lease=lease) as held:
            lease.release()
            await trio.sleep(3 * TTL)
            held.check()
            await fenced(a, held, b"mine")
        await trio.sleep(TTL + 1)
        assert store.state().leases == ()
        with pytest.raises(ClaimLost) as caught:
            async with a.claim(lease=lease):
                pytest.fail("there is no lease to claim under")
        assert isinstance(caught.value.__cause__, LeaseReleased)


async def test_a_lease_can_queue_only_once(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with process(store) as a, process(store, "b") as b:
        lease = await a.manager.grant(a.client, TTL)
        same = await b.manager.register(lease.lease_id, TTL, b.client)
        async with a.claim(lease=lease) as held:
            for other in (a.claim(lease=lease), b.claim(lease=same)):
                with pytest.raises(LeaseContractViolation, match="already in the wait queue"):
                    async with other:
                        pytest.fail("it is the same place")
            held.check()
            assert await keys(store) == [held.key]


# -- context exit


async def test_early_release_hands_over_and_the_body_continues(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with process(store) as a, process(store, "b") as b, a.claim() as held:
        await held.release()
        await held.release()
        with pytest.raises(HoldingError, match="was already released"):
            held.check()
        with pytest.raises(CompareFailed):
            await fenced(a, held, b"late")
        async with b.claim().try_hold():
            await trio.sleep(3 * TTL)
        assert not held.lost.is_set()
        assert a.contributions() == 0


@pytest.mark.parametrize("fault", ["error", "lost_request", "lost_reply"])
async def test_revoke_cleans_up_after_a_failed_delete(
    fault: str, autojump_clock: trio.testing.MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    store = MemoryStore()
    async with process(store) as a:
        async with a.claim():
            a.client.faults.next("transact", fault)  # type: ignore[arg-type]
        assert await keys(store) == []
    assert caplog.records == []


async def test_undeletable_key_is_logged_once_and_expires(
    autojump_clock: trio.testing.MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    store = MemoryStore()
    async with process(store) as a:
        async with a.claim() as held:
            a.client.partition(patience=60)
            ended = trio.current_time()
        assert trio.current_time() == pytest.approx(ended + RELEASE_TIMEOUT)
        (record,) = caplog.records
        assert record.levelno == logging.WARNING
        assert held.key in record.getMessage()
        assert await keys(store) == [held.key]
        await trio.sleep(TTL)
        assert await keys(store) == []
        assert store.state().leases == ()
        assert a.contributions() == 0


async def test_warnings_are_rate_limited_per_cause(
    autojump_clock: trio.testing.MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    store = MemoryStore()
    async with process(store) as a:
        claim = a.claim()
        warned: list[float] = []
        for _ in range(45):
            async with claim:
                a.client.faults.next("transact", "error")
                a.client.faults.next("revoke", "error")
            warned += [trio.current_time()] * len(caplog.records)
            caplog.clear()
            await trio.sleep(TTL)
        assert len(warned) == 45 * TTL // 30
        assert all(later - sooner >= 30 for sooner, later in itertools.pairwise(warned))


async def test_a_cancelled_block_still_deletes_its_key(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with process(store) as a:
        a.client.faults.next("transact", "slow_reply", delay=0.3)
        with trio.move_on_after(0.5) as scope:
            async with a.claim():
                a.client.faults.next("transact", "slow", delay=0.3)
                await trio.sleep_forever()
        assert scope.cancelled_caught
        assert trio.current_time() == pytest.approx(0.8)
        assert await keys(store) == []
        assert store.state().leases == ()


# -- invalid use


@pytest.mark.parametrize("name", ["", "/a", "a/", "a//b", "/", 7, None, b"a"])
async def test_invalid_name_is_rejected(name: str, autojump_clock: trio.testing.MockClock) -> None:
    async with process(MemoryStore()) as a:
        with pytest.raises(LeaseContractViolation, match="name"):
            a.claim(name)


async def test_constructor_rejects_invalid_arguments(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore(limits=StoreLimits(min_ttl=5, max_value=100))
    async with process(store) as a, process(MemoryStore(), "b") as b:
        lease = await a.manager.grant(a.client, TTL)
        foreign = await b.manager.grant(b.client, TTL)

        def claim(ttl: int | None = None, value: bytes = b"") -> Claim:
            return Claim(a.client, a.manager, a.hub, "orders", ttl=ttl, value=value)

        with pytest.raises(LeaseContractViolation, match="Invalid TTL"):
            claim(4)
        with pytest.raises(ValueTooLarge):
            claim(value=bytes(101))
        with pytest.raises(ValueTooLarge):
            claim().value = bytes(101)
        with pytest.raises(LeaseContractViolation, match="the lease belongs to"):
            a.claim(lease=foreign)
        with pytest.raises(LeaseContractViolation, match="either `lease` or `ttl`"):
            Claim(a.client, a.manager, a.hub, "orders", ttl=TTL, lease=lease)
        async with claim():
            (granted,) = set(store.state().leases) - {lease.lease_id}
            assert (await store.time_to_live(granted)).ttl == CLAIM_TTL


async def test_unreachable_store_raises_immediately(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with process(store) as a:
        a.client.faults.next("transact", "error")
        with pytest.raises(StoreUnavailable):
            async with a.claim():
                pytest.fail("there is no store")
        a.client.faults.next("range", "error")
        with pytest.raises(StoreUnavailable):
            async with a.claim().try_hold():
                pytest.fail("there is no store")
        assert store.state().leases == ()
        assert a.contributions() == 0
