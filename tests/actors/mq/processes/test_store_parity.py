"""Channels behave the same on the embedded store as on etcd with Redis."""

from collections import Counter, defaultdict
from functools import partial
from secrets import token_hex

import attrs
import pytest
from hypothesis import Phase, given, settings, strategies as st

from actors.mq import ChannelClient, Headers, Message, Outgoing, Producer, open_channels
from actors.mq._channel._records import DeadLetterPolicy
from actors.testing import eventually
from tests.leases._etcd import EtcdServer
from tests.leases.payload._redis import RedisServer

DELIVERIES = 3
Lane = tuple[str, int]
"""An ordered stream: one producer's messages of one priority."""


@attrs.frozen
class Put:
    """A message whose delivery fails `fails` times."""

    producer: str
    priority: int
    fails: int
    size: int


@attrs.frozen
class Round:
    """A round of puts, batched by producer.

    One consumer may close with all of them in flight before another finishes them.
    """

    puts: list[Put]
    is_left: bool


puts = st.builds(
    Put, st.sampled_from("ab"), st.sampled_from([0, 0, 1]), st.sampled_from([0, 0, 1, 5]), st.sampled_from([0, 9000])
)
rounds = st.builds(Round, st.lists(puts, min_size=1, max_size=6), st.booleans())


@attrs.define
class Traffic:
    """The observed history of numbered messages. Order is defined only within a lane."""

    handed: defaultdict[Lane, list[tuple[int, int]]] = attrs.field(factory=lambda: defaultdict(list))
    outcomes: Counter[str] = attrs.field(factory=Counter[str])
    dead: set[tuple[int, str]] = attrs.field(factory=set[tuple[int, str]])


async def traffic(kv: ChannelClient, program: list[Round]) -> Traffic:
    """Run a scenario in a new channel."""
    seen, number = Traffic(), 0
    async with kv.producer("jobs", max_deliveries=DELIVERIES) as a, kv.producer("jobs") as b:
        producers: dict[str, Producer] = {"a": a, "b": b}
        for one in program:
            for name, producer in producers.items():
                mine = [put for put in one.puts if put.producer == name]
                await producer.put_many(_message(put, number + place) for place, put in enumerate(mine))
                number += len(mine)
            if one.is_left:
                async with kv.consumer("jobs") as leaves:
                    for _ in one.puts:
                        _note(await leaves.get(), seen)
            async with kv.consumer("jobs") as works:
                left = len(one.puts)
                while left:
                    left -= await _try(await works.get(), seen, returned=one.is_left)
        async with kv.consumer("jobs", dead_letters=True) as reader:
            for _ in range(seen.outcomes["dead"]):
                message = await reader.get()
                assert message.fate is not None
                seen.dead.add((_number(message), message.fate.reason))
                await message.ack()
        seen.outcomes["left"] = (await kv.channel("jobs")).messages
    return seen


def _message(put: Put, number: int) -> Outgoing:
    headers: Headers = {"number": number, "lane": put.producer, "priority": put.priority, "fails": put.fails}
    return Outgoing(b"x" * put.size, headers, priority=put.priority)


def _number(message: Message) -> int:
    number = message.headers["number"]
    assert isinstance(number, int)
    return number


def _note(message: Message, seen: Traffic) -> None:
    lane = str(message.headers["lane"]), int(str(message.headers["priority"]))
    seen.handed[lane].append((_number(message), message.deliveries))


async def _try(message: Message, seen: Traffic, *, returned: bool) -> bool:
    """Ack or nack a message, and return whether that was its last delivery."""
    _note(message, seen)
    if message.deliveries > int(str(message.headers["fails"])):
        await message.ack()
        seen.outcomes["done"] += 1
        return True
    await message.nack()
    is_dead = message.deliveries - returned == DELIVERIES  # an orderly close is not a failed delivery
    seen.outcomes["dead"] += is_dead
    return is_dead


@pytest.mark.row("channels:A116")
@settings(max_examples=10, phases=[Phase.generate])  # examples run in real time
@given(program=st.lists(rounds, min_size=1, max_size=3))
async def test_embedded_and_etcd_stores_deliver_identically(
    etcd: EtcdServer, redis: RedisServer, program: list[Round]
) -> None:
    async with open_channels("embedded:") as kv:
        here = await traffic(kv, program)
    async with open_channels(etcd.url(f"alike-{token_hex(4)}"), payload=redis.url) as kv:
        there = await traffic(kv, program)
    assert here == there
    assert here.outcomes["done"] + here.outcomes["dead"] == sum(len(one.puts) for one in program)
    assert not here.outcomes["left"]


@pytest.mark.parametrize("policy", ["drop_oldest", "drop_newest"])
async def test_dead_letter_limit_matches_across_stores(
    etcd: EtcdServer, redis: RedisServer, policy: DeadLetterPolicy
) -> None:
    async with open_channels(etcd.url(policy), payload=redis.url) as kv:
        there = await too_many_dead_letters(kv, policy)
    async with open_channels("embedded:") as kv:
        assert await too_many_dead_letters(kv, policy) == there == ([7, 8, 9] if policy == "drop_oldest" else [0, 1, 2])


async def too_many_dead_letters(kv: ChannelClient, policy: DeadLetterPolicy) -> list[int]:
    """Fail ten messages with a dead-letter limit of three, and return those that are kept."""
    async with (
        kv.producer("jobs", max_deliveries=1, max_dead_letters=3, dead_letter_policy=policy) as jobs,
        kv.consumer("jobs") as reader,
    ):
        for number in range(10):
            await jobs.put(b"x" * 9000, headers={"number": number})
            await (await reader.get()).nack()
            await reader.flush()
        await eventually(partial(_are_dropped, kv, 7))
        async with kv.consumer("jobs", dead_letters=True) as dead:
            letters = [await dead.get() for _ in range(3)]
        return [_number(letter) for letter in letters]


async def _are_dropped(kv: ChannelClient, count: int) -> bool:
    seen = (await kv.channel("jobs")).dead_letters
    return (seen.messages, seen.dropped) == (10 - count, count)
