"""Scripted and random fault injection in the embedded store."""

from collections.abc import Awaitable, Callable
from functools import partial

import pytest
import trio
import trio.testing
from hypothesis import given, settings, strategies as st
from trio.testing import MockClock

from leases import (
    NO_LEASE,
    ArgumentRefused,
    KeyExists,
    LeaseNotFound,
    MemoryClient,
    OutcomeUnknown,
    Put,
    StoreBusy,
    StoreUnavailable,
    WatchLost,
)
from leases.memory import FaultKind, MemoryFaults, MemoryStore, Operation
from tests._scale import scaled

FOREVER = float("inf")


async def put(client: MemoryClient, value: bytes = b"") -> int:
    return await client.put("key", value, lease=NO_LEASE)


# -- planted


@pytest.mark.parametrize(
    ("kind", "error", "took", "done_at"),
    [
        pytest.param("slow", None, 3, 3, id="slow"),
        pytest.param("slow_reply", None, 3, 0, id="slow_reply"),
        pytest.param("error", StoreUnavailable, 3, FOREVER, id="error"),
        pytest.param("lost_request", OutcomeUnknown, 3, FOREVER, id="lost_request"),
        pytest.param("lost_reply", OutcomeUnknown, 3, 0, id="lost_reply"),
        pytest.param("late", OutcomeUnknown, 0, 3, id="late"),
        pytest.param("lost_watch", None, 0, 0, id="lost_watch"),
        pytest.param("partition", StoreUnavailable, 0, FOREVER, id="partition"),
        pytest.param("restart", StoreUnavailable, 0, FOREVER, id="restart"),
    ],
)
async def test_effect_of_each_fault_on_a_write(
    autojump_clock: MockClock, kind: FaultKind, error: type[Exception] | None, took: float, done_at: float
) -> None:
    store = MemoryStore()
    client = store.client("client")
    client.faults.next("put", kind, delay=3)
    await client.grant(5)  # other operations do not trigger the fault
    before, done = trio.current_time(), FOREVER

    async def look() -> None:
        nonlocal done
        async with store.watch("key", after=1) as watch:
            try:
                await watch.receive()
                done = trio.current_time() - before
            except WatchLost:
                assert kind == "restart"

    async with trio.open_nursery() as nursery:
        nursery.start_soon(look)
        await trio.testing.wait_all_tasks_blocked()
        if error is None:
            await put(client)
        else:
            with pytest.raises(error) as caught:
                await put(client)
            assert isinstance(caught.value, StoreUnavailable | OutcomeUnknown)
            assert caught.value.operation == "put"
        assert trio.current_time() - before == took
        await trio.sleep(10)
        nursery.cancel_scope.cancel()
    assert done == done_at
    assert [(met.operation, met.kind, met.delay) for met in client.faults.injected] == [("put", kind, 3)]
    await put(client)  # one call only


@pytest.mark.parametrize("kind", ["lost_request", "lost_reply", "late"])
async def test_lost_read_reply_is_not_outcome_unknown(autojump_clock: MockClock, kind: FaultKind) -> None:
    client = MemoryStore().client("client")
    reads: dict[Operation, Callable[[], Awaitable[object]]] = {
        "get": lambda: client.get("key"),
        "count": lambda: client.count("key"),
        "keep_alive": lambda: client.keep_alive([7]),
        "status": client.status,
        "time_to_live": lambda: client.time_to_live(7),
    }
    for operation, read in reads.items():
        client.faults.next(operation, kind)
        with pytest.raises(StoreUnavailable):
            await read()


async def test_lost_error_reply_is_outcome_unknown(autojump_clock: MockClock) -> None:
    client = MemoryStore().client("client")
    await put(client)
    client.faults.next("create", "lost_reply")
    with pytest.raises(OutcomeUnknown):
        await client.create("key", b"", lease=NO_LEASE)
    client.faults.next("create", "slow_reply", delay=2)
    with pytest.raises(KeyExists):
        await client.create("key", b"", lease=NO_LEASE)
    assert trio.current_time() == 2
    client.faults.next("revoke", "late", delay=1)
    with pytest.raises(OutcomeUnknown):
        await client.revoke(7)
    await trio.sleep(2)
    await client.status()  # the delayed request was rejected without side effects


