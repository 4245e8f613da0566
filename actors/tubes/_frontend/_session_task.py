"""Suspension and resumption of a session.

A Trio task switch costs more than executing a command, so a session is a generator instead of a task. It yields what it
waits for and is resumed with the result. Read `yield from` as `await`.
"""

from collections.abc import Generator
from math import inf
from typing import Any, Literal

from actors.tubes._owner._messages import OwnerLost, SessionEvent

lazy from ._dispatcher import Dispatcher

type WaitReason = Literal["input", "output", "reply", "event"]
"""The reason that a session is suspended.

- *input*: data from the client. The result is empty at EOF.
- *output*: the completion of a write that blocked.
- *reply*: the `OwnerReply` to its request.
- *event*: a new entry in `SessionTask.events`, or the client's hangup.
"""

type Steps[T] = Generator[WaitReason, Any, T]
"""An operation of a session that may wait, and returns a `T`."""


class CloseConnection(Exception):
    """A signal to close the connection without reporting a server error."""


class SessionTask:
    """The running generator of one session, and the `SessionRef` by which owners know it."""

    __slots__ = ("_dispatcher", "alive", "events", "steps", "waits_for")

    def __init__(self, dispatcher: Dispatcher) -> None:
        self._dispatcher = dispatcher
        self.alive: bool = True
        self.waits_for: WaitReason | None = None
        """None if the session is scheduled or closed."""
        self.events: list[SessionEvent] = []

    def start(self, steps: Steps[None]) -> None:
        """Run `steps` up to its first wait."""
        self.steps: Steps[None] = steps
        self._dispatcher.sessions[self] = None
        self._dispatcher.resume([(self, None)])
        self._dispatcher.wake()

    def close(self, error: Exception | None = None) -> None:
        """Run the session's `finally` blocks, and report `error` as a crash. Idempotent."""
        if error is not None:
            self._dispatcher.report_crash(error)
        if self.alive:
            self.alive, self.waits_for = False, None
            del self._dispatcher.sessions[self]
            self.steps.close()
            self._dispatcher.wake()

    def wait(self, reason: WaitReason, deadline: float) -> Steps[Any]:
        """Wait for `reason` and return its result, or return None at `deadline` on the Trio clock."""
        if deadline == inf:
            return (yield reason)
        timer = self._dispatcher.add_timer(deadline, self, reason)
        try:
            return (yield reason)
        finally:
            self._dispatcher.timers.cancel(timer)

    def next_event(self, deadline: float = inf) -> Steps[SessionEvent | None]:
        """Return the oldest event. Return None at `deadline`, or if the client hangs up during the wait."""
        if not self.events:
            yield from self.wait("event", deadline)
        return self.events.pop(0) if self.events else None

    def wake(self, reason: WaitReason, result: object = None) -> bool:
        """Schedule the session if it waits for `reason`, and return whether it did."""
        if self.waits_for != reason:
            return False
        self.schedule(result)
        return True

    def schedule(self, result: object) -> None:
        """End the session's current wait with `result`. It runs in the dispatcher's current or next round."""
        self.waits_for = None
        dispatcher = self._dispatcher
        dispatcher.ready.append((self, result))
        if dispatcher.is_idle:
            dispatcher.wake()

    reply = schedule

    def notify(self, event: SessionEvent) -> None:
        """See `SessionRef.notify`."""
        if isinstance(event, OwnerLost):  # an idle session reads no events, so keep only the latest of each slot
            self.events = [old for old in self.events if not (isinstance(old, OwnerLost) and old.slot == event.slot)]
        self.events.append(event)
        self.wake("event")
