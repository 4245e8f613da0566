"""Baselines: the closest raw Trio equivalent of each actor operation."""

from contextlib import suppress
from functools import partial

import trio
import trio.testing

from benchmarks._common._harness import Case, Stopwatch, trio_case

#: Messages sent before waiting for the receiver. Must be below the default mailbox capacity.
BURST = 512


class Meter:
    """A message counter that sets `reached` when `count` equals `goal`."""

    def __init__(self) -> None:
        self.count = 0
        self.goal = 0
        self.reached = trio.Event()

    def expect(self, more: int) -> None:
        """Set the goal to `more` messages beyond the current count."""
        self.goal = self.count + more
        self.reached = trio.Event()


def bursts(n: int) -> int:
    """Return the number of bursts closest to `n` messages, at least 1."""
    return max(1, round(n / BURST))


async def _channel_burst(watch: Stopwatch, n: int, *, batched: bool = False) -> int:
    """Send bursts with `send_nowait`, waiting after each for the receiver to catch up.

    A `batched` receiver empties the channel with `receive_nowait` each time it wakes up, instead of yielding per item.
    """
    sender, receiver = trio.open_memory_channel[int](1000)
    meter = Meter()
    batch = list(range(BURST))

    async def receive() -> None:
        async for _ in receiver:
            meter.count += 1
            if meter.count == meter.goal:
                meter.reached.set()

    async def receive_batches() -> None:
        receive_nowait = receiver.receive_nowait
        async for _ in receiver:
            with suppress(trio.WouldBlock):
                while True:
                    meter.count += 1
                    if meter.count == meter.goal:
                        meter.reached.set()
                    receive_nowait()

    async with trio.open_nursery() as nursery, sender:
        nursery.start_soon(receive_batches if batched else receive)
        await trio.testing.wait_all_tasks_blocked()
        send = sender.send_nowait
        with watch:
            for _ in range(bursts(n)):
                meter.expect(BURST)
                for item in batch:
                    send(item)
                await meter.reached.wait()
    return bursts(n) * BURST


async def _channel_pingpong(watch: Stopwatch, n: int) -> None:
    """Time round trips over two unbuffered memory channels."""
    there, requests = trio.open_memory_channel[int](0)
    back, replies = trio.open_memory_channel[int](0)

    async def echo() -> None:
        async for item in requests:
            await back.send(item)

    async with trio.open_nursery() as nursery, there:
        nursery.start_soon(echo)
        await trio.testing.wait_all_tasks_blocked()
        send, receive = there.send, replies.receive
        with watch:
            for item in range(n):
                await send(item)
                await receive()


async def _wake_pingpong(watch: Stopwatch, n: int) -> None:
    """Time two tasks that reschedule each other, the simplest round trip between tasks."""
    parked: list[trio.lowlevel.Task | None] = [None, None]

    def abort(_: object) -> trio.lowlevel.Abort:
        return trio.lowlevel.Abort.SUCCEEDED

    async def swap(mine: int, other: int) -> None:
        parked[mine] = trio.lowlevel.current_task()
        task, parked[other] = parked[other], None
        if task is not None:
            trio.lowlevel.reschedule(task)
        await trio.lowlevel.wait_task_rescheduled(abort)

    async def echo() -> None:
        while True:
            await swap(1, 0)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(echo)
        await trio.testing.wait_all_tasks_blocked()
        with watch:
            for _ in range(n):
                await swap(0, 1)
        nursery.cancel_scope.cancel()


async def _task_with_scope(watch: Stopwatch, n: int) -> None:
    """Start, cancel and await tasks sequentially, each with its own cancel scope."""

    async def idle(scope: trio.CancelScope, up: trio.Event, down: trio.Event) -> None:
        with scope:
            up.set()
            await trio.sleep_forever()
        down.set()

    async with trio.open_nursery() as nursery:
        with watch:
            for _ in range(n):
                scope, up, down = trio.CancelScope(), trio.Event(), trio.Event()
                nursery.start_soon(idle, scope, up, down)
                await up.wait()
                scope.cancel()
                await down.wait()


def cases() -> list[Case]:
    """Return the baselines, each in the family of the cases that it is compared with."""
    return [
        trio_case("raw.channel_burst", "tell", 60_000, _channel_burst),
        trio_case("raw.channel_batched", "tell", 400_000, partial(_channel_burst, batched=True)),
        trio_case("raw.channel_pingpong", "ask", 20_000, _channel_pingpong),
        trio_case("raw.wake_pingpong", "ask", 30_000, _wake_pingpong),
        trio_case("raw.task_with_scope", "spawn_stop", 8_000, _task_with_scope),
    ]
