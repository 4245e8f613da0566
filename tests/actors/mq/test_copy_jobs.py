"""Copying the job table and cron records, on the virtual clock. `tests/actors/cli/test_copy.py` moves a real app."""

from contextlib import nullcontext, suppress
from itertools import count

import pytest
import trio

from actors._jobs.table._open import open_job_store
from actors._jobs.table._values import UNFINISHED, QueueDeclaration, Settlement, State
from actors.mq import channels, open_channels
from actors.mq._copy import _queues
from actors.mq._copy._run import copy_channels, open_stores
from actors.mq._copy._source import CopyFailed, Stores
from leases import NO_LEASE, StoreUnavailable, open_store
from lifecycle._util._struct import replace

from ._job_rows import enqueue, fail, interrupt_transfer, working, write_channel
from .test_copy import Intercepted, nothing, source as source, target as target

pytestmark = pytest.mark.usefixtures("virtual_time")

RECORD = "apps/shop/schedules/report"


@pytest.fixture(autouse=True)
def small_parts(monkeypatch):
    monkeypatch.setattr(_queues, "_PAGE", 2)
    monkeypatch.setattr(_queues, "_PART_JOBS", 3)


@pytest.fixture(autouse=True)
def intercepted_tables(monkeypatch):
    async def open_table(store, app, **options):
        table = await open_job_store(store, app, **options)
        return Intercepted(table, store._before) if isinstance(store, Intercepted) else table

    monkeypatch.setattr(_queues, "open_job_store", open_table)


async def copy(source, target, cluster=None, channel=None, *, before=nothing):
    async with open_stores(source, None) as stores, open_stores(target, None) as to:
        opening = nullcontext(Stores(Intercepted(to.control, before), to.payloads))
        return await copy_channels(stores, opening, cluster, channel, lambda _: None)


async def rows(store, queue="work", app="shop"):
    table = await open_job_store(store, app)
    return [job for state in (*UNFINISHED, State.FAILED) for job in await table.page(queue, state, 100)]


async def fill(store):
    await fail(store, "f1", "f2", secret="text")
    await enqueue(store, "later", delay=3600)
    await enqueue(store, "urgent", priority=5)
    return await enqueue(store, *"abcd")


async def run_all(store):
    """Let a worker finish all due jobs, and return their ids."""
    table = await open_job_store(store, "shop")
    async with working(table) as session:
        jobs = await session.exchange(1, [], [("work", 100)], None)
        await session.exchange(1, [Settlement(job.id, job.runs, "succeeded") for job in jobs], [], None)
        await session.leave({"work": len(jobs)})
    return [job.id for job in jobs]


async def test_jobs_of_every_state_settings_and_cron_records_are_copied(source, target):
    table = await fill(source)
    await table.declare([QueueDeclaration("cron:report", 7, 1, is_served=True)])
    await table.configure("work", max_failed=50, settings='{"ttl":30}')
    await enqueue(source, "post", app="blog")
    await source.put(RECORD, b"progress", lease=NO_LEASE)
    async with working(table) as session:
        await session.exchange(1, [], [("work", 1)], None)
    copied = await copy(source, target)
    expected = [replace(job, state=State.READY) if job.id == "urgent" else job for job in await rows(source)]
    assert {job.id: job for job in await rows(target)} == {job.id: job for job in expected}
    assert [job.id for job in await rows(target, app="blog")] == ["post"]
    assert [
        (each.name, each.capacity, each.max_running, each.max_failed, each.settings)
        for each in await (await open_job_store(target, "shop")).queues()
    ] == [("cron:report", 7, 1, None, ""), ("work", 100, None, 50, '{"ttl":30}')]
    assert (copied.schedules, (await target.get(RECORD)).value) == ([RECORD], b"progress")
    assert await run_all(target) == ["urgent", *"abcd"]


async def test_one_queue_is_copied_with_its_channel_and_its_cron_record(source, target):
    async with open_channels(source, cluster="shop") as client:
        channel = await write_channel(client, "cron:report", waiting=["old"])
    await enqueue(source, "new", queue="cron:report")
    await enqueue(source, "other")
    for key in RECORD, f"{RECORD}2":
        await source.put(key, b"progress", lease=NO_LEASE)
    assert (await copy(source, target, "shop", channel)).schedules == [RECORD]
    assert [(each.name, each.messages) for each in await channels(target, cluster="shop")] == [("cron:report", 2)]
    (work,) = await channels(source, "work", cluster="shop")
    assert (await copy(source, target, "shop", work.id)).schedules == []
    assert [each.messages for each in await channels(target, cluster="shop")] == [2, 1]


async def test_a_repeated_copy_repeats_no_job_and_no_tick(source, target):
    await fill(source)
    await enqueue(source, "tick", queue="cron:report")
    await source.put(RECORD, b"old", lease=NO_LEASE)
    await copy(source, target)
    await target.put(RECORD, b"new", lease=NO_LEASE)
    async with open_channels(target, cluster="shop") as client:
        assert await client.purge("work") == 6
        assert [each.existed for each in (await copy(source, target)).queues] == [True, True]
        assert ((await client.channel("work")).messages, (await target.get(RECORD)).value) == (0, b"new")
        await enqueue(source, "e")
        with pytest.raises(CopyFailed, match="already has queue 'work' of app 'shop'"):
            await copy(source, target)
        await client.delete("work")
        await copy(source, target)
        assert (await client.channel("work")).messages == 7


