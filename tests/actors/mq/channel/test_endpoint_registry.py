"""A client closes each live endpoint once before itself, even if some fail."""

import gc
import weakref
from collections.abc import Generator
from contextlib import contextmanager, nullcontext
from random import Random
from typing import Literal

import pytest
import trio
import trio.testing

from actors import open_system
from actors.mq import ChannelClient, ChannelClosed, ClientClosed, CloseFailed, Consumer, Producer, open_channels
from actors.mq._channel._endpoint import EndpointRegistry
from actors.testing import run_virtual
from leases import MemoryPayloads, MemoryStore, StoreClosed
from tests._scale import scaled
from tests.leases._recording import StoreLog

from .._clients import Process, SharedStores, own_lease
from .._steps import Steps, at_each_step


class Child:
    """A fake endpoint that records its `close` calls and fails a given number of times."""

    def __init__(self, name: str, log: list[str], failures: int = 0, takes: float = 0.0) -> None:
        self.name = name
        self.failures = failures
        self.error = ValueError(name)
        self._log = log
        self._takes = takes

    async def close(self) -> None:
        self._log.append(self.name)
        await trio.sleep(self._takes)
        if self.failures:
            self.failures -= 1
            raise self.error


# -- the registry


@pytest.mark.row("channels:B10")
@pytest.mark.row("channels:A102")
async def test_second_close_retries_only_failed_endpoints(virtual_time: None) -> None:
    children, log = EndpointRegistry("kv"), list[str]()
    a, b, c = Child("a", log, takes=1), Child("b", log, failures=2), Child("c", log)
    for child in (a, b, c):
        with children.register(child.close).opening():
            pass
    for _ in range(2):
        with pytest.raises(CloseFailed) as failed:
            await children.close(1)
        assert failed.value.failures == (b.error,)
        assert children.state == "closing"
        assert len(children) == 1
        with pytest.raises(ClientClosed):
            children.register(Child("d", log).close)
    await children.close(1)
    assert children.state == "closed"
    assert sorted(log) == ["a", "b", "b", "b", "c"]
    await children.close(1)
    assert len(log) == 5


@pytest.mark.row("channels:A105")
@pytest.mark.row("channels:B8")
async def test_garbage_collected_endpoint_is_unregistered() -> None:
    children, log = EndpointRegistry("kv"), list[str]()
    child, kept = Child("a", log), Child("b", log)
    for one in (child, kept):
        with children.register(one.close).opening():
            pass
    del child, one
    assert len(children) == 1
    await children.close(1)
    assert log == ["b"]


@pytest.mark.row("channels:B9")
@pytest.mark.parametrize("takes", [3.0, 1e9])
async def test_close_waits_a_limited_time_for_an_opening_endpoint(virtual_time: None, takes: float) -> None:
    log: list[str] = []
    children, child = EndpointRegistry("kv"), Child("a", log)

    async def make() -> None:
        with pytest.raises(ClientClosed) if takes > 5 else nullcontext(), children.register(child.close).opening():
            await trio.sleep(takes)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(make)
        await trio.testing.wait_all_tasks_blocked()
        start = trio.current_time()
        await children.close(5)
        assert trio.current_time() - start == pytest.approx(min(takes, 5))
        assert children.state == "closed"
    assert log == ["a"]


@pytest.mark.row("channels:B9")
async def test_failed_open_does_not_block_close() -> None:
    children, child = EndpointRegistry("kv"), Child("a", [])
    registration = children.register(child.close)
    with pytest.raises(ZeroDivisionError), registration.opening():
        raise ZeroDivisionError
    registration.unregister()
    registration.unregister()
    with trio.fail_after(5):
        await children.close(1e9)


# -- producers and consumers


async def open_all(kv: ChannelClient) -> list[Producer | Consumer]:
    return [
        await kv.open_producer("frames", retention=90),
        await kv.open_consumer("frames"),
        await kv.open_consumer("frames", dead_letters=True),
    ]


@pytest.mark.row("channels:B8")
async def test_registry_counts_open_endpoints(a: Process, b: Process) -> None:
    """The number of sub-channels does not affect the count."""
    endpoints = await open_all(a.kv)
    assert len(a.kv.children) == 3
    others = [await b.kv.open_consumer("frames") for _ in range(4)]
    await trio.sleep(1)
    for _ in range(10):
        await endpoints[0].put(b"x")  # type: ignore[union-attr]
    for other in others:
        await other.aclose()
    await trio.sleep(1)
    assert len(endpoints[1].snapshot().feeds) == 5  # type: ignore[union-attr]
    assert len(a.kv.children) == 3


@contextmanager
def no_collector() -> Generator[None]:
    gc.collect()
    gc.disable()
    try:
        yield
    finally:
        gc.enable()


