"""One client's stream, from the start of its actor until the stream is ready to be closed.

Invariants:

- The actor is ended only by a stop or a drain, never by a kill. So no client can cancel a handler, here or in a hub.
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
from ._input import read_input
from ._output import Output
from ._streams import STREAM_ERRORS
from ._timeouts import Timeouts

if TYPE_CHECKING:
    from collections.abc import Callable

    from actors._core._cell import Cell

    from ._limits import Limits
    from ._log import ServerLog


@final
class Client:
    """The link between a stream and the actor that serves it. Create it before the actor's task first runs.

    `on_ended(actor)` is called when both `serve` and the actor have ended.
    """

    def __init__(
        self, stream: trio.abc.Stream, peer: Any, actor: Cell, limits: Limits, log: ServerLog,
        on_ended: Callable[[Cell], object],
    ) -> None:  # fmt: skip
        self.peer: Any = peer
        self.limits: Limits = limits
        self.log: ServerLog = log
        self._stream = stream
        self._actor = actor
        self._output = Output()
        self._scope = trio.CancelScope()
        self._on_ended = on_ended
        self._is_serving = True
        self._work_deadline = inf
        links_of(actor).exit_callbacks.append(self._on_actor_ended)
        actor.mailbox.on_drop = self._on_message_dropped

    async def serve(self) -> None:
        """Move data in both directions, until the actor has ended and its output is sent, or the client is lost."""
        timeouts = Timeouts(self._actor.system, self.limits, self._on_idle, self._on_write_timeout)
        try:
            with self._scope:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self._receive, timeouts)
                    await self._send(timeouts)
                    nursery.cancel_scope.cancel()
                with trio.move_on_after(self.limits.write_timeout):
                    await linger(self._stream)
            if not self._output.is_empty:  # Only `_limit_wait` ends the scope without discarding the output.
                self._disconnect_for_shutdown()
        finally:
            timeouts.cancel()
            self._output.discard()  # After a kill of the server, a hook would otherwise wait in `write`.
            self._is_serving = False
            if self._actor.exit is None:
                self._actor.end("stop", explicit=False)
            else:
                self._on_ended(self._actor)

    async def write(self, data: bytes | bytearray | memoryview) -> None:
        """See `Connection.write`."""
        output = self._output
        if output.is_full:
            self._limit_wait()
            await output.wait_for_space()
        if output.is_closed:
            await trio.lowlevel.checkpoint()  # A loop of writes must not starve the task that stops its actor.
        else:
            output.append(data)

    async def _receive(self, timeouts: Timeouts) -> None:
        try:
            await read_input(self._stream, self._actor, timeouts)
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
        self._scope.cancel()
        self._output.discard()

    def _on_actor_ended(self, actor: Cell) -> None:
        actor.mailbox.on_drop = None  # A ref keeps the mailbox, which must not keep the stream.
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
        if self._actor.ending is None and self._actor.exit is None:
            self.log.idle(self.peer)
            self._actor.end("drain", explicit=False)

    # -- shutdown

    def disconnect_if_behind(self) -> None:
        """Disconnect the client if its actor has to wait for it."""
        if self._output.is_full:
            self._disconnect_for_shutdown()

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
