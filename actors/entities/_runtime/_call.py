"""A call to an entity, and the interfaces of its source and destination."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from math import inf
from typing import ClassVar, Final, Protocol

from lifecycle._util._struct import Struct
lazy from actors._model.core._cell import Cell
lazy from actors._model.telemetry._tracing import TracedMessage
lazy from actors.entities._stores._protocol import EntityId, StoredMessage

type Result = bytes | Exception
"""A serialized reply, or the error for the caller."""

BYSTANDER_BLAME: Final = 1
SUSPECT_BLAME: Final = 2
"""What the loss of an owner adds to the blame of a call; see `_isolation`."""


class Call(Struct, eq=False):
    """One serialized message for an entity. It may be attempted several times."""

    is_expendable_: ClassVar[bool] = True
    """An entity's mailbox may drop it, because it goes back to its source, which reports a loss."""

    entity: EntityId
    partition: str
    message_type: str
    data: bytes
    source: CallSource
    deadline: float
    message: object = None
    """The original object, for errors. Known only to the process that made the request."""
    request_id: bytes | None = None
    has_generated_id: bool = False
    """Whether the ID was generated to make retries across a link safe. Its reply is then stored only briefly."""
    may_be_applied: bool = False
    """Whether an earlier attempt had an unknown outcome."""
    has_strict_deadline: bool = False
    """Whether its caller's next request can come through another host, so that only the deadline keeps their order."""
    callers: tuple[EntityId, ...] = ()
    """The entities whose turns wait for this call, outermost first."""
    is_awaited: bool = False
    """Whether a turn waits for this call, or for a later one of the same key. For a stored message: whether a call
    waits for its delivery."""
    trace: TracedMessage | None = None
    stored: StoredMessage | None = None
    """The reminder or outbox message that this call delivers, with this attempt counted."""
    made: float = -inf
    """When a request was made or a stored message was sent, by this host's wall clock. A retry keeps it."""
    arrived: float = -inf
    """The owner's wall-clock time at which a request was queued here, or at which a stored message was sent."""
    sender: str | None = ""
    """The node whose requests to this entity keep their order: empty for this one, and None if it has no order."""
    has_started: bool = False
    may_run_inline: bool = False
    """Whether the caller is on the stack, and offers to call `run_inline` as soon as the call is accepted."""
    run_inline: Callable[[Call], None] | None = None
    is_abandoned: bool = False
    interrupt: Callable[[], None] | None = None
    """Cancels the current attempt, if it can be cancelled."""
    blame: int = 0
    """Grows with each owner that died or was blocked past the TTL while it was in flight. See `_isolation`."""
    stake: int = 0
    """The increment of a nonzero `blame` if the current owner is lost. It is 0 until the handler starts."""
    announce_stake: Callable[[int], Awaitable[None]] | None = None
    """Passes `stake` to what outlives this owner: the process that forwarded the call, or the store."""
    unanswered_by: Owner | None = None
    """The host that did not answer the latest attempt. Whether it was lost shows only when its TTL has passed."""

    def owner_lost(self) -> None:
        """Count the loss of the owner of the latest attempt, if this call may have caused it."""
        self.blame += self.stake if self.blame else BYSTANDER_BLAME
        self.stake, self.unanswered_by = 0, None

    def abandon(self) -> None:
        self.is_abandoned = True
        if self.interrupt is not None:
            self.interrupt()


class Owner(Protocol):
    """Another host."""

    is_lost: bool
    """Whether it has stopped renewing its partitions without leaving, and does not answer."""


class CallSource(Protocol):
    """The origin of calls. Each accepted attempt ends with exactly one of these methods."""

    def finish(self, call: Call, result: Result, /) -> None:
        """Take the final result."""
        ...

    def retry(self, call: Call, reason: str, /) -> None:
        """Take the call back. It had no effect, unless `may_be_applied` is set."""
        ...


class Destination(Protocol):
    """The local entities, or those of another process."""

    def submit(self, call: Call, /) -> str | Exception | None:
        """Accept a call and return None. Otherwise return the reason to wait, or the error to fail it with.

        This never calls the source. After it has returned a call, it starts no later one of that source and key.
        """
        ...

    def blocker_of(self, call: Call, /) -> Cell | None:
        """Return the local actor whose running handler must return before `call` can end, if there is one."""
        ...
