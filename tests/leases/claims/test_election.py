"""Leader election and observation."""

import pytest
import trio
import trio.testing

from actors.testing import eventually
from leases import NO_LEASE, ClaimLost, CompareFailed, Election, HoldingError, Leader, MemoryClient, NewerFormat, Put
from leases._claims._wait_queue import key_of
from leases.memory import MemoryStore
from tests.leases._claimants import TTL, Process, keys, process


def election(process: Process[MemoryClient], name: str = "scheduler") -> Election:
    return Election(process.client, process.manager, process.hub, name, ttl=TTL)


async def test_all_clients_see_the_same_leader(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with process(store) as a, process(store, "b") as b:
        assert await election(b).leader() is None
        async with election(a).campaign(b"a:1") as leadership:
            assert await election(b).leader() == Leader(b"a:1", leadership.token)
            leadership.check()
            assert not leadership.lost.is_set()
            with trio.move_on_after(3 * TTL):
                async with election(b).campaign(b"b:1"):
                    pytest.fail("there are two leaders")
            assert await election(b).leader() == Leader(b"a:1", leadership.token)
        assert await election(b).leader() is None


async def test_a_leader_may_publish_another_value_as_long_as_it_leads(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with process(store) as a, process(store, "b") as b:
        office = election(a)
        async with office.campaign(b"a:1") as leadership:
            await leadership.publish(b"a:2")
            assert await election(b).leader() == Leader(b"a:2", leadership.token)
            effect = Put("plan", b"", lease=NO_LEASE)
            await a.client.commit([leadership.compare()], [effect])
            await leadership.release()
            with pytest.raises(HoldingError, match="was already released"):
                await leadership.publish(b"a:3")
            with pytest.raises(HoldingError, match="was already released"):
                leadership.check()
            async with election(b).campaign(b"b:1") as next_one:
                assert next_one.token > leadership.token
                with pytest.raises(CompareFailed):
                    await a.client.commit([leadership.compare()], [effect])


async def test_evicted_leader_cannot_publish(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with process(store) as a, process(store, "b") as b:
        with pytest.raises(ClaimLost):
            async with election(a).campaign(b"a:1") as leadership:
                assert await election(b).unseat(leadership.token)
                await leadership.publish(b"a:2")
        assert await election(b).leader() is None


async def test_observers_see_each_leader_and_the_latest_value(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    seen: list[Leader | None] = []
    async with process(store) as a, process(store, "b") as b, process(store, "c") as c:

        async def watch() -> None:
            async with election(c).observe() as leaders:
                async for leader in leaders:
                    assert leader == leaders.current
                    assert leaders.stale_since is None
                    seen.append(leader)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(watch)
            await eventually(lambda: seen == [None])
            async with election(a).campaign(b"a:1") as first:
                await eventually(lambda: seen[1:] == [Leader(b"a:1", first.token)])
                nursery.start_soon(lead_and_leave, election(b))
                await trio.sleep(1)
                assert len(seen) == 2  # a new candidate does not change the leader
                for value in (b"a:2", b"a:3", b"a:3"):
                    await first.publish(value)
                    await eventually(lambda value=value: seen[-1] == Leader(value, first.token))
            await trio.sleep(5)
            nursery.cancel_scope.cancel()
    values = [None if leader is None else leader.value for leader in seen]
    assert values == [None, b"a:1", b"a:2", b"a:3", b"b:1", None]


async def lead_and_leave(office: Election) -> None:
    async with office.campaign(b"b:1"):
        await trio.sleep(1)


async def test_a_slow_observer_sees_the_latest(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with process(store) as a, process(store, "b") as b, election(b).observe() as leaders:
        assert await anext(leaders) is None
        async with election(a).campaign(b"0") as leadership:
            for number in range(1, 50):
                await leadership.publish(b"%d" % number)
            await trio.sleep(1)
            assert await anext(leaders) == Leader(b"49", leadership.token)
            with trio.move_on_after(5) as scope:
                await anext(leaders)
            assert scope.cancelled_caught
        assert await anext(leaders) is None


async def test_a_candidacy_may_be_bound_to_the_callers_lease(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with process(store) as a:
        lease = await a.manager.grant(a.client, TTL)
        async with election(a).campaign(b"a:1", lease=lease):
            assert await keys(store) == [key_of("scheduler", lease.lease_id)]
        lease.check()
        assert await keys(store) == []


async def test_newer_record_format_is_rejected_and_preserved(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with process(store) as a:
        key = key_of("scheduler", 7)
        await store.put(key, b"claim/2 0123456789abcdef\na:1", lease=NO_LEASE)
        with pytest.raises(NewerFormat) as caught:
            await election(a).leader()
        assert (caught.value.key, caught.value.found, caught.value.known) == (key, 2, 1)
        async with election(a).observe() as leaders:
            with pytest.raises(NewerFormat):
                await anext(leaders)
        with trio.move_on_after(1) as scope:  # it is still queued
            async with election(a).campaign(b"a:1"):
                pytest.fail("somebody leads")
        assert scope.cancelled_caught
        assert await keys(store) == [key]
