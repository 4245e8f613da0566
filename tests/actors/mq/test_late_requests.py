"""Fencing: a store request that arrives after its channel has changed must have no effect."""

from contextlib import AsyncExitStack, asynccontextmanager, suppress
from functools import partial

import outcome
import pytest
import trio

from actors.mq import ChannelClosed, DeliveryEnded, open_channels
from leases import Delete, LeasesError, OutcomeUnknown, Put

from ._clients import Remote, consume, is_empty, keys_of, numbers, own_lease, take

MAINTENANCE_TIME = 15
"""Seconds in which a consumer cleans up after departed producers."""

REMOVAL_TIME = 70
"""Seconds in which a consumer closes and deletes an empty surplus sub-channel."""


class Request:
    """A transaction that is held back on its way to the store. It can arrive even if its caller has given up."""

    def __init__(self, kind, part, skip):
        self.kind, self.part, self.skip = kind, part, skip
        self._call = self._result = None
        self._sent, self._answered = trio.Event(), trio.Event()

    async def send(self, call):
        self._call = call
        self._sent.set()
        await self._answered.wait()
        return self._result.unwrap()

    async def wait_sent(self):
        with trio.fail_after(300):
            await self._sent.wait()

    def time_out(self):
        self._result = outcome.Error(OutcomeUnknown("store", "commit", "timed out"))
        self._answered.set()

    async def arrive(self):
        """Execute the transaction, and give every client a second to react."""
        self._result = await outcome.acapture(self._call)
        self._answered.set()
        await trio.sleep(1)


class SlowClient(Remote):
    """A store connection that can hold back transactions and the member list. `kv` is its channel client."""

    def __init__(self, store):
        super().__init__(store)
        self.kv = None
        self._planned = []
        self._is_paused = False

    def hold(self, kind, part, *, skip=0):
        """Hold back the next transaction with an action of this kind on a key that contains `part`."""
        self._planned.append(request := Request(kind, part, skip))
        return request

    def pause_member_list(self):
        self._is_paused = True

    async def commit(self, compares, then, otherwise=()):
        return await self._send(partial(self._store.commit, compares, then, otherwise), then)

    async def transact(self, compares, then, otherwise=()):
        return await self._send(partial(self._store.transact, compares, then, otherwise), then)

    async def _send(self, call, actions):
        for request in self._planned:
            if any(isinstance(action, request.kind) and request.part in action.key for action in actions):
                request.skip -= 1
                if request.skip < 0:
                    self._planned.remove(request)
                    return await request.send(call)
        return await call()

    @asynccontextmanager
    async def watch(self, prefix, *, after):
        async with super().watch(prefix, after=after) as stream:
            receive = stream.receive

            async def receive_unless_paused():
                batch = await receive()
                if self._is_paused and "/roster/" in prefix:
                    await trio.sleep_forever()
                return batch

            stream.receive = receive_unless_paused
            yield stream


@asynccontextmanager
async def slow_client(shared, name):
    client = SlowClient(shared.store.client(name))
    async with open_channels(client, payload=shared.payloads) as client.kv:
        yield client


@pytest.fixture
async def slow(shared):
    async with slow_client(shared, "slow") as client:
        yield client


@asynccontextmanager
async def background(function, *args, raises=(), **options):
    """Run a call during the block, and wait for it afterward. Yield a list for its result. Ignore `raises`."""
    results = []

    async def run():
        with suppress(*raises):
            results.append(await function(*args, **options))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(run)
        yield results


async def sub_channels(kv):
    return [sub.name for sub in (await kv.channel("jobs")).subs]


async def dead_letter(consumer):
    """Fail the only delivery that the next message is allowed."""
    (message,) = await take(consumer, 1)
    await message.nack()
    await consumer.flush()


# -- former owners


async def test_late_ack_of_a_replaced_consumer_is_not_written(shared, slow, b):
    async with b.kv.producer("jobs") as producer, slow.kv.consumer("jobs") as old:
        await producer.put(b"job")
        (message,) = await take(old, 1)
        ack = slow.hold(Delete, "/log/")
        await message.ack()
        await ack.wait_sent()
        await shared.store.revoke(own_lease(old))
        async with b.kv.consumer("jobs") as new:
            await trio.sleep(1)  # Its first `get` would write offsets, whose revision fences the ack too.
            assert (await b.kv.channel("jobs")).subs[0].owner == new.member
            await ack.arrive()
            with pytest.raises(DeliveryEnded):
                await old.flush()
            assert not await is_empty(new), "the ack was reported as lost, but the message is gone"


