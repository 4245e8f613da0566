"""What the stored routines of the job table have in common.

A routine's name ends in a checksum of its definition, and no routine is ever replaced. Each release adds those that it
misses, so running processes of another release keep theirs, and only a change of the tables needs a new `FORMAT`.

Each statement is planned once per server session, often on an empty table, where all indexes look alike. So a query
either has no condition on `state`, which leaves only the primary key, or has the `ORDER BY` of the index that it means.
Updates find their rows by `ctid` from such a query. Parameters end in an underscore where a column has their name.
"""

from typing import Final
from zlib import crc32

from leases._sql.postgres._settings import (
    CONFIRM_COMMITS,
    PLANNER_CLAUSE,
    SET_PLANNER,
    call_procedure,
    placeholders,
    write_procedure,
)

from .._ends import MESSAGE_TYPE
from .._values import ISOLATE_AFTER, KEEP_CANCELLED, State

SCHEDULED, READY, SUSPECT, RUNNING = State.SCHEDULED, State.READY, State.SUSPECT, State.RUNNING
INCOMING, BLOCKED = State.INCOMING, State.BLOCKED
HELD, FAILED, SUCCEEDED, CANCELLED = State.HELD, State.FAILED, State.SUCCEEDED, State.CANCELLED

CLOCK: Final = "date_part('epoch', clock_timestamp())"

TICK_SECONDS: Final = 1e-6
TICK: Final = f"{TICK_SECONDS}::float8"
"""The seconds between the times of jobs that are written together, which keep them in order."""

QUEUE_ORDER: Final = "ORDER BY state, queue, rank, at, id"
TIME_ORDER: Final = "ORDER BY state, expires_at, at"

EACH_UNFINISHED_STATE: Final = f"generate_series({SCHEDULED}, {BLOCKED}) states (one)"
"""A range of states would make an index scan read the other queues too."""

DUE_STATE: Final = f"CASE WHEN crashes >= {ISOLATE_AFTER} THEN {SUSPECT} ELSE {READY} END"

AS_CANCELLED: Final = f"""state = {CANCELLED}, at = clock, expires_at = clock + {KEEP_CANCELLED}, is_cancelled = true,
            owner = NULL, holds = false, unique_key = NULL"""
"""The assignments that end a job. The caller must pass its lock key on, and report its end."""

IS_LIVE: Final = "abs(clock - beat_at) < ttl"
"""Of a worker. A heartbeat that is far ahead is from before a step of the clock."""

LIVE_WORKERS: Final = f"""ARRAY(SELECT json_build_array(id, name, joined_at::numeric, beat_at::numeric, queues)
        FROM tenure_job_workers WHERE app = app_ AND {IS_LIVE} ORDER BY joined_at, id)"""
"""An expression for `workers_by_queue`."""

DOMAIN: Final = "tenure_job_lock_timeout"
ROUTINES: Final[dict[str, str]] = {}
"""The definitions of the routines, by name."""

WITH_ENTITY: Final = "array_agg(id) FILTER (WHERE entity IS NOT NULL)"
"""An aggregate for the variable `reported`."""


def define(name: str, definition: str, routines: dict[str, str] = ROUTINES) -> str:
    """Register a definition that has `name` as its name, and return the name with the checksum."""
    versioned = f"{name}_{crc32(definition.encode()):08x}"
    routines[versioned] = definition.replace(name, versioned, 1)
    return versioned


def procedure(name: str, parameters: str, variables: str, body: str) -> str:
    """Define a write, and return the statement that calls it. Its arguments are the app, these, and a lock timeout."""
    name, parameters = f"tenure_job_{name}", f"INOUT reply bytea, app_ text, {parameters}"
    body = f"\n    settings := {SET_PLANNER};{body}"
    definition = write_procedure(name, parameters, f"clock float8 := {CLOCK}; {variables}", body, DOMAIN)
    return call_procedure(define(name, definition), parameters)


def function(name: str, parameters: str, returns: str, body: str, variables: str = "") -> str:
    """Define a read, and return the statement that calls it. Its arguments are the app and these."""
    parameters = f"app_ text, {parameters}".removesuffix(", ")
    name = helper(name, parameters, returns, REFUSE_STANDBY + body, variables, f"STABLE {PLANNER_CLAUSE}")
    return f"SELECT {name}({placeholders(parameters)})"


def helper(name: str, parameters: str, returns: str, body: str, variables: str = "", options: str = "STABLE") -> str:
    """Define a function for other routines, and return its name. By default it has their snapshot and settings."""
    name = f"tenure_job_{name}"
    definition = f"""CREATE FUNCTION {name}({parameters}) RETURNS {returns} LANGUAGE plpgsql
    {options} AS $$
DECLARE clock float8 := {CLOCK}; {variables}
BEGIN{body}
END $$;
"""
    return define(name, definition)


REFUSE_STANDBY: Final = """
    IF pg_is_in_recovery() THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'the server is a standby';
    END IF;"""
"""A proxy can switch to a standby at any time."""


def lock(table: str, key: str) -> str:
    """Return a statement that takes an advisory lock until the commit. Later statements see its last holder's rows."""
    return f"PERFORM pg_advisory_xact_lock('{table}'::regclass::oid::integer, {key});"


