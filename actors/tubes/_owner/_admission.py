"""Whether a log has room for what commands would write. They are begun only if it has."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

import trio

from actors.tubes._wal._records import CHANGE_SIZE
from transport.beanstalk import Bury, Kick, KickJob, Put, Release, ReserveJob

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from actors.tubes._datadir._ids import IdSequences
    from actors.tubes._jobs._tube import ClientState
    from actors.tubes._wal._log import SlotLog
    from transport.beanstalk import Command

OVERHEAD: Final = 512
"""Bytes that a new job needs in the log beside its body, or any other command, at most."""

CHANGING: Final = (Put, Release, Bury, Kick, KickJob, ReserveJob)
"""They write into the log, and are refused without room."""


@final
class WriteAdmission:
    """The room in a log, and the ids that may be given."""

    __slots__ = ("_log", "_numbers")

    def __init__(self, log: SlotLog, numbers: IdSequences) -> None:
        self._log = log
        self._numbers = numbers

    def is_ample(self, commands: Sequence[Command]) -> bool:
        """Whether all of them surely have room, one after the other."""
        jobs, size = 0, OVERHEAD * len(commands)
        for command in commands:
            if isinstance(command, Put):
                jobs += 1
                size += len(command.body)
            elif isinstance(command, Kick):
                return False  # it may change many jobs
        return self._log.is_ample(size) and self._numbers.has(jobs)

    def is_there(self, guest: ClientState, command: Command) -> bool:
        """Whether there is room for all that this command would write. There always is for deletions."""
        if not isinstance(command, CHANGING):
            return True
        jobs, size = _needs(guest, command)
        return self._log.admits(size) and self._numbers.has(jobs)

    def while_there(self, guest: ClientState, commands: Sequence[Command]) -> Iterator[Command]:
        """The first command, and those after it until one lacks room: the session asks again for the rest."""
        for number, command in enumerate(commands):
            if number and not self.is_there(guest, command):
                return
            yield command

    async def make(self, guest: ClientState, command: Command) -> None:
        """Wait until there is room for a command, or none can be had. Never returns if the log fails meanwhile: its
        owner crashes then, and a client would take it for a full disk."""
        jobs, size = _needs(guest, command)
        log, numbers = self._log, self._numbers
        while not (log.admits(size) and numbers.has(jobs)):  # others may take what one wait has made, during the next
            if not (await numbers.make(jobs) and await log.make_room(size)):
                break
        if log.has_failed:
            await trio.sleep_forever()


def _needs(guest: ClientState, command: Command) -> tuple[int, int]:
    """How many ids a command takes, and its room in the log; 0 is for one change."""
    if isinstance(command, Put):
        return 1, len(command.body) + OVERHEAD
    if isinstance(command, Kick) and guest.used is not None:
        number = min(command.bound, len(guest.used.buried) or guest.used.delays)
        return 0, number * CHANGE_SIZE if number > 1 else 0
    return 0, 0
