"""Diagnostic snapshots of a watch hub."""

import attrs


@attrs.define
class HubCounts:
    """Cumulative counters of a watch hub.

    Attributes:
        lists: Completed listings.
        opens: Streams opened.
        resumes: Streams that continued after the last change delivered.
        lost: Failed streams and requests.
        quiet: Streams reopened after the idle timeout.
        compactions: Relists caused by compaction.
        anew: Detected store resets or data loss.
        audits: Periodic full comparisons with the store.
        corrections: Audits that found a missed change.
        overflows: Reader queue overflows.
    """

    lists: int = 0
    opens: int = 0
    resumes: int = 0
    lost: int = 0
    quiet: int = 0
    compactions: int = 0
    anew: int = 0
    audits: int = 0
    corrections: int = 0
    overflows: int = 0


@attrs.frozen
class PrefixSnapshot:
    """A snapshot of one watched prefix.

    `stale_for` is the seconds since the store's last confirmation: None while in sync, and infinite before the initial
    list. `failure` is the class name of the current error, if any.
    """

    prefix: str
    views: int
    keys: int
    revision: int
    stale_for: float | None
    failure: str | None


@attrs.frozen
class HubSnapshot:
    """A snapshot of a watch hub. `cluster` is the last cluster ID seen, or empty."""

    name: str
    running: bool
    cluster: str
    counts: HubCounts
    prefixes: tuple[PrefixSnapshot, ...]
