"""Metrics for Prometheus about the actors of a system. Needs the extra `metrics`."""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING, Final, final, get_args

from actors._core._message import DeadReason
from actors._errors import InvalidSetting
from lifecycle._metrics._collector import Collector
from lifecycle._metrics._metric import NAMES, Metric

from ._stats import ActorStats

if TYPE_CHECKING:
    from collections.abc import Iterator

    from actors._core._system import System
    from lifecycle._metrics._collector import Sample

EVENTS: Final = ("handled", "abandoned", "dead")
"""What can become of a message: values of the label `event`, and fields of `ClassCounts`."""

REASONS: Final[tuple[DeadReason, ...]] = get_args(DeadReason)

_COMPONENT: Final = {"component": NAMES}
_CLASS: Final = {**_COMPONENT, "actor": NAMES}

METRICS: Final = (
    Metric("tenure_actors_started", "counter", "Actors that were started, restarts left out.", _CLASS),
    Metric("tenure_actors_restarts", "counter", "Lives that followed an earlier one of the same actor.", _CLASS),
    Metric("tenure_actors_crashes", "counter", "Unhandled exceptions in handlers, hooks and background tasks.", _CLASS),
    Metric("tenure_actors_interrupted_errors", "counter", "Exceptions whose handling was cancelled.", _CLASS),
    Metric("tenure_actors_late_replies", "counter", "Replies that came after the caller stopped waiting.", _CLASS),
    Metric("tenure_actors_messages", "counter", "What became of messages.", {**_CLASS, "event": EVENTS}),
    Metric("tenure_actors_alive", "gauge", "Actors that have not ended.", _CLASS),
    Metric("tenure_actors_busy", "gauge", "Those that have a message in hand.", _CLASS),
    Metric("tenure_actors_queued_messages", "gauge", "Messages in their mailboxes.", _CLASS),
    Metric("tenure_actors_waiting_asks", "gauge", "Answers that they wait for.", _CLASS),
    Metric(
        "tenure_actors_dead_letters",
        "counter",
        "Messages that nobody has handled, by the reason.",
        {**_COMPONENT, "reason": REASONS},
    ),
)
"""Every metric there is. `component` is the name of the system; `actor` is the class or function whose code runs, and
*elsewhere* for all actors of other processes."""


@final
class ActorMetrics(Collector):
    """The numbers of a system's actors as metrics, summed up by class. No more than 200 classes have labels of their
    own, the first that were used; all others are *other*.

    What an actor has handled, and what is queued for it, is looked up in turn by a task of the system: where there are
    more than 100 actors such numbers are up to `every` seconds old. So a scrape takes no longer for many actors than
    for few, and handling a message costs nothing more.

    Make it in the system's own thread, best before the first actor; to be read in any: a registry of another thread
    waits for that one to answer, and gets nothing once it is over. Counters never go down, whoever ends.

    Registers itself nowhere: `page` is its own, `registry.register(metrics)` gives it to a registry. Raises
    `MetricsUnavailable` where prometheus-client is not installed, `InvalidSetting`, `SystemStopped`.
    """

    def __init__(self, system: System, *, every: float = 5.0) -> None:
        if not 0 < every < inf:
            raise InvalidSetting(f"every is a number of seconds above 0, not {every!r}")
        super().__init__(METRICS)
        self._system = system
        if system.census is None:
            group = system.root.group()
            system.census = ActorStats(system)
            group.spawn_cancellable(system.census.run, every, name="census")
        self._census = system.census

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
        dead = self._system.dead_letters.by_reason
        for reason in REASONS:  # all of them: Prometheus sees no step where a series begins
            yield "tenure_actors_dead_letters", (component, reason), dead.get(reason, 0)
