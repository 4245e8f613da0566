"""Move published messages from the outbox into channels, at least once."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

import trio

from actors._errors import ActorError
from leases import LeasesError

from ._turn import Turn

if TYPE_CHECKING:
    from actors.mq import Outgoing, Producer

    from ._call import Call
    from ._committer import GroupCommitter
    from ._context import EntityContext
    from ._partitions import Partition, PartitionTable

ID_HEADER: Final = "message_id"


@final
class ChannelRelay:
    """Puts messages into their channel, then deletes them from the outbox. A full channel makes it wait."""

    def __init__(self, context: EntityContext, partitions: PartitionTable, committer: GroupCommitter) -> None:
        self._context = context
        self._partitions = partitions
        self._committer = committer

    def start(self, nursery: trio.Nursery, partition: Partition, calls: list[Call]) -> None:
        """Relay the messages of one channel in the background, unless `partition` closes first."""
        scope = trio.CancelScope()
        partition.on_close[scope] = scope.cancel
        partition.calls += len(calls)
        turns = [Turn(call, partition, lambda _: self._partitions.call_ended(partition)) for call in calls]
        nursery.start_soon(self._relay, scope, turns)

    async def _relay(self, scope: trio.CancelScope, turns: list[Turn]) -> None:
        with scope:
            await self._put(self._context.channels[turns[0].call.entity[0]], turns)
        del turns[0].partition.on_close[scope]
        for turn in turns:
            self._committer.submit(turn)

    async def _put(self, producer: Producer, turns: list[Turn]) -> None:
        try:
            await producer.put_many([_outgoing(producer, turn.call) for turn in turns])
        except (ActorError, LeasesError) as error:
            if len(turns) == 1:
                turns[0].fail(error, self._context.clock.now(), self._context.settings.max_attempts)
                return
        else:
            for turn in turns:
                turn.consumed = (_message_id(turn.call),)
            return
        for turn in turns:  # Isolate the messages that the channel rejects.
            await self._put(producer, [turn])


def _outgoing(producer: Producer, call: Call) -> Outgoing:
    return producer.deserialize_(call.data, {ID_HEADER: _message_id(call).hex()})


def _message_id(call: Call) -> bytes:
    assert call.stored is not None
    return call.stored.id
