"""What sessions ask of owners, and what sessions are told."""

from __future__ import annotations

from typing import TYPE_CHECKING, ClassVar, Literal, TypeAlias

import attrs

from actors._core._message import Request
from actors.tubes._jobs._job import rank_of
from lifecycle._util._struct import Struct

if TYPE_CHECKING:
    from collections.abc import Sequence

    from actors._core._ref import Ref
    from transport.beanstalk import Command

AnswerKind = Literal["done", "stranger", "dismissed"]
"""*stranger*: the owner does not know the session, and has done nothing: it is to introduce itself. *dismissed*: the
session held jobs of an owner that has crashed since, and they are no longer its own."""


class Answer(Struct, frozen=True, gc=False):
    """What an owner answers a session."""

    generation: int
    """Which life of the owner has answered."""
    replies: list[bytes]
    """The replies to the commands that were carried out."""
    is_waiting: bool = False
    """Whether the session waits for a job now, or did until now."""
    place: int | None = None
    """The rank of the best job that it could have."""
    is_soon: bool = False
    """Whether a job that it holds is about to be taken back."""
    holds: bool = False
    """Whether it holds any job of this owner."""
    kind: AnswerKind = "done"


@attrs.frozen(eq=False)
class FromSession(Request[Answer]):
    """What a session asks of an owner. It is carried out also when the session has gone meanwhile."""

    shield: ClassVar[bool] = True

    session: Ref[SessionEvent]
    generation: int
    """The life of the owner that the session knows; 0 while it introduces itself."""


@attrs.frozen(eq=False)
class Work(FromSession):
    """Carry out commands, in their order, until one has to wait."""

    commands: Sequence[Command]
    late: float = 0.0
    """Seconds since they came, if the server was still starting then: the delay of a put runs from there."""


@attrs.frozen(eq=False)
class StopUsing(FromSession):
    """The session uses a tube of another owner now."""


@attrs.frozen(eq=False)
class FindBest(FromSession):
    """Find the job that the session could have here."""

    at_once: bool
    """Whether it will not wait: then it may also have what another was offered and has not taken yet."""


@attrs.frozen(eq=False)
class Claim(FromSession):
    """Reserve the job of that rank for the session. No reply if it is gone."""

    place: int


@attrs.frozen(eq=False)
class Stand(FromSession):
    """Let the session wait here and elsewhere. What it is told bears this number."""

    number: int


@attrs.frozen(eq=False)
class Withdraw(FromSession):
    """Let the session wait no more. The answer says whether it still did: if not, it has been served."""


@attrs.frozen
class TubeFigures:
    """What an owner has, for `stats` and `list-tubes`."""

    names: tuple[tuple[int, bytes], ...]
    """Its tubes with their numbers."""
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


class GetFigures(Request[TubeFigures]):
    """Ask an owner for its figures."""

    shield: ClassVar[bool] = True


SessionMessage: TypeAlias = Work | StopUsing | FindBest | Claim | Stand | Withdraw
"""What sessions ask an owner."""

OwnerMessage: TypeAlias = SessionMessage | GetFigures
"""What an owner is asked."""


@attrs.frozen(eq=False)
class Served:
    """A session that waited at one owner has its reply."""

    reply: bytes


@attrs.frozen(eq=False)
class Offered:
    """A session that waits at several owners can have a job of this one, or is to look after those that it holds."""

    slot: int
    number: int
    priority: int | None = None
    """Of the job; None for none."""
    id: int = 0

    @property
    def place(self) -> int | None:
        """The rank of the job."""
        return None if self.priority is None else rank_of(self.priority, self.id)


@attrs.frozen(eq=False)
class OwnerLost:
    """An owner has crashed, and with it what it knew of the session."""

    slot: int
    generation: int


@attrs.frozen(eq=False)
class HungUp:
    """The client has ended its side of the connection."""


SessionEvent: TypeAlias = Served | Offered | OwnerLost | HungUp
"""What a session is told."""
