"""Store conformance: identity, closing, cancellation and concurrency."""

from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from typing import cast

import pytest
import trio
import trio.testing

from leases import (
    NO_LEASE,
    Changed,
    Compare,
    CoordinationStore,
    Get,
    KeyValue,
    List,
    OutcomeUnknown,
    Put,
    StoreClosed,
    StoreUnavailable,
)
from tests.leases._backends import Backend

Open = Callable[[str], AbstractAsyncContextManager[CoordinationStore]]
Call = Callable[[CoordinationStore], Awaitable[object]]


async def watch(store: CoordinationStore) -> None:
    async with store.watch("", after=1):
        pass


# Every protocol method, with arguments that would have an effect.
CALLS: dict[str, Call] = {
    "status": lambda store: store.status(),
    "get": lambda store: store.get("there"),
    "range": lambda store: store.range(""),
    "count": lambda store: store.count(""),
    "put": lambda store: store.put("new", b"", lease=NO_LEASE),
    "create": lambda store: store.create("new", b"", lease=NO_LEASE),
    "delete": lambda store: store.delete("there"),
    "delete_prefix": lambda store: store.delete_prefix("there"),
    "transact": lambda store: store.transact([], [Put("new", b"", lease=NO_LEASE)]),
    "commit": lambda store: store.commit([], [Put("new", b"", lease=NO_LEASE)]),
    "grant": lambda store: store.grant(1000, lease_id=5711),
    "time_to_live": lambda store: store.time_to_live(5711),
    "revoke": lambda store: store.revoke(5711),
    "keep_alive": lambda store: store.keep_alive([5711]),
    "compact": lambda store: store.compact(1),
    "watch": watch,
}


async def keys(store: CoordinationStore) -> list[str]:
    return [item.key for item in (await store.range("")).items]


def test_every_call_of_the_protocol_is_tried() -> None:
    members = {
        name
        for name in dir(CoordinationStore)
        if not name.startswith("_") and not isinstance(getattr(CoordinationStore, name), property)
    }
    assert set(CALLS) == members - {"aclose"}


# -- identity


async def test_clients_of_one_store_have_one_identity(store: CoordinationStore, store_factory: Open) -> None:
    async with store_factory("other") as other:
        assert other.uid == store.uid
        assert other.limits == store.limits
        assert (await other.status()).cluster == (await store.status()).cluster
    assert store.uid


async def test_status_reports_cluster_and_revision(store: CoordinationStore) -> None:
    first = await store.status()
    revision = await store.put("a", b"", lease=NO_LEASE)
    second = await store.status()
    assert first.cluster == second.cluster != ""
    assert first.revision < revision <= second.revision
    assert first.version == second.version != ""


# -- closing


async def test_closed_store_rejects_calls_and_close_is_idempotent(
    store: CoordinationStore, store_factory: Open
) -> None:
    await store.put("there", b"", lease=NO_LEASE)
    async with store_factory("other") as other:
        await other.aclose()
        for name, call in CALLS.items():
            with pytest.raises(StoreClosed):
                await call(other)
                pytest.fail(name)
        await other.aclose()
    assert await keys(store) == ["there"]


# -- cancelling


@pytest.mark.parametrize("name", CALLS)
async def test_a_call_in_a_cancelled_scope_is_cancelled_and_has_no_effect(store: CoordinationStore, name: str) -> None:
    before = await store.put("there", b"", lease=NO_LEASE)
    with trio.CancelScope() as scope:
        scope.cancel()
        await CALLS[name](store)
    assert scope.cancelled_caught, "the call must be a checkpoint"
    assert await keys(store) == ["there"]
    assert (await store.keep_alive([5711])) == {5711: 0}
    assert (await store.get("there", revision=before)) is not None


