"""What a message costs when producers and consumers are in one process, beside a memory channel."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from itertools import count
from typing import Final

import trio

from actors.mq import Consumer, open_kv_client
from benchmarks._common._harness import Case, Watch, trio_case
from benchmarks.channels._engines import as_array
from benchmarks.channels._sizes import SHAPES, SIZES

LARGE: Final = 7 * 1024**2
FULL: Final = 64
"""A capacity that keeps producers waiting."""

Step = Callable[[], Awaitable[object]]


async def _flow(watch: Watch, n: int, puts: Sequence[Step], takes: Sequence[Step]) -> int:
    """A task for each way to put, and one for each way to take; it ends when all messages were taken."""
    each = max(1, n // len(puts))
    n = each * len(puts)
    left = count(1)

    async def produce(put: Step) -> None:
        for _ in range(each):
            await put()

    async def consume(take: Step) -> None:
        while True:
            await take()
            if next(left) == n:
                nursery.cancel_scope.cancel()

    with watch:
        async with trio.open_nursery() as nursery:
            for put in puts:
                nursery.start_soon(produce, put)
            for take in takes:
                nursery.start_soon(consume, take)
    return n


async def _memory_channel(watch: Watch, n: int, size: int, producers: int, consumers: int) -> int:
    sender, receiver = trio.open_memory_channel[bytes](256)  # as many as a consumer has in hand
    return await _flow(watch, n, [partial(sender.send, b"x" * size)] * producers, [receiver.receive] * consumers)


async def _channel(
    watch: Watch,
    n: int,
    size: int,
    producers: int,
    consumers: int,
    *,
    arrays: bool = False,
    capacity: int | None = None,
) -> int:
    body = b"x" * size
    payload = {"frames": as_array(body)} if arrays else body

    async def take(consumer: Consumer) -> None:
        message = await consumer.get()
        await message.ack()

    async with open_kv_client() as client:
        ends = [await client.open_producer("bench", capacity=capacity) for _ in range(producers)]
        takes = [partial(take, await client.open_consumer("bench")) for _ in range(consumers)]
        puts = [partial(producer.put, payload) for producer in ends]
        return await _flow(watch, n, puts, takes)


def cases() -> list[Case]:
    """All sizes and shapes, each in a family with its memory channel; and a channel that is always full."""
    found: list[Case] = []
    for shape, (producers, consumers) in SHAPES.items():
        for label, size in SIZES.items():
            family = f"{shape}.{label}"
            theirs = partial(_memory_channel, size=size, producers=producers, consumers=consumers)
            ours = partial(_channel, size=size, producers=producers, consumers=consumers)
            found += [
                trio_case(f"trio.{family}", family, 20_000, theirs),
                trio_case(f"embedded.{family}", family, 10_000, ours),
            ]
    full = partial(_channel, size=SIZES["1K"], producers=1, consumers=1, capacity=FULL)
    return [*found, trio_case("embedded.full.1K", "1to1.1K", 10_000, full)]


def large_cases(*, quick: bool = False) -> list[Case]:
    """7 MiB by eight producers: bytes, which are not copied, and arrays, which are once, since they may be changed."""
    return [
        trio_case(
            f"embedded.7M.{consumers}.{'arrays' if arrays else 'bytes'}",
            "large",
            400,
            partial(_channel, size=LARGE, producers=8, consumers=consumers, arrays=arrays, capacity=FULL),
        )
        for consumers in ((1,) if quick else (1, 2, 4, 8))
        for arrays in (False, True)
    ]
