"""Sans-I/O routing of a session's commands to slots."""

from collections.abc import Callable, Sequence
from typing import Final, final

from actors.tubes._job_store._tube import DEFAULT
from transport._beanstalk import (
    Bury,
    Command,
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

USED_TUBE_COMMANDS: Final[frozenset[type[object]]] = frozenset((Put, PeekReady, PeekDelayed, PeekBuried, Kick))
JOB_COMMANDS: Final[frozenset[type[object]]] = frozenset(
    (Delete, Release, Bury, Touch, Peek, KickJob, ReserveJob, StatsJob)
)
"""Commands that take a job ID. IDs do not encode the slot, so every owner may have to be asked."""
NAMED_TUBE_COMMANDS: Final[frozenset[type[object]]] = frozenset((PauseTube, StatsTube))
REFUSED_COMMANDS: Final[frozenset[type[object]]] = frozenset((Refused, RefusedPut))
BLOCKING_RESERVES: Final[frozenset[type[object]]] = frozenset((Reserve, ReserveWithTimeout))

OWNER_COMMANDS: Final = USED_TUBE_COMMANDS | JOB_COMMANDS | NAMED_TUBE_COMMANDS | REFUSED_COMMANDS | BLOCKING_RESERVES
"""Commands that can be passed straight to the owner when there is only one."""


@final
class CommandRouter:
    """A session's used and watched tubes, initially `default`, and the routing that follows from them."""

    __slots__ = ("holding", "is_single_owner", "last", "slot_of", "used", "watched")

    def __init__(self, slot_of: Callable[[bytes], int], *, is_single_owner: bool) -> None:
        self.slot_of: Callable[[bytes], int] = slot_of
        """Maps a tube name to its slot."""
        self.is_single_owner: bool = is_single_owner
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

    def found(self, slot: int, *, holds: bool) -> None:
        """Record that a job was found in `slot`. `holds` means that the session has reserved it."""
        self.last = slot
        if holds:
            self.holding.add(slot)

    def registration_commands(self, slot: int) -> list[Command]:
        """Return the `watch` and `use` commands that register this session with the owner of `slot`."""
        commands: list[Command] = [Watch(name) for name, target in self.watched.items() if target == slot]
        if self.used[1] == slot:
            commands.append(Use(self.used[0]))
        return commands

    def reserve_slots(self) -> set[int]:
        """Return the slots that a reserve involves: those with watched tubes or reserved jobs."""
        return self.holding.union(self.watched.values())

    def next_batch(self, commands: Sequence[Command], start: int, kinds: set[type[object]]) -> tuple[int, int]:
        """Return the slot and end index of the batch that begins at `commands[start]`.

        The batch is empty if that command is not for a single owner. `kinds` is the set of all classes in `commands`.
        """
        if self.is_single_owner and kinds <= OWNER_COMMANDS:
            return 0, len(commands)
        if len(kinds) == 1 and kinds.isdisjoint(NAMED_TUBE_COMMANDS):  # all commands go to the same slot
            target = self._target_slot(commands[start])
            return self.last if target is None or target < 0 else target, start if target is None else len(commands)
        slot: int | None = None
        end = start
        while end < len(commands):
            if ReserveJob in kinds and end > start and commands[end].__class__ in BLOCKING_RESERVES:
                break  # the slots to wait on depend on the result of reserve-job
            target = self._target_slot(commands[end])
            if target is None or (slot is not None and target not in (slot, -1)):
                break
            if target >= 0:
                slot = target
            end += 1
        return self.last if slot is None else slot, end

    def _target_slot(self, command: Command) -> int | None:
        """Return the slot for a command, -1 if any slot will do, or None if it is not for a single owner."""
        kind = command.__class__
        if kind in USED_TUBE_COMMANDS:
            return self.used[1]
        if kind in JOB_COMMANDS:
            return self.last
        if kind in BLOCKING_RESERVES:
            reserve_slots = self.reserve_slots()
            return next(iter(reserve_slots)) if len(reserve_slots) == 1 else None
        if isinstance(command, (PauseTube, StatsTube)):
            return self.slot_of(command.tube)
        return -1 if kind in REFUSED_COMMANDS else None
