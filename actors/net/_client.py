"""One client's stream, from the start of its actor until the stream is ready to be closed.

Invariants:

- The actor is ended by a stop or a drain, so that no client can cancel a hub's handler. Only `_orphans` kills it.
- Nothing that a client does raises an exception, here or in an actor that tells the connection something.
- The client receives a prefix of what was written. Whatever would leave a gap disconnects it instead.

Rejected: Reading and writing in tasks of the connection's own actor. A crash or a stop cancels those before the
`stopping` hook, with output still unsent. They would also have to begin in `started`, which the application overrides.
"""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING, Any, final

import trio

from actors._core._links import links_of

from ._closing import linger
from ._input import Input
from ._orphans import Orphan
from ._output import Output
from ._streams import STREAM_ERRORS, has_undelivered_output, transport_of
from ._timeouts import Timeouts

if TYPE_CHECKING:
    from collections.abc import Callable

    from actors._core._cell import Cell
    from actors._stopping._policy import StopPolicy

    from ._limits import Limits
    from ._log import ServerLog


@final
class Client:
    """The link between a stream and the actor that serves it. Create it before the actor's task first runs.

    `on_ended(actor)` is called when both `serve` and the actor have ended. `on_overdue(actor)` is called before
    that if the actor must no longer count toward `max_connections`.
    """

    def __init__(
        self, stream: trio.abc.Stream, peer: Any, actor: Cell, limits: Limits, log: ServerLog,
        on_overdue: Callable[[Cell], object], on_ended: Callable[[Cell], object],
    ) -> None:  # fmt: skip
        self.peer: Any = peer
        self.limits: Limits = limits
        self.log: ServerLog = log
        self._stream = stream
        self._actor = actor
        self._output = Output()
        self._scope = trio.CancelScope()
        self._input: Input | None = None
        self._orphan: Orphan | None = None
        self._on_overdue = on_overdue
        self._on_ended = on_ended
        self._is_serving = True
        self._is_disconnected = False
        self._is_overdue = False
        self._has_been_idle = False
        self.is_server_stopping: bool = False
        self._needs_policy: StopPolicy | None = None
        self._work_deadline = inf
        links_of(actor).exit_callbacks.append(self._on_actor_ended)
        actor.mailbox.on_drop = self._on_message_dropped

    async def serve(self) -> None:
        """Move data in both directions, until the actor has ended and its output is sent, or the client is lost."""
        timeouts = Timeouts(
            self._actor.system, self.limits, self._on_idle, self._on_long_request, self._on_write_timeout
        )
        transport = transport_of(self._stream)  # A TLS stream forgets it when it is unwrapped.
        try:
            with self._scope:
                async with trio.open_nursery() as nursery:
                    self._input = Input(self._stream, self._actor, timeouts, nursery)
                    nursery.start_soon(self._receive, self._input)
                    await self._send(timeouts)
                    nursery.cancel_scope.cancel()
                timeouts.cancel()
                if not await linger(self._stream, self.limits.write_timeout):
                    self.log.write_timed_out(self.peer)
            is_out_of_time = self._scope.cancelled_caught and not self._is_disconnected  # See `_limit_wait`.
            if is_out_of_time and (not self._output.is_empty or has_undelivered_output(transport)):
                self._disconnect_for_shutdown()
        finally:
            timeouts.cancel()
            self._output.discard()  # After a kill of the server, a hook would otherwise wait in `write`.
            self._is_serving = False
            self._input = None
            if self._actor.exit is None:
                timeout = self.limits.idle_timeout
                self._orphan = Orphan(self._actor, timeout, self._on_orphan_overdue, is_overdue=self._is_overdue)
                self._actor.end("stop", explicit=False)
            else:
                self._on_ended(self._actor)

    async def write(self, data: bytes | bytearray | memoryview) -> None:
        """See `Connection.write`."""
        output = self._output
        if output.is_full:
            await self._wait_for_space()
        if output.is_closed:
            await trio.lowlevel.checkpoint()  # A loop of writes must not starve the task that stops its actor.
        else:
            output.append(data)

    async def _wait_for_space(self) -> None:
        self._limit_wait()
        while self._output.is_full:
            with trio.move_on_at(self._progress_deadline()) as wait:
                await self._output.wait_for_progress()
            if wait.cancelled_caught and self._output.is_full:
                self._disconnect_for_shutdown()

    async def _receive(self, client_input: Input) -> None:
        try:
            await client_input.read()
        except STREAM_ERRORS:
            self._disconnect()

    async def _send(self, timeouts: Timeouts) -> None:
        try:
            await self._output.send_to(self._stream, timeouts, self._actor.mailbox)
        except STREAM_ERRORS:
            self._disconnect()

    # -- the ways in which a connection ends

    def _disconnect(self) -> None:
        """Drop the unsent output, and end `serve`. That stops the actor, which is not safe inside a sender's `tell`."""
        self._is_disconnected = True
        self._scope.cancel()
        self._output.discard()

    def _on_actor_ended(self, actor: Cell) -> None:
        actor.mailbox.on_drop = None  # A ref keeps the mailbox, which must not keep the stream.
        if self._orphan is not None:
            self._orphan.cancel()
            self._orphan = None
        if self._is_serving:
            self._output.close()
            self._limit_wait()
        else:
            self._on_ended(actor)

    def _on_message_dropped(self) -> None:
        if not self._scope.cancel_called:
            self.log.mailbox_full(self.peer, self._actor.mailbox.spec)
            self._disconnect()

    def _on_write_timeout(self) -> None:
        self.log.write_timed_out(self.peer)
        self._disconnect()

    def _on_idle(self) -> None:
        actor = self._actor
        if actor.exit is not None or actor.stop_requested:
            return
        if actor.ending is None:
            self.log.idle(self.peer)
            actor.end("drain", explicit=False)
        elif self._has_been_idle:  # It has had a whole `idle_timeout` to end, but is stuck in a hook or a push.
            self._disconnect_as_overdue()
        self._has_been_idle = True

    def _on_long_request(self) -> None:
        # An EOF does not show whether the client has left or has only half-closed, so it has had its time until now.
        may_read = not self._scope.cancel_called and not self._output.is_closed
        if may_read and self._input is not None and self._input.has_ended():
            self._disconnect_as_overdue()

    def _disconnect_as_overdue(self) -> None:
        self._is_overdue = True
        self._disconnect()

    def _on_orphan_overdue(self) -> None:
        self.log.handler_overdue(self.peer)
        self._on_overdue(self._actor)

    # -- shutdown

    def note_server_stopping(self) -> None:
        """From now on, discard a request that the actor has stashed."""
        self.is_server_stopping = True
        self.discard_stashed_request()

    def discard_stashed_request(self) -> None:
        """Treat a stashed request like pipelined input. A drain would report it as lost, which is unhealthy."""
        if self._input is not None:
            self._input.discard_stashed_request()

    def disconnect_if_behind(self, needs_policy: StopPolicy | None) -> None:
        """Disconnect the client if its actor has to wait for it.

        With the policy by which the actors in `needs=` wait, also do so later if the client stalls before they stop.
        """
        self._needs_policy = needs_policy
        if self._output.is_full:
            self._disconnect_for_shutdown()

    def _progress_deadline(self) -> float:
        """Return by when the client must take its next 64 KiB, so that the actor's hook still reaches `needs=`."""
        policy, now = self._needs_policy, trio.current_time()
        if policy is None or now >= policy.cutoff:
            return inf
        # Without a minimum, even the fastest reader would be disconnected just before the cutoff.
        return now + max((policy.cutoff - now) / 2, policy.exchange_timeout)

    def finish_before(self, work_deadline: float) -> None:
        """Keep the client from delaying the server until `work_deadline`. A running handler may still answer it."""
        self._work_deadline = work_deadline
        if self._output.is_full or self._output.is_closed:
            self._limit_wait()

    def _limit_wait(self) -> None:
        """After `finish_before`, give the client half of the remaining time. The actors need the rest to stop."""
        if self._work_deadline < inf:
            self._scope.deadline = min(self._scope.deadline, (trio.current_time() + self._work_deadline) / 2)

    def _disconnect_for_shutdown(self) -> None:
        system = self._actor.system
        self.log.too_slow_for_shutdown(self.peer, round(system.deadline.end - system.deadline.frozen_at_, 3))
        system.note_dropped_("slow clients disconnected")
        self._disconnect()
