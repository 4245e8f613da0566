"""The stored routines for queues, operators, cleanup and transfers."""

from typing import Final

from .._values import MAX_PAGE_BYTES, SIZE_SAMPLE
from ._insert import PLACE
from ._line_floors import DISCARD_FLOORS
from ._locks import KEY_VARIABLES, LOCK_KEYS, PASS_ON, delete_jobs, holder_of
from ._sql import (
    BLOCKED,
    CANCELLED,
    CLOCK,
    EACH_UNFINISHED_STATE,
    FAILED,
    HELD,
    INCOMING,
    IS_LIVE,
    LIVE_WORKERS,
    QUEUE_ORDER,
    READY,
    RUNNING,
    SCHEDULED,
    SUCCEEDED,
    TICK,
    TIME_ORDER,
    count_unfinished,
    create_queue,
    encoded_job,
    function,
    lock,
    next_transaction,
    procedure,
    sized,
    waiting_state,
)
from ._unique import is_unguarded

_QUEUE: Final = "app = app_ AND name = queue_"
_FAILED_JOBS: Final = f"tenure_jobs WHERE app = app_ AND state = {FAILED} AND queue = queue_"
_FAILED_ORDER: Final = "ORDER BY at, id"
_IN_STATE: Final = f"tenure_jobs WHERE app = app_ AND state = one AND state < {FAILED} AND queue = queue_"
_HELD_JOBS: Final = f"tenure_jobs WHERE app = app_ AND state = {HELD}"
_RELEASED_STATE: Final = f"CASE WHEN is_held_failed THEN {FAILED} ELSE {waiting_state('at')} END"
_NOT_HELD: Final = "source = NULL, token = NULL, is_held_failed = NULL, replaced_numbers = NULL, replaced_texts = NULL"

# A step works on the jobs from before the first one. A time in the future is from another clock, and so also earlier.
_BEFORE_START: Final = "{} NOT BETWEEN coalesce(started, 'infinity') AND clock + 1"

# The job `id_` if it meets a condition, or else a failed one by its message. With `=` in place of `BETWEEN`, the
# planner would drop the `ORDER BY` that selects the index.
_FIND: Final = f"""SELECT ctid FROM tenure_jobs WHERE app = app_ AND id = id_ AND queue = queue_ AND {{}}
        UNION ALL
        (SELECT ctid FROM tenure_jobs WHERE app = app_ AND message_id BETWEEN id_ AND id_ AND queue = queue_
            AND state + 0 = {FAILED} ORDER BY message_id)
        LIMIT 1"""
_FIND_FAILED: Final = f"ctid = ({_FIND.format(f'state + 0 = {FAILED}')}) AND state + 0 = {FAILED}"

# -- queues

# The next insert counts a queue whose capacity has changed. `names` are sorted, and `limits` has -1 for none. It
# returns whether it has changed a queue.
DECLARE: Final = procedure(
    "declare",
    "names text[], capacities bigint[], limits bigint[], served bigint[]",
    "",
    f"""
    FOR i IN 1 .. cardinality(names) LOOP
        {create_queue("names[i]", "capacities[i]", "nullif(limits[i], -1)")}
    END LOOP;
    FOR i IN 1 .. cardinality(names) LOOP
        CONTINUE WHEN served[i] = 0;
        UPDATE tenure_job_queues SET capacity = capacities[i], max_running = nullif(limits[i], -1),
            full_until = CASE WHEN capacity = capacities[i] THEN full_until ELSE 0 END
        WHERE app = app_ AND name = names[i] AND (capacity, coalesce(max_running, -1)) <> (capacities[i], limits[i]);
        IF FOUND THEN
            reply := int8send(1);
        END IF;
    END LOOP;""",
)

CONFIGURE: Final = procedure(
    "configure",
    "queue_ text, capacity_ bigint, max_failed_ bigint, settings_ text",
    "",
    f"""
    UPDATE tenure_job_queues q SET capacity = coalesce(capacity_, capacity),
        full_until = CASE WHEN capacity <> capacity_ THEN 0 ELSE full_until END,
        max_failed = coalesce(max_failed_, max_failed), settings = coalesce(settings_, q.settings)
    WHERE {_QUEUE};
    reply := int8send(FOUND::integer);""",
)

