"""`LeaseKeepalive` and `WatchFollower`: a lease manager and a watch hub under a supervisor."""

from typing import Any

import pytest
import trio

from actors import ActorCrashed, Backoff, Child, Exit, Ref, StartFailed, System, one_for_all, one_for_one
from actors.keepalive import GetHubSnapshot, GetSnapshot, LeaseKeepalive, WatchFollower
from actors.testing import FaultPlan, InjectedCrash
from leases import (
    NO_LEASE,
    Changed,
    Claim,
    LeaseContractViolation,
    LeaseHandle,
    LeaseLost,
    LeaseManager,
    ManagerClosed,
    WatchHub,
)
from leases.memory import MemoryStore

from ._systems import Crash, Do, Doer, cell_of, outcome_of
from ._trees import kinds, raises, settled, sleeps, small_system, virtual


class Holder(Doer):
    """An actor with a key on a two-second lease, which it still needs during its cleanup."""

    def __init__(self, store: MemoryStore, manager: LeaseManager, takes: float, ends: list[str]) -> None:
        self.store = store
        self.manager = manager
        self.takes = takes
        self.ends = ends

    async def started(self) -> None:
        self.lease = await self.manager.grant(self.store, 2, label=self.context.name)
        await self.store.put(self.context.name, b"here", lease=self.lease.lease_id)

    async def stopping(self, reason: Exit) -> None:
        assert await self.store.delete(self.context.name)
        await trio.sleep(self.takes)
        self.lease.check()
        self.lease.release()
        self.ends.append(f"{reason.kind} at {trio.current_time():g}")


class Leader(Doer):
    """An actor that holds a claim while it runs."""

    def __init__(self, claim: Claim) -> None:
        self.claim = claim

    async def started(self) -> None:
        self.context.start_soon(self.lead)

    async def lead(self) -> None:
        async with self.claim:
            await trio.sleep_forever()


async def supervised(system: System, body: Any, one: Any, **strategy: Any) -> Ref[Any]:
    supervision = await system.supervise(one_for_one(**strategy), Child(body, one, name="one"))
    return supervision.children()[0]


def crashing(body: Any, message: type[object]) -> Any:
    """Return a variant of the actor that crashes on the first such message."""
    return FaultPlan(1, crash=1.0, only=(message,), limit=1).wrap(body)


# -- leases


@virtual
async def test_leases_live_while_their_handles_are_held_and_the_actor_runs() -> None:
    store, manager = MemoryStore(), LeaseManager()
    async with small_system() as system:
        ref = await system.spawn(LeaseKeepalive, manager)
        assert manager.running
        held, dropped = [await manager.grant(store, 2, label=label) for label in ("held", "dropped")]
        dropped.release()
        await trio.sleep(20)
        assert store.state().leases == (held.lease_id,)
        snapshot = await ref.ask(GetSnapshot())
        assert (snapshot.running, [lease.labels for lease in snapshot.leases]) == (True, [("held",)])
        held.release()
    assert system.report.is_healthy()
    assert all(message.shield for message in (GetSnapshot, GetHubSnapshot))


@virtual
async def test_leases_survive_a_timely_restart() -> None:
    store, manager = MemoryStore(), LeaseManager(seed=1)
    async with small_system() as system:
        ref = await supervised(system, crashing(LeaseKeepalive, GetSnapshot), manager, backoff=Backoff(1))
        handles = [await manager.grant(store, 3) for _ in range(20)]
        await trio.sleep(5)
        crash = await outcome_of(ref.ask, GetSnapshot())
        assert isinstance(crash, ActorCrashed)
        assert isinstance(crash.cause, InjectedCrash)
        await settled()
        assert not manager.running
        await trio.sleep(10)
        assert (ref.generation, manager.running) == (2, True)
        assert set(store.state().leases) == {handle.lease_id for handle in handles}
        assert (await ref.ask(GetSnapshot())).losses == 0
        for handle in handles:
            handle.check()
            handle.release()
    assert system.report.is_healthy()


