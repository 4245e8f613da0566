"""Watches and membership on a real etcd that is killed, paused, compacted and wiped."""

from collections.abc import AsyncGenerator, Iterator
from contextlib import asynccontextmanager

import attrs
import pytest
import trio

from actors.testing import eventually
from leases import (
    Change,
    Changed,
    CoordinationStore,
    HoldingError,
    HubSettings,
    Joined,
    LeaseManager,
    Left,
    MemberInfo,
    PrefixView,
    Removed,
    Resynced,
    WatchHub,
    join,
    members,
)
from tests.leases._backends import LIMITS
from tests.leases._etcd import EtcdServer
from tests.leases._proxy import TcpProxy, open_proxy
from tests.leases._simulated_processes import running

SETTINGS = HubSettings(quiet=0.6, call_limit=1.0, retry_first=0.05, retry_most=0.3)


@pytest.fixture
def server() -> Iterator[EtcdServer]:
    pytest.importorskip("leases.etcd")
    with EtcdServer("default") as server:
        yield server


@attrs.define
class EtcdSetup:
    """A directly connected store, and a hub that connects through a proxy."""

    server: EtcdServer
    store: CoordinationStore
    proxy: TcpProxy
    watching: CoordinationStore
    hub: WatchHub

    async def put(self, key: str, value: bytes = b"") -> int:
        return await self.store.put(key, value, lease=0)


@asynccontextmanager
async def store_of(url: str) -> AsyncGenerator[CoordinationStore]:
    from leases import EtcdStore

    async with EtcdStore(url, limits=LIMITS) as store:
        yield store


@asynccontextmanager
async def on(server: EtcdServer) -> AsyncGenerator[EtcdSetup]:
    async with (
        open_proxy(server.endpoint) as proxy,
        store_of(server.url("hub")) as store,
        store_of(server.url("hub", proxy=proxy.endpoint)) as watching,
    ):
        hub = WatchHub(watching, settings=SETTINGS)
        async with running(hub.run):
            yield EtcdSetup(server, store, proxy, watching, hub)


async def read_events(view: PrefixView, number: int) -> list[tuple[str, str]]:
    """Read the given number of changes, with a generous timeout."""
    found: list[Change | Resynced] = []
    with trio.fail_after(30):
        while len(found) < number:
            found.append(await anext(view))
    signs = {Changed: "+", Removed: "-"}
    return [
        ("=", "anew" if change.anew else "resynced")
        if isinstance(change, Resynced)
        else (signs[type(change)], change.key)
        for change in found
    ]


async def test_view_resumes_after_the_server_is_killed_and_restarted(server: EtcdServer) -> None:
    async with on(server) as each, each.hub.view("p/") as view:
        await each.put("p/a")
        assert await read_events(view, 1) == [("+", "p/a")]
        server.kill()
        await eventually(lambda: not view.synced)
        assert set(view.items) == {"p/a"}
        server.launch()
        await server.ready()
        await each.put("p/b")
        await each.store.delete("p/a")
        assert await read_events(view, 2) == [("+", "p/b"), ("-", "p/a")]
        await eventually(lambda: view.synced)
        counts = each.hub.snapshot().counts
        assert (counts.lists, counts.compactions, counts.anew) == (1, 0, 0)
        assert counts.resumes >= 1


async def test_a_paused_etcd_makes_the_view_stale_and_nothing_is_lost(server: EtcdServer) -> None:
    async with on(server) as each, each.hub.view("p/") as view:
        await each.put("p/a")
        await read_events(view, 1)
        server.pause()
        await eventually(lambda: view.stale_since is not None)
        await eventually(lambda: each.hub.snapshot().counts.lost >= 2)
        assert set(view.items) == {"p/a"}
        server.resume()
        await eventually(lambda: view.synced)
        await each.put("p/b")
        assert await read_events(view, 1) == [("+", "p/b")]


async def test_idle_timeout_detects_a_dead_connection(server: EtcdServer) -> None:
    """The proxy silently drops existing connections, as a router can, but accepts new ones."""
    async with on(server) as each, each.hub.view("p/") as view:
        each.proxy.blackhole()
        await each.put("p/a")
        await eventually(lambda: each.hub.snapshot().counts.lost >= 1)
        assert view.items == {}
        each.proxy.cut()
        each.proxy.heal()
        assert await read_events(view, 1) == [("+", "p/a")]
        assert each.hub.snapshot().counts.lists == 1


async def test_compaction_relists_and_reports_the_difference(server: EtcdServer) -> None:
    async with on(server) as each, each.hub.view("p/") as view:
        for key in ("p/gone", "p/same", "p/again"):
            await each.put(key)
        await read_events(view, 3)
        each.proxy.reject()
        each.proxy.cut()
        await eventually(lambda: not view.synced)
        await each.store.delete("p/gone")
        await each.store.delete("p/again")
        await each.put("p/again")
        await each.put("p/new")
        await each.store.compact(await each.put("q"))
        each.proxy.heal()
        changes = await read_events(view, 5)
        assert changes == [("-", "p/again"), ("+", "p/again"), ("+", "p/new"), ("-", "p/gone"), ("=", "resynced")]
        assert set(view.items) == {"p/same", "p/again", "p/new"}
        assert each.hub.snapshot().counts.compactions == 1


@pytest.mark.parametrize("same_identity", [False, True])
async def test_wiped_etcd_is_detected(server: EtcdServer, same_identity: bool) -> None:
    async with on(server) as each, each.hub.view("p/") as view:
        for number in range(4):
            await each.put(f"p/{number}", b"old")
        await read_events(view, 4)
        await server.restart(empty=True, same_identity=same_identity)
        await each.put("p/0", b"new")
        assert await read_events(view, 1) == [("=", "anew")]
        await view.until(lambda view: set(view.items) == {"p/0"})
        assert view.items["p/0"].value == b"new"
        assert each.hub.snapshot().counts.anew == 1


async def test_members_join_outlive_a_restart_and_leave(server: EtcdServer) -> None:
    async with on(server) as each:
        manager, hub = LeaseManager(), WatchHub(each.store, settings=SETTINGS)
        async with running(manager.run, hub.run), members(each.hub, "main") as seen:
            info = MemberInfo("a", "here", frozenset({"tubes"}))
            async with join(each.store, manager, hub, "main", info, ttl=6) as membership:
                with trio.fail_after(10):
                    assert await anext(seen) == Joined(membership.member)
                await server.restart()
                await membership.update(address="there")
                with trio.fail_after(10):
                    await seen.until(lambda seen: seen["a"].address == "there")
                membership.check()
            with trio.fail_after(10):
                while not isinstance(event := await anext(seen), Left):
                    pass
            assert event.member.incarnation == membership.incarnation
            assert (await each.store.range("members/")).items == ()


@pytest.mark.parametrize("how", ["revoked", "deleted"])
async def test_deleted_record_raises_membership_lost(server: EtcdServer, how: str) -> None:
    async with on(server) as each:
        manager, hub = LeaseManager(), WatchHub(each.store, settings=SETTINGS)
        async with running(manager.run, hub.run), members(each.hub, "main") as seen:
            with trio.fail_after(20), pytest.raises(HoldingError, match="dropped out of cluster"):
                async with join(each.store, manager, hub, "main", MemberInfo("a", "here"), ttl=6) as membership:
                    await seen.until(len)
                    if how == "revoked":
                        await each.store.revoke(membership.lease.lease_id)
                    else:
                        await each.store.delete(membership.member.key)
                    await trio.sleep_forever()
            with trio.fail_after(10):
                await seen.until(lambda seen: not seen)