async def test_late_release_does_not_unseat_the_next_owner(shared, slow, b):
    async with b.kv.producer("jobs", scope="sub-channel") as producer, slow.kv.consumer("jobs") as old:
        async with b.kv.consumer("jobs"):
            await trio.sleep(2)
        await trio.sleep(1)
        release = slow.hold(Delete, "/owners/")
        async with b.kv.consumer("jobs") as new:
            await release.wait_sent()
            await shared.store.revoke(own_lease(old))
            await trio.sleep(1)
            await producer.put_many(numbers(2))
            messages = await take(new, 2)
            await release.arrive()
            for message in messages:
                await message.ack()
            await new.flush()
            assert await is_empty(new)


@pytest.mark.parametrize("change", ["progress", "new owner"])
async def test_late_eviction_spares_a_consumer_that_is_not_stalled(shared, slow, b, change):
    async with (
        b.kv.producer("jobs") as producer,
        slow_client(shared, "stalled") as stalled,
        stalled.kv.consumer("jobs") as owner,
    ):
        await producer.put(b"job")
        await take(owner, 1)
        progress, eviction = stalled.hold(Put, "/freed/"), slow.hold(Delete, "/consumers/")
        async with slow.kv.consumer("jobs", stall_after=30):
            await eviction.wait_sent()
            if change == "progress":
                await progress.arrive()
            else:
                await shared.store.revoke(own_lease(owner))
                await trio.sleep(1)
            claim = await shared.store.get(keys_of(owner).owner("1"))
            await eviction.arrive()
            assert await shared.store.get(claim.key) == claim


@pytest.mark.parametrize("write", ["weight", "fence"])
async def test_late_write_does_not_restore_a_removed_producer(shared, slow, b, write):
    async with b.kv.consumer("jobs"), slow.kv.producer("jobs") as producer:
        put, record = slow.hold(Put, "/log/"), slow.hold(Put, "/producers/")
        call = partial(producer.set_weight, 2) if write == "weight" else partial(producer.put, b"job")
        async with background(call, raises=[ChannelClosed]):
            if write == "fence":  # After a timeout, a producer rewrites its record to fence the put.
                await put.wait_sent()
                put.time_out()
            await record.wait_sent()
            slow.pause_member_list()
            await shared.store.delete(keys_of(producer).producer(producer.member))
            await record.arrive()
            assert (await b.kv.channel("jobs")).producers == ()


@pytest.mark.parametrize("loss", ["record deleted", "store emptied"])
async def test_consumer_closes_without_waiting_for_a_lease_renewal(shared, a, loss):
    async with a.kv.consumer("jobs", retention=90) as consumer:
        await trio.sleep(1)
        if loss == "record deleted":
            await shared.store.delete(keys_of(consumer).consumer(consumer.member))
        else:
            shared.store.restart(empty=True)
        with pytest.raises(ChannelClosed), trio.fail_after(5):
            await consumer.get()


# -- a lagging member list


@pytest.mark.parametrize("changed", ["owner", "freed"])
async def test_ack_fails_after_a_takeover_that_the_consumer_has_not_seen(shared, slow, b, changed):
    async with b.kv.producer("jobs") as producer, slow.kv.consumer("jobs") as consumer:
        await producer.put(b"job")
        (message,) = await take(consumer, 1)
        slow.pause_member_list()
        slow.faults.rate("commit", "slow", 1.0, delay=(0.1, 0.1))  # Endless retries must not stop the clock.
        await shared.store.put(getattr(keys_of(consumer), changed)("1"), b"another", lease=own_lease(producer))
        await message.ack()
        with pytest.raises(DeliveryEnded), trio.fail_after(10):
            await consumer.flush()


async def test_loser_of_a_claim_delivers_nothing_from_the_sub_channel(slow, b):
    async with b.kv.producer("jobs") as producer, b.kv.consumer("jobs") as first:
        await producer.put(b"job")
        async with slow.kv.consumer("jobs") as loser:
            await trio.sleep(2)
            claim = slow.hold(Put, "/owners/1")
            await first.aclose()
            await claim.wait_sent()
            slow.pause_member_list()
            async with b.kv.consumer("jobs") as winner:
                await take(winner, 1)
                await claim.arrive()
                assert await is_empty(loser), "two consumers hold the same message"


