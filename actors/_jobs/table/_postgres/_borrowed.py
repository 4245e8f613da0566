"""The routines that insert jobs in an application's own transaction, and their arguments. Sans-I/O.

Invariants:
- The transaction can be long and serializable. So `insert_sql` takes only the locks of `_unique`, sends no
  notification, and changes only settings of its own, which end with the transaction. In a serializable transaction it
  reads no job unless its unique key is in use. Only a full queue leads to `duplicates_query`.

Design: Whatever would break that, which is creating and counting a queue, is done by `RESERVE` on one of Tenure's own
connections. That also tells where the tables are. The insert is a function, because most drivers would plan a plain
statement each time, and it has three simple parameters, which all drivers pass alike.
"""

import re
from collections.abc import Sequence
from functools import lru_cache
from types import SimpleNamespace
from typing import Final, NamedTuple

from leases._sql.postgres._settings import PLANNER_CLAUSE

from .._control import WHOLE
from .._values import FORMAT, NewJob
from ._control_routines import FIND
from ._encoding import text
from ._insert import LOCK_QUEUE, PLACE, RECORD_ROOM, at_sql, delays_of
from ._sql import (
    AS_CANCELLED,
    CLOCK,
    FAILED,
    HELD,
    INCOMING,
    READY,
    SCHEDULED,
    count_unfinished,
    create_queue,
    define,
    helper,
    procedure,
    sized,
)
from ._unique import MAX_GUARDS, MAX_PAUSES, PAUSE, duplicates, guard, is_used, with_key


class Location(NamedTuple):
    """The place of the job tables. An empty `schema` or `tables_id` accepts those that the connection finds."""

    database: str
    schema: str = ""
    tables_id: str = ""


# `names` are sorted. It returns as JSON the fields of a `Location`, and the first queue that lacks room, if any.
RESERVE: Final = procedure(
    "reserve",
    "names text[], capacities bigint[], amounts bigint[]",
    "next record; current tenure_job_queues; room bigint; is_counted boolean; refused text := '';",
    f"""
    FOR i IN 1 .. cardinality(names) LOOP
        {create_queue("names[i]", "capacities[i]")}
    END LOOP;
    FOR next IN SELECT * FROM unnest(names, amounts) wanted (queue, n) WHERE n > 0 LOOP
        {LOCK_QUEUE}
        room := 0;
        IF is_counted THEN
            room := current.capacity - {count_unfinished("next.queue", "current.capacity")};
        END IF;
        {RECORD_ROOM}
        IF room < next.n THEN
            refused := next.queue;
            EXIT;
        END IF;
    END LOOP;
    SELECT convert_to(json_build_array(current_database(), current_schema(), id, refused)::text, 'UTF8') INTO reply
    FROM tenure_job_meta;""",
)

HAS_TABLES: Final = "SELECT current_database() = %s AND to_regclass(quote_ident(%s) || '.tenure_job_meta') IS NOT NULL"

OTHER_TABLES: Final = b"t"
NEEDS_ROOM: Final = b"r"

_FIELDS: Final = (
    "place id start size delay due scheduled_at headers lock_key unique_key count_up_to state rank "
    "app queue secret module tables_id"
)
"""The fields of a job's line, which tabs separate. An empty one is NULL. `start` and `size` select its arguments."""
_JOB: Final = SimpleNamespace(**{name: f"job[{number}]" for number, name in enumerate(_FIELDS.split(), 1)})

_INSERT_ROW: Final = f"""INSERT INTO tenure_jobs (app, id, queue, state, rank, at, enqueued_at, scheduled_at, secret,
                module, headers, lock_key, unique_key, arguments)
            SELECT {_JOB.app}, {_JOB.id}, {_JOB.queue},
                CASE WHEN {_JOB.due}::float8 > clock THEN {SCHEDULED} ELSE {_JOB.state}::smallint END,
                {_JOB.rank}::smallint, at_, clock,
                CASE WHEN {_JOB.due} IS NULL THEN coalesce({_JOB.scheduled_at}::float8, clock + {_JOB.delay}::float8)
                    ELSE greatest({_JOB.due}::float8, clock) END,
                coalesce({_JOB.secret}, ''), {_JOB.module}, {_JOB.headers}, {_JOB.lock_key}, {_JOB.unique_key}, body"""
_QUEUE_WITH_ROOM: Final = f"""FROM tenure_job_queues WHERE app = {_JOB.app} AND name = {_JOB.queue}
                AND full_until IS NULL AND capacity > {_JOB.count_up_to}::float8"""
_OTHER_TABLES: Final = f"FROM tenure_job_meta WHERE format <> {FORMAT} OR id <> {_JOB.tables_id}"
"""A snapshot from before the tables sees no row at all."""