APPS: Final = function(
    "apps",
    "",
    "bytea",
    f"""
    RETURN (SELECT string_agg({sized("app")} || int8send(queues), '')
        FROM (SELECT app, count(*) AS queues FROM tenure_job_queues GROUP BY app) apps);""",
)

# It returns microseconds since the epoch.
NOW: Final = function("now", "", "bytea", "RETURN int8send((clock * 1e6)::bigint);")

QUEUE_IDS: Final = function(
    "queue_ids",
    "",
    "bytea",
    f"""
    RETURN (SELECT string_agg({sized("name")} || int8send(id), '') FROM tenure_job_queues WHERE app = app_);""",
)

# It returns JSON with the fields of `QueueRecord`, and all live workers. A `float8` would be rounded according to
# `extra_float_digits`.
QUEUES: Final = function(
    "queues",
    "name_ text, ttl float8",
    "bytea",
    f"""
    FOR current IN SELECT * FROM tenure_job_queues WHERE app = app_ AND (name = name_ OR name_ IS NULL) LOOP
        queue_ := current.name;
        SELECT coalesce(sum(n) FILTER (WHERE one NOT IN ({SCHEDULED}, {RUNNING})), 0) AS waiting,
            coalesce(sum(n) FILTER (WHERE one = {SCHEDULED}), 0) AS scheduled,
            coalesce(sum(n) FILTER (WHERE one = {RUNNING}), 0) AS running,
            coalesce(round(sum(n * (SELECT avg(octet_length(arguments)) FROM (
                SELECT arguments FROM {_IN_STATE} AND rank = ranks.rank {QUEUE_ORDER} LIMIT {SIZE_SAMPLE}) sample))), 0)
                AS size,
            clock - min((SELECT CASE WHEN one <> {SCHEDULED} OR at <= clock THEN least(at, clock) END
                FROM {_IN_STATE} AND rank = ranks.rank {QUEUE_ORDER} LIMIT 1)) AS oldest
        INTO counts FROM {EACH_UNFINISHED_STATE}, LATERAL (
            SELECT rank, count(*) AS n FROM (SELECT rank FROM {_IN_STATE} ORDER BY rank, at) sorted
            GROUP BY rank) ranks;
        SELECT count(*) AS n, clock - min(least(at, clock)) AS oldest INTO failed
        FROM (SELECT at FROM {_FAILED_JOBS} {_FAILED_ORDER}) sorted;
        SELECT finished, dropped INTO totals FROM tenure_job_counts WHERE app = app_ AND queue = queue_;
        records := records || json_build_object(
            'name', queue_, 'id', current.id, 'age', greatest(clock - current.created_at, 0)::numeric,
            'capacity', current.capacity,
            'max_running', current.max_running, 'max_failed', current.max_failed, 'settings', current.settings,
            'waiting', counts.waiting, 'scheduled', counts.scheduled, 'running', counts.running, 'size', counts.size,
            'oldest', counts.oldest::numeric, 'failed', failed.n, 'oldest_failed', failed.oldest::numeric,
            'finished', coalesce(totals.finished, 0), 'dropped', coalesce(totals.dropped, 0));
    END LOOP;
    RETURN textsend(json_build_array(records, {LIVE_WORKERS})::text);""",
    "current tenure_job_queues; queue_ text; counts record; failed record; totals record; records json[] := '{}';",
)