async def test_consumer_keeps_the_payload_of_a_producer_that_it_has_not_seen(shared, slow, b):
    large = bytes(10_000)
    async with slow.kv.consumer("jobs") as consumer, slow_client(shared, "producer") as other:
        slow.pause_member_list()
        put = other.hold(Put, "/log/")
        async with other.kv.producer("jobs") as producer, background(producer.put, large):
            await put.wait_sent()
            await trio.sleep(MAINTENANCE_TIME)
            await put.arrive()
        assert await consume(consumer, 1) == [large]


async def test_consumer_keeps_the_offsets_of_a_producer_that_it_has_not_seen(shared, slow, b):
    """The offsets are the only evidence that a put with a lost reply was stored and consumed."""
    async with slow.kv.consumer("jobs") as consumer, slow_client(shared, "producer") as other:
        slow.pause_member_list()
        async with other.kv.producer("jobs") as producer:
            put, fence = other.hold(Put, "/log/"), other.hold(Put, "/producers/")
            async with background(producer.put, b"job"):
                await put.wait_sent()
                put.time_out()
                await fence.wait_sent()
                await put.arrive()
                assert await consume(consumer, 1) == [b"job"]
                await trio.sleep(MAINTENANCE_TIME)
                await fence.arrive()
            assert await is_empty(consumer), "the message was put twice"


# -- sub-channels that change


async def test_late_put_to_a_deleted_sub_channel_is_not_lost(slow, b):
    async with b.kv.consumer("jobs", scope="sub-channel") as consumer, slow.kv.producer("jobs") as producer:
        second = await b.kv.open_consumer("jobs")
        await trio.sleep(2)
        put = slow.hold(Put, "/log/2/")
        async with background(producer.put_many, numbers(2)):
            await put.wait_sent()
            await second.aclose()
            await trio.sleep(REMOVAL_TIME)
            assert await sub_channels(b.kv) == ["1"]
            await put.arrive()
        assert sorted(await consume(consumer, 2)) == numbers(2)


async def test_late_move_to_a_deleted_sub_channel_loses_no_message(slow, b):
    async with b.kv.producer("jobs") as producer, slow.kv.consumer("jobs") as busy:
        await producer.put_many(numbers(10))
        move = slow.hold(Put, "/log/2/")
        async with b.kv.consumer("jobs") as idle, trio.open_nursery() as nursery:
            nursery.start_soon(idle.get)
            await move.wait_sent()
            nursery.cancel_scope.cancel()
        await trio.sleep(REMOVAL_TIME)
        assert await sub_channels(b.kv) == ["1"]
        await move.arrive()
        assert sorted(await consume(busy, 10)) == numbers(10)


async def test_late_move_does_not_overfill_its_target(slow, b):
    async with b.kv.producer("jobs", scope="sub-channel", capacity=10) as producer, slow.kv.consumer("jobs"):
        await producer.put_many(numbers(10))
        move = slow.hold(Put, "/log/2/")
        async with b.kv.consumer("jobs") as idle:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(idle.get)
                await move.wait_sent()
                nursery.cancel_scope.cancel()
            await producer.put_many(numbers(10, first=10))
            await move.arrive()
            assert [sub.messages for sub in (await b.kv.channel("jobs")).subs] == [10, 10]


@pytest.mark.parametrize("step", [Put, Delete], ids=["close", "delete"])
async def test_late_removal_spares_a_sub_channel_whose_record_has_changed(shared, slow, b, step):
    async with slow.kv.consumer("jobs") as consumer:
        async with b.kv.consumer("jobs"):
            await trio.sleep(2)
        record = await shared.store.get(keys_of(consumer).sub("2"))
        removal = slow.hold(step, record.key)
        await removal.wait_sent()
        # This is what a consumer with a lagging member list meets if the sub-channel was deleted and created again.
        await shared.store.put(record.key, record.value, lease=record.lease)
        await removal.arrive()
        assert [sub.is_open for sub in (await b.kv.channel("jobs")).subs] == [True, True]


async def test_late_claim_does_not_own_a_deleted_sub_channel(shared, slow, b):
    async with slow.kv.consumer("jobs") as consumer:
        async with b.kv.consumer("jobs"):
            await trio.sleep(2)
            claim = slow.hold(Put, "/owners/2")
        await claim.wait_sent()
        await shared.store.delete(keys_of(consumer).sub("2"))
        await claim.arrive()
        assert await shared.store.get(keys_of(consumer).owner("2")) is None


