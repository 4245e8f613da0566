"""Conditional transactions that read the conflicting keys only when a conflict is likely."""

from collections.abc import Iterable, Sequence
from typing import Final

from leases import Action, Compare, CompareFailed, Get
lazy from leases import CoordinationStore

OMIT_READS_AFTER: Final = 16
"""Consecutive successful commits after which a conflict is considered unlikely."""


class ConditionalWriter:
    """Commits the transactions of one writer.

    etcd parses and logs both branches of a transaction, so the reads that explain a failed compare cost CPU time even
    if they never run. A writer without contention omits them, and pays a second round trip if a compare does fail.
    """

    def __init__(self, store: CoordinationStore) -> None:
        self._store = store
        self._successes = 0

    async def commit(self, compares: Sequence[Compare], actions: Sequence[Action], keys: Iterable[str]) -> int:
        """Commit and return the revision. Raises store errors, or `CompareFailed` with an answer for each of `keys`."""
        successes, self._successes = self._successes, 0
        omit_reads = successes >= OMIT_READS_AFTER
        try:
            result = await self._store.commit(compares, actions, () if omit_reads else [Get(key) for key in keys])
        except CompareFailed:
            if not omit_reads:
                raise
            return await self.commit(compares, actions, keys)  # safe, because the first attempt had no effect
        self._successes = successes + 1
        return result.revision
