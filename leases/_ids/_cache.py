"""A file cache of unused IDs, shared by the processes on one machine."""

from collections.abc import Callable, Collection
from datetime import timedelta
from pathlib import Path
from random import Random

import trio

from lifecycle._util._durations import to_seconds
from lifecycle._util._environment import new_random
from lifecycle._util._rate_limited_log import RateLimitedLog
from lifecycle._util._thread_limit import on_thread_limit
lazy from lifecycle import DirectoryInUse, FileLayer, LifecycleError, LocalFiles, sweep_temporaries

from ._block import CachedIds, IdBlock
lazy from ._cache_file import cache_path, read_cache, write_cache
lazy from ._counter import CounterLocation

_LOCK_RETRY_DELAYS = (0.002, 0.02)


class BlockCache:
    """A directory where ID allocators save unused IDs for later processes.

    Use one directory per store and key prefix. It is created on demand and holds one small file per counter. Any number
    of allocators and local processes can share it; writers take a short file lock.

    A cached block is used only after it is reclaimed from the store by compare-and-set, so a stale, copied or corrupt
    file never causes duplicate IDs. The cached high-water mark is trusted: after the store is restored from a backup,
    allocation continues above it.

    The cache is best effort. If it cannot be read, written, or locked within `patience` seconds, it sets `problem` and
    logs a warning (once per cause every 30 seconds), and IDs come from the store. A corrupt file is renamed to
    `*.damaged`; one in a newer format is left alone. Files are replaced atomically and durably, in up to two worker
    threads.
    """

    def __init__(
        self, directory: str | Path, *, layer: FileLayer | None = None, patience: float | timedelta = 1.0
    ) -> None:
        patience = to_seconds(patience)
        self._directory: Path = Path(directory)
        self._layer: FileLayer | None = layer
        self._lock_timeout: float = patience
        self._limiter: trio.CapacityLimiter = trio.CapacityLimiter(2)
        self._random: Random = new_random()
        self._log: RateLimitedLog = RateLimitedLog("tenure.leases.ids")
        self._problem: Exception | None = None
        self._swept: bool = False

    def __repr__(self) -> str:
        return f"<BlockCache in {str(self._directory)!r}>"

    @property
    def directory(self) -> Path:
        """The cache directory."""
        return self._directory

    @property
    def problem(self) -> Exception | None:
        """The error from the last cache access, or None.

        It is an OSError or, from `lifecycle`, DirectoryInUse, PersistFailed, EnvelopeCorrupt, EnvelopeUnreadable or
        FormatTooNew.
        """
        return self._problem

    def path(self, store: str, key: str) -> Path:
        """Return the cache file for the counter `key` in the store whose UID is `store`."""
        return cache_path(self._directory, store, key)

    # Called by the allocator

    async def read(self, place: CounterLocation) -> CachedIds:
        """Return a counter's cached state, which is empty if it cannot be read. This is a checkpoint."""
        return await self._use(lambda layer: read_cache(layer, self._directory, place)) or CachedIds()

    async def keep(self, place: CounterLocation, kept: CachedIds, spent: Collection[IdBlock] = ()) -> None:
        """Try to merge `kept` into the cache and remove the `spent` blocks. A cancelled call has no effect."""

        def write(layer: FileLayer) -> None:
            if not self._swept:  # Remove temporary files left by crashed writers.
                self._swept = True
                sweep_temporaries(layer, self._directory)
            write_cache(layer, self._directory, place, kept, spent)

        await self._use(write)

    async def _use[T](self, work: Callable[[FileLayer], T]) -> T | None:
        layer = self._layer or LocalFiles()
        give_up = trio.current_time() + self._lock_timeout
        while True:
            try:
                with on_thread_limit():
                    done = await trio.to_thread.run_sync(work, layer, limiter=self._limiter)
            except (OSError, LifecycleError) as error:
                self._problem = error
            else:
                self._problem = None
                return done
            if not isinstance(self._problem, DirectoryInUse) or trio.current_time() >= give_up:
                break
            await trio.sleep(self._random.uniform(*_LOCK_RETRY_DELAYS))
        cause = type(self._problem).__name__
        self._log.warning(cause, "Cannot use the ID cache, so IDs are reserved from the store: %s", self._problem)
        return None
