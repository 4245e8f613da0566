"""The tally actor, which owns all of the pipeline's state."""

from collections.abc import Mapping
from pathlib import Path

import trio

from actors import Actor, Exit, handles

from ._checkpoint import Checkpoint, save
from ._files import File
from ._messages import Counted, Failed, HowFar, Progress, Save


class Tally(Actor[Counted | Failed | Save | HowFar]):
    """An actor that collects per-file results and checkpoints them.

    It saves at startup, every `every` seconds and at shutdown. A failed save aborts the run.
    """

    def __init__(self, expected: Mapping[str, File], resumed: Checkpoint, path: Path, every: float) -> None:
        self._root = resumed.root
        self._counted = dict(resumed.counted)
        self._failed = dict(resumed.failed)
        self._pending = expected.keys() - self._counted.keys() - self._failed.keys()
        self._expected = len(expected)
        self._lines = sum(each.counts.lines for each in self._counted.values())
        self._recovered = 0
        self._path = path
        self._every = every
        self._unsaved = False

    async def started(self) -> None:
        await self._save()
        self.context.send_every(self._every, Save())

    async def stopping(self, reason: Exit) -> None:
        if not reason.failed:
            await self._save()

    @handles(Counted)
    def add(self, msg: Counted) -> None:
        if msg.file.path in self._pending:
            self._counted[msg.file.path] = msg
            self._lines += msg.counts.lines
            self._recovered += msg.crashes
            self._mark_done(msg.file.path)

    @handles(Failed)
    def add_failed(self, msg: Failed) -> None:
        if msg.path in self._pending:
            self._failed[msg.path] = msg.reason
            self._mark_done(msg.path)

    def _mark_done(self, path: str) -> None:
        self._pending.discard(path)
        self._unsaved = True

    @handles(HowFar)
    def progress(self, _: HowFar) -> Progress:
        return Progress(self._expected - len(self._pending), self._expected, self._lines, self._recovered)

    @handles(Save)
    async def save(self, _: Save) -> None:
        if self._unsaved:
            await self._save()

    async def _save(self) -> None:
        self._unsaved = False
        # The write runs in a thread. Shallow copies suffice because the values are immutable.
        snapshot = Checkpoint(self._root, not self._pending, dict(self._counted), dict(self._failed))
        await trio.to_thread.run_sync(save, self._path, snapshot)
