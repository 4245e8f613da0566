"""Store conformance: lost replies and broken connections."""

from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import asynccontextmanager

import pytest
import trio

from leases import (
    NO_LEASE,
    CoordinationStore,
    Delete,
    KeyExists,
    LeaseExists,
    LeaseNotFound,
    OutcomeUnknown,
    Put,
    StoreUnavailable,
    WatchLost,
)
from tests._clocks import real_time
from tests._ports import free_port
from tests._scale import scaled
from tests.leases._backends import Backend
from tests.leases._proxy import TcpProxy, open_proxy

Call = Callable[[CoordinationStore], Awaitable[object]]

pytestmark = pytest.mark.parametrize("backend", ["etcd-gateway", "etcd-etcd3py"], indirect=True)

LEASE = 4812
TTL = 1000
SOON = 20.0  # call timeout in seconds


@asynccontextmanager
async def through_a_proxy(
    backend: Backend, *more: str, **options: object
) -> AsyncGenerator[tuple[CoordinationStore, TcpProxy]]:
    """Yield a store with established connections, and the proxy that carries them."""
    assert backend.server is not None
    async with (
        open_proxy(backend.server.endpoint) as proxy,
        backend.open_etcd(proxy.endpoint, *more, **options) as store,
    ):
        await store.put("there", b"", lease=NO_LEASE)
        yield store, proxy


async def version(store: CoordinationStore, key: str) -> int:
    item = await store.get(key)
    return item.version if item else 0


def put(key: str) -> Put:
    return Put(key, b"", lease=NO_LEASE)


WRITES: dict[str, tuple[bytes, Call]] = {
    "put": (b"/kv/", lambda store: store.put("there", b"", lease=NO_LEASE)),
    "create": (b"/kv/", lambda store: store.create("new", b"", lease=NO_LEASE)),
    "delete": (b"/kv/", lambda store: store.delete("there")),
    "delete_prefix": (b"/kv/", lambda store: store.delete_prefix("there")),
    "transact": (b"/kv/", lambda store: store.transact([], [put("new"), put("there")])),
    "commit": (b"/kv/", lambda store: store.commit([], [put("new"), Delete("there")])),
}
DONE = {
    "put": (2, 0),
    "create": (1, 1),
    "delete": (0, 0),
    "delete_prefix": (0, 0),
    "transact": (2, 1),
    "commit": (0, 1),
}  # the versions of "there" and "new" after the write was done once


@pytest.mark.parametrize("name", WRITES)
async def test_unanswered_write_is_unknown_and_applied_once(
    backend: Backend, store: CoordinationStore, name: str
) -> None:
    path, call = WRITES[name]
    async with through_a_proxy(backend) as (cut_off, proxy):
        cut = proxy.cut_answer(request=path)
        with trio.fail_after(SOON), pytest.raises(OutcomeUnknown) as caught:
            await call(cut_off)
        assert cut.done.is_set()
        assert name in caught.value.operation
        assert (await version(store, "there"), await version(store, "new")) == DONE[name]
        # The store stays usable, and no delayed write arrives.
        await cut_off.put("after", b"", lease=NO_LEASE)
        assert (await version(store, "there"), await version(store, "new")) == DONE[name]
        assert await version(store, "after") == 1


async def test_a_write_is_not_repeated_on_another_endpoint(backend: Backend, store: CoordinationStore) -> None:
    assert backend.server is not None
    async with through_a_proxy(backend, backend.server.endpoint) as (cut_off, proxy):
        before = await version(store, "there")
        cut = proxy.cut_answer(request=b"/kv/")
        unknown = False
        with trio.fail_after(SOON):
            try:
                await cut_off.put("there", b"", lease=NO_LEASE)
            except OutcomeUnknown:
                unknown = True
        # Both outcomes are valid, because either endpoint may be tried first.
        assert unknown is cut.done.is_set()
        assert await version(store, "there") == before + 1


async def test_refused_connection_fails_over(backend: Backend) -> None:
    assert backend.server is not None
    for endpoints in ((unused_endpoint(), backend.server.endpoint), (backend.server.endpoint, unused_endpoint())):
        with trio.fail_after(SOON):
            async with backend.open_etcd(*endpoints) as store:
                for _ in range(3):
                    await store.put("a", b"", lease=NO_LEASE)
                assert await version(store, "a") % 3 == 0


async def test_unanswered_grant_can_be_retried_by_id(backend: Backend, store: CoordinationStore) -> None:
    async with through_a_proxy(backend) as (cut_off, proxy):
        proxy.cut_answer(request=b"lease/grant")
        with trio.fail_after(SOON), pytest.raises(OutcomeUnknown):
            await cut_off.grant(TTL, lease_id=LEASE)
        with pytest.raises(LeaseExists):
            await cut_off.grant(TTL, lease_id=LEASE)
        proxy.cut_answer(request=b"lease/revoke")
        with trio.fail_after(SOON), pytest.raises(OutcomeUnknown):
            await cut_off.revoke(LEASE)
        with pytest.raises(LeaseNotFound):
            await store.time_to_live(LEASE)