@pytest.mark.actor_system(unread_failures=Crash)
@virtual
async def test_a_manager_that_fails_is_a_crash_of_its_actor() -> None:
    faults = [5.0, 8.0]

    def suspended() -> float:
        if faults and trio.current_time() >= faults[0]:
            raise Crash(faults.pop(0))
        return 0.0

    store, manager = MemoryStore(), LeaseManager(suspended=suspended)
    async with small_system() as system:
        ref = await supervised(system, LeaseKeepalive, manager)
        async with await manager.grant(store, 3):
            await trio.sleep(20)
        assert (ref.generation, system.crashes) == (3, 2)
    assert system.report.is_healthy()


@virtual
async def test_leases_lost_during_downtime_are_reported_at_restart() -> None:
    store, manager = MemoryStore(), LeaseManager()
    told: list[tuple[str, float]] = []
    async with small_system() as system:
        ref = await supervised(system, crashing(LeaseKeepalive, GetSnapshot), manager, backoff=Backoff(6))
        handles = {label: await manager.grant(store, ttl, label=label) for label, ttl in LEASES.items()}
        for label, handle in handles.items():
            handle.on_lost(lambda label=label: told.append((label, trio.current_time())))
        await outcome_of(ref.ask, GetSnapshot())
        await trio.sleep(4)
        await store.revoke(handles["revoked"].lease_id)
        assert told == []  # not reported while the actor is down
        with pytest.raises(LeaseLost):
            handles["asked"].check()
        await trio.sleep(20)
        assert sorted(told) == [("asked", 4), ("revoked", 6), ("short", 6)]
        assert [handle.reason for handle in handles.values()] == ["expired", "expired", "gone", None]
        assert store.state().leases == (handles["long"].lease_id,)
        handles["long"].release()
    assert system.report.is_healthy()


LEASES = {"short": 5, "asked": 3, "revoked": 9, "long": 12}


@virtual
async def test_running_or_closed_manager_fails_the_start() -> None:
    store, manager = MemoryStore(), LeaseManager()
    async with small_system() as system:
        ref = await system.spawn(LeaseKeepalive, manager)
        async with await manager.grant(store, 2):
            for spawn in (system.spawn(LeaseKeepalive, manager), supervised(system, LeaseKeepalive, manager)):
                with pytest.raises(StartFailed) as second:
                    await spawn
                assert isinstance(second.value.cause, LeaseContractViolation)
                assert "is already running" in str(second.value.cause)
            await trio.sleep(10)
        await ref.stop()
        with pytest.raises(StartFailed) as closed:
            await system.spawn(LeaseKeepalive, manager)
        assert isinstance(closed.value.cause, ManagerClosed)
    assert system.report.is_healthy()


# -- shutdown


@pytest.mark.parametrize("order", ["none", "needs", "supervised"])
@virtual
async def test_stopping_actors_keep_their_leases(order: str) -> None:
    """Holds even if cleanup takes most of the timeout, with or without `needs`."""
    store, manager = MemoryStore(), LeaseManager()
    ends: list[str] = []
    async with small_system(shutdown_within=30) as system:
        if order == "supervised":
            holder = Child(Holder, store, manager, 25.0, ends, name="holder")
            await system.supervise(one_for_one(), Child(LeaseKeepalive, manager), holder)
        else:
            leases = await system.spawn(LeaseKeepalive, manager)
            needs = [leases] if order == "needs" else []
            await system.spawn(Holder, store, manager, 25.0, ends, name="holder", needs=needs)
    assert ends == ["drained at 25"]
    assert trio.current_time() == pytest.approx(25, abs=0.1)
    assert (store.state().keys, manager.snapshot().losses) == (0, 0)
    assert system.report.is_healthy()


