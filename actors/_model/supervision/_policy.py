"""Restart strategies, and the sans-I/O policy that decides what happens when a child exits.

`Supervisor` executes the decisions. Times are passed in as seconds on a monotonic clock.
"""

import math
import sys
from collections import deque
from collections.abc import Mapping, Sequence
from datetime import timedelta
from inspect import getattr_static
from types import MappingProxyType
from typing import Any, Final, Literal, cast, final, get_args
lazy import random

import attrs

from actors._errors import ChildEnded, InvalidIntensity, InvalidSetting
from actors._supervision._backoff import Backoff, OutageBackoff
from lifecycle._util._durations import to_seconds
from lifecycle._util._exception_tree import members
from lifecycle._util._validation import is_integer, is_number

Directive = Literal["restart", "stop", "escalate", "resume"]
RestartKind = Literal["permanent", "transient", "temporary"]
StrategyKind = Literal["one_for_one", "one_for_all", "rest_for_one"]

BY_SEVERITY: tuple[Directive, ...] = ("resume", "restart", "stop", "escalate")

_NO_LIMIT: Final = sys.maxsize
"""What a `Strategy` stores for `max_restarts=math.inf`, so that the attribute stays an `int`."""

_TOLERATED_IN_DRAIN: Final = 3
"""The crashes on messages, within a strategy's window, that `keep_restarting` does not report as a lost backlog."""


def _to_count(limit: float) -> int:
    return _NO_LIMIT if limit == math.inf else cast("int", limit)


@attrs.frozen
class Strategy:
    """A restart strategy: which children restart, how often, and after what delay. See `one_for_one`.

    Raises `InvalidIntensity` for an invalid `max_restarts` or `within`, and `InvalidSetting` for other settings.
    """

    kind: StrategyKind
    max_restarts: int = attrs.field(default=3, converter=_to_count)
    within: float = attrs.field(default=5.0, converter=to_seconds)
    backoff: Backoff | None = None
    on: Mapping[type[Exception], Directive] = attrs.field(factory=dict[type[Exception], Directive], hash=False)

    def __attrs_post_init__(self) -> None:
        _check_intensity(self.max_restarts, self.within)
        _check_choices(self.kind, self.backoff, self.on)
        # Copy the mapping, so that the caller cannot change a strategy that is in use.
        object.__setattr__(self, "on", MappingProxyType(dict(self.on)))

    def directive(self, failure: Exception) -> Directive:
        """Return the directive for the most specific class of `failure` in `on`, or "restart" if none matches.

        An exception group whose own class is not in `on` gets the most severe directive among its members. From most to
        least severe: escalate, stop, restart, resume. The failure of an actor in another process matches the classes
        of the original exception, and after those `RemoteFailure`.
        """
        severity = 0
        rest: list[BaseException] = [failure]
        while rest:
            classes, parts = _classes_and_members(rest.pop())
            choice = self._choice(classes, BaseExceptionGroup if parts else BaseException)
            if choice is None and parts:
                rest.extend(parts)
            else:
                severity = max(severity, BY_SEVERITY.index(choice or "restart"))
        return BY_SEVERITY[severity]

    def _choice(self, classes: Sequence[type[object]], within: type[BaseException]) -> Directive | None:
        on = cast("Mapping[type[object], Directive]", self.on)
        return next((on[cls] for cls in classes if cls in on and issubclass(cls, within)), None)


def _classes_and_members(error: BaseException) -> tuple[Sequence[type[object]], Sequence[BaseException]]:
    """Return the classes of an exception, most specific first, and its members if it is a group."""
    if not getattr_static(type(error), "stands_for_another_", False):  # The error's own attributes may raise.
        return type(error).__mro__, members(error)
    remote: Any = error  # A `RemoteFailure` has those of the exception that it stands for.
    return (*remote.classes_, *type(error).__mro__), remote.members_


