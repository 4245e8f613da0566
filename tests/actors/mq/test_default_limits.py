"""No default deletes an accepted message, and every deletion by a limit is logged."""

import pytest
import trio

from actors.mq import ChannelDiffers, open_channels


async def fail(client, count):
    async with client.producer("mails") as producer, client.consumer("mails") as consumer:
        await producer.put_many(range(count))
        for _ in range(count):
            await (await consumer.get()).nack()
        await trio.sleep(60)


@pytest.mark.parametrize(("limit", "kept"), [(None, 10_050), (3, 3)])
async def test_dead_letters_are_kept_unless_a_limit_is_set(autojump_clock, caplog, limit, kept):
    async with open_channels("embedded:") as client:
        await (await client.open_producer("mails", retention=3600, max_deliveries=1, max_dead_letters=limit)).aclose()
        await fail(client, 10 if limit else kept)
        channel = await client.channel("mails")
    assert (channel.dead_letters.messages, channel.settings.max_dead_letters) == (kept, limit)
    assert ("of the dead letters of channel 'mails'" in caplog.text) == bool(limit)


@pytest.mark.parametrize("created_with", [None, 10_000])
async def test_former_default_opens_both_kinds_of_channel(autojump_clock, created_with):
    async with open_channels("embedded:") as client, client.producer("mails", max_dead_letters=created_with):
        for limit in None, 10_000:
            await (await client.open_consumer("mails", max_dead_letters=limit)).aclose()
        existing = "no max_dead_letters" if created_with is None else "max_dead_letters=10000"
        with pytest.raises(ChannelDiffers, match=f"exists with {existing}, but 5"):
            await client.open_consumer("mails", max_dead_letters=5)


async def test_exception_that_closes_a_consumer_is_the_error_of_its_dead_letter(autojump_clock):
    async with open_channels("embedded:") as client, client.producer("mails", max_deliveries=2) as producer:
        await producer.put(1)
        for _ in range(2):
            with pytest.raises(KeyError):
                async with client.consumer("mails") as consumer:
                    await consumer.get()
                    raise KeyError("address")
        (letter,) = await client.dead_letters("mails")
    assert letter.fate.error == "KeyError: 'address'"