@pytest.mark.parametrize("is_killed", [False, True])
async def test_a_copy_that_ends_at_any_call_can_be_repeated(source, is_killed):
    await fill(source)
    await trio.sleep(1)  # Jobs that were enqueued in one instant are microseconds ahead of the clock.
    for stop in count():
        calls = []

        async def before(name, arguments, calls=calls, stop=stop):
            calls.append(name)
            if len(calls) == stop + 1 or (is_killed and len(calls) > stop):
                raise StoreUnavailable("target", name, "it is down")

        async with open_store("embedded:") as target:
            with suppress(StoreUnavailable):
                await copy(source, target, before=before)
            ran = await run_all(target) if "release_held" in calls[:stop] else []
            assert ran or "release_held" in calls or await rows(target) == []
            await copy(source, target)
            assert sorted(ran + await run_all(target)) == [*"abcd", "urgent"]
            assert [job.id for job in await rows(target)] == ["later", "f1", "f2"]
            assert await (await open_job_store(target, "shop")).held() == []
        if len(calls) <= stop:
            break
    assert stop > 20


async def test_jobs_that_ran_after_a_killed_copy_are_not_copied(source, target):
    holds = []

    async def kill(name, arguments):
        holds.extend([name] * (name == "hold"))
        if len(holds) > 3:
            raise StoreUnavailable("target", name, "it is down")

    await fill(source)
    with pytest.raises(StoreUnavailable):
        await copy(source, target, before=kill)
    await run_all(source)
    await copy(source, target)
    assert [job.id for job in await rows(target)] == ["later", "f1", "f2"]


@pytest.mark.parametrize("change", ["job", "queue", "worker", "record"])
async def test_a_change_during_the_copy_publishes_no_job(source, target, change):
    table = await enqueue(source, "a")
    calls = []

    async def before(name, arguments):
        calls.append(name)
        if name != "held" or "hold" not in calls or "changed" in calls:
            return
        calls.append("changed")
        if change == "record":
            await source.put(RECORD, b"progress", lease=NO_LEASE)
        elif change == "worker":
            async with working(table):
                pass
        else:
            await enqueue(source, "b", queue="work" if change == "job" else "new")

    with pytest.raises(CopyFailed, match="changed during the copy"):
        await copy(source, target, before=before)
    assert await channels(target, cluster="shop") == ()
    assert (await target.range("apps/")).items == ()
    assert await (await open_job_store(target, "shop")).held() == []


@pytest.mark.parametrize(("direction", "real"), [("import", "import-marked"), ("export", "export-unmarked")])
async def test_a_held_row_is_copied_only_if_its_channel_lacks_the_job(source, target, direction, real):
    table = await interrupt_transfer(source, direction)
    (queue,) = (await copy(source, target)).queues
    assert (await run_all(target), queue.source.unfinished, len(await table.held())) == ([real], 1, 2)


async def test_a_copy_that_lacks_a_job_is_not_published(source, target):
    await enqueue(source, "a", "b")
    await enqueue(target, "b", queue="other")
    with pytest.raises(CopyFailed, match="lacks the job b"):
        await copy(source, target)
    assert await rows(target) == []


async def test_a_running_worker_is_refused(source, target):
    async def beat():
        while True:
            await trio.sleep(5)
            await session.beat({}, had_error=False)

    async with working(await enqueue(source, "a")) as session, trio.open_nursery() as nursery:
        nursery.start_soon(beat)
        with pytest.raises(CopyFailed, match="queue 'work' of app 'shop' is in use"):
            await copy(source, target)
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize(("copied", "present"), [("queue", "queue"), ("queue", "channel"), ("channel", "queue")])
async def test_a_name_that_the_target_has_is_refused(source, target, copied, present):
    for store, kind in (source, copied), (target, present):
        if kind == "queue":
            await enqueue(store, "a")
        else:
            async with open_channels(store, cluster="shop") as client:
                await write_channel(client, waiting=["a"])
    with pytest.raises(CopyFailed, match=f"already has {copied} 'work'"):
        await copy(source, target)
    assert [each.messages for each in await channels(target, cluster="shop")] == [1]


async def test_a_job_that_was_cancelled_on_a_dead_worker_does_not_run_again(source, target):
    table = await enqueue(source, "cancelled", "running")
    async with working(table) as session:
        await session.exchange(1, [], [("work", 2)], None)
    await table.control.cancel("work", ["cancelled"])
    [copied] = (await copy(source, target)).queues
    assert (copied.source.unfinished, await run_all(target)) == (1, ["running"])
    assert (await (await open_job_store(target, "shop")).control.find("cancelled")).state == "cancelled"
