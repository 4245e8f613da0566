"""A put whose outcome the store no longer shows."""

import math

import pytest
import trio

from actors.mq import ChannelClosed, open_channels


@pytest.mark.tenure_simulation(seeds=1)
async def test_error_after_a_partition_says_that_the_outcome_is_unknown(simulation):
    async def heal():
        await trio.sleep(20)
        simulation.heal()

    async with (
        open_channels("etcd://store/shop") as client,
        client.producer("orders", retention=math.inf, ttl=10) as producer,
    ):
        await simulation.start_host("operator", heal)
        simulation.partition(["test"], ["store"])
        with pytest.raises(ChannelClosed, match=r"outcome .* is unknown") as caught:
            await producer.put("tea")
        assert "is closed" not in str(caught.value)
        assert caught.value.__cause__.outcome == "unknown"
        await producer.put("milk")
        assert (await client.channel("orders")).messages == 1
