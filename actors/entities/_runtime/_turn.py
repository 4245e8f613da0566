"""The outcome of handling one message, ready to be committed."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

from lifecycle._util._struct import Struct

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from actors.entities._stores._protocol import StoredMessage, StoredReply, StoredState, WriteBatch
    from leases import StoreError

    from ._call import Call, Result
    from ._partitions import Partition


class Memory(Protocol):
    """The activation or partition that a turn is based on."""

    is_closed: bool


class Turn(Struct):
    """The writes of one turn, and the result to release once they are durable."""

    call: Call | None
    """None for the dispatcher's changes to stored messages."""
    partition: Partition
    memory: Memory
    on_end: Callable[[Turn, StoreError | str | None], None]
    """Called with None after the commit, with the store's permanent error, or with the reason to run it again."""
    result: Result = b""
    is_duplicate: bool = False
    writes_state: bool = False
    state: StoredState | None = None
    reply: StoredReply | None = None
    added: Sequence[StoredMessage] = ()
    consumed: Sequence[bytes] = ()
    updated: Sequence[StoredMessage] = ()
    failed: Sequence[StoredMessage] = ()
    """Like `updated`, but logged after the commit."""
    size: int = 0
    """The approximate bytes to write."""

    @property
    def has_effects(self) -> bool:
        """Whether running the turn twice would differ from running it once."""
        return self.writes_state or bool(self.added or self.consumed)

    def add_to(self, batch: WriteBatch) -> None:
        """Merge the writes into `batch`, replacing those of earlier turns."""
        if (call := self.call) is not None:
            if self.writes_state:
                batch.states[call.entity] = self.state
            if self.reply is not None and call.request_id is not None:
                batch.replies[(*call.entity, call.request_id)] = self.reply
        if self.updated or self.failed:
            batch.updated.update((message.id, message) for message in (*self.updated, *self.failed))
        for message in self.added:
            batch.added[message.id] = message
        for message_id in self.consumed:
            batch.updated.pop(message_id, None)
            if batch.added.pop(message_id, None) is None:
                batch.consumed.append(message_id)
