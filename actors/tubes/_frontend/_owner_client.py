"""Requests from a session to the owners."""

from __future__ import annotations

from typing import TYPE_CHECKING, Concatenate, ParamSpec, final

from actors.tubes._owner._messages import Execute

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from actors._core._ref import Ref
    from actors.tubes._owner._messages import OwnerReply, SessionEvent, SessionMessage
    from transport.beanstalk import Command

    from ._router import CommandRouter
    from ._server_state import ServerState

P = ParamSpec("P")


class CloseConnection(Exception):
    """A signal to close the connection without reporting a server error."""


@final
class OwnerClient:
    """One session's client for all owners.

    It registers the session with an owner on first use and after each owner restart. Methods raise the errors of
    `Ref.ask`, and `CloseConnection` if the session's reservations were lost.
    """

    __slots__ = ("_is_multiprocess", "_known", "_owners", "_router", "_session")

    def __init__(self, session: Ref[SessionEvent], server: ServerState, router: CommandRouter) -> None:
        self._session = session
        self._owners = owners = server.owners
        self._is_multiprocess = server.is_multiprocess
        self._router = router
        self._known = [0] * len(owners)

    def __len__(self) -> int:
        return len(self._owners)

    def execute(self, slot: int, commands: Sequence[Command], late: float = 0.0) -> Awaitable[OwnerReply]:
        """Execute `commands` on the owner of `slot`."""
        return self.ask(slot, Execute, commands, late)

    async def ask(
        self, slot: int, message: Callable[Concatenate[Ref[SessionEvent], int, P], SessionMessage],
        *args: P.args, **kwargs: P.kwargs,
    ) -> OwnerReply:  # fmt: skip
        """Ask an owner. `message` is a request class, whose session and generation arguments are filled in here."""
        while True:
            known = self._known[slot] or await self._register(slot)
            answer: OwnerReply = await self._owners[slot].ask(message(self._session, known, *args, **kwargs))
            if answer.kind == "done":
                if self._is_multiprocess:
                    (self._router.holding.add if answer.holds else self._router.holding.discard)(slot)
                return answer
            if answer.kind == "dismissed" or (self._is_multiprocess and slot in self._router.holding):
                raise CloseConnection  # the session's reservations were lost with the previous owner
            self._known[slot] = 0

    async def register(self, slot: int) -> None:
        """Register the session, and its used and watched tubes, with the owner of `slot`."""
        await self.execute(slot, ())

    def forget(self, slot: int, generation: int) -> None:
        """Discard the registration with an owner incarnation that has crashed."""
        if self._known[slot] == generation:
            self._known[slot] = 0

    async def _register(self, slot: int) -> int:
        if self._is_multiprocess and slot in self._router.holding:
            raise CloseConnection
        answer: OwnerReply = await self._owners[slot].ask(
            Execute(self._session, 0, self._router.registration_commands(slot))
        )
        if answer.kind != "done":
            raise CloseConnection
        self._known[slot] = answer.generation
        return answer.generation
