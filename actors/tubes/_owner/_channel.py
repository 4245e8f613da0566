"""The request queue from a frontend to one owner."""

from abc import ABC, abstractmethod
from collections import deque
from typing import final

import trio
from trio.lowlevel import ParkingLot

from actors._errors import ActorCrashed, ActorStopped
from actors._model.core._inline import try_ask_inline
lazy from actors._model.core._ref import Ref

from ._messages import Batch, Envelope, GetStats, OwnerReply, SessionEvent, SessionRef


class OwnerChannel(ABC):
    """A queue of requests that are sent to an owner in batches. While the owner restarts, they wait here.

    Each request is answered once, through `SessionRef.reply`. A session has at most one request in flight, so the
    connection limit bounds the queue.
    """

    def __init__(self) -> None:
        self.requests: deque[Envelope] = deque()
        self.closed_sessions: list[SessionRef] = []
        """Sessions whose jobs and tubes the owner has yet to release."""
        self.is_busy: bool = False
        """Whether any request was unanswered at the end of the last `flush`."""

    async def barrier(self) -> None:
        """Wait until the owner is running and has handled all earlier requests, or has terminated."""
        while True:
            caller = _Caller()
            self.requests.append((caller, 0, GetStats()))
            self.flush()
            await caller.answered.wait()
            if not caller.is_lost:
                return

    @abstractmethod
    def flush(self) -> None:
        """Send what is queued, without blocking, and update `is_busy`."""

    @abstractmethod
    async def run(self) -> None:
        """Deliver what `flush` cannot deliver immediately, until cancelled."""


@final
class LocalChannel(OwnerChannel):
    """The channel to an owner in this process. An idle owner handles the batch inline."""

    def __init__(self, owner: Ref[Batch]) -> None:
        super().__init__()
        self._owner = owner
        self._batch = Batch(self.requests, self.closed_sessions)
        self._sender = ParkingLot()

    def flush(self) -> None:
        """See `OwnerChannel.flush`."""
        try:
            self.is_busy = not try_ask_inline(self._owner, self._batch)
        except ActorCrashed:
            self.is_busy = True
        if self.requests or self.closed_sessions:
            self._sender.unpark()
            self.is_busy = True

    async def run(self) -> None:
        """See `OwnerChannel.run`."""
        while True:
            while not (self.requests or self.closed_sessions):
                await self._sender.park()
            try:
                await self._owner.ask(self._batch)
            except ActorCrashed:
                pass  # the owner has failed the requests that it took, and its successor gets the rest
            except ActorStopped:
                self.closed_sessions.clear()
                while self.requests:
                    session, _, _ = self.requests.popleft()
                    session.reply(OwnerReply(0, [], kind="dismissed"))


@final
class _Caller:
    """A `SessionRef` through which a Trio task waits for one reply."""

    def __init__(self) -> None:
        self.alive = True
        self.answered = trio.Event()
        self.is_lost = False

    def reply(self, answer: OwnerReply | bytes) -> None:
        self.is_lost = isinstance(answer, OwnerReply) and answer.kind == "lost"
        self.answered.set()

    def notify(self, event: SessionEvent) -> None:
        pass
