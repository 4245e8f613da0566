"""Behavior specific to etcd: startup errors, resource cleanup and cluster failover."""

import os
import threading
from collections.abc import AsyncGenerator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trio

from actors.testing import eventually
from leases import (
    NO_LEASE,
    CertificateRefused,
    Compare,
    CompareFailed,
    EtcdStore,
    Get,
    KeyValue,
    LeaseNotFound,
    LoginRefused,
    NotAStore,
    OutcomeUnknown,
    PermissionRefused,
    Put,
    StoreClosed,
    StoreFull,
    StoreLimits,
    StoreUnavailable,
    StoreUrlInvalid,
    ValueTooLarge,
)
from leases.etcd._protocol import CallKind
from leases.etcd._rpc_client import RpcClient
from tests._clocks import real_time
from tests._ports import free_port
from tests._scale import FULL, scaled
from tests.leases._certificates import Certificates
from tests.leases._etcd import EtcdCluster, EtcdServer, store_url

from ._fake_server import Peer, answer, b64, sending

LIMITS = StoreLimits(min_ttl=2)
RPC = pytest.mark.parametrize("rpc", ["gateway", "etcd3py", None])
PASSWORD = "correct horse"


@asynccontextmanager
async def open_etcd(url: str, limits: StoreLimits = LIMITS) -> AsyncGenerator[EtcdStore]:
    async with EtcdStore(url, limits=limits) as store:
        yield store


def options(rpc: str | None, **more: object) -> dict[str, object]:
    return more if rpc is None else {"rpc": rpc, **more}


def open_resources() -> tuple[int, int]:
    """Measure open descriptors, including sockets, and threads."""
    return len(os.listdir("/proc/self/fd")), threading.active_count()


async def assert_no_leaks(before: tuple[int, int]) -> None:
    await eventually(lambda: all(now <= then for now, then in zip(open_resources(), before, strict=True)), within=15)


async def refused(url: str, error: type[Exception]) -> str:
    """Assert that opening fails promptly with this error and leaks nothing. Return the message."""
    await trio.to_thread.run_sync(int)  # so that Trio's own cache of threads is warm
    before = open_resources()
    with trio.fail_after(15), pytest.raises(error) as caught:
        async with open_etcd(url):
            raise AssertionError
    await assert_no_leaks(before)
    return str(caught.value)


# -- errors on open


@RPC
async def test_open_with_no_server(rpc: str | None) -> None:
    port = free_port()
    said = await refused(store_url(f"127.0.0.1:{port}", "p", **options(rpc, timeout=1)), StoreUnavailable)
    assert f"127.0.0.1:{port}" in said


@RPC
async def test_open_with_a_hung_server(rpc: str | None) -> None:
    async with Peer(sending()).listening() as endpoint:
        url = store_url(str(endpoint), "p", **options(rpc, timeout=1))
        before = trio.current_time()
        await refused(url, StoreUnavailable)
        assert trio.current_time() - before < 10
        with trio.move_on_after(0.2) as scope:  # the caller's deadline ends it as well
            async with open_etcd(store_url(str(endpoint), "p", **options(rpc))):
                raise AssertionError
        assert scope.cancelled_caught


@RPC
async def test_open_with_a_non_etcd_server(rpc: str | None) -> None:
    for said in (
        answer(b"hello"),
        answer(b"404 page not found", "404 Not Found"),
        answer(b'{"header":7}'),
        answer(b'{"status":"ok"}'),
    ):
        async with Peer(sending(then=said)).listening() as endpoint:
            await refused(store_url(str(endpoint), "p", **options(rpc, timeout=60)), NotAStore)


@RPC
async def test_store_validates_tls_certificates(rpc: str | None) -> None:
    right, wrong = Certificates(), Certificates()
    with EtcdServer(tls=right, client_certificates=True) as server:
        client = right.client()
        files = {"ca": right.ca, "cert": client.cert, "key": client.key}
        async with open_etcd(server.url("p", **options(rpc, **files))) as store:
            await store.put("a", b"1", lease=NO_LEASE)
            async with store.watch("", after=1) as watch:
                assert (await watch.receive()).changes[0].key == "a"
        for bad in ({"ca": wrong.ca}, {"ca": "/no/such/file"}, files | {"cert": client.key}):
            await refused(server.url("p", **options(rpc, timeout=60, **(files | bad))), CertificateRefused)