@pytest.mark.parametrize("end", ["kill", "deadline"])
@virtual
async def test_cancelled_actors_can_still_release_their_claims(end: str) -> None:
    store, manager = MemoryStore(), LeaseManager()
    hub = WatchHub(store)
    ends: list[str] = []
    async with small_system() as system:
        await system.spawn(WatchFollower, hub)
        await system.spawn(LeaseKeepalive, manager)
        holder = await system.spawn(Holder, store, manager, 0.5, ends, name="holder")
        leader = await system.spawn(Leader, Claim(store, manager, hub, "leader"))
        await settled(5)
        assert (store.state().keys, len(store.state().leases)) == (2, 2)
        for ref in (holder, leader):
            ref.tell(sleeps(100))
        await settled()
        if end == "kill":
            system.kill()
    assert (store.state().keys, manager.snapshot().losses) == (0, 0)
    assert len(store.state().leases) == 1  # the claim's lease was revoked; the other expires
    if end == "kill":
        assert ends == ["killed at 5.5"]
        assert system.report.is_healthy()
    else:
        assert ends == ["killed at 14.5"]
        assert kinds(system) == {"completed": 2, "cancelled": 2, "timed_out": 3, "aborted": 3}


@virtual
async def test_hanging_cleanup_makes_no_other_actor_overdue() -> None:
    store, manager = MemoryStore(), LeaseManager()
    async with small_system() as system:
        leases = await system.spawn(LeaseKeepalive, manager)
        holder = await system.spawn(Holder, store, manager, 100.0, [], name="holder")
        handle = cell_of(holder).target.lease
    assert (trio.current_time(), handle.reason) == (10, "unkept")
    assert cell_of(leases).exit == Exit("drained")
    assert kinds(system) == {"completed": 1, "cancelled": 1, "timed_out": 1, "aborted": 1}


@pytest.mark.parametrize("end", ["stop", "kill"])
@virtual
async def test_remaining_leases_are_lost_at_termination(end: str) -> None:
    store, manager = MemoryStore(), LeaseManager()
    async with small_system() as system:
        ref = await system.spawn(LeaseKeepalive, manager)
        handle = await manager.grant(store, 2)
        await trio.sleep(5)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(getattr(ref, end))
            with pytest.raises(LeaseLost) as lost, handle.holding():
                await trio.sleep_forever()
        assert (lost.value.reason, trio.current_time()) == ("unkept", 5)
        assert isinstance(await outcome_of(manager.grant, store, 2), ManagerClosed)
    assert store.state().leases == (handle.lease_id,)  # left to expire, not revoked
    assert system.report.is_healthy()


@virtual
async def test_leaked_handle_does_not_delay_shutdown() -> None:
    """Holds for any number of keepalive actors."""
    store, forgotten = MemoryStore(), list[LeaseHandle]()
    async with small_system() as system:
        for _ in range(2):
            manager = LeaseManager()
            await system.supervise(one_for_one(), Child(Doer), Child(LeaseKeepalive, manager), Child(Doer))
            forgotten.append(await manager.grant(store, 2))
    assert [handle.reason for handle in forgotten] == ["unkept"] * 2
    assert trio.current_time() < 0.1
    assert system.report.is_healthy()


@virtual
async def test_keepalive_does_not_wait_without_leases() -> None:
    class SlowToStop(Doer):
        async def stopping(self, reason: Exit) -> None:
            await trio.sleep(5)

    manager, hub = LeaseManager(), WatchHub(MemoryStore())
    ended: list[float] = []
    async with small_system() as system:
        keepers = [await system.spawn(LeaseKeepalive, manager), await system.spawn(WatchFollower, hub)]
        await system.spawn(SlowToStop)
        await settled()
        system.drain()
        for ref in keepers:
            await ref.wait_stopped()
            ended.append(trio.current_time())
    assert ended == [0.3, 0.3]  # when unrelated hooks begin to overlap
    assert system.report.is_healthy()


@virtual
async def test_an_actor_may_have_its_own_keepalive_below_it() -> None:
    store = MemoryStore()
    store.faults.rate("any", "slow", 1.0, delay=(0.1, 0.1))
    manager, hub = LeaseManager(), WatchHub(store)

    class Alone(Leader):
        async def started(self) -> None:
            await self.context.spawn(LeaseKeepalive, manager)
            await self.context.spawn(WatchFollower, hub)
            await super().started()

    async with small_system() as system:
        await system.spawn(Alone, Claim(store, manager, hub, "leader"))
        await trio.sleep(20)
        assert store.state().keys == 1
    assert (store.state().keys, manager.snapshot().losses) == (0, 0)
    assert system.report.is_healthy()


