"""The pipeline's messages, in processing order."""

import attrs

from actors import Request

from ._counts import Counts
from ._files import File


@attrs.frozen
class Read(Request[None]):
    """Request to a reader to count a file. The reply follows once the result was sent to the tally."""

    path: str


@attrs.frozen
class Count(Request[Counts]):
    """Request to a worker to count one block."""

    text: bytes
    kind: str
    place: str
    """The block's path and offset, used by the fault plan."""
    attempt: int


@attrs.frozen
class Counted:
    """The result for one file, sent to the tally."""

    file: File
    kind: str
    counts: Counts
    crashes: int = 0
    """Number of worker crashes while counting this file."""


@attrs.frozen
class Failed:
    """Notification to the tally that a file could not be counted."""

    path: str
    reason: str


@attrs.frozen
class Save:
    """Timer message that makes the tally write a checkpoint."""


@attrs.frozen
class Progress:
    """Files finished and expected, lines counted, and crashes recovered from."""

    settled: int
    expected: int
    lines: int
    recovered: int


@attrs.frozen
class HowFar(Request[Progress]):
    """Request for the tally's progress."""
