"""What a hub has done, and where its views stand."""

from __future__ import annotations

import attrs


@attrs.define
class HubCounts:
    """Counts since the hub was made.

    `lists`: lists that were read to their end. `opens`: streams that were opened; `resumes` of them went on after the
    last change that was delivered. `lost`: streams and calls that failed. `quiet`: streams that were opened anew since
    they were silent. `compactions`: lists that were needed since the store had forgotten what came next. `anew`: stores
    that were made anew, or had lost data. `audits`: comparisons with the store as a whole, and `corrections` of them
    that found a change which had never been told. `overflows`: readers that were too slow, and got a mark.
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
    """One prefix: how many views share its watch, how many keys it has, and at which revision. `stale_for` is the
    seconds since the store confirmed it last, None while it follows the store, and infinite before the first list;
    `failure` is the class of the error that keeps it from doing so, None if there is none."""

    prefix: str
    views: int
    keys: int
    revision: int
    stale_for: float | None
    failure: str | None


@attrs.frozen
class HubSnapshot:
    """A hub at one moment. `cluster` is the store that it saw last, empty if it saw none yet."""

    name: str
    running: bool
    cluster: str
    counts: HubCounts
    prefixes: tuple[PrefixSnapshot, ...]