@pytest.mark.row("channels:A105")
@pytest.mark.row("channels:B8")
async def test_dropped_endpoint_is_freed_without_the_cycle_collector(shared: SharedStores, a: Process) -> None:
    """Neither the client, its actor tree nor a reference cycle keeps the handle alive."""
    endpoints = await open_all(a.kv)
    with no_collector():
        alive = [weakref.ref(endpoint) for endpoint in endpoints]
        endpoints.clear()
        assert [ref() for ref in alive] == [None] * 3
        assert len(a.kv.children) == 0
    await trio.sleep(0.1)
    assert a.kv.stores.manager.snapshot().handles == 0


@pytest.mark.row("channels:B7")
@pytest.mark.row("channels:B8")
@pytest.mark.parametrize("role", ["producer", "consumer"])
async def test_closing_state_is_distinct_from_closed(shared: SharedStores, role: str) -> None:
    """During a close, new work is refused and other callers of `aclose` wait for it."""
    log, client = StoreLog(shared.store), shared.store.client("a")
    async with open_channels(log.store(client, "a"), payload=shared.payloads) as kv:
        endpoint = await (kv.open_producer("frames") if role == "producer" else kv.open_consumer("frames"))
        client.faults.next("revoke", "slow", delay=0.5)
        ended: list[float] = []

        async def close() -> None:
            await endpoint.aclose()
            ended.append(trio.current_time())

        start = trio.current_time()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(close)
            await trio.sleep(0.25)
            nursery.start_soon(close)
            assert not endpoint.is_closed
            assert len(kv.children) == 1
            with pytest.raises(ChannelClosed):
                await (endpoint.put(b"x") if role == "producer" else endpoint.get())  # type: ignore[union-attr]
            assert ended == []
        assert ended == [pytest.approx(start + 0.5, abs=0.01)] * 2
        assert endpoint.is_closed
        assert len(kv.children) == 0
        calls = len(log.calls)
        await endpoint.aclose()
        assert len(log.calls) == calls


# -- the client


@pytest.mark.row("channels:A101")
async def test_endpoints_close_before_leases_and_stores() -> None:
    """The order is endpoints, lease keepalive, stores."""
    log: list[str] = []
    async with open_channels("embedded:") as kv:
        endpoints = await open_all(kv)

        class Last:
            async def close(self) -> None:
                assert kv.stores.manager.running
                assert await kv.stores.control.get("names/default/frames") is not None
                log.append("child")

        last = Last()
        with kv.children.register(last.close).opening():
            pass
    assert log == ["child"]
    assert all(endpoint.is_closed for endpoint in endpoints)
    assert not kv.stores.manager.running
    with pytest.raises(StoreClosed):
        await kv.stores.control.get("names/default/frames")


@pytest.mark.actor_system(unread_failures=ZeroDivisionError)
@pytest.mark.row("channels:A102")
@pytest.mark.row("channels:B10")
async def test_client_stays_usable_after_close_failure(shared: SharedStores, a: Process) -> None:
    stuck, log = await a.kv.open_producer("frames"), list[str]()
    other = Child("other", log)
    with a.kv.children.register(other.close).opening():
        pass
    a.store.faults.next("revoke", "error", error=ZeroDivisionError("a mistake in a store"), times=2)
    with pytest.raises(CloseFailed) as failed:
        await a.kv.aclose()
    assert [type(error) for error in failed.value.failures] == [ZeroDivisionError]
    assert not stuck.is_closed
    manager = a.kv.stores.manager
    assert manager.running
    assert {lease.lease_id for lease in manager.snapshot().leases} >= {stuck._engine.membership.meta.shared_lease}
    assert await a.kv.channel("frames")
    await a.kv.aclose()
    assert stuck.is_closed
    assert log == ["other"]
    assert not manager.running


@pytest.mark.row("channels:B10")
@pytest.mark.parametrize("how", ["fails", "is cancelled"])
async def test_exception_in_client_block_leaks_nothing(shared: SharedStores, a: Process, how: str) -> None:
    """The client's actors stop even in a system that keeps running, because their stores are closed."""
    kept: list[Producer | Consumer] = []
    async with a.kv.producer("frames"), open_system() as system:
        with trio.CancelScope() as scope, pytest.raises(ZeroDivisionError) if how == "fails" else nullcontext():
            async with open_channels(shared.store.client("c"), payload=shared.payloads, system=system) as kv:
                kept += await open_all(kv)
                if how == "fails":
                    raise ZeroDivisionError
                scope.cancel()
                await trio.sleep(1)
        assert not kv.stores.manager.running
        assert kv.stores.manager.snapshot().handles == 0
        assert all(endpoint.is_closed for endpoint in kept)
        assert not {own_lease(endpoint) for endpoint in kept} & set(shared.store.state().leases)
        with pytest.raises(ClientClosed):
            await kv.open_producer("frames")


@pytest.mark.row("channels:A103")
@pytest.mark.row("channels:B11")
async def test_closing_client_refuses_opens_without_store_calls(shared: SharedStores) -> None:
    log = StoreLog(shared.store)
    async with open_channels(log.store(shared.store.client("a"), "a"), payload=shared.payloads) as kv:
        await kv.aclose()
        calls = len(log.calls)
        for open_ in (kv.open_producer, kv.open_consumer):
            with pytest.raises(ClientClosed):
                await open_("frames")
        assert len(log.calls) == calls


