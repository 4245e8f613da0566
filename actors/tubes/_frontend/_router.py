"""Which owner a session's next commands are for. Plain."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

from actors.tubes._jobs._tube import DEFAULT
from transport.beanstalk import (
    Bury,
    Delete,
    Kick,
    KickJob,
    PauseTube,
    Peek,
    PeekBuried,
    PeekDelayed,
    PeekReady,
    Put,
    Refused,
    RefusedPut,
    Release,
    Reserve,
    ReserveJob,
    ReserveWithTimeout,
    StatsJob,
    StatsTube,
    Touch,
    Use,
    Watch,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from transport.beanstalk import Command


OF_USED: Final[frozenset[type[object]]] = frozenset((Put, PeekReady, PeekDelayed, PeekBuried, Kick))
OF_JOB: Final[frozenset[type[object]]] = frozenset((Delete, Release, Bury, Touch, Peek, KickJob, ReserveJob, StatsJob))
"""They name a job, and may have to ask every owner for it."""
OF_TUBE: Final[frozenset[type[object]]] = frozenset((PauseTube, StatsTube))
OF_NOBODY: Final[frozenset[type[object]]] = frozenset((Refused, RefusedPut))
RESERVING: Final[frozenset[type[object]]] = frozenset((Reserve, ReserveWithTimeout))

PLAIN: Final = OF_USED | OF_JOB | OF_TUBE | OF_NOBODY | RESERVING
"""What an owner can carry out alone, if it is the only one."""


@final
class CommandRouter:
    """What a session uses and watches, and so where its commands go. It begins with the tube `default` for both."""

    __slots__ = ("_slot_of", "holding", "is_alone", "last", "used", "watched")

    def __init__(self, slot_of: Callable[[bytes], int], *, is_alone: bool) -> None:
        self._slot_of = slot_of
        self.is_alone: bool = is_alone
        """Whether one owner has all tubes."""
        home = slot_of(DEFAULT)
        self.used: tuple[bytes, int] = (DEFAULT, home)
        """The used tube and its slot."""
        self.watched: dict[bytes, int] = {DEFAULT: home}
        """The watched tubes and their slots."""
        self.holding: set[int] = set()
        """The slots of which it may hold jobs."""
        self.last: int = home
        """Where it has got a job last: most commands that name one are for that slot."""

    def slot_of(self, name: bytes) -> int:
        """The slot of a tube."""
        return self._slot_of(name)

    def found(self, slot: int, *, holds: bool) -> None:
        """A job that was named, or wanted, was there; `holds` if the session has it now."""
        self.last = slot
        if holds:
            self.holding.add(slot)

    def references(self, slot: int) -> list[Command]:
        """The commands that tell the owner of a slot which of its tubes the session uses and watches."""
        commands: list[Command] = [Watch(name) for name, place in self.watched.items() if place == slot]
        if self.used[1] == slot:
            commands.append(Use(self.used[0]))
        return commands

    def places(self) -> set[int]:
        """The slots that a wait for a job concerns."""
        return self.holding.union(self.watched.values())

    def next_run(self, commands: Sequence[Command], start: int, kinds: set[type[object]]) -> tuple[int, int]:
        """The slot that the next command is for, and where the commands for another slot begin. No command if the next
        one is not for a single owner. `kinds` are the classes of all of `commands`."""
        if self.is_alone and kinds <= PLAIN:
            return 0, len(commands)
        if len(kinds) == 1 and kinds.isdisjoint(OF_TUBE):  # then all of them go where the next one does
            place = self._place(commands[start])
            return self.last if place is None or place < 0 else place, start if place is None else len(commands)
        slot: int | None = None
        end = start
        while end < len(commands):
            if ReserveJob in kinds and end > start and commands[end].__class__ in RESERVING:
                break  # where the session is to wait depends on where that job is
            place = self._place(commands[end])
            if place is None or (slot is not None and place not in (slot, -1)):
                break
            if place >= 0:
                slot = place
            end += 1
        return self.last if slot is None else slot, end

    def _place(self, command: Command) -> int | None:
        """The slot for a command; None if it is not for one alone, -1 if any will do."""
        kind = command.__class__
        if kind in OF_USED:
            return self.used[1]
        if kind in OF_JOB:
            return self.last
        if kind in RESERVING:
            places = self.places()
            return next(iter(places)) if len(places) == 1 else None
        if isinstance(command, (PauseTube, StatsTube)):
            return self._slot_of(command.tube)
        return -1 if kind in OF_NOBODY else None