@pytest.fixture(scope="module")
def guarded() -> Iterator[EtcdServer]:
    """Yield a server with auth: `root` has full access and `app` has the prefix `app/`. Tokens last three seconds."""

    async def prepare(server: EtcdServer) -> None:
        await server.add_user("app", PASSWORD, b64(b"app/"), b64(b"app0"))
        await server.enable_auth(PASSWORD)

    with EtcdServer("default", "--auth-token-ttl", "3", name="guarded") as server:
        trio.run(prepare, server)
        yield server


@RPC
async def test_store_authenticates_with_a_password(rpc: str | None, guarded: EtcdServer, tmp_path: Path) -> None:
    good, bad = tmp_path / "good", tmp_path / "bad"
    good.write_text(PASSWORD + "\n")
    bad.write_text("wrong\n")

    def url(prefix: str, file: Path) -> str:
        return guarded.url(prefix, **options(rpc, password_file=file, timeout=60)).replace("://", "://app@")

    await refused(guarded.url("app", **options(rpc)), LoginRefused)
    await refused(url("app", bad), LoginRefused)
    await refused(url("app", tmp_path / "none"), LoginRefused)
    await refused(url("other", good), PermissionRefused)
    async with open_etcd(url("app", good)) as store:
        lease = await store.grant(60)
        for number in range(6 if FULL or rpc is None else 1):  # six rounds take longer than a token lasts
            revision = await store.put("a", b"%d" % number, lease=lease.id)
            assert await store.keep_alive([lease.id]) == {lease.id: 60}
            async with store.watch("", after=revision - 1) as watch:
                assert (await watch.receive()).revision == revision
            await trio.sleep(0.8)
        await store.revoke(lease.id)


# -- resource leaks


@RPC
async def test_open_and_close_leak_nothing(rpc: str | None, etcd_default: EtcdServer) -> None:
    async def once() -> None:
        async with open_etcd(etcd_default.url("once", **options(rpc))) as store:
            revision = await store.put("a", b"", lease=NO_LEASE)
            async with store.watch("", after=revision):
                await store.get("a")

    await once()
    before = open_resources()
    for _ in range(scaled(5, 10)):
        await once()
    await assert_no_leaks(before)


