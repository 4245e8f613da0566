"""The job tables. Changing them requires a new `FORMAT`, a migration and a fixture."""

from typing import Final

from leases._sql.postgres._repair import Repair, copy_privileges
from leases._sql.postgres._settings import SCHEMA_LOCK, lock_timeout_domain

from .._control import DELAY_CAUSE
from .._values import FORMAT, State
from . import _admin_routines, _borrowed, _control_routines, _insert, _worker_routines
from ._locks import IN_LINE
from ._sql import DOMAIN, FAILED, INCOMING, ROUTINES, SCHEDULED, SUCCEEDED

_DEFINING_MODULES: Final = _admin_routines, _borrowed, _control_routines, _insert, _worker_routines
"""They fill `ROUTINES`."""

# The coordination store is in the first schema of the search path. A later one may have the tables of another store,
# and `to_regclass` would also answer from a cache that waiting for a lock does not refresh.
HAS_TABLES: Final = "SELECT 1 FROM pg_tables WHERE schemaname = current_schema() AND tablename = 'tenure_job_meta'"

_SCHEMA: Final = "(SELECT oid FROM pg_namespace WHERE nspname = current_schema())"
_OUR_ROUTINES: Final = f"pg_proc WHERE proname IN {tuple(ROUTINES)!r} AND pronamespace = {_SCHEMA}"
SELECT_FORMAT: Final = "SELECT format, id FROM tenure_job_meta"

TABLES: Final = ("tenure_job_meta", "tenure_job_queues", "tenure_job_counts", "tenure_job_workers", "tenure_jobs")

# All text is ASCII, with Python's escapes for other characters, because `text` rejects NUL. The "C" collation is
# the fastest, and its indexes stay valid when the operating system's locale data changes. Truncation would take an
# exclusive lock. Skipping the index cleanup would let dead entries pile up in front of the live ones. A throttled
# autovacuum would keep the workers' own vacuums out for as long as it runs.
_TABLES: Final = f"""
CREATE TABLE tenure_job_meta (format bigint NOT NULL, id text PRIMARY KEY, confirmations bigint NOT NULL)
    WITH (vacuum_truncate = off);
CREATE TABLE tenure_job_queues (      -- every insert and claim reads it, and no ordinary job writes it
    app text COLLATE "C",
    name text COLLATE "C",
    id integer NOT NULL,
    created_at float8 NOT NULL,
    capacity bigint NOT NULL,
    full_until float8,                -- NULL if it has room; otherwise inserts are refused until then, and then count
    max_running bigint,
    max_failed bigint,
    paused boolean NOT NULL DEFAULT false,
    settings text NOT NULL DEFAULT '',
    PRIMARY KEY (app, name)
) WITH (vacuum_truncate = off);
CREATE UNIQUE INDEX tenure_job_queues_by_id ON tenure_job_queues (id);
CREATE TABLE tenure_job_counts (
    app text COLLATE "C",
    queue text COLLATE "C",
    finished bigint NOT NULL DEFAULT 0,
    dropped bigint NOT NULL DEFAULT 0,
    PRIMARY KEY (app, queue)
) WITH (fillfactor = 50, vacuum_truncate = off);
CREATE TABLE tenure_job_workers (
    app text COLLATE "C",
    id bigint,
    epoch bigint NOT NULL,
    joined_at float8 NOT NULL,
    beat_at float8 NOT NULL,
    healthy_since float8 NOT NULL,
    server_started timestamptz NOT NULL,  -- as of the last join; it differs after a restart or a failover
    table_id oid NOT NULL,                -- as of the last join; it differs after a restore from a dump
    threads bigint NOT NULL,
    name json NOT NULL,
    queues text[] NOT NULL,
    PRIMARY KEY (app, id)
) WITH (fillfactor = 50, vacuum_truncate = off);
CREATE TABLE tenure_jobs (
    at float8 NOT NULL,               -- the time by which the jobs of a state are sorted
    enqueued_at float8 NOT NULL,
    scheduled_at float8 NOT NULL,
    started_at float8,
    owner bigint,                     -- the worker that runs it, or from which it was rescued
    runs integer NOT NULL DEFAULT 0,  -- its claims; the fencing token
    failures integer NOT NULL DEFAULT 0,
    crashes integer NOT NULL DEFAULT 0,
    state smallint NOT NULL,          -- {", ".join(f"{state} {state.name.lower()}" for state in State)}
    rank smallint NOT NULL,           -- the negated priority
    holds boolean NOT NULL DEFAULT false,  -- whether it has its lock key
    is_cancelled boolean NOT NULL DEFAULT false,
    app text COLLATE "C",
    id text COLLATE "C",
    queue text COLLATE "C" NOT NULL,
    secret text NOT NULL,             -- the parameters whose arguments may hold secrets
    module text,                      -- of the job's function
    unique_key text COLLATE "C",      -- the first claim clears it
    lock_key text COLLATE "C",
    headers text,                     -- for tracing
    entity bytea,                     -- to tell of its end
    message_id text COLLATE "C",      -- in the channel that it was imported from
    source text COLLATE "C",          -- of a held job
    token bigint,
    is_held_failed boolean,           -- whether a held job is released as failed
    replaced_numbers float8[],        -- the columns of the failed job that a held one has replaced
    replaced_texts text[],
    expires_at float8,                -- of a job that was cancelled or keeps its result
    attempts json[],                  -- a success adds a record that has only the worker
    result bytea,                     -- of an unfinished job, why the last worker has declined it
    arguments bytea NOT NULL,
    PRIMARY KEY (app, id) WITH (deduplicate_items = off)  -- a job's versions die too soon for that to pay
) WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 10000, vacuum_index_cleanup = on,
    autovacuum_vacuum_cost_delay = 0, vacuum_truncate = off, toast.autovacuum_vacuum_scale_factor = 0.02,
    toast.autovacuum_vacuum_cost_delay = 0, toast.vacuum_truncate = off);
CREATE INDEX tenure_jobs_by_queue ON tenure_jobs (app, state, queue, rank, at, id) WHERE state < {FAILED};
CREATE INDEX tenure_jobs_by_time ON tenure_jobs (app, state, expires_at, at)
    WHERE state = {SCHEDULED} OR state = {INCOMING} OR state >= {SUCCEEDED};
CREATE INDEX tenure_jobs_failed ON tenure_jobs (app, queue, at, id) WHERE state = {FAILED};
CREATE INDEX tenure_jobs_delayed ON tenure_jobs (app, queue, {DELAY_CAUSE}, enqueued_at, at, id)
    WHERE state = {SCHEDULED};
CREATE INDEX tenure_jobs_kept ON tenure_jobs (app, state, queue, at, id, expires_at) WHERE expires_at IS NOT NULL;
CREATE INDEX tenure_jobs_by_message ON tenure_jobs (app, message_id) WHERE message_id IS NOT NULL;
CREATE UNIQUE INDEX tenure_jobs_by_unique_key ON tenure_jobs (app, queue, unique_key) WHERE unique_key IS NOT NULL;
CREATE INDEX tenure_jobs_by_lock_key ON tenure_jobs (app, lock_key, holds DESC, at, id) WHERE {IN_LINE};
INSERT INTO tenure_job_meta VALUES ({FORMAT}, left(encode(sha256(uuid_send(gen_random_uuid())), 'hex'), 16), 0);
"""