@pytest.mark.parametrize(
    ("kind", "done"), [("slow", False), ("error", False), ("slow_reply", True), ("lost_reply", True)]
)
async def test_cancellation_during_a_fault(autojump_clock: MockClock, kind: FaultKind, done: bool) -> None:
    store = MemoryStore()
    store.faults.next("put", kind, delay=5)
    with trio.move_on_after(2) as scope:
        await put(store)
    assert scope.cancelled_caught
    await trio.sleep(10)
    assert (store.state().keys == 1) is done


@pytest.mark.parametrize("how", ["partition", "restart"])
async def test_reply_in_flight_is_lost_on_disconnect(autojump_clock: MockClock, how: str) -> None:
    store = MemoryStore()
    client = store.client("client")
    for kind, error in (("slow_reply", OutcomeUnknown), ("slow", StoreUnavailable)):
        client.faults.next("put", kind, delay=5)
        before = store.state().revision
        async with trio.open_nursery() as nursery:

            @nursery.start_soon
            async def _(error: type[Exception] = error) -> None:
                with pytest.raises(error):
                    await put(client)

            await trio.sleep(1)
            if how == "partition":
                client.partition()
            else:
                store.restart(down=10)
        assert (store.state().revision > before) is (kind == "slow_reply")
        client.heal()
        await trio.sleep(10)


async def test_late_request_is_ordered_with_lease_expiry(autojump_clock: MockClock) -> None:
    store = MemoryStore()
    await store.grant(4, lease_id=7)
    store.faults.next("put", "late", delay=3)
    with pytest.raises(OutcomeUnknown):
        await store.put("key", b"", lease=7)
    store.faults.next("put", "late", delay=5)
    with pytest.raises(OutcomeUnknown):
        await store.put("other", b"", lease=7)  # its lease is gone by then
    async with store.watch("", after=1) as watch:
        assert (await watch.receive()).changes[0].key == "key"
        assert trio.current_time() == 3
        await watch.receive()
        assert trio.current_time() == 4
    await trio.sleep(10)
    assert store.state().keys == 0


async def test_late_request_is_dropped_during_an_outage(autojump_clock: MockClock) -> None:
    store = MemoryStore()
    for delay in (3, 30):
        store.faults.next("transact", "late", delay=delay)
        with pytest.raises(OutcomeUnknown):
            await store.transact([], [Put(f"after {delay}", b"", lease=NO_LEASE)])
    await trio.sleep(1)
    store.restart(down=10)
    await trio.sleep(11)
    assert store.state().keys == 0
    await trio.sleep(30)
    assert [item.key for item in (await store.range("")).items] == ["after 30"]


async def test_partial_keepalive_reply_renews_only_the_listed_leases(autojump_clock: MockClock) -> None:
    store = MemoryStore()
    ids = [(await store.grant(10)).id for _ in range(20)]
    await trio.sleep(4)
    for asked in (ids, ids[:1]):
        store.faults.next("keep_alive", "short_answer")
        answer = await store.keep_alive(asked)
        assert len(answer) < len(asked)
        assert set(answer.values()) <= {10.0}
    assert await store.keep_alive(ids[:3]) == dict.fromkeys(ids[:3], 10.0)
    await trio.sleep(6)
    assert set(answer) <= set(store.state().leases) < set(ids)


async def test_injected_error_is_raised(autojump_clock: MockClock) -> None:
    store = MemoryStore()
    store.faults.next("put", "error", error=StoreBusy(store.uid, "put"), times=2)
    for _ in range(2):
        with pytest.raises(StoreBusy):
            await put(store)
    await put(store)


