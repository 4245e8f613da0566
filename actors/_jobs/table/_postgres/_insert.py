"""The statements that insert jobs, and their parameters in binary format. Sans-I/O.

Design: A producer first sends `plain_insert`, which neither counts nor locks. It skips the jobs of a queue that is
missing, full or due for a count, and those that exist. If it inserts fewer rows than it was given, the producer calls
`COUNTING_INSERT` with the same jobs, which is exact. `INSERT_ALL` inserts first and counts afterward, so it holds no
queue's lock while it waits for another transaction's unique key.
"""

from collections import Counter
from collections.abc import Sequence
from functools import cache
from typing import Final

from leases._sql.postgres._binary import bigint, bigint_array, bytea_array, double, double_array
from leases._sql.postgres._settings import PLANNER_CLAUSE

from .._commit_waits import COMMIT_WAIT, RANK_IN_INSERT, renewal
from .._values import COUNT_EVERY, TIE_GAP, Inserted, NewJob
from ._encoding import Reader, optional_texts, text, texts
from ._floors import LOOK_BACK
from ._hints import JOB_CHANNEL
from ._line_floors import DISCARD_FLOORS, MARGIN
from ._locks import KEY_VARIABLES, LOCK_KEYS, NEEDS_PLACE, PASS_ON, back_in_line, first_waiting, last_due
from ._sql import (
    CLOCK,
    INCOMING,
    READY,
    SCHEDULED,
    TICK,
    TICK_SECONDS,
    count_unfinished,
    create_queue,
    function,
    helper,
    lock,
    next_transaction,
    procedure,
    sized,
)
from ._unique import duplicates, is_unguarded, is_used

RECOUNT_FREELY: Final = 10_000
_PAUSE_PER_JOB: Final = 3e-6
"""A full queue with more jobs than `RECOUNT_FREELY` is not counted again for these seconds for each of them."""

_KEY_TIMEOUT: Final = 250
"""Milliseconds for which `INSERT_ALL` waits in the unique index, less than the default `deadlock_timeout`. That wait is
long only for a transaction that has just taken its guard. The caller then tries again."""

_NAMES: Final = "id, queue, rank, delay, scheduled_at, secret, arguments, module, headers, lock_key, entity, due"
_TYPES: Final = "text text bigint float8 float8 text bytea text text text bytea float8".split()  # noqa: SIM905
_ARRAYS: Final = "ids, queues, ranks, delays, times, secrets, data, modules, header_texts, lock_keys, entities, dues"
_PARAMETERS: Final = ", ".join(f"{name} {kind}[]" for name, kind in zip(_ARRAYS.split(", "), _TYPES, strict=True))
_FIRST: Final = f"(VALUES ({_ARRAYS.replace(', ', '[1], ')}[1], 1))"
_NEXT: Final = f"(VALUES (next.{_NAMES.replace(', ', ', next.')}, next.place))"

_MAY_READ: Final = "(current_setting('transaction_isolation') <> 'serializable')"

# It returns a new job's `at`; see "Order" in `_protocol`. `step` keeps the jobs of a call in order, and so does `delay`
# among those with one `due`, which can have become due since `began`. Reading would make serializable transactions fail
# each other. The server prepares each expression again in each transaction, so the usual case comes first.
PLACE: Final = helper(
    "place",
    "app_ text, key text, due float8, delay float8, began float8, step float8",
    "float8",
    f"""
    IF key IS NOT NULL AND due IS NULL AND delay = 0 THEN
        IF NOT {_MAY_READ} OR (SELECT at {first_waiting("key", "began")}) IS NULL THEN
            RETURN began + step;
        END IF;
    END IF;
    may_read := {_MAY_READ};
    IF due > began THEN
        free := due;
        WHILE may_read LOOP
            SELECT at INTO last FROM tenure_jobs WHERE app = app_ AND state = {SCHEDULED} AND expires_at IS NULL
                AND at BETWEEN free AND free + {TIE_GAP} AND scheduled_at = due
            ORDER BY expires_at DESC, at DESC LIMIT 1;
            EXIT WHEN NOT FOUND;
            free := last + {TICK};
        END LOOP;
        IF due <= clock AND key IS NOT NULL AND may_read THEN
            free := greatest(free, {last_due("key", "due")} + {TICK});
        END IF;
        RETURN free + delay;
    ELSIF due IS NULL AND delay > 0 THEN
        RETURN began + delay + step;
    ELSIF key IS NOT NULL AND may_read THEN
        last := {last_due("key", "began")};
    END IF;
    RETURN greatest(began, last + {TICK}) + step;""",
    "may_read boolean; free float8; last float8;",
    f"STABLE {PLANNER_CLAUSE}",
)


