"""The outcome of handling one message, ready to be committed."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from actors._errors import describe_error
from actors.entities._errors import TurnFailed
from lifecycle._util._backoff import backoff_delay
from lifecycle._util._struct import Struct, replace

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from actors.entities._stores._protocol import StoredMessage, StoredReply, StoredState, WriteBatch

    from ._call import Call, Result
    from ._partitions import Partition

FIRST_REDELIVERY_DELAY: Final = 1.0
MAX_REDELIVERY_DELAY: Final = 3600.0


class Turn(Struct):
    """The writes of one turn, and the result to release once they are durable."""

    call: Call
    partition: Partition
    on_end: Callable[[Call], None]
    """Called when the turn is committed or discarded."""
    result: Result = b""
    is_duplicate: bool = False
    writes_state: bool = False
    state: StoredState | None = None
    reply: StoredReply | None = None
    added: Sequence[StoredMessage] = ()
    consumed: Sequence[bytes] = ()
    failed: StoredMessage | None = None
    size: int = 0
    """The approximate bytes to write."""

    @property
    def has_effects(self) -> bool:
        """Whether running the turn twice would differ from running it once."""
        return self.writes_state or bool(self.added or self.consumed)

    def fail(self, error: Exception, now: float, max_attempts: int) -> None:
        """Make `error` the result. A stored message is scheduled for redelivery, or becomes a dead letter."""
        self.result = error
        message = self.call.stored
        if message is not None:
            attempts = message.attempts + 1
            due = now + backoff_delay(attempts, FIRST_REDELIVERY_DELAY, MAX_REDELIVERY_DELAY)
            text = describe_error(error.cause if isinstance(error, TurnFailed) else error)
            self.failed = replace(
                message,
                attempts=attempts,
                due=due if attempts < max_attempts else None,
                error=text if text.isprintable() else ascii(text),
            )

    def add_to(self, batch: WriteBatch) -> None:
        """Merge the writes into `batch`, replacing those of earlier turns."""
        call = self.call
        if self.writes_state:
            batch.states[call.entity] = self.state
        if self.reply is not None and call.request_id is not None:
            batch.replies[(*call.entity, call.request_id)] = self.reply
        if self.failed is not None:
            batch.failed[self.failed.id] = self.failed
        for message in self.added:
            batch.added[message.id] = message
        for message_id in self.consumed:
            batch.failed.pop(message_id, None)
            if batch.added.pop(message_id, None) is None:
                batch.consumed.append(message_id)