_DUPLICATES: Final = duplicates(_JOB.app, _JOB.queue, "key", "body", _JOB.module)
_EXISTING: Final = f"FROM tenure_jobs WHERE app = {_JOB.app} AND id = existing"
_JOB_COLUMNS: Final = f"""{_JOB.app} AS app, {_JOB.queue} AS queue, {_JOB.lock_key} AS lock_key,
            {_JOB.unique_key} AS call_key, {_JOB.due}::float8 AS due,
            {_JOB.delay}::float8 AS delay, {_JOB.place}::bigint + 1 AS place""".replace("job[", "line[")
_MAX_MEMO: Final = 32_000
"""The characters in each of the 64 settings with the ids of duplicates, which is enough for 30,000 in all."""
_QUEUE_GUARD: Final = guard(_JOB.app, _JOB.queue)

# An old snapshot can show a job that has started or been cancelled since. `FOR SHARE` fails on any such change, and
# the exception releases it again, because it would hold up the workers.
_FIND_DUPLICATE: Final = f"""IF must_look AND is_read_committed THEN
                    {_DUPLICATES} LIMIT 1 FOR KEY SHARE INTO existing;
                    EXIT WHEN FOUND;
                ELSIF must_look THEN
                    FOR existing IN {_DUPLICATES} LOOP
                        BEGIN
                            PERFORM {_EXISTING} FOR SHARE;
                            RAISE unique_violation;
                        EXCEPTION WHEN serialization_failure THEN
                            NULL;
                        WHEN unique_violation THEN
                            PERFORM {_EXISTING} FOR KEY SHARE;
                            EXIT tries;
                        END;
                    END LOOP;
                END IF;"""

# A worker can free a duplicate's key, so the transaction remembers that id in a local setting, which a savepoint undoes
# together with the rows and the locks. The transaction's id comes before the time; see `_line_floors`.
#
# The sort makes the server select all jobs before the loop inserts one, as `at_sql` requires. Without the `+ 0`, it
# would know that they are sorted already.
_INSERT_LINES: Final = helper(
    "enqueue_lines",
    "lines text, data bytea",
    "bytea",
    f"""
    settings := pg_current_xact_id();
    clock := {CLOCK};
    FOR job, at_, must_look IN SELECT line, {at_sql("app", "clock")},
        call_key IS NOT NULL AND may_read AND {is_used("jobs.app", "jobs.queue", "call_key")} FROM (
        SELECT line, number, {_JOB_COLUMNS}
        FROM unnest(string_to_array(lines, E'\\n')) WITH ORDINALITY one (fields, number),
            string_to_array(fields, E'\\t', '') line) jobs
        ORDER BY number + 0
    LOOP
        body := substr(data, {_JOB.start}::integer, {_JOB.size}::integer);
        must_look := must_look OR may_read AND {_JOB.unique_key} IS NOT DISTINCT FROM key;
        key := {_JOB.unique_key};
        IF key IS NULL THEN
            {_INSERT_ROW};
            CONTINUE;
        END IF;
        key_guard := {guard(_JOB.app, _JOB.queue, "key")};
        memo := 'tenure.duplicates_' || (key_guard & 63);
        existing := split_part(split_part(current_setting(memo, true), concat(' ', key_guard, '='), 2), ' ', 1);
        is_known := false;
        IF existing <> '' THEN
            is_known := EXISTS (SELECT {_EXISTING} AND state + 0 < {HELD});
        END IF;
        has_guard := false;
        <<tries>>
        WHILE NOT is_known LOOP
            {_FIND_DUPLICATE}
            IF NOT has_guard THEN
                has_guard := pg_try_advisory_xact_lock(
                    CASE WHEN guards < {MAX_GUARDS} THEN key_guard ELSE {_QUEUE_GUARD} END);
                guards := guards + has_guard::integer;
            END IF;
            IF NOT has_guard AND is_read_committed AND pauses < {MAX_PAUSES} THEN
                PERFORM pg_sleep({PAUSE});
                pauses := pauses + 1;
                must_look := true;
                CONTINUE;
            ELSIF NOT (CASE WHEN has_guard THEN pg_try_advisory_xact_lock_shared({_QUEUE_GUARD}) ELSE false END) THEN
                IF NOT must_look THEN
                    must_look := true;
                    CONTINUE;
                END IF;
                {_JOB.unique_key} := key || chr(9) || {_JOB.id};
            END IF;
            {_INSERT_ROW}
            ON CONFLICT (app, queue, unique_key) WHERE unique_key IS NOT NULL DO NOTHING RETURNING id INTO existing;
            EXIT WHEN FOUND;
            must_look := true;
        END LOOP;
        CONTINUE WHEN existing = {_JOB.id};
        replies := replies || (int8send({_JOB.place}::bigint) || {sized("existing")});
        IF is_read_committed AND NOT is_known THEN
            settings := concat(' ', key_guard, '=', existing, current_setting(memo, true));
            settings := set_config(memo, left(settings, {_MAX_MEMO}), true);
        END IF;
    END LOOP;
    settings := set_config('tenure.guards', guards::text, true) || set_config('tenure.pauses', pauses::text, true);
    IF cardinality(replies) <= 1 THEN
        RETURN replies[1];
    END IF;
    RETURN (SELECT string_agg(part, '') FROM unnest(replies) part);""",
    """job text[]; at_ float8; body bytea; key text; existing text; replies bytea[] := '{}'; settings text;
    key_guard bigint; memo text; is_known boolean; must_look boolean; has_guard boolean;
    is_read_committed boolean := current_setting('transaction_isolation') LIKE 'read%';
    may_read boolean := current_setting('transaction_isolation') <> 'serializable';
    guards integer := concat('0', current_setting('tenure.guards', true));
    pauses integer := concat('0', current_setting('tenure.pauses', true));""",
    PLANNER_CLAUSE,
)

