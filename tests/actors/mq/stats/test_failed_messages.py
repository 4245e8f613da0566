"""Listing dead letters, and redriving or deleting one by id."""

from dataclasses import dataclass

import msgspec
import pytest
import trio

from actors.mq import ChannelNotFound, NoMessage, PayloadDamaged, SettingRefused, open_channels
from leases import MemoryPayloads

from .._clients import all_payload_modes, is_empty, keys_of, lease_of_payloads, numbers, take

LARGE = b"x" * 5000


@dataclass
class Welcome:
    address: str


async def fail(process, payloads, **settings):
    """Turn each payload into a dead letter with a consumer of its own. Return the closed producer and the ids."""
    ids = []
    async with process.kv.producer("jobs", max_deliveries=1, retention=500, **settings) as producer:
        for number, payload in enumerate(payloads):
            await producer.put(payload, headers={"n": number})
            async with process.kv.consumer("jobs") as consumer:
                (message,) = await take(consumer, 1)
                ids.append(message.id)
                await message.nack(error=KeyError(number))
    return producer, ids


async def listed(process):
    return [letter.id for letter in await process.kv.dead_letters("jobs")]


@all_payload_modes
async def test_listing_shows_content_and_cause_beside_a_reader_and_writes_nothing(shared, a, b):
    _, ids = await fail(a, [LARGE, Welcome("ada")])
    async with a.kv.consumer("jobs", dead_letters=True) as reader:
        held = await take(reader, 2)
        await trio.sleep(1)
        before = shared.store.state()
        first, second = await b.kv.dead_letters("jobs")
        assert shared.store.state() == before
    assert [first.id, second.id] == ids
    assert {one.id: one.put_at for one in held} == {first.id: first.put_at, second.id: second.put_at}
    assert (first.payload, first.headers, first.fate.error, first.problem) == (LARGE, {"n": 0}, "KeyError: 0", "")
    assert second.decode(Welcome) == Welcome("ada")


async def test_pages_are_in_order_of_failure_and_survive_removals(a, monkeypatch):
    _, ids = await fail(a, [*numbers(5), LARGE, LARGE])
    page = await a.kv.dead_letters("jobs", limit=3)
    assert [letter.id for letter in page] == ids[:3]
    await a.kv.purge("jobs", dead_letters=True, id=ids[2])
    monkeypatch.setattr("actors.mq._stats._failed_messages.MAX_PAGE_BYTES", 1000)
    for expected in (ids[3:6], ids[6:], []):
        page = await a.kv.dead_letters("jobs", after=page[-1])
        assert [letter.id for letter in page] == expected


async def test_unreadable_dead_letters_are_listed_and_can_be_deleted(shared, a):
    producer, _ = await fail(a, [LARGE, LARGE, b"corrupt record", b"intact"])
    async with open_channels(shared.store, payload=MemoryPayloads()) as stranger:
        assert "was stored in" in (await stranger.dead_letters("jobs"))[0].problem
    lost, damaged = await shared.payload_names(producer)
    await shared.memory.delete(lease_of_payloads(producer), [lost])
    await shared.memory.put(lease_of_payloads(producer), {damaged: (b"?",)})
    (record,) = [one for one in (await shared.store.range(keys_of(producer).logs)).items if b"corrupt" in one.value]
    await shared.store.put(record.key, b"?", lease=record.lease)
    *unreadable, intact = await a.kv.dead_letters("jobs")
    assert [letter.fate is None for letter in unreadable] == [False, False, True]
    assert await a.kv.redrive("jobs", id=unreadable[2].id) == 0
    for letter in unreadable:
        with pytest.raises(PayloadDamaged):
            letter.decode(bytes)
        assert await a.kv.purge("jobs", dead_letters=True, id=letter.id) == 1
    assert await listed(a) == [intact.id]


@all_payload_modes
async def test_one_letter_is_redriven_or_deleted_and_the_others_stay(shared, a, b):
    producer, ids = await fail(a, [LARGE + number for number in numbers(4)])
    assert await b.kv.purge("jobs", dead_letters=True, id=ids[2]) == 1
    assert len(await shared.payload_names(producer)) == 3
    async with a.kv.consumer("jobs") as consumer:
        for _ in range(2):  # it keeps its id through a second failure
            assert await b.kv.redrive("jobs", id=ids[1]) == 1
            (message,) = await take(consumer, 1)
            assert (message.id, message.payload, message.deliveries) == (ids[1], LARGE + b"1", 1)
            await message.nack()
            assert await is_empty(consumer, 100)
    assert [letter.payload[-1:] for letter in await b.kv.dead_letters("jobs")] == [b"0", b"3", b"1"]
    async with a.kv.consumer("jobs", dead_letters=True) as reader:
        assert {message.id for message in await take(reader, 3)} == {ids[0], ids[1], ids[3]}


async def test_letter_of_an_older_release_has_the_id_that_a_reader_sees(shared, a):
    producer, ids = await fail(a, [b"old"])
    (record,) = (await shared.store.range(keys_of(producer).logs)).items
    batch = msgspec.msgpack.decode(record.value)
    del batch[5][4:]  # the fields that were added to `DeadLetterInfo`
    await shared.store.put(record.key, msgspec.msgpack.encode(batch), lease=record.lease)
    (old,) = await listed(a)
    async with a.kv.consumer("jobs", dead_letters=True) as reader:
        assert (await reader.get()).id == old != ids[0]
    assert await a.kv.redrive("jobs", id=old) == 1
    async with a.kv.consumer("jobs") as consumer:
        assert (await consumer.get()).id == old


async def test_letter_stays_if_the_channel_is_full_or_the_request_is_invalid(a):
    with pytest.raises(ChannelNotFound):
        await a.kv.dead_letters("jobs")
    _, ids = await fail(a, [b"job"], capacity=1)
    async with a.kv.producer("jobs") as producer:
        await producer.put(b"waiting")
    assert await a.kv.redrive("jobs", id=ids[0]) == 0
    for unknown in ("", ids[0] + "0"):
        with pytest.raises(NoMessage, match="no dead letter with id"):
            await a.kv.redrive("jobs", id=unknown)
        with pytest.raises(NoMessage, match="no dead letter with id"):
            await a.kv.purge("jobs", dead_letters=True, id=unknown)
    with pytest.raises(SettingRefused, match="dead_letters=True"):
        await a.kv.purge("jobs", id=ids[0])
    for options in ({"limit": 0}, {"after": ids[0]}):
        with pytest.raises(SettingRefused):
            await a.kv.dead_letters("jobs", **options)
    assert (await listed(a), (await a.kv.channel("jobs")).messages) == (ids, 1)
