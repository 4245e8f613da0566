"""The statements that insert jobs, and their parameters in binary format. Sans-I/O.

Design: A producer first sends `plain_insert`, which neither counts nor locks. It skips the jobs of a queue that is
missing, full or due for a count, and those that exist. If it inserts fewer rows than it was given, the producer calls
`COUNTING_INSERT` with the same jobs, which is exact. `INSERT_ALL` inserts first and counts afterward, so it holds no
queue's lock while it waits for another transaction's unique key.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final

from leases.postgres._binary import bigint, bigint_array, bytea_array, double, double_array
from leases.postgres._listener import JOB_CHANNEL

from .._values import COUNT_EVERY, Inserted
from ._encoding import Reader, optional_texts, text, texts
from ._sql import (
    CLOCK,
    INCOMING,
    READY,
    SCHEDULED,
    TICK,
    count_unfinished,
    create_queue,
    lock,
    next_transaction,
    procedure,
    sized,
    with_unique_key,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from .._values import NewJob

RECOUNT_FREELY: Final = 10_000
_PAUSE_PER_JOB: Final = 3e-6
"""A full queue with more jobs than `RECOUNT_FREELY` is not counted again for these seconds for each of them."""

_NAMES: Final = "id, queue, rank, delay, scheduled_at, secret, arguments, module, headers, lock_key, entity"
_TYPES: Final = ("text", "text", "bigint", "float8", "float8", "text", "bytea", "text", "text", "text", "bytea")
_ARRAYS: Final = "ids, queues, ranks, delays, times, secrets, data, modules, header_texts, lock_keys, entities"
_PARAMETERS: Final = ", ".join(f"{name} {kind}[]" for name, kind in zip(_ARRAYS.split(", "), _TYPES, strict=True))
_NEXT: Final = f"(VALUES (next.{_NAMES.replace(', ', ', next.')}, next.place))"


def insert_sql(app: str, jobs: str, now: str, condition: str, unique_key: str = "NULL") -> str:
    """Return an INSERT of the rows of `jobs` that meet `condition`. They have the columns `_NAMES` and `place`."""
    return f"""INSERT INTO tenure_jobs (app, id, queue, state, rank, at, enqueued_at, scheduled_at, secret, arguments,
            module, headers, lock_key, entity, unique_key)
        SELECT {app}, id, queue,
            CASE WHEN delay > 0 THEN {SCHEDULED} WHEN lock_key IS NULL THEN {READY} ELSE {INCOMING} END, rank,
            {now} + delay + (place - 1) * {TICK}, {now}, coalesce(scheduled_at, {now} + delay), secret, arguments,
            module, headers, lock_key, entity, {unique_key}
        FROM {jobs} job ({_NAMES}, place) WHERE {condition}
        ON CONFLICT {"(app, id) " if unique_key == "NULL" else ""}DO NOTHING"""


def has_room(app: str, count_up_to: str) -> str:
    """Return the condition that the queue of `job` exists, and needs no count."""
    return f"""(SELECT full_until IS NULL AND capacity > {count_up_to} FROM tenure_job_queues
            WHERE app = {app} AND name = job.queue)"""


# The commit must be durable, and report an interrupted wait for a standby, whatever the server's defaults are.
_SETTINGS: Final = """(SELECT set_config('lock_timeout', $3::bigint::text, true)
            || set_config('client_min_messages', 'warning', true)
            || set_config('synchronous_commit', replace(current_setting('synchronous_commit'), 'off', 'on'), true)
        ) IS NOT NULL"""


def _plain(jobs: str, suffix: str) -> tuple[str, str]:
    parameters = ", ".join(f"${number}::{name}{suffix}" for number, name in enumerate(_TYPES, 4))
    condition = f"{_SETTINGS} AND {has_room('$1::text', '$2::float8')}"
    sql = insert_sql("$1::text", jobs.format(parameters), "date_part('epoch', statement_timestamp())", condition)
    return sql, f"{sql} RETURNING pg_notify('{JOB_CHANNEL}', $15::text)"  # The server drops repeated notifications.


_ONE: Final = _plain("(VALUES ({}, 1))", "")
_MANY: Final = _plain("unnest({}) WITH ORDINALITY", "[]")

LOCK_QUEUE: Final = f"""{lock("tenure_job_queues", "hashtext(app_ || '/' || next.queue)")}
                SELECT * INTO current FROM tenure_job_queues WHERE app = app_ AND name = next.queue;
                IF NOT FOUND THEN
                    RAISE serialization_failure USING MESSAGE = 'the queue has just been deleted';
                END IF;
                clock := {CLOCK};
                is_counted := (current.full_until BETWEEN clock AND clock + current.capacity * {_PAUSE_PER_JOB})
                    IS NOT TRUE;"""
RECORD_ROOM: Final = f"""current.full_until := CASE WHEN room > 0 OR current.capacity <= {COUNT_EVERY} THEN NULL
                WHEN current.capacity <= {RECOUNT_FREELY} THEN 0
                ELSE clock + current.capacity * {_PAUSE_PER_JOB} END;
            UPDATE tenure_job_queues SET full_until = current.full_until
            WHERE app = app_ AND name = next.queue AND is_counted AND full_until IS DISTINCT FROM current.full_until;"""

# A job that exists may be from a commit that no standby has confirmed. Finding one therefore makes a write, whose
# commit waits for all earlier ones. Locks are taken in the order of the queues' names.
COUNTING_INSERT: Final = procedure(
    "insert",
    f"{_PARAMETERS}, capacities bigint[]",
    "next record; current tenure_job_queues; room bigint; is_counted boolean; has_repeat boolean := false; "
    "began float8 := clock;",
    f"""
    reply := '';
    FOR next IN SELECT * FROM unnest(queues, capacities) wanted (name, capacity) LOOP
        {create_queue("next.name", "next.capacity")}
    END LOOP;
    FOR next IN
        SELECT *, lead(queue) OVER (ORDER BY queue COLLATE "C", place) IS DISTINCT FROM queue AS is_last
        FROM unnest({_ARRAYS}) WITH ORDINALITY job ({_NAMES}, place)
        ORDER BY queue COLLATE "C", place
    LOOP
        IF EXISTS (SELECT FROM tenure_jobs WHERE app = app_ AND id = next.id) THEN
            has_repeat := true;
        ELSE
            IF room IS NULL THEN
                {LOCK_QUEUE}
                room := 0;
                IF is_counted THEN
                    room := current.capacity - {count_unfinished("next.queue", "current.capacity")};
                END IF;
            END IF;
            IF room > 0 THEN
                {insert_sql("app_", _NEXT, "began", "true")};
                room := room - FOUND::integer;
                has_repeat := has_repeat OR NOT FOUND;
            ELSIF NOT EXISTS (SELECT FROM tenure_jobs WHERE app = app_ AND id = next.id) THEN
                reply := reply || int8send(next.place - 1);
            ELSE
                has_repeat := true;
            END IF;
        END IF;
        IF next.is_last AND room IS NOT NULL THEN
            {RECORD_ROOM}
            room := NULL;
        END IF;
    END LOOP;
    IF has_repeat THEN
        UPDATE tenure_job_meta SET confirmations = confirmations + 1 WHERE id > '';
    END IF;""",
)
"""Takes `counting_arguments` and a lock timeout. Returns one value, for `refused_ids`."""

# All calls take their unique keys in one order, and then the queues' locks. `FOR KEY SHARE` keeps a duplicate from
# being claimed or deleted until the commit, but not from being promoted or getting its lock key. A claim skips a locked
# job, so a call with only duplicates unlocks them before it waits for the disk, or a stream of such calls would keep
# the job from ever starting. Locking a row is a write, so the last commit waits for all earlier ones.
INSERT_ALL: Final = procedure(
    "all_or_none",
    f"{_PARAMETERS}, capacities bigint[], unique_keys text[], count_per_job float8",
    """next record; current tenure_job_queues; room bigint; is_counted boolean; existing text; added text[] := '{}';
    duplicates bytea[] := '{}';""",
    f"""
    FOR next IN SELECT DISTINCT ON (name) * FROM unnest(queues, capacities) wanted (name, capacity) LOOP
        {create_queue("next.name", "next.capacity")}
    END LOOP;
    FOR next IN SELECT * FROM unnest({_ARRAYS}, unique_keys) WITH ORDINALITY job ({_NAMES}, unique_key, place)
        ORDER BY queue COLLATE "C", unique_key COLLATE "C", place
    LOOP
        LOOP
            {insert_sql("app_", _NEXT, "clock", "true", "next.unique_key")};
            IF FOUND THEN
                added := added || next.queue;
                EXIT;
            END IF;
            EXIT WHEN EXISTS (SELECT FROM tenure_jobs WHERE app = app_ AND id = next.id);
            SELECT id INTO existing {with_unique_key("next")} FOR KEY SHARE;
            CONTINUE WHEN NOT FOUND;
            duplicates := duplicates || (int8send(next.place - 1) || {sized("existing")});
            EXIT;
        END LOOP;
    END LOOP;
    FOR next IN SELECT queue, count(*) AS n FROM unnest(added) job (queue) GROUP BY queue ORDER BY queue COLLATE "C"
    LOOP
        IF (SELECT full_until IS NULL AND capacity > count_per_job * next.n FROM tenure_job_queues
            WHERE app = app_ AND name = next.queue) IS NOT TRUE
        THEN
            {LOCK_QUEUE}
            room := -1;
            IF is_counted THEN
                room := current.capacity - {count_unfinished("next.queue", "least(current.capacity, 1e18) + 1")};
            END IF;
            IF room < 0 THEN
                {next_transaction("ROLLBACK")}
                reply := int8send(-1) || {sized("next.queue")};
                room := room + next.n;
            END IF;
            {RECORD_ROOM}
            EXIT WHEN reply IS NOT NULL;
        END IF;
    END LOOP;
    IF added = '{{}}' THEN
        settings := set_config('synchronous_commit', 'off', true);
        {next_transaction("COMMIT")}
        PERFORM FROM tenure_job_meta WHERE id > '' FOR KEY SHARE;
    END IF;
    IF reply IS NULL AND duplicates <> '{{}}' THEN
        SELECT string_agg(part, '') INTO reply FROM unnest(duplicates) part;
    END IF;""",
)
"""Takes `insert_all_arguments` and a lock timeout. Returns one value, for `inserted`."""


def plain_insert(
    app: str, jobs: Sequence[NewJob], luck: float, lock_timeout: int, hint: bytes
) -> tuple[str, list[bytes | None]]:
    """Return a statement and its parameters. It has stored all jobs if its row count is their number.

    `luck` is a random number from 0 to 1, `lock_timeout` is in milliseconds, and `hint` may be empty.
    """
    most = 1 if len(jobs) == 1 else max(Counter(job.queue for job in jobs).values())
    parameters: list[bytes | None] = [text(app), double(COUNT_EVERY * most / max(luck, 1e-18)), bigint(lock_timeout)]
    if len(jobs) == 1:
        statements, [job] = _ONE, jobs
        scheduled_at = None if job.scheduled_at is None else double(job.scheduled_at)
        parameters += text(job.id), text(job.queue), bigint(-job.priority), double(job.delay), scheduled_at
        parameters += text(job.secret), job.arguments, text(job.module) if job.module else None
        parameters += text(job.headers) if job.headers else None, text(job.lock_key) if job.lock_key else None
        parameters.append(job.entity.encode() if job.entity else None)
    else:
        statements = _MANY
        parameters += _columns(jobs)
    return (statements[1], [*parameters, hint]) if hint else (statements[0], parameters)


def counting_arguments(app: str, jobs: Sequence[NewJob]) -> list[bytes]:
    return [text(app), *_columns(jobs), bigint_array([job.capacity for job in jobs])]


def refused_ids(jobs: Sequence[NewJob], reply: bytes) -> list[str]:
    return [jobs[int.from_bytes(reply[start : start + 8])].id for start in range(0, len(reply), 8)]


def insert_all_arguments(app: str, jobs: Sequence[NewJob], luck: float) -> list[bytes]:
    keys = optional_texts([job.unique_key for job in jobs])
    return [*counting_arguments(app, jobs), keys, double(COUNT_EVERY / max(luck, 1e-18))]


def inserted(jobs: Sequence[NewJob], reply: Reader) -> Inserted:
    ids = [job.id for job in jobs]
    while reply:
        if (place := reply.number()) < 0:
            return Inserted([], reply.text())
        ids[place] = reply.text()
    return Inserted(ids)


def _columns(jobs: Sequence[NewJob]) -> list[bytes]:
    ids, queues, arguments, _, priorities, delays, times, secrets, modules, headers, lock_keys, _, entities = zip(
        *jobs, strict=True
    )
    return [
        *(texts(ids), texts(queues), bigint_array([-each for each in priorities])),
        *(double_array(delays), double_array(times), texts(secrets), bytea_array(arguments)),
        *(optional_texts(modules), optional_texts(headers), optional_texts(lock_keys)),
        bytea_array([each.encode() or None for each in entities] if any(entities) else []),  # `unnest` adds NULLs.
    ]
