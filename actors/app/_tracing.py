"""Carry the trace context from a job's enqueue to its attempts, as W3C headers that are stored with the job."""

from __future__ import annotations

from contextlib import nullcontext
from typing import TYPE_CHECKING, final

if TYPE_CHECKING:
    from contextlib import AbstractContextManager

    from actors._telemetry._tracing import Tracer

    from ._job import JobAttempt


@final
class Tracing:
    """The tracer of one app."""

    def tracer(self) -> Tracer | None:
        """Return the tracer, or None while tracing is off."""
        return None

    def attempt(self, attempt: JobAttempt, headers: str) -> AbstractContextManager[object]:
        """Return the span of an attempt at a job that was stored with `headers`."""
        return nullcontext()
