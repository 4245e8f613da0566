"""Scripted and random fault injection for embedded store clients."""

from collections import deque
from collections.abc import Iterable
from datetime import timedelta
from random import Random
from typing import Literal, get_args

import attrs

from leases._errors import HoldingError, StoreError
from lifecycle._util._durations import to_seconds
from lifecycle._util._error_observers import report_outage

from .._errors import ArgumentRefused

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
"""A store method, a watch's `receive`, or *any*, which matches everything except `receive`."""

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
"""The type of an injected fault.

*slow* delays the request and *slow_reply* the reply. *error* waits, then raises `StoreUnavailable` or a given error,
with no effect.

*lost_request* fails after the delay with no effect. *lost_reply* takes effect, then fails after the delay. *late* fails
immediately and takes effect after the delay. All three raise `OutcomeUnknown` for writes and `StoreUnavailable`
otherwise.

*short_answer* skips about half the leases of a keepalive. *lost_watch* ends the client's watches but lets the call
succeed. *partition* disconnects the client, and *restart* stops the store, for the delay; the call fails with no
effect.
"""

_ALL: frozenset[str] = frozenset(get_args(FaultKind))
_KINDS: dict[str, frozenset[str]] = {name: _ALL - {"short_answer"} for name in get_args(Operation)} | {
    "any": _ALL,
    "keep_alive": _ALL,
    "watch": frozenset({"slow", "error", "lost_watch", "partition", "restart"}),
    "receive": frozenset({"slow", "lost_watch", "partition", "restart"}),
}
_MAX_HISTORY = 1000


@attrs.frozen
class StoreFault:
    """A fault with its delay in seconds and, for *error*, an optional exception to raise."""

    kind: FaultKind
    delay: float = 0.0
    error: Exception | None = None


@attrs.frozen
class InjectedFault:
    """A record of an injected fault. `delay` is in seconds."""

    operation: Operation
    kind: FaultKind
    delay: float


@attrs.frozen
class _Rate:
    kind: FaultKind
    probability: float
    delay: tuple[float, float]


class MemoryFaults:
    """The fault injector of one client. Do not share it between clients.

    Each operation has its own random sequence, derived from `seed`. The same seed, rates and calls therefore produce
    the same faults, regardless of other operations.
    """

    def __init__(self, seed: int = 0) -> None:
        self.seed: int = seed
        self._scripted: dict[Operation, deque[StoreFault]] = {}
        self._rates: dict[tuple[Operation, FaultKind], _Rate] = {}
        self._randoms: dict[str, Random] = {}
        self._injected: deque[InjectedFault] = deque(maxlen=_MAX_HISTORY)

    def next(
        self,
        operation: Operation,
        kind: FaultKind,
        *,
        delay: float | timedelta = 0.0,
        error: Exception | None = None,
        times: int = 1,
    ) -> None:
        """Inject a fault into the next `times` calls of `operation`.

        Scripted faults apply in order and override random ones; those for a specific operation precede those for *any*.
        Raises `ArgumentRefused` if the operation does not support the fault.
        """
        delay = to_seconds(delay)
        _check(operation, kind, (delay, delay))
        if error is not None and kind != "error":
            raise ArgumentRefused("fault", f"`error` is only valid for the fault kind 'error' (got {kind!r})")
        planted = self._scripted.setdefault(operation, deque())
        planted.extend([StoreFault(kind, delay, error)] * times)

    def rate(
        self,
        operation: Operation,
        kind: FaultKind,
        probability: float,
        *,
        delay: tuple[float, float] = (0.0, 0.0),
    ) -> None:
        """Inject a fault at random, with a delay in the given range of seconds.

        This replaces any earlier rate for the same operation and kind, and 0 disables it. A call gets at most one
        fault.
        """
        _check(operation, kind, delay)
        if not 0.0 <= probability <= 1.0:
            raise ArgumentRefused("probability", f"{probability} is not between 0 and 1")
        self._rates[operation, kind] = _Rate(kind, probability, delay)

    def clear(self) -> None:
        """Remove all scripted faults and rates."""
        self._scripted.clear()
        self._rates.clear()

    @property
    def injected(self) -> tuple[InjectedFault, ...]:
        """The last 1,000 injected faults, oldest first."""
        return tuple(self._injected)

    # Called by the client

    @property
    def none(self) -> bool:
        """Whether no faults are configured."""
        return not self._scripted and not self._rates

    def draw(self, operation: Operation) -> StoreFault | None:
        """Return the fault for a call that is starting, if any."""
        random = self._randoms.get(operation) or self._sequence(operation)
        chance, span = random.random(), random.random()  # Always draw both, so that rates do not shift the sequence.
        if not self._scripted and not self._rates:
            return None
        fault = self._by_rate(operation, chance, span)
        for name in (operation, "any"):
            planted = self._scripted.get(name)
            if planted and planted[0].kind in _KINDS[operation] and (name != "any" or operation != "receive"):
                fault = planted.popleft()
                if not planted:
                    del self._scripted[name]
                break
        if fault is not None:
            report_store_outage()
            self._injected.append(InjectedFault(operation, fault.kind, fault.delay))
        return fault

    def some(self, ids: Iterable[int]) -> tuple[int, ...]:
        """Return a random subset of about half the IDs, never all of them."""
        ids, random = tuple(ids), self._sequence("some")
        answered = tuple(lease_id for lease_id in ids if random.random() < 0.5)
        return answered if len(answered) < len(ids) else answered[1:]

    def _by_rate(self, operation: Operation, chance: float, span: float) -> StoreFault | None:
        for (name, kind), rate in self._rates.items():
            if (name == operation or (name == "any" and operation != "receive")) and kind in _KINDS[operation]:
                if chance < rate.probability:
                    least, most = rate.delay
                    return StoreFault(kind, least + span * (most - least))
                chance -= rate.probability
        return None

    def _sequence(self, name: str) -> Random:
        random = self._randoms.get(name)
        if random is None:
            random = self._randoms[name] = Random(f"{self.seed}/{name}")
        return random


def check_duration(what: str, seconds: float) -> None:
    """Raise `ArgumentRefused` if `seconds` is negative or NaN."""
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


def report_store_outage() -> None:
    """Keep the errors that an injected fault causes from failing the test."""
    report_outage(StoreError, HoldingError)
