"""The stored routines of `JobControl`."""

from typing import Final

from .._control import DECLINED, DELAY_CAUSE, DURATION_SAMPLE, RECENT, RETRYING
from .._values import MAX_PAGE_BYTES
from ._admin_routines import RETRY_FAILED
from ._floors import MIN_RANK
from ._insert import PLACE, RECOUNT_FREELY
from ._locks import KEY_VARIABLES, LOCK_KEYS, PASS_ON, holder_of
from ._sql import (
    AS_CANCELLED,
    BLOCKED,
    CANCELLED,
    CLOCK,
    FAILED,
    HELD,
    INCOMING,
    LIVE_WORKERS,
    QUEUE_ORDER,
    READY,
    REPORT_ENDS,
    RUNNING,
    SCHEDULED,
    SUCCEEDED,
    SUSPECT,
    TIME_ORDER,
    WITH_ENTITY,
    count_unfinished,
    create_queue,
    encoded_job,
    function,
    next_transaction,
    procedure,
    sized,
    waiting_state,
)

_QUEUES: Final = "tenure_job_queues WHERE app = app_ AND (name = name_ OR name_ IS NULL)"
_JOBS: Final = "tenure_jobs WHERE app = app_"
_IN_STATE: Final = f"{_JOBS} AND state = one AND state < {FAILED} AND queue = queue_"
_NOT_DUE: Final = f"{_JOBS} AND state = {SCHEDULED} AND queue = queue_ AND at > clock AND {DELAY_CAUSE} ="
_FAILED_JOBS: Final = f"{_JOBS} AND state = {FAILED} AND queue = queue_"
_KEPT_JOBS: Final = f"{_JOBS} AND state = one AND queue = queue_ AND expires_at IS NOT NULL AND expires_at > clock"
_WITHOUT_RESULT: Final = f"{_JOBS} AND state = {SUCCEEDED} AND expires_at IS NULL"
_NEWEST_FIRST: Final = "ORDER BY at DESC, id DESC"

_WORKER: Final = f"""coalesce(CASE j.state
            WHEN {RUNNING} THEN (
                SELECT format('{{"worker": %s}}', name) FROM tenure_job_workers WHERE app = app_ AND id = j.owner)
            WHEN {SUCCEEDED} THEN j.attempts[cardinality(j.attempts)]::text END, '{{}}')"""
_HOLDER: Final = f"""coalesce(CASE WHEN j.lock_key IS NOT NULL AND j.state < {HELD} AND NOT j.holds
            THEN {holder_of("j.lock_key")} END, '')"""

# The row `j`, for `Reader.details`.
_DETAILS: Final = f"""float8send(clock) || float8send(coalesce(j.started_at, 'NaN')) || boolsend(j.is_cancelled)
            || float8send(coalesce(j.expires_at, 'NaN')) || int4send(j.runs) || int4send(whole)
            || {sized("worker")} || {sized("holder")} || int8send(coalesce(octet_length(j.result), 0))
            || coalesce(j.result, '') || {encoded_job()}"""
# Neither `octet_length` nor `substring` reads the rest of a large value.
_LOOK_UP: Final = f"""worker := {_WORKER}; holder := {_HOLDER};
        whole := octet_length(j.arguments);
        IF whole > prefix THEN
            j.arguments := substring(j.arguments FOR prefix::integer);
        END IF;"""
_DETAIL_VARIABLES: Final = "j tenure_jobs; worker text; holder text; whole integer;"
_ADD_TO_PAGE: Final = f"""IF j.state = {SUCCEEDED} THEN
            j.result := NULL;
        END IF;
        {_LOOK_UP}
        RETURN NEXT {_DETAILS};
        size := size + octet_length(j.arguments);
        EXIT WHEN size >= {MAX_PAGE_BYTES};"""

FIND: Final = function(
    "find",
    "id_ text, prefix bigint",
    "bytea",
    f"""
    SELECT * INTO j FROM {_JOBS} AND id = id_;
    IF NOT FOUND OR j.state = {HELD} OR j.expires_at <= clock THEN
        RETURN NULL;
    END IF;
    {_LOOK_UP}
    RETURN {_DETAILS};""",
    _DETAIL_VARIABLES,
)