async def test_faults_of_one_client_do_not_reach_another(autojump_clock: MockClock) -> None:
    store = MemoryStore()
    one, two = store.client("one"), store.client("two")
    one.faults.next("any", "error")
    one.faults.next("put", "lost_reply")
    await put(two)
    with pytest.raises(OutcomeUnknown):  # an operation-specific fault takes precedence
        await put(one)
    with pytest.raises(StoreUnavailable):
        await one.status()
    await one.status()


async def test_watches_that_are_lost(autojump_clock: MockClock) -> None:
    store = MemoryStore()
    client = store.client("client")
    plant: list[Callable[[], object]] = [
        client.lose_watches,
        partial(client.faults.next, "receive", "lost_watch"),
        partial(client.faults.next, "receive", "partition", delay=1),
        partial(client.faults.next, "receive", "restart", delay=1),
    ]
    for cause in plant:
        async with client.watch("", after=1) as watch:
            await put(store)
            await watch.receive()
            cause()
            with pytest.raises(WatchLost):
                await watch.receive()
        await trio.sleep(2)
    client.faults.next("watch", "lost_watch")
    async with client.watch("", after=1) as watch:
        with pytest.raises(WatchLost):
            await watch.receive()
    for kind in ("error", "partition", "restart"):
        client.faults.next("watch", kind, delay=1)
        with pytest.raises(StoreUnavailable):
            async with client.watch("", after=1):
                pass
        await trio.sleep(2)
    assert store.state().watches == 0
    client.faults.next("receive", "slow", delay=3)
    before = trio.current_time()
    async with client.watch("", after=1) as watch:
        await watch.receive()
    assert trio.current_time() == before + 3


@pytest.mark.parametrize(
    "plant",
    [
        pytest.param(lambda faults: faults.next("puts", "error"), id="operation"),
        pytest.param(lambda faults: faults.next("put", "short_answer"), id="kind"),
        pytest.param(lambda faults: faults.next("receive", "lost_reply"), id="receive"),
        pytest.param(lambda faults: faults.next("put", "slow", delay=-1), id="delay"),
        pytest.param(lambda faults: faults.next("put", "slow", error=ValueError()), id="error"),
        pytest.param(lambda faults: faults.rate("put", "slow", 1.5), id="probability"),
        pytest.param(lambda faults: faults.rate("put", "slow", 0.5, delay=(3, 1)), id="span"),
    ],
)
def test_invalid_fault_is_rejected(plant: Callable[[MemoryFaults], None]) -> None:
    faults = MemoryFaults()
    with pytest.raises(ArgumentRefused):
        plant(faults)
    assert [faults.draw("put") for _ in range(100)] == [None] * 100


# -- seeded faults


def drawn(seed: int, calls: list[Operation]) -> list[object]:
    faults = MemoryFaults(seed)
    faults.rate("put", "error", 0.3, delay=(0.0, 1.0))
    faults.rate("any", "slow", 0.3, delay=(1.0, 2.0))
    faults.rate("receive", "lost_watch", 0.5)
    return [(operation, faults.draw(operation)) for operation in calls]


calls = st.lists(st.sampled_from(("put", "get", "receive", "watch", "keep_alive")), max_size=50)


@given(seed=st.integers(0, 5), calls=calls, more=calls)
def test_the_same_seed_and_calls_meet_the_same_faults(seed: int, calls: list[Operation], more: list[Operation]) -> None:
    alone = drawn(seed, calls)
    assert drawn(seed, calls) == alone
    others: list[Operation] = [operation for operation in more if operation not in set(calls)]
    mixed = drawn(seed, [*others, *calls])
    assert mixed[len(others) :] == alone  # other operations do not affect the sequence


def test_client_faults_derive_from_the_store_seed() -> None:
    seeds = [[MemoryStore(seed=3).client(name).faults.seed for name in ("one", "two", "one")] for _ in range(2)]
    assert seeds[0] == seeds[1]
    assert seeds[0][0] == seeds[0][2] != seeds[0][1]
    assert MemoryStore(seed=4).client("one").faults.seed != seeds[0][0]


