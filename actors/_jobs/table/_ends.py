"""Report the end of a job to the entity that enqueued it. Sans-I/O.

Invariants:
- A transaction that makes such a job `SUCCEEDED`, `FAILED` or `CANCELLED`, or deletes it unfinished for an operator,
  inserts one row into `tenure_entity_messages`. Nothing else does: a transfer moves a job and does not end it.

Design: An app keeps its jobs and its entities in one database. The row is an ordinary message to the entity, which the
commit of its turn deletes, so it takes effect once. The job stores the hash of the key and not the partition, because
an import can change the number of partitions. A database without entity tables has nobody to tell.

Rejected:
- A second job that delivers the message with a request ID. A crash between the turn and that job's settlement, followed
  by a downtime longer than the request window, would apply it twice.
- A message from the worker. Cancellations and purges end jobs that no worker sees.
"""

import json
from base64 import b64decode, b64encode
from typing import Final, NamedTuple

import msgspec

from ._values import State

MESSAGE_TYPE: Final = "tenure:JobEnded"
"""No message class of an application has a colon in its stored name."""


class Recipient(NamedTuple):
    """An entity. Its partition is `hash` modulo the store's number of partitions."""

    hash: int
    kind: str
    key: bytes

    def encode(self) -> str:
        """Return the value of `NewJob.entity`."""
        return f"{self.hash} {self.kind.encode().hex()} {self.key.hex()}"

    @staticmethod
    def decode(stored: str) -> Recipient:
        hash, kind, key = stored.split(" ")
        return Recipient(int(hash), bytes.fromhex(kind).decode(), bytes.fromhex(key))

    def partition(self, partitions: int) -> str:
        return f"{self.kind}/{self.hash % partitions}"


class EndMessage(NamedTuple):
    """A message for an entity store in memory. `data` is from `encode_end`."""

    id: bytes
    recipient: Recipient
    data: bytes
    time: float


class JobEnd(NamedTuple):
    """The content of a message. `error` is empty unless the job has failed with an error of its own."""

    id: str
    queue: str
    state: State
    error: str
    result: bytes
    unkept_result: bytes
    """The result of a job that does not keep it, so that only this message has it."""


def success_json(unkept_result: bytes) -> str:
    """Return the `attempt` of a success. It carries a result that the job does not keep to the job's entity."""
    return json.dumps({"result": b64encode(unkept_result).decode()} if unkept_result else {})


def encode_end(id: str, queue: str, state: int, attempt: str, result: bytes) -> bytes:
    """Return a MessagePack array, which PostgreSQL builds from its own columns. `attempt` is a JSON `AttemptRecord`."""
    texts = id.encode("unicode_escape"), queue.encode("unicode_escape")
    return msgspec.msgpack.encode((*texts, state, attempt.encode(), result))


def decode_end(data: bytes) -> JobEnd:
    """Reverse `encode_end`. Raises `ValueError`."""
    id, queue, state, attempt, result = msgspec.msgpack.decode(data, type=tuple[bytes, bytes, State, bytes, bytes])
    record = json.loads(attempt)
    error, unkept_result = record.get("error", ""), b64decode(record.get("result", ""))
    return JobEnd(id.decode("unicode_escape"), queue.decode("unicode_escape"), state, error, result, unkept_result)
