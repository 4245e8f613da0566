"""Prometheus metrics for actors. Requires the `metrics` extra."""

from collections import Counter
from collections.abc import Iterator
from datetime import timedelta
from math import inf
from typing import Final, final, get_args

from actors._errors import InvalidSetting
from actors._model.core._inspection import ActorStats
from actors._model.core._internals import core_of
from actors._model.core._message import DeadReason
from lifecycle._metrics._collector import Collector, Sample
from lifecycle._metrics._label_limit import LabelLimiter
from lifecycle._metrics._metric import NAMES, Metric
from lifecycle._util._durations import to_seconds
lazy from actors._model.core._system import System

EVENTS: Final = ("handled", "abandoned", "dead")
"""Message outcomes: the values of the `event` label, which are also fields of `ClassCounts`."""

REASONS: Final[tuple[DeadReason, ...]] = get_args(DeadReason)

_COMPONENT: Final = {"component": NAMES}
_CLASS: Final = {**_COMPONENT, "actor": NAMES}
_WORKER: Final = {**_COMPONENT, "worker": NAMES}

METRICS: Final = (
    Metric("tenure_actors_started", "counter", "Actors started, excluding restarts.", _CLASS),
    Metric("tenure_actors_restarts", "counter", "Actor restarts.", _CLASS),
    Metric("tenure_actors_crashes", "counter", "Unhandled exceptions in handlers, hooks and background tasks.", _CLASS),
    Metric("tenure_actors_interrupted_errors", "counter", "Exceptions whose handling was cancelled.", _CLASS),
    Metric("tenure_actors_late_replies", "counter", "Replies that came after the caller stopped waiting.", _CLASS),
    Metric("tenure_actors_messages", "counter", "Messages, by outcome.", {**_CLASS, "event": EVENTS}),
    Metric("tenure_actors_alive", "gauge", "Actors that have not terminated.", _CLASS),
    Metric("tenure_actors_busy", "gauge", "Actors that are processing a message.", _CLASS),
    Metric("tenure_actors_queued_messages", "gauge", "Messages queued in mailboxes.", _CLASS),
    Metric("tenure_actors_waiting_asks", "gauge", "Asks sent by actors that are awaiting a reply.", _CLASS),
    Metric("tenure_actors_paused_workers", "gauge", "Workers that pause_on has paused, by path.", _WORKER),
    Metric(
        "tenure_actors_dead_letters",
        "counter",
        "Undelivered or unprocessed messages, by reason.",
        {**_COMPONENT, "reason": REASONS},
    ),
)
"""All actor metrics.

`component` is the system's name. `actor` is the class or function name, or *elsewhere* for remote actors. `worker`
is the path of a worker that has `pause_on`.
"""


@final
class ActorMetrics(Collector):
    """A Prometheus collector for a system's actors, aggregated by class.

    The first 200 classes get their own label value, and the rest share *other*. Counters do not decrease when actors
    terminate.

    A background task samples message counts and mailbox depths. With more than 100 actors, these values are up to
    `every` seconds old. Scrape time therefore does not grow with the number of actors, and messages cost nothing extra.

    Create the collector in the system's thread, preferably before the first actor. A scrape from another thread waits
    for the system's thread, and is empty once that has exited. The collector does not register itself: use `page`, or
    call `registry.register(metrics)`.

    Raises `MetricsUnavailable` if prometheus-client is not installed, `InvalidSetting` or `SystemStopped`.
    """

    def __init__(self, system: System, *, every: float | timedelta = 5.0) -> None:
        every = to_seconds(every)
        if not 0 < every < inf:
            raise InvalidSetting(f"`every` must be a finite number of seconds above 0 (got {every!r})")
        super().__init__(METRICS)
        self._system = core = core_of(system)
        if core.census is None:
            group = core.root.group()
            core.census = ActorStats(core)
            group.spawn_cancellable(core.census.run, every, name="census")
        self._census = core.census
        self._workers = LabelLimiter()

    def samples_(self) -> Iterator[Sample]:
        component = self._system.name
        for actor, sums in self._census.classes().items():
            labels = component, actor
            yield "tenure_actors_started", labels, sums.started
            yield "tenure_actors_restarts", labels, sums.restarts
            yield "tenure_actors_crashes", labels, sums.crashes
            yield "tenure_actors_interrupted_errors", labels, sums.interrupted_errors
            yield "tenure_actors_late_replies", labels, sums.late_replies
            for event in EVENTS:
                yield "tenure_actors_messages", (*labels, event), getattr(sums, event)
            yield "tenure_actors_alive", labels, sums.alive
            yield "tenure_actors_busy", labels, sums.busy
            yield "tenure_actors_queued_messages", labels, sums.queued
            yield "tenure_actors_waiting_asks", labels, sums.asks
        paused = Counter[str]()
        for cell, is_paused in self._system.is_worker_paused_.items():
            paused[self._workers.of(cell.path)] += is_paused
        for worker, count in paused.items():
            yield "tenure_actors_paused_workers", (component, worker), count
        dead = self._system.dead_letters.by_reason
        for reason in REASONS:  # include zeros, or Prometheus would miss the first increase
            yield "tenure_actors_dead_letters", (component, reason), dead.get(reason, 0)
