"""The list-and-watch hub: one watch for each prefix, shared by all that look at it."""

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

_PATIENCE = 10.0  # seconds after which a wait for the first list is worth a warning


class WatchHub:
    """Keeps live views of prefixes of a store. `run` it, and enter views.

    Each prefix is listed page by page at one revision and watched from there, once, however many views it has; the
    watch ends when its last view is left. A watch that is lost goes on after the last change that was delivered; if
    the store has compacted that, or is another one, it is listed anew and the difference is told. A stream that is
    silent is opened anew, and from time to time the whole is compared with the store. Failures are retried for ever,
    with growing pauses; what the views show meanwhile is old, and says so (`PrefixView.stale_since`).

    No reader holds up another, or the hub. Holds in memory what the prefixes hold.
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
        """The store that it follows."""
        return self._store

    async def run(self) -> None:
        """Follow all prefixes that have views, now and later, until cancelled.

        Failures of the store do not end it. After anything else has, or after a cancellation, it may be run again: the
        views, stale in between, go on after their last change. Raises HubAlreadyRunning.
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
        """A live view of what a prefix holds (the empty one: all keys), for the length of a block.

        Entered when the first list is there, and followed; a view of a prefix that has one already is entered at once,
        and may be stale. The entry waits for a store that is unavailable, and for `run` if the hub does not run, as
        long as the caller's scope allows. Raises KeyRefused, and, at the first list, what waiting does not mend:
        LoginRefused, PermissionRefused, CertificateRefused, NotAStore, StoreClosed. Later, these are logged, and
        retried slowly. Leaving the block ends the view at once, and never waits.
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
        """Where the hub and its prefixes stand, in the order of the prefixes."""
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