# It deletes the held jobs and the queue, unless a live worker needs its limit. It returns whether the queue existed.
DELETE_QUEUE: Final = procedure(
    "delete_queue",
    "queue_ text, ttl float8",
    f"jobs tid[]; n bigint; most bigint; reported text[]; {KEY_VARIABLES}",
    f"""
    {LOCK_KEYS}
    jobs := ARRAY(SELECT ctid FROM {_HELD_JOBS} AND queue = queue_ {QUEUE_ORDER} FOR UPDATE);
    {delete_jobs("ctid = ANY (jobs)")}
    SELECT max_running INTO most FROM tenure_job_queues WHERE {_QUEUE} FOR UPDATE;
    reply := int8send(FOUND::integer);
    IF most IS NULL OR NOT EXISTS (
        SELECT FROM tenure_job_workers WHERE app = app_ AND {IS_LIVE} AND queue_ = ANY (queues))
    THEN
        DELETE FROM tenure_job_queues WHERE {_QUEUE};
        DELETE FROM tenure_job_counts WHERE app = app_ AND queue = queue_;
    END IF;""",
)

# -- jobs

GET: Final = function(
    "get",
    "queue_ text, id_ text",
    "bytea",
    f"""
    RETURN (SELECT {encoded_job()} FROM tenure_jobs j WHERE ctid = ({_FIND.format(f"state + 0 <> {HELD}")}));""",
)

QUEUE_OF_FAILED: Final = function(
    "queue_of_failed",
    "id_ text",
    "bytea",
    f"""
    RETURN (SELECT {sized("queue")} FROM (
        SELECT queue FROM tenure_jobs WHERE app = app_ AND id = id_ AND state + 0 = {FAILED} UNION ALL
        (SELECT queue FROM tenure_jobs WHERE app = app_ AND message_id BETWEEN id_ AND id_ AND state + 0 = {FAILED}
            ORDER BY message_id)
    ) matches LIMIT 1);""",
)

_ADD_TO_PAGE: Final = f"""parts := parts || ({encoded_job()});
            size := size + octet_length(j.arguments);
            EXIT WHEN size >= {MAX_PAGE_BYTES};"""
_PAGE_VARIABLES: Final = "j tenure_jobs; parts bytea[] := '{}'; size bigint := 0;"
_PAGE: Final = "(SELECT string_agg(part, '') FROM unnest(parts) part)"

PAGE: Final = function(
    "page",
    "queue_ text, one bigint, most bigint, after_rank bigint, after_at float8, after_id text",
    "bytea",
    f"""
    IF one = {FAILED} THEN
        FOR j IN SELECT * FROM {_FAILED_JOBS} AND (at, id) > (after_at, after_id) {_FAILED_ORDER} LIMIT most LOOP
            {_ADD_TO_PAGE}
        END LOOP;
    ELSIF one < {HELD} THEN
        FOR j IN SELECT * FROM {_IN_STATE} AND (rank, at, id) > (after_rank, after_at, after_id)
            {QUEUE_ORDER} LIMIT most
        LOOP
            {_ADD_TO_PAGE}
        END LOOP;
    END IF;
    RETURN {_PAGE};""",
    _PAGE_VARIABLES,
)

RETRY_FAILED: Final = f"""UPDATE tenure_jobs SET state = CASE WHEN lock_key IS NULL THEN {READY} ELSE {INCOMING} END,
            rank = 0, failures = 0, crashes = 0, at = {PLACE}(app_, lock_key, NULL, 0, {CLOCK}, {TICK})"""

# One step. The first has no `started` and `room`, and counts the queue. It returns both, and the number of jobs.
RETRY: Final = procedure(
    "retry",
    "queue_ text, id_ text, started float8, room bigint, most bigint",
    "n bigint := 0; job tid;",
    f"""
    IF id_ IS NOT NULL THEN
        {RETRY_FAILED} WHERE {_FIND_FAILED};
        n := FOUND::integer;
    ELSE
        IF started IS NULL THEN
            {lock("tenure_job_queues", "hashtext(app_ || '/' || queue_)")}
            SELECT capacity INTO room FROM tenure_job_queues WHERE {_QUEUE};
            room := greatest(room - {count_unfinished("queue_", "coalesce(room, 0)")}, 0);
        END IF;
        FOR job IN SELECT ctid FROM {_FAILED_JOBS} AND {_BEFORE_START.format("at")}
            {_FAILED_ORDER} LIMIT least(room, most) FOR NO KEY UPDATE
        LOOP
            {RETRY_FAILED} WHERE ctid = job;
            n := n + FOUND::integer;
        END LOOP;
        IF n = room AND n > 0 THEN
            UPDATE tenure_job_queues SET full_until = 0 WHERE {_QUEUE};
        END IF;
    END IF;
    reply := float8send(coalesce(started, clock)) || int8send(coalesce(room - n, 0)) || int8send(n);""",
)

