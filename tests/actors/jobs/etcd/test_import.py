"""Moving jobs between channels and the table survives a crash or a pause at every store call, and spares the rest."""

import logging
from contextlib import suppress
from copy import copy
from functools import partial
from itertools import cycle, product
from math import inf

import msgspec
import pytest
import trio

from actors import DoNotRetry
from actors._jobs.etcd._import._export import ExportRefused, export_jobs
from actors._jobs.etcd._import._transfer import Transfer
from actors._jobs.table._open import open_job_store
from actors._jobs.table._values import NewJob, State
from actors.app import App, current_job
from actors.mq import ChannelError, ChannelSettings, Outgoing, open_channels
from actors.mq._channel._keys import ChannelKeys
from actors.mq._consumer._receiver import ConsumerOptions
from actors.mq._transfer._lock import hold_transfer_lock
from actors.mq._transfer._reader import MessageReader
from actors.mq._transfer._writer import MessageWriter
from leases import CompareFailed, LeasesError, open_store
from tests._scale import scaled
from tests.actors.app._support import SIMULATED, failed_jobs, start

pytestmark = pytest.mark.tenure_simulation(seeds=1, time_limit=86_400, check_replay=False)

RELEASED = {"ttl": 20, "retention": inf}


class Shop:
    def __init__(self, **options):
        self.app, self.ran, self.attempts = App("shop", SIMULATED), [], []

        @self.app.job(**options)
        async def ship(number: int):
            self.ran.append(number)
            self.attempts.append(current_job().attempt)
            if number < 0:
                raise DoNotRetry("out of stock")

        self.ship = ship


def message(number, **options):
    """Return a job as a channel stores it."""
    return Outgoing({"number": msgspec.msgpack.encode(number)}, {"id": f"job-{number}", "at": 1.9e9}, **options)


async def put(*batches, channel="ship", **settings):
    settings = RELEASED | settings
    async with open_channels(SIMULATED, cluster="shop") as client, client.producer(channel, **settings) as producer:
        for batch in batches:
            await producer.put_many(batch)


async def consume_channel(ran, seconds, channel="ship"):
    """Consume the channel as a worker on etcd does, which knows nothing of the table."""

    async def allow(_):
        pass

    async with open_channels(SIMULATED, cluster="shop") as client:
        client.stores.directory.check_consumable = allow
        async with await client.open_consumer_(channel, ChannelSettings(), ConsumerOptions()) as consumer:
            with trio.move_on_after(seconds):
                async for one in consumer:
                    ran.append(msgspec.msgpack.decode(one.payload["number"]))
                    await one.ack()


async def table_state():
    """Return the numbers of the held and of the unfinished rows, and the failed jobs."""
    async with open_store(SIMULATED) as store:
        table = await open_job_store(store, "shop")
        unfinished = sum(queue.waiting + queue.scheduled + queue.running for queue in await table.queues())
        return len(await table.held()), unfinished, await table.page("ship", State.FAILED, 100)


async def channel_keys(name, prefix="logs"):
    async with open_channels(SIMULATED, cluster="shop") as client:
        keys = ChannelKeys.of("shop", (await client.channel(name)).id)
        return await client.stores.control.count(keys.logs if prefix == "logs" else f"{keys.root}/{prefix}/")


def interrupt_at(simulation, host, point, fault):
    return simulation._world.network.io_points.armed(host.name, point, getattr(host, fault))


