"""Asks owners on behalf of a session."""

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
    """The connection is to be closed, for a reason that is no mistake of the server."""


@final
class OwnerClient:
    """Asks owners on behalf of one session, and introduces it to those that do not know it: at first, and again after
    they were started anew. Raises what `Ref.ask` does, and `ConnectionEnds` for a session that has lost its jobs."""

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
        """Let an owner carry out commands."""
        return self.ask(slot, Work, commands, late)

    async def ask(
        self, slot: int, message: Callable[Concatenate[Ref[SessionEvent], int, P], SessionMessage],
        *args: P.args, **kwargs: P.kwargs,
    ) -> Answer:  # fmt: skip
        """Ask an owner. `message` is the class of the message; its session and generation are filled in here."""
        while True:
            known = self._known[slot] or await self._introduce(slot)
            answer = await self._owners[slot].ask(message(self._session, known, *args, **kwargs))
            if answer.kind == "done":
                if self._is_spread:
                    (self._route.holding.add if answer.holds else self._route.holding.discard)(slot)
                return answer
            if answer.kind == "dismissed" or (self._is_spread and slot in self._route.holding):
                raise ConnectionEnds  # the owner that knew what it held is gone
            self._known[slot] = 0

    async def introduce(self, slot: int) -> None:
        """Let an owner know of the session, and of what it uses and watches there."""
        await self.work(slot, ())

    def forget(self, slot: int, generation: int) -> None:
        """That life of the owner is over."""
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