def one_for_one(
    max_restarts: float = 3,
    within: float | timedelta = 5.0,
    backoff: Backoff | None = None,
    on: Mapping[type[Exception], Directive] | None = None,
) -> Strategy:
    """Return a strategy that restarts only the failed child.

    If more than `max_restarts` restarts would occur in any `within` seconds, the supervisor fails with
    `RestartLimitExceeded`; 0 allows none, and `math.inf` any number. `backoff` delays restarts. `on` maps exception
    classes to `"restart"`, `"stop"`, `"escalate"` or `"resume"`, and the most specific class wins. For a service that
    must outlast an outage, use `keep_restarting`.

    `"stop"` removes the child, and `"escalate"` makes the supervisor itself fail. With `"resume"`, a class actor
    keeps its instance and continues with its next message, and any other actor restarts.

    Example::

        async def parser(inbox: Inbox[str], numbers: list[int]) -> None:
            async for text in inbox:
                numbers.append(int(text))

        numbers: list[int] = []
        supervision = await system.supervise(one_for_one(max_restarts=3, within=5), Child(parser, numbers, name="p"))
        ref = supervision.child("p", parser)
        ref.tell("oops")  # crashes the actor, which restarts with the rest of its mailbox
        ref.tell("42")
        await ref.drain()
        assert numbers == [42] and ref.generation == 2
    """
    return Strategy("one_for_one", max_restarts, within, backoff, on or {})


def one_for_all(
    max_restarts: float = 3,
    within: float | timedelta = 5.0,
    backoff: Backoff | None = None,
    on: Mapping[type[Exception], Directive] | None = None,
) -> Strategy:
    """Return a strategy that stops the other children, then restarts all. See `one_for_one` for the arguments."""
    return Strategy("one_for_all", max_restarts, within, backoff, on or {})


def rest_for_one(
    max_restarts: float = 3,
    within: float | timedelta = 5.0,
    backoff: Backoff | None = None,
    on: Mapping[type[Exception], Directive] | None = None,
) -> Strategy:
    """Return a strategy that restarts the failed child and all later ones. See `one_for_one` for the arguments."""
    return Strategy("rest_for_one", max_restarts, within, backoff, on or {})


class _ServiceStrategy(Strategy):
    """The strategy of `keep_restarting`, for which the policy does in a drain what a restart limit would do."""


@final
class _LeaderStrategy(_ServiceStrategy):
    """Its limit does not count a crash while messages wait for the child, because giving up would lose them."""


def keep_restarting(*, on: Mapping[type[Exception], Directive] | None = None) -> Strategy:
    """Return a strategy with which the children of a service outlast an outage of any length.

    It is `one_for_one` without a restart limit. A child restarts after 0.1 to 5 seconds, or after at most one second if
    it has crashed on a message. See `one_for_one` for `on`.

    A bug therefore ends no service, even if it loses every message, and it fails a batch only at the end. In a drain,
    more than three crashes on messages in five seconds make the shutdown report unhealthy.

    The first start of a child is not retried. `supervise` raises its `StartFailed`, so that a wrong address or password
    stops a deploy.

    Example::

        async def parser(inbox: Inbox[str], numbers: list[int]) -> None:
            async for text in inbox:
                numbers.append(int(text))

        numbers: list[int] = []
        supervision = await system.supervise(keep_restarting(), Child(parser, numbers, name="parser"))
        for text in ("oops", "42"):
            supervision.child("parser", parser).tell(text)
        await system.wait_idle()
        assert numbers == [42]
    """
    return _ServiceStrategy("one_for_one", math.inf, backoff=OutageBackoff(0.1, max=5, jitter=0.2), on=on or {})


@attrs.frozen
class Restart:
    """The decision to stop `halt` in order, wait `delay` seconds, and start `start` in order.

    Children in `halt` may already be down. Those missing from `start` are temporary and are removed.
    """

    halt: tuple[str, ...]
    start: tuple[str, ...]
    delay: float
    is_loss: bool = False
    """Whether the crash makes the shutdown report unhealthy, although the child restarts."""


@attrs.frozen
class Resume:
    """The decision to keep the child's state and continue with its next message."""


@attrs.frozen
class RemoveChild:
    """The decision to remove the child without affecting its siblings."""


@attrs.frozen
class Escalate:
    """The decision to fail the supervisor with `cause`."""

    cause: Exception