def at_sql(app: str, now: str, *, may_read: bool = True) -> str:
    """Return the `at` of a row with the columns `_NAMES` and `place`.

    Select it for all jobs before inserting any. Otherwise each search passes the index entries of the rows that the
    statement has added, and a batch takes quadratic time.
    """
    step = f"(place - 1) * {TICK}"
    plain, placed = f"{now} + delay + {step}", f"{PLACE}({app}, lock_key, due, delay, {now}, {step})"
    return f"CASE WHEN lock_key IS NULL AND due IS NULL THEN {plain} ELSE {placed} END" if may_read else plain


def _insert_or_fail(app: str, jobs: str, now: str, at: str, unique_key: str) -> str:
    """Return an INSERT of the rows of `jobs`, which have the columns `_NAMES` and `place`."""
    return f"""INSERT INTO tenure_jobs (app, id, queue, state, rank, at, enqueued_at, scheduled_at, secret, arguments,
            module, headers, lock_key, entity, unique_key)
        SELECT {app}, id, queue,
            CASE WHEN coalesce(due > {now}, delay > 0) THEN {SCHEDULED} WHEN lock_key IS NULL THEN {READY}
                ELSE {INCOMING} END, rank, {at}, {now},
            CASE WHEN due > {now} THEN due WHEN due IS NULL THEN coalesce(scheduled_at, {now} + delay)
                ELSE coalesce(scheduled_at, {now}) END,
            secret, arguments, module, headers, lock_key, entity, {unique_key}
        FROM {jobs} job ({_NAMES}, place)"""


def insert_sql(app: str, jobs: str, now: str, at: str, condition: str = "true", unique_key: str = "NULL") -> str:
    """Return an INSERT of the rows of `jobs` that meet `condition` and do not exist."""
    return f"""{_insert_or_fail(app, jobs, now, at, unique_key)} WHERE {condition}
        ON CONFLICT {"(app, id) " if unique_key == "NULL" else ""}DO NOTHING"""


def has_room(app: str, count_up_to: str, queue: str = "job.queue") -> str:
    """Return the condition that a queue exists, and needs no count."""
    return f"""(SELECT full_until IS NULL AND capacity > {count_up_to} FROM tenure_job_queues
            WHERE app = {app} AND name = {queue})"""


# The commit must be durable, and report an interrupted wait for a standby, whatever the server's defaults are.
_SETTINGS: Final = """(SELECT set_config('lock_timeout', $3::bigint::text, true)
            || set_config('client_min_messages', 'warning', true)
            || set_config('synchronous_commit', replace(current_setting('synchronous_commit'), 'off', 'on'), true)
        ) IS NOT NULL"""


