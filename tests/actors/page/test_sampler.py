"""Tree indexing, sampling rates, history and time slicing."""

from types import SimpleNamespace

import pytest
import trio

from actors import System
from actors.page import _tree_index
from actors.page._history import MAX_SNAPSHOTS, SNAPSHOT_INTERVAL, ActorHistory
from actors.page._sampler import BATCH_SIZE, TreeSampler
from actors.page._tree_index import TreeIndex
from tests._scale import scaled

from .._systems import Doer, Note, Recorder
from .._trees import settled, spawns
from ._sample_tree import spawn_tree


async def test_index_matches_system_dump(actor_system: System) -> None:
    await spawn_tree(actor_system, 3, 0, 2)
    await actor_system.find("/a/1", Doer).ask(spawns(Doer, name="leaf"))
    tree = await TreeIndex(actor_system).refresh()
    dump = actor_system.dump().actors
    assert tree.paths == [actor.path for actor in dump]
    assert tree.levels == [actor.level for actor in dump]
    assert tree.child_counts == [3, 0, 1, 0, 0, 0, 2, 0, 0]
    assert tree.ends == [5, 2, 4, 4, 5, 6, 9, 8, 9]


async def test_index_is_rebuilt_only_after_changes(actor_system: System) -> None:
    await spawn_tree(actor_system, 1)
    index = TreeIndex(actor_system)
    tree = await index.refresh()
    assert await index.refresh() is tree
    ref = await actor_system.spawn(Doer, name="new")
    assert (await index.refresh()).paths == ["/a", "/a/0", "/new"]
    await ref.stop()
    assert (await index.refresh()).paths == ["/a", "/a/0"]


async def test_rates_cover_interval_between_samples(actor_system: System) -> None:
    refs = [await actor_system.spawn(Recorder, [], name=name) for name in "ab"]
    sampler = TreeSampler(actor_system)
    refs[0].tell(Note(0))
    await settled(1)
    await sampler.sample()
    assert sampler.last.rate == 0  # the first sample has no baseline
    for number in range(6):
        refs[1].tell(Note(number))
    await settled(2)
    late = await actor_system.spawn(Recorder, [], name="late")
    for number in range(4):
        late.tell(Note(number))
    await settled()
    await sampler.sample()
    assert [sampler.last.rate_of(position) for position in range(3)] == [0, 3, 2]
    assert sampler.last.rate == 5
    await refs[1].stop()
    await settled(1)
    await sampler.sample()
    assert sampler.last.rate == 0  # never negative


async def test_total_rate_includes_actors_that_start_and_stop_between_samples(
    actor_system: System, monkeypatch
) -> None:
    clock = SimpleNamespace(perf_counter=trio.current_time)
    read_tree = _tree_index.read_tree

    async def read_slowly(system):
        tree = await read_tree(system)
        await trio.sleep(1)
        return tree

    monkeypatch.setattr(_tree_index, "time", clock)
    monkeypatch.setattr(_tree_index, "read_tree", read_slowly)
    monkeypatch.setattr(_tree_index, "MAX_SMALL_TREE", 0)

    async def churn():
        refs = []
        while True:
            refs.append(await actor_system.spawn(Recorder, []))
            refs[-1].tell(Note(0))
            if len(refs) > 20:
                await refs.pop(0).stop()
            await trio.sleep(0.1)

    sampler, rates = TreeSampler(actor_system), []
    async with trio.open_nursery() as nursery:
        nursery.start_soon(churn)
        for _ in range(20):
            await trio.sleep(1)
            await sampler.sample()
            rates.append(round(sampler.last.rate))
        nursery.cancel_scope.cancel()
    assert rates[7:] == [10] * 13


async def test_viewers_increase_sampling_rate(actor_system: System, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("actors.page._sampler.COOLDOWN_FACTOR", 0)  # It depends on the real time of a sample.
    sampler = TreeSampler(actor_system)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(sampler.run)
        await trio.sleep(21)
        assert sampler.history.count == 0  # there are no actors
        await spawn_tree(actor_system, 2)
        await trio.sleep(20)
        unseen = sampler.history.count
        assert unseen <= 4
        with sampler.viewing():
            assert sampler.viewers == 1
            await trio.sleep(10)
        assert 10 <= sampler.history.count - unseen <= 11
        nursery.cancel_scope.cancel()


async def test_actor_history_is_backfilled(actor_system: System) -> None:
    ref = await actor_system.spawn(Recorder, [], name="a")
    sampler = TreeSampler(actor_system)
    for _ in range(4):
        await sampler.sample()
        for number in range(10):
            ref.tell(Note(number))
        await settled(SNAPSHOT_INTERVAL)
    cell = ref._mailbox.cell
    assert [sample[1:] for sample in sampler.track(cell).since(0)] == [(2, 0)] * 3
    await settled(1)
    await sampler.sample()
    assert len(sampler.track(cell).since(3)) == 1


async def test_history_reuses_slots_of_stopped_actors(actor_system: System) -> None:
    index, archive = TreeIndex(actor_system), ActorHistory()

    async def record(now: float, *handled: int) -> None:
        archive.record(now, await index.refresh(), list(handled), [0] * len(handled))

    a = await actor_system.spawn(Doer, name="a")
    b = await actor_system.spawn(Doer, name="b")
    await record(0, 1000, 7)
    await record(10, 2000, 17)
    assert archive.samples(a._mailbox.cell) == [(10, 100, 0)]
    old = a._mailbox.cell
    await a.stop()
    c = await actor_system.spawn(Doer, name="c")
    await record(20, 27, 5)
    await record(30, 47, 6)
    assert archive.samples(old) == []
    assert archive.samples(b._mailbox.cell) == [(10, 1, 0), (20, 1, 0), (30, 2, 0)]
    assert archive.samples(c._mailbox.cell) == [(30, 0.1, 0)]
    for number in range(2 * MAX_SNAPSHOTS):
        await record(40 + number, 2**32 * number, number)
    assert len(archive.samples(b._mailbox.cell)) == MAX_SNAPSHOTS - 1


async def test_sampling_yields_whenever_its_time_slice_has_expired(actor_system: System, monkeypatch) -> None:
    monkeypatch.setattr("actors.page._tree_index.TIME_SLICE", -1.0)  # Always expired, so no timing is involved.
    batches = scaled(3, 8)
    await spawn_tree(actor_system, *[BATCH_SIZE] * batches)
    sampler, turns = TreeSampler(actor_system), 0

    async def count_turns() -> None:
        nonlocal turns
        while True:
            turns += 1
            await trio.lowlevel.checkpoint()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(count_turns)
        await sampler.sample()  # Indexes the tree, and may yield after each actor.
        assert len(sampler.last.tree) == batches * (BATCH_SIZE + 1)
        assert turns >= batches * BATCH_SIZE
        turns = 0
        await sampler.sample()  # Reuses the index, and may yield after each batch.
        assert turns >= batches
        nursery.cancel_scope.cancel()
