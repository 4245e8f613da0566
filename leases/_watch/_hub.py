"""The watch hub, which shares one watch among all views of a prefix."""

from __future__ import annotations

import random
from contextlib import asynccontextmanager
from copy import copy
from typing import TYPE_CHECKING

import trio

from leases._errors import HubAlreadyRunning
from leases._store._validation import check_prefix
from lifecycle._util._rate_limited_log import RateLimitedLog

from ._prefix_watcher import HubState, PrefixWatcher
from ._settings import HubSettings
from ._snapshot import HubCounts, HubSnapshot, PrefixSnapshot
from ._view import PrefixView

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

    from leases._store._protocol import CoordinationStore

_PATIENCE = 10.0  # Seconds to wait for the initial list before logging a warning.


class WatchHub:
    """A service that maintains live, in-memory views of key prefixes. Start `run`, then open views with `view`.

    Each prefix is listed at one revision and watched from there until its last view closes. A lost watch resumes after
    the last change delivered. If that revision was compacted or the store replaced, the prefix is listed again and
    views receive the difference. Idle streams are reopened, and each prefix is periodically verified against the store.

    Failures are retried indefinitely with backoff; meanwhile `PrefixView.stale_since` is set. A slow reader never
    blocks the hub or other readers.
    """

    def __init__(
        self,
        store: CoordinationStore,
        *,
        settings: HubSettings | None = None,
        name: str = "watches",
        seed: int | None = None,
    ) -> None:
        self.settings: HubSettings = HubSettings() if settings is None else settings
        self.name: str = name
        self._store = store
        self._counts = HubCounts()
        self._log = RateLimitedLog("tenure.leases.hub", hub=name)
        self._shared = HubState(store, self.settings, random.Random(seed), self._counts, self._log)
        self._lines: dict[str, PrefixWatcher] = {}
        self._nursery: trio.Nursery | None = None
        self._busy = False

    def __repr__(self) -> str:
        return f"<WatchHub {self.name!r} of {self._store.uid}: {len(self._lines)} prefixes>"

    @property
    def store(self) -> CoordinationStore:
        """The store being watched."""
        return self._store

    async def run(self) -> None:
        """Keep all current and future views up to date until canceled.

        Store failures are retried. After any other error or a cancellation, calling `run` again resumes the stale
        views. Raises HubAlreadyRunning.
        """
        if self._busy:
            raise HubAlreadyRunning(self.name)
        self._busy = True
        try:
            async with trio.open_nursery() as nursery:
                self._nursery = nursery
                try:
                    for line in self._lines.values():
                        nursery.start_soon(line.run)
                    await trio.sleep_forever()
                finally:
                    self._nursery = None
        finally:
            self._busy = False

    @asynccontextmanager
    async def view(self, prefix: str) -> AsyncGenerator[PrefixView, None]:
        """Yield a live view of the keys under `prefix`. An empty prefix matches all keys.

        Entering waits, without a timeout, for `run` and the initial list. If the prefix is already watched, the view
        opens immediately and may be stale. Leaving the block never waits.

        Raises KeyRefused, or a permanent error from the initial list: LoginRefused, PermissionRefused,
        CertificateRefused, NotAStore or StoreClosed. Later permanent errors are logged and retried slowly.
        """
        check_prefix(prefix, self._store.limits)
        line = self._line(prefix)
        view = PrefixView(line, self.settings.queue)
        line.views.append(view)
        try:
            with trio.move_on_after(_PATIENCE):
                await line.entered()
            if not line.first.is_set():
                self._waits(line)
                await line.entered()
            view.enter()
            yield view
        finally:
            view.close()
            line.views.remove(view)
            if not line.views or line.refusal is not None:
                self._end(line)

    def snapshot(self) -> HubSnapshot:
        """Return the state of the hub and its prefixes, sorted by prefix."""
        now = trio.current_time()
        prefixes: list[PrefixSnapshot] = []
        for prefix, line in sorted(self._lines.items()):
            stale, mirror = line.stale_since, line.mirror
            failure = None if line.failure is None else type(line.failure).__name__
            age = None if stale is None else now - stale
            prefixes.append(PrefixSnapshot(prefix, len(line.views), len(mirror.items), mirror.revision, age, failure))
        cluster = self._shared.cluster
        return HubSnapshot(self.name, self._nursery is not None, cluster, copy(self._counts), tuple(prefixes))

    def _line(self, prefix: str) -> PrefixWatcher:
        line = self._lines.get(prefix)
        if line is None or line.refusal is not None:
            line = self._lines[prefix] = PrefixWatcher(prefix, self._shared)
            if self._nursery is not None:
                self._nursery.start_soon(line.run)
        return line

    def _end(self, line: PrefixWatcher) -> None:
        line.end()
        if self._lines.get(line.prefix) is line:
            del self._lines[line.prefix]

    def _waits(self, line: PrefixWatcher) -> None:
        why = "the watch hub is not running" if self._nursery is None else "the store is unreachable"
        self._log.warning(
            f"waits: {why}", "Cannot list keys under %r: %s. Still waiting.", line.prefix, why, prefix=line.prefix
        )
