"""Seeded fault injection for actor messages."""

from __future__ import annotations

import random
from datetime import timedelta
from typing import TYPE_CHECKING, Any, Literal, TypeVar, final

import attrs

from actors import InvalidSetting, Lagged, Terminated
from lifecycle._util._durations import to_seconds

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from actors import Actor

Body = TypeVar("Body", bound="Callable[..., Actor[Any]] | Callable[..., Awaitable[None]]")

FaultKind = Literal["crash", "delay", "drop", "duplicate"]

_KINDS: tuple[FaultKind, ...] = ("crash", "delay", "drop", "duplicate")


@attrs.frozen
class Fault:
    """A fault injected into one message."""

    kind: FaultKind
    path: str
    """The recipient's path."""
    number: int
    """The message's sequence number for that actor, starting at 1."""
    message: object
    seconds: float = 0.0
    """The duration of a *delay*."""
    after: bool = False
    """Whether a *crash* happens after the handler instead of before it."""


@final
class FaultPlan:
    """A seeded plan that injects faults into the actors created through `wrap`.

    `crash`, `delay`, `drop` and `duplicate` are probabilities per message, and must sum to at most 1. Each simulates a
    failure that can occur in production, and is counted like one:

    - *crash*: raises `InjectedCrash` before or after the handler, with equal probability. The caller gets
      `ActorCrashed`, unless a function actor has already called `inbox.reply`. Supervision applies as usual.
    - *delay*: waits up to `longest` seconds before the handler. Ordering, cancellation and stopping work as usual. A
      nonzero probability disables inline dispatch.
    - *drop*: skips the handler. A tell becomes a dead letter ("displaced"), and an ask raises `MessageDropped`.
    - *duplicate*: appends a copy to the mailbox, if there is space, as a tell from the same sender. The copy gets no
      further faults.

    Each actor path has its own random stream, so a seed gives an actor the same faults regardless of other actors.
    `only` restricts faults to the given message classes; `Terminated` and `Lagged` are always exempt. `limit` caps the
    total number of faults.

    One plan can wrap several actors. It does not affect links, timers or stores, and does not reorder messages. Raises
    `InvalidSetting` for invalid probabilities or a negative `longest`.
    """

    def __init__(
        self,
        seed: int,
        *,
        crash: float = 0.0,
        delay: float = 0.0,
        drop: float = 0.0,
        duplicate: float = 0.0,
        longest: float | timedelta = 1.0,
        only: tuple[type[object], ...] = (object,),
        limit: int | None = None,
    ) -> None:
        longest = to_seconds(longest)
        self.seed = seed
        self.odds: dict[FaultKind, float] = {"crash": crash, "delay": delay, "drop": drop, "duplicate": duplicate}
        if any(not 0 <= odds <= 1 for odds in self.odds.values()) or sum(self.odds.values()) > 1 + 1e-9:
            raise InvalidSetting(f"Fault probabilities must be from 0 to 1 and sum to at most 1 (got {self.odds!r})")
        if longest < 0:
            raise InvalidSetting(f"longest must be at least 0 seconds (got {longest!r})")
        self._longest = longest
        self._only = only
        self._limit = limit
        self._streams: dict[str, random.Random] = {}
        self._numbers: dict[str, int] = {}
        self._log: list[Fault] = []

    def __repr__(self) -> str:
        return f"<FaultPlan seed={self.seed}, {len(self._log)} faults>"

    @property
    def log(self) -> tuple[Fault, ...]:
        """All faults chosen so far, in order."""
        return tuple(self._log)

    def decide(self, path: str, message: object) -> Fault | None:
        """Choose and log the fault for the next message of the actor at `path`, or return None.

        This does not apply the fault, so a test can use it for custom fault injection.
        """
        if isinstance(message, (Terminated, Lagged)):
            return None
        number = self._numbers[path] = self._numbers.get(path, 0) + 1
        stream = self._streams.get(path)
        if stream is None:
            stream = self._streams[path] = random.Random(f"{self.seed} {path}")
        # Always draw three values, so that one decision does not shift later ones.
        draw, after, share = stream.random(), stream.random() < 0.5, stream.random()
        if not isinstance(message, self._only) or (self._limit is not None and len(self._log) >= self._limit):
            return None
        kind = self._kind(draw)
        if kind is None:
            return None
        seconds = share * self._longest if kind == "delay" else 0.0
        fault = Fault(kind, path, number, message, seconds, after and kind == "crash")
        self._log.append(fault)
        return fault

    def _kind(self, draw: float) -> FaultKind | None:
        for kind in _KINDS:
            draw -= self.odds[kind]
            if draw < 0:
                return kind
        return None

    def wrap(self, body: Body, /) -> Body:
        """Return a fault-injecting version of `body` for `spawn`, `pool` or `Child`. The original is unchanged.

        An actor class yields a subclass, so names and lookups such as `find("/alice", Account)` still work. A factory
        or function actor yields a wrapper; pass that wrapper to `find`. Behaviors installed with `context.become` get
        no faults. Raises `NotABody` for an instance, a supervisor or a class that is not an `Actor`.
        """
        from ._injector import with_faults

        return with_faults(self, body)