async def test_late_creation_does_not_overwrite_a_sub_channel(shared, slow, b):
    async with b.kv.consumer("jobs") as first:
        creation, key = slow.hold(Put, "/subs/2"), keys_of(first).sub("2")
        async with background(slow.kv.open_consumer, "jobs"):
            await creation.wait_sent()
            await shared.store.put(key, b'{"format":99}', lease=own_lease(first))
            await creation.arrive()
        assert (await shared.store.get(key)).value == b'{"format":99}'


async def test_late_claim_of_an_evicted_consumer_is_refused(shared, slow, b):
    async with b.kv.consumer("jobs") as first:
        await trio.sleep(1)
        second = await slow.kv.open_consumer("jobs")
        await trio.sleep(2)
        claim = slow.hold(Put, "/owners/1")
    await claim.wait_sent()
    slow.pause_member_list()
    await shared.store.delete(keys_of(first).consumer(second.member))
    await claim.arrive()
    assert (await b.kv.channel("jobs")).subs[0].owner is None


# -- dead letters and purging


async def test_late_drop_does_not_count_a_purged_dead_letter(slow, b):
    async with b.kv.producer("jobs", max_deliveries=1, max_dead_letters=1) as producer:
        consumer, drop = await slow.kv.open_consumer("jobs"), slow.hold(Put, "/dropped")
        await producer.put_many(numbers(2))
        for message in await take(consumer, 2):
            await message.nack()
        await drop.wait_sent()
        assert await b.kv.purge("jobs", dead_letters=True) == 2
        await drop.arrive()
        assert (await b.kv.channel("jobs")).dead_letters.dropped == 0


async def test_purge_keeps_a_message_that_is_put_after_its_takeover(slow, b):
    async with b.kv.producer("jobs") as producer:
        await producer.put(b"before")
        slow.faults.next("put", "slow_reply", delay=2)
        async with background(slow.kv.purge, "jobs"):
            await trio.sleep(1)
            await producer.put(b"after")
        async with b.kv.consumer("jobs") as consumer:
            assert await consume(consumer, 1) == [b"after"]


async def test_concurrent_drops_are_both_counted(slow, b):
    settings = {"max_deliveries": 1, "max_dead_letters": 1, "dead_letter_policy": "drop_newest", "scope": "sub-channel"}
    async with (
        b.kv.producer("jobs", **settings) as producer,
        slow.kv.consumer("jobs") as first,
        b.kv.consumer("jobs") as second,
    ):
        await trio.sleep(2)
        await producer.put_many(numbers(4))
        (message, _), drop = await take(first, 2), slow.hold(Put, "/dropped")
        await dead_letter(second)
        await message.nack()
        await drop.wait_sent()
        await dead_letter(second)
        await drop.arrive()
        letters = (await b.kv.channel("jobs")).dead_letters
        assert (letters.messages, letters.dropped) == (1, 2)


@pytest.mark.parametrize("change", ["new reader", "letter dropped", "channel full"])
async def test_late_redrive_moves_nothing_after_a_conflicting_change(shared, slow, b, change):
    async with (
        b.kv.producer("jobs", max_deliveries=1, max_dead_letters=1, capacity=2) as producer,
        b.kv.consumer("jobs") as consumer,
        AsyncExitStack() as stack,
    ):
        await producer.put_many([b"dead", b"other"])
        await dead_letter(consumer)
        await trio.sleep(1)
        redrive = slow.hold(Delete, "/log/dead/")
        async with background(slow.kv.redrive, "jobs", raises=[LeasesError]) as moved:
            await redrive.wait_sent()
            if change == "new reader":
                await shared.store.revoke((await shared.store.get(keys_of(producer).owner("dead"))).lease)
                await stack.enter_async_context(b.kv.consumer("jobs", dead_letters=True))
            elif change == "letter dropped":
                await dead_letter(consumer)
            else:
                await producer.put(b"last")
            await redrive.arrive()
        assert (sum(moved), (await b.kv.channel("jobs")).dead_letters.messages) == (0, 1)


async def test_late_deletion_spares_a_letter_that_a_new_reader_holds(shared, slow, b):
    async with b.kv.producer("jobs", max_deliveries=1) as producer, b.kv.consumer("jobs") as consumer:
        await producer.put(b"dead")
        await dead_letter(consumer)
        await trio.sleep(1)
        (letter,) = await b.kv.dead_letters("jobs")
        deletion = slow.hold(Delete, "/log/dead/")
        async with background(partial(slow.kv.purge, dead_letters=True, id=letter.id), "jobs", raises=[LeasesError]):
            await deletion.wait_sent()
            await shared.store.revoke((await shared.store.get(keys_of(producer).owner("dead"))).lease)
            async with b.kv.consumer("jobs", dead_letters=True):
                await deletion.arrive()
        assert await b.kv.dead_letters("jobs") == (letter,)


