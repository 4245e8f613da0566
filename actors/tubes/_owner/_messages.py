"""Requests from sessions to owners, and events from owners to sessions."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar, Literal, Protocol, TypeAlias

import attrs

from actors._core._message import Request
from actors.tubes._jobs._job import rank_of
from lifecycle._util._released_name import released_as
from lifecycle._util._struct import Struct

if TYPE_CHECKING:
    from collections.abc import Awaitable, Sequence

    from transport.beanstalk import Command

ReplyKind = Literal["done", "stranger", "dismissed"]
"""The outcome of a request.

*stranger*: nothing was executed, and the session must register first. *dismissed*: the session lost its reservations in
an owner crash and must close.
"""


class OwnerReply(Struct, frozen=True, gc=False):
    """An owner's reply to a session."""

    generation: int
    """The incarnation of the owner that replied."""
    replies: list[bytes]
    """The protocol replies of the executed commands."""
    is_waiting: bool = False
    """Whether the session is waiting for a job or, for `RemoveWaiter`, was still waiting."""
    job_rank: int | None = None
    """The rank of the best available job."""
    is_deadline_soon: bool = False
    """Whether one of the session's reservations is about to expire."""
    holds: bool = False
    """Whether the session has reserved any job of this owner."""
    kind: ReplyKind = "done"


@attrs.frozen(eq=False)
class SessionRequest(Request[OwnerReply]):
    """The base class of session requests. They are handled even if the session stops waiting for the reply."""

    shield: ClassVar[bool] = True

    session: SessionRef
    generation: int
    """The owner incarnation that the session is registered with, or 0 to register."""


@released_as("Work")
@attrs.frozen(eq=False)
class Execute(SessionRequest):
    """A request to execute commands in order until one blocks."""

    commands: Sequence[Command]
    late: float = 0.0
    """Seconds that the commands waited for the server to start. Counts toward the delay of a put."""


@attrs.frozen(eq=False)
class StopUsing(SessionRequest):
    """A request to release the used tube, because the session now uses one in another slot."""


@attrs.frozen(eq=False)
class FindBest(SessionRequest):
    """A request for the rank of the best job available to the session."""

    nowait: bool
    """Whether the session will not wait, and may therefore take a job that is offered to another."""


@released_as("Claim")
@attrs.frozen(eq=False)
class ClaimJob(SessionRequest):
    """A request to reserve the job with a given rank. `OwnerReply.replies` is empty if it is no longer available."""

    job_rank: int


@released_as("Stand")
@attrs.frozen(eq=False)
class AddWaiter(SessionRequest):
    """A request to register a wait that spans several owners. Resulting offers carry `number`."""

    number: int


@released_as("Withdraw")
@attrs.frozen(eq=False)
class RemoveWaiter(SessionRequest):
    """A request to cancel a wait. If `OwnerReply.is_waiting` is false, the session has already been served."""


@attrs.frozen
class OwnerStats:
    """One owner's contribution to `stats` and `list-tubes`."""

    names: tuple[tuple[int, bytes], ...]
    """The creation number and name of each tube."""
    urgent: int = 0
    ready: int = 0
    reserved: int = 0
    delayed: int = 0
    buried: int = 0
    timeouts: int = 0
    total_jobs: int = 0
    oldest_file: int = 0
    current_file: int = 0
    migrated: int = 0
    written: int = 0


@released_as("GetFigures")
class GetStats(Request[OwnerStats]):
    """A request for an owner's statistics."""

    shield: ClassVar[bool] = True


SessionMessage: TypeAlias = Execute | StopUsing | FindBest | ClaimJob | AddWaiter | RemoveWaiter

OwnerMessage: TypeAlias = SessionMessage | GetStats


@attrs.frozen(eq=False)
class Served:
    """The reply to a reserve that waited on a single owner."""

    reply: bytes


@attrs.frozen(eq=False)
class Offered:
    """An event for a wait across several owners: a job is available, or a reservation is about to expire."""

    slot: int
    number: int
    priority: int | None = None
    """The offered job's priority, or None if a reservation is about to expire."""
    id: int = 0

    @property
    def job_rank(self) -> int | None:
        """The rank of the job."""
        return None if self.priority is None else rank_of(self.priority, self.id)


@attrs.frozen(eq=False)
class OwnerLost:
    """An event reporting that an owner crashed, which cancels the session's registration and wait."""

    slot: int
    generation: int


@attrs.frozen(eq=False)
class HungUp:
    """An event reporting that the client closed its sending side."""


SessionEvent: TypeAlias = Served | Offered | OwnerLost | HungUp


class SessionRef(Protocol):
    """An owner's handle to a session: a `Ref`, or a `SessionProxy` across processes."""

    @property
    def alive(self) -> bool:
        """Whether the session is still running."""
        ...

    def tell_quietly_(self, event: SessionEvent, /) -> bool:
        """See `Ref.tell_quietly_`."""
        ...


class OwnerRef(Protocol):
    """A session's handle to an owner: a `Ref`, or an `OwnerProxy` across processes."""

    def ask(self, message: Any, /) -> Awaitable[Any]:
        """Send an `OwnerMessage` and return its reply. See `Ref.ask`."""
        ...
