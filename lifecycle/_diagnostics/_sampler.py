"""Cached diagnostics snapshots for frequent or external callers."""

from datetime import timedelta
from math import inf
from typing import final

import trio

from lifecycle._errors import ConfigInvalid
from lifecycle._util._durations import to_seconds
lazy from lifecycle._runtime._context import ServiceContext

from ._diagnostics import DEFAULT_OPTIONS, DiagnosticsOptions, DiagnosticsSnapshot, diagnose
lazy from ._sources import DiagnosticsSources


@final
class DiagnosticsSampler:
    """A cache that takes at most one snapshot every `max_age` seconds, however often it is read.

    Use `run` to refresh it in the background, so readers never wait. Use it only in the Trio thread. Raises
    `ConfigInvalid` if `max_age` is negative.
    """

    __slots__ = ("_context", "_last", "_max_age", "_options", "_runs", "_sources")

    def __init__(
        self,
        context: ServiceContext,
        options: DiagnosticsOptions = DEFAULT_OPTIONS,
        sources: DiagnosticsSources | None = None,
        *,
        max_age: float | timedelta = 1.0,
    ) -> None:
        max_age = to_seconds(max_age)
        if not max_age >= 0:
            raise ConfigInvalid(("max_age must be a number of seconds, at least 0",), "diagnostics options")
        self._context = context
        self._options = options
        self._sources = sources
        self._max_age = max_age
        self._last: DiagnosticsSnapshot | None = None
        self._runs = False

    def sample(self) -> DiagnosticsSnapshot:
        """Return the cached snapshot. Unless `run` is active, refresh it first if it is `max_age` seconds old."""
        last = self._last
        if last is None or (not self._runs and trio.current_time() - last.at >= self._max_age):
            return self._take()
        return last

    async def run(self, every: float | timedelta = 5.0) -> None:
        """Refresh the snapshot at intervals of `every` seconds until cancelled.

        This keeps scrapes fast in programs with many tasks. Raises `ConfigInvalid` for an invalid interval.
        """
        every = to_seconds(every)
        if not 0 < every < inf:
            raise ConfigInvalid(("every must be a number of seconds, above 0",), "diagnostics options")
        self._runs = True
        try:
            while True:
                self._take()
                await trio.sleep(every)
        finally:
            self._runs = False

    def _take(self) -> DiagnosticsSnapshot:
        self._last = last = diagnose(self._context, self._options, self._sources)
        return last

    def page(self) -> tuple[int, str, bytes]:
        """Return the HTTP status, content type and JSON snapshot, for `pages` of `transport.HttpServer`.

        Do not expose this handler publicly if the options include names.
        """
        return 200, "application/json", self.sample().to_json().encode()
