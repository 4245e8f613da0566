"""Convert between rows and values."""

import json
from collections.abc import Callable, Iterable, Sequence
from operator import attrgetter
from typing import Any, Final

from actors._jobs.table._values import (
    ISOLATE_AFTER,
    MAX_ATTEMPT_RECORDS,
    MAX_PAGE_BYTES,
    STATES,
    AttemptRecord,
    State,
    StoredJob,
    decode_attempts,
)

JOB_COLUMNS: Final = """
    id, state, at, enqueued_at, scheduled_at, rank, secret, failures, crashes, message_id,
    module, trace, lock_key, unique_key, holds, notify, attempts, arguments"""

_ATTEMPT_FIELDS: Final = ("worker", "started_at", "ended_at", "crashed", "error_type", "error", "location", "traceback")


def stored_job(queue: str, row: Sequence[Any]) -> StoredJob:
    """Convert a row of `JOB_COLUMNS`."""
    id, state, at, enqueued_at, scheduled_at, rank, secret, failures, crashes, message_id = row[:10]
    module, headers, lock_key, unique_key, holds, entity, attempts, arguments = row[10:]
    return StoredJob(
        id=id,
        queue=queue,
        state=STATES[state],
        at=at,
        arguments=arguments,
        enqueued_at=enqueued_at,
        scheduled_at=scheduled_at,
        priority=-rank,
        secret=secret,
        failures=failures,
        crashes=crashes,
        attempts=decode_attempts(attempts),
        message_id=message_id or "",
        module=module,
        headers=headers,
        lock_key=lock_key or "",
        unique_key=unique_key or "",
        holds=bool(holds),
        entity=entity or "",
    )


def page_of[J](jobs: Iterable[J], arguments_of: Callable[[J], bytes] = attrgetter("arguments")) -> list[J]:
    """Return the first jobs, up to the one whose arguments bring the page to `MAX_PAGE_BYTES`."""
    page, size = list[J](), 0
    for job in jobs:
        page.append(job)
        if (size := size + len(arguments_of(job))) >= MAX_PAGE_BYTES:
            break
    return page


def waiting_state(at: float, crashes: int, now: float) -> State:
    """Return the state of a job that waits for `at`."""
    if at > now:
        return State.SCHEDULED
    return State.SUSPECT if crashes >= ISOLATE_AFTER else State.READY


# Unlike msgspec, `json` accepts the lone surrogates that an error's text can contain.
def encode_attempts(attempts: Sequence[AttemptRecord]) -> str:
    """Return the column `attempts`, with the last `MAX_ATTEMPT_RECORDS`."""
    kept = attempts[-MAX_ATTEMPT_RECORDS:]
    return json.dumps([{name: getattr(attempt, name) for name in _ATTEMPT_FIELDS} for attempt in kept])


def add_crash(attempts: str, worker: str, started_at: float, now: float) -> str:
    """Return the column `attempts` with the record of a crash."""
    record = AttemptRecord(worker=worker, started_at=started_at, ended_at=now, crashed=True)
    return encode_attempts([*decode_attempts(attempts), record])
