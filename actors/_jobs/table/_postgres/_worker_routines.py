"""The stored procedures that a worker calls.

Invariants:
- `join`, `exchange`, `leave` and a rescue hold an advisory lock on the worker's id, and read its row only afterward. So
  no job is claimed for a worker whose row is gone, or by a call from before its last `join`.
- A worker's row is valid only in the server run and the table in which it has joined. A failover or a restore can undo
  claims and settlements without failing any call, and only a `join` repairs that.
- Whatever changes a running job and leaves it running must hold its owner's lock. An update by `ctid` skips a row that
  another transaction is changing.
- Rows are locked in this order: a worker, jobs, and counts by the name of their queue.
- A job of a queue with a limit becomes running only under the app's lock for limits, which is taken after that for
  keys; see `_locks`. The same lock guards rate limits; see `_paces`.
"""

from typing import Final

from .._commit_waits import PLACE
from .._values import CLOCK_STEP, ISOLATE_AFTER, KEEP_CANCELLED, MAX_ATTEMPT_RECORDS, MAX_SUSPECT_DELAY
from ._floors import MAX_RANK, MIN_RANK
from ._line_floors import DISCARD_FLOORS, FLOOR_VARIABLES, with_floor
from ._locks import ADMIT, ADMIT_VARIABLES, INCOMING_JOBS, KEY_VARIABLES, LOCK_KEYS, NEEDS_PLACE, PASS_ON, back_in_line
from ._paces import ADVANCE_PACE, LIMIT_TO_PACE, PACE_VARIABLES, REFUND
from ._sql import (
    AS_CANCELLED,
    BLOCKED,
    CANCELLED,
    CLOCK,
    DUE_STATE,
    FAILED,
    IS_LIVE,
    QUEUE_ORDER,
    READY,
    REFUSE_STANDBY,
    REPORT_ENDS,
    RUNNING,
    SCHEDULED,
    SUCCEEDED,
    SUSPECT,
    TICK,
    TIME_ORDER,
    WITH_ENTITY,
    helper,
    lock,
    next_transaction,
    procedure,
    report_ends,
    sized,
    waiting_state,
)
from ._unique import FREE_SKIPPED, NOTE_SKIPPED, is_used

MAX_CLAIM_BYTES: Final = 64 * 1024**2
"""An exchange claims no more once it has this many bytes of jobs, because a result cannot exceed 1 GB."""

CRASH: Final = "crash"

_LOCK_WORKER: Final = f"""
    settings := pg_advisory_xact_lock(me);
    clock := {CLOCK};"""
_END_VARIABLES: Final = f"reported text[]; {KEY_VARIABLES}"
_ME: Final = "app = app_ AND id = me"
_HAS_JOINED_HERE: Final = "(w.server_started = pg_postmaster_start_time() AND w.table_id = w.tableoid)"


_IN_STATE: Final = f"FROM tenure_jobs WHERE app = app_ AND state = one AND state < {FAILED} AND queue = queue_"

# An index scan skips to the floor only within its first rank, so each of the worker's `lows` begins a scan.
_COUNT_RUNNING: Final = helper(
    "count_running",
    "app_ text, queue_ text, lows bigint[]",
    "bigint",
    with_floor(
        "tenure_jobs_by_queue",
        "queue_",
        f"""SELECT count(*) INTO n FROM (
        SELECT low, lead(low, 1, {MAX_RANK + 1}::bigint) OVER (ORDER BY low) AS above
        FROM unnest(CASE WHEN entry IS NULL THEN '{{{MIN_RANK}}}' ELSE lows || '{{{MIN_RANK}, 0}}' END) low) ranges,
        LATERAL (SELECT {_IN_STATE} AND rank >= low AND rank < above AND at >= floor_ {QUEUE_ORDER} OFFSET 0) jobs;""",
        f"""FOR one IN {SCHEDULED} .. {BLOCKED} LOOP
            rank_ := {MIN_RANK};
            LOOP
                SELECT rank, at INTO first {_IN_STATE} AND rank >= rank_ AND at >= floor_
                {QUEUE_ORDER} LIMIT 1;
                EXIT WHEN NOT FOUND;
                rank_ := first.rank + 1;
                lowest := least(lowest, first.at);
            END LOOP;
        END LOOP;""",
    )
    + "\n    RETURN n;",
    f"n bigint; one integer := {RUNNING}; rank_ integer; first record; {FLOOR_VARIABLES}",
)


