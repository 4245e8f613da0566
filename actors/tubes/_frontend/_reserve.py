"""How a session reserves: at one owner, or the best job of several."""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING, final

import trio

from actors.tubes._owner._messages import Claim, FindBest, HungUp, Offered, OwnerLost, Served, Stand, Withdraw
from transport.beanstalk import ReserveWithTimeout
from transport.beanstalk import _replies as say

from ._owner_client import ConnectionEnds

if TYPE_CHECKING:
    from actors._mailbox._inbox import Inbox
    from actors.tubes._owner._messages import SessionEvent
    from transport.beanstalk import Command

    from ._connection import ClientConnection
    from ._connection_counters import ConnectionCounters
    from ._owner_client import OwnerClient
    from ._router import CommandRouter


def deadline_of(command: Command) -> float:
    """When a command that reserves is to give up."""
    return trio.current_time() + command.timeout if isinstance(command, ReserveWithTimeout) else inf


@final
class ReserveCoordinator:
    """Waits for jobs on behalf of one session. A client that ends its side of the connection has waited long enough."""

    __slots__ = ("_contacts", "_inbox", "_number", "_route", "_wire")

    def __init__(
        self, inbox: Inbox[SessionEvent], contacts: OwnerClient, route: CommandRouter, wire: ClientConnection
    ) -> None:
        self._inbox = inbox
        self._contacts = contacts
        self._route = route
        self._wire = wire
        self._number = 0

    async def at_one(self, slot: int, generation: int, command: Command, deadline: float) -> bytes:
        """The reply for a session that waits at one owner, which is the only one that matters to it. `generation` is
        the life of the owner in which it waits."""
        while True:
            event = await self._event(deadline)
            if event is None:
                if (await self._contacts.ask(slot, Withdraw)).is_waiting:
                    return say.TIMED_OUT
                event = await self._next()  # it was served in this very moment, or the owner lost: it hears of that
            if isinstance(event, Served):
                return event.reply
            if isinstance(event, OwnerLost) and (event.slot, event.generation) == (slot, generation):
                self._contacts.forget(slot, generation)
                answer = await self._contacts.work(slot, [command])
                if not answer.is_waiting:
                    return answer.replies[0]
                generation = answer.generation

    async def at_several(self, deadline: float, traffic: ConnectionCounters) -> bytes:
        """The reply for a session whose tubes, or jobs, are at several owners. It counts as waiting when all of them
        know."""
        while True:
            is_last = self._wire.has_hung_up or trio.current_time() >= deadline
            reply = await self._take_best(at_once=is_last)
            if reply is None:
                reply = say.TIMED_OUT if is_last else await self._stand(deadline, traffic)
            if reply is not None:
                return reply
            if not is_last and self._wire.has_hung_up:
                return say.TIMED_OUT  # and no further look: who has gone takes no job that comes now

    async def _take_best(self, *, at_once: bool) -> bytes | None:
        """Reserve the best of all jobs that are ready; None if there is none. What somebody else was quicker to take is
        no reason to give up."""
        while True:
            best: tuple[int, int] | None = None
            is_soon = False
            for slot in sorted(self._route.places()):
                answer = await self._contacts.ask(slot, FindBest, at_once)
                is_soon = is_soon or answer.is_soon
                if not answer.holds:
                    self._route.holding.discard(slot)
                if answer.place is not None and (best is None or answer.place < best[0]):
                    best = answer.place, slot
            if best is None:
                return say.DEADLINE_SOON if is_soon else None
            reply = await self._claim(best[1], best[0])
            if reply is not None:
                return reply

    async def _claim(self, slot: int, place: int) -> bytes | None:
        answer = await self._contacts.ask(slot, Claim, place)
        if not answer.replies:
            return None
        self._route.found(slot, holds=True)
        return answer.replies[0]

    async def _stand(self, deadline: float, traffic: ConnectionCounters) -> bytes | None:
        """Wait at all owners for the first offer. None if that came to nothing, and all is to be looked at again."""
        self._number += 1
        places = sorted(self._route.places())
        for slot in places:
            await self._contacts.ask(slot, Stand, self._number)
        traffic.waiting += 1
        try:
            event = await self._event(deadline)
            while isinstance(event, Offered) and event.number != self._number:
                event = await self._event(deadline)
        finally:
            traffic.waiting -= 1
        reply = None
        if isinstance(event, OwnerLost):
            self._contacts.forget(event.slot, event.generation)
        elif isinstance(event, Offered) and event.place is not None:
            reply = await self._claim(event.slot, event.place)
        for slot in places:
            await self._contacts.ask(slot, Withdraw)
        return reply

    async def _event(self, deadline: float) -> SessionEvent | None:
        """What the session is told next; None when the time is over, or the client has hung up."""
        self._wire.watch(self._hung_up)
        with trio.CancelScope(deadline=deadline):
            while not self._wire.has_hung_up:
                event = await self._next()
                if not isinstance(event, HungUp):
                    return event
        return None

    async def _next(self) -> SessionEvent:
        try:
            event = await self._inbox.__anext__()
        except StopAsyncIteration:
            raise ConnectionEnds from None
        self._inbox.done()  # what the client says next may be long in coming
        return event

    def _hung_up(self) -> None:
        self._inbox.context.ref.tell_quietly_(HungUp())
