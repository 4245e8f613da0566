"""Send requests to the owners of their partitions, and hold them in order while there is none."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from itertools import count
from math import inf
from typing import Any, Final, final

import trio
from trio.lowlevel import Abort, current_task, reschedule, wait_task_rescheduled

from actors._errors import ActorStopped, MailboxFull
from actors._model.core._current import current_cell
from actors._model.core._timer_queue import TimerEntry
from actors.entities._errors import TooManyRequests, path_of, rejected_by_store
from actors.node import DeliveryUnknown, NotDelivered
from lifecycle._util._backoff import backoff_delay
from lifecycle._util._error_observers import report_received
from lifecycle._util._struct import Struct
from lifecycle._util._task_waits import Wait, shows_wait
lazy from actors._model.core._deadlock import Edge
lazy from actors.entities._stores._protocol import EntityId

lazy from ._call import Call, Destination, Result
lazy from ._context import EntityContext

type _Timer = TimerEntry[Callable[[], None]]

FIRST_RETRY_DELAY: Final = 0.005
MAX_RETRY_DELAY: Final = 0.5
TOTAL_LIMIT_FACTOR: Final = 10
"""How many keys must reach `max_queued` before requests for other keys are rejected."""


class _Request(Struct):
    """A call whose caller is still waiting."""

    sequence: int
    deliver: Callable[[Result], None]
    timer: _Timer


class _Route(Struct):
    """The unfinished calls of one key. To keep their order, all that are in flight have the same destination."""

    entity: EntityId
    waiting: dict[Call, None]
    in_flight: int = 0
    destination: Destination | None = None
    reason: str = ""
    """Why calls are waiting."""
    retries: int = 0
    timer: _Timer | None = None


def _wait_of_request(names: Mapping[str, Any]) -> Wait:
    call, now = names["call"], names["self"]._context.clock.now()
    return Wait(path_of(call.entity), type(call.message).__qualname__, now - call.made if call.made > -inf else None)


@final
class Router:
    """The source of this process's requests, and the only place where they wait for an owner."""

    def __init__(self, context: EntityContext) -> None:
        self._context = context
        self._timers = context.system.timers
        self._limit = context.settings.max_queued
        self._placement: Mapping[str, Destination] = {}
        self.on_waiting: Callable[[], None] = lambda: None
        self._routes: dict[EntityId, _Route] = {}
        self._requests: dict[Call, _Request] = {}
        self._dispatched = 0
        """Includes abandoned calls, which use memory until their entity skips them."""
        self._sequence = count()
        self.is_draining: bool = False
        """Whether new requests are accepted only from entities."""
        self._is_closed = False

    @property
    def in_flight(self) -> int:
        return len(self._requests)

    # -- callers

    @shows_wait(_wait_of_request)
    @trio.lowlevel.enable_ki_protection
    async def request(self, call: Call, waited: float = 0.0) -> bytes:
        """Route a request that was made `waited` seconds ago, and return the reply. Cancellation abandons it."""
        call.made = self._context.clock.now() - waited
        task = current_task()
        results: list[Result] = []

        def deliver(result: Result) -> None:
            results.append(result)
            reschedule(task)

        def abort(_: object) -> Abort:
            self.abandon(call)
            return Abort.SUCCEEDED

        call.may_run_inline = self._context.system.inline
        self._submit(call, deliver)
        call.may_run_inline = False
        if call.run_inline is not None:
            try:
                call.run_inline(call)
            except BaseException:
                self.abandon(call)
                raise
        await wait_task_rescheduled(abort)
        result = results.pop()
        if isinstance(result, bytes):
            return result
        if isinstance(result, trio.TooSlowError):
            self._context.counters.timeouts += 1
        else:
            report_received(result, current_cell())
        try:
            raise result
        finally:
            del result  # Avoid a reference cycle between the frame and the exception.

    def wait_edges(self, call: Call) -> list[Edge]:
        """Return what the caller of `call` waits for, in the wait-for graph of local actors."""
        destination = None if call.is_abandoned else self._placement.get(call.partition)
        blocker = None if destination is None else destination.blocker_of(call)
        return [] if blocker is None else [(blocker,)]

    def _submit(self, call: Call, deliver: Callable[[Result], None]) -> None:
        """Accept a call, and pass its result to `deliver` later. Raises `ActorStopped` or `MailboxFull`."""
        if self._is_closed:
            raise ActorStopped(path_of(call.entity))
        total = max(len(self._requests), self._dispatched)
        if total >= self._limit * TOTAL_LIMIT_FACTOR:
            self._context.counters.rejected += 1
            raise TooManyRequests(path_of(call.entity), total, total)
        route = self._routes.get(call.entity)
        if route is None:
            route = self._routes[call.entity] = _Route(call.entity, {})
        elif route.in_flight + len(route.waiting) >= self._limit:
            self._context.counters.rejected += 1
            raise TooManyRequests(path_of(call.entity), self._limit, self._limit)
        timer = self._timers.add(call.deadline, partial(self._expire, call))
        self._requests[call] = _Request(next(self._sequence), deliver, timer)
        if route.waiting or self._dispatch(route, call) is not None:
            route.waiting[call] = None  # An error is delivered by the first retry.
            self._advance(route)

    def abandon(self, call: Call) -> None:
        """Drop a call whose caller has left, and cancel its current attempt. Idempotent."""
        request = self._requests.pop(call, None)
        if request is None:
            return
        self._timers.cancel(request.timer)
        route = self._routes[call.entity]
        if call in route.waiting:
            del route.waiting[call]
            self._advance(route)
        call.abandon()

    def _expire(self, call: Call) -> None:
        if call in self._requests:
            reason = self._context.store_problem or self._routes[call.entity].reason or "no reply yet"
            text = (
                f"Request to entity {path_of(call.entity)} timed out and may have been applied. Last status: {reason}"
            )
            self._give_up(call, trio.TooSlowError(text))

    def _give_up(self, call: Call, error: Exception) -> None:
        deliver = self._requests[call].deliver
        self.abandon(call)
        deliver(error)

    # -- destinations

    def finish(self, call: Call, result: Result, /) -> None:
        route = self._routes[call.entity]
        route.in_flight -= 1
        route.retries = 0
        self._dispatched -= 1
        self._deliver(call, result)
        self._advance(route)

    def retry(self, call: Call, reason: str, /) -> None:
        if call.is_abandoned or (call.may_be_applied and call.request_id is None):
            self.finish(call, DeliveryUnknown(path_of(call.entity), reason))
            return
        route = self._routes[call.entity]
        route.in_flight -= 1
        self._dispatched -= 1
        route.waiting[call] = None
        route.reason = reason
        self._advance(route)

    def _deliver(self, call: Call, result: Result) -> None:
        request = self._requests.pop(call, None)
        if request is not None:
            self._timers.cancel(request.timer)
            if call.may_be_applied and isinstance(result, NotDelivered | MailboxFull):
                reason = result.why if isinstance(result, NotDelivered) else "the entity is overloaded"
                result = DeliveryUnknown(path_of(call.entity), reason)
            request.deliver(result)

    # -- routing

    def place(self, placement: Mapping[str, Destination]) -> None:
        """Replace the destinations of all partitions."""
        self._placement = placement
        self.flush()

    def waiting(self) -> dict[str, list[EntityId]]:
        """Return the partitions for which calls are waiting, each with the entities whose turns made those calls."""
        found: dict[str, list[EntityId]] = {}
        for route in self._routes.values():
            for call in route.waiting:
                found.setdefault(call.partition, []).extend(call.callers)
        return found

    def flush(self) -> None:
        """Retry all waiting calls now."""
        for route in [route for route in self._routes.values() if route.waiting]:
            self._flush(route)

    def _flush(self, route: _Route) -> None:
        if route.timer is not None:
            self._timers.cancel(route.timer)
            route.timer = None
        if route.in_flight or not route.waiting:  # Calls in flight may still come back, and would be overtaken.
            return
        calls = sorted(route.waiting, key=lambda call: self._requests[call].sequence)
        is_awaited = False
        for call in reversed(calls):  # An awaited call also waits for all earlier calls.
            is_awaited = is_awaited or call.is_awaited
            call.is_awaited = is_awaited
        for call in calls:
            refusal = self._dispatch(route, call)
            if isinstance(refusal, str):
                route.reason = refusal
                break
            del route.waiting[call]
            if refusal is not None:
                self._deliver(call, refusal)
        else:
            route.reason = ""
        self._advance(route)

    def _dispatch(self, route: _Route, call: Call) -> str | Exception | None:
        """Try to send a call. The result is that of `Destination.submit`."""
        destination, error = self._placement.get(call.partition), self._context.store_error
        if route.in_flight and destination is not route.destination:
            return "the partition is moving"
        if call.unanswered_by is not None and call.unanswered_by.is_lost:
            call.owner_lost()
        refusal = "its partition has no owner yet" if destination is None else destination.submit(call)
        if error is not None and isinstance(refusal, str):
            return rejected_by_store(call.entity, error)
        if refusal is None:
            route.destination = destination
            route.in_flight += 1
            self._dispatched += 1
        return refusal

    def _advance(self, route: _Route) -> None:
        """Once nothing is in flight, schedule the waiting calls or forget the route."""
        if route.in_flight:
            return
        if not route.waiting:
            del self._routes[route.entity]
        elif route.timer is None:
            route.retries += 1
            delay = backoff_delay(route.retries, FIRST_RETRY_DELAY, MAX_RETRY_DELAY)
            route.timer = self._timers.call_after(delay, partial(self._flush, route))
            self.on_waiting()

    # -- shutdown

    def close(self) -> None:
        """Fail all current and future requests."""
        self._is_closed = self.is_draining = True
        for call in list(self._requests):
            if call in self._requests:  # Failing one call may abandon those of its handler.
                is_unsent = call in self._routes[call.entity].waiting and not call.may_be_applied
                error = NotDelivered if is_unsent else DeliveryUnknown
                why = "the entities were shut down" + (" after its handler had started" if call.has_started else "")
                if not call.has_started:  # Otherwise its entity reports the turn.
                    self._context.system.losses.note(f"requests to {call.entity[0]} left without a reply")
                self._give_up(call, error(path_of(call.entity), why))