def _limit_room(queue: str, lows: str) -> str:
    """Return statements that lower `room` to the free places of a queue whose limit is `most`.

    The count is a statement of its own, so that it has a snapshot from after the lock.
    """
    return f"""{lock("tenure_jobs", "hashtext(app_)")}
                room := least(room, most - {_COUNT_RUNNING}(app_, {queue}, {lows}));"""


def _running_jobs(worker: str) -> str:
    """Return the condition that a row is a running job of a worker."""
    return f"""ctid = ANY (ARRAY(
            SELECT ctid FROM tenure_jobs WHERE app = app_ AND state = {RUNNING} AND owner = {worker} {QUEUE_ORDER}))
        AND owner = {worker}"""


def _record_attempt(start: str, worker: str, crashed: str) -> str:
    """Return an expression for `attempts` with one more record. `start` is its JSON up to the worker."""
    return f"""attempts[cardinality(attempts) - {MAX_ATTEMPT_RECORDS - 2}:] || format(
            '%s"worker": %s, "started_at": %s, "ended_at": %s, "crashed": {crashed}}}',
            {start}, {worker}, started_at::numeric, clock::numeric)::json"""


def _end_cancelled(jobs: str, attempts: str = "attempts") -> str:
    """Return statements that end the flagged ones among running `jobs`, and add their lock keys to `keys`."""
    return f"""WITH ended AS (
            UPDATE tenure_jobs SET {AS_CANCELLED}, attempts = {attempts}
            WHERE {jobs} AND is_cancelled RETURNING id, lock_key, entity)
        SELECT keys || array_agg(lock_key), {WITH_ENTITY} INTO keys, reported FROM ended;
        {REPORT_ENDS}"""


def _range_header(claimed: str) -> str:
    """Return an expression for what precedes the jobs of a range in the result of `EXCHANGE`."""
    return f"(int4send({claimed}::integer) || boolsend(room > {claimed}) || boolsend(most IS NOT NULL))"


_PASS_ON_KEYS: Final = f"""IF keys IS NOT NULL THEN
            {LOCK_KEYS}
            {PASS_ON}
        END IF;"""
_ENDED: Final = "coalesce(cardinality(keys), 0)"
"""The jobs that `_end_cancelled` has ended. They count as returned, because they too leave work for other workers."""
_IS_UNKNOWN: Final = f"{_running_jobs('me')} AND runs IS DISTINCT FROM tokens[array_position(ids, id)]"

_ADD_FINISHED: Final = """FOR i IN 1 .. cardinality(finished_queues) LOOP
        UPDATE tenure_job_counts SET finished = finished + amounts[i] WHERE app = app_ AND queue = finished_queues[i];
    END LOOP;"""

