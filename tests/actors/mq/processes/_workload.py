"""A workload whose producer and consumer processes fail at random and are replaced. Tests and soaks share it."""

import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from itertools import count
from random import Random

import attrs
import trio

from ._child import TTL
from ._children import ProcessGroup
from ._controlled import START, CommandFailed, ControlledProcess, ProcessExited

FATES = ("killed", "killed", "left in good order", "slept too long")


@attrs.define(eq=False)
class RandomWorkload:
    """A random workload: call `run`, then check `violations`.

    `seed` determines each process's lifetime and failure. `pause` is the seconds between puts, and `patience` the
    seconds allowed for the final drain. The caller must keep the channel alive, because all members may be dead at
    once.
    """

    stage: ProcessGroup
    seed: int
    ttl: int = TTL
    pause: float = 0.02
    patience: float = START
    counts: Counter[str] = attrs.field(factory=Counter[str])
    _slept: dict[ControlledProcess, float] = attrs.field(factory=dict["ControlledProcess", float])
    _last_put: trio.Event = attrs.field(factory=trio.Event)
    _all_done: trio.Event = attrs.field(factory=trio.Event)

    async def run(self, seconds: float, producers: int = 3, consumers: int = 3) -> None:
        """Run for the given time, then drain the channel."""
        async with trio.open_nursery() as nursery:
            for place in range(consumers):
                nursery.start_soon(self._lives, f"c{place}", self._consume, self._all_done)
            async with trio.open_nursery() as inner:
                for place in range(producers):
                    inner.start_soon(self._lives, f"p{place}", self._produce, self._last_put)
                await trio.sleep(seconds)
                self._last_put.set()
            with suppress(AssertionError):  # reported by violations()
                await self.stage.all_done(self.patience)
            self._all_done.set()
        self.counts["messages: put"] = len(self.stage.names("put"))
        self.counts["messages: handed over again"] = len(self.stage.all("handed")) - len(self.stage.names("handed"))

    # -- process lifetimes

    async def _produce(self, child: ControlledProcess, dice: Random) -> None:
        await child.do("produce", ttl=self.ttl, weight=dice.randint(1, 3))
        await child.do("keep_putting", pause=self.pause)

    async def _consume(self, child: ControlledProcess, dice: Random) -> None:
        await child.do("consume", ttl=self.ttl, prefetch=dice.choice((0, 4, 16)))
        for _ in range(4):
            await child.do("keep_working", pause=self.pause * dice.uniform(0.0, 4.0))

    async def _lives(
        self, place: str, begin: Callable[[ControlledProcess, Random], Awaitable[None]], over: trio.Event
    ) -> None:
        """Replace each process that exits, until `over` is set."""
        dice = Random(f"{self.seed}/{place}")
        for life in count(1):
            if over.is_set():
                return
            child = await self.stage.child(f"{place}.{life}")
            try:
                await begin(child, dice)
            except (CommandFailed, ProcessExited) as error:
                self.counts[f"members: {getattr(error, 'error', 'ended')} at the beginning"] += 1
                await trio.sleep(0.1 * self.ttl)
            else:
                await self._lives_on(child, over, dice)
            if not child.has_ended:
                await child.end()

    async def _lives_on(self, child: ControlledProcess, over: trio.Event, dice: Random) -> None:
        """Wait until the process closes itself or its failure is due."""
        for has_napped in (False, True):
            until = trio.current_time() + dice.uniform(0.2, 1.5) * self.ttl
            while trio.current_time() < until or self._last_put.is_set():  # no failures during the drain
                if over.is_set() or child.has_closed:
                    self.counts[f"members: {'closed themselves' if child.has_closed else 'stayed to the end'}"] += 1
                    return
                await trio.sleep(0.1)
            if not has_napped:
                await child.stop()
                await trio.sleep(dice.uniform(0.0, 0.2) * self.ttl)
                child.resume()
        fate = dice.choice(FATES)
        self.counts[f"members: {fate}"] += 1
        if fate == "killed":
            await child.kill()
        elif fate == "slept too long":
            self._slept[child] = time.monotonic()
            await child.stop()
            await trio.sleep(dice.uniform(1.5, 2.0) * self.ttl)
            child.resume()
            await trio.sleep(0.3 * self.ttl)  # It finds that it was fenced, and rejoins.

    # -- invariants

    def violations(self) -> Iterator[str]:
        """Return the lost and reordered messages.

        The order check skips paused consumers, which may deliver stale prefetched messages, and messages chosen for a
        move to an idle consumer.
        """
        for name in sorted(self.stage.names("put") - self.stage.names("done")):
            yield f"{name} is lost"
        last: dict[str, int] = {}
        seen: set[str] = set()
        moved: set[str] = set()
        for child, event in self.stage.all("handed"):
            moved |= event.moved
            if event.message not in seen and event.at < self._slept.get(child, event.at + 1):
                seen.add(event.message)
                if event.id in moved:
                    continue
                number = int(event.message.rpartition("/")[2])
                if number < last.get(event.place, -1):
                    yield f"{event.message} was handed to {child.name} after number {last[event.place]}"
                last[event.place] = number
