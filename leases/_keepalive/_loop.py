"""The task that sends renewals and detects expired leases."""

from collections.abc import Callable, Mapping
from math import inf
from typing import final

import trio

from leases._errors import StoreUnavailable

lazy from ._log import KeepaliveLog
lazy from ._registry import Registry
lazy from ._registry_entry import Renewal

_NO_REPLIES: Mapping[int, float] = {}


@final
class LeaseClock:
    """The registry's clock: Trio time plus the time that the machine was suspended."""

    __slots__ = ("suspended",)

    def __init__(self, suspended: Callable[[], float]) -> None:
        self.suspended: Callable[[], float] = suspended

    def __call__(self) -> float:
        return trio.current_time() + self.suspended()

    def to_trio_time(self, time: float) -> float:
        """Convert to Trio time, assuming no further suspension."""
        return time - self.suspended()


@final
class RenewalLoop:
    """The renewal loop. Each request has its own task, so a hung request cannot delay loss detection."""

    def __init__(self, registry: Registry, clock: LeaseClock, log: KeepaliveLog, *, look_every: float) -> None:
        self._registry = registry
        self._clock = clock
        self._log = log
        self._poll_interval = look_every
        self._lot = trio.lowlevel.ParkingLot()

    def wake(self) -> None:
        """Make the loop recompute its schedule."""
        self._lot.unpark_all()

    async def run(self) -> None:
        """Run until cancelled, which also cancels requests in flight. The loop can be restarted."""
        registry = self._registry
        registry.resumed(self._clock())
        async with trio.open_nursery() as nursery:
            while True:
                registry.expire(self._clock())
                for renewal in registry.due(self._clock()):
                    nursery.start_soon(self._renew, renewal)
                with trio.CancelScope(deadline=self._next_wakeup()):
                    await self._lot.park()

    def _next_wakeup(self) -> float:
        """Return the next wake-up time, capped so that a system suspend is detected promptly."""
        now = self._clock()
        soonest = self._registry.next_time(now)
        if soonest == inf:
            return inf
        return self._clock.to_trio_time(min(soonest, now + self._poll_interval))

    async def _renew(self, renewal: Renewal) -> None:
        registry = self._registry
        answers: Mapping[int, float] | None = None
        error: Exception | None = None
        sent_at = self._clock()
        try:
            with trio.move_on_after(renewal.limit):
                answers = await renewal.backend.keep_alive(renewal.lease_ids())
        except Exception as exc:
            error = exc
        except BaseException:
            registry.abandoned(renewal, self._clock())
            raise
        now = self._clock()
        if answers is None and error is None:
            error = StoreUnavailable(renewal.state.uid, "keep_alive", f"no reply within {renewal.limit:g} s")
        if error is not None:
            self._log.renewal_failed(renewal, error)
        elif answers:
            self._log.renewed(renewal.state.uid)
        registry.finished(renewal, answers or _NO_REPLIES, error, sent_at, now)
        self.wake()