@cache
def _plain(is_one: bool, has_key: bool, has_due: bool, has_hint: bool) -> str:
    suffix, now = "" if is_one else "[]", "date_part('epoch', statement_timestamp())"
    values = ", ".join(f"${number}::{name}{suffix}" for number, name in enumerate(_TYPES, 4))
    if is_one and not has_due:  # The planner then drops the cases for `due`.
        values = values.replace("$15::float8", "CASE WHEN false THEN $15::float8 END")
    jobs = f"(VALUES ({values}, 1))" if is_one else f"unnest({values}) WITH ORDINALITY"
    condition = f"{_SETTINGS} AND {has_room('$1::text', '$2::float8')}"
    may_read = has_key or has_due
    at = at_sql("$1::text", now, may_read=may_read)
    if may_read and not is_one:
        at = f"(ARRAY(SELECT {at} FROM {jobs} job ({_NAMES}, place)))[place]"
    sql = insert_sql("$1::text", jobs, now, at, condition)
    return f"{sql} RETURNING pg_notify('{JOB_CHANNEL}', $16::text)" if has_hint else sql  # The server drops repeats.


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
# commit waits for all earlier ones. Locks are taken in the order of the queues' names. The wait for them must not leave
# a job with an old time; see `_line_floors`.
COUNTING_INSERT: Final = procedure(
    "insert",
    f"{_PARAMETERS}, capacities bigint[]",
    "next record; current tenure_job_queues; room bigint; is_counted boolean; has_repeat boolean := false; "
    "began float8 := clock; first_write float8; placed float8[];",
    f"""
    reply := '';
    FOR next IN SELECT * FROM unnest(queues, capacities) wanted (name, capacity) LOOP
        {create_queue("next.name", "next.capacity")}
    END LOOP;
    placed := ARRAY(SELECT {at_sql("app_", "began")} FROM unnest({_ARRAYS}) WITH ORDINALITY job ({_NAMES}, place));
    FOR next IN
        SELECT *, lead(queue) OVER (ORDER BY queue COLLATE "C", place) IS DISTINCT FROM queue AS is_last,
            placed[place] AS at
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
                first_write := coalesce(first_write, {CLOCK});
                {insert_sql("app_", _NEXT, "began", f"greatest(next.at, first_write + next.place * {TICK})")};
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

_KEYED_JOBS: Final = f"unnest({_ARRAYS}, unique_keys) WITH ORDINALITY job ({_NAMES}, unique_key, place)"
_KEY_ORDER: Final = 'ORDER BY queue COLLATE "C", unique_key COLLATE "C", place'
_SORTED_JOBS: Final = f"(SELECT {_NAMES}, place, unique_key FROM {_KEYED_JOBS} {_KEY_ORDER})"
_JOB_KEY: Final = "app_", "job.queue", "job.unique_key"
_FIRST_KEY: Final = "app_", "queues[1]", "unique_keys[1]"
_NEXT_KEY: Final = "app_", "next.queue", "next.unique_key"


def _key_or_spare(app: str, queue: str, key: str) -> str:
    return f"CASE WHEN {is_unguarded(app, queue, key)} THEN {key} ELSE {key} || chr(9) END"


# A batch whose keys are all new needs only one INSERT. The jobs are sorted first, so that each guard is tried just
# before its row is inserted. If another call takes one of the keys meanwhile, `added` stays empty.
_INSERT_NEW_KEYS: Final = f"""IF cardinality(ids) = (
            SELECT count(DISTINCT unique_key COLLATE "C") FROM unnest(unique_keys) unique_key
        ) AND NOT EXISTS (SELECT FROM unnest(queues, unique_keys) job (queue, unique_key) WHERE {is_used(*_JOB_KEY)})
        THEN
            placed := ARRAY(SELECT {at_sql("app_", "clock")} FROM {_KEYED_JOBS});
            BEGIN
                {_insert_or_fail("app_", _SORTED_JOBS, "clock", "placed[place]", _key_or_spare(*_JOB_KEY))};
                added := queues;
            EXCEPTION WHEN unique_violation THEN
                NULL;
            END;
        END IF;"""

# Unnesting and sorting the arrays would cost a single job as much as its INSERT.
_INSERT_ONLY_JOB: Final = f"""key := {_key_or_spare(*_FIRST_KEY)};
        {insert_sql("app_", _FIRST, "clock", at_sql("app_", "clock"), unique_key="key")};
        added := CASE WHEN FOUND THEN queues ELSE added END;"""

# One query for all keys saves each new key a statement.
_INSERT_EACH: Final = f"""FOR next IN SELECT *, {at_sql("app_", "clock")} AS at,
            job.unique_key IS NOT NULL AND {is_used(*_JOB_KEY)} AS is_used
        FROM {_KEYED_JOBS} {_KEY_ORDER}
    LOOP
        must_look := next.is_used OR next.unique_key = rtrim(key, chr(9));
        LOOP
            IF next.unique_key IS NULL THEN
                {insert_sql("app_", _NEXT, "clock", "next.at")};
            ELSE
                IF must_look THEN
                    {duplicates(*_NEXT_KEY, "next.arguments", "next.module")} LIMIT 1 FOR KEY SHARE INTO existing;
                    IF FOUND THEN
                        EXIT WHEN EXISTS (SELECT FROM tenure_jobs WHERE app = app_ AND id = next.id);
                        duplicates := duplicates || (int8send(next.place - 1) || {sized("existing")});
                        EXIT;
                    END IF;
                END IF;
                key := {_key_or_spare(*_NEXT_KEY)};
                {insert_sql("app_", _NEXT, "clock", "next.at", unique_key="key")};
            END IF;
            IF FOUND THEN
                added := added || next.queue;
                EXIT;
            END IF;
            EXIT WHEN EXISTS (SELECT FROM tenure_jobs WHERE app = app_ AND id = next.id);
            must_look := true;
        END LOOP;
    END LOOP;"""

_COUNT_ADDED: Final = f"""FOR next IN
            SELECT queue, count(*) AS n FROM unnest(added) job (queue) GROUP BY queue ORDER BY queue COLLATE "C"
        LOOP
            CONTINUE WHEN {has_room("app_", "count_per_job * next.n", "next.queue")};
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
        END LOOP;"""

# All calls take their unique keys in one order, and then the queues' locks. They are short, so they wait for each other
# in the index, and share a spare key; see `_unique`. A claim skips a locked job, so a call with only duplicates unlocks
# them before it waits for the disk. Locking a row is a write, so the last commit waits for all earlier ones.
#
# A job can conflict in two indexes, and only a named target fails if its index is missing, as during a restore. The
# first INSERT names one, and inserts nothing. Like `plain_insert`, a call for one queue that needs no count reads that
# queue only once.
INSERT_ALL: Final = procedure(
    "all_or_none",
    f"{_PARAMETERS}, capacities bigint[], unique_keys text[], count_per_job float8",
    """next record; current tenure_job_queues; room bigint; is_counted boolean; existing text; added text[] := '{}';
    duplicates bytea[] := '{}'; key text; must_look boolean; has_room boolean; placed float8[];""",
    f"""
    has_room := queues <@ queues[:1] AND {has_room("app_", "count_per_job * cardinality(ids)", "queues[1]")} IS TRUE;
    IF NOT has_room THEN
        FOR next IN SELECT DISTINCT ON (name) * FROM unnest(queues, capacities) wanted (name, capacity) LOOP
            {create_queue("next.name", "next.capacity")}
        END LOOP;
    END IF;
    IF array_remove(unique_keys, NULL) <> '{{}}' THEN
        INSERT INTO tenure_jobs (app) SELECT app_ WHERE false
        ON CONFLICT (app, queue, unique_key) WHERE unique_key IS NOT NULL DO NOTHING;
        settings := set_config('lock_timeout', least(lock_timeout, {_KEY_TIMEOUT})::text, true);
    END IF;
    settings := pg_current_xact_id();
    clock := {CLOCK};
    IF cardinality(ids) > 1 THEN
        {_INSERT_NEW_KEYS}
    ELSIF NOT {is_used(*_FIRST_KEY)} THEN
        {_INSERT_ONLY_JOB}
    END IF;
    IF added = '{{}}' THEN
        {_INSERT_EACH}
    END IF;
    settings := set_config('lock_timeout', lock_timeout::text, true);
    IF NOT has_room THEN
        {_COUNT_ADDED}
    END IF;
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

# It returns whether workers must discard their floors. A job that it deletes or delays may have kept others from a key.
RELEASE: Final = procedure(
    "release",
    "ids text[], delays float8[], dues float8[]",
    f"next record; own float8; left_ float8; at_ float8; lowest float8; {KEY_VARIABLES}",
    f"""
    IF array_remove(delays, 0) <> '{{}}' THEN
        {LOCK_KEYS}
    END IF;
    settings := set_config('synchronous_commit', 'off', true) || pg_current_xact_id();
    FOR i IN 1 .. cardinality(ids) LOOP
        clock := greatest({CLOCK}, clock + {TICK});
        SELECT ctid, lock_key, enqueued_at, CASE WHEN {NEEDS_PLACE} THEN {RANK_IN_INSERT} END AS rank INTO next
        FROM tenure_jobs WHERE app = app_ AND id = ids[i] AND state + 0 = {SCHEDULED} AND runs = 0 AND at > clock
        FOR NO KEY UPDATE SKIP LOCKED;
        CONTINUE WHEN NOT FOUND;
        IF delays[i] IS DISTINCT FROM 0 AND next.lock_key IS NOT NULL THEN
            keys := keys || next.lock_key;
        END IF;
        IF delays[i] IS NULL THEN
            DELETE FROM tenure_jobs WHERE ctid = next.ctid;
            CONTINUE;
        END IF;
        own := coalesce(dues[i], next.enqueued_at + delays[i]);
        left_ := coalesce(dues[i], next.enqueued_at + delays[i] + i * {TICK} * sign(delays[i])) - clock;
        at_ := CASE WHEN left_ > 0 AND dues[i] IS NULL THEN clock + left_
            WHEN left_ > 0 OR next.rank IS NULL THEN {PLACE}(app_, next.lock_key, dues[i], 0, clock, 0)
            ELSE {back_in_line("next.lock_key", "own + next.rank", "0")} END;
        lowest := least(lowest, at_);
        UPDATE tenure_jobs SET at = at_,
            state = CASE WHEN left_ > 0 THEN {SCHEDULED} WHEN lock_key IS NULL THEN {READY} ELSE {INCOMING} END
        WHERE ctid = next.ctid;
    END LOOP;
    IF keys IS NOT NULL THEN
        {PASS_ON}
    END IF;
    IF lowest < clock - {MARGIN} THEN
        {DISCARD_FLOORS}
    END IF;
    reply := int8send(((holder_ids IS NOT NULL OR lowest < clock - {LOOK_BACK / 2}) IS TRUE)::integer);""",
)

# It returns the id and the time of each job that it has renewed. Raising the time of a job leaves the floors valid.
RENEW: Final = procedure(
    "renew",
    "ids text[]",
    "id_ text; job tid; due float8;",
    f"""
    settings := set_config('synchronous_commit', 'off', true);
    reply := '';
    FOREACH id_ IN ARRAY ids LOOP
        SELECT ctid INTO job FROM tenure_jobs
        WHERE app = app_ AND id = id_ AND state + 0 = {SCHEDULED} AND runs = 0 AND at < clock + {COMMIT_WAIT}
        FOR NO KEY UPDATE SKIP LOCKED;
        CONTINUE WHEN NOT FOUND;
        UPDATE tenure_jobs SET {renewal("clock")} WHERE ctid = job RETURNING scheduled_at INTO due;
        reply := reply || int8send(length(id_)) || textsend(id_) || float8send(due);
    END LOOP;""",
)

ADMIT_PARAMETERS: Final = f"app_ text, {_PARAMETERS}, capacities bigint[]"
_ADMIT: Final = helper(
    "admit",
    ADMIT_PARAMETERS,
    "boolean",
    f"""
    FOR next IN SELECT DISTINCT ON (name) * FROM unnest(queues, capacities) wanted (name, capacity) LOOP
        {create_queue("next.name", "next.capacity")}
    END LOOP;
    clock := {CLOCK};
    placed := ARRAY(SELECT {at_sql("app_", "clock")} FROM unnest({_ARRAYS}) WITH ORDINALITY job ({_NAMES}, place));
    {insert_sql("app_", f"unnest({_ARRAYS}) WITH ORDINALITY", "clock", "placed[place]")};
    RETURN FOUND;""",
    "next record; placed float8[];",
    "VOLATILE",
)
ADMIT: Final = f"{_ADMIT}(app_, {_ARRAYS}, capacities)"
"""An expression that inserts jobs whatever the capacity, for a routine that has `ADMIT_PARAMETERS` and has locked a
row. Their values are `counting_arguments`."""

FIRST_FULL: Final = function(
    "first_full",
    "ids text[], queues text[], unique_keys text[]",
    "bytea",
    f"""
    FOR next IN SELECT name, count(DISTINCT coalesce(key, chr(9) || job_id)) AS n
        FROM unnest(ids, queues, unique_keys) job (job_id, name, key)
        WHERE (SELECT id FROM tenure_jobs WHERE app = app_ AND id = job_id) IS NULL
            AND NOT {is_used("app_", "name", "key")}
        GROUP BY name
    LOOP
        SELECT * INTO current FROM tenure_job_queues WHERE app = app_ AND name = next.name;
        CONTINUE WHEN NOT FOUND;
        IF current.full_until BETWEEN clock AND clock + current.capacity * {_PAUSE_PER_JOB} THEN
            RETURN {sized("next.name")};
        ELSIF {count_unfinished("next.name", "current.capacity")} + next.n > current.capacity THEN
            RETURN {sized("next.name")};
        END IF;
    END LOOP;
    RETURN NULL;""",
    "next record; current tenure_job_queues;",
)
"""Takes `first_full_arguments`. Returns the name of a queue that lacks room for its new jobs, if there is one."""


def plain_insert(
    app: str, jobs: Sequence[NewJob], luck: float, lock_timeout: int, hint: bytes
) -> tuple[str, list[bytes | None]]:
    """Return a statement and its parameters. It has stored all jobs if its row count is their number.

    `luck` is a random number from 0 to 1, `lock_timeout` is in milliseconds, and `hint` may be empty.
    """
    most = 1 if len(jobs) == 1 else max(Counter(job.queue for job in jobs).values())
    parameters: list[bytes | None] = [text(app), double(COUNT_EVERY * most / max(luck, 1e-18)), bigint(lock_timeout)]
    if len(jobs) == 1:
        [job] = jobs
        scheduled_at = None if job.scheduled_at is None else double(job.scheduled_at)
        parameters += text(job.id), text(job.queue), bigint(-job.priority), double(job.delay), scheduled_at
        parameters += text(job.secret), job.arguments, text(job.module) if job.module else None
        parameters += text(job.headers) if job.headers else None, text(job.lock_key) if job.lock_key else None
        parameters += job.entity.encode() if job.entity else None, None if job.due is None else double(job.due)
        has_key, has_due = bool(job.lock_key), job.due is not None
    else:
        parameters += _columns(jobs)
        has_key, has_due = any(job.lock_key for job in jobs), any(job.due is not None for job in jobs)
    return _plain(len(jobs) == 1, has_key, has_due, bool(hint)), [*parameters, hint] if hint else parameters


def counting_arguments(app: str, jobs: Sequence[NewJob]) -> list[bytes]:
    return [text(app), *_columns(jobs), bigint_array([job.capacity for job in jobs])]


def refused_ids(jobs: Sequence[NewJob], reply: bytes) -> list[str]:
    return [jobs[int.from_bytes(reply[start : start + 8])].id for start in range(0, len(reply), 8)]


def insert_all_arguments(app: str, jobs: Sequence[NewJob], luck: float) -> list[bytes]:
    keys = optional_texts([job.unique_key for job in jobs])
    return [*counting_arguments(app, jobs), keys, double(COUNT_EVERY / max(luck, 1e-18))]


def first_full_arguments(jobs: Sequence[NewJob]) -> list[bytes]:
    keys = optional_texts(job.unique_key for job in jobs)
    return [texts(job.id for job in jobs), texts(job.queue for job in jobs), keys]


def delays_of(jobs: Sequence[NewJob]) -> list[float]:
    """Return the `delay` of each job for `PLACE`."""
    delays, ties = list[float](), dict[float, int]()
    for job in jobs:
        if job.due is None:
            delays.append(job.delay)
        else:
            ties[job.due] = ties.get(job.due, -1) + 1
            delays.append(ties[job.due] * TICK_SECONDS)
    return delays


def inserted(jobs: Sequence[NewJob], reply: Reader) -> Inserted:
    ids = [job.id for job in jobs]
    while reply:
        if (place := reply.number()) < 0:
            return Inserted([], reply.text())
        ids[place] = reply.text()
    return Inserted(ids)


def _columns(jobs: Sequence[NewJob]) -> list[bytes]:
    ids, queues, arguments, _, priorities, _, times, secrets, modules, headers, lock_keys, _, entities, dues = zip(
        *jobs, strict=True
    )
    return [
        *(texts(ids), texts(queues), bigint_array([-each for each in priorities])),
        *(double_array(delays_of(jobs)), double_array(times), texts(secrets), bytea_array(arguments)),
        *(optional_texts(modules), optional_texts(headers), optional_texts(lock_keys)),
        bytea_array([each.encode() or None for each in entities] if any(entities) else []),  # `unnest` adds NULLs.
        double_array(dues if dues.count(None) < len(dues) else []),
    ]