async def test_an_unknown_create_is_resolved_by_reading(backend: Backend) -> None:
    async with through_a_proxy(backend) as (store, proxy):
        proxy.cut_answer(request=b"/kv/")
        with pytest.raises(OutcomeUnknown):
            await store.create("claim", b"mine", lease=NO_LEASE)
        with pytest.raises(KeyExists):
            await store.create("claim", b"mine", lease=NO_LEASE)
        item = await store.get("claim")
        assert item is not None
        assert (item.value, item.version) == (b"mine", 1)


@pytest.mark.parametrize("name", ["get", "range", "count", "status", "time_to_live", "keep_alive"])
async def test_a_read_without_an_answer_is_asked_again_or_fails_without_effect(
    backend: Backend, store: CoordinationStore, name: str
) -> None:
    lease = (await store.grant(TTL)).id

    async def ttl(store: CoordinationStore) -> int:
        return (await store.time_to_live(lease)).ttl

    reads: dict[str, Call] = {
        "get": lambda store: store.get("there"),
        "range": lambda store: store.range("", keys_only=True),
        "count": lambda store: store.count(""),
        "status": lambda store: store.status(),
        "time_to_live": ttl,
        "keep_alive": lambda store: store.keep_alive([lease]),
    }
    read = reads[name]
    async with through_a_proxy(backend) as (cut_off, proxy):
        for after in (0, 40):  # cut before the first byte, and within the headers
            cut = proxy.cut_answer(after, request=b"/v3/")
            answer: object = {}  # the result of `keep_alive` without a reply
            with trio.fail_after(SOON):
                try:
                    answer = await read(cut_off)
                except StoreUnavailable:
                    pass
            assert answer in (await read(store), {})
            assert cut.done.is_set()
            assert await read(cut_off) == await read(store)
    await store.revoke(lease)


async def test_broken_watch_resumes_from_its_revision(backend: Backend, store: CoordinationStore) -> None:
    async with through_a_proxy(backend) as (cut_off, proxy):
        first = await store.put("a", b"1", lease=NO_LEASE)
        with trio.fail_after(SOON):
            async with cut_off.watch("a", after=first - 1) as stream:
                seen = await stream.receive()
                assert seen.revision == first
                proxy.cut()
                with pytest.raises(WatchLost):
                    await stream.receive()
                with pytest.raises(WatchLost):
                    await stream.receive()
            second = await store.put("a", b"2", lease=NO_LEASE)
            async with cut_off.watch("a", after=seen.revision) as stream:
                (change,) = (await stream.receive()).changes
                assert change.revision == second


async def test_a_watch_that_is_cut_right_after_it_was_made_has_lost_nothing(
    backend: Backend, store: CoordinationStore
) -> None:
    before = await store.put("a", b"0", lease=NO_LEASE)
    revisions = [await store.put("a", b"%d" % number, lease=NO_LEASE) for number in range(1, 4)]
    found: list[int] = []
    async with through_a_proxy(backend) as (cut_off, proxy):
        proxy.cut_answer(None, request=b"/watch")
        after = before
        with trio.fail_after(SOON):
            while len(found) < len(revisions):
                try:
                    async with cut_off.watch("a", after=after) as stream:
                        batch = await stream.receive()
                        found += [change.revision for change in batch.changes]
                        after = batch.revision
                except WatchLost, StoreUnavailable:
                    continue
    assert found == revisions


async def test_unreachable_store_is_unavailable(backend: Backend) -> None:
    begun = trio.current_time()
    with trio.fail_after(SOON), pytest.raises(StoreUnavailable):
        async with backend.open_etcd(unused_endpoint()) as store:
            await store.put("a", b"", lease=NO_LEASE)
    assert trio.current_time() - begun < SOON


async def test_call_to_a_hung_peer_times_out(
    backend: Backend, store: CoordinationStore, slow_clock: trio.testing.MockClock
) -> None:
    lease = (await store.grant(TTL)).id
    reads: dict[str, Call] = {
        "get": lambda store: store.get("there"),
        "status": lambda store: store.status(),
        "keep_alive": lambda store: store.keep_alive([lease]),
    }
    async with through_a_proxy(backend, **scaled({"timeout": 2}, {})) as (cut_off, proxy):
        proxy.blackhole()
        ends: dict[str, bool] = {}

        async def write() -> None:
            with pytest.raises((OutcomeUnknown, StoreUnavailable)):
                await cut_off.put("there", b"late", lease=NO_LEASE)
            ends["put"] = True

        async def read(name: str) -> None:
            with pytest.raises(StoreUnavailable):
                await reads[name](cut_off)
            ends[name] = True

        with real_time(slow_clock), trio.fail_after(SOON):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(write)
                for name in reads:
                    nursery.start_soon(read, name)
        assert len(ends) == 4
        proxy.cut()
        proxy.heal()
        with trio.fail_after(SOON):
            assert await cut_off.get("there") is not None
    await store.revoke(lease)


async def test_slow_fragmented_reply_succeeds(backend: Backend) -> None:
    async with through_a_proxy(backend) as (store, proxy):
        proxy.drip = 0.0005
        item = await store.get("there")
        assert item is not None
        assert (item.key, item.version) == ("there", 1)


def unused_endpoint() -> str:
    """Return an endpoint with no listener."""
    return f"127.0.0.1:{free_port()}"
