"""The loop that runs all sessions of a frontend."""

import socket
from collections.abc import Callable, Sequence
from math import inf
from typing import Final, final

import trio
from trio.lowlevel import ParkingLot, checkpoint, wait_readable

from actors._model.core._timer_queue import TimerEntry, TimerQueue
lazy from actors.tubes._owner._channel import OwnerChannel

from ._poller import Poller
from ._session_task import CloseConnection, SessionTask, WaitReason

type Timeout = tuple[SessionTask, WaitReason]

TIME_SLICE: Final = 0.002
"""Seconds after which the dispatcher yields to other tasks, checked after each round."""

BUSY_TIME_SLICE: Final = 0.0005
"""The time slice while replies depend on another task, such as a log writer. More rounds enlarge its group commit."""

MAX_ROUNDS: Final = 64
"""Rounds per time slice. This is the only limit on a virtual clock."""

MAX_SOCKETS: Final = 64
"""Sockets read per round. The kernel rotates through the ready ones."""

LINGER: Final = 0.001
"""Seconds that a busy dispatcher may block its thread for the next command. This is the resolution of epoll."""


@final
class Dispatcher:
    """A scheduler that serves sessions in rounds: read the ready sockets, send each owner one batch, write the replies.

    Args:
        channels: The channel to each owner.
        clock: The clock for time slices.
        report_crash: Called with the unexpected exception of a session.
    """

    def __init__(
        self, channels: Sequence[OwnerChannel], clock: Callable[[], float], report_crash: Callable[[Exception], None]
    ) -> None:
        self._channels = channels
        self._clock = clock
        self.report_crash: Callable[[Exception], None] = report_crash
        self.sessions: dict[SessionTask, None] = {}
        self.ready: list[tuple[SessionTask, object]] = []
        """Sessions to resume, each with the result of its wait."""
        self.is_idle: bool = False
        """Whether no round is running or scheduled."""
        self.timers: TimerQueue[Timeout] = TimerQueue()
        self._timer_scope = trio.CancelScope()
        self._wakeup = ParkingLot()
        self._poller: Poller | None = None
        self._may_linger = False

    def wake(self) -> None:
        """Schedule a round, after queuing a session or a request."""
        if self.is_idle:
            self.is_idle = False
            self._wakeup.unpark()

    def resume(self, sessions: list[tuple[SessionTask, object]]) -> None:
        """Run each session up to its next wait, and empty the list. An exception closes only that session."""
        for session, result in sessions:
            try:
                session.waits_for = session.steps.send(result)
            except StopIteration, CloseConnection, OSError:
                session.close()
            except Exception as error:
                session.close(error)
        sessions.clear()

    def add_timer(self, deadline: float, session: SessionTask, reason: WaitReason) -> TimerEntry[Timeout]:
        """Wake a session at `deadline`, unless the entry is cancelled in `timers` first."""
        if deadline < self._timer_scope.deadline:
            self._timer_scope.deadline = deadline
        return self.timers.add(deadline, (session, reason))

    def open_poller(self, listeners: Sequence[socket.socket], *, owns_thread: bool) -> Poller:
        """Create the poller for client sockets. Call this before `run`. For `owns_thread`, see `Frontend`."""
        poller = self._poller = Poller()
        self._may_linger = owns_thread and all(
            poller.interrupt_on_connect(listener.fileno()) for listener in listeners if listener.fileno() >= 0
        )
        return poller

    async def run(self) -> None:
        """Serve sessions until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._run_timers)
            if self._poller is not None:
                nursery.start_soon(self._watch_sockets, self._poller)
            while True:
                self.is_idle = self._run_slice(may_linger=False)
                if self.is_idle:
                    await self._wakeup.park()
                else:
                    await checkpoint()

    def close(self) -> None:
        """Close all sessions, and have the owners release their jobs."""
        for session in list(self.sessions):
            session.close()
        for channel in self._channels:
            channel.flush()
        if self._poller is not None:
            self._poller.close()

    async def _run_timers(self) -> None:
        while True:
            with trio.CancelScope(deadline=self.timers.next_due()) as self._timer_scope:
                await trio.sleep_forever()
            for timer in self.timers.pop_due(trio.current_time()):
                session, reason = timer.payload
                session.wake(reason)

    async def _watch_sockets(self, poller: Poller) -> None:
        descriptor = poller.fileno()
        while True:
            began = self._clock()
            await wait_readable(descriptor)
            if self.is_idle:  # otherwise `run` is about to poll
                self.is_idle = False
                # With sparse traffic, lingering would only add a wake-up to each command.
                self.is_idle = self._run_slice(may_linger=self._may_linger and self._clock() - began < LINGER)
                if not self.is_idle:
                    self._wakeup.unpark()

    def _run_slice(self, *, may_linger: bool) -> bool:
        """Run rounds for one time slice. Return False if requests are left for the next one."""
        poller, clock, channels, ready = self._poller, self._clock, self._channels, self.ready
        began = clock()
        timeout, has_requests = 0.0, True
        for _ in range(MAX_ROUNDS):
            if poller is not None:
                for descriptor, events in poller.poll(timeout, MAX_SOCKETS):
                    has_requests = True
                    callback = poller.callbacks.get(descriptor)
                    if callback is None:
                        began = -inf  # a listener: let the frontend accept the client
                    else:
                        callback(events)
            if not has_requests:
                break
            self.resume(ready)
            is_busy = False
            for channel in channels:
                if channel.requests or channel.closed_sessions or channel.is_busy:
                    channel.flush()
                    is_busy |= channel.is_busy
            has_requests = False
            if ready:
                self.resume(ready)
                for channel in channels:
                    if channel.requests or channel.closed_sessions:
                        has_requests = True
            if clock() - began > (BUSY_TIME_SLICE if is_busy else TIME_SLICE):
                break
            timeout = LINGER if may_linger and not (has_requests or is_busy) else 0.0
        return not has_requests