# One step. It returns `started` and the number of jobs, which is 0 only if none is left. It waits for a locked job only
# while it holds no lock, so it cannot deadlock with a worker. Blocked jobs go first, so that none of them gets a key.
_UNFINISHED_JOBS: Final = f"""SELECT job FROM generate_series({BLOCKED}, {SCHEDULED}, -1) states (one), LATERAL (
                SELECT ctid AS job FROM {_IN_STATE} AND {_BEFORE_START.format("enqueued_at")}
                {QUEUE_ORDER} LIMIT {{0}} FOR UPDATE {{1}}) locked LIMIT {{0}}"""
DISCARD: Final = procedure(
    "discard",
    "queue_ text, is_failed boolean, id_ text, started float8, most bigint",
    f"jobs tid[]; n bigint; reported text[]; {KEY_VARIABLES}",
    f"""
    IF id_ IS NOT NULL THEN
        DELETE FROM tenure_jobs WHERE {_FIND_FAILED};
        GET DIAGNOSTICS n = ROW_COUNT;
    ELSIF is_failed THEN
        jobs := ARRAY(SELECT ctid FROM {_FAILED_JOBS} AND {_BEFORE_START.format("at")}
            {_FAILED_ORDER} LIMIT most FOR UPDATE);
        DELETE FROM tenure_jobs WHERE ctid = ANY (jobs);
        GET DIAGNOSTICS n = ROW_COUNT;
    ELSE
        LOOP
            {LOCK_KEYS}
            jobs := ARRAY({_UNFINISHED_JOBS.format("most", "SKIP LOCKED")});
            EXIT WHEN jobs <> '{{}}';
            {next_transaction("COMMIT")}
            EXIT WHEN ARRAY({_UNFINISHED_JOBS.format("1", "")}) = '{{}}';
            {next_transaction("COMMIT")}
        END LOOP;
        {delete_jobs("ctid = ANY (jobs)")}
    END IF;
    IF n > 0 AND id_ IS NULL AND NOT is_failed THEN
        UPDATE tenure_job_queues SET full_until = 0 WHERE {_QUEUE} AND full_until > 0;
        UPDATE tenure_job_counts SET finished = finished + n WHERE app = app_ AND queue = queue_;
    END IF;
    reply := float8send(coalesce(started, clock)) || int8send(n);""",
)

_SUCCEEDED_JOBS: Final = f"tenure_jobs WHERE app = app_ AND state = {SUCCEEDED} AND expires_at IS NULL"

_VISITED: Final = "pg_stat_get_xact_tuples_returned('tenure_jobs_by_time'::regclass)"

