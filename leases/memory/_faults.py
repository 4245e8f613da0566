"""Faults of a client: planted for its next call, or by rates and a seed."""

from __future__ import annotations

from collections import deque
from random import Random
from typing import TYPE_CHECKING, Literal, get_args

import attrs

from .._errors import ArgumentRefused

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

Operation = Literal[
    "status",
    "get",
    "range",
    "count",
    "put",
    "create",
    "delete",
    "delete_prefix",
    "transact",
    "commit",
    "compact",
    "grant",
    "keep_alive",
    "time_to_live",
    "revoke",
    "watch",
    "receive",
    "any",
]
"""A call of a store, `receive` of its watches, or *any* call; `receive` is meant only where it is named."""

FaultKind = Literal[
    "slow",
    "slow_reply",
    "error",
    "lost_request",
    "lost_reply",
    "late",
    "short_answer",
    "lost_watch",
    "partition",
    "restart",
]
"""What goes wrong, with the delay of the fault, in seconds:

*slow* waits before the effect, and *slow_reply* after it; *error* waits, and raises StoreUnavailable (or the error that
was planted) without effect. The next three raise OutcomeUnknown of a write and StoreUnavailable of a read or a
keepalive: *lost_request* and *lost_reply* after the delay, without effect and with it, and *late* at once, with the
effect after the delay. *short_answer* leaves out about half of the leases of a keepalive, which are not renewed.
*lost_watch* ends the watches of the client, and the call goes on. *partition* cuts the client off for the delay, and
*restart* restarts the store, which is down for the delay; the call fails without effect."""

_ALL: frozenset[str] = frozenset(get_args(FaultKind))
_KINDS: dict[str, frozenset[str]] = {name: _ALL - {"short_answer"} for name in get_args(Operation)} | {
    "any": _ALL,
    "keep_alive": _ALL,
    "watch": frozenset({"slow", "error", "lost_watch", "partition", "restart"}),
    "receive": frozenset({"slow", "lost_watch", "partition", "restart"}),
}
_REMEMBERED = 1000


@attrs.frozen
class Fault:
    """One fault: what goes wrong, how long it takes in seconds, and for *error* what is raised instead."""

    kind: FaultKind
    delay: float = 0.0
    error: Exception | None = None


@attrs.frozen
class InjectedFault:
    """A fault that a call met: which call, what went wrong, and the delay in seconds."""

    operation: Operation
    kind: FaultKind
    delay: float


@attrs.frozen
class _Rate:
    kind: FaultKind
    probability: float
    delay: tuple[float, float]


class MemoryFaults:
    """What goes wrong for one client, decided when it calls.

    Each operation has a sequence of random numbers of its own, made of the seed and its name: the same seed, the same
    rates and the same calls meet the same faults, whatever the other operations do. Give each client its own object.
    """

    def __init__(self, seed: int = 0) -> None:
        self.seed: int = seed
        self._planted: dict[Operation, deque[Fault]] = {}
        self._rates: dict[tuple[Operation, FaultKind], _Rate] = {}
        self._randoms: dict[str, Random] = {}
        self._injected: deque[InjectedFault] = deque(maxlen=_REMEMBERED)
        # Set by the client. Writes that were accepted but deferred must not meet a fault that is planned later.
        self._flush: Callable[[], object] = lambda: None

    def next(
        self,
        operation: Operation,
        kind: FaultKind,
        *,
        delay: float = 0.0,
        error: Exception | None = None,
        times: int = 1,
    ) -> None:
        """Plant a fault for the next call of an operation, or for as many. What is planted goes before what the rates
        say, and first what was planted first; a call takes what names it before what is for *any*. Raises
        ArgumentRefused if the operation cannot have this fault."""
        _check(operation, kind, (delay, delay))
        if error is not None and kind != "error":
            raise ArgumentRefused("fault", f"`error` is only valid for the fault kind 'error' (got {kind!r})")
        self._flush()
        planted = self._planted.setdefault(operation, deque())
        planted.extend([Fault(kind, delay, error)] * times)

    def rate(
        self,
        operation: Operation,
        kind: FaultKind,
        probability: float,
        *,
        delay: tuple[float, float] = (0.0, 0.0),
    ) -> None:
        """Let a part of the calls of an operation meet a fault, with a delay between the two given. It takes the place
        of what was said before of the two; 0 is never. A call meets one fault at most."""
        _check(operation, kind, delay)
        if not 0.0 <= probability <= 1.0:
            raise ArgumentRefused("probability", f"{probability} is not between 0 and 1")
        self._flush()
        self._rates[operation, kind] = _Rate(kind, probability, delay)

    def clear(self) -> None:
        """Let nothing go wrong from now on: what is planted and all rates are gone."""
        self._planted.clear()
        self._rates.clear()

    @property
    def injected(self) -> tuple[InjectedFault, ...]:
        """What the calls met, in order: the last 1000."""
        return tuple(self._injected)

    # ---------------------------------------------------------------- for the client

    @property
    def none(self) -> bool:
        """Whether nothing can go wrong, as long as no more is said."""
        return not self._planted and not self._rates

    def draw(self, operation: Operation) -> Fault | None:
        """What the call that begins now meets."""
        random = self._randoms.get(operation) or self._sequence(operation)
        chance, span = random.random(), random.random()  # always both: a rate shifts nothing that comes later
        if not self._planted and not self._rates:
            return None
        fault = self._by_rate(operation, chance, span)
        for name in (operation, "any"):
            planted = self._planted.get(name)
            if planted and planted[0].kind in _KINDS[operation] and (name != "any" or operation != "receive"):
                fault = planted.popleft()
                if not planted:
                    del self._planted[name]
                break
        if fault is not None:
            self._injected.append(InjectedFault(operation, fault.kind, fault.delay))
        return fault

    def some(self, ids: Iterable[int]) -> tuple[int, ...]:
        """About half of them, never all."""
        ids, random = tuple(ids), self._sequence("some")
        answered = tuple(lease_id for lease_id in ids if random.random() < 0.5)
        return answered if len(answered) < len(ids) else answered[1:]

    def _by_rate(self, operation: Operation, chance: float, span: float) -> Fault | None:
        for (name, kind), rate in self._rates.items():
            if (name == operation or (name == "any" and operation != "receive")) and kind in _KINDS[operation]:
                if chance < rate.probability:
                    least, most = rate.delay
                    return Fault(kind, least + span * (most - least))
                chance -= rate.probability
        return None

    def _sequence(self, name: str) -> Random:
        random = self._randoms.get(name)
        if random is None:
            random = self._randoms[name] = Random(f"{self.seed}/{name}")
        return random


def check_span(what: str, seconds: float) -> None:
    """Raises ArgumentRefused if it is no length of time."""
    if not seconds >= 0.0:
        raise ArgumentRefused(what, f"must be at least 0 seconds (got {seconds})")


def _check(operation: Operation, kind: FaultKind, delay: tuple[float, float]) -> None:
    if operation not in _KINDS:
        raise ArgumentRefused("operation", f"{operation!r} is not a store operation")
    if kind not in _KINDS[operation]:
        raise ArgumentRefused("fault", f"{operation!r} supports {', '.join(sorted(_KINDS[operation]))} (got {kind!r})")
    least, most = delay
    if not 0.0 <= least <= most < float("inf"):
        raise ArgumentRefused("delay", f"must be a finite, non-negative, ascending range (got {least} to {most})")
