"""`ChannelMembers` follows the store and isolates corrupt records."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
import trio

from actors.mq._channel._keys import ChannelKeys
from actors.mq._channel._members import ChannelMembers, SubChannel
from actors.mq._channel._records import MemberRecord, SubChannelRecord, encode_json
from leases import NewerFormat, RecordDamaged
from tests.leases._simulated_processes import SimulatedProcess, simulated_process

pytestmark = pytest.mark.usefixtures("virtual_time")

KEYS = ChannelKeys.of("main", 7)
OPEN = encode_json(SubChannelRecord())
ROLE = MemberRecord(instance="host", since=5.0, weight=2)


@asynccontextmanager
async def followed() -> AsyncIterator[tuple[SimulatedProcess, ChannelMembers]]:
    """Provide a store with one sub-channel, and a member list that follows it."""
    async with simulated_process() as process:
        await process.put(KEYS.sub("1"), OPEN)
        async with process.hub.view(KEYS.roster) as view:
            roster = ChannelMembers("memory", KEYS.roster, view)
            yield process, roster


async def test_member_list_follows_the_store() -> None:
    async with followed() as (process, roster):
        assert roster.subs == {"1": SubChannel("1", 2, is_open=True)}
        news: list[int] = []
        roster.on_change = lambda: news.append(len(roster.subs))
        came = await process.put(KEYS.producer("aa"), encode_json(ROLE))
        await process.put(KEYS.consumer("bb"), encode_json(ROLE))
        await process.put(KEYS.owner("1"), b"bb")
        await process.put(KEYS.producer("aa"), encode_json(MemberRecord(instance="host", since=5.0, weight=9)))
        closed = await process.put(KEYS.sub("1"), encode_json(SubChannelRecord(closing=True)))
        await trio.sleep(1)
        assert news
        assert roster.owners == {"1": "bb"}
        assert (roster.producers["aa"].since, roster.producers["aa"].role.weight) == (came, 9)
        assert roster.consumers["bb"].role == ROLE
        assert roster.subs == {"1": SubChannel("1", closed, is_open=False)}
        for key in (KEYS.producer("aa"), KEYS.consumer("bb"), KEYS.owner("1"), KEYS.sub("1")):
            await process.store.delete(key)
        await trio.sleep(1)
        assert not roster.subs | roster.owners | roster.producers | roster.consumers


async def test_corrupt_record_is_reported_until_repaired() -> None:
    async with followed() as (process, roster):
        await process.put(KEYS.sub("2"), b"?")
        await process.put(KEYS.producer("aa"), b'{"format":2}')
        await process.put(KEYS.sub("1"), b"?")  # corrupts a valid record
        await process.put(KEYS.sub("3"), OPEN)
        await trio.sleep(1)
        assert set(roster.subs) == {"3"}
        assert not roster.producers
        kinds = {key: type(error) for key, error in roster.damaged.items()}
        assert kinds == {
            KEYS.sub("1"): RecordDamaged,
            KEYS.sub("2"): RecordDamaged,
            KEYS.producer("aa"): NewerFormat,
        }
        await process.put(KEYS.sub("1"), OPEN)
        await process.store.delete(KEYS.sub("2"))
        await process.store.delete(KEYS.producer("aa"))
        await trio.sleep(1)
        assert set(roster.subs) == {"1", "3"}
        assert not roster.damaged


async def test_member_list_resyncs_after_a_watch_gap() -> None:
    async with followed() as (process, roster):
        await process.put(KEYS.consumer("bb"), encode_json(ROLE))
        await process.put(KEYS.producer("aa"), b"?")
        await trio.sleep(1)
        process.client.partition()
        await process.store.delete(KEYS.sub("1"))
        await process.store.delete(KEYS.consumer("bb"))
        await process.store.delete(KEYS.producer("aa"))
        await process.put(KEYS.sub("2"), OPEN)
        await process.store.compact(await process.put("other"))
        process.client.heal()
        await trio.sleep(100)
        assert set(roster.subs) == {"2"}
        assert not roster.consumers
        assert not roster.damaged