# One step, by one worker at a time. It deletes the succeeded jobs from `oldest` to `cutoff` that are `min_keep` old,
# and finds these times if they are NULL. It returns the times of the rest, the index entries that it read to find them,
# the deleted succeeded jobs, whether there may be more expired or failed ones, and those that were dropped by queue. A
# larger `max_failed` than 2**62 could overflow.
CLEAN_UP: Final = procedure(
    "clean_up",
    "oldest float8, cutoff float8, keep float8, min_keep float8, max_finished bigint, most bigint",
    "visited bigint := 0; n bigint := 0; queue_ text; kept bigint; excess bigint := 0; drops bytea := ''; "
    "expired bigint; has_more boolean := false;",
    f"""
    IF pg_try_advisory_xact_lock('tenure_job_counts'::regclass::oid::integer, hashtext(app_)) THEN
        IF oldest IS NULL THEN
            visited := {_VISITED};
            SELECT at INTO oldest FROM {_SUCCEEDED_JOBS} {TIME_ORDER} LIMIT 1;
            IF oldest < clock - min_keep THEN
                SELECT at INTO cutoff FROM {_SUCCEEDED_JOBS} AND at >= oldest
                ORDER BY expires_at DESC, at DESC OFFSET max_finished LIMIT 1;
                cutoff := greatest(cutoff, clock - keep);
            END IF;
            visited := {_VISITED} - visited;
        END IF;
        IF oldest <= cutoff THEN
            WITH deleted AS (
                DELETE FROM tenure_jobs WHERE ctid = ANY (ARRAY(SELECT ctid FROM {_SUCCEEDED_JOBS}
                    AND at BETWEEN oldest AND least(cutoff, clock - min_keep)
                    {TIME_ORDER} LIMIT most FOR UPDATE SKIP LOCKED))
                RETURNING at)
            SELECT count(*), coalesce(max(at), oldest) INTO n, oldest FROM deleted;
        END IF;
        FOR one IN {SUCCEEDED} .. {CANCELLED} LOOP
            DELETE FROM tenure_jobs WHERE ctid = ANY (ARRAY(SELECT ctid FROM tenure_jobs
                WHERE app = app_ AND state = one AND state >= {SUCCEEDED} AND expires_at <= clock - min_keep
                {TIME_ORDER} LIMIT most FOR UPDATE SKIP LOCKED));
            GET DIAGNOSTICS expired = ROW_COUNT;
            has_more := has_more OR expired = most;
        END LOOP;
        FOR queue_, kept IN SELECT name, max_failed FROM tenure_job_queues WHERE app = app_ AND max_failed < {2**62}
            ORDER BY name
        LOOP
            SELECT count(*) - kept INTO excess FROM (SELECT FROM {_FAILED_JOBS} {_FAILED_ORDER} LIMIT kept + most) jobs;
            CONTINUE WHEN excess <= 0;
            DELETE FROM tenure_jobs WHERE ctid = ANY (ARRAY(SELECT ctid FROM tenure_jobs WHERE ctid = ANY (ARRAY(
                SELECT ctid FROM {_FAILED_JOBS} {_FAILED_ORDER} LIMIT excess)) FOR UPDATE SKIP LOCKED));
            GET DIAGNOSTICS excess = ROW_COUNT;
            CONTINUE WHEN excess = 0;
            UPDATE tenure_job_counts SET dropped = dropped + excess WHERE app = app_ AND queue = queue_;
            drops := drops || {sized("queue_")} || int8send(excess);
            EXIT WHEN excess = most;
        END LOOP;
    END IF;
    reply := float8send(coalesce(oldest, 0)) || float8send(coalesce(cutoff, 0)) || int8send(visited) || int8send(n)
        || boolsend(has_more OR excess = most) || drops;""",
)

# -- transfers

_COPIED: Final = (
    "queue, at, enqueued_at, scheduled_at, rank, failures, crashes, secret, message_id, attempts, arguments, module, "
    "headers, lock_key, unique_key, holds, entity"
)

# The parameters for `job_columns`, their names, and their names in one row.
_JOB_PARAMETERS: Final = """\
ids text[], queues text[], states bigint[], times float8[], enqueue_times float8[], scheduled_times float8[],
    ranks bigint[], failure_counts bigint[], crash_counts bigint[], secrets text[], message_ids text[], records text[],
    data bytea[], modules text[], header_texts text[], lock_keys text[], unique_keys text[], holders bigint[],
    entities bytea[]"""
_JOB_ARRAYS: Final = """ids, queues, states, times, enqueue_times, scheduled_times, ranks, failure_counts,
        crash_counts, secrets, message_ids, records, data, modules, header_texts, lock_keys, unique_keys, holders,
        entities"""
_JOB_FIELDS: Final = """\
id, queue, state, at, enqueued_at, scheduled_at, rank, failures, crashes, secret, message_id, attempts,
            arguments, module, headers, lock_key, unique_key, holds, entity"""
_COPIED_VALUES: Final = """\
next.queue, next.at, next.enqueued_at, next.scheduled_at, next.rank, next.failures, next.crashes,
            next.secret, nullif(next.message_id, ''), ARRAY(SELECT json_array_elements(next.attempts::json)),
            next.arguments, nullif(next.module, ''), nullif(next.headers, ''), nullif(next.lock_key, '')"""

