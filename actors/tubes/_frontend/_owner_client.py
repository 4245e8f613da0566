"""Requests from a session to the owners."""

from __future__ import annotations

from typing import TYPE_CHECKING, final

from actors.tubes._owner._messages import Execute, GetStats

from ._session_task import CloseConnection

if TYPE_CHECKING:
    from collections.abc import Sequence

    from actors.tubes._owner._messages import OwnerReply, OwnerRequest, OwnerStats, SessionRef
    from transport.beanstalk import Command

    from ._router import CommandRouter
    from ._server_state import ServerState
    from ._session_task import Steps


class OutcomeUnknown(CloseConnection):
    """An owner crashed while a request was in flight."""


@final
class OwnerClient:
    """One session's client for all owners.

    It registers the session with an owner on first use and after each owner restart. Methods raise `OutcomeUnknown`,
    and `CloseConnection` if the session's reservations were lost.
    """

    __slots__ = ("_channels", "_is_multiprocess", "_router", "_session", "generations")

    def __init__(self, session: SessionRef, server: ServerState, router: CommandRouter) -> None:
        self._session = session
        self._channels = server.owners
        self._is_multiprocess = server.is_multiprocess
        self._router = router
        self.generations: dict[int, int] = {}
        """For each slot that the session has contacted, the owner incarnation that it is registered with, or 0."""

    def __len__(self) -> int:
        return len(self._channels)

    def execute(self, slot: int, commands: Sequence[Command], late: float = 0.0) -> Steps[OwnerReply]:
        """Execute `commands` on the owner of `slot`."""
        return self.ask(slot, Execute(commands, late))

    def ask(self, slot: int, request: OwnerRequest) -> Steps[OwnerReply]:
        """Send a request to the owner of `slot` and return its reply."""
        while True:
            generation = self.generations.get(slot) or (yield from self.register(slot))
            self._channels[slot].requests.append((self._session, generation, request))
            answer: OwnerReply = yield "reply"
            if self.was_executed(slot, answer):
                return answer

    def was_executed(self, slot: int, answer: OwnerReply) -> bool:
        """Check a reply. Return False if the owner has restarted and the request must be sent again."""
        if answer.kind == "done":
            if self._is_multiprocess:
                (self._router.holding.add if answer.holds else self._router.holding.discard)(slot)
            return True
        if answer.kind == "lost":
            raise OutcomeUnknown(f"the owner of slot {slot} crashed before it replied")
        if answer.kind == "dismissed":
            raise CloseConnection
        self.generations[slot] = 0
        return False

    def register(self, slot: int) -> Steps[int]:
        """Register the session, and its used and watched tubes, with the owner of `slot`. Return its generation."""
        if self._is_multiprocess and slot in self._router.holding:
            raise CloseConnection  # the session's reservations were lost with the previous owner
        self.generations[slot] = 0
        self._channels[slot].requests.append((self._session, 0, Execute(self._router.registration_commands(slot))))
        answer: OwnerReply = yield "reply"
        if not self.was_executed(slot, answer):
            raise CloseConnection
        self.generations[slot] = answer.generation
        return answer.generation

    def forget(self, slot: int, generation: int) -> None:
        """Discard the registration with an owner incarnation that has crashed."""
        if self.generations.get(slot) == generation:
            self.generations[slot] = 0

    def collect_stats(self) -> Steps[list[OwnerStats]]:
        """Return the statistics of every owner, retrying after an owner crash."""
        gathered: list[OwnerStats] = []
        while len(gathered) < len(self._channels):
            self._channels[len(gathered)].requests.append((self._session, 0, GetStats()))
            answer: OwnerReply = yield "reply"
            if answer.stats is not None:
                gathered.append(answer.stats)
            elif answer.kind == "dismissed":
                raise CloseConnection
        return gathered

    def close(self) -> None:
        """Have the owners release the session's jobs and tubes."""
        for slot in self.generations:
            self._channels[slot].closed_sessions.append(self._session)
