"""`MetadataIo`: the metadata writer under a supervisor."""

import logging
from pathlib import Path
from typing import Any

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from actors import Actor, ActorCrashed, Backoff, Call, Child, Ref, System, method, one_for_one, open_system
from actors.metadata_io import GetSnapshot, MetadataIo, Submit, SubmitNext
from actors.testing import FaultPlan, eventually
from lifecycle import (
    CommitOutcomeUnknown,
    Durable,
    FailedBeforeCommit,
    FileStore,
    LocalFiles,
    MetadataClosed,
    MetadataCommitUnknown,
    MetadataQueueFull,
    MetadataReceipt,
    MetadataTargets,
    MetadataWrite,
    MetadataWriteFailed,
    MetadataWriter,
    TargetConflict,
    read_envelope,
)
from tests.lifecycle._metadata import Store, accepted, commit_unknown, disk_full, target, write, writer

from ._systems import outcome_of


async def supervised(system: System, one: MetadataWriter, body: Any = MetadataIo, **strategy: Any) -> Ref[Any]:
    supervision = await system.supervise(one_for_one(**strategy), Child(body, one, name="metadata"))
    return supervision.child("metadata", MetadataIo)


async def submit(ref: Ref[Any], *args: Any, **options: Any) -> MetadataReceipt:
    return accepted(await ref.ask(Submit(write(*args, **options))))


async def test_write_is_accepted_and_becomes_durable(actor_system: System, tmp_path: Path) -> None:
    one = MetadataWriter("metadata", MetadataTargets(), store=FileStore())
    ref = await supervised(actor_system, one)
    path = tmp_path / "state"
    receipt = accepted(await ref.ask(Submit(MetadataWrite("state", 1, path, b"one"))))
    assert await receipt.durable() == 1
    assert read_envelope(LocalFiles(), path) == (1, b"one")
    receipt = accepted(await ref.ask(SubmitNext("state", path, b"two")))
    assert await receipt.durable() == receipt.generation > 1
    answer = await ref.ask(SubmitNext("other", path, b""))
    assert isinstance(answer, TargetConflict)
    snapshot = await ref.ask(GetSnapshot())
    assert [(view.resource, view.durable) for view in snapshot.resources] == [("state", receipt.generation)]


async def test_waiting_for_a_receipt_does_not_block_the_actor() -> None:
    store = Store()
    store.hold("a")
    async with open_system() as system:
        ref = await supervised(system, writer(store))
        receipt = await submit(ref, "a", 1)
        await store.until_begun("a", 1)
        answers: list[int] = []

        async def wait() -> None:
            answers.append(await receipt.durable())

        async with trio.open_nursery() as nursery:
            nursery.start_soon(wait)
            await wait_all_tasks_blocked()
            assert (await ref.ask(GetSnapshot())).waiters == 1
            assert (await submit(ref, "a", 2)).outcome is None
            assert answers == []
            store.let_go()
        assert answers == [1]


async def test_a_refusal_is_answered_and_crashes_nothing(caplog: pytest.LogCaptureFixture) -> None:
    store = Store()
    store.hold("a")
    async with open_system() as system:
        ref = await supervised(system, writer(store, max_operations=1))
        receipt = await submit(ref, "a", 1)
        await store.until_begun("a", 1)
        for request in (Submit(write("b", 1)), SubmitNext("b", target("b"), b"")):
            with pytest.raises(MetadataQueueFull, match="pending writes"):
                await ref.ask(request)
        with caplog.at_level(logging.WARNING):
            ref.tell(Submit(write("b", 1, b"secret")))
            await wait_all_tasks_blocked()
        (record,) = caplog.records
        assert "rejected a write to b" in record.message
        assert "secret" not in record.message
        store.let_go()
        assert await receipt.durable() == 1
        assert ref.generation == 1


async def test_a_write_error_reaches_the_receipt_and_crashes_nothing(actor_system: System) -> None:
    store = Store()
    store.failures = {("a", 1): disk_full, ("b", 1): commit_unknown}
    ref = await supervised(actor_system, writer(store))
    for name, error, cause in (("a", MetadataWriteFailed, "no"), ("b", MetadataCommitUnknown, "unknown")):
        receipt = await submit(ref, name, 1)
        with pytest.raises(error) as failed:
            await receipt.durable()
        assert failed.value.__cause__.committed == cause
        with pytest.raises(error):  # it is settled now
            await receipt.durable()
    assert ref.generation == 1


# -- restarts