@attrs.frozen
class GiveUp:
    """The decision to fail at the restart limit. `causes` has the window's failures, oldest first; never empty."""

    causes: tuple[Exception, ...]


type Decision = Restart | Resume | RemoveChild | Escalate | GiveUp


@attrs.define(eq=False)
class _Streak:
    """A count of consecutive restarts. `since` is the start time of the running incarnation, or None."""

    attempts: int = 0
    last_delay: float = 0.0
    since: float | None = None

    def end_incarnation(self, now: float, within: float) -> None:
        if self.since is not None and now - self.since > max(within, self.last_delay):
            self.attempts = 0
        self.since = None


@attrs.define(eq=False)
class _Child:
    restart: RestartKind
    streak: _Streak
    running: bool = False


class SupervisionPolicy:
    """The restart policy of one supervisor, which reports every added, removed, started and exited child to it.

    Exits that the supervisor requested are not reported. A failed restart is reported as `ended` without a preceding
    `started`. Restarts older than `within` seconds expire.
    """

    def __init__(self, strategy: Strategy, rng: random.Random) -> None:
        self.strategy = strategy
        self._rng = rng
        self._children: dict[str, _Child] = {}
        self._restarts: deque[tuple[float, Exception]] = deque()
        self._crashes_in_drain: deque[float] = deque(maxlen=_TOLERATED_IN_DRAIN)
        self._group = _Streak() if strategy.kind == "one_for_all" else None
        self._unstarted: set[str] = set()  # children that the current group restart has yet to start

    @property
    def children(self) -> tuple[str, ...]:
        """The children's keys, in start order."""
        return tuple(self._children)

    def __contains__(self, key: str) -> bool:
        return key in self._children

    def add(self, key: str, restart: RestartKind) -> None:
        """Append a child to the start order. Raise `ValueError` for a duplicate key."""
        if key in self._children:
            raise ValueError(f"Child {key!r} is already registered")
        self._children[key] = _Child(restart, self._group or _Streak())

    def remove(self, key: str) -> None:
        """Remove a child. Like the other methods, raise `KeyError` if it is unknown."""
        del self._children[key]
        self._unstarted.discard(key)

    def started(self, key: str, now: float) -> None:
        """Record a successful start or restart."""
        self.expire(now)
        child = self._children[key]
        child.running = True
        if self._group is None:
            child.streak.since = now
        elif key in self._unstarted:
            # The group's uptime counts from its last restarted child. Children added later do not reset it.
            self._unstarted.remove(key)
            self._group.since = now

    def ended(
        self,
        key: str,
        failure: Exception | None,
        now: float,
        *,
        resumable: bool = True,
        alone: bool = False,
        directive: Directive | None = None,
        was_handling: bool = False,
        has_backlog: bool = False,
    ) -> Decision:
        """Return the decision for a child that exited with `failure`, or normally if that is None.

        "resume" becomes a restart after a failed start or if `resumable` is false. With `alone`, the child restarts
        without its siblings and backs off only after a failed start; this still counts toward the limit. `directive`
        overrides that of the strategy. `was_handling` says that the child failed while it was handling a message,
        and `has_backlog` that others wait for it.
        """
        self.expire(now)
        child = self._children[key]
        directive = directive or ("restart" if failure is None else self.strategy.directive(failure))
        if failure is not None and directive == "escalate":
            return Escalate(failure)
        finished = failure is None and child.restart == "transient"
        if finished or directive == "stop" or child.restart == "temporary":
            self.remove(key)
            return RemoveChild()
        if directive == "resume" and child.running and resumable:
            return Resume()
        cause = ChildEnded(key) if failure is None else failure
        is_exempt = has_backlog and isinstance(self.strategy, _LeaderStrategy)
        if not is_exempt and len(self._restarts) >= self.strategy.max_restarts:
            return GiveUp((*(earlier for _, earlier in self._restarts), cause))
        if not is_exempt and self.strategy.max_restarts != _NO_LIMIT:  # In an endless window, exceptions would pile up.
            self._restarts.append((now, cause))
        if alone:
            return self._restart_alone(key, child, now, was_handling)
        return self._restart(key, child, now, was_handling)

    def _restart_alone(self, key: str, child: _Child, now: float, was_handling: bool) -> Restart:
        strategy = self.strategy
        delay = 0.0 if child.running else self._next_delay(child.streak)
        child.running = False
        if not isinstance(strategy, _ServiceStrategy) or strategy.backoff is None:
            return Restart((), (key,), delay)
        if not was_handling:  # No message was used up, so nothing else would keep the restarts from spinning.
            return Restart((), (key,), max(delay, strategy.backoff.initial))
        earlier = self._crashes_in_drain
        is_loss = len(earlier) == _TOLERATED_IN_DRAIN and now - earlier[0] < strategy.within
        earlier.append(now)
        return Restart((), (key,), delay, is_loss)

    def _restart(self, key: str, child: _Child, now: float, was_handling: bool) -> Restart:
        affected = self._affected(key)
        if self._group is not None and self._unstarted:
            self._group.since = None  # the previous group restart never completed
        for name in affected:
            other = self._children[name]
            other.running = False
            other.streak.end_incarnation(now, self.strategy.within)
            if other.restart == "temporary":
                self.remove(name)
        start = tuple(name for name in affected if name in self._children)
        delay = self._next_delay(child.streak, was_handling=was_handling)
        if self._group is not None:
            self._unstarted = set(start)
            self._group.since = now + delay
        return Restart(tuple(name for name in reversed(affected) if name != key), start, delay)

    def _next_delay(self, streak: _Streak, *, was_handling: bool = False) -> float:
        backoff = self.strategy.backoff
        delay = 0.0 if backoff is None else backoff.delay(streak.attempts + 1, self._rng)
        if backoff is not None and was_handling and delay > backoff.max_after_message_:
            delay = backoff.max_after_message_  # Not counted, or one failed start would then get the longest delay.
        else:
            streak.attempts += 1
        streak.last_delay = delay
        return delay

    def _affected(self, key: str) -> list[str]:
        if self.strategy.kind == "one_for_one":
            return [key]
        keys = list(self._children)
        return keys if self.strategy.kind == "one_for_all" else keys[keys.index(key) :]

    @property
    def next_expiry(self) -> float:
        """The time at which the oldest recorded restart leaves the window; `inf` if there is none."""
        return self._restarts[0][0] + self.strategy.within if self._restarts else math.inf

    def expire(self, now: float) -> None:
        """Release the restarts that have left the window, and their exceptions."""
        while self._restarts and now - self._restarts[0][0] >= self.strategy.within:
            self._restarts.popleft()