@pytest.mark.parametrize("name", [name for name in CALLS if name not in ("revoke", "time_to_live", "compact")])
async def test_every_call_is_a_checkpoint(store: CoordinationStore, name: str) -> None:
    await store.put("there", b"", lease=NO_LEASE)
    with trio.testing.assert_checkpoints():
        await CALLS[name](store)
    if name == "grant":
        await store.revoke(5711)


async def test_calls_that_are_cancelled_at_any_moment_leave_a_store_that_works(store: CoordinationStore) -> None:
    begun = trio.current_time()
    for number in range(60):
        with trio.move_on_after(0.0005 * (number % 12)):
            await store.transact([], [Put(f"{number:02}/{key}", key.encode(), lease=NO_LEASE) for key in "ab"])
            # Crashes etcd 3.5.1 if sent unmodified.
            await store.transact([Compare.absent("missing")], [Get("a"), List("")])
            await store.range("", limit=10, after="0")
            await store.put(f"{number:02}/c", b"c", lease=NO_LEASE)
    assert trio.current_time() - begun < 10
    revision = await store.put("after", b"", lease=NO_LEASE)
    assert (await store.status()).revision >= revision
    found: dict[str, list[tuple[str, bytes]]] = {}
    for item in (await store.range("")).items:
        found.setdefault(item.key[:2], []).append((item.key[3:], item.value))
    whole = [("a", b"a"), ("b", b"b")]
    assert found.pop("af") == [("er", b"")]
    assert all(items in (whole, [*whole, ("c", b"c")]) for items in found.values()), (
        "a transaction was partially applied"
    )


# -- concurrency


async def test_many_calls_at_a_time_get_their_own_answers(store: CoordinationStore) -> None:
    async def one(number: int) -> None:
        key, value = f"k/{number}", b"%d" % number
        revision = await store.put(key, value, lease=NO_LEASE)
        item = await store.get(key)
        assert item is not None
        assert (item.key, item.value, item.mod_revision) == (key, value, revision)
        lease = await store.grant(1000 + number)
        assert (await store.time_to_live(lease.id)).ttl == 1000 + number
        await store.revoke(lease.id)

    with trio.fail_after(30):
        async with trio.open_nursery() as nursery:
            for number in range(60):
                nursery.start_soon(one, number)
    assert await store.count("k/") == 60


# -- etcd only


etcd_only = pytest.mark.parametrize("backend", ["etcd-gateway", "etcd-etcd3py"], indirect=True)


@etcd_only
async def test_stores_with_other_prefixes_do_not_see_each_other(backend: Backend, store: CoordinationStore) -> None:
    async with backend.open_etcd(beside="x") as other:
        async with store.watch("", after=(await store.status()).revision) as stream:
            await other.put("a", b"other", lease=NO_LEASE)
            await store.put("a", b"own", lease=NO_LEASE)
            (change,) = (await stream.receive()).changes
            assert change == Changed(cast("KeyValue", await store.get("a")))
        assert [(item.key, item.value) for item in (await other.range("")).items] == [("a", b"other")]
        assert await other.delete_prefix("a") == 1
        assert await keys(store) == ["a"]
        assert await other.count("") == 0


@etcd_only
async def test_call_to_a_paused_server_is_cancellable(backend: Backend, store: CoordinationStore) -> None:
    assert backend.server is not None
    await store.put("there", b"", lease=NO_LEASE)
    backend.server.pause()
    try:
        begun = trio.current_time()
        cancelled: list[bool] = []
        for name in ("get", "put", "keep_alive", "status", "watch"):
            try:
                with trio.move_on_after(0.2) as scope:
                    await CALLS[name](store)
            except StoreUnavailable, OutcomeUnknown:
                continue  # its own timeout expired first
            cancelled.append(scope.cancelled_caught)
        assert all(cancelled)
        assert cancelled
        assert trio.current_time() - begun < 5
    finally:
        backend.server.resume()
    with trio.fail_after(15):
        await store.put("after", b"", lease=NO_LEASE)
        item = await store.get("after")
        assert item is not None