def next_transaction(ending: str) -> str:
    """Return statements that end a procedure's transaction with COMMIT or ROLLBACK, and begin one like it."""
    return f"""{ending} AND CHAIN;
        settings := {SET_PLANNER} || set_config('lock_timeout', lock_timeout::text, true);
        PERFORM {CONFIRM_COMMITS};"""


def waiting_state(at: str, crashes: str = "crashes", lacks_key: str = "lock_key IS NOT NULL AND NOT holds") -> str:
    """Return an expression for the state of a job that is due at `at`."""
    return f"""CASE WHEN {at} > clock THEN {SCHEDULED} WHEN {lacks_key} THEN {INCOMING}
        WHEN {crashes} >= {ISOLATE_AFTER} THEN {SUSPECT} ELSE {READY} END"""


def sized(text: str) -> str:
    """Return an expression for a text with its length."""
    return f"int8send(octet_length({text})) || textsend({text})"


def encoded_job(state: str = "j.state") -> str:
    """Return an expression that encodes the row `j` for `Reader.job`."""
    attempts = "coalesce(array_to_json(j.attempts)::text, '[]')"
    optional = "j.message_id", "j.module", "j.headers", "j.lock_key", "split_part(j.unique_key, chr(9), 1)"
    return f"""float8send(j.at) || float8send(j.enqueued_at) || float8send(j.scheduled_at) || int4send(j.failures)
            || int4send(j.crashes) || int2send(({state})::smallint) || int2send(j.rank) || boolsend(j.holds)
            || {sized("j.id")} || {sized("j.queue")} || {sized("j.secret")}
            || {" || ".join(sized(f"coalesce({name}, '')") for name in optional)} || {sized(attempts)}
            || int8send(coalesce(octet_length(j.entity), 0)) || coalesce(j.entity, '')
            || int8send(octet_length(j.arguments)) || j.arguments"""


def create_queue(name: str, capacity: str, max_running: str = "NULL") -> str:
    """Return statements that create a queue if it is missing. Ids come from no sequence, which a copy could reset."""
    return f"""IF NOT EXISTS (SELECT FROM tenure_job_queues WHERE app = app_ AND name = {name}) THEN
            {lock("tenure_job_meta", "0")}
            INSERT INTO tenure_job_queues (app, name, id, created_at, capacity, max_running)
            SELECT app_, {name}, coalesce(max(id), 0) + 1, clock, {capacity}, {max_running} FROM tenure_job_queues
            ON CONFLICT (app, name) DO NOTHING;
            INSERT INTO tenure_job_counts (app, queue) VALUES (app_, {name}) ON CONFLICT (app, queue) DO NOTHING;
        END IF;"""


def count_unfinished(queue: str, limit: str) -> str:
    """Return an expression for the number of a queue's unfinished jobs, up to a limit."""
    return f"""(SELECT count(*) FROM {EACH_UNFINISHED_STATE}, LATERAL (
            SELECT FROM tenure_jobs WHERE app = app_ AND state = one AND state < {FAILED} AND queue = {queue}
            {QUEUE_ORDER} LIMIT {limit}) counted)"""


def _binary(value: str) -> str:
    return f"decode('c6', 'hex') || int4send(octet_length({value})) || {value}"


def report_ends(more: str = "") -> str:
    """Return `REPORT_ENDS`. `more` is another `WHEN` clause for the `attempt` of the job `wanted.id`."""
    return f"""IF reported <> '{{}}' AND to_regclass('tenure_entity_meta') IS NOT NULL THEN
            INSERT INTO tenure_entity_messages
                (id, partition, kind, key, message_type, due, attempts, error, scheduled, data)
            SELECT uuid_send(gen_random_uuid()),
                kind || '/' || mod(parts[1]::numeric, (SELECT partitions FROM tenure_entity_meta WHERE id > '')),
                kind, decode(parts[3], 'hex'), '{MESSAGE_TYPE}', 0, 0, '', clock,
                decode('95', 'hex') || {_binary("textsend(wanted.id)")} || {_binary("textsend(queue)")}
                    || set_byte('0', 0, state) || {_binary("textsend(attempt)")} || {_binary("result")}
            FROM unnest(reported) wanted (id), LATERAL (
                SELECT queue, string_to_array(encode(entity, 'escape'), ' ') AS parts,
                    CASE WHEN state < {FAILED} THEN {CANCELLED} ELSE state END AS state,
                    coalesce(CASE WHEN state = {FAILED} THEN attempts[cardinality(attempts)]::text{more} END, '{{}}')
                        AS attempt,
                    coalesce(CASE WHEN state = {SUCCEEDED} THEN result END, '') AS result
                FROM tenure_jobs WHERE app = app_ AND id = wanted.id AND is_held_failed IS NOT TRUE LIMIT 1
            ) job_end, convert_from(decode(parts[2], 'hex'), 'UTF8') kind;
        END IF;"""


REPORT_ENDS: Final = report_ends()
"""Tells the entities of the jobs whose ids are in `reported`. A job that is unfinished is about to be deleted."""