def _check_intensity(max_restarts: object, within: object) -> None:
    if not is_integer(max_restarts, 0):
        raise InvalidIntensity(f"max_restarts must be an integer of at least 0, or math.inf (got {max_restarts!r})")
    if not is_number(within, allow_inf=True) or within <= 0:
        raise InvalidIntensity(f"within must be a number of seconds above 0, or math.inf (got {within!r})")


def _check_choices(kind: object, backoff: object, on: object) -> None:
    if kind not in get_args(StrategyKind):
        raise InvalidSetting(f"kind must be one of {', '.join(get_args(StrategyKind))} (got {kind!r})")
    if backoff is not None and not isinstance(backoff, Backoff):
        raise InvalidSetting(f"backoff must be None or a Backoff, such as Backoff(0.1) (got {backoff!r})")
    if not isinstance(on, Mapping):
        raise InvalidSetting(f"`on` must be a mapping of exception classes to directives (got {on!r})")
    for cls, directive in cast("Mapping[object, object]", on).items():
        if not isinstance(cls, type) or not issubclass(cls, Exception):
            raise InvalidSetting(f"The keys of `on` must be exception classes (got {cls!r})")
        if directive not in BY_SEVERITY:
            raise InvalidSetting(f"on[{cls.__qualname__}] must be one of {', '.join(BY_SEVERITY)} (got {directive!r})")


UNDER_LOCK: Final[Strategy] = _LeaderStrategy("one_for_one", 3, 60.0, OutageBackoff(0.1, max=5.0, jitter=0.2))
"""The strategy for a leader's child. At its limit the lock passes on, because the fault may be that of the machine."""
