"""The routines that insert jobs in an application's own transaction, and their arguments. Sans-I/O.

Invariants:
- The transaction can be long and serializable. So `insert_sql` takes no lock except on a duplicate, reads no job except
  a duplicate, sends no notification, and leaves no setting changed. Only a full queue leads to `duplicates_sql`.

Design: Whatever would break that, which is creating and counting a queue, is done by `RESERVE` on one of Tenure's own
connections. That also tells where the tables are. The insert is a function, because most drivers would plan a plain
statement each time, and it has three simple parameters, which all drivers pass alike.
"""

from __future__ import annotations

import re
from functools import lru_cache
from types import SimpleNamespace
from typing import TYPE_CHECKING, Final, NamedTuple

from .._values import FORMAT
from ._control_routines import FIND
from ._encoding import text
from ._insert import LOCK_QUEUE, RECORD_ROOM
from ._sql import (
    CLOCK,
    INCOMING,
    READY,
    SCHEDULED,
    TICK_SECONDS,
    count_unfinished,
    create_queue,
    define,
    procedure,
    sized,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from .._values import NewJob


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
    "place id start size delay scheduled_at headers lock_key unique_key count_up_to state rank "
    "app queue secret module tables_id"
)
"""The fields of a job's line, which tabs separate. An empty one is NULL. `start` and `size` select its arguments."""
_JOB: Final = SimpleNamespace(**{name: f"job[{number}]" for number, name in enumerate(_FIELDS.split(), 1)})

_INSERT_ROW: Final = f"""INSERT INTO tenure_jobs (app, id, queue, state, rank, at, enqueued_at, scheduled_at, secret,
                module, headers, lock_key, unique_key, arguments)
            SELECT {_JOB.app}, {_JOB.id}, {_JOB.queue}, {_JOB.state}::smallint, {_JOB.rank}::smallint,
                clock + {_JOB.delay}::float8, clock,
                coalesce({_JOB.scheduled_at}::float8, clock + {_JOB.delay}::float8), coalesce({_JOB.secret}, ''),
                {_JOB.module}, {_JOB.headers}, {_JOB.lock_key}, {_JOB.unique_key}, body"""
_QUEUE_WITH_ROOM: Final = f"""FROM tenure_job_queues WHERE app = {_JOB.app} AND name = {_JOB.queue}
                AND full_until IS NULL AND capacity > {_JOB.count_up_to}::float8"""
_OTHER_TABLES: Final = f"FROM tenure_job_meta WHERE format <> {FORMAT} OR id <> {_JOB.tables_id}"
"""A snapshot from before the tables sees no row at all."""