# The first branch is a shortcut for the usual call, which cannot afford the planner's settings. The lines are sorted by
# queue, and all have the same `app`, `count_up_to` and `tables_id`, so one check serves each queue.
_INSERT: Final = define(
    "tenure_job_enqueue",
    f"""CREATE FUNCTION tenure_job_enqueue(location text, lines text, body bytea) RETURNS bytea LANGUAGE plpgsql AS $$
DECLARE
    job text[] := string_to_array(lines, E'\\t', ''); clock float8 := {CLOCK};
    at_ float8 := clock + {_JOB.delay}::float8; line text; path text; reply bytea; checked_queue text;
BEGIN
    IF location = concat(current_database(), '/', current_schema()) AND cardinality(job) = {len(vars(_JOB))}
        AND {_JOB.unique_key} IS NULL
    THEN
        IF coalesce({_JOB.lock_key}, {_JOB.due}) IS NOT NULL THEN
            at_ := {PLACE}({_JOB.app}, {_JOB.lock_key}, {_JOB.due}::float8, {_JOB.delay}::float8, clock, 0);
        END IF;
        {_INSERT_ROW} {_QUEUE_WITH_ROOM} AND NOT EXISTS (SELECT {_OTHER_TABLES});
        IF FOUND THEN
            RETURN NULL;
        END IF;
    END IF;
    IF NOT starts_with(location, current_database() || '/') THEN
        RETURN '{OTHER_TABLES.decode()}';
    END IF;
    path := current_setting('search_path');
    location := substr(location, length(current_database()) + 2);
    PERFORM set_config('search_path', quote_ident(location), true) WHERE location <> '';
    FOREACH line IN ARRAY string_to_array(lines, E'\\n') LOOP
        job := string_to_array(line, E'\\t', '');
        CONTINUE WHEN {_JOB.queue} = checked_queue;
        checked_queue := {_JOB.queue};
        reply := CASE WHEN EXISTS (SELECT {_OTHER_TABLES}) THEN '{OTHER_TABLES.decode()}'::bytea
            WHEN {_JOB.count_up_to} IS NOT NULL AND NOT EXISTS (SELECT {_QUEUE_WITH_ROOM})
            THEN '{NEEDS_ROOM.decode()}' END;
        EXIT WHEN reply IS NOT NULL;
    END LOOP;
    IF reply IS NULL THEN
        reply := {_INSERT_LINES}(lines, body);
    END IF;
    PERFORM set_config('search_path', path, true);
    RETURN reply;
END $$;
""",
)


@lru_cache(16)
def insert_sql(schema: str, may_be_new: bool = True) -> str:
    """Return a query with a `%s` for each of `insert_arguments`.

    Its value is `OTHER_TABLES` or `NEEDS_ROOM` if it has stored nothing, and otherwise NULL or a reply for `inserted`.
    """
    # Within a transaction, a session is certain to notice a new function only when it locks another table.
    refresh = f" FROM (SELECT count(*) FROM {_qualifier(schema)}tenure_job_meta) tables" if may_be_new else ""
    return f"SELECT {_qualifier(schema)}{_INSERT}(%s, %s, %s){refresh}"


