"""The queues of an app's job table appear as channels."""

import math
import time

import pytest
import trio

from actors import Child, one_for_one, open_system
from actors._jobs._store import AppStore
from actors._jobs.monitor import JobMonitor
from actors._jobs.table._open import open_job_store
from actors._jobs.table._values import AttemptRecord, NewJob, State, StoredJob
from actors.mq import (
    ChannelClosed,
    ChannelDiffers,
    ChannelMetrics,
    ChannelNotFound,
    ChannelWorker,
    NoMessage,
    PayloadDamaged,
    SettingRefused,
    channels,
    open_channels,
)
from leases import PermissionRefused, open_store
from lifecycle._util._struct import replace
from tests._subprocess import TIMEOUT
from tests.actors.jobs.table._table import restore

from ._job_rows import enqueue, fail, interrupt_transfer, working, write_channel


@pytest.fixture(params=["embedded", "sqlite", pytest.param("postgres", marks=pytest.mark.system)])
def url(request, tmp_path):
    if request.param == "postgres":
        return request.getfixturevalue("postgres_schema")
    return "embedded:" if request.param == "embedded" else f"sqlite:{tmp_path}/shop.db"


@pytest.fixture
async def store(url):
    async with open_store(url) as store:
        yield store


@pytest.fixture
async def client(store):
    async with open_channels(store, cluster="shop") as client:
        yield client


async def counts(client, channel="work"):
    seen = await client.channel(channel)
    return seen.messages, seen.dead_letters.messages


async def test_jobs_that_wait_for_a_lock_key_are_counted_and_purged(store, client):
    table = await open_job_store(store, "shop")
    await table.insert(
        [NewJob(id, "other" if id == "holder" else "work", b"\x80", 9, lock_key="k") for id in ("holder", "a", "b")]
    )
    async with working(table) as session:
        await session.survey()
    seen = await client.channel("work")
    assert (seen.messages, seen.in_hand, seen.size) == (2, 0, 2)
    assert seen.oldest is not None
    assert await client.purge("work") == 2
    assert (await counts(client), await counts(client, "other")) == ((0, 0), (1, 0))


async def test_a_snapshot_counts_rows_of_tables_that_appear_later(store, client):
    assert await client.channels() == ()
    await fail(store, "failed")
    await enqueue(store, "other", app="blog")
    await enqueue(store, "later", delay=3600)
    assert (await client.channel("work")).oldest is None
    table = await enqueue(store, "a", "b")
    async with working(table) as session:
        await session.exchange(1, [], [("work", 1)], None)
        (listed,) = await client.channels()
        for seen in listed, await client.channel(listed.id), *await channels(store, "work", cluster="shop"):
            assert (seen.id, seen.name, seen.messages, seen.in_hand, seen.finished) == (listed.id, "work", 3, 1, 1)
            assert (seen.dead_letters.messages, [each.instance for each in seen.consumers]) == (1, ["host:1"])
            assert seen.size == sum([len((await table.get("work", id)).arguments) for id in ("later", "a", "b")])
            assert None not in (seen.oldest, seen.age, seen.dead_letters.oldest)
    settings = listed.settings
    assert (settings.kind, settings.capacity, settings.retention) == ("mpmc", 100, math.inf)
    assert settings.max_dead_letters is None
    metrics = ChannelMetrics(client)
    metrics.show([listed])
    samples = {(name, labels): value for name, labels, value in metrics.samples_()}
    assert samples["tenure_channels_backlog", ("work", "store")] == 3
    assert samples["tenure_channels_dead_letters", ("work",)] == 1
    for missing in "other", listed.id + 100, 1, "\0":
        with pytest.raises(ChannelNotFound):
            await client.channel(missing)


async def test_channels_create_no_job_tables(store, client, url):
    await write_channel(client, dead=["a"])
    assert await client.redrive("work") == await client.purge("work") == len(await client.channels()) == 1
    assert url == "embedded:" or await open_job_store(store, "shop", create=False) is None


