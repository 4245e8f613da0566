"""Run an actor in one of an app's processes at a time, under a distributed lock."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar, Final, Never, final

import trio

from actors._core._inbox import Inbox
from actors._core._recovery import failed_in_handler, record_crash, recovery_of
from actors._core._restart_log import SLOWEST_CRASH_LOOP
from actors._errors import ActorStopped, StartFailed, SystemStopped
from actors._stopping._slow_stop import internal_stop
from actors._supervision._backoff import Backoff
from actors._supervision._policy import one_for_one
from leases import Leases, LeasesError
from lifecycle._util._rate_limited_log import RateLimitedLog

from ._queues import failover_time

if TYPE_CHECKING:
    from actors import ActorContext, Child
    from actors._core._cell import Cell
    from leases import HeldClaim


@final
class _AppBackoff(Backoff):
    """Backs off fully from failed starts and tasks, as in an outage, but only briefly from a crash in a handler.

    One client can cause any number of the latter, and the other clients wait for the restart.
    """

    max_after_message_: ClassVar[float] = 1.0


KEEP_RESTARTING: Final = one_for_one(max_restarts=1_000_000, within=5.0, backoff=_AppBackoff(0.1, max=30.0, jitter=0.2))
"""The strategy of an app. An actor that keeps crashing must not take the jobs and the web server down with it."""

_RETRY: Final = Backoff(0.1, max=5.0, jitter=0.2)
_STABLE_AFTER: Final = 30.0

_HANDOVER_FAILURES: Final = 5
_HANDOVER_AFTER: Final = 10.0
"""A singleton moves to a standby when it has failed that many times in a row, for at least this many seconds."""
_HANDOVER_WITH_BACKLOG_AFTER: Final = 120.0
"""A move loses the queued messages, and gains nothing in an outage that affects every host."""


@final
class _FailureStreak:
    """The consecutive failures of an actor that no request can have caused. Only those may be due to its host."""

    def __init__(self) -> None:
        self.count = 0
        self._since = 0.0
        self._requests = 0

    def add(self, cell: Cell) -> None:
        """Record the failure that has just ended an incarnation."""
        now, recovery = trio.current_time(), recovery_of(cell)
        # A request can also crash a task or a later flush, so any message counts that did not come from a timer.
        before, self._requests = self._requests, cell.handled - recovery.ticks
        took_request = self._requests + failed_in_handler(cell) > before
        was_stable = cell.has_instance and now - recovery.restart_at > SLOWEST_CRASH_LOOP
        if took_request:
            self.count = 0
        elif was_stable or not self.count:
            self.count, self._since = 1, now
        else:
            self.count += 1

    def is_persistent(self, *, has_backlog: bool) -> bool:
        limit = _HANDOVER_WITH_BACKLOG_AFTER if has_backlog else _HANDOVER_AFTER
        return self.count >= _HANDOVER_FAILURES and trio.current_time() - self._since >= limit


@final
class Singleton:
    """An actor body that waits for a distributed lock, and supervises `child` while it holds it."""

    def __init__(self, child: Child[Any], leases: Leases, app: str) -> None:
        self._child = child
        self._claim = leases.claim(f"apps/{app}/singletons/{child.name}", ttl=failover_time(leases.store))
        self._warnings = RateLimitedLog("tenure.app", singleton=child.name)
        self._stopping = trio.Event()
        self._release: trio.Event | None = None
        """Stops the child and frees the lock. None unless the child has started."""

    async def __call__(self, inbox: Inbox[Never], /) -> None:
        self._stopping = trio.Event()
        message: object
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._compete, inbox.context)
            async for message in inbox:
                inbox.refuse(message)
            self._stopping.set()
            if self._release is None:
                nursery.cancel_scope.cancel()
            else:
                self._release.set()

    async def _compete(self, context: ActorContext[Never]) -> None:
        failures = 0
        while not self._stopping.is_set():
            began = trio.current_time()
            try:
                async with self._claim.hold() as held:
                    await self._run_child(context, held)
            except (SystemStopped, ActorStopped):
                return
            except (LeasesError, StartFailed) as error:  # The lock is free again, so another process can try.
                text = "Singleton %s is not running in this process, which will try again: %s"
                cause = error.__cause__ if isinstance(error, StartFailed) else None
                self._warnings.warning(
                    type(error).__name__, text, self._child.name, error, exc_info=cause, failing="run"
                )
                record_crash(context.cell_, error if cause is None else cause)
                failures = 1 if trio.current_time() - began > _STABLE_AFTER else failures + 1
                with trio.move_on_after(_RETRY.delay(failures, context.system.random)):
                    await self._stopping.wait()

    async def _run_child(self, context: ActorContext[Never], held: HeldClaim) -> None:
        """Return when the child has terminated. It is killed if the lock is lost, which cancels this call."""
        supervision = await context.supervise(KEEP_RESTARTING, self._child, name="active")
        self._warnings.recovery.succeeded("run", "Singleton %s is running in this process", self._child.name)
        self._release = release = trio.Event()
        failures = _FailureStreak()

        def on_failure(cell: Cell) -> None:
            failures.add(cell)
            # Without a standby, nothing could be gained, and the child would lose its ref and its queued messages.
            if failures.is_persistent(has_backlog=cell.backlog() > 0) and held.has_waiters_:
                text = "Singleton %s has failed %d times in a row, so it moves to a standby (queued messages lost: %d)."
                self._warnings.warning(
                    "handover", text, self._child.name, failures.count, cell.backlog(), failing="run"
                )
                release.set()

        supervision.on_child_failed_(on_failure)
        try:
            await release.wait()
            with internal_stop():
                await supervision.stop()
        finally:
            self._release = None
            with context.cleanup():
                await supervision.ref.kill()  # noqa: ASYNC102 (shielded)