@pytest.mark.row("channels:B11")
async def test_concurrent_client_closes_run_once(shared: SharedStores) -> None:
    log, client = StoreLog(shared.store), shared.store.client("a")
    async with open_channels(log.store(client, "a"), payload=shared.payloads) as kv:
        endpoints = await open_all(kv)
        client.faults.next("revoke", "slow", delay=0.5)
        ended: list[bool] = []

        async def close() -> None:
            await kv.aclose()
            ended.append(all(endpoint.is_closed for endpoint in endpoints) and not kv.stores.manager.running)

        async with trio.open_nursery() as nursery:
            for _ in range(10):
                nursery.start_soon(close)
        assert ended == [True] * 10
        assert log.calls.count(("a", "revoke")) == 3


@pytest.mark.actor_system(unread_failures=ZeroDivisionError)
@pytest.mark.row("channels:B11")
async def test_concurrent_close_does_not_hide_a_failure(shared: SharedStores, a: Process) -> None:
    """Each caller gets the result of its own attempt, and success means that everything is closed."""
    endpoints = await open_all(a.kv)
    a.store.faults.next("revoke", "error", error=ZeroDivisionError("a mistake in a store"), times=4)
    outcomes: list[str] = []

    async def close() -> None:
        try:
            await a.kv.aclose()
        except CloseFailed:
            outcomes.append("failed")
        else:
            assert all(endpoint.is_closed for endpoint in endpoints)
            outcomes.append("closed")

    async with trio.open_nursery() as nursery:
        for _ in range(6):
            nursery.start_soon(close)
    assert outcomes == sorted(outcomes, reverse=True)
    assert {"failed", "closed"} == set(outcomes)


@pytest.mark.row("channels:B10")
@pytest.mark.parametrize("seed", range(scaled(4, 25)))
def test_endpoint_closes_once_in_any_close_order(seed: int) -> None:
    """The close is started by the client, by the application, or by a task that is then cancelled."""
    random = Random(seed)

    async def main() -> None:
        store = MemoryStore(seed=seed)
        log, client = StoreLog(store), store.client("a")
        async with open_channels(log.store(client, "a"), payload=MemoryPayloads()) as kv:
            endpoints = await open_all(kv)
            client.faults.rate("revoke", "slow", 0.5, delay=(0.0, 0.02))

            async def close(what: Producer | Consumer | ChannelClient) -> None:
                await trio.sleep(random.choice([0.0, 0.001, 0.01]))
                with trio.move_on_after(random.choice([0.0, 0.005, 1.0])):
                    await what.aclose()

            async with trio.open_nursery() as nursery:
                for _ in range(12):
                    nursery.start_soon(close, random.choice([kv, *endpoints]))
            await kv.aclose()
            assert all(endpoint.is_closed for endpoint in endpoints)
            assert log.calls.count(("a", "revoke")) == 3
            assert not set(map(own_lease, endpoints)) & set(store.state().leases)

    run_virtual(main, seed=seed)


# -- close during open


@pytest.mark.row("channels:A104")
@pytest.mark.row("channels:B9")
@pytest.mark.parametrize("hangs", [False, True])
@pytest.mark.parametrize("role", ["producer", "consumer"])
@pytest.mark.parametrize("how", ["made", "joined"])
def test_client_close_at_every_step_of_an_open(how: Literal["made", "joined"], role: str, hangs: bool) -> None:
    """An opening endpoint is awaited and closed, or cancelled if it hangs. Neither case leaks."""

    async def main(steps: Steps) -> None:
        store, payloads = MemoryStore(seed=0), MemoryPayloads(seed=0)
        client = store.client("a")
        async with (
            open_channels(store.client("b"), payload=payloads) as other,
            open_channels(client, payload=payloads, close_within=5) as kv,
            trio.open_nursery() as nursery,
        ):
            if how == "joined":
                await other.open_producer("frames", retention=90)
            closing, closed = trio.Event(), trio.Event()

            async def close() -> None:
                await closing.wait()
                with trio.fail_after(15):
                    await kv.aclose()
                closed.set()

            def begin_to_close() -> None:
                if hangs:
                    client.faults.next("any", "slow", delay=1e6)
                closing.set()

            nursery.start_soon(close)
            await trio.testing.wait_all_tasks_blocked()
            steps.begin(begin_to_close)
            opened: Producer | Consumer | None = None
            try:
                opened = await (
                    kv.open_producer("frames", retention=90)
                    if role == "producer"
                    else kv.open_consumer("frames", retention=90)
                )
            except ClientClosed:
                assert steps.has_acted
            steps.end()
            if not steps.has_acted:
                closing.set()
            await closed.wait()
            assert opened is None or opened.is_closed
            assert kv.stores.manager.snapshot().handles == 0
            assert not kv.stores.manager.running
            client.faults.clear()
        await trio.sleep(91)
        assert [item.key for item in (await store.range("")).items if not item.key.startswith("ids/")] == []
        assert store.state().leases == ()

    assert at_each_step(main, stride=scaled(6, 1)) > 10
