"""The scheduled job: it draws the progress bar, kills one worker and reports the recovery."""

from __future__ import annotations

import json
import os
import signal
from contextlib import suppress
from typing import TYPE_CHECKING, TextIO

import attrs
import trio

from actors.demo._display import progress_bar, write_status

from ._worker import KILL_KEY, WORKER_KEYS

if TYPE_CHECKING:
    from leases import CoordinationStore

    from ._manifest import Manifest
    from ._result import FullResult


def announce(terminal: TextIO | None, text: str) -> None:
    """Print a line above the progress bar."""
    if terminal is not None:
        write_status(terminal, f"{text}\n")


@attrs.define
class Monitor:
    """The state of the scheduled job. `finished` is set when all files are recorded and recovery is complete."""

    store: CoordinationStore
    manifest: Manifest
    result: FullResult
    terminal: TextIO | None
    finished: trio.Event = attrs.field(factory=trio.Event)
    _workers: set[int] = attrs.field(factory=set[int])
    _interrupted_path: str | None = None

    async def poll(self) -> None:
        """Run once per tick of the schedule."""
        if self.finished.is_set():
            return
        await self._follow_leases()
        result, saved = self.result, self.manifest.saved
        if result.killed is None:
            await self._kill_if_requested()
        elif self._interrupted_path in saved:
            announce(self.terminal, f"Redelivered and recorded: {self._interrupted_path!r}")
            self._interrupted_path = None
        elif len(saved) == result.files and result.killed not in self._workers:
            self.finished.set()
        if self.terminal is not None and self.terminal.isatty() and not self.finished.is_set():
            counts = f"{len(saved):,}/{result.files:,} files, worker leases: {len(self._workers)}"
            write_status(self.terminal, f"{progress_bar(len(saved), result.files)} {counts}")

    async def _follow_leases(self) -> None:
        page = await self.store.range(WORKER_KEYS)
        workers = {int(entry.key.removeprefix(WORKER_KEYS)) for entry in page.items}
        for pid in sorted(workers - self._workers):
            role = "Worker" if self.result.killed is None else "Replacement worker"
            announce(self.terminal, f"{role} {pid} started and holds a lease.")
        for pid in sorted(self._workers - workers):
            announce(self.terminal, f"The lease of worker {pid} expired.")
        self._workers = workers

    async def _kill_if_requested(self) -> None:
        if (request := await self.store.get(KILL_KEY)) is not None:
            pid, path = json.loads(request.value)
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
            self.result.killed, self._interrupted_path = pid, path
            announce(self.terminal, f"kill -9 {pid}, with a job in flight: {path!r}")
