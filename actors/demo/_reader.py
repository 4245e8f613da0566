"""The reader actor, which passes one file at a time through the workers to the tally."""

from functools import partial
from pathlib import Path

import trio

from actors import Actor, ActorCrashed, ActorStopped, NoMembers, Pool, Ref, handles
from lifecycle._util._text import describe_error

from ._counts import Counts, Sum, is_binary
from ._errors import FileChanged, FileError
from ._files import open_file, read_block, reason_of
from ._messages import Count, Counted, Failed, Read

MAX_ATTEMPTS = 5
"""Attempts for a block that crashes its worker, and for a file that changes while it is read."""


class Reader(Actor[Read]):
    """An actor that reads files in threads, retries after worker crashes, and reports each file exactly once.

    It stops if the workers or the tally have stopped. The file in flight is then left for the next run.
    """

    def __init__(
        self, root: Path, workers: Pool[Count], tally: Ref[Counted | Failed], threads: trio.CapacityLimiter
    ) -> None:
        self._root = root
        self._workers = workers
        self._tally = tally
        # Reads share no state, so a cancelled one can safely finish in the background.
        self._in_thread = partial(trio.to_thread.run_sync, limiter=threads, abandon_on_cancel=True)

    @handles(Read)
    async def read(self, msg: Read) -> None:
        try:
            await self._tally.send(await self._outcome(msg.path))
        except ActorStopped, NoMembers:
            self.context.stop()

    async def _outcome(self, path: str) -> Counted | Failed:
        try:
            for _ in range(MAX_ATTEMPTS - 1):
                try:
                    return await self._count_file(path)
                except FileChanged:
                    pass  # it may be a log in use
            return await self._count_file(path)
        except FileError as error:
            return Failed(path, str(error))
        except OSError as error:
            return Failed(path, reason_of(error))

    async def _count_file(self, path: str) -> Counted:
        file, block = await self._in_thread(open_file, self._root, path)
        kind = "binary" if is_binary(block) else file.kind
        total = Sum()
        crashes = position = 0
        while block and kind != "binary":
            counts, crashed = await self._count_block(block, kind, f"{path}:{position}")
            total.add(counts)
            crashes += crashed
            position += len(block)
            block = await self._in_thread(read_block, self._root, file, position) if position < file.size else b""
        return Counted(file, kind, total.to_file_counts(), crashes)

    async def _count_block(self, block: bytes, kind: str, place: str) -> tuple[Counts, int]:
        attempt = 1
        while True:
            try:
                return await self._workers.ask(Count(block, kind, place, attempt)), attempt - 1
            except ActorCrashed as crash:
                if attempt == MAX_ATTEMPTS:
                    raise FileError(
                        f"crashed its worker {MAX_ATTEMPTS} times ({describe_error(crash.cause)})"
                    ) from crash
                attempt += 1  # other workers are available while this one restarts
