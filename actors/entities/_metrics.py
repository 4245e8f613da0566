"""Prometheus metrics for entities. Requires the `metrics` extra."""

from collections import Counter
from collections.abc import Iterator
from typing import Final, final

from lifecycle._metrics._collector import Collector, Sample
from lifecycle._metrics._label_limit import LabelLimiter
from lifecycle._metrics._metric import NAMES, Metric

lazy from ._entities import Entities

_STORE: Final = {"store": NAMES}
_TYPE: Final = {**_STORE, "entity": NAMES}
_OUTCOME: Final = {**_TYPE, "outcome": ("committed", "failed", "duplicate")}

METRICS: Final = (
    Metric("tenure_entities_active", "gauge", "Entities in memory.", _TYPE),
    Metric("tenure_entities_activations", "counter", "Entities brought into memory.", _TYPE),
    Metric("tenure_entities_turns", "counter", "Turns, by outcome. A duplicate returned a stored reply.", _OUTCOME),
    Metric("tenure_entities_owned_partitions", "gauge", "Partitions that this process serves.", _TYPE),
    Metric("tenure_entities_partitions", "gauge", "Partitions that all processes together should serve.", _TYPE),
    Metric("tenure_entities_requests", "gauge", "Requests in flight.", _STORE),
    Metric("tenure_entities_timeouts", "counter", "Requests from this process that timed out.", _STORE),
    Metric("tenure_entities_rejected_requests", "counter", "Requests rejected because of `max_queued`.", _STORE),
    Metric("tenure_entities_commits", "counter", "Successful group commits.", _STORE),
    Metric("tenure_entities_commit_seconds", "counter", "Total duration of successful group commits.", _STORE),
    Metric("tenure_entities_store_errors", "counter", "Failed calls to the entity store.", _STORE),
    Metric("tenure_entities_fenced", "counter", "Times that the store rejected a stale partition owner.", _STORE),
    Metric("tenure_entities_due_messages", "gauge", "Due reminders and outbox messages in the whole store.", _STORE),
    Metric("tenure_entities_dead_letters", "gauge", "Dead letters in the whole store.", _STORE),
)
"""The metric definitions. `store` is the store's location without secrets, and `entity` is a type's stored name."""


@final
class EntityMetrics(Collector):
    """A Prometheus collector for the entities of this process. It reads `Entities.snapshot`, and does no I/O.

    Keys never become labels. The first 200 entity types get their own label, and the rest share `other`.

    Create it in the system's thread. A scrape from another thread waits for that thread, and is empty once it has
    finished. Serve `page`, or call `registry.register(metrics)`; the collector does not register itself.

    Raises `MetricsUnavailable` if prometheus-client is not installed.
    """

    def __init__(self, entities: Entities) -> None:
        super().__init__(METRICS)
        self._entities = entities
        self._names = LabelLimiter()

    def samples_(self) -> Iterator[Sample]:
        snapshot = self._entities.snapshot()
        store = (snapshot.store,)
        sums = Counter[tuple[str, tuple[str, ...]]]()
        for each in snapshot.types:
            entity = (*store, self._names.of(each.name))
            sums["tenure_entities_active", entity] += each.active
            sums["tenure_entities_activations", entity] += each.activations
            sums["tenure_entities_turns", (*entity, "committed")] += each.turns
            sums["tenure_entities_turns", (*entity, "failed")] += each.failures
            sums["tenure_entities_turns", (*entity, "duplicate")] += each.duplicates
            sums["tenure_entities_owned_partitions", entity] += each.partitions
            sums["tenure_entities_partitions", entity] += snapshot.partitions
        for (name, labels), value in sums.items():
            yield name, labels, value
        yield "tenure_entities_requests", store, snapshot.in_flight
        yield "tenure_entities_timeouts", store, snapshot.timeouts
        yield "tenure_entities_rejected_requests", store, snapshot.rejected
        yield "tenure_entities_commits", store, snapshot.commits
        yield "tenure_entities_commit_seconds", store, snapshot.commit_seconds
        yield "tenure_entities_store_errors", store, snapshot.store_errors
        yield "tenure_entities_fenced", store, snapshot.fenced
        yield "tenure_entities_due_messages", store, snapshot.due
        yield "tenure_entities_dead_letters", store, snapshot.dead_letters
