"""Processes that are paused past their lease are fenced when they resume."""

import os

import pytest

from actors.testing import eventually
from tests.leases._etcd import EtcdServer
from tests.leases.payload._redis import RedisServer

from ._child import TTL
from ._children import Child, Site, run_scenarios
from ._controlled import SLOW, CommandFailed

FORGOTTEN = TTL + 2 + SLOW
"""Seconds until a paused process's lease has expired."""


@pytest.mark.row("channels:A41")
async def test_member_paused_past_its_lease_is_fenced(etcd: EtcdServer, redis: RedisServer) -> None:
    await run_scenarios(etcd, redis, consumer_paused_past_ttl, producer_paused_past_ttl, consumer_paused_briefly)


async def refusal(child: Child, order: int) -> CommandFailed:
    with pytest.raises(CommandFailed) as refused:
        await child.answer(order)
    return refused.value


async def messages_of(site: Site) -> dict[str, bytes]:
    """Return the stored message state, without the member list."""
    return {key: item.value for key, item in (await site.stored("channels/")).items() if "/roster/" not in key}


async def has_in_flight(site: Site, count: int) -> bool:
    async with site.open_client() as kv:
        return (await kv.channel("jobs")).in_hand == count


async def consumer_paused_past_ttl(site: Site) -> None:
    producer, sleeps, lives = [await site.child(name) for name in ("producer", "sleeps", "lives")]
    await producer.do("produce", ttl=TTL)
    await producer.do("put", count=12)
    await sleeps.do("consume")
    await sleeps.do("get", count=8)
    await sleeps.do("ack", count=2)
    await sleeps.do("flush")
    await sleeps.stop()
    await lives.do("consume")
    assert await lives.do("get", within=FORGOTTEN) == ["producer/2"]
    assert lives.events_of("handed")[0].deliveries == 2, "it may have been done before"
    await eventually(lambda: has_in_flight(site, 10), within=FORGOTTEN, poll=0.2)  # it includes the prefetched
    before = await messages_of(site)
    acks = sleeps.order("ack", count=4)  # may be the first thing that it runs on resuming
    sleeps.resume()
    try:
        await sleeps.answer(acks)
    except CommandFailed as error:
        assert error.error == "DeliveryEnded"
    await sleeps.do("lost")
    late = await refusal(sleeps, sleeps.order("ack", count=1))
    assert late.error == "DeliveryEnded"
    await sleeps.end()

    assert await messages_of(site) == before, "nothing was moved"
    assert len(await site.payloads()) == 3, "3, 7 and 11 are large"
    await lives.do("ack")
    await lives.do("keep_working")
    await eventually(lambda: len(lives.events_of("done")) == 10, within=FORGOTTEN)


async def producer_paused_past_ttl(site: Site) -> None:
    sleeps, lives, consumer = [await site.child(name) for name in ("sleeps", "lives", "consumer")]
    await sleeps.do("produce", ttl=TTL)
    await lives.do("produce")
    await consumer.do("consume")
    await sleeps.do("put", count=4)
    await sleeps.stop()
    await eventually(lambda: is_alone(site), within=FORGOTTEN, poll=0.2)
    await lives.do("put", count=4)

    small, large = sleeps.order("put", count=3), sleeps.order("put", count=4)
    sleeps.resume()
    for order in (small, large):
        await sleeps.answer(order)  # as a new member
    await sleeps.end()
    await consumer.do("keep_working")
    await lives.do("put", count=4)
    await eventually(lambda: len(consumer.events_of("done")) >= 19)
    assert site.names("done") == site.names("put")


async def is_alone(site: Site) -> bool:
    async with site.open_client() as kv:
        return len((await kv.channel("jobs")).producers) == 1


async def consumer_paused_briefly(site: Site) -> None:
    """Check that a pause shorter than the TTL keeps the membership and the messages in flight."""
    producer, sleeps, other = [await site.child(name) for name in ("producer", "sleeps", "other")]
    await producer.do("produce", ttl=4 * TTL)
    await producer.do("put", count=8)
    await sleeps.do("consume")
    await other.do("consume")
    await sleeps.do("get", count=8)
    await sleeps.stop()
    await other.do("keep_working")
    with pytest.raises(AssertionError):
        await other.wait_for_events("handed", within=TTL)
    sleeps.resume()
    await sleeps.do("ack", count=8)
    await sleeps.do("flush")
    assert not await site.payloads()


async def test_child_is_outside_the_test_runners_process_group(site):
    child = await site.child("a")
    await child.do("produce")
    assert os.getpgid(child._process.pid) != os.getpgrp()