# The first branch is only a shortcut for the usual call. `FOR KEY SHARE` keeps a duplicate from starting before the
# commit. Its query is planned each time, because this function cannot afford the planner's settings.
_INSERT: Final = define(
    "tenure_job_enqueue",
    f"""CREATE FUNCTION tenure_job_enqueue(location text, lines text, body bytea) RETURNS bytea LANGUAGE plpgsql AS $$
DECLARE
    job text[] := string_to_array(lines, E'\\t', ''); clock float8 := {CLOCK};
    data bytea; line text; path text; existing text; reply bytea;
BEGIN
    IF location = concat(current_database(), '/', current_schema()) AND cardinality(job) = {len(vars(_JOB))}
        AND {_JOB.unique_key} IS NULL
    THEN
        {_INSERT_ROW} {_QUEUE_WITH_ROOM} AND NOT EXISTS (SELECT {_OTHER_TABLES});
        IF FOUND THEN
            RETURN NULL;
        END IF;
    END IF;
    IF NOT starts_with(location, current_database() || '/') THEN
        RETURN '{OTHER_TABLES.decode()}';
    END IF;
    data := body;
    path := current_setting('search_path');
    location := substr(location, length(current_database()) + 2);
    PERFORM set_config('search_path', quote_ident(location), true) WHERE location <> '';
    FOREACH line IN ARRAY string_to_array(lines, E'\\n') LOOP
        job := string_to_array(line, E'\\t', '');
        reply := CASE WHEN EXISTS (SELECT {_OTHER_TABLES}) THEN '{OTHER_TABLES.decode()}'::bytea
            WHEN {_JOB.count_up_to} IS NOT NULL AND NOT EXISTS (SELECT {_QUEUE_WITH_ROOM})
            THEN '{NEEDS_ROOM.decode()}' END;
        EXIT WHEN reply IS NOT NULL;
    END LOOP;
    FOREACH line IN ARRAY string_to_array(CASE WHEN reply IS NULL THEN lines ELSE '' END, E'\\n') LOOP
        job := string_to_array(line, E'\\t', '');
        body := substr(data, {_JOB.start}::integer, {_JOB.size}::integer);
        LOOP
            {_INSERT_ROW}
            ON CONFLICT (app, queue, unique_key) WHERE unique_key IS NOT NULL DO NOTHING;
            EXIT WHEN FOUND;
            EXECUTE 'SELECT id FROM tenure_jobs WHERE app = $1 AND queue = $2 AND unique_key = $3 FOR KEY SHARE'
            INTO existing USING {_JOB.app}, {_JOB.queue}, {_JOB.unique_key};
            CONTINUE WHEN existing IS NULL;
            reply := coalesce(reply, '') || int8send({_JOB.place}::bigint) || {sized("existing")};
            EXIT;
        END LOOP;
    END LOOP;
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
    for place, job in enumerate(jobs):
        id, queue, arguments, _, priority, delay, scheduled_at, secret, module, headers, lock_key, unique_key, _ = job
        if headers or lock_key or unique_key:
            headers, lock_key, unique_key = map(_escaped, (headers, lock_key, unique_key))
        state = SCHEDULED if delay > 0 else INCOMING if lock_key else READY
        line = (
            f"{place}\t{id}\t{start}\t{len(arguments)}\t{delay + place * TICK_SECONDS or 0}\t{scheduled_at or ''}\t"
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


def duplicates_sql(schema: str) -> str:
    """Return a query with a `%s` for each of `duplicates_arguments`.

    Its value has the places, from 1, of the jobs whose unique key is in use, with spaces.
    """
    return f"""SELECT coalesce(string_agg(place::text, ' '), '')
        FROM unnest(string_to_array(%s, chr(10)), string_to_array(%s, chr(10))) WITH ORDINALITY new (name, key, place)
        JOIN {_qualifier(schema)}tenure_jobs ON app = %s AND queue = name AND unique_key = key"""


def duplicates_arguments(app: str, jobs: Sequence[NewJob]) -> tuple[str, str, str]:
    queues, keys = (_escaped(job.queue) for job in jobs), (_escaped(job.unique_key) for job in jobs)
    return "\n".join(queues), "\n".join(keys), _escaped(app)


def has_id_sql(schema: str) -> str:
    """Return a query of whether the tables in `schema` have the id `%s`."""
    return f"SELECT NOT EXISTS (SELECT FROM {_qualifier(schema)}tenure_job_meta WHERE id <> %s)"


def find_sql(schema: str) -> str:
    """Return `FIND` with a `%s` for each of `find_arguments`. Its value is NULL outside the search path."""
    name = FIND.removeprefix("SELECT ").partition("(")[0]
    return f"SELECT CASE WHEN to_regclass('tenure_jobs') IS NOT NULL THEN {_qualifier(schema)}{name}(%s, %s, %s) END"


def find_arguments(app: str, id: str) -> tuple[str, str, bool]:
    return _escaped(app), _escaped(id), True


def _qualifier(schema: str) -> str:
    if re.fullmatch(r"\w*", schema):
        return schema and f'"{schema}".'
    escaped = "".join(f"\\+{ord(character):06x}" for character in schema)  # Drivers would see placeholders in it.
    return f'U&"{escaped}".'


def _escaped(value: str) -> str:
    return text(value).decode()
