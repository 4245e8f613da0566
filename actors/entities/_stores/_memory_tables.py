"""The data of an in-memory entity store. Sans-I/O: `EntityStore` documents the operations."""

from __future__ import annotations

from bisect import bisect_left, insort
from itertools import count, islice
from math import inf
from typing import TYPE_CHECKING, final

from lifecycle._util._struct import replace

from ._protocol import IMMEDIATELY, Owners, StoredEntity

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping, Sequence

    from ._protocol import EntityId, Renewal, RequestKey, StoredMessage, StoredReply, StoredState, WriteBatch


@final
class MemoryTables:
    """Owners, states, replies and messages. Arguments named `clock` are readings of the store's own clock."""

    def __init__(self) -> None:
        self.hosts: dict[str, tuple[int, str]] = {}
        self._partitions: dict[str, tuple[int, str]] = {}
        self._last_commits: dict[str, int] = {}
        self._states: dict[EntityId, StoredState] = {}
        self._replies: dict[RequestKey, tuple[float, StoredReply]] = {}
        self._replies_by_expiry: list[tuple[float, RequestKey]] = []
        self._request_ids: dict[EntityId, dict[bytes, None]] = {}
        self._messages: dict[bytes, tuple[int, StoredMessage]] = {}
        self._messages_by_due: list[tuple[float, int, StoredMessage]] = []
        self._reminders: dict[EntityId, dict[bytes, bytes]] = {}  # names by message ID
        self._sequence = count()

    def renew(self, renewal: Renewal, clock: float) -> Owners:
        hosts, now = self.hosts, int(clock * 1000)
        hosts[renewal.host] = now, renewal.info or ""
        for host, stamp in renewal.evict.items():
            if host in hosts and hosts[host][0] == stamp:
                del hosts[host]
        for name, (expected, successor) in renewal.moves.items():
            epoch, owner = self._partitions.get(name, (0, ""))
            if epoch == expected and (owner == renewal.host or owner not in hosts):
                self._partitions[name], self._last_commits[name] = (epoch + 1, successor), 0
        if renewal.info is None:
            del hosts[renewal.host]
        return Owners(now, {**hosts}, {**self._partitions})

    def load(
        self, entities: Sequence[EntityId], requests: Sequence[RequestKey], clock: float
    ) -> tuple[dict[EntityId, StoredEntity], dict[RequestKey, StoredReply]]:
        found: dict[EntityId, StoredEntity] = {}
        for entity in entities:
            state, names = self._states.get(entity), self._reminders.get(entity, {})
            if state is not None or names:
                found[entity] = StoredEntity(state, {name: message_id for message_id, name in names.items()})
        stored = {request: self._replies[request] for request in requests if request in self._replies}
        return found, {key: replace(reply, ttl=end - clock) for key, (end, reply) in stored.items() if end > clock}

    def request_ids(self, limits: Mapping[EntityId, int]) -> dict[EntityId, list[bytes]]:
        stored = {entity: self._request_ids.get(entity, {}) for entity in limits}
        return {entity: [*ids] for entity, ids in stored.items() if len(ids) <= limits[entity]}

    def commit(self, epochs: Mapping[str, int], batch: WriteBatch, clock: float) -> list[str]:
        if stale := [name for name, epoch in epochs.items() if self._partitions.get(name, (None,))[0] != epoch]:
            return stale
        if any(self._last_commits[name] >= batch.number for name in epochs):
            return []
        if batch.is_recorded:
            self._last_commits |= dict.fromkeys(epochs, batch.number)
        for entity, state in batch.states.items():
            if state is None:
                self._states.pop(entity, None)
            else:
                self._states[entity] = state
        for request, reply in batch.replies.items():
            if request in self._replies:
                del self._replies_by_expiry[bisect_left(self._replies_by_expiry, (self._replies[request][0], request))]
            self._replies[request] = clock + reply.ttl, reply
            self._request_ids.setdefault(request[:2], {})[request[2]] = None
            insort(self._replies_by_expiry, (clock + reply.ttl, request))
        for message_id in batch.consumed:
            if message_id in self._messages:
                self._remove(message_id)
        for message_id, updated in batch.updated.items():
            if message_id in self._messages:
                self._insert(self._remove(message_id), updated)
        for message_id, message in batch.added.items():
            if message_id not in self._messages:
                self._insert(next(self._sequence), message)
        return []

    def due(
        self, partitions: Collection[str], now: float, limit: int, skip: Collection[EntityId]
    ) -> tuple[list[StoredMessage], float]:
        index = self._messages_by_due

        def page(start: int, end: int) -> Iterator[StoredMessage]:
            messages = (index[position][2] for position in range(start, end))
            return islice((m for m in messages if m.partition in partitions and (m.kind, m.key) not in skip), limit)

        timed, future = self._count_due(IMMEDIATELY), self._count_due(max(now, IMMEDIATELY))
        return [*page(0, timed), *page(timed, future)], index[future][0] if future < len(index) else inf

    def purge_replies(self, limit: int, clock: float) -> int:
        expired = [request for expires, request in self._replies_by_expiry[:limit] if expires <= clock]
        del self._replies_by_expiry[: len(expired)]
        for request in expired:
            del self._replies[request]
            ids = self._request_ids[request[:2]]
            del ids[request[2]]
            if not ids:
                del self._request_ids[request[:2]]
        return len(expired)

    def backlog(self, now: float, limit: int) -> tuple[int, int]:
        return min(self._count_due(now), limit), min(len(self._messages) - len(self._messages_by_due), limit)

    def _count_due(self, now: float) -> int:
        return bisect_left(self._messages_by_due, (now, inf))

    def _insert(self, sequence: int, message: StoredMessage) -> None:
        self._messages[message.id] = sequence, message
        if message.due is not None:
            insort(self._messages_by_due, (message.due, sequence, message))
        if message.reminder is not None:
            self._reminders.setdefault((message.kind, message.key), {})[message.id] = message.reminder

    def _remove(self, message_id: bytes) -> int:
        sequence, message = self._messages.pop(message_id)
        if message.due is not None:
            del self._messages_by_due[bisect_left(self._messages_by_due, (message.due, sequence))]
        if message.reminder is not None:
            names = self._reminders[message.kind, message.key]
            del names[message_id]
            if not names:
                del self._reminders[message.kind, message.key]
        return sequence
