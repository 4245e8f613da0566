"""The base class of local proxies for remote actors."""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING, Any, Final

import trio

from actors._core._actor import Actor
from actors._errors import ActorStopped, InvalidSetting
from actors.node._errors import NotSerializable
from lifecycle._util._released_name import released_as
from lifecycle._util._validation import is_integer

from ._forwarding import ForwardedMessage, InFlightWindow

if TYPE_CHECKING:
    from actors._core._cell import Cell
    from actors._core._inbox import Inbox
    from actors._core._message import Exit
    from actors._core._ref import Ref
    from lifecycle import StopMode


KILL_GRACE: Final = 1.0
"""Seconds allowed for a killed remote actor to clean up, and again for its process to exit."""


def check_ahead(ahead: object) -> None:
    """Raise `InvalidSetting` unless `ahead` is a positive integer."""
    if not is_integer(ahead, 1):
        raise InvalidSetting(f"ahead must be an integer of at least 1 (got {ahead!r})")


@released_as("StandIn")
class ProxyActor(Actor[Any]):
    """An actor that starts a remote actor, forwards messages to it, and mirrors its exit.

    `ahead` is the maximum number of messages in flight, including the one being handled.
    """

    def __init__(self, ahead: int) -> None:
        self._ahead = ahead
        self.remote_stopped = False
        """Whether the remote actor has stopped and will send nothing more."""
        self._requested_stop: StopMode | None = None

    # -- implemented by subclasses

    async def start_remote(self, nursery: trio.Nursery) -> Ref[Any] | None:
        """Start the remote actor, or return None if the proxy is asked to stop first.

        Tasks started in `nursery` must finish on their own after `close_remote`.
        """
        raise NotImplementedError

    def request_stop(self, mode: StopMode) -> None:
        """Ask the remote actor to stop. May be called again with a stronger mode."""
        raise NotImplementedError

    async def close_remote(self) -> None:
        """Kill the remote actor if it still runs, and release its resources. Shielded from cancellation."""
        raise NotImplementedError

    def abandoned(self, forwarded: ForwardedMessage) -> None:
        """Handle a request whose caller has stopped waiting."""
        raise NotImplementedError

    def on_possible_exit(self, forwarded: ForwardedMessage, error: Exception) -> None:
        """Determine whether `error` means that the remote actor is stopping. See `InFlightWindow`."""
        raise NotImplementedError

    def loss_error(self, exit_: Exit) -> Exception | None:
        """Return the error that the proxy fails with when the remote actor is lost."""
        raise NotImplementedError

    # -- lifecycle

    @property
    def cell(self) -> Cell:
        """The proxy's own cell."""
        return self.context.cell_

    def cleanup_deadline(self) -> float:
        """Return the cleanup deadline of a killed remote actor, reserving time for this process's own shutdown."""
        now, deadline = trio.current_time(), self.cell.group.deadline
        return min(now + KILL_GRACE, inf if deadline.end == inf else (max(now, deadline.work) + deadline.end) / 2)

    def _mirror_exit(self, exit_: Exit | None, failure: Exception | None) -> Exception | None:
        """Apply the remote actor's exit to the proxy, and return the error to raise, if any."""
        if self._requested_stop == "drain" and not self.in_flight:
            self.cell.end_inbox()  # Only cleanup was left. A restart would hide its failure.
        if exit_ is None or exit_.kind == "lost":
            if failure is None and exit_ is not None:
                failure = self.loss_error(exit_)
            self.in_flight.requeue_or_fail(failure, known=False, killed=False)
            return failure
        if failure is None and isinstance(exit_.cause, Exception):
            failure = exit_.cause
        self.in_flight.requeue_or_fail(failure, known=True, killed=self._requested_stop == "kill")
        if failure is None and exit_.kind != "finished" and self.cell.ending is None:
            self.context.stop()  # The remote actor stopped itself.
        return failure

    async def __call__(self, inbox: Inbox[Any], /) -> None:
        cell = self.cell
        self.in_flight = InFlightWindow(cell, self._ahead, self.on_possible_exit, self.abandoned)
        failure: Exception | None = None
        remote_actor: Ref[Any] | None = None
        try:
            async with trio.open_nursery() as nursery:
                assert cell.task is not None
                cell.outer_nurseries = len(cell.task.child_nurseries)
                try:
                    remote_actor = await self.start_remote(nursery)
                    if remote_actor is not None:
                        inbox.ready()
                        await self._serve(remote_actor)
                except Exception as error:  # raised below, not in a group
                    failure = error
                finally:
                    if not self.remote_stopped:
                        self._requested_stop = "kill"
                    await self.close_remote()  # noqa: ASYNC102 (shielded, and ends in bounded time)
        finally:
            failure = self._mirror_exit(None if remote_actor is None else remote_actor.box_.cell.exit, failure)
        if failure is not None:
            raise failure

    async def _serve(self, remote_actor: Ref[Any]) -> None:
        """Forward messages until the remote actor stops, without a task or a wait for each message."""
        cell, box, in_flight = self.cell, self.cell.mailbox, self.in_flight
        while not self.remote_stopped:
            mode = cell.ending or ("stop" if cell.leave else None)
            while self._requested_stop is None and mode in (None, "drain") and in_flight.room and box.depth:
                item = box.take()
                if item is None:
                    continue
                _, _, ask = item
                if ask is not None and ask.abandoned:
                    cell.skip(item)
                else:
                    self._forward(remote_actor, in_flight.begin(item, remote_actor.box_.cell))
            if mode is not None and mode != self._requested_stop and (mode != "drain" or not box.depth):
                self._requested_stop = mode
                self.request_stop(mode)
            await box.park()

    def _forward(self, remote_actor: Ref[Any], forwarded: ForwardedMessage) -> None:
        box = remote_actor.box_
        item = (forwarded.message, forwarded.sender, forwarded)
        try:
            if not box.offer(item):
                box.add_blocked_send(item)
        except NotSerializable as error:
            forwarded.end(NotSerializable(self.cell.path, error.message_type, error.problem))
        except ActorStopped:
            forwarded.unsent = True