def interruptions(points, successors):
    """Test three points with every successor and fault. A full run adds the rest, each with one pair, in rotation."""
    ways = list(product(successors, ["crash", "pause"]))
    every = [(point, *way) for point in points for way in ways]
    three = [each for each in every if each[0] in (points[0], points[(len(points) - 1) // 2], points[-1])]
    in_turn = [(point, *way) for point, way in zip(points, cycle(ways))]
    return pytest.mark.parametrize(
        ("point", "successor", "fault"), scaled(three, sorted({*three, *in_turn}), soak=every)
    )


@interruptions(range(1, 120), ["old", "new"])
async def test_an_interrupted_import_loses_and_repeats_nothing(simulation, fault, successor, point):
    shop, numbers = Shop(), range(110)  # two pages
    await put([message(-1)])
    async with open_channels(SIMULATED, cluster="shop") as client, client.consumer("ship") as consumer:
        await (await consumer.get()).nack(error=DoNotRetry("out of stock"))
    await put(*([message(number, delay=100)] for number in numbers))
    first = await start(simulation, "first", shop.app)
    with interrupt_at(simulation, first, point, fault):
        await trio.sleep(60)
    if successor == "old":
        await consume_channel(shop.ran, 100)
    await start(simulation, "second", shop.app)
    await trio.sleep(100)
    first.resume()
    await trio.sleep(60)
    assert sorted(shop.ran) == [*numbers]
    held, unfinished, failed = await table_state()
    assert (held, unfinished, [job.id for job in failed], await channel_keys("ship")) == (0, 0, ["job--1"], 0)


@pytest.mark.parametrize("seed", scaled([0, 19], [*range(7), 19], soak=range(20)))
async def test_lost_replies_and_late_requests_lose_and_repeat_nothing(simulation, seed):
    shop, numbers = Shop(), range(300 + seed)
    await put(*([message(number, delay=600)] for number in numbers))
    simulation.lose_store_replies(0.1)
    for name in ("east", "west"):
        await start(simulation, name, shop.app)
    await trio.sleep(400)
    simulation.lose_store_replies(0)
    await trio.sleep(300)
    assert sorted(shop.ran) == [*numbers]


async def export():
    async with open_store(SIMULATED) as store:
        await export_jobs(store, None)


@interruptions(range(1, 150), ["command", "new"])
async def test_an_interrupted_way_back_loses_and_repeats_nothing(simulation, fault, successor, point):
    shop, numbers = Shop(), range(40)  # two pages
    async with shop.app.open(jobs="none"):
        for number in numbers:
            await shop.ship.options(delay=100).enqueue(number)

    async def command():
        with suppress(*((LeasesError, ChannelError, ExportRefused) if fault == "pause" else ())):
            await export()

    first = await simulation.start_host("first", command)
    with interrupt_at(simulation, first, point, fault):
        await trio.sleep(60)
    if successor == "command":
        await export()
        first.resume()
        await consume_channel(shop.ran, 100)
        assert sorted(shop.ran) == [*numbers]
    await start(simulation, "second", shop.app)
    await trio.sleep(10)
    first.resume()
    await trio.sleep(200)
    assert sorted(shop.ran) == [*numbers]
    assert await table_state() == (0, 0, [])


async def test_a_backlog_of_several_pages_keeps_its_order_and_priorities(simulation):
    shop = Shop(concurrency=1)
    await put([message(number) for number in range(1200, 0, -1)], [message(0, priority=1)])
    await start(simulation, "east", shop.app)
    await trio.sleep(60)
    assert shop.ran == [0, *range(1200, 0, -1)]
    assert await channel_keys("ship", "offsets") == 0


async def test_a_consumer_keeps_its_sub_channel(simulation):
    shop, old = Shop(), []
    await put([message(0)])
    await simulation.start_host("old", consume_channel, old, 30)
    await trio.sleep(1)
    await start(simulation, "east", shop.app)
    await put([message(1), message(2, delay=10), message(3, delay=60)])
    await trio.sleep(100)
    assert (old, shop.ran) == ([0, 1, 2], [3])


async def test_only_the_channels_of_served_jobs_are_touched(simulation):
    shop = Shop()
    shop.app.job(name="unserved")(lambda: None)
    shop.app.job(name="single")(lambda: None)
    for name in ("ship", "own", "unserved"):
        await put([message(0)], channel=name)
    await put([message(0)], channel="single", kind="mpsc")
    await start(simulation, "web", shop.app, jobs="none")
    await trio.sleep(10)
    assert await channel_keys("ship") == 1
    await start(simulation, "worker", shop.app, jobs="ship, single")
    await trio.sleep(10)
    assert [await channel_keys(name) for name in ("ship", "own", "unserved", "single")] == [0, 1, 1, 1]


async def test_a_running_worker_imports_a_later_message_within_the_interval(simulation):
    shop = Shop()
    await start(simulation, "east", shop.app)
    await trio.sleep(1)
    await put([message(0)])
    await trio.sleep(31)
    assert shop.ran == [0]


async def test_a_damaged_channel_delays_neither_the_worker_nor_other_imports(simulation):
    shop = Shop()
    shop.app.job(name="broken")(lambda: None)
    for name in ("broken", "ship"):
        await put([message(0)], channel=name)
    async with open_channels(SIMULATED, cluster="shop") as client:
        keys = ChannelKeys.of("shop", (await client.channel("broken")).id)
        await client.stores.control.put(keys.meta, b"junk", lease=0)
    await start(simulation, "east", shop.app)
    await trio.sleep(1)
    assert shop.ran == [0]


async def test_other_messages_become_failed_jobs_and_corrupt_records_stay(simulation, monkeypatch):
    shop, logged = Shop(), []
    monkeypatch.setattr(logging.getLogger("tenure.mq"), "filters", [lambda record: logged.append(record.getMessage())])
    await start(simulation, "east", shop.app)
    await trio.sleep(1)
    async with open_channels(SIMULATED, cluster="shop") as client, client.producer("ship") as producer:
        keys = ChannelKeys.of("shop", (await client.channel("ship")).id)
        await client.stores.control.put(keys.batch("1", "0", 0), b"junk", lease=0)
        await producer.put_many([Outgoing("text", {"id": "same"}), Outgoing(bytes(10_000), {"id": "same"}), message(1)])
        await trio.sleep(60)
    failed = (await table_state())[2]
    assert (shop.ran, len(failed), await channel_keys("ship")) == ([1], 2, 1)
    assert 1 <= sum("Skipping unreadable batch" in line for line in logged) <= 3
    letters = await failed_jobs(SIMULATED, "ship")
    assert [letter.payload for letter in letters] == ["text", bytes(10_000)]
    assert all("it is not a job" in letter.fate.error for letter in letters)


async def test_a_round_trip_keeps_every_field(simulation):
    shop = Shop()
    async with shop.app.open():
        await shop.ship.enqueue(-1)
        await shop.ship.options(delay=1000, priority=3).enqueue(1)
        await trio.sleep(1)

    async def rows():
        async with open_store(SIMULATED) as store:
            table = await open_job_store(store, "shop")
            jobs = [*await table.page("ship", State.SCHEDULED, 9), *await table.page("ship", State.FAILED, 9)]
        fields = ("id", "state", "arguments", "enqueued_at", "scheduled_at", "priority", "failures")
        last_errors = [(record.error, record.location) for job in jobs for record in job.attempts]
        return [[getattr(job, name) for name in fields] for job in jobs], [job.at for job in jobs[:1]], last_errors

    before = await rows()
    await export()
    assert await rows() == ([], [], [])
    await start(simulation, "east", shop.app)
    await trio.sleep(10)
    assert await rows() == before
    assert len(before[0]) == 2


@pytest.mark.parametrize("has_channel", [False, True])
async def test_ticks_run_promptly_after_an_outage(simulation, has_channel):
    app, ran = App("shop", SIMULATED), []

    @app.cron("*/5 * * * * *")
    async def report():
        ran.append(trio.current_time())

    if has_channel:
        await put(channel="cron:report", kind="mpsc")
    await start(simulation, "east", app)
    await start(simulation, "west", app)
    await trio.sleep_until(12)
    simulation.stop_store()
    await trio.sleep_until(52)
    simulation.start_store()
    await trio.sleep_until(62)
    assert len(ran) == 12


@pytest.mark.parametrize(("call", "is_applied"), [("hold", True), ("release_held", False)])
async def test_recovery_tells_a_committed_page_from_an_abandoned_one(simulation, monkeypatch, call, is_applied):
    shop = Shop()
    await put([message(0)])
    async with open_store(SIMULATED) as store:
        kind = type(await open_job_store(store, "shop"))
    original = getattr(kind, call)

    async def stall(*args):
        monkeypatch.setattr(kind, call, original)
        if is_applied:
            await original(*args)
        await trio.sleep_forever()

    monkeypatch.setattr(kind, call, stall)
    first = await start(simulation, "first", shop.app)
    await trio.sleep(1)
    first.crash()
    await consume_channel(shop.ran, 60)
    await start(simulation, "second", shop.app)
    await trio.sleep(60)
    assert shop.ran == [0]


async def test_a_former_holder_of_the_lock_writes_no_page(simulation, monkeypatch):
    async with Shop().app.open(jobs="none"), open_channels(SIMULATED, cluster="shop") as client:
        stores, table = client.stores, await open_job_store(client.stores.control, "shop")
        await table.insert([NewJob("job", "ship", b"\x80", 10)])
        async with hold_transfer_lock(stores, "ship", ChannelSettings(**RELEASED)) as lock:
            write = MessageWriter.write

            async def lose_lock(*args):
                assert await channel_keys("ship") == 0
                await stores.control.delete(lock.member.keys.owner("transfer"))
                async with hold_transfer_lock(stores, "ship", ChannelSettings()) as other:
                    await Transfer(table, "ship", other).recover()
                await write(*args)

            monkeypatch.setattr(MessageWriter, "write", lose_lock)
            with pytest.raises(CompareFailed):
                await Transfer(table, "ship", lock).export()
    assert (await table_state(), await channel_keys("ship")) == ((0, 1, []), 0)


async def test_a_sub_channel_that_has_just_got_an_owner_is_not_taken(simulation):
    await put([message(0, delay=100)])
    await simulation.start_host("old", consume_channel, [], 30)
    await trio.sleep(1)
    async with open_channels(SIMULATED, cluster="shop") as client:
        table = await open_job_store(client.stores.control, "shop")
        async with hold_transfer_lock(client.stores, "ship", ChannelSettings()) as lock:
            await Transfer(table, "ship", lock).import_sub("1", 10)
    assert (await table_state(), await channel_keys("ship")) == ((0, 0, []), 1)


async def test_a_running_worker_recovers_rows_that_a_paused_command_holds_late(simulation):
    shop = Shop()
    await put()
    async with shop.app.open(), open_store(SIMULATED) as store:
        await shop.ship.options(delay=10).enqueue(0)
        await trio.sleep(5)
        assert await (await open_job_store(store, "shop")).hold_stored("ship", 10, "export ship", 1)
        await trio.sleep(100)
    assert shop.ran == [0]


def before_the_first_page(monkeypatch, action):
    original = Transfer.export

    async def export(*args):
        monkeypatch.setattr(Transfer, "export", original)
        await action()
        return await original(*args)

    monkeypatch.setattr(Transfer, "export", export)


async def test_a_worker_that_starts_during_the_way_back_repeats_no_job(simulation, monkeypatch):
    app, started = App("shop", SIMULATED), []

    @app.job(concurrency=2)
    async def ship(number: int):
        started.append(number)
        await trio.sleep(10)

    async def start_worker():
        await start(simulation, "east", app)
        await trio.sleep(1)

    async with app.open(jobs="none"):
        for number in range(5):
            await ship.enqueue(number)
    before_the_first_page(monkeypatch, start_worker)
    with pytest.raises(ExportRefused, match="has running workers"):
        await export()
    await trio.sleep(200)
    assert sorted(started) == [*range(5)]


async def test_the_way_back_reports_a_job_that_it_has_left_in_the_table(simulation, monkeypatch):
    shop = Shop()
    early = shop.app.job(name="early")(lambda: None)
    async with shop.app.open(jobs="none"):
        await shop.ship.enqueue(0)
        before_the_first_page(monkeypatch, early.enqueue)
        with pytest.raises(ExportRefused, match="has new jobs in early"):
            await export()


@pytest.mark.parametrize("is_written", [False, True])
async def test_the_way_back_tells_a_committed_page_from_an_abandoned_one(simulation, monkeypatch, is_written):
    shop, write = Shop(), MessageWriter.write
    async with shop.app.open(jobs="none"):
        await shop.ship.enqueue(0)

    async def stall(*args):
        monkeypatch.setattr(MessageWriter, "write", write)
        if is_written:
            await write(*args)
        await trio.sleep_forever()

    monkeypatch.setattr(MessageWriter, "write", stall)
    first = await simulation.start_host("first", export)
    await trio.sleep(1)
    first.crash()
    await export()
    await consume_channel(shop.ran, 10)
    assert (shop.ran, await table_state()) == ([0], (0, 0, []))


async def test_recovery_fences_a_page_that_is_still_on_its_way(simulation, monkeypatch):
    shop, settle, late = Shop(), MessageReader.settle, []

    async def time_out(reader, actions):
        late.append(partial(settle, copy(reader), actions))
        late[0].args[0]._lock = copy(reader._lock)  # The request has the token of this moment.
        raise TimeoutError

    await put([message(0)])
    async with open_channels(SIMULATED, cluster="shop") as client:
        table = await open_job_store(client.stores.control, "shop")
        async with hold_transfer_lock(client.stores, "ship", ChannelSettings()) as lock:
            transfer = Transfer(table, "ship", lock)
            with monkeypatch.context() as patch, pytest.raises(TimeoutError):
                patch.setattr(MessageReader, "settle", time_out)
                await transfer.import_sub("1", 10)
            await transfer.recover()
            with pytest.raises(CompareFailed):  # Its rows are gone.
                await late[0]()
    await start(simulation, "east", shop.app)
    await trio.sleep(10)
    assert shop.ran == [0]
