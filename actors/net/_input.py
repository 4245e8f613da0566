"""Pass the input of a client to its connection's actor, one frame at a time, and count what is not passed.

Invariants:

- At most one `ClientInput` is in the actor's mailbox, and only a limited amount is read meanwhile. So answers stay in
  order, and TCP slows a client that sends faster than it is served.
- None is sent once a shutdown has begun. So the actor stays open for the messages of others, like any temporary child,
  and the shutdown has at most one request to finish for each client. For the exception, see `_one_way`.

Design: The actor takes the frame itself, because framing is the application's code. Its exceptions then crash only that
actor, and it can depend on the state that the previous frame has left.

Rejected: Handling several pipelined frames in one turn. Telling each to a hub would then overflow its mailbox.
"""

import logging
from abc import ABC, abstractmethod
from math import inf
from typing import Any, ClassVar, final

import attrs
import trio

from actors._errors import ActorCrashed, ActorError, MessageDropped, MessageRefused
from actors._model.core._current import CURRENT
from actors._model.core._message import Request
from lifecycle._util._error_observers import report_caught
lazy from actors._model.core._cell import Cell

lazy from ._connection import Connection
lazy from ._limits import Limits
lazy from ._timeouts import Timeouts


@final
@attrs.define(eq=False)
class ClientInput(Request[None]):
    """Asks a connection to take the next frame of its client, and to handle it."""

    shield: ClassVar[bool] = True
    """A client that leaves must not cancel its handler, which would cancel that handler's ask of a hub too."""

    frame: Any = attrs.field(default=None, repr=False)
    """The frame, once the actor has taken it. It is kept here, because the handler may stash this message."""


class Input(ABC):
    """The receiving side of one client."""

    def __init__(self, actor: Cell, limits: Limits, timeouts: Timeouts) -> None:
        self._actor = actor
        self._limits = limits
        self._timeouts = timeouts
        self._now = actor.system.clock_
        self._taking_frames = trio.CancelScope()
        self._discarded: int = 0
        self._last_frame_size = 0
        self.outlasts_stop: bool = limits.one_way
        """Whether frames are still passed while the server is stopping."""
        self.waiting_since: float = inf
        """Since when all input has been handled and nothing has arrived, or `inf`."""

    @property
    @abstractmethod
    def unhandled_bytes(self) -> int:
        """The size of what was read and not handled. An incomplete frame counts only with `one_way`."""

    @abstractmethod
    def take_frame(self, connection: Connection[Any]) -> object:
        """Remove the next frame and return it, or return None. This runs in the actor."""

    @abstractmethod
    def has_ended(self, nursery: trio.Nursery) -> bool:
        """Return whether the input is known to have ended behind the pending request. If not, look in `nursery`."""

    @abstractmethod
    async def discard_rest(self) -> None:
        """Count the remaining input as unhandled, until it ends. Raises what the stream raises."""

    @abstractmethod
    async def _pass_frames(self) -> bool:
        """Like `pass_frames`, but raise the errors of an ask."""

    async def pass_frames(self) -> bool:
        """Return True at the end of the input, or False if the actor takes no more. Raises what the stream raises."""
        CURRENT.set(None)  # The sender of a request is the client, and not the server's actor.
        actor = self._actor
        try:
            with self._taking_frames:
                return await self._pass_frames()
        except MessageRefused:
            text = (
                "cannot receive from its client. The factory in listen(), and context.become(), require a Connection."
            )
            actor.system.log_(actor, logging.ERROR, text)
            actor.end("drain", explicit=False)
        except MessageDropped:
            actor.end("drain", explicit=False)
        except ActorCrashed as crashed:  # It is logged, but this task has received it in place of the application.
            report_caught(crashed, actor.path, actor.system)
        except ActorError:  # The actor is stopping.
            pass
        finally:
            self._timeouts.is_awaiting_actor = False
        return False

    def _may_pass_in_shutdown(self) -> bool:
        return self.outlasts_stop and self._actor.ending is None

    def count_discarded(self, size: int) -> None:
        """Add to `unhandled_bytes`."""
        self._discarded += size

    def discard_stashed_request(self) -> None:
        """If the pending request is stashed, withdraw it, and take no more frames."""
        deferred = self._actor.deferred
        if deferred is None or self._taking_frames.cancel_called:
            return
        if any(isinstance(message, ClientInput) for message, _, _ in deferred.stashed):
            self._discarded += self._last_frame_size
            self._taking_frames.cancel()
