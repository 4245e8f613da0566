"""The list-and-watch loop that keeps the watch hub's cache of one prefix up to date.

Invariants:
- A listing reads all its pages at one revision, and the watch starts right after that revision, so no change is lost or
  applied twice.
- A listing or a resumed watch is accepted only after the watch is open and a linearizable read confirms that the store
  is the same cluster and not behind. A store that was replaced at any point is therefore detected.
- Notifying a view never waits. A view whose queue overflows gets `Resynced` instead of the changes.
- Store errors end the loop only if they are permanent and the first listing has not succeeded. Otherwise the cache
  keeps its contents, `stale_since` is set, and the loop retries with backoff.

Design: All views of a prefix share one watcher and one cache. After a lost stream, the watch resumes at the cached
revision. If the store has compacted that revision or gone backward, the prefix is listed again, and views receive only
the difference from the cache.

A dead connection looks the same as a prefix that does not change, so an idle stream to a server is reopened. A periodic
audit also compares the cache with a new listing. A local store has no connection to lose, so its streams have no timer,
and its audits wait for the next change.

Rejected:
- A watch for each view. Every view would add a stream, a listing and a copy of the keys.
- Checking only the revision when a watch resumes. A store that was restored from a backup may have passed the cached
  revision again with other contents, so after an interruption the cache is compared with the store's history.
- Reopening idle streams on local stores too. The timers alone keep a process with many idle channels busy.
"""

from __future__ import annotations

import copy
import random
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial

import attrs
import trio

from leases._errors import (
    PERMANENT_ERRORS,
    Compacted,
    LeasesError,
    RevisionNotReached,
    ServerError,
    StoreError,
    StoreUnavailable,
)
from leases._store._direct_watch import DirectStream
from lifecycle._util._exceptions import mark_handled
lazy from leases._store._protocol import CoordinationStore, WatchStream
lazy from leases._store._values import Batch, Change, StoreStatus
lazy from lifecycle._util._rate_limited_log import RateLimitedLog

from ._prefix_cache import PrefixCache, PrefixListing
lazy from ._settings import HubSettings
lazy from ._snapshot import HubCounts
lazy from ._view import PrefixView

WARN_AFTER_FAILURES = 3  # Consecutive failures before a warning is logged.

RETRY_AFTER_REFUSAL = 30.0  # Seconds to wait after an authentication, permission or certificate error.
PAUSED_AFTER = 0.25  # Seconds by which an idle timeout is late if the process was paused or blocked.


@attrs.define(eq=False)
class HubState:
    """State shared by a hub's watchers. `cluster` is the last cluster ID seen."""

    store: CoordinationStore
    is_local: bool
    settings: HubSettings
    rng: random.Random
    counts: HubCounts
    log: RateLimitedLog
    cluster: str = ""


class _RelistRequired(Exception):
    """A signal to list again because the store was replaced or went backward."""