# It takes a page from each range of an index that is in the order of the listing, and then sorts those.
NEWEST: Final = function(
    "newest",
    """name_ text, states bigint[], causes bigint[], most bigint, after_time float8, after_at float8, after_id text,
    below_at float8, below_id text, prefix bigint""",
    "SETOF bytea",
    f"""
    FOR queue_ IN SELECT name FROM {_QUEUES} LOOP
        FOREACH one IN ARRAY states LOOP
            IF one = {FAILED} THEN
                jobs := jobs || ARRAY(SELECT ctid FROM {_FAILED_JOBS} AND (at, id) < (below_at, below_id)
                    {_NEWEST_FIRST} LIMIT most);
            ELSIF one > {FAILED} THEN
                jobs := jobs || ARRAY(SELECT ctid FROM {_KEPT_JOBS} AND (at, id) < (below_at, below_id)
                    {_NEWEST_FIRST} LIMIT most);
            ELSE
                rank_ := {MIN_RANK - 1};
                due := CASE WHEN one = {SCHEDULED} THEN clock ELSE 'infinity' END;
                LOOP
                    SELECT rank INTO rank_ FROM {_IN_STATE} AND rank > rank_ {QUEUE_ORDER} LIMIT 1;
                    EXIT WHEN NOT FOUND;
                    jobs := jobs || ARRAY(SELECT ctid FROM {_IN_STATE} AND rank = rank_ AND at <= least(due, below_at)
                        AND (at < below_at OR id < below_id) {_NEWEST_FIRST} LIMIT most);
                END LOOP;
            END IF;
        END LOOP;
        FOREACH one IN ARRAY causes LOOP
            jobs := jobs || ARRAY(SELECT ctid FROM {_NOT_DUE} one
                AND (enqueued_at, at, id) < (after_time, after_at, after_id)
                ORDER BY enqueued_at DESC, at DESC, id DESC LIMIT most);
        END LOOP;
    END LOOP;
    IF {SUCCEEDED} = ANY (states) THEN
        jobs := jobs || ARRAY(SELECT ctid FROM {_WITHOUT_RESULT} AND (queue = name_ OR name_ IS NULL)
            AND at <= below_at AND (at < below_at OR id < below_id)
            ORDER BY expires_at DESC, at DESC FETCH FIRST (most) ROWS WITH TIES);
    END IF;
    FOR job IN SELECT ctid FROM tenure_jobs WHERE ctid = ANY (jobs)
        ORDER BY CASE WHEN state = {SCHEDULED} AND at > clock THEN enqueued_at ELSE at END DESC, at DESC, id DESC
        LIMIT most
    LOOP
        SELECT * INTO j FROM tenure_jobs WHERE ctid = job;
        {_ADD_TO_PAGE}
    END LOOP;""",
    f"""{_DETAIL_VARIABLES} queue_ text; one bigint; rank_ integer; due float8; job tid; jobs tid[] := '{{}}';
    size bigint := 0;""",
)

OLDEST_FAILED: Final = function(
    "oldest_failed",
    "queue_ text, most bigint, after_at float8, after_id text, prefix bigint",
    "SETOF bytea",
    f"""
    FOR j IN SELECT * FROM {_FAILED_JOBS} AND (at, id) > (after_at, after_id) ORDER BY at, id LIMIT most LOOP
        {_ADD_TO_PAGE}
    END LOOP;""",
    f"{_DETAIL_VARIABLES} size bigint := 0;",
)

