"""Requests from a session to the owners."""

from __future__ import annotations

from typing import TYPE_CHECKING, Concatenate, ParamSpec, final

from actors.tubes._owner._messages import Work

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from actors._core._ref import Ref
    from actors.tubes._owner._messages import Answer, SessionEvent, SessionMessage
    from transport.beanstalk import Command

    from ._router import CommandRouter
    from ._server_state import ServerState

P = ParamSpec("P")


class ConnectionEnds(Exception):
    """A signal to close the connection without reporting a server error."""


@final
class OwnerClient:
    """One session's client for all owners.

    It registers the session with an owner on first use and after each owner restart. Methods raise the errors of
    `Ref.ask`, and `ConnectionEnds` if the session's reservations were lost.
    """

    __slots__ = ("_is_spread", "_known", "_owners", "_route", "_session")

    def __init__(self, session: Ref[SessionEvent], lobby: ServerState, route: CommandRouter) -> None:
        self._session = session
        self._owners = owners = lobby.owners
        self._is_spread = lobby.is_spread
        self._route = route
        self._known = [0] * len(owners)

    def __len__(self) -> int:
        return len(self._owners)

    def work(self, slot: int, commands: Sequence[Command], late: float = 0.0) -> Awaitable[Answer]:
        """Execute `commands` on the owner of `slot`."""
        return self.ask(slot, Work, commands, late)

    async def ask(
        self, slot: int, message: Callable[Concatenate[Ref[SessionEvent], int, P], SessionMessage],
        *args: P.args, **kwargs: P.kwargs,
    ) -> Answer:  # fmt: skip
        """Ask an owner. `message` is a request class, whose session and generation arguments are filled in here."""
        while True:
            known = self._known[slot] or await self._introduce(slot)
            answer = await self._owners[slot].ask(message(self._session, known, *args, **kwargs))
            if answer.kind == "done":
                if self._is_spread:
                    (self._route.holding.add if answer.holds else self._route.holding.discard)(slot)
                return answer
            if answer.kind == "dismissed" or (self._is_spread and slot in self._route.holding):
                raise ConnectionEnds  # the session's reservations were lost with the previous owner
            self._known[slot] = 0

    async def introduce(self, slot: int) -> None:
        """Register the session, and its used and watched tubes, with the owner of `slot`."""
        await self.work(slot, ())

    def forget(self, slot: int, generation: int) -> None:
        """Discard the registration with an owner incarnation that has crashed."""
        if self._known[slot] == generation:
            self._known[slot] = 0

    async def _introduce(self, slot: int) -> int:
        if self._is_spread and slot in self._route.holding:
            raise ConnectionEnds
        answer = await self._owners[slot].ask(Work(self._session, 0, self._route.references(slot)))
        if answer.kind != "done":
            raise ConnectionEnds
        self._known[slot] = answer.generation
        return answer.generation