def test_rates_are_kept_and_seeds_differ() -> None:
    many: list[Operation] = ["put"] * 4000
    kinds = [fault.kind if fault else None for _, fault in drawn(1, many)]  # type: ignore[misc, attr-defined]
    assert 0.27 < kinds.count("error") / 4000 < 0.33
    assert 0.27 < kinds.count("slow") / 4000 < 0.33
    assert drawn(1, many) != drawn(2, many)
    delays = [fault.delay for _, fault in drawn(1, many) if fault and fault.kind == "slow"]  # type: ignore[misc, attr-defined]
    assert 1.0 <= min(delays) < 1.1
    assert 1.9 < max(delays) <= 2.0


def test_clear_removes_faults_and_rates_replace_each_other() -> None:
    faults = MemoryFaults()
    faults.next("put", "error")
    faults.rate("put", "slow", 1.0)
    faults.rate("put", "slow", 0.0)
    faults.rate("get", "slow", 1.0)
    assert [bool(faults.draw("put")) for _ in range(3)] == [True, False, False]
    assert faults.draw("get")
    faults.next("put", "error")
    faults.clear()
    assert not faults.draw("put")
    assert not faults.draw("get")
    for _ in range(2000):
        faults.next("get", "slow")
        faults.draw("get")
    assert len(faults.injected) == 1000


@settings(max_examples=scaled(5, 25))
@given(seed=st.integers(0, 2**32))
def test_errors_accurately_report_write_outcomes(seed: int) -> None:
    """StoreUnavailable means no effect, and success means a write at the reported revision."""

    async def main() -> list[object]:
        store = MemoryStore(seed=seed)
        watcher = store.client("watcher")
        client = store.client("client", MemoryFaults(seed))
        kinds: tuple[FaultKind, ...] = ("slow", "slow_reply", "error", "lost_request", "lost_reply", "late", "restart")
        for kind in (*kinds, "partition"):
            client.faults.rate("any", kind, 0.06, delay=(0.0, 3.0))
        done: dict[str, int] = {}
        not_done: set[str] = set()
        for number in range(60):
            key = f"{number:02}"
            try:
                done[key] = await client.create(key, b"", lease=NO_LEASE)
            except StoreUnavailable:
                not_done.add(key)
            except OutcomeUnknown:
                pass
            await trio.sleep(0.3)
        await trio.sleep(10)
        created = {item.key: item.create_revision for item in (await watcher.range("")).items}
        assert not not_done & set(created)
        assert {key: created.get(key) for key in done} == done
        unknown = set(created) - set(done)
        assert len(done) + len(not_done) + len(unknown) <= 60
        async with watcher.watch("", after=1) as watch:
            assert {change.key: change.revision for change in (await watch.receive()).changes} == created
        return [created, client.faults.injected]

    first, second = (trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0)) for _ in range(2))
    assert first == second


async def test_lease_lifetime_follows_successful_renewals(
    autojump_clock: MockClock,
) -> None:
    store = MemoryStore()
    client = store.client("client", MemoryFaults(3))
    client.faults.rate("keep_alive", "error", 0.4)
    client.faults.rate("keep_alive", "lost_reply", 0.2, delay=(0.0, 2.0))
    await client.grant(10, lease_id=7)
    surely = possibly = trio.current_time()
    lives = []
    for _ in range(100):
        sent = trio.current_time()
        try:
            surely = sent if (await client.keep_alive([7]))[7] else surely
            possibly = trio.current_time()
        except StoreUnavailable:
            if client.faults.injected[-1].kind == "lost_reply":
                possibly = trio.current_time()
        lives.append(7 in store.state().leases)
        if trio.current_time() < surely + 10:
            assert lives[-1]
        if trio.current_time() >= possibly + 10:
            assert not lives[-1]
        await trio.sleep(3)
    assert 5 < lives.count(True) < 95  # both happened
    assert lives == sorted(lives, reverse=True)  # an expired lease never revives
    with pytest.raises(LeaseNotFound):
        await store.time_to_live(7)
