"""Sans-I/O routing of a session's commands to slots."""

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
"""Commands that take a job ID. IDs do not encode the slot, so every owner may have to be asked."""
OF_TUBE: Final[frozenset[type[object]]] = frozenset((PauseTube, StatsTube))
OF_NOBODY: Final[frozenset[type[object]]] = frozenset((Refused, RefusedPut))
RESERVING: Final[frozenset[type[object]]] = frozenset((Reserve, ReserveWithTimeout))

PLAIN: Final = OF_USED | OF_JOB | OF_TUBE | OF_NOBODY | RESERVING
"""Commands that can be passed straight to the owner when there is only one."""


@final
class CommandRouter:
    """A session's used and watched tubes, initially `default`, and the routing that follows from them."""

    __slots__ = ("_slot_of", "holding", "is_alone", "last", "used", "watched")

    def __init__(self, slot_of: Callable[[bytes], int], *, is_alone: bool) -> None:
        self._slot_of = slot_of
        self.is_alone: bool = is_alone
        """Whether a single in-process owner has all tubes."""
        home = slot_of(DEFAULT)
        self.used: tuple[bytes, int] = (DEFAULT, home)
        """The used tube and its slot."""
        self.watched: dict[bytes, int] = {DEFAULT: home}
        """The watched tubes and their slots."""
        self.holding: set[int] = set()
        """The slots in which the session may have reserved jobs."""
        self.last: int = home
        """The slot of the most recent job, tried first for commands that take a job ID."""

    def slot_of(self, name: bytes) -> int:
        """Return the slot of a tube."""
        return self._slot_of(name)

    def found(self, slot: int, *, holds: bool) -> None:
        """Record that a job was found in `slot`. `holds` means that the session has reserved it."""
        self.last = slot
        if holds:
            self.holding.add(slot)

    def references(self, slot: int) -> list[Command]:
        """Return the `watch` and `use` commands that register this session with the owner of `slot`."""
        commands: list[Command] = [Watch(name) for name, place in self.watched.items() if place == slot]
        if self.used[1] == slot:
            commands.append(Use(self.used[0]))
        return commands

    def places(self) -> set[int]:
        """Return the slots that a reserve involves: those with watched tubes or reserved jobs."""
        return self.holding.union(self.watched.values())

    def next_run(self, commands: Sequence[Command], start: int, kinds: set[type[object]]) -> tuple[int, int]:
        """Return the slot and end index of the batch that begins at `commands[start]`.

        The batch is empty if that command is not for a single owner. `kinds` is the set of all classes in `commands`.
        """
        if self.is_alone and kinds <= PLAIN:
            return 0, len(commands)
        if len(kinds) == 1 and kinds.isdisjoint(OF_TUBE):  # all commands go to the same slot
            place = self._place(commands[start])
            return self.last if place is None or place < 0 else place, start if place is None else len(commands)
        slot: int | None = None
        end = start
        while end < len(commands):
            if ReserveJob in kinds and end > start and commands[end].__class__ in RESERVING:
                break  # the slots to wait on depend on the result of reserve-job
            place = self._place(commands[end])
            if place is None or (slot is not None and place not in (slot, -1)):
                break
            if place >= 0:
                slot = place
            end += 1
        return self.last if slot is None else slot, end

    def _place(self, command: Command) -> int | None:
        """Return the slot for a command, -1 if any slot will do, or None if it is not for a single owner."""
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
