"""A node serves a partition only while its record in the coordination store says so."""

from __future__ import annotations

import pytest
import trio

from actors.entities._cluster._ownership import Ownership
from actors.entities._stores._memory import MemoryEntityClient
from leases import Leases

from ._journal import Journal, Script, in_order
from .test_cluster import KEYS, TTL, Server, start

pytestmark = pytest.mark.tenure_simulation(seeds=1)

# A simulation repeats its test without undoing patches in between.
WRITE, ACQUIRE, GRANT = Ownership._write, MemoryEntityClient.acquire, Leases.grant


def counting(runs):
    """Return a journal that appends its key to `runs` whenever a script starts."""

    class Counting(Journal):
        async def script(self, msg):
            runs.append(self.key)
            return await super().script(msg)

    return Counting


async def test_late_claim_takes_no_partition_from_its_owner(simulation, monkeypatch):
    delays, runs = [5], []

    async def delay_first_claim(ownership, lease, record, version):
        await trio.sleep(delays.pop() if record.owns and delays else 0)
        return await WRITE(ownership, lease, record, version)

    monkeypatch.setattr(Ownership, "_write", delay_first_claim)
    cls = counting(runs)
    _, owner = [await Server(name, [cls]).start(simulation) for name in "ab"]
    await owner.ask_all(Script(sleep=4), cls)
    assert sorted(runs) == sorted(KEYS)


async def test_late_acquisition_does_not_open_a_partition_that_has_moved(simulation, monkeypatch):
    delays = [5]

    async def delay_first_reply(client, names):
        epochs = await ACQUIRE(client, names)
        await trio.sleep(delays.pop() if delays else 0)
        return epochs

    monkeypatch.setattr(MemoryEntityClient, "acquire", delay_first_reply)
    a, b = await start(simulation, "ab")
    await trio.sleep(2)
    assert 0 < b.partitions == 64 - a.partitions


async def test_node_serves_partitions_only_under_its_current_lease(simulation, monkeypatch):
    handles, runs = [], []

    async def record_grant(leases, ttl, *, label=""):
        handle = await GRANT(leases, ttl, label=label)
        if label == "entity partitions":
            handles.append(handle)
        return handle

    async def lose_lease(entities):
        handles.pop().release()  # The store keeps the lease, and the record, for up to one more TTL.
        await trio.sleep(0.1)
        assert a.partitions == 0
        await trio.sleep(1)

    monkeypatch.setattr(Leases, "grant", record_grant)
    cls = counting(runs)
    a = await Server("a", [cls]).start(simulation)
    await a.run(lose_lease)
    await a.run(lambda entities: entities.ref(cls, "key").ask(Script(sleep=TTL)))
    assert runs == ["key"], "the expiry of the old lease interrupted the turn"


async def test_handover_starts_no_queued_turn_on_the_old_owner(simulation):
    """Queued turns would delay the handover until it times out, which makes the running turn repeat."""
    runs, keys = [], KEYS[:8]
    cls = counting(runs)
    a = await Server("a", [cls]).start(simulation)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(
            a.run, lambda entities: in_order(*(entities.ref(cls, key).ask(Script(sleep=4)) for key in keys * 3))
        )
        await trio.sleep(0.5)
        await Server("b", [cls]).start(simulation)
    assert sorted(runs) == sorted(keys * 3)