@RPC
async def test_canceled_calls_leak_nothing(rpc: str | None, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("trio._core._thread_cache.IDLE_TIMEOUT", 0.2)  # Trio keeps idle threads for 10 s.
    with EtcdServer(name="paused") as server:
        async with open_etcd(server.url("p", **options(rpc))) as store:
            lease = await store.grant(60)
            before = open_resources()
            server.pause()
            for _ in range(scaled(2, 3)):
                with trio.move_on_after(0.3):
                    async with trio.open_nursery() as nursery:
                        for _ in range(10):
                            nursery.start_soon(store.get, "a")
                            nursery.start_soon(store.keep_alive, [lease.id])
            server.resume()
            with trio.fail_after(15):
                assert await store.keep_alive([lease.id]) == {lease.id: 60}
            await eventually(lambda: threading.active_count() <= before[1] + 12, within=15)
        await eventually(lambda: open_resources()[0] <= before[0], within=15)


async def test_a_store_can_be_opened_again(etcd_default: EtcdServer) -> None:
    store = EtcdStore(etcd_default.url("again", rpc="gateway"))
    with pytest.raises(StoreClosed):
        await store.status()
    for _ in range(2):
        async with store:
            await store.put("a", b"", lease=NO_LEASE)
        with pytest.raises(StoreClosed):
            await store.get("a")


# -- limits of the server


async def test_oversized_value_is_rejected(etcd_default: EtcdServer) -> None:
    async with open_etcd(etcd_default.url("large", rpc="gateway")) as store:
        await store.put("a", bytes(LIMITS.max_value), lease=NO_LEASE)
        with pytest.raises(ValueTooLarge) as caught:
            await store.put("a", bytes(LIMITS.max_value + 1), lease=NO_LEASE)
        assert (caught.value.key, caught.value.limit) == ("a", LIMITS.max_value)


async def test_error_identifies_the_missing_lease(etcd_default: EtcdServer) -> None:
    async with open_etcd(etcd_default.url("missing", rpc="gateway")) as store:
        there = (await store.grant(60)).id
        for leases, missing in (((there, 7), 7), ((7, there), 7), ((8, 7), 8)):
            with pytest.raises(LeaseNotFound) as caught:
                await store.transact([], [Put(f"{lease}", b"", lease=lease) for lease in leases])
            assert caught.value.lease_id == missing
        assert (await store.range("")).count == 0


async def test_failed_commit_returns_its_reads_in_the_same_response(
    etcd_default: EtcdServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    calls: list[tuple[str, str]] = []
    invoke = RpcClient.invoke

    async def noted(self: RpcClient, path: str, body: bytes, *, kind: CallKind, **options) -> bytes:
        calls.append((path, kind))
        return await invoke(self, path, body, kind=kind, **options)

    async with open_etcd(etcd_default.url("failed", rpc="gateway")) as store:
        revision = await store.put("a", b"here", lease=NO_LEASE)
        monkeypatch.setattr(RpcClient, "invoke", noted)
        with pytest.raises(CompareFailed) as caught:
            await store.commit([Compare.absent("a")], [Put("b", b"", lease=NO_LEASE)], [Get("a")])
        assert caught.value.answers == (KeyValue("a", b"here", revision, revision, 1),)
        assert calls == [("/v3/kv/txn", "commit")]


@pytest.mark.system
async def test_full_store_renews_leases_and_rejects_writes() -> None:
    with EtcdServer("default", "--quota-backend-bytes", str(16 << 20), name="full") as server:
        async with open_etcd(server.url("p", rpc="gateway")) as store:
            lease = await store.grant(60)
            with pytest.raises(StoreFull):
                for _ in range(40):
                    await store.put("a", os.urandom(1 << 20), lease=lease.id)
            with pytest.raises(StoreFull):
                await store.grant(60)
            assert await store.keep_alive([lease.id]) == {lease.id: 60}
            assert await store.get("a") is not None
            assert (await store.transact([Compare.present("a")], [Get("a")])).answers[0] is not None
            assert await store.delete("a")


# -- clusters


@RPC
async def test_a_cluster_that_loses_its_leader_and_then_its_quorum(
    rpc: str | None, slow_clock: trio.testing.MockClock
) -> None:
    with EtcdCluster() as cluster:
        async with open_etcd(cluster.url("p", **options(rpc, timeout=3))) as store:
            lease = await store.grant(60)
            written = await store.put("a", b"1", lease=lease.id)
            with real_time(slow_clock):
                await cluster.kill_leader()

            async def kept() -> bool:
                try:
                    return await store.keep_alive([lease.id]) == {lease.id: 60}
                except StoreUnavailable:
                    return False  # until there is a new leader

            with real_time(slow_clock):
                await eventually(kept, within=20)
            item = await store.get("a")
            assert item is not None
            assert item.mod_revision == written
            slow_clock.rate = 1
            await cluster.kill_leader()
            # An isolated member would keep renewing leases, so its renewals must not be trusted.
            with pytest.raises(StoreUnavailable):
                await store.keep_alive([lease.id])
            with pytest.raises((StoreUnavailable, OutcomeUnknown)):
                await store.put("a", b"2", lease=lease.id)
            with pytest.raises(StoreUnavailable):
                await store.get("a")


async def test_url_whitespace_is_ignored_unless_it_would_hide_keys(etcd_default: EtcdServer) -> None:
    url = etcd_default.url("trimmed")
    async with open_etcd(url) as plain, open_etcd(url + "\n") as trimmed, open_etcd(url + "%0A") as encoded:
        await plain.put("a", b"", lease=NO_LEASE)
        assert await trimmed.get("a") is not None
        await encoded.put("b", b"", lease=NO_LEASE)
    assert "write /trimmed%0A" in await refused(url + "\n", StoreUrlInvalid)