_IS_STALE: Final = "j.source = source_ AND j.token < token_"

# Without a `source_` it restores the jobs, and otherwise it holds them. It returns the number of rows written. It
# always makes a write, because a job that it finds may be from a commit that no standby has confirmed.
COPY: Final = procedure(
    "copy",
    f"{_JOB_PARAMETERS}, capacity_ bigint, source_ text, token_ bigint",
    f"queue_ text; next record; n bigint := 0; has_key boolean; {KEY_VARIABLES}",
    f"""
    FOREACH queue_ IN ARRAY queues LOOP
        {create_queue("queue_", "capacity_")}
    END LOOP;
    keys := array_remove(lock_keys, '');
    IF keys <> '{{}}' THEN
        {LOCK_KEYS}
    END IF;
    FOR next IN SELECT * FROM unnest({_JOB_ARRAYS})
        job ({_JOB_FIELDS})
    LOOP
        has_key := next.holds = 1 AND next.lock_key <> '' AND next.state <> {FAILED}
            AND coalesce({holder_of("next.lock_key")}, next.id) = next.id;
        INSERT INTO tenure_jobs AS j (app, id, state, source, token, is_held_failed, {_COPIED})
        VALUES (app_, next.id,
            CASE WHEN source_ IS NOT NULL THEN {HELD} WHEN next.state = {FAILED} THEN {FAILED}
                ELSE {waiting_state("next.at", "next.crashes", "next.lock_key <> '' AND NOT has_key")} END,
            source_, token_, CASE WHEN source_ IS NOT NULL THEN next.state = {FAILED} END,
            {_COPIED_VALUES},
            NULL, has_key, next.entity)
        ON CONFLICT (app, id) DO UPDATE
        SET (state, source, token, is_held_failed, {_COPIED}) = (excluded.state, excluded.source, excluded.token,
            excluded.is_held_failed, excluded.{_COPIED.replace(", ", ", excluded.")}),
            replaced_numbers = CASE WHEN {_IS_STALE} THEN j.replaced_numbers
                ELSE ARRAY[j.at, j.enqueued_at, j.scheduled_at, j.rank, j.failures, j.crashes] END,
            replaced_texts = CASE WHEN {_IS_STALE} THEN j.replaced_texts
                ELSE ARRAY[j.queue, j.message_id, array_to_json(j.attempts)::text] END
        WHERE source_ IS NOT NULL AND ({_IS_STALE}
            OR next.state <> {FAILED} AND (j.state = {FAILED} OR j.is_held_failed));
        CONTINUE WHEN NOT FOUND;
        n := n + 1;
        CONTINUE WHEN next.unique_key = '' OR next.state = {FAILED}
            OR NOT ({is_unguarded("app_", "next.queue", "next.unique_key")});
        BEGIN
            UPDATE tenure_jobs SET unique_key = next.unique_key WHERE app = app_ AND id = next.id;
        EXCEPTION WHEN unique_violation THEN
        END;
    END LOOP;
    {DISCARD_FLOORS}
    {PASS_ON}
    reply := int8send(n);""",
)

COPY_FINISHED: Final = procedure(
    "copy_finished",
    f"{_JOB_PARAMETERS}, start_times float8[], expiry_times float8[], cancellations bigint[], results bytea[]",
    "",
    f"""
    INSERT INTO tenure_jobs (app, id, state, started_at, expires_at, is_cancelled, result, {_COPIED})
    SELECT app_, next.id, next.state, next.started_at, next.expires_at, next.is_cancelled = 1, next.result,
            {_COPIED_VALUES}, NULL, false, next.entity
    FROM unnest({_JOB_ARRAYS}, start_times, expiry_times, cancellations, results)
        next ({_JOB_FIELDS}, started_at, expires_at, is_cancelled, result)
    ON CONFLICT (app, id) DO NOTHING;""",
)