@virtual
async def test_keepalive_waits_for_actors_that_stop_later(monkeypatch: pytest.MonkeyPatch) -> None:
    """A supervisor's children stop one at a time, each exactly when the keepalive actor polls."""
    monkeypatch.setattr("actors._model.stopping._infrastructure.SHUTDOWN_POLL_INTERVAL", 0.25)
    store, manager = MemoryStore(), LeaseManager()
    ends: list[str] = []
    async with small_system() as system:
        await system.spawn(LeaseKeepalive, manager)
        children = [Child(Holder, store, manager, 0.25, ends, name=f"{number}") for number in range(20)]
        await system.supervise(one_for_one(), *children)
    assert ends == [f"drained at {number / 4:g}" for number in range(1, 21)]
    assert system.report.is_healthy()


# -- watches


@virtual
async def test_views_catch_up_after_a_crash() -> None:
    store = MemoryStore()
    hub = WatchHub(store, seed=1)
    async with small_system() as system:
        ref = await supervised(system, crashing(WatchFollower, GetHubSnapshot), hub, backoff=Backoff(3))
        await store.put("a/1", b"", lease=NO_LEASE)
        async with hub.view("a/") as view:
            await store.put("a/2", b"", lease=NO_LEASE)
            changes = [await anext(view)]
            crash = await outcome_of(ref.ask, GetHubSnapshot())
            assert isinstance(crash, ActorCrashed)
            await settled()
            assert (view.synced, hub.snapshot().running) == (False, False)
            await store.put("a/3", b"", lease=NO_LEASE)
            await settled(1)
            assert set(view.items) == {"a/1", "a/2"}
            changes.append(await anext(view))
            assert [change.item.key for change in changes if isinstance(change, Changed)] == ["a/2", "a/3"]
            snapshot = await ref.ask(GetHubSnapshot())
            assert (ref.generation, snapshot.running, snapshot.counts.lists) == (2, True, 1)
            assert [(prefix.prefix, prefix.keys, prefix.stale_for) for prefix in snapshot.prefixes] == [("a/", 3, None)]
    assert system.report.is_healthy()


@virtual
async def test_stopping_actors_still_see_changes() -> None:
    store = MemoryStore()
    hub = WatchHub(store)
    seen: list[float] = []

    async def wait(_: object) -> None:
        async with hub.view("") as view:
            await view.until(lambda view: "go" in view.items)
            seen.append(trio.current_time())

    async def go() -> None:
        await trio.sleep(7)
        await store.put("go", b"", lease=NO_LEASE)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(go)
        async with small_system() as system:
            await system.spawn(WatchFollower, hub)
            (await system.spawn(Doer)).tell(Do(wait))
    assert seen == [7]
    assert system.report.is_healthy()


@virtual
async def test_a_hub_has_one_actor_at_a_time() -> None:
    store = MemoryStore()
    hub = WatchHub(store)
    async with small_system() as system:
        ref = await system.spawn(WatchFollower, hub)
        with pytest.raises(StartFailed) as second:
            await system.spawn(WatchFollower, hub)
        assert isinstance(second.value.cause, LeaseContractViolation)
        assert "is already running" in str(second.value.cause)
        await ref.stop()
        await system.spawn(WatchFollower, hub)
        async with hub.view("") as view:
            assert view.synced
    assert system.report.is_healthy()


@pytest.mark.actor_system(unread_failures=Crash)
@virtual
async def test_a_restart_with_its_siblings_keeps_all_leases() -> None:
    store, manager = MemoryStore(), LeaseManager()
    async with small_system() as system:
        children = Child(LeaseKeepalive, manager, name="leases"), Child(Doer, name="worker")
        supervision = await system.supervise(one_for_all(), *children)
        lease = await manager.grant(store, 5)
        for _ in range(2):
            supervision.child("worker", Doer).tell(raises())
            await trio.sleep(3)
            lease.check()
        assert {child.generation for child in supervision.children()} == {3}
        lease.release()
