"""Ids that outlive their process: a directory that the processes of one machine share."""

from __future__ import annotations

from pathlib import Path
from random import Random
from typing import TYPE_CHECKING, TypeVar

import trio

from lifecycle._util._rate_limited_log import RateLimitedLog

from ._block import KeptIds

if TYPE_CHECKING:
    from collections.abc import Callable, Collection

    from lifecycle import FileLayer

    from ._block import IdBlock
    from ._counter import CounterPlace

T = TypeVar("T")

_PAUSE = (0.002, 0.02)


class BlockCache:
    """A directory in which id allocators leave the ids that they have not given, for those that come after them.

    It is for one store, and for the processes of one machine: they share it, also at the same time, by a lock that each
    takes for a moment to write. Stores that differ only in their prefix need a directory each. It is made if it is not
    there, and holds a small file for each counter. One object serves any number of allocators of its process.

    No block in it is believed: its ids are given again only after the counter in the store has handed them over by
    compare-and-set. So a file may be old, copied, damaged, or of another store, and no id is given twice. The highest
    id that it knows of is believed: after the store was restored from a backup, ids go on above it.

    It is no more than a help: what cannot be locked within `patience` seconds, read or written is a warning, at most
    one per cause in half a minute, and is `problem`; ids come from the store then. A file that is damaged is renamed to
    end in `.damaged`; one of a later format is left as it is. Files are durable, and replaced in one step; they are
    touched in worker threads, two at a time.
    """

    def __init__(self, directory: str | Path, *, layer: FileLayer | None = None, patience: float = 1.0) -> None:
        self._directory: Path = Path(directory)
        self._layer: FileLayer | None = layer
        self._patience: float = patience
        self._limiter: trio.CapacityLimiter = trio.CapacityLimiter(2)
        self._random: Random = Random()
        self._log: RateLimitedLog = RateLimitedLog("tenure.leases.ids")
        self._problem: Exception | None = None
        self._swept: bool = False

    def __repr__(self) -> str:
        return f"<BlockCache in {str(self._directory)!r}>"

    @property
    def directory(self) -> Path:
        """Where the files are."""
        return self._directory

    @property
    def problem(self) -> Exception | None:
        """Why the last use came to nothing, or None: DirectoryInUse, PersistFailed, EnvelopeCorrupt,
        EnvelopeUnreadable, FormatTooNew (all of `lifecycle`), or OSError."""
        return self._problem

    def path(self, store: str, key: str) -> Path:
        """The file of the counter at `key` in the store with the uid `store`."""
        from ._cache_file import cache_path

        return cache_path(self._directory, store, key)

    # ---------------------------------------------------------------- for the allocator

    async def read(self, place: CounterPlace) -> KeptIds:
        """What is kept of a counter; nothing, if that cannot be read. A checkpoint."""
        from ._cache_file import read_kept

        return await self._use(lambda layer: read_kept(layer, self._directory, place)) or KeptIds()

    async def keep(self, place: CounterPlace, kept: KeptIds, spent: Collection[IdBlock] = ()) -> None:
        """Keep this besides what is there, without the blocks that are spent, if that can be done. A checkpoint;
        cancelled, it has done nothing."""
        from lifecycle import sweep_temporaries

        from ._cache_file import write_kept

        def write(layer: FileLayer) -> None:
            if not self._swept:  # what writers left that died
                self._swept = True
                sweep_temporaries(layer, self._directory)
            write_kept(layer, self._directory, place, kept, spent)

        await self._use(write)

    async def _use(self, work: Callable[[FileLayer], T]) -> T | None:
        from lifecycle import DirectoryInUse, LifecycleError, LocalFiles

        layer = self._layer or LocalFiles()
        give_up = trio.current_time() + self._patience
        while True:
            try:
                done = await trio.to_thread.run_sync(work, layer, limiter=self._limiter)
            except (OSError, LifecycleError) as error:
                self._problem = error
            else:
                self._problem = None
                return done
            if not isinstance(self._problem, DirectoryInUse) or trio.current_time() >= give_up:
                break
            await trio.sleep(self._random.uniform(*_PAUSE))
        cause = type(self._problem).__name__
        self._log.warning(cause, "Cannot use the ID cache, so IDs are reserved from the store: %s", self._problem)
        return None