# It returns the number of returned jobs, the connections that the live workers of all apps could need, those that the
# server allows, and the ids that are not the worker's. It takes back the jobs of queues with a limit last, because a
# claim can lock one of the others and then wait for the lock for limits.
JOIN: Final = procedure(
    "join",
    """me bigint, epoch_ bigint, name_ text, queues_ text[], threads_ bigint, ids text[], tokens bigint[],
    ttl float8, own_connections bigint, limits text""",
    f"returned bigint := 0; lost bytea; i integer; queue_ text; most bigint; room bigint; {_END_VARIABLES}",
    f"""{_LOCK_WORKER}
    INSERT INTO tenure_job_workers AS w
    VALUES (app_, me, epoch_, clock, clock, clock, pg_postmaster_start_time(), 'tenure_job_workers'::regclass,
        threads_, name_::json, queues_)
    ON CONFLICT (app, id) DO UPDATE
    SET epoch = epoch_, server_started = excluded.server_started, table_id = excluded.table_id,
        healthy_since = CASE WHEN {_HAS_JOINED_HERE} THEN w.healthy_since ELSE clock END
    WHERE w.epoch <= epoch_;
    IF FOUND THEN
        {_end_cancelled(_IS_UNKNOWN)}
        UPDATE tenure_jobs SET state = {DUE_STATE}, owner = NULL WHERE {_IS_UNKNOWN};
        GET DIAGNOSTICS returned = ROW_COUNT;
        {_PASS_ON_KEYS}
        FOR i, queue_, most IN SELECT place, job.* FROM unnest(ids) WITH ORDINALITY claim (id, place), LATERAL (
                SELECT queue, least((limits::jsonb ->> queue)::bigint,
                    (SELECT max_running FROM tenure_job_queues WHERE app = app_ AND name = queue)) AS max_running
                FROM tenure_jobs WHERE app = app_ AND id = claim.id LIMIT 1) job
            ORDER BY max_running IS NOT NULL, place
        LOOP
            IF most IS NOT NULL THEN
                room := 1;
                {_limit_room("queue_", "NULL")}
                CONTINUE WHEN room < 1;
            END IF;
            UPDATE tenure_jobs SET state = {RUNNING}, crashes = crashes - 1,
                attempts = attempts[:cardinality(attempts) - 1]
            WHERE app = app_ AND id = ids[i] AND owner = me AND runs = tokens[i] AND state <> {RUNNING};
        END LOOP;
    END IF;
    SELECT string_agg({sized("claim.id")}, '') INTO lost FROM unnest(ids, tokens) claim (id, runs)
    WHERE (SELECT owner = me AND runs = claim.runs AND state = {RUNNING} FROM tenure_jobs
        WHERE app = app_ AND id = claim.id) IS NOT TRUE;
    SELECT int8send(returned + {_ENDED}) || int8send(coalesce(sum(threads + own_connections), 0)::bigint)
        || int8send(current_setting('max_connections')::bigint) || coalesce(lost, '')
    INTO reply FROM tenure_job_workers WHERE {IS_LIVE};""",
)


def _is_claim(id: str, token: str) -> str:
    """Return the condition that a row is this job, and has not been claimed again since it got this token."""
    return f"app = app_ AND id = {id} AND runs = {token}"


_IS_RUNNING_HERE: Final = f"owner = me AND state + 0 = {RUNNING}"
_AS_SUCCEEDED: Final = f"""state = {SUCCEEDED}, owner = NULL, arguments = '', holds = false, result = NULL,
            attempts = attempts || success"""

# At a low rate, each claim comes with one success, and its job waits while the server sets up the plan for a batch.
_SETTLE_SUCCESSES: Final = f"""IF cardinality(ids) = 1 THEN
        UPDATE tenure_jobs SET at = clock, {_AS_SUCCEEDED}
        WHERE {_is_claim("ids[1]", "tokens[1]")} AND {_IS_RUNNING_HERE}
        RETURNING CASE WHEN lock_key IS NOT NULL THEN ARRAY[lock_key] END, CASE WHEN entity IS NOT NULL THEN ids END
        INTO keys, reported;
    ELSIF ids IS NOT NULL THEN
        WITH done AS (
        UPDATE tenure_jobs SET at = clock + (place - 1) * {TICK}, {_AS_SUCCEEDED}
        FROM (SELECT place, (SELECT ctid FROM tenure_jobs WHERE {_is_claim("claim.id", "claim.runs")})
            FROM unnest(ids, tokens) WITH ORDINALITY claim (id, runs, place) OFFSET 0) settled (place, version)
        WHERE ctid = version AND {_IS_RUNNING_HERE} RETURNING id, lock_key, entity)
        SELECT array_agg(lock_key) FILTER (WHERE lock_key IS NOT NULL), {WITH_ENTITY} INTO keys, reported
        FROM done WHERE lock_key IS NOT NULL OR entity IS NOT NULL;
    END IF;"""