async def test_a_failed_job_is_a_dead_letter(store, client):
    await fail(store, "a", secret="text", scheduled_at=5.0)
    (letter,) = await client.dead_letters("work")
    assert (letter.id, letter.payload, letter.problem) == ("a", {"text": b"a"}, "")
    assert letter.headers == {"id": "a", "at": 5.0, "tenure-secret": "text"}
    assert letter.put_at == pytest.approx(time.time(), abs=TIMEOUT)
    fate = letter.fate
    assert (fate.reason, fate.deliveries, fate.crashed) == ("1 delivery has failed", 1, False)
    assert (fate.id, fate.error, fate.location) == ("a", "KeyError: 'x'", "shop.py:3 in work")


async def test_an_imported_job_keeps_its_message_id_and_corrupt_arguments_are_listed(store, client):
    table = await open_job_store(store, "shop")
    times = {"at": 1.0, "enqueued_at": 1.0, "scheduled_at": 1.0}
    cause = {"crashes": 3, "attempts": (AttemptRecord(crashed=True),), "message_id": "0/f/1"}
    await restore(table, [StoredJob(id="a", queue="work", state=State.FAILED, arguments=b"\xc1", **times, **cause)], 9)
    (letter,) = await client.dead_letters("work")
    assert (letter.id, letter.payload, letter.fate.crashed) == ("0/f/1", None, True)
    assert letter.fate.reason == "3 deliveries have failed, and the process died during the last"
    with pytest.raises(PayloadDamaged, match="corrupt"):
        letter.decode(dict)
    assert await client.redrive("work", id=letter.id) == 1


async def test_a_queue_and_its_channel_are_one(store, client):
    channel = await write_channel(client, waiting=["old"], dead=["a", "b", "c"])
    await fail(store, "d", "e", "f")
    await enqueue(store, "new")
    assert [(each.id, each.messages, each.dead_letters.messages) for each in await client.channels()] == [
        (channel, 2, 6)
    ]
    for limit in 1, 2, 3, 100:
        found = []
        while page := await client.dead_letters(channel, limit=limit, after=found[-1] if found else None):
            assert len(page) == min(limit, 6)
            found += page
        assert [letter.headers["id"] for letter in found] == list("abcdef")
    for index in 0, 3:
        assert await client.redrive(channel, id=found[index].id) == 1
        assert await client.purge("work", dead_letters=True, id=found[index + 1].id) == 1
    assert await counts(client) == (4, 2)
    assert (await client.redrive("work"), await client.purge(channel), await counts(client)) == (2, 6, (0, 0))
    await client.delete(channel)
    assert await client.channels() == ()


@pytest.mark.parametrize("action", ["purge", "delete"])
async def test_no_job_of_an_interrupted_import_outlives_a_deletion(store, client, action):
    await write_channel(client, waiting=["import-unmarked"])
    table = await interrupt_transfer(store, "import")
    await getattr(client, action)("work")
    assert [held.job.id for held in await table.held()] == ["import-unmarked"] * (action == "purge")
    assert not any(each.messages for each in await client.channels())


async def test_only_a_failed_job_is_found_by_id(store, client):
    await fail(store, "failed", capacity=1)
    await fail(store, "elsewhere", queue="other")
    await enqueue(store, "waiting")
    for id in "waiting", "elsewhere", "", "\0", "\ud800":
        with pytest.raises(NoMessage):
            await client.redrive("work", id=id)
        with pytest.raises(NoMessage):
            await client.purge("work", dead_letters=True, id=id)
    with pytest.raises(SettingRefused):
        await client.purge("work", id="failed")
    assert await client.redrive("work", id="failed") == await client.redrive("work") == 0  # The queue is full.
    assert (await client.purge("work", dead_letters=True), await counts(client)) == (1, (1, 0))


async def test_a_failed_job_is_located_among_queues_by_either_id(store, client):
    table = await fail(store, "a")
    await fail(store, "b", queue="other")
    await enqueue(store, "waiting")
    await fail(store, "c", app="blog")
    await restore(table, [replace(await table.get("other", "b"), id="d", queue="third", message_id="0/f/1")], 9)
    monitor = JobMonitor(AppStore(client.stores, None), {})
    for id, names in {
        "a": ["work"],
        "b": ["other"],
        "0/f/1": ["third"],
        "waiting": ["work"],
        "c": [],
        "\0": [],
    }.items():
        assert [job.name for job in await monitor.browser().candidates(id)] == names
    assert await table.apps() == ["blog", "shop"]


