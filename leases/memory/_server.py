"""The one store that all clients talk to: its clock, whether it runs, and what is still to be done."""

from __future__ import annotations

from functools import partial
from heapq import heappop, heappush
from math import inf
from typing import TYPE_CHECKING, NoReturn, TypeVar

import attrs
import trio

from .._errors import StoreError
from ._engine import Engine

if TYPE_CHECKING:
    from collections.abc import Callable
    from random import Random

    from leases._store._values import StoreLimits

    from ..payload import MemoryPayloads
    from ._keyspace import Retention
    from ._watch import MemoryWatch

_Result = TypeVar("_Result")


class Server:
    """An engine and the time. Nothing runs by itself: whoever calls, or wakes from a wait, brings it up to date."""

    def __init__(
        self,
        uid: str,
        *,
        limits: StoreLimits,
        random: Random,
        retention: Retention,
        quota: int,
    ) -> None:
        self.uid: str = uid
        self.limits: StoreLimits = limits
        self.running: bool = True
        self.stops: int = 0
        self._random = random
        self._retention = retention
        self._quota = quota
        self._start_at: float = inf
        self._late: list[tuple[float, int, Callable[[float], object]]] = []
        self._order: int = 0
        self._watches: dict[MemoryWatch, None] = {}
        self._ahead: list[Callable[[], None]] = []  # what is to be done before anybody looks
        self._payloads: MemoryPayloads | None = None
        self.engine: Engine = self._new()

    @property
    def payloads(self) -> MemoryPayloads:
        """The payload store that goes with it."""
        if self._payloads is None:
            from ..payload import MEMORY_PAYLOAD_LIMITS, MemoryPayloads

            self._payloads = MemoryPayloads(limits=attrs.evolve(MEMORY_PAYLOAD_LIMITS, min_ttl=self.limits.min_ttl))
        return self._payloads

    def now(self) -> float:
        """The time, and the store is up to date with it."""
        if self._ahead:
            self.catch_up()
        now = trio.current_time()
        if not self.running and self._start_at <= now:
            self._start(self._start_at)
        if self.running:
            while self._late and self._late[0][0] <= now:
                time, _, effect = heappop(self._late)
                self.engine.advance(time)
                attempt(effect, time)  # nobody waits for its answer any more
            self.engine.advance(now)
        return now

    def before_next(self, call: Callable[[], None]) -> None:
        """Run `call` once before the next read or write of the store. It must not block or raise."""
        self._ahead.append(call)

    def catch_up(self) -> bool:
        """Run the pending `before_next` callbacks and return whether there were any."""
        ahead, self._ahead = self._ahead, []
        for call in ahead:
            call()
        return bool(ahead)

    def next_event(self) -> float:
        """When `now` has something to do next."""
        if not self.running:
            return self._start_at
        return min(self.engine.next_expiry(), self._late[0][0] if self._late else inf)

    def later(self, delay: float, effect: Callable[[float], object]) -> None:
        """Do something after a time; it is given the time. What is due while the store is down is not done."""
        self._order += 1
        heappush(self._late, (trio.current_time() + delay, self._order, effect))
        self.planned()

    def planned(self) -> None:
        """Something is to happen that may be earlier than what the watches wait for."""
        time = self.next_event()
        for watch in self._watches:
            watch.wake_by(time)

    # ---------------------------------------------------------------- up and down

    def stop(self) -> None:
        """Go down, and end all watches: no lease ends while the store is down. May be repeated."""
        self.now()
        self._start_at = inf
        if self.running:
            self.running = False
            self.stops += 1
            for watch in tuple(self._watches):
                watch.lose("the store went down")

    def start(self, *, after: float = 0.0) -> None:
        """Come up again, now or after a time: every lease has its whole TTL from then on."""
        if not self.running:
            self._start_at = trio.current_time() + after
            self.now()

    def restart(self, *, empty: bool = False, down: float = 0.0) -> None:
        """Go down, and come up after a time."""
        self.stop()
        if empty:
            self.empty()
        self.start(after=down)

    def empty(self) -> None:
        """Forget everything: a new cluster, whose revisions begin again."""
        self.engine = self._new()
        self._late.clear()

    def _start(self, time: float) -> None:
        self.running = True
        self._start_at = inf
        self.engine.renew_all(time)
        while self._late and self._late[0][0] < time:
            heappop(self._late)

    def _new(self) -> Engine:
        return Engine(self.uid, random=self._random, retention=self._retention, quota=self._quota)

    # ---------------------------------------------------------------- watches

    @property
    def watches(self) -> int:
        return len(self._watches)

    def add_watch(self, watch: MemoryWatch) -> None:
        self._watches[watch] = None

    def drop_watch(self, watch: MemoryWatch) -> None:
        """It has ended. May be repeated."""
        self._watches.pop(watch, None)


def attempt(effect: Callable[[float], _Result], now: float) -> Callable[[], _Result]:
    """Do something to the store now, and hold its answer: what is returned gives the result, or raises the refusal."""
    try:
        result = effect(now)
    except StoreError as error:
        return partial(_refuse, error)
    return lambda: result


def _refuse(error: StoreError) -> NoReturn:
    raise error