async def test_a_crash_loses_nothing_that_was_accepted(caplog: pytest.LogCaptureFixture) -> None:
    store = Store()
    store.hold("a")
    plan = FaultPlan(1, crash=1.0, only=(GetSnapshot,), limit=1)
    one = writer(store)
    async with open_system() as system:
        ref = await supervised(system, one, plan.wrap(MetadataIo))
        receipts = [await submit(ref, name, 1) for name in "abc"]
        await store.until_begun("a", 1)
        receipts += [await submit(ref, "a", 2), await submit(ref, "a", 3)]
        assert isinstance(await outcome_of(ref.ask, GetSnapshot()), ActorCrashed)
        await eventually(lambda: ref.generation == 2)
        assert [receipt.outcome for receipt in receipts] == [None] * 5
        snapshot = await ref.ask(GetSnapshot())
        assert (snapshot.accepting, snapshot.pending_operations, snapshot.waiters) == (True, 4, 0)
        # The first incarnation's write continues, and no second write overlaps it.
        await wait_all_tasks_blocked()
        assert store.begun == [("a", 1)]
        receipts.append(await submit(ref, "d", 1))
        store.let_go()
        assert [await receipt.durable() for receipt in receipts] == [1, 1, 1, 3, 3, 1]
    assert sorted(store.begun) == [("a", 1), ("a", 3), ("b", 1), ("c", 1), ("d", 1)]
    assert store.most_of_one == 1
    assert system.report is not None
    assert system.report.is_healthy()


async def test_write_that_finishes_during_a_restart_keeps_its_outcome() -> None:
    store = Store()
    store.hold("a", "b")
    store.failures[("b", 1)] = commit_unknown
    plan = FaultPlan(1, crash=1.0, only=(GetSnapshot,), limit=1)
    one = writer(store, max_concurrent_writes=2)
    async with open_system() as system:
        ref = await supervised(system, one, plan.wrap(MetadataIo), backoff=Backoff(0.5, jitter=0))
        receipts = [await submit(ref, name, 1) for name in "ab"]
        await eventually(lambda: len(store.begun) == 2)
        assert isinstance(await outcome_of(ref.ask, GetSnapshot()), ActorCrashed)
        store.let_go()
        await eventually(lambda: all(receipt.outcome is not None for receipt in receipts))
        assert ref.generation == 1  # the writer is not running yet
        assert receipts[0].outcome == Durable(1)
        assert receipts[1].outcome == CommitOutcomeUnknown(1, "sync_parent")
        await eventually(lambda: ref.generation == 2)
        assert await one.clear_fence("b") is None
        assert await (await submit(ref, "c", 1)).durable() == 1


@pytest.mark.actor_system(unread_failures=ZeroDivisionError)
async def test_a_writer_that_breaks_is_a_crash_of_its_actor(monkeypatch: pytest.MonkeyPatch) -> None:
    store = Store()
    one = writer(store)
    take, calls = one._queue.take, 0

    def broken() -> Any:
        nonlocal calls
        calls += 1
        if calls == 2:
            raise ZeroDivisionError("planted")
        return take()

    monkeypatch.setattr(one._queue, "take", broken)
    async with open_system() as system:
        ref = await supervised(system, one)
        await wait_all_tasks_blocked()
        receipt = await submit(ref, "a", 1)
        await eventually(lambda: ref.generation == 2)
        assert await receipt.durable() == 1


# -- shutdown


async def test_shutdown_flushes_accepted_writes() -> None:
    store = Store()
    store.hold("a")
    one = writer(store)
    async with open_system() as system:
        ref = await supervised(system, one)
        receipts = [await submit(ref, name, 1) for name in "ab"]
        await store.until_begun("a", 1)
        receipts.append(await submit(ref, "a", 2))
        system.stop()
        await wait_all_tasks_blocked()
        with pytest.raises(MetadataClosed):
            one.submit(write("c", 1))
        store.let_go()
    assert [receipt.outcome for receipt in receipts] == [Durable(1), Durable(1), Durable(2)]
    assert store.begun == [("a", 1), ("b", 1), ("a", 2)]
    assert system.report is not None
    assert system.report.is_healthy()


async def test_writes_unfinished_at_the_deadline_are_reported(caplog: pytest.LogCaptureFixture) -> None:
    store = Store()
    store.hold("a")
    one = writer(store)
    async with open_system(shutdown_within=0.3) as system:
        ref = await supervised(system, one)
        receipts = [await submit(ref, name, 1) for name in "ab"]
        await store.until_begun("a", 1)
    assert [receipt.outcome for receipt in receipts] == [None, FailedBeforeCommit(1, "never begun")]
    (record,) = [record for record in caplog.records if record.name == "tenure.actors.metadata_io"]
    assert "1 failed before starting, 1 still in flight" in record.message
    assert one.snapshot().pending_operations == 1
    store.let_go()
    assert await receipts[0].durable() == 1


@pytest.mark.actor_system(real_clock=True)
async def test_a_replacement_loads_the_last_state_if_stopping_awaits_durable(actor_system, tmp_path) -> None:
    class Counter(Actor[Call["Counter"]]):
        async def started(self):
            saved = await one.load("count", tmp_path / "count")
            self.count = 0 if saved is None else int(saved.data)

        @method
        def add(self) -> int:
            self.count += 1
            self.receipt = one.submit_next("count", tmp_path / "count", b"%d" % self.count)
            return self.count

        async def stopping(self, reason):
            await self.receipt.durable()

    one, counts = MetadataWriter("metadata", MetadataTargets(), store=FileStore()), []
    await supervised(actor_system, one)
    for _ in range(2):
        counter = await actor_system.spawn(Counter)
        counts += [await counter.ask(Counter.add()) for _ in range(3)]
        await counter.stop()
    assert counts == [1, 2, 3, 4, 5, 6]