async def test_capacity_and_max_dead_letters_apply_and_other_settings_are_stored(store, client):
    table = await fail(store, "a", "b", "c")
    await client.configure("work", capacity=1, max_dead_letters=2, ttl=30, capacity_bytes=7)
    await client.configure("work", max_deliveries=4, capacity_bytes=None, kind="mpmc")
    with pytest.raises(ChannelDiffers):
        await client.configure("work", kind="mpsc", capacity=9)
    with pytest.raises(SettingRefused):
        await client.configure("work", capacity=0)
    await table.clean_up()
    seen = await client.channel("work")
    found = seen.settings
    assert (found.capacity, found.max_dead_letters, found.ttl, found.max_deliveries) == (1, 2, 30, 4)
    assert (found.capacity_bytes, seen.dead_letters.dropped, await client.redrive("work")) == (None, 1, 1)


@pytest.mark.parametrize("dead_letters", [False, True])
async def test_a_consumer_of_a_queue_is_refused(store, client, dead_letters):
    channel = await write_channel(client)
    await enqueue(store, "a")
    await enqueue(store, "b", queue="new")
    for target in "work", channel, "new", (await client.channel("new")).id:
        with pytest.raises(SettingRefused, match="is a job queue of the app 'shop'"):
            await client.open_consumer(target, dead_letters=dead_letters)
    async with client.consumer("own", dead_letters=dead_letters):
        pass


@pytest.mark.parametrize("dead_letters", [False, True])
async def test_a_consumer_that_is_older_than_the_queue_gets_an_error(autojump_clock, dead_letters):
    async with (
        open_store("embedded:") as store,
        open_channels(store, cluster="shop") as client,
        client.consumer("work", dead_letters=dead_letters) as consumer,
    ):
        await trio.sleep(100)
        await enqueue(store, "a")
        with trio.fail_after(31), pytest.raises(ChannelClosed, match="is a job queue of the app 'shop'"):
            await anext(consumer)


@pytest.mark.actor_system(unread_failures=SettingRefused)
async def test_a_channel_worker_on_a_queue_fails(store, caplog):
    await enqueue(store, "a")
    async with open_system() as system, open_channels(store, cluster="shop", system=system) as client:
        await system.supervise(one_for_one(), Child(ChannelWorker(client, "work", print), restart="temporary"))
        with trio.fail_after(TIMEOUT):
            while "is a job queue" not in caplog.text:  # noqa: ASYNC110
                await trio.sleep(0.01)


@pytest.mark.parametrize("by_id", [False, True])
async def test_a_producer_on_a_queue_creates_a_channel_that_does_not_expire(store, client, by_id):
    await enqueue(store, "a", queue="cron:report")
    async with client.producer((await client.channel("cron:report")).id if by_id else "cron:report") as producer:
        await producer.put({})
    (seen,) = await client.channels()
    assert (seen.id, seen.messages) == (producer.channel, 2)
    assert (seen.settings.kind, seen.settings.retention) == ("mpsc", math.inf)


@pytest.mark.system
async def test_a_role_without_privileges_on_the_job_tables_uses_its_channels(postgres):
    from tests._postgres import sql

    url = postgres.create_database()
    async with open_channels(url) as client:
        await enqueue(client.stores.control, "a")
    sql(url, "CREATE ROLE channels_only LOGIN PASSWORD 'test'")
    sql(url, "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO channels_only")
    sql(url, "REVOKE ALL ON tenure_jobs, tenure_job_queues, tenure_job_workers FROM channels_only")
    async with open_channels(f"{url}?user=channels_only&password=test", cluster="shop") as client:
        await write_channel(client, "own", dead=["a"])
        assert await client.redrive("own") == len(await client.channels()) == 1
        with pytest.raises(PermissionRefused):
            await JobMonitor(AppStore(client.stores, None), {}).jobs()
