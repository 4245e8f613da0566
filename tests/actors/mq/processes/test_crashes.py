"""Killed processes and poison messages cause no message loss and no leaks."""

import pytest
import trio

from actors.testing import eventually
from tests.leases._etcd import EtcdServer
from tests.leases.payload._redis import RedisServer

from ._child import TTL
from ._children import Site, run_scenarios
from ._controlled import SLOW

HANDED_OVER = TTL + 2 + SLOW
"""Seconds allowed for failover from a dead process."""


@pytest.mark.row("channels:A2")
@pytest.mark.row("channels:A22")
@pytest.mark.row("channels:A28")
@pytest.mark.row("channels:A50")
@pytest.mark.row("channels:A67")
async def test_survivors_finish_the_work_of_killed_processes(etcd: EtcdServer, redis: RedisServer) -> None:
    await run_scenarios(
        etcd,
        redis,
        consumer_dies_with_messages_in_flight,
        a_producer_dies_before_anybody_reads,
        consumer_closes_gracefully,
        all_die,
        poison_message,
    )


async def consumer_dies_with_messages_in_flight(site: Site) -> None:
    producer, dies, lives = [await site.child(name) for name in ("producer", "dies", "lives")]
    await producer.do("produce", ttl=TTL)
    await producer.do("put", count=20)
    await dies.do("consume")
    had = await dies.do("get", count=10)
    await lives.do("consume")
    await lives.do("keep_working")
    assert not lives.events_of("handed")

    await dies.kill()
    await site.all_done(HANDED_OVER)
    done = [event.message for event in lives.events_of("done")]
    assert len(done) == 20
    assert done[:10] == had


async def a_producer_dies_before_anybody_reads(site: Site) -> None:
    producer, consumer = [await site.child(name) for name in ("producer", "consumer")]
    channel, member = await producer.do("produce", ttl=TTL)
    await producer.do("keep_putting")
    await producer.wait_for_events("put", 8)
    await producer.kill()

    joined, own = await consumer.do("consume", channel=channel)
    assert joined == channel
    assert own != member
    await consumer.do("keep_working")
    await site.all_done()
    done = [int(event.message.rpartition("/")[2]) for event in consumer.events_of("done")]
    assert done == list(range(len(done)))
    await consumer.do("produce", channel=channel)
    await consumer.do("put", count=4)
    await site.all_done()


async def consumer_closes_gracefully(site: Site) -> None:
    producer, leaves, comes = [await site.child(name) for name in ("producer", "leaves", "comes")]
    await producer.do("produce", ttl=TTL, kind="mpsc")  # the next consumer needs the first one's claim
    await producer.do("put", count=10)
    await leaves.do("consume")
    await leaves.do("get", count=5)
    await leaves.do("ack", count=2)
    await leaves.do("close")

    await comes.do("consume")
    got = await comes.do("get", count=8, within=2.0)  # without waiting for lease expiry
    assert got == [f"producer/{number}" for number in range(2, 10)]
    await comes.do("ack", count=8)
    await comes.do("close")
    traces = await site.traces()
    await producer.end()
    await site.is_clean(traces)


async def all_die(site: Site) -> None:
    producer, consumer = [await site.child(name) for name in ("producer", "consumer")]
    await producer.do("produce", ttl=TTL, retention=TTL)
    await consumer.do("consume")
    await producer.do("put", count=8)
    await consumer.do("get", count=2)
    traces = await site.traces()
    await producer.kill()
    await consumer.kill()
    await site.is_clean(traces)


async def poison_message(site: Site) -> None:
    """Check that the message kills three consumers and is not delivered to the fourth."""
    producer, *consumers = [await site.child(name) for name in ("producer", "a", "b", "c", "d")]
    await producer.do("produce", ttl=TTL, max_deliveries=3)
    await producer.do("put", count=5)
    await producer.do("put_poison")
    await producer.do("put", count=5)
    for consumer in consumers:
        await consumer.do("consume")
        await consumer.do("keep_working")

    await eventually(lambda: sum(consumer.has_ended for consumer in consumers) == 3, 3 * HANDED_OVER)
    await site.all_done(HANDED_OVER)
    await producer.do("consume", dead_letters=True)
    assert await producer.do("get") == ["poison"]
    with pytest.raises(trio.TooSlowError):
        await producer.do("get", within=1.0)
    assert [consumer.has_ended for consumer in consumers].count(False) == 1