_IS_BEING_SERVED: Final = f"""ARRAY(SELECT id FROM tenure_job_workers WHERE app = app_ AND {IS_LIVE})
        && ARRAY(SELECT owner FROM tenure_jobs WHERE app = app_ AND state = {RUNNING} AND queue = queue_
            {QUEUE_ORDER})"""

# It looks for workers before it locks the jobs, so as not to wait for a running one, and again afterward, so that none
# can claim one in between.
HOLD_STORED: Final = procedure(
    "hold_stored",
    "queue_ text, most bigint, source_ text, token_ bigint, ttl float8",
    f"job tid; jobs tid[]; {_PAGE_VARIABLES} {KEY_VARIABLES}",
    f"""
    {LOCK_KEYS}
    IF {_IS_BEING_SERVED} THEN
        most := 0;
    END IF;
    jobs := ARRAY(
        SELECT first.ctid FROM {EACH_UNFINISHED_STATE}, LATERAL (
            SELECT ctid, rank, at, id FROM {_IN_STATE} {QUEUE_ORDER} LIMIT most FOR NO KEY UPDATE) first
        ORDER BY rank, at, id
    ) || ARRAY(SELECT ctid FROM {_FAILED_JOBS} {_FAILED_ORDER} LIMIT most FOR UPDATE);
    IF {_IS_BEING_SERVED} THEN
        jobs := '{{}}';
    END IF;
    FOREACH job IN ARRAY jobs LOOP
        EXIT WHEN cardinality(parts) >= most;
        SELECT * INTO STRICT j FROM tenure_jobs WHERE ctid = job;
        UPDATE tenure_jobs SET state = {HELD}, owner = NULL, source = source_, token = token_,
            is_held_failed = state = {FAILED} WHERE ctid = job;
        keys := keys || j.lock_key;
        {_ADD_TO_PAGE}
    END LOOP;
    {PASS_ON}
    reply := {_PAGE};""",
)

HELD_JOBS: Final = function(
    "held",
    "source_ text",
    "SETOF bytea",
    f"""
    RETURN QUERY SELECT {encoded_job(_RELEASED_STATE)} || {sized("source")} || int8send(token)
    FROM (SELECT * FROM {_HELD_JOBS} AND (source = source_ OR source_ IS NULL) {QUEUE_ORDER}) j;""",
)

RELEASE_HELD: Final = procedure(
    "release_held",
    "ids text[], token_ bigint",
    "id_ text;",
    f"""
    FOREACH id_ IN ARRAY ids LOOP
        UPDATE tenure_jobs SET state = {_RELEASED_STATE}, {_NOT_HELD}
        WHERE app = app_ AND id = id_ AND state + 0 = {HELD} AND token = coalesce(token_, token);
    END LOOP;
    {DISCARD_FLOORS}""",
)

# It returns whether a job has got a lock key.
DROP_HELD: Final = procedure(
    "drop_held",
    "source_ text, below bigint, ids text[]",
    f"jobs tid[]; {KEY_VARIABLES}",
    f"""
    {LOCK_KEYS}
    jobs := ARRAY(SELECT ctid FROM {_HELD_JOBS} AND source = source_ AND token < below
        AND (ids IS NULL OR array_position(ids, id) IS NOT NULL) {QUEUE_ORDER} FOR UPDATE);
    keys := ARRAY(SELECT lock_key FROM tenure_jobs WHERE ctid = ANY (jobs) AND holds);
    DELETE FROM tenure_jobs WHERE ctid = ANY (jobs) AND replaced_numbers IS NULL;
    UPDATE tenure_jobs SET state = {FAILED}, at = replaced_numbers[1], enqueued_at = replaced_numbers[2],
        scheduled_at = replaced_numbers[3], rank = replaced_numbers[4], failures = replaced_numbers[5],
        crashes = replaced_numbers[6], queue = replaced_texts[1], message_id = replaced_texts[2],
        attempts = ARRAY(SELECT json_array_elements(replaced_texts[3]::json)), unique_key = NULL, holds = false,
        {_NOT_HELD}
    WHERE ctid = ANY (jobs);
    {PASS_ON}
    reply := int8send((holder_ids IS NOT NULL)::integer);""",
)
