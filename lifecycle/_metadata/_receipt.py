"""Receipts, which track accepted writes until they are durable."""

from collections.abc import Callable
from typing import final

import trio

from lifecycle._util._callables import synchronous

from ._errors import MetadataCommitUnknown, MetadataWriteFailed
from ._types import CommitOutcomeUnknown, Durable, MetadataOutcome
lazy from ._pending_write import PendingWrite


@final
class MetadataReceipt:
    """A handle to an accepted write, which may not be durable yet.

    It succeeds when this generation or a newer one is durable. It fails if its own write fails, or if the write that
    superseded it and any write queued behind that both fail. The outcome is final and remains available after the
    writer stops or the resource is retired.
    """

    __slots__ = ("_write", "generation")

    def __init__(self, generation: int, write: PendingWrite, /) -> None:
        self.generation: int = generation
        """The generation that was submitted."""
        self._write = write

    def __repr__(self) -> str:
        return f"<MetadataReceipt {self.resource} {self.generation} {self.outcome or 'accepted'}>"

    @property
    def resource(self) -> str:
        """The name of the resource."""
        return self._write.resource

    @property
    def outcome(self) -> MetadataOutcome | None:
        """The outcome, or None while the write is pending."""
        return self._write.outcome(self.generation)

    async def durable(self) -> int:
        """Wait until the data is durable and return the durable generation, which may be newer than this one.

        Raises `MetadataWriteFailed` if the file is unchanged, `MetadataCommitUnknown` if it may have changed, and
        `MetadataWaitersFull` at the waiter limit. This is a checkpoint; cancellation affects only the wait.
        """
        await self._wait()
        outcome = self.outcome
        assert outcome is not None
        if isinstance(outcome, Durable):
            return outcome.generation
        error = MetadataCommitUnknown if isinstance(outcome, CommitOutcomeUnknown) else MetadataWriteFailed
        raise error(self.resource, outcome.generation, outcome.step) from outcome.cause

    def notify(self, callback: Callable[[MetadataOutcome], object]) -> Callable[[], None]:
        """Call `callback` once with the outcome, immediately if it is known. Return an unsubscribe function.

        The callback must not raise. It counts as a waiter, so this can raise `MetadataWaitersFull`.
        """
        callback = synchronous(callback, "callback")
        outcome = self.outcome
        if outcome is not None:
            callback(outcome)
            return lambda: None
        return self._write.watch(self.generation, callback)

    async def _wait(self) -> None:
        if self.outcome is None:
            event = trio.Event()
            unsubscribe = self._write.watch(self.generation, lambda _: event.set())
            try:
                await event.wait()
            finally:
                unsubscribe()
        else:
            await trio.lowlevel.checkpoint()