# Retries or discards the jobs that still have these states and claims, and returns their number. Callers pass failed
# jobs oldest first, so they cannot deadlock. A delayed job that is locked is becoming due, or being cancelled.
CHANGE: Final = procedure(
    "change",
    "queue_ text, is_retry boolean, ids text[], states bigint[], claims bigint[]",
    "job tid; n bigint := 0; retried bigint := 0;",
    f"""
    settings := pg_current_xact_id();
    FOR i IN 1 .. cardinality(ids) LOOP
        IF states[i] = {FAILED} THEN
            SELECT ctid INTO job FROM {_JOBS} AND id = ids[i] AND queue = queue_ AND state + 0 = {FAILED}
                AND runs = claims[i] FOR NO KEY UPDATE;
            CONTINUE WHEN NOT FOUND;
            IF is_retry THEN
                {RETRY_FAILED} WHERE ctid = job;
                retried := retried + 1;
            ELSE
                DELETE FROM tenure_jobs WHERE ctid = job;
            END IF;
        ELSE
            SELECT ctid INTO job FROM {_JOBS} AND id = ids[i] AND queue = queue_ AND state + 0 = {SCHEDULED}
                AND runs = claims[i] AND at + 0 > {CLOCK} AND is_retry FOR NO KEY UPDATE SKIP LOCKED;
            CONTINUE WHEN NOT FOUND;
            UPDATE tenure_jobs SET state = {waiting_state("clock")}, at = {PLACE}(app_, lock_key, NULL, 0, {CLOCK}, 0)
            WHERE ctid = job;
        END IF;
        n := n + 1;
    END LOOP;
    IF retried > 0 THEN
        UPDATE tenure_job_queues SET full_until = 0 WHERE app = app_ AND name = queue_;
    END IF;
    reply := int8send(n);""",
)

_IS_UNCHANGED: Final = f"(seen IS NULL OR seen -> id = jsonb_build_array(runs, state = {RUNNING}))"

# If there is `seen_`, it is a JSON object with each job's claims and whether it was running, and both must still apply.
# It returns the number of jobs, and whether one has got a lock key. It waits for a job or a worker only while it holds
# no other lock, so it cannot deadlock. A job can start or end meanwhile, and is then left for the next round. It does
# not wait for a transaction that has the job as a duplicate, which may be the caller's own.
CANCEL: Final = procedure(
    "cancel",
    "queue_ text, ids text[], seen_ text",
    f"""id_ text; next record; ended text[]; rest text[]; n bigint := 0; has_passed boolean := false;
    seen jsonb := seen_; reported text[]; {KEY_VARIABLES}""",
    f"""
    WHILE ids <> '{{}}' LOOP
        {LOCK_KEYS}
        WITH cancelled AS (
            UPDATE tenure_jobs SET {AS_CANCELLED} WHERE ctid = ANY (ARRAY(
                SELECT job FROM unnest(ids) wanted (id), LATERAL (SELECT ctid AS job FROM {_JOBS} AND id = wanted.id
                    AND queue = queue_ AND state + 0 < {HELD} AND state + 0 <> {RUNNING} AND {_IS_UNCHANGED}
                    FOR NO KEY UPDATE SKIP LOCKED) locked))
            RETURNING id, lock_key, entity)
        SELECT array_agg(id), array_agg(DISTINCT lock_key), {WITH_ENTITY} INTO ended, keys, reported FROM cancelled;
        {REPORT_ENDS}
        {PASS_ON}
        has_passed := has_passed OR holder_ids IS NOT NULL;
        IF ended IS NOT NULL THEN
            n := n + cardinality(ended);
            UPDATE tenure_job_queues SET full_until = 0 WHERE app = app_ AND name = queue_ AND full_until > 0;
        END IF;
        rest := '{{}}';
        FOREACH id_ IN ARRAY ARRAY(SELECT unnest(ids) EXCEPT SELECT unnest(ended)) LOOP
            SELECT state, owner INTO next FROM {_JOBS} AND id = id_ AND queue = queue_ AND {_IS_UNCHANGED};
            CONTINUE WHEN NOT FOUND OR next.state >= {HELD};
            {next_transaction("COMMIT")}
            IF next.state = {RUNNING} THEN
                PERFORM pg_advisory_xact_lock(next.owner);
                UPDATE tenure_jobs SET is_cancelled = true
                WHERE app = app_ AND id = id_ AND owner = next.owner AND state + 0 = {RUNNING} AND {_IS_UNCHANGED};
                n := n + FOUND::integer;
                CONTINUE WHEN FOUND;
            ELSE
                PERFORM FROM {_JOBS} AND id = id_ FOR NO KEY UPDATE;
            END IF;
            rest := rest || id_;
        END LOOP;
        ids := rest;
        IF ids <> '{{}}' THEN
            {next_transaction("COMMIT")}
        END IF;
    END LOOP;
    reply := int8send(n) || int8send(has_passed::integer);""",
)

# It returns the ids of the jobs that have the flag.
CANCELLED_CLAIMS: Final = function(
    "cancelled",
    "ids text[]",
    "bytea",
    f"""
    RETURN (SELECT string_agg({sized("claim.id")}, '') FROM unnest(ids) claim (id)
        WHERE (SELECT is_cancelled FROM {_JOBS} AND id = claim.id));""",
)