# `other_*` are the settlements that are no plain success: a failure is JSON, empty or `CRASH`, the delay of a finished
# job is NULL, and only a success has a time to keep. The last arrays have an element for each range of ranks to scan. A
# range with a `rooms` of 0 continues the claim before, `limits` has 0 for none, and `gaps` has NULL.
#
# It returns nothing to a worker that is fenced. Otherwise it returns the time; for each range the number of its jobs,
# whether room is left, whether its queue has a limit, and the jobs; after a claim with a gap, what `ADVANCE_PACE` adds;
# and the jobs that have got a lock key.
EXCHANGE: Final = procedure(
    "exchange",
    """me bigint, epoch_ bigint, ids text[], tokens bigint[], successes text[],
    other_ids text[], other_tokens bigint[], other_delays float8[], other_failures text[], other_results bytea[],
    other_keeps float8[], other_keys text[], other_refunds float8[],
    queues text[], states bigint[], rooms bigint[], limits bigint[],
    lows bigint[], highs bigint[], floors float8[], gaps float8[]""",
    f"""worker json; ended record; room bigint; is_paused boolean; most bigint; n bigint; budget bigint;
    freed text; is_reported boolean; success json; queue_ text; {PACE_VARIABLES}; {_END_VARIABLES}""",
    f"""{_LOCK_WORKER}
    SELECT name INTO worker FROM tenure_job_workers w WHERE {_ME} AND epoch = epoch_ AND {_HAS_JOINED_HERE};
    IF NOT FOUND THEN{REFUSE_STANDBY}
        COMMIT;
        RETURN;
    END IF;
    success := format('{{"worker": %s}}', worker);
    {_SETTLE_SUCCESSES}
    IF other_ids IS NOT NULL THEN
        FOR ended IN SELECT *, delay = 0 AND failure = '' AS is_returned, (failure = '{CRASH}')::integer AS crash
            FROM unnest(other_ids, other_tokens, other_delays, other_failures, other_results, other_keeps, other_keys)
                WITH ORDINALITY claim (id, runs, delay, failure, result, keep, key, place)
        LOOP
            UPDATE tenure_jobs j SET owner = NULL, holds = holds AND ended.delay IS NOT NULL AND NOT is_cancelled,
                state = CASE WHEN ended.keep IS NOT NULL THEN {SUCCEEDED} WHEN is_cancelled THEN {CANCELLED}
                    WHEN ended.delay IS NULL THEN {FAILED}
                    ELSE {waiting_state("clock + ended.delay", "crashes + ended.crash")} END,
                at = CASE WHEN is_cancelled THEN clock WHEN ended.is_returned THEN at
                    ELSE clock + coalesce(ended.delay, 0) + (ended.place - 1) * {TICK} END,
                expires_at = clock + coalesce(ended.keep, CASE WHEN is_cancelled THEN {KEEP_CANCELLED} END),
                result = ended.result,
                unique_key = CASE WHEN ended.key IS NULL OR is_cancelled THEN NULL
                    WHEN NOT {is_used("app_", "j.queue", "ended.key")} THEN ended.key || chr(9) || id END,
                failures = failures + (ended.failure <> '')::integer - ended.crash, crashes = crashes + ended.crash,
                attempts = CASE WHEN ended.keep IS NOT NULL THEN attempts || success
                    WHEN ended.failure = '' THEN attempts
                    WHEN ended.crash = 1 THEN {_record_attempt("'{'", "worker", "true")}
                    ELSE {_record_attempt("left(ended.failure, -1) || ', '", "worker", "false")} END
            WHERE {_is_claim("ended.id", "ended.runs")} AND {_IS_RUNNING_HERE}
            RETURNING CASE WHEN NOT holds THEN lock_key END, entity IS NOT NULL AND state >= {FAILED}
            INTO freed, is_reported;
            IF FOUND AND other_refunds[ended.place] IS NOT NULL THEN
                refunded := refunded || ended.place;
            END IF;
            IF is_reported THEN
                reported := reported || ended.id;
            END IF;
            IF freed IS NOT NULL THEN
                keys := keys || freed;
            END IF;
        END LOOP;
    END IF;
    {report_ends(f" WHEN state = {SUCCEEDED} THEN successes[array_position(ids, wanted.id)]")}
    IF keys IS NOT NULL THEN
        {LOCK_KEYS}
        clock := {CLOCK};
        {PASS_ON}
        FOR i IN 1 .. coalesce(cardinality(holder_ids), 0) LOOP
            FOREACH n IN ARRAY array_positions(queues, holder_queues[i]) LOOP
                floors[n] := least(floors[n], holder_times[i]);
            END LOOP;
        END LOOP;
    END IF;
    {REFUND}
    reply := float8send(clock);
    FOR i IN 1 .. cardinality(queues) LOOP
        IF rooms[i] > 0 THEN
            SELECT paused, max_running INTO is_paused, most FROM tenure_job_queues
            WHERE app = app_ AND name = queues[i];
            room := CASE WHEN is_paused THEN 0 ELSE rooms[i] END;
            most := least(most, nullif(limits[i], 0));
            IF most IS NOT NULL THEN
                {_limit_room("queues[i]", "lows")}
            END IF;
            IF gaps[i] IS NOT NULL THEN
                {LIMIT_TO_PACE}
            END IF;
        END IF;
        budget := {MAX_CLAIM_BYTES} - octet_length(reply);
        IF room > 0 AND budget > 0 THEN
            WITH claimed AS (
                UPDATE tenure_jobs SET state = {RUNNING}, owner = me, runs = runs + 1, started_at = clock,
                    unique_key = NULL
                FROM (
                    SELECT ctid AS version, key, sum(size) OVER (ROWS UNBOUNDED PRECEDING) - size AS before FROM (
                        SELECT ctid, unique_key AS key, octet_length(arguments) AS size FROM tenure_jobs
                        WHERE app = app_ AND state = states[i] AND state < {FAILED} AND queue = queues[i]
                            AND rank BETWEEN lows[i] AND highs[i] AND at >= floors[i]
                            AND (unique_key IS NULL OR xmax = 0 OR {NOTE_SKIPPED}(ctid, at, floors[i]))
                        {QUEUE_ORDER} LIMIT room FOR UPDATE SKIP LOCKED) locked) sized
                WHERE ctid = version AND before < budget
                RETURNING rank, at, scheduled_at, runs, failures, crashes, holds, arguments,
                    concat_ws(E'\\n', id, coalesce(module, ''), coalesce(headers, ''),
                        coalesce(encode(entity, 'escape'), ''), split_part(coalesce(key, ''), E'\\t', 1)) AS names)
            SELECT room - count(*), reply || {_range_header("count(*)")} || coalesce(string_agg(
                int2send(rank) || float8send(at) || float8send(scheduled_at) || int4send(runs)
                || int4send(failures) || int4send(crashes) || boolsend(holds) || int4send(octet_length(names))
                || int4send(octet_length(arguments)) || textsend(names) || arguments, ''), '')
            INTO room, reply FROM claimed;
        ELSE
            reply := reply || {_range_header("0")};
        END IF;
        IF gaps[i] IS NOT NULL AND rooms[i + 1] IS DISTINCT FROM 0 THEN
            queue_ := queues[i];
            {ADVANCE_PACE}
        END IF;
    END LOOP;
    {FREE_SKIPPED}
    IF holder_ids IS NOT NULL THEN
        SELECT reply || string_agg(int2send(state) || float8send(at) || {sized("id")} || {sized("queue")}, '')
        INTO reply FROM unnest(holder_ids, holder_queues, holder_states, holder_times) holder (id, queue, state, at);
    END IF;""",
)

