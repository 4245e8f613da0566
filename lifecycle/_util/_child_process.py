"""A process that this program has started, in a session of its own: killed by its id, and waited for."""

from __future__ import annotations

import os
import signal
import subprocess
from typing import TYPE_CHECKING, final

import trio

if TYPE_CHECKING:
    from collections.abc import Sequence


@final
class ChildProcess:
    """One process, and those that it starts itself in its session."""

    __slots__ = ("_group_killed", "_process")

    def __init__(self, process: trio.Process) -> None:
        self._process = process
        self._group_killed = False

    def __repr__(self) -> str:
        return f"<ChildProcess {self.pid}, {'running' if self.alive else self.status}>"

    @staticmethod
    async def start(command: Sequence[str], fds: tuple[int, ...]) -> ChildProcess:
        """Start a process that gets these files too, and closes their copies here in every case. It reads nothing, and
        writes where the program does. Raises `OSError`. Cancelling leaves none behind."""
        try:
            # Trio cancels this before the process is there, or not at all.
            process = await trio.lowlevel.open_process(
                command,
                stdin=subprocess.DEVNULL,
                pass_fds=fds,
                start_new_session=True,  # so that a kill takes along what it has started itself
            )
        finally:
            for fd in fds:
                os.close(fd)
        return ChildProcess(process)

    @property
    def pid(self) -> int:
        """The id of the process."""
        return self._process.pid

    @property
    def alive(self) -> bool:
        """Whether the process runs, as far as is known."""
        return self.status is None

    @property
    def status(self) -> int | None:
        """What it has ended with: its exit status, or the number of a signal below 0. None while it runs."""
        status = self._process.poll()
        if status is not None:
            # Kill leftovers as soon as the process is reaped: later its ID could belong to an unrelated group.
            self.kill()
        return status

    async def wait(self) -> None:
        """Wait for the process to exit, then kill the programs it left running. A checkpoint;
        cancelling ends only the wait."""
        await self._process.wait()
        self.kill()

    def kill(self) -> None:
        """End the process and those that it has started, now. Sync; may be called again."""
        if not self._group_killed:
            self._group_killed = True
            try:
                os.killpg(self.pid, signal.SIGKILL)
            except (ProcessLookupError, PermissionError):  # macOS reports a group of zombies as EPERM
                self._process.kill()

    async def kill_and_wait(self) -> int | None:
        """Kill the process, wait until it has ended, and return its status. Not ended by cancellation."""
        self.kill()
        with trio.CancelScope(shield=True):
            await self.wait()
        return self.status