HAS_ROOM: Final = function(
    "has_room",
    "queue_ text",
    "bytea",
    f"""
    SELECT capacity INTO most FROM tenure_job_queues
    WHERE app = app_ AND name = queue_ AND (full_until IS NOT NULL OR capacity <= {RECOUNT_FREELY});
    IF NOT FOUND THEN
        RETURN int8send(1);
    END IF;
    RETURN int8send(({count_unfinished("queue_", "most")} < most)::integer);""",
    "most bigint;",
)

SET_PAUSED: Final = procedure(
    "pause",
    "queue_ text, capacity_ bigint, is_paused boolean",
    "",
    f"""
    {create_queue("queue_", "capacity_")}
    UPDATE tenure_job_queues SET paused = is_paused WHERE app = app_ AND name = queue_;""",
)

# It returns JSON: the fields of each `QueueOverview`, the live workers, and by queue the jobs that are overdue and
# those that have succeeded without a result.
OVERVIEW: Final = function(
    "overview",
    "name_ text, with_counts boolean, ttl float8",
    "bytea",
    f"""
    FOR current IN SELECT * FROM {_QUEUES} LOOP
        queue_ := current.name;
        one := {RUNNING};
        fields := jsonb_build_object('name', queue_, 'is_paused', current.paused, 'max_running', current.max_running,
            'running', (SELECT count(*) FROM (SELECT FROM {_IN_STATE} ORDER BY rank, at) sorted));
        IF with_counts THEN
            SELECT count(*), min(scheduled_at) INTO declined, first
            FROM (SELECT scheduled_at FROM {_NOT_DUE} {DECLINED} ORDER BY enqueued_at) sorted;
            FOREACH one IN ARRAY ARRAY[{READY}, {SUSPECT}, {INCOMING}, {BLOCKED}] LOOP
                rank_ := {MIN_RANK - 1};
                LOOP
                    SELECT rank, at INTO rank_, due FROM {_IN_STATE} AND rank > rank_ {QUEUE_ORDER} LIMIT 1;
                    EXIT WHEN NOT FOUND;
                    first := least(first, due);
                END LOOP;
            END LOOP;
            one := {CANCELLED};
            fields := fields || jsonb_build_object('overdue', declined, 'wait', (clock - first)::numeric,
                'retrying', (SELECT count(*) FROM (SELECT FROM {_NOT_DUE} {RETRYING} ORDER BY enqueued_at) sorted),
                'recent_failures', (SELECT count(*) FROM (
                    SELECT FROM {_FAILED_JOBS} AND at > clock - {RECENT} {_NEWEST_FIRST}) sorted),
                'cancelled', (SELECT count(*) FROM (SELECT FROM {_KEPT_JOBS} {_NEWEST_FIRST}) sorted));
            one := {SUCCEEDED};
            fields := fields || jsonb_build_object(
                'succeeded', (SELECT count(*) FROM (SELECT FROM {_KEPT_JOBS} {_NEWEST_FIRST}) sorted),
                'mean_duration', (SELECT avg(at - started_at)::numeric FROM (
                    SELECT at, started_at FROM {_KEPT_JOBS} {_NEWEST_FIRST} LIMIT {DURATION_SAMPLE}) sample));
        END IF;
        records := records || fields;
    END LOOP;
    RETURN textsend(json_build_array(records, {LIVE_WORKERS},
        ARRAY(SELECT json_build_array(queue, count(*), (clock - min(at))::numeric) FROM (
            SELECT queue, at FROM {_JOBS} AND with_counts AND state = {SCHEDULED} AND expires_at IS NULL AND at <= clock
            {TIME_ORDER}) overdue GROUP BY queue),
        ARRAY(SELECT json_build_array(queue, count(*), avg(at - started_at)::numeric) FROM (
            SELECT queue, at, started_at FROM {_WITHOUT_RESULT} AND with_counts {TIME_ORDER}) done GROUP BY queue)
    )::text);""",
    """current tenure_job_queues; queue_ text; one bigint; rank_ integer; due float8; first float8; declined bigint;
    fields jsonb; records jsonb[] := '{}';""",
)
