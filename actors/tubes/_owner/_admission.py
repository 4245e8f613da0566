"""Admission control: a command runs only when the log has space for its records."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

import trio

from actors.tubes._jobs._large_kick import KICK_STEP
from actors.tubes._wal._records import CHANGE_SIZE
from transport.beanstalk import Bury, Kick, KickJob, Put, Release, ReserveJob

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from actors.tubes._datadir._ids import IdSequences
    from actors.tubes._jobs._tube import ClientState
    from actors.tubes._wal._log import SlotLog
    from transport.beanstalk import Command

OVERHEAD: Final = 512
"""An upper bound on the log bytes of one command, excluding a job body."""

WRITE_COMMANDS: Final = (Put, Release, Bury, Kick, KickJob, ReserveJob)
"""Commands that write to the log and are refused when it is full."""


@final
class WriteAdmission:
    """A check for enough log space and reserved job IDs."""

    __slots__ = ("_log", "_numbers")

    def __init__(self, log: SlotLog, numbers: IdSequences) -> None:
        self._log = log
        self._numbers = numbers

    def fits_batch(self, commands: Sequence[Command]) -> bool:
        """Return whether the whole batch is certain to fit. A fast, conservative check."""
        jobs, size = 0, OVERHEAD * len(commands)
        for command in commands:
            if isinstance(command, Put):
                jobs += 1
                size += len(command.body)
            elif isinstance(command, Kick):
                return False  # it may change many jobs
        return self._log.fits_batch(size) and self._numbers.has(jobs)

    def fits(self, client: ClientState, command: Command) -> bool:
        """Return whether all records of `command`, or of one step of a kick, fit. Deletions always do."""
        if not isinstance(command, WRITE_COMMANDS):
            return True
        jobs, size = _needs(client, command)
        return self._log.admits(size) and self._numbers.has(jobs)

    def admitted_prefix(self, client: ClientState, commands: Sequence[Command]) -> Iterator[Command]:
        """Yield the first command, then further ones while they fit. The session resubmits the rest."""
        for number, command in enumerate(commands):
            if number and not self.fits(client, command):
                return
            yield command

    async def wait_until_fits(self, client: ClientState, command: Command) -> None:
        """Wait until `command` fits or the disk is full.

        If the log fails, wait for the owner's crash instead, because a refusal would look like a full disk to the
        client.
        """
        jobs, size = _needs(client, command)
        log, numbers = self._log, self._numbers
        while not (log.admits(size) and numbers.has(jobs)):  # one may run out while we wait for the other
            if not (await numbers.wait_for_ids(jobs) and await log.wait_for_space(size)):
                break
        if log.has_failed:
            await trio.sleep_forever()


def _needs(client: ClientState, command: Command) -> tuple[int, int]:
    """Return the job IDs and log bytes that a command needs. A size of 0 means one change record."""
    if isinstance(command, Put):
        return 1, len(command.body) + OVERHEAD
    if isinstance(command, Kick) and client.used is not None:
        number = min(command.bound, client.used.kickable, KICK_STEP)
        return 0, number * CHANGE_SIZE if number > 1 else 0
    return 0, 0
