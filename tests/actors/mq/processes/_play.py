"""Producers and consumers in processes that end in every way, at any time, and are replaced: the same for a test of
seconds and for a soak of minutes."""

from __future__ import annotations

import time
from collections import Counter
from contextlib import suppress
from itertools import count
from random import Random
from typing import TYPE_CHECKING

import attrs
import trio

from ._child import TTL
from ._told import START, Ended, Refused

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterator

    from ._children import Stage
    from ._told import Told

FATES = ("killed", "killed", "left in good order", "slept too long")


@attrs.define(eq=False)
class Play:
    """`run` it, then ask for `complaints`. `seed` decides who lives how long, and how it ends.

    `pause` is what a producer waits between two messages, in seconds; consumers do a few at a time, about as fast.
    `patience` is how many seconds the last messages may take. Somebody else has to keep the channel, or all may be dead
    at once, and the messages with them.
    """

    stage: Stage
    seed: int
    ttl: int = TTL
    pause: float = 0.02
    patience: float = START
    counts: Counter[str] = attrs.field(factory=Counter[str])
    _slept: dict[Told, float] = attrs.field(factory=dict["Told", float])
    _last_put: trio.Event = attrs.field(factory=trio.Event)
    _all_done: trio.Event = attrs.field(factory=trio.Event)

    async def run(self, seconds: float, producers: int = 3, consumers: int = 3) -> None:
        """Play for so long, then let everything be done that was put."""
        async with trio.open_nursery() as nursery:
            for place in range(consumers):
                nursery.start_soon(self._lives, f"c{place}", self._consume, self._all_done)
            async with trio.open_nursery() as inner:
                for place in range(producers):
                    inner.start_soon(self._lives, f"p{place}", self._produce, self._last_put)
                await trio.sleep(seconds)
                self._last_put.set()
            with suppress(AssertionError):  # there will be complaints
                await self.stage.all_done(self.patience)
            self._all_done.set()
        self.counts["messages: put"] = len(self.stage.names("put"))
        self.counts["messages: handed over again"] = len(self.stage.all("handed")) - len(self.stage.names("handed"))

    # ---------------------------------------------------------------- lives

    async def _produce(self, child: Told, dice: Random) -> None:
        await child.do("produce", ttl=self.ttl, weight=dice.randint(1, 3))
        await child.do("keep_putting", pause=self.pause)

    async def _consume(self, child: Told, dice: Random) -> None:
        await child.do("consume", ttl=self.ttl, prefetch=dice.choice((0, 4, 16)))
        for _ in range(4):
            await child.do("keep_working", pause=self.pause * dice.uniform(0.0, 4.0))

    async def _lives(self, place: str, begin: Callable[[Told, Random], Awaitable[None]], over: trio.Event) -> None:
        """One after the other, until it is `over`."""
        dice = Random(f"{self.seed}/{place}")
        for life in count(1):
            if over.is_set():
                return
            child = await self.stage.child(f"{place}.{life}")
            try:
                await begin(child, dice)
            except (Refused, Ended) as error:
                self.counts[f"members: {getattr(error, 'error', 'ended')} at the beginning"] += 1
                await trio.sleep(0.1 * self.ttl)
            else:
                await self._lives_on(child, over, dice)
            if not child.has_ended:
                await child.end()

    async def _lives_on(self, child: Told, over: trio.Event, dice: Random) -> None:
        """Until it has closed itself, or something happens to it."""
        for has_napped in (False, True):
            until = trio.current_time() + dice.uniform(0.2, 1.5) * self.ttl
            while trio.current_time() < until or self._last_put.is_set():  # from then on nothing happens to anybody
                if over.is_set() or child.has_closed:
                    self.counts[f"members: {'closed themselves' if child.has_closed else 'stayed to the end'}"] += 1
                    return
                await trio.sleep(0.1)
            if not has_napped:
                await child.stop()
                await trio.sleep(dice.uniform(0.0, 0.2) * self.ttl)
                child.go_on()
        fate = dice.choice(FATES)
        self.counts[f"members: {fate}"] += 1
        if fate == "killed":
            await child.kill()
        elif fate == "slept too long":
            self._slept[child] = time.monotonic()
            await child.stop()
            await trio.sleep(dice.uniform(1.5, 2.0) * self.ttl)
            child.go_on()
            await child.says("closed")

    # ---------------------------------------------------------------- what must be true

    def complaints(self) -> Iterator[str]:
        """What was lost, and what has come before an earlier message of its producer.

        Who has slept may have had messages at hand when it woke, and others have them too: they do not count. Nor do
        messages that were moved to an idle consumer.
        """
        for name in sorted(self.stage.names("put") - self.stage.names("done")):
            yield f"{name} is lost"
        last: dict[str, int] = {}
        seen: set[str] = set()
        for child, event in self.stage.all("handed"):
            if event.message not in seen and event.at < self._slept.get(child, event.at + 1):
                seen.add(event.message)
                if event.is_moved:
                    continue
                number = int(event.message.rpartition("/")[2])
                if number < last.get(event.place, -1):
                    yield f"{event.message} was handed to {child.name} after number {last[event.place]}"
                last[event.place] = number
