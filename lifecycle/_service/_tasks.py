"""The heartbeat and server tasks of a service, which keep running until all other tasks have drained."""

from collections.abc import Callable
from typing import Protocol, final

import trio

from lifecycle._tasks._task import TaskHandle
from lifecycle._util._backoff import backoff_delay
from lifecycle._util._exceptions import leaves
from lifecycle._util._logs import get_logger
lazy from lifecycle._report._outcomes import Outcome
lazy from lifecycle._runtime._context import ServiceContext
lazy from lifecycle._tasks._group import TaskGroup

COMPONENT = "service-lifecycle"
HEARTBEAT_EVERY = 1.0
"""Seconds between heartbeats."""

STALL = 1.0
"""Log a warning when a heartbeat is this many seconds late."""

ROLL_BACK_WITHIN = 5.0
"""The timeout for rolling back a failed start, in seconds."""

MIN_POLL_INTERVAL, MAX_POLL_INTERVAL = 0.001, 0.05
"""Bounds of the polling interval while other tasks drain, in seconds."""

_log = get_logger("tenure.lifecycle")


class ServiceServer(Protocol):
    """A server, such as a probe server, that `ServiceLifecycle.start` binds and then runs through shutdown."""

    @property
    def name(self) -> str:
        """The name of its task."""
        ...

    async def bind(self) -> None:
        """Acquire ports or files. If this raises, `close` is called, and `bind` may be retried."""
        ...

    async def serve(self) -> None:
        """Serve until `close`, then finish the requests in flight. Return immediately if already closed.

        Cancellation stops the server immediately. It must release its resources however it exits.
        """
        ...

    def close(self) -> None:
        """Stop accepting requests and release what `bind` acquired. Must be idempotent and safe at any time."""
        ...


@final
class _ServingTask(TaskHandle[None]):
    """A heartbeat or server task, which exits after all other tasks have drained."""

    __slots__ = ("_at_end", "_drained")

    def __init__(self, name: str, group: TaskGroup, drained: trio.Event, at_end: Callable[[], object]) -> None:
        super().__init__(name, group, "service")
        self._drained = drained
        self._at_end = at_end

    def classify(self, returned: bool) -> tuple[Outcome, bool]:
        outcome, timed_out = super().classify(returned)
        if timed_out and not self._drained.is_set():  # It only waited for other tasks, which the report names.
            return "cancelled", False
        return outcome, timed_out

    def settled(self, outcome: Outcome) -> Outcome:
        # This runs even if the task was cancelled before it started, so a bound port is always released.
        self._at_end()
        return outcome


@final
class ServiceTasks:
    """The component in which one lifecycle runs its heartbeat and its servers."""

    def __init__(
        self,
        context: ServiceContext,
        servers: tuple[ServiceServer, ...],
        progress: Callable[[], object],
        on_drained: Callable[[], object],
        failed: Callable[[str], object],
    ) -> None:
        """Create the component. Raises `GroupClosed` or `GroupPoisoned` if `context` is closed."""
        self.context: ServiceContext = context.try_component(COMPONENT)
        self._parent = context.group
        self._servers = servers
        self._progress = progress
        self._on_drained = on_drained
        self._failed = failed
        self._drained = trio.Event()

    async def start(self, at_end: Callable[[], object]) -> None:
        """Bind every server, then start all tasks without yielding.

        Failure or cancellation rolls everything back. On success, `at_end` is called once when the heartbeat exits.
        """
        group = self.context.group
        try:
            await trio.lowlevel.checkpoint()
            for server in self._servers:
                await server.bind()
            group.launch(_ServingTask("heartbeat", group, self._drained, at_end), self._heartbeat)
            for server in self._servers:
                group.launch(_ServingTask(server.name, group, self._drained, server.close), self._serve, server)
        except BaseException:
            for server in self._servers:
                server.close()
            group.close("kill")
            with trio.move_on_after(ROLL_BACK_WITHIN, shield=True):
                await group.wait_over()  # quick, because these tasks never started
            raise

    # -- the tasks

    async def _heartbeat(self) -> None:
        stopping = self.context.stopping
        while not stopping.is_set():
            self._progress()
            due = trio.current_time() + HEARTBEAT_EVERY
            with trio.move_on_at(due):
                await stopping.wait()
            late = trio.current_time() - due
            if late > STALL:
                advice = "unless the process or its machine was paused, run blocking code in a lane"
                _log.warning("the event loop was blocked for %.1f s; %s", late, advice)
        polls = 0
        while not self._others_finished():
            self._progress()
            polls += 1
            await trio.sleep(backoff_delay(polls, MIN_POLL_INTERVAL, MAX_POLL_INTERVAL))
        self._on_drained()
        self._drained.set()

    def _others_finished(self) -> bool:
        """Return whether only heartbeat and server tasks remain under the parent component."""
        for group in self._parent.walk():
            if group.task_count and any(not isinstance(record, _ServingTask) for record in group.records()):
                return False
        return True

    async def _serve(self, server: ServiceServer) -> None:
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(server.serve)
                await self._drained.wait()
                server.close()
        except Exception as exc:
            cause, *others = leaves(exc)
            self._failed(f"the server {server.name} failed: {type(cause).__name__}")
            if others:
                raise
            raise cause from None
