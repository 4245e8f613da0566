"""A put on an embedded store returns before its write only if that write is sure to succeed."""

from __future__ import annotations

from contextlib import suppress

import pytest
import trio

from actors.mq import ChannelClosed

from .._clients import keys_of


async def is_accepted(producer):
    with trio.move_on_after(1), suppress(ChannelClosed):
        await producer.put(b"job")
        return True
    return False


@pytest.mark.parametrize("deleted", ["producer", "sub-channel"])
async def test_embedded_put_is_not_accepted_right_after_a_deletion(shared, a, deleted):
    async with a.kv.producer("jobs") as producer:
        assert await is_accepted(producer)
        await trio.sleep(1)
        keys = keys_of(producer)
        key = keys.producer(producer.member) if deleted == "producer" else keys.sub("1")
        a.store.lose_watches()  # The member list lags until they reconnect.
        await shared.store.delete(key)
        assert not await is_accepted(producer)


async def test_embedded_put_is_not_accepted_after_another_client_took_a_large_capacity(a, b):
    async with a.kv.producer("jobs", capacity=8200) as producer, b.kv.producer("jobs") as other:
        assert await is_accepted(producer)
        await other.put_many([b""] * 8199)
        assert not await is_accepted(producer)