_NEXT_DUE: Final = f"FROM tenure_jobs WHERE app = app_ AND state = {SCHEDULED} AND expires_at IS NULL AND at >= since"
_VISITED: Final = """pg_stat_get_xact_tuples_returned('tenure_jobs_by_queue'::regclass)
        + pg_stat_get_xact_tuples_returned('tenure_jobs_by_time'::regclass)"""
_HEAD: Final = f"int2send(head.state) || int2send(head.rank) || float8send(head.at) || {sized('head.queue')}"

# A full survey has no `queues`, and finds the first job of each queue by skipping through the index. A quick one scans
# the ranges that it is given. It returns the time, the next due time, the number of promoted jobs, the index entries
# visited in vain, the results of `ADMIT`, and the first jobs. A lost promotion or admission is simply repeated, so the
# commit need not wait. A promotion can leave jobs locked that it has not changed, so it commits before `LOCK_KEYS`.
SURVEY: Final = procedure(
    "survey",
    "looked float8, since float8, queues text[], lows bigint[], highs bigint[], floors float8[]",
    f"""due float8; promoted bigint := 0; visited bigint; head record; last text := ''; heads bytea[] := '{{}}';
    incoming float8; is_urgent boolean := false; is_due boolean; has_lowered boolean; {ADMIT_VARIABLES}""",
    f"""{REFUSE_STANDBY}
    visited := {_VISITED};
    SELECT at INTO due {_NEXT_DUE} {TIME_ORDER} LIMIT 1;
    is_due := due <= clock;
    IF is_due THEN
        visited := visited - ({_VISITED});
        settings := set_config('synchronous_commit', 'off', true);
        clock := {CLOCK};
        jobs := ARRAY(SELECT ctid {_NEXT_DUE} AND at BETWEEN due AND clock {TIME_ORDER} LIMIT 1000
            FOR NO KEY UPDATE SKIP LOCKED);
        has_lowered := EXISTS (SELECT FROM tenure_jobs WHERE ctid = ANY (jobs) AND {NEEDS_PLACE});
        UPDATE tenure_jobs j SET state = {waiting_state("at")}, at = CASE WHEN lock_key IS NULL OR holds THEN at
            ELSE {back_in_line("j.lock_key", f"CASE WHEN {NEEDS_PLACE} THEN {PLACE} ELSE at END", "(at - due)")} END
        WHERE ctid = ANY (jobs);
        GET DIAGNOSTICS promoted = ROW_COUNT;
        SELECT at INTO due {_NEXT_DUE} AND at >= due {TIME_ORDER} LIMIT 1;
        visited := visited + {_VISITED};
        IF has_lowered THEN
            since := '-infinity';
            {DISCARD_FLOORS}
        END IF;
    END IF;
    SELECT at INTO incoming {INCOMING_JOBS} AND at >= since {TIME_ORDER} LIMIT 1;
    IF FOUND THEN
        visited := visited - ({_VISITED});
        IF is_due THEN
            {next_transaction("COMMIT")}
        END IF;
        settings := set_config('synchronous_commit', 'off', true);
        {ADMIT}
        visited := visited + {_VISITED};
    END IF;
    FOR i IN 1 .. coalesce(cardinality(queues), 0) LOOP
        CONTINUE WHEN queues[i] = last;
        SELECT state, queue, rank, at INTO head FROM tenure_jobs
        WHERE app = app_ AND state = {READY} AND queue = queues[i] AND rank BETWEEN lows[i] AND highs[i]
            AND at >= floors[i] {QUEUE_ORDER} LIMIT 1;
        CONTINUE WHEN NOT FOUND;
        heads := heads || ({_HEAD});
        last := head.queue;
    END LOOP;
    FOR one IN CASE WHEN queues IS NULL THEN {READY} ELSE {SUSPECT} END .. {SUSPECT} LOOP
        last := '';
        LOOP
            SELECT state, queue, rank, at INTO head FROM tenure_jobs
            WHERE app = app_ AND state = one AND state < {FAILED} AND queue > last {QUEUE_ORDER} LIMIT 1;
            EXIT WHEN NOT FOUND;
            heads := heads || ({_HEAD});
            last := head.queue;
        END LOOP;
    END LOOP;
    reply := float8send(clock) || float8send(coalesce(due, 'infinity')) || int8send(promoted)
        || int8send({_VISITED} - visited - cardinality(heads))
        || float8send(coalesce(incoming, 'infinity')) || float8send(looked) || boolsend(is_urgent);
    IF cardinality(heads) > 0 THEN
        SELECT reply || string_agg(part, '') INTO reply FROM unnest(heads) part;
    END IF;""",
)