def insert_arguments(
    location: Location, app: str, jobs: Sequence[NewJob], count_per_job: float | None
) -> tuple[str, str, bytes]:
    """A queue needs a count if its capacity is at most `count_per_job` for each job. With None, none does."""
    count_up_to = "" if count_per_job is None else int(count_per_job * len(jobs))
    lines: list[tuple[str, str, int, str]] = []
    start = 1
    for place, (job, delay) in enumerate(zip(jobs, delays_of(jobs), strict=True)):
        id, queue, arguments, _, priority, _, scheduled_at, secret, module, headers, lock_key, unique_key, _, due = job
        if headers or lock_key or unique_key:
            headers, lock_key, unique_key = map(_escaped, (headers, lock_key, unique_key))
        state = SCHEDULED if job.delay > 0 else INCOMING if lock_key else READY
        line = (
            f"{place}\t{id}\t{start}\t{len(arguments)}\t{delay or 0}\t{due or ''}\t{scheduled_at or ''}\t"
            f"{headers}\t{lock_key}\t{unique_key}\t{count_up_to}\t"
            f"{_fields(state, -priority, app, queue, secret, module, location.tables_id)}"
        )
        lines.append((_fields(queue), unique_key, place, line))
        start += len(arguments)
    where = f"{location.database}/{location.schema}"
    if len(jobs) == 1:
        return where, lines[0][3], jobs[0].arguments
    lines.sort()  # Unique keys are taken in the order of `INSERT_ALL`.
    return where, "\n".join(each[3] for each in lines), b"".join(job.arguments for job in jobs)


@lru_cache(1024)
def _fields(*values: object) -> str:
    return "\t".join(_escaped(str(value)) for value in values)


def duplicates_query(schema: str, app: str, jobs: Sequence[NewJob]) -> tuple[str, tuple[str, str, str]]:
    """Return a query and its arguments.

    Its value has the places, from 1, of the jobs whose unique key is in use, with spaces.
    """
    stored = with_key("%s", "name", "key").replace("tenure_jobs", f"{_qualifier(schema)}tenure_jobs")
    sql = f"""SELECT coalesce(string_agg(place::text, ' '), '')
        FROM unnest(string_to_array(%s, chr(10)), string_to_array(%s, chr(10))) WITH ORDINALITY new (name, key, place)
        WHERE key <> '' AND EXISTS (SELECT {stored})"""
    queues, keys = (_escaped(job.queue) for job in jobs), (_escaped(job.unique_key) for job in jobs)
    return sql, ("\n".join(queues), "\n".join(keys), _escaped(app))


def has_id_sql(schema: str) -> str:
    """Return a query of whether the tables in `schema` have the id `%s`."""
    return f"SELECT NOT EXISTS (SELECT FROM {_qualifier(schema)}tenure_job_meta WHERE id <> %s)"


# Nobody else can see such a job, so it has no lock key to pass on.
_CANCEL_UNCOMMITTED: Final = helper(
    "cancel_uncommitted",
    "app_ text, id_ text, queue_ text",
    "boolean",
    f"""
    IF NOT EXISTS (SELECT FROM tenure_jobs WHERE app = app_ AND id = id_ AND state + 0 < {FAILED}) THEN
        RETURN false;
    END IF;
    UPDATE tenure_jobs SET {AS_CANCELLED} WHERE app = app_ AND id = id_ AND queue = queue_ AND runs = 0 AND NOT holds
        AND state + 0 IN ({SCHEDULED}, {READY}, {INCOMING});
    RETURN FOUND;""",
    options=f"VOLATILE {PLANNER_CLAUSE}",
)


def cancel_query(schema: str, app: str, id: str, queue: str) -> tuple[str, tuple[str, str, str]]:
    """Return a query and its arguments. It cancels a job of its own transaction, and says whether there was one."""
    return _call_if_reachable(schema, _CANCEL_UNCOMMITTED), (_escaped(app), _escaped(id), _escaped(queue))


def find_query(schema: str, app: str, id: str) -> tuple[str, tuple[str, str, int]]:
    """Return a query that calls `FIND`, and its arguments."""
    name = FIND.removeprefix("SELECT ").partition("(")[0]
    return _call_if_reachable(schema, name), (_escaped(app), _escaped(id), WHOLE)


def _call_if_reachable(schema: str, name: str) -> str:
    """Return a query that calls a function with three arguments. Its value is NULL outside the search path."""
    return f"SELECT CASE WHEN to_regclass('tenure_jobs') IS NOT NULL THEN {_qualifier(schema)}{name}(%s, %s, %s) END"


def _qualifier(schema: str) -> str:
    if re.fullmatch(r"\w*", schema):
        return schema and f'"{schema}".'
    escaped = "".join(f"\\+{ord(character):06x}" for character in schema)  # Drivers would see placeholders in it.
    return f'U&"{escaped}".'


def _escaped(value: str) -> str:
    return text(value).decode()