async def test_late_change_of_settings_does_not_undo_another(slow, b):
    async with b.kv.producer("jobs"):
        change = slow.hold(Put, "/roster/settings")
        async with background(partial(slow.kv.configure, capacity=7), "jobs"):
            await change.wait_sent()
            await b.kv.configure("jobs", max_deliveries=2)
            await change.arrive()
        settings = (await b.kv.channel("jobs")).settings
        assert (settings.capacity, settings.max_deliveries) == (7, 2)


async def test_late_redrive_to_a_deleted_sub_channel_is_not_lost(slow, b):
    async with (
        b.kv.producer("jobs", max_deliveries=1, scope="sub-channel") as producer,
        b.kv.consumer("jobs") as consumer,
    ):
        await producer.put_many([b"dead", b"in flight"])
        await dead_letter(consumer)
        await take(consumer, 1)  # The second sub-channel now has more room.
        redrive = slow.hold(Put, "/log/2/")
        async with b.kv.consumer("jobs"):
            await trio.sleep(2)
        async with background(slow.kv.redrive, "jobs"):
            await redrive.wait_sent()
            await trio.sleep(REMOVAL_TIME)
            assert await sub_channels(b.kv) == ["1"]
            await redrive.arrive()
        assert await consume(consumer, 1) == [b"dead"]


# -- raising the retention


async def test_raising_the_retention_fences_the_existing_members(slow, b):
    """Otherwise an ack between the migration's read and its write would be undone."""
    async with b.kv.producer("jobs", retention=90) as producer, b.kv.consumer("jobs") as consumer:
        await producer.put(b"job")
        (message,) = await take(consumer, 1)
        rebind = slow.hold(Put, "/log/")
        async with background(slow.kv.open_producer, "jobs", retention=600):
            await rebind.wait_sent()
            with pytest.raises(DeliveryEnded):
                await message.ack()
                await consumer.flush()
            await rebind.arrive()


async def test_late_migration_step_does_not_restore_acknowledged_messages(slow, b):
    async with b.kv.producer("jobs", retention=90) as producer:
        await producer.put(b"job")
    rebind = slow.hold(Put, "/log/")
    async with background(slow.kv.open_producer, "jobs", retention=600):
        await rebind.wait_sent()
        async with b.kv.consumer("jobs") as consumer:
            assert await consume(consumer, 1) == [b"job"]
            await trio.sleep(MAINTENANCE_TIME)  # The offsets of the departed producer are deleted.
        await rebind.arrive()
    async with b.kv.consumer("jobs") as consumer:
        assert await is_empty(consumer)


@pytest.mark.parametrize(("late_write", "last_write"), [(0, 1), (1, 2)], ids=["begin", "finish"])
async def test_late_migration_step_does_not_replace_a_newer_migration(shared, slow, b, late_write, last_write):
    """A migration writes the settings twice. The newer one moves the messages to its lease, and is then cancelled."""
    async with b.kv.producer("jobs", ttl=10, retention=10) as producer:
        await producer.put(b"job")
    late = slow.hold(Put, "/meta", skip=late_write)
    async with background(slow.kv.open_producer, "jobs", retention=20) as opened:
        await late.wait_sent()
        async with slow_client(shared, "newer") as newer, trio.open_nursery() as nursery:
            last = newer.hold(Put, "/meta", skip=last_write)
            nursery.start_soon(partial(newer.kv.open_producer, "jobs", retention=30))
            await last.wait_sent()
            nursery.cancel_scope.cancel()
        await late.arrive()
    async with opened[0]:
        await trio.sleep(60)
        assert (await b.kv.channel("jobs")).messages == 1


@pytest.mark.parametrize("step", [0, 1])
async def test_late_release_of_an_empty_channel_spares_a_new_message(a, slow, step):
    leaving = await slow.kv.open_producer("jobs")
    request = slow.hold(Put, "/meta", skip=step)
    async with background(leaving.aclose):
        await request.wait_sent()
        async with a.kv.producer("jobs") as producer:
            await producer.put(b"new")
        await request.arrive()
    await trio.sleep(1000)
    assert await a.kv.purge("jobs") == 1
