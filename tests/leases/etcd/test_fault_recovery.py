"""Regression tests for etcd failure recovery."""

from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Any

import pytest
import trio

from leases import (
    NO_LEASE,
    EtcdStore,
    HubSettings,
    LeasesError,
    MemberInfo,
    MemoryStore,
    Put,
    ServerError,
    StoreClosed,
    StoreFull,
    WatchHub,
    WatchLost,
    open_leases,
)
from tests._clocks import real_time
from tests.leases._etcd import EtcdCluster, EtcdServer
from tests.leases._simulated_processes import running_hub

from ._fake_server import Peer, Request, answer, header

RPC = pytest.mark.parametrize("rpc", ["gateway", "etcd3py", None])


def options(rpc: str | None) -> dict[str, object]:
    return {} if rpc is None else {"rpc": rpc}


@asynccontextmanager
async def serving(serve: Callable[[trio.SocketStream], Awaitable[None]]) -> AsyncGenerator[str]:
    async with trio.open_nursery() as nursery:
        (listener,) = await nursery.start(partial(trio.serve_tcp, serve, 0, host="127.0.0.1"))
        yield f"127.0.0.1:{listener.socket.getsockname()[1]}"
        nursery.cancel_scope.cancel()


# -- connections


class SilentDropProxy:
    """A proxy that silently drops existing connections, as a NAT can."""

    def __init__(self, port: int) -> None:
        self.port = port
        self.age = 0
        self.open = 0

    async def serve(self, client: trio.SocketStream) -> None:
        age = self.age
        server = await trio.open_tcp_stream("127.0.0.1", self.port)

        async def pump(source: trio.SocketStream, sink: trio.SocketStream) -> None:
            try:
                async for piece in source:
                    if age != self.age:
                        await trio.sleep_forever()
                    await sink.send_all(piece)
                nursery.cancel_scope.cancel()
            except trio.BrokenResourceError, trio.ClosedResourceError:
                nursery.cancel_scope.cancel()

        self.open += 1
        try:
            async with server, trio.open_nursery() as nursery:
                nursery.start_soon(pump, client, server)
                nursery.start_soon(pump, server, client)
        finally:
            self.open -= 1


@RPC
async def test_silently_dropped_connections_fail_only_one_call(
    rpc: str | None, etcd_default: EtcdServer, slow_clock: trio.testing.MockClock
) -> None:
    between = SilentDropProxy(etcd_default.port)
    async with serving(between.serve) as endpoint:
        url = etcd_default.url("dead", proxy=endpoint, timeout=1, **options(rpc))
        async with EtcdStore(url) as store, trio.open_nursery() as calls:
            for _ in range(8):
                calls.start_soon(store.get, "a")
        async with EtcdStore(url) as store:
            async with trio.open_nursery() as calls:
                for _ in range(8):  # fills the connection pool
                    calls.start_soon(store.get, "a")
            between.age += 1
            with real_time(slow_clock), suppress(LeasesError):
                await store.get("a")
            for _ in range(7):
                assert await store.get("a") is None


@pytest.mark.system
@pytest.mark.parametrize("rpc", ["gateway", "etcd3py"])
async def test_a_watch_ends_when_its_member_has_lost_the_cluster(rpc: str) -> None:
    with EtcdCluster(2) as cluster:
        watched, other = cluster.members
        async with (
            EtcdStore(watched.url(timeout=30, rpc=rpc)) as store,
            store.watch("", after=(await store.status()).revision) as stream,
        ):
            other.kill()
            with trio.fail_after(60), pytest.raises(WatchLost):
                await stream.receive()


@RPC
async def test_canceled_store_block_closes_all_connections(rpc: str | None, etcd_default: EtcdServer) -> None:
    between = SilentDropProxy(etcd_default.port)
    async with serving(between.serve) as endpoint:
        with trio.CancelScope() as scope:
            async with EtcdStore(etcd_default.url("left", proxy=endpoint, **options(rpc))) as store:
                async with trio.open_nursery() as calls:
                    for _ in range(8):
                        calls.start_soon(store.get, "a")
                assert between.open > 1
                scope.cancel()
                await trio.sleep_forever()
        with trio.fail_after(10):
            while between.open:  # noqa: ASYNC110 (the other side hears of it in its own time)
                await trio.sleep(0.01)


async def test_store_closed_during_open(etcd_default: EtcdServer, monkeypatch: pytest.MonkeyPatch) -> None:
    store = EtcdStore(etcd_default.url("closed", rpc="gateway"))
    status = store.status

    async def closed_then() -> None:
        await status()
        await store.aclose()

    monkeypatch.setattr(store, "status", closed_then)
    with pytest.raises(StoreClosed):
        await store.__aenter__()


