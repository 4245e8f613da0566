"""Pass the bytes from a client to its connection's actor, one frame at a time.

Invariants:

- At most one `ClientInput` is in the actor's mailbox, and only `ReadAhead` reads meanwhile. So answers stay in order,
  and TCP slows a client that sends faster than it is served.
- None is sent once a shutdown has begun. So the actor stays open for the messages of others, like any temporary child,
  and the shutdown has at most one request to finish for each client.

Design: The actor gets the whole buffer, and takes the frame itself, because framing is the application's code. Its
exceptions then crash only that actor, and it can depend on the state that the previous frame has left.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, ClassVar, final

import attrs
import trio

from actors._core._current import CURRENT
from actors._core._message import Request
from actors._errors import ActorError, MessageDropped, MessageRefused

from ._read_ahead import ReadAhead

if TYPE_CHECKING:
    from actors._core._cell import Cell

    from ._timeouts import Timeouts


@final
@attrs.define(eq=False)
class ClientInput(Request[None]):
    """Asks a connection to remove the first frame from `buffer`, and to handle it."""

    shield: ClassVar[bool] = True
    """A client that leaves must not cancel its handler, which would cancel that handler's ask of a hub too."""

    buffer: bytearray = attrs.field(repr=False)
    frame: bytes | None = attrs.field(default=None, repr=False)
    """The frame, once the actor has taken it. It is kept here, because the handler may stash this message."""


@final
class Input:
    """The receiving side of one client. `nursery` is the one in which `read` runs."""

    def __init__(self, stream: trio.abc.Stream, actor: Cell, timeouts: Timeouts, nursery: trio.Nursery) -> None:
        self._stream = stream
        self._actor = actor
        self._timeouts = timeouts
        self._nursery = nursery
        self._ahead: ReadAhead | None = None
        self._taking_frames = trio.CancelScope()

    async def read(self) -> None:
        """Pass frames to the actor until the client ends its input, and then drain it. Raises what the stream raises.

        Once the actor takes no more frames, the input is discarded. Otherwise a client that sends all its requests
        before it reads would never get to its last answers.
        """
        CURRENT.set(None)  # The sender of a request is the client, and not the server's actor.
        actor, buffer = self._actor, bytearray()
        with self._taking_frames:
            while data := await (self._ahead or self._stream).receive_some():
                buffer += data
                del data  # An idle client must not keep a block of 64 KiB.
                if not await _pass_frames(buffer, actor, self._timeouts):
                    break
            else:
                if not actor.system.stopping.is_set():  # In a shutdown, it stays open for a hub's backlog.
                    actor.end("drain", explicit=False)
                return
        while await (self._ahead or self._stream).receive_some():
            pass

    def has_ended(self) -> bool:
        """Return whether the input is known to have ended behind the pending request, and keep looking if not."""
        self._ahead = self._ahead or ReadAhead(self._stream, self._nursery, self._timeouts)
        return self._ahead.has_input_ended()

    def discard_stashed_request(self) -> None:
        """If the pending request is stashed, withdraw it, and take no more frames."""
        deferred = self._actor.deferred
        if deferred is not None and any(isinstance(message, ClientInput) for message, _, _ in deferred.stashed):
            self._taking_frames.cancel()


async def _pass_frames(buffer: bytearray, actor: Cell, timeouts: Timeouts) -> bool:
    """Let the actor handle each complete frame in `buffer`, and return whether it takes more."""
    ref, stopping = actor.ref, actor.system.stopping
    timeouts.begin_awaiting_actor()
    try:
        while size := len(buffer):
            if stopping.is_set():
                return False
            await ref.ask(request := ClientInput(buffer))
            if request.frame is not None:
                timeouts.record_frame()
            elif len(buffer) == size:  # Otherwise the actor has skipped some bytes, and a frame may follow them.
                break
        return True
    except MessageRefused:
        text = "cannot receive from its client. The factory in listen(), and context.become(), require a Connection."
        actor.system.log_(actor, logging.ERROR, text)
        actor.end("drain", explicit=False)
    except MessageDropped:
        actor.end("drain", explicit=False)
    except ActorError:  # The actor has crashed or is stopping, which is reported elsewhere.
        pass
    finally:
        timeouts.is_awaiting_actor = False
    return False