class PrefixWatcher:
    """The task that keeps one prefix's cache up to date."""

    def __init__(self, prefix: str, shared: HubState) -> None:
        self.prefix: str = prefix
        self.cache: PrefixCache = PrefixCache()
        self.views: list[PrefixView] = []
        self.initialized: trio.Event = trio.Event()  # Set when the initial list succeeds or fails permanently.
        self.permanent_error: LeasesError | None = None
        self.failure: LeasesError | None = None
        self.ended: bool = False
        self._shared = shared
        self._confirmed = -float("inf")
        self._following = False
        self._local_stream: WatchStream | None = None
        self._needs_list = True
        self._store_reset = False
        self._compacted = False
        self._audit_at = float("inf")
        self._failures = 0  # Consecutive failed calls and streams.
        self._lists = 0  # Consecutive relists.
        self._scope: trio.CancelScope | None = None

    @property
    def stale_since(self) -> float | None:
        """The Trio time of the store's last confirmation, or None while in sync."""
        confirmed = self._last_confirmed()
        if self._following and trio.current_time() <= confirmed + self._shared.settings.fresh_for:
            return None
        return confirmed

    def _last_confirmed(self) -> float:
        if self._local_stream is None:
            return self._confirmed
        lag: float = getattr(self._local_stream, "lag", 0.0)  # A hung disk makes it grow.
        return max(self._confirmed, trio.current_time() - lag)

    async def wait_initialized(self) -> None:
        """Wait for the initial list, or raise its permanent error."""
        await self.initialized.wait()
        if self.permanent_error is not None:
            raise copy.copy(self.permanent_error) from self.permanent_error  # Each view needs its own traceback.

    def end(self) -> None:
        """Stop watching permanently."""
        self.ended = True
        if self._scope is not None:
            self._scope.cancel()

    async def run(self) -> None:
        """Watch until `end` is called or the initial list fails permanently. Can be restarted after an exception."""
        if self.ended:
            return
        try:
            with trio.CancelScope() as self._scope:
                while self.permanent_error is None:
                    await self._run_once()
        finally:
            self._scope = None
            self._following = False

    async def _run_once(self) -> None:
        """Run one watch stream, and back off if it fails."""
        settings, rng = self._shared.settings, self._shared.rng
        try:
            await self._follow()
        except Compacted:
            self._shared.counts.compactions += 1
            self._compacted = True
            await self._list_again()
        except RevisionNotReached:
            self._store_reset = True
            self._shared.cluster = ""
            await self._list_again()
        except _RelistRequired:
            await self._list_again()
        except PERMANENT_ERRORS as error:
            self.failure = error
            self._following = False
            if not self.cache.filled:
                self.permanent_error = error
                self.initialized.set()
                return
            self._warn(error, "the store rejected the request")
            mark_handled(error)
            await trio.sleep(RETRY_AFTER_REFUSAL * rng.uniform(0.5, 1.5))
        except StoreError as error:
            self.failure = error
            self._following = False
            self._failures += 1
            self._shared.counts.lost += 1
            if self._failures >= WARN_AFTER_FAILURES:
                self._warn(error, f"{self._failures} attempts failed")
            mark_handled(error)
            await trio.sleep(settings.delay(self._failures, rng))
        else:
            self._failures = self._lists = 0

    async def _list_again(self) -> None:
        """Schedule a relist, with backoff to avoid a busy loop."""
        self._needs_list = True
        self._following = False
        self._lists += 1
        await trio.sleep(self._shared.settings.delay(self._lists, self._shared.rng))

    def _warn(self, error: LeasesError, what: str) -> None:
        cause, message = type(error).__name__, "The view of %r is stale because %s; retrying: %s"
        self._shared.log.warning(cause, message, self.prefix, what, error, failing=self.prefix, prefix=self.prefix)

    async def _follow(self) -> None:
        """List if necessary, open and verify a watch, then apply changes until it goes idle."""
        settings = self._shared.settings
        before, listing = await self._list_if_due()
        after = self.cache.revision if listing is None else listing.revision
        opened = False
        with trio.CancelScope(deadline=trio.current_time() + settings.call_limit) as scope:
            async with self._shared.store.watch(self.prefix, after=after) as stream:
                opened = True
                scope.deadline = float("inf")
                self._shared.counts.opens += 1
                now = trio.current_time()  # The status confirms the cache only as of its request.
                status = await self._status()
                if not self._following and not self._needs_list:
                    await self._verify_history()
                if listing is None:
                    self._resume(status)
                else:
                    self._accept(listing, before, status)
                self._confirm(now)
                if self._shared.is_local:
                    await self._receive_local(stream, scope)
                elif isinstance(stream, DirectStream):
                    await self._listen(stream)
                else:
                    await self._receive(stream, scope)
        if not opened:
            raise self._timeout_error("watch")
        if trio.current_time() > scope.deadline + PAUSED_AFTER:
            self._following = False  # The timeout may have hidden a broken connection.
        if trio.current_time() < self._audit_at:
            self._shared.counts.quiet += 1

    async def _receive(self, stream: WatchStream, scope: trio.CancelScope) -> None:
        """Apply changes until `scope` expires at the idle timeout or the next audit."""
        while True:
            silent = trio.current_time() + self._shared.settings.silence(self._shared.rng)
            scope.deadline = min(silent, self._audit_at)
            batch = await stream.receive()
            scope.deadline = float("inf")
            self._apply(batch)

    async def _listen(self, stream: DirectStream) -> None:
        """Apply changes from a `DirectStream` until the idle timeout or the next audit."""
        stream.on_batch(self._apply)
        quiet = self._shared.settings.silence(self._shared.rng)
        while trio.current_time() < (until := min(self._confirmed + quiet, self._audit_at)):
            with trio.CancelScope(deadline=until):
                self._apply(await stream.receive())

    async def _receive_local(self, stream: WatchStream, scope: trio.CancelScope) -> None:
        """Apply changes without a timer. An audit that is due waits for the next change, which cancels `scope`."""

        def apply(batch: Batch) -> None:
            self._apply(batch)
            if self._confirmed >= self._audit_at:
                scope.cancel()

        if isinstance(stream, DirectStream):
            stream.on_batch(apply)
        self._local_stream = stream
        try:
            while True:
                apply(await stream.receive())
        finally:
            self._confirmed, self._local_stream = self._last_confirmed(), None

    def _apply(self, batch: Batch) -> None:
        self._failures = self._lists = 0
        changes = self.cache.apply(batch)
        self._confirm(trio.current_time())
        if changes:
            self._notify(changes, None)

    async def _list_if_due(self) -> tuple[str, PrefixListing | None]:
        """Return the cluster ID from before the listing, and the listing, if one is due."""
        if not self._needs_list and trio.current_time() < self._audit_at:
            return "", None
        before = self._shared.cluster or (await self._status()).cluster
        listing = None
        if not self._needs_list:
            with suppress(Compacted):  # If the cached revision is gone, audit against the latest.
                listing = await self._read(self.cache.revision)
        listing = listing or await self._read(0)
        self._shared.counts.lists += 1
        return before, listing

    async def _read(self, revision: int) -> PrefixListing:
        """Read all pages at `revision`, or with 0 at the first page's revision."""
        store, page_size = self._shared.store, self._shared.settings.page
        listing, after = PrefixListing(revision), ""
        while True:
            call = partial(store.range, self.prefix, limit=page_size, after=after, revision=listing.revision)
            try:
                page = await self._call("range", call)
            except ServerError as error:
                if error.code is not None or page_size == 1:
                    raise
                page_size //= 2  # The response exceeded the size limit.
                continue
            following = listing.add(page)
            if following is None:
                return listing
            after = following

    async def _verify_history(self) -> None:
        """Verify that the store had the cached contents at the cached revision. Raises `Compacted`."""
        if (await self._read(self.cache.revision)).items != self.cache.items:
            self._store_reset = True
            raise _RelistRequired

    def _resume(self, status: StoreStatus) -> None:
        """Verify that a resumed watch is on the same cluster and has not gone backward."""
        if status.cluster != self.cache.cluster or status.revision < self.cache.revision:
            self._store_reset = True
            raise _RelistRequired
        self._shared.counts.resumes += 1

    def _accept(self, listing: PrefixListing, before: str, status: StoreStatus) -> None:
        """Verify a listing, install it in the cache and notify the views."""
        if status.cluster != before or status.revision < listing.revision:
            raise _RelistRequired
        same = status.cluster == self.cache.cluster and not self._store_reset
        if same and listing.revision < self.cache.revision <= status.revision:
            raise _RelistRequired  # The listing is older than the cache.
        first, audit = not self.cache.filled, not self._needs_list
        pinned = audit and listing.revision == self.cache.revision
        anew = self._store_reset or (self._compacted and self.cache.has_missed(listing))
        difference = self.cache.replace(listing, status.cluster, anew=anew)
        counts = self._shared.counts
        counts.anew += difference.anew
        counts.audits += audit
        counts.corrections += pinned and (difference.anew or bool(difference.changes))
        if first:
            self.initialized.set()
        elif self._compacted or difference.anew or difference.changes:
            self._notify(difference.changes, difference.anew)
        self._needs_list = self._store_reset = self._compacted = False
        # The jitter keeps prefixes that were opened together from being audited together.
        self._audit_at = trio.current_time() + self._shared.settings.relist_every * self._shared.rng.uniform(0.9, 1.1)

    def _confirm(self, now: float) -> None:
        if self.prefix in (recovery := self._shared.log.recovery):
            text = "The view of %r is in sync with the store again"
            recovery.succeeded(self.prefix, text, self.prefix, prefix=self.prefix)
        self._confirmed = now
        self._following = True
        self.failure = None

    def _notify(self, changes: tuple[Change, ...], resynced: bool | None) -> None:
        for view in tuple(self.views):
            if not view.tell(changes, resynced):
                self._shared.counts.overflows += 1

    async def _status(self) -> StoreStatus:
        status = await self._call("status", self._shared.store.status)
        self._shared.cluster = status.cluster
        return status

    async def _call[T](self, operation: str, call: Callable[[], Awaitable[T]]) -> T:
        with trio.move_on_after(self._shared.settings.call_limit):
            return await call()
        raise self._timeout_error(operation)

    def _timeout_error(self, operation: str) -> StoreUnavailable:
        limit = self._shared.settings.call_limit
        return StoreUnavailable(self._shared.store.uid, operation, f"no reply within {limit:g} s")
