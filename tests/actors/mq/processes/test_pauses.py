"""Processes that sleep past the end of their leases, and go on as if nothing had happened: they move nothing."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from actors.testing import eventually

from ._child import TTL
from ._children import side_by_side
from ._told import SLOW, Refused

if TYPE_CHECKING:
    from tests.leases._etcd import EtcdServer
    from tests.leases.payload._redis import RedisServer

    from ._children import Child, Site

FORGOTTEN = TTL + 2 + SLOW
"""Seconds after which the store has forgotten a process that is stopped."""


@pytest.mark.row("channels:A41")
async def test_who_has_slept_too_long_moves_nothing(etcd: EtcdServer, redis: RedisServer) -> None:
    await side_by_side(etcd, redis, a_consumer_sleeps, a_producer_sleeps, a_consumer_sleeps_for_a_moment)


async def refusal(child: Child, order: int) -> Refused:
    with pytest.raises(Refused) as refused:
        await child.answer(order)
    return refused.value


async def messages_of(site: Site) -> dict[str, bytes]:
    """All that is stored about messages, without who takes part."""
    return {key: item.value for key, item in (await site.stored("channels/")).items() if "/roster/" not in key}


async def has_in_hand(site: Site, count: int) -> bool:
    async with site.look() as kv:
        return (await kv.channel("jobs")).in_hand == count


async def a_consumer_sleeps(site: Site) -> None:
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
    assert lives.said("handed")[0].deliveries == 2, "it may have been done before"
    await eventually(lambda: has_in_hand(site, 1), within=FORGOTTEN, poll=0.2)  # written some time after it is true
    before = await messages_of(site)
    acks = sleeps.order("ack", count=4)  # which it finds when it wakes, before anything else perhaps
    sleeps.go_on()
    closed = await refusal(sleeps, sleeps.order("get", count=8))
    assert closed.error == "ChannelClosed"
    assert "member lease" in closed.reason
    try:
        await sleeps.answer(acks)
    except Refused as error:
        assert error.error == "DeliveryOver"
    await sleeps.do("closed")  # by itself
    late = await refusal(sleeps, sleeps.order("ack", count=1))
    assert late.error == "DeliveryOver"
    await sleeps.end()

    assert await messages_of(site) == before, "nothing was moved"
    assert len(await site.payloads()) == 3, "3, 7 and 11 are large"
    await lives.do("ack")
    await lives.do("keep_working")
    await eventually(lambda: len(lives.said("done")) == 10, within=FORGOTTEN)


async def a_producer_sleeps(site: Site) -> None:
    sleeps, lives, consumer = [await site.child(name) for name in ("sleeps", "lives", "consumer")]
    await sleeps.do("produce", ttl=TTL)
    await lives.do("produce")
    await consumer.do("consume")
    await sleeps.do("put", count=4)
    await sleeps.stop()
    await eventually(lambda: is_alone(site), within=FORGOTTEN, poll=0.2)
    await lives.do("put", count=4)

    small, large = sleeps.order("put", count=3), sleeps.order("put", count=4)
    sleeps.go_on()
    for order in (small, large):
        closed = await refusal(sleeps, order)
        assert closed.error == "ChannelClosed"
    await sleeps.end()
    await consumer.do("keep_working")
    await lives.do("put", count=4)
    await eventually(lambda: len(consumer.said("done")) >= 12)
    assert site.names("done") == site.names("put")


async def is_alone(site: Site) -> bool:
    async with site.look() as kv:
        return len((await kv.channel("jobs")).producers) == 1


async def a_consumer_sleeps_for_a_moment(site: Site) -> None:
    """Shorter than its TTL: it is the same member, and has what it had."""
    producer, sleeps, other = [await site.child(name) for name in ("producer", "sleeps", "other")]
    await producer.do("produce", ttl=4 * TTL)
    await producer.do("put", count=8)
    await sleeps.do("consume")
    await other.do("consume")
    await sleeps.do("get", count=8)
    await sleeps.stop()
    await other.do("keep_working")
    with pytest.raises(AssertionError):
        await other.says("handed", within=TTL)
    sleeps.go_on()
    await sleeps.do("ack", count=8)
    await sleeps.do("flush")
    assert not await site.payloads()
