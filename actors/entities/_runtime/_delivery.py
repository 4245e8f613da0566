"""Deliver stored messages to one recipient: count the attempts, run the handlers, and isolate those that crash."""

from __future__ import annotations

from collections import defaultdict
from contextlib import contextmanager
from itertools import takewhile
from math import inf
from typing import TYPE_CHECKING, final

import trio

from ._attempts import SUSPECT, failed, started
from ._call import Call
from ._channel_relay import relay
from ._wakeup import Wakeup

if TYPE_CHECKING:
    from collections.abc import Generator, Sequence

    from actors.entities._stores._protocol import StoredMessage

    from ._activations import ActivationTable
    from ._call import Result
    from ._context import EntityContext
    from ._partitions import Partition


@final
class Deliveries:
    """Runs the deliveries of all recipients, each in the task that calls `deliver`."""

    def __init__(self, context: EntityContext, local: ActivationTable) -> None:
        self._context = context
        self._local = local
        self._partitions = local.partitions
        self._committer = local.committer
        self._isolation = trio.Lock()
        self._isolation_by_kind = defaultdict[str, trio.Lock](trio.Lock)
        """Makes the types take turns in `_isolation`."""
        self._running = 0
        self._has_ended = Wakeup()

    async def deliver(self, partition: Partition, messages: Sequence[StoredMessage]) -> bool:
        """Deliver the first of a recipient's due messages, and as many more as possible. Return False for a refusal."""
        context, first = self._context, messages[0]
        if not self._may_start(partition):
            return False
        if first.kind in context.channels:
            with self._holding(partition):
                # A write confirms that a standby has the messages, so a failover cannot undo the turn that sent them.
                if not await self._committer.write(partition, updated=[first]):
                    return False
                rejected, accepted = await relay(context, messages, lambda: not self._may_start(partition))
                return await self._committer.write(partition, failed=rejected, consumed=accepted)
        if first.unfinished < SUSPECT:
            return await self._run(partition, [*takewhile(lambda each: each.unfinished < SUSPECT, messages)])
        if first.unfinished > SUSPECT:
            with self._holding(partition):
                verdict = failed(first, None, context.clock.now(), context.settings.max_attempts)
                return await self._committer.write(partition, failed=[verdict])
        async with self._isolation_by_kind[first.kind], self._isolation:
            try:
                if first.attempts + 1 >= context.settings.max_attempts:  # No other message may make it a dead letter.
                    self._partitions.exclusive_message = first.id
                    while self._running:
                        await self._has_ended.wait()
                return await self._run(partition, [first])
            finally:
                self._partitions.exclusive_message = None

    def _may_start(self, partition: Partition) -> bool:
        return partition.is_serving and not self._partitions.is_leaving

    @contextmanager
    def _holding(self, partition: Partition) -> Generator[None, None, None]:
        """Delay a handover of the partition."""
        partition.calls += 1
        try:
            yield
        finally:
            self._partitions.call_ended(partition)

    async def _run(self, partition: Partition, messages: list[StoredMessage]) -> bool:
        if not self._may_start(partition) or self._partitions.exclusive_message not in (None, messages[0].id):
            return False
        self._running += 1
        try:
            with self._holding(partition):
                counted = [*map(started, messages)]
                # The messages were read in this epoch, so they must not run in the next one.
                if not await self._committer.write(partition, updated=counted) or partition.is_closed:
                    return False
                unstarted = await _Turns().run(self._local, counted)
                if unstarted:
                    await self._committer.write(partition, updated=[each for each in messages if each.id in unstarted])
                return not unstarted
        finally:
            self._running -= 1
            self._has_ended.set()


@final
class _Turns:
    """The source of the calls of one delivery."""

    def __init__(self) -> None:
        self._pending = 0
        self._done = trio.Event()

    async def run(self, local: ActivationTable, messages: Sequence[StoredMessage]) -> set[bytes]:
        """Handle the messages in order, and return the IDs of those whose handler did not start."""
        calls = [Call((m.kind, m.key), m.partition, m.message_type, m.data, self, inf, stored=m) for m in messages]
        self._pending = len([*takewhile(lambda call: local.submit(call) is None, calls)])
        if self._pending:
            await self._done.wait()
        return {message.id for message, call in zip(messages, calls, strict=True) if not call.has_started}

    def finish(self, _call: Call, _result: Result | str, /) -> None:
        self._pending -= 1
        if not self._pending:
            self._done.set()

    retry = finish  # Unless the turn committed, the message is still stored and will be read again.
