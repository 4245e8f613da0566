"""The actor that stands in the tree for one that runs elsewhere: its ref, its mailbox and its supervisor are here."""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING, Any, Final

import trio

from actors._core._actor import Actor
from actors._errors import ActorStopped, InvalidSetting
from actors.node._errors import NotPortable

from ._forwarding import ForwardedMessage, InFlightWindow

if TYPE_CHECKING:
    from actors._core._cell import Cell
    from actors._core._message import Exit
    from actors._core._ref import Ref
    from actors._mailbox._inbox import Inbox
    from lifecycle import StopMode


GRACE: Final = 1.0
"""Seconds that an actor elsewhere has to end after it was told to end at once, and its process to go after that."""


def check_ahead(ahead: object) -> None:
    """Raise `InvalidSetting` unless so many messages may be there at a time."""
    if isinstance(ahead, bool) or not isinstance(ahead, int) or ahead < 1:
        raise InvalidSetting(f"ahead is a number of messages, 1 or more, not {ahead!r}")


class StandIn(Actor[Any]):
    """Starts the actor, gives it what comes into the mailbox here, and ends when it has ended, in the same way.

    `ahead` is how many messages may be there at a time, the one in hand included.
    """

    def __init__(self, ahead: int) -> None:
        self._ahead = ahead
        self.over = False
        """Whether the actor there has ended, and nothing comes from it any more."""
        self._told: StopMode | None = None

    # -- what depends on where that is

    async def arrive(self, nursery: trio.Nursery) -> Ref[Any] | None:
        """Start the actor; None if it was told to end meanwhile. What is started in `nursery` must end by itself once
        `depart` is over."""
        raise NotImplementedError

    def tell_end(self, mode: StopMode) -> None:
        """Tell the actor there to end. Sync; may be called again with a stronger mode."""
        raise NotImplementedError

    async def depart(self) -> None:
        """The actor here is done: leave nothing behind. `over` afterwards. Not ended by cancellation."""
        raise NotImplementedError

    def abandoned(self, errand: ForwardedMessage) -> None:
        """Nobody waits for the answer any more. Sync."""
        raise NotImplementedError

    def doubted(self, errand: ForwardedMessage, error: Exception) -> None:
        """See `InFlightWindow`."""
        raise NotImplementedError

    def loss(self, exit_: Exit) -> Exception | None:
        """What the actor here fails with when that there was lost."""
        raise NotImplementedError

    # -- its life

    @property
    def cell(self) -> Cell:
        """The actor here."""
        return self.context.cell_

    def last_moment(self) -> float:
        """Until when the actor there may clean up, told to end at once: this process needs a part of the time that is
        left for its own end."""
        now, deadline = trio.current_time(), self.cell.group.deadline
        return min(now + GRACE, inf if deadline.end == inf else (max(now, deadline.work) + deadline.end) / 2)

    def _follow(self, exit_: Exit | None, failure: Exception | None) -> Exception | None:
        """The actor there has ended so, and the one here is to end in the same way. Returns what it fails with."""
        if self._told == "drain" and not self.errands:
            self.cell.end_inbox()  # Only cleanup was left. A restart would hide its failure.
        if exit_ is None or exit_.kind == "lost":
            if failure is None and exit_ is not None:
                failure = self.loss(exit_)
            self.errands.give_back(failure, known=False, killed=False)
            return failure
        if failure is None and isinstance(exit_.cause, Exception):
            failure = exit_.cause
        self.errands.give_back(failure, known=True, killed=self._told == "kill")
        if failure is None and exit_.kind != "finished" and self.cell.ending is None:
            self.context.stop()  # as it has done itself
        return failure

    async def __call__(self, inbox: Inbox[Any], /) -> None:
        cell = self.cell
        self.errands = InFlightWindow(cell, self._ahead, self.doubted, self.abandoned)
        failure: Exception | None = None
        there: Ref[Any] | None = None
        try:
            async with trio.open_nursery() as nursery:
                assert cell.task is not None
                cell.outer_nurseries = len(cell.task.child_nurseries)
                try:
                    there = await self.arrive(nursery)
                    if there is not None:
                        inbox.ready()
                        await self._serve(there)
                except Exception as error:  # raised below, not in a group
                    failure = error
                finally:
                    if not self.over:
                        self._told = "kill"
                    await self.depart()  # noqa: ASYNC102 (shielded, and ends in bounded time)
        finally:
            failure = self._follow(None if there is None else there.box_.cell.exit, failure)
        if failure is not None:
            raise failure

    async def _serve(self, there: Ref[Any]) -> None:
        """Pass on what comes, until the actor there has ended. No task and no wait for a message, as long as there may
        be more of them there."""
        cell, box, errands = self.cell, self.cell.box, self.errands
        while not self.over:
            mode = cell.ending or ("stop" if cell.leave else None)
            while self._told is None and mode in (None, "drain") and errands.room and box.depth:
                item = box.take()
                if item is not None and item[2] is not None and item[2].abandoned:
                    cell.skip(item)
                elif item is not None:
                    self._pass(there, errands.begin(item, there.box_.cell))
            if mode is not None and mode != self._told and (mode != "drain" or not box.depth):
                self._told = mode
                self.tell_end(mode)
            await box.park()

    def _pass(self, there: Ref[Any], errand: ForwardedMessage) -> None:
        box = there.box_
        item = (errand.message, errand.sender, errand)
        try:
            if not box.offer(item):
                box.add_blocked_send(item)
        except NotPortable as error:
            errand.end(NotPortable(self.cell.path, error.message_type, error.problem))
        except ActorStopped:
            errand.unsent = True