# -- endpoints and versions


@pytest.mark.parametrize("call", ["get", "keep_alive", "watch"])
async def test_non_etcd_endpoint_is_skipped(call: str, etcd_default: EtcdServer) -> None:
    async def stranger(stream: trio.SocketStream) -> None:
        while await stream.receive_some():
            await stream.send_all(answer(b"not found", "404 Not Found"))

    def url(other: str) -> str:
        return etcd_default.url("two", proxy=f"{etcd_default.endpoint},{other}", rpc="gateway")

    async with serving(stranger) as other, EtcdStore(url(other)) as store:
        lease, revision = await store.grant(60), (await store.status()).revision
        assert store._calls is not None
        store._calls.failed(store.url.endpoints[0], "a hiccup")  # so that the other one is asked first
        match call:
            case "get":
                assert await store.get("a") is None
            case "keep_alive":
                assert await store.keep_alive([lease.id]) == {lease.id: 60}
            case _:
                async with store.watch("", after=revision):
                    pass


async def test_store_opens_without_permission_to_read_the_version(monkeypatch: pytest.MonkeyPatch) -> None:
    """Since etcd 3.6, this requires administrator permissions."""

    async def behave(request: Request, stream: trio.abc.Stream) -> None:
        match request.path:
            case "/v3/auth/authenticate":
                await stream.send_all(answer({"header": header(), "token": "t"}))
            case "/v3/maintenance/status":
                refusal = {"code": 7, "message": "etcdserver: permission denied", "details": []}
                await stream.send_all(answer(refusal, "403 Forbidden"))
            case _:
                await stream.send_all(answer({"header": header()}))

    monkeypatch.setenv("ETCD_PASSWORD", "x")
    query = "rpc=gateway&password-env=ETCD_PASSWORD"
    async with Peer(behave).listening() as endpoint, EtcdStore(f"etcd://app@{endpoint}/app?{query}") as store:
        assert (await store.status()).version == ""


# -- size limits and quotas


async def test_views_can_outnumber_rpc_connections(etcd_alternate: EtcdServer) -> None:
    async with open_leases(etcd_alternate.url("many", rpc="gateway")) as leases, trio.open_nursery() as nursery:
        entered = 0

        async def follow(number: int) -> None:
            nonlocal entered
            async with leases.hub.view(f"p{number:03}/"):
                entered += 1
                await trio.sleep_forever()

        for number in range(70):
            nursery.start_soon(follow, number)
        with trio.fail_after(30):
            while entered < 70:  # noqa: ASYNC110
                await leases.store.commit([], [Put(f"p{n:03}/k", b"", lease=NO_LEASE) for n in range(70)])
                await trio.sleep(0.5)
        nursery.cancel_scope.cancel()


class FullStore:
    """A store that applies the next create and still reports being full, as etcd does at its quota."""

    def __init__(self, store: MemoryStore) -> None:
        self.store = store
        self.meets_limit = False

    def __getattr__(self, name: str) -> Any:
        call = getattr(self.store, name)
        if name not in ("create", "transact"):
            return call

        async def done_and_refused(*args: Any, **options: Any) -> Any:
            result = await call(*args, **options)
            if self.meets_limit:
                self.meets_limit = False
                raise StoreFull(self.store.uid, name)
            return result

        return done_and_refused


@pytest.mark.parametrize("kind", ["claim", "member"])
async def test_write_applied_despite_store_full_is_rolled_back(
    kind: str, autojump_clock: object, caplog: pytest.LogCaptureFixture
) -> None:
    store: Any = FullStore(MemoryStore())
    async with open_leases(store) as leases, await leases.grant(60) as lease:
        store.meets_limit = True
        block: Any = leases.claim("c", lease=lease)
        if kind == "member":
            block = leases.join(MemberInfo("m", "here"), lease=lease)
        with pytest.raises(StoreFull):
            async with block:
                raise AssertionError
        assert (await store.range("")).items == ()
        assert caplog.records == []


async def test_view_larger_than_the_response_limit(autojump_clock: object) -> None:
    store = MemoryStore()
    client = store.client("one")
    for number in range(8):
        await store.put(f"p/{number}", b"", lease=NO_LEASE)
    # Pages of 8 and of 4 are over the limit; the code is None then.
    client.faults.next("range", "error", error=ServerError(store.uid, "range", None, "over the limit"), times=2)
    hub: WatchHub
    async with running_hub(client, HubSettings(page=8)) as hub, hub.view("p/") as view:
        assert len(view.items) == 8
        assert hub.snapshot().counts.lost == 0
