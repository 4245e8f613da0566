"""The two ends of an actor whose supervisor and instance are in different processes. `actors.node` implements them."""

from typing import Protocol

lazy from actors._model.mailbox._envelopes import MessageEnvelope

lazy from ._cell import Cell
lazy from ._cell_state import SupervisorDecision
lazy from ._message import Exit


class RemoteSupervisor(Protocol):
    """For an actor that a proxy has spawned, the link to that proxy."""

    awaits_messages: bool
    """Whether the actor has begun a drain itself, and the proxy's mailbox may still have messages for it."""
    is_stopping: bool
    """Whether `context.stopping` is true for the proxy."""
    ends_streams: bool
    """Whether a shutdown has reached the proxy."""

    def attach(self, cell: Cell, /) -> None:
        """Take the actor, which is about to start."""

    def on_stopping(self, *, is_own_request: bool) -> None:
        """Note that the actor has been asked to stop."""

    def on_set_aside(self, item: MessageEnvelope, /) -> None:
        """Note that the actor has stashed a message or deferred its reply, so that it can take a further one."""

    def on_loss(self, count: int, description: str, /) -> None:
        """Note that the actor or a descendant has lost messages, so that the proxy's batch is incomplete."""

    def is_from_proxy(self, item: MessageEnvelope, /) -> bool:
        """Return whether the proxy has forwarded this message."""
        ...

    async def decide(self, exit_: Exit, /) -> tuple[SupervisorDecision, Exit]:
        """Like `wait_for_supervisor`. After a restart, the actor has been cleaned up and ends."""
        ...


class RemoteInstance(Protocol):
    """For a proxy whose incarnation has ended, the real instance, which waits for the supervisor's decision."""

    @property
    def can_resume(self) -> bool:
        """Like `Body.can_resume`."""
        ...

    @property
    def has_resources(self) -> bool:
        """Whether it has context managers or supervised children, which must not stay active in a backoff."""
        ...

    async def discard(self, cause: BaseException | None, /) -> None:
        """Call its `restarting` hook, and wait until it has ended."""

    async def terminate(self, exit_: Exit, /) -> None:
        """Call its `stopping` hook, wait until it has ended, and add a further failure to those of the proxy."""