# Duplicates can get in while the unique index is missing. The oldest keeps the key.
_CLEAR_DUPLICATE_KEYS: Final = """LOCK TABLE tenure_jobs IN EXCLUSIVE MODE;
UPDATE tenure_jobs SET unique_key = NULL WHERE ctid = ANY (ARRAY(SELECT ctid FROM (
    SELECT ctid, row_number() OVER (PARTITION BY app, queue, unique_key ORDER BY enqueued_at, id) AS place
    FROM tenure_jobs WHERE unique_key IS NOT NULL) keyed WHERE place > 1));
"""

REPAIR: Final = Repair(
    "tenure_job_meta",
    FORMAT,
    _TABLES,
    {DOMAIN: lock_timeout_domain(DOMAIN), **ROUTINES},
    before={"tenure_jobs_by_unique_key": _CLEAR_DUPLICATE_KEYS},
    model="tenure_confirm_1",
)

# New tables get the owner and the privileges of the coordination store's, whoever creates them.
_NEW_TABLES: Final = f"""SELECT 'TABLE ' || name, relowner, coalesce(relacl, acldefault('r', relowner))
        FROM pg_class, unnest(ARRAY{list(TABLES)!r}) name WHERE oid = 'tenure_store'::regclass"""

CREATION: Final = f"""DO $create$ DECLARE command text; BEGIN
PERFORM pg_advisory_xact_lock({SCHEMA_LOCK});
IF NOT EXISTS ({HAS_TABLES}) THEN{_TABLES}{copy_privileges(_NEW_TABLES)}
END IF;
{REPAIR.block}END $create$"""
"""A script that creates the job tables beside those of the coordination store, or repairs them if they exist."""

MISSING_PRIVILEGES: Final = f"""
    SELECT string_agg(privilege, ', ') || ' on ' || name
    FROM unnest(ARRAY{list(TABLES)!r}) name, unnest('{{SELECT,INSERT,UPDATE,DELETE}}'::text[]) privilege
    WHERE NOT has_table_privilege(name, privilege) GROUP BY name
    UNION ALL
    SELECT 'EXECUTE on ' || proname FROM {_OUR_ROUTINES} AND NOT has_function_privilege(oid, 'EXECUTE')"""