# It returns whether the worker's row is valid, the number of rescued jobs, and whether it has changed a limit. A worker
# that is locked is in a call. `elapsed` is the least time since the last heartbeat, by the worker's monotonic clock.
# After a backward step of the server's clock, the times from before move back as well, so that no rescue waits for it.
BEAT: Final = procedure(
    "beat",
    """me bigint, had_error boolean, max_gap float8, ttl float8, elapsed float8, limits text,
    finished_queues text[], amounts bigint[]""",
    f"""since float8; is_member boolean; dead record; n bigint; rescued bigint := 0; step float8; joined float8;
    wanted jsonb := limits; has_changed boolean; {_END_VARIABLES}""",
    f"""
    SELECT least(clock - beat_at - elapsed + {CLOCK_STEP}, 0) INTO step FROM tenure_job_workers WHERE {_ME};
    UPDATE tenure_job_workers w SET beat_at = clock, healthy_since = CASE
        WHEN had_error OR clock - beat_at > max_gap OR NOT {_HAS_JOINED_HERE} THEN clock
        ELSE least(clock, healthy_since + step) END
    WHERE {_ME} RETURNING healthy_since, {_HAS_JOINED_HERE}, joined_at INTO since, is_member, joined;
    UPDATE tenure_job_workers SET beat_at = least(clock, beat_at + step) WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM tenure_job_workers WHERE app = app_ AND beat_at > {CLOCK} FOR UPDATE SKIP LOCKED));
    IF since <= clock - ttl THEN
        FOR dead IN SELECT id, name FROM tenure_job_workers WHERE app = app_ AND beat_at <= clock - ttl LOOP
            CONTINUE WHEN NOT pg_try_advisory_xact_lock(dead.id);
            DELETE FROM tenure_job_workers WHERE ctid = (SELECT ctid FROM tenure_job_workers
                WHERE app = app_ AND id = dead.id AND beat_at <= clock - ttl FOR UPDATE SKIP LOCKED);
            CONTINUE WHEN NOT FOUND;
            {_end_cancelled(_running_jobs("dead.id"), _record_attempt("'{'", "dead.name", "true"))}
            UPDATE tenure_jobs SET crashes = crashes + 1,
                state = CASE WHEN crashes + 1 >= {ISOLATE_AFTER} THEN {SCHEDULED} ELSE {READY} END,
                at = CASE WHEN crashes + 1 < {ISOLATE_AFTER} THEN at
                    ELSE clock + least(2 ^ least(crashes + 1 - {ISOLATE_AFTER}, 30), {MAX_SUSPECT_DELAY}) END,
                attempts = {_record_attempt("'{'", "dead.name", "true")}
            WHERE {_running_jobs("dead.id")};
            GET DIAGNOSTICS n = ROW_COUNT;
            rescued := rescued + n;
        END LOOP;
        {_PASS_ON_KEYS}
    END IF;
    UPDATE tenure_job_queues SET max_running = (wanted ->> name)::bigint WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM tenure_job_queues q WHERE app = app_ AND is_member AND wanted ? name
            AND max_running IS DISTINCT FROM (wanted ->> name)::bigint
            AND NOT EXISTS (SELECT FROM tenure_job_workers
                WHERE app = app_ AND joined_at > joined AND {IS_LIVE} AND q.name = ANY (queues))
        FOR NO KEY UPDATE SKIP LOCKED));
    has_changed := FOUND;
    {_ADD_FINISHED}
    IF step < 0 THEN
        {DISCARD_FLOORS}
    END IF;
    reply := int8send((is_member IS TRUE)::integer) || int8send(rescued + {_ENDED})
        || int8send(has_changed::integer);""",
)

# It returns the number of returned jobs.
LEAVE: Final = procedure(
    "leave",
    "me bigint, finished_queues text[], amounts bigint[]",
    f"returned bigint; {_END_VARIABLES}",
    f"""{_LOCK_WORKER}
    DELETE FROM tenure_job_workers WHERE {_ME};
    {_end_cancelled(_running_jobs("me"))}
    UPDATE tenure_jobs SET state = {DUE_STATE}, owner = NULL WHERE {_running_jobs("me")};
    GET DIAGNOSTICS returned = ROW_COUNT;
    {_PASS_ON_KEYS}
    {_ADD_FINISHED}
    reply := int8send(returned + {_ENDED});""",
)
