"""The stored routines of the coordination store. Their names end in the format, so that two can exist side by side.

Each call returns one value in the encoding that `_encoding` reads. A read returns NULL if the server has restarted and
no write has begun a new epoch yet. Writers of keys hold one lock until they commit, so commit order is revision order.

The *floor* is the oldest revision that can still be read. Compaction raises it.
"""

from collections.abc import Iterable
from typing import Final

from leases._sql.postgres._listener import CHANNEL
from leases._sql.postgres._sequences import IdentityColumn
from leases._sql.postgres._settings import (
    PLANNER_CLAUSE,
    SET_PLANNER,
    call_procedure,
    lock_timeout_domain,
    placeholders,
    write_procedure,
)

FORMAT: Final = 1

HISTORY_BYTES: Final = 64 * 1024**2
REVISION_BYTES: Final = 6 * 1024
"""Compaction keeps this much history. A revision counts as its superseded values plus a fixed size: 10,000 fit."""

EPOCH_GAP: Final = 1_000_000
"""The least number of revisions that a new epoch skips, in case the new server's clock is behind."""

BATCH_CHANGES: Final = 1000
BATCH_BYTES: Final = 4 * 1024**2
"""A read of the log ends after the revision that reaches either limit."""

COMPARED_FIELDS: Final = ("create_revision", "mod_revision", "version", "lease", "value")
RELATIONS: Final = ("=", "!=", "<", ">")
PUT, DELETE, DELETE_PREFIX, GET, LIST, LIST_KEYS = range(6)
OK, COMPACTED, NOT_REACHED = range(3)

INDEXES: Final = (
    *(f"tenure_{table}_pkey" for table in ("log", "live", "leases", "payloads", "floors", "epochs", "run")),
    "tenure_log_by_revision",
    "tenure_live_by_lease",
)

_DOMAIN: Final = "tenure_lock_timeout"
ROUTINES: Final = {_DOMAIN: f"{lock_timeout_domain(_DOMAIN)}\n"}
"""The definitions of the routines and their domain, by name."""

_CLOCK: Final = "date_part('epoch', clock_timestamp())"
_END: Final = r"'\xff'::bytea"  # This byte never occurs in UTF-8.
_LOCK_ID: Final = int.from_bytes(b"Tenu")
_BY_REVISION: Final = "tenure_log WHERE seq > 0"
_VARIABLES: Final = "epoch bigint; head bigint; total bigint;"
_STATE: Final = f"SELECT * INTO epoch, head, total FROM tenure_state_{FORMAT}();"


def _function(name: str, parameters: str, variables: str, body: str, returns: str, clauses: str = "STABLE") -> str:
    name = f"tenure_{name}_{FORMAT}"
    ROUTINES[name] = f"""CREATE FUNCTION {name}({parameters}) RETURNS {returns} LANGUAGE plpgsql {clauses} AS $$
DECLARE {variables}
BEGIN{body}
END $$;
"""
    return name


def _read(name: str, parameters: str, variables: str, body: str) -> str:
    """Define a read, which sees one snapshot and takes no lock, and return the statement that calls it."""
    body = f"\n    {_STATE}\n    IF epoch IS NULL THEN RETURN NULL; END IF;{body}"
    name = _function(name, parameters, f"{_VARIABLES} {variables}", body, "bytea", f"STABLE {PLANNER_CLAUSE}")
    return f"SELECT {name}({placeholders(parameters)})"


def _write(name: str, parameters: str, variables: str, body: str) -> str:
    """Define a write, and return the statement that calls it. Its last argument is the lock timeout."""
    name, parameters = f"tenure_{name}_{FORMAT}", f"INOUT result bytea, {parameters}"
    body = f"\n    settings := {SET_PLANNER};{body}"
    ROUTINES[name] = write_procedure(name, parameters, f"{_VARIABLES} {variables}", body, _DOMAIN)
    return call_procedure(name, parameters)


def _numbers(*expressions: str) -> str:
    return " || ".join(f"int8send({expression})" for expression in expressions)


def _newest(key: str, revision: str = "") -> str:
    """Return the rest of a query for the latest version of a key, which may be a deletion."""
    bound = revision and f" AND v.revision <= {revision}"
    return f"FROM tenure_log v WHERE v.key = {key}{bound} ORDER BY v.revision DESC LIMIT 1"


def _item(value: str = "v.value") -> str:
    numbers = _numbers(
        "v.create_revision", "v.revision", "v.version", "v.lease", "octet_length(v.key)", f"octet_length({value})"
    )
    return f"{numbers} || v.key || {value}"


def _delete_keys(condition: str) -> str:
    """Return statements that delete the existing keys that match. They use `revision_`, `position`, `total`, `n`."""
    return f"""WITH gone AS (DELETE FROM tenure_live WHERE {condition} RETURNING key), added AS (
            INSERT INTO tenure_log
            SELECT revision_, 0, 0, 0, v.revision,
                total + {REVISION_BYTES} + sum(v.size) OVER keys, position + row_number() OVER keys, gone.key, ''
            FROM gone, LATERAL (SELECT v.revision, octet_length(v.value) AS size {_newest("gone.key")}) v
            WINDOW keys AS (ORDER BY gone.key) RETURNING weight)
        SELECT count(*), coalesce(max(weight) - {REVISION_BYTES}, total) INTO n, total FROM added;
        position := position + n;"""


def _notify(hint: str) -> str:
    return f"PERFORM pg_notify('{CHANNEL}', head || ' ' || {hint});"


# -- revisions and epochs

# A proxy can switch to a standby at any time, and a newer release can migrate the store while this one has it open.
# `pg_restore` creates indexes after loading the data, so no routine runs on half of it.
_function(
    "state",
    "OUT epoch bigint, OUT head bigint, OUT total bigint",
    "stored bigint;",
    f"""
    IF pg_is_in_recovery() THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'the server is a standby';
    END IF;
    SELECT s.format,
        (SELECT r.epoch FROM tenure_run r WHERE r.started = pg_postmaster_start_time() AND r.xmin = r.writer),
        latest.revision, coalesce(latest.weight, 0)
    INTO stored, epoch, head, total
    FROM tenure_store s LEFT JOIN (
        SELECT revision, weight FROM {_BY_REVISION} ORDER BY revision DESC, seq DESC LIMIT 1) latest ON true
    WHERE s.id > '';
    IF stored IS DISTINCT FROM {FORMAT} THEN
        RAISE undefined_table USING MESSAGE = 'the store has format ' || coalesce(stored::text, 'NULL');
    END IF;
    IF epoch IS NULL THEN
        IF EXISTS (SELECT FROM unnest(ARRAY{list(INDEXES)!r}) name WHERE to_regclass(name) IS NULL) THEN
            RAISE lock_not_available USING MESSAGE = 'an index of the store is missing; a restore may be in progress';
        END IF;
    END IF;
    head := greatest(head, epoch);""",
    "record",
)

# Leases are always locked in id order, so that their writers cannot deadlock.
_RESTART_LEASES: Final = f"""UPDATE tenure_leases SET deadline = {_CLOCK} + ttl
        WHERE id IN (SELECT id FROM tenure_leases ORDER BY id FOR UPDATE);"""

# Commits may have been lost, so revisions continue from the clock.
_BEGIN_WRITE: Final = f"""
    PERFORM pg_advisory_xact_lock({_LOCK_ID}, 'tenure_store'::regclass::oid::integer);
    {_STATE}
    IF epoch IS NULL THEN
        head := greatest(head, (SELECT max(revision) FROM tenure_epochs), 1);
        epoch := greatest(head + {EPOCH_GAP}, ({_CLOCK} * 1e6)::bigint);
        DELETE FROM tenure_epochs
        WHERE revision <= (SELECT revision FROM tenure_epochs ORDER BY revision DESC OFFSET 999 LIMIT 1);
        INSERT INTO tenure_epochs VALUES (epoch, head);
        DELETE FROM tenure_run WHERE true;
        INSERT INTO tenure_run VALUES (epoch, pg_postmaster_start_time(), pg_current_xact_id()::xid);
        {_RESTART_LEASES}
        head := epoch;
    END IF;"""

# It always writes, and so waits until a synchronous standby has every earlier commit.
CONFIRM: Final = _write(
    "confirm",
    "restart_leases boolean",
    "",
    f"""{_BEGIN_WRITE}
    UPDATE tenure_store SET confirmations = confirmations + 1 WHERE id > '';
    IF restart_leases THEN
        {_RESTART_LEASES}
    END IF;""",
)

_FLOOR: Final = "coalesce((SELECT max(revision) FROM tenure_floors), 0)"


def _skipped(revision: str) -> str:
    """Return a query for the last surviving revision, if `revision` is in the range that an epoch has skipped."""
    following = f"SELECT previous FROM tenure_epochs WHERE revision > {revision} ORDER BY revision LIMIT 1"
    return f"SELECT previous FROM ({following}) following WHERE previous < {revision}"


def _check_revision(revision: str, oldest_needed: str) -> str:
    return f"""
    IF {revision} > head OR ({revision} < epoch AND EXISTS ({_skipped(revision)})) THEN
        RETURN {_numbers(str(NOT_REACHED), "0")};
    ELSIF {revision} < head AND {oldest_needed} < {_FLOOR} THEN
        RETURN {_numbers(str(COMPACTED), _FLOOR)};
    END IF;"""


# -- keys

# The keys at a past revision are among those that exist now and those that have changed since.
_CHANGED: Final = f"""SELECT DISTINCT key FROM (
            SELECT key FROM {_BY_REVISION} AND revision > at AND at < head ORDER BY revision, seq OFFSET 0) later
        WHERE key >= start AND key < stop"""

_PAGE: Final = _function(
    "page",
    "start bytea, stop bytea, first bytea, most bigint, keys_only boolean, at bigint, head bigint",
    "items bytea; n bigint; matching bigint; lookahead bigint := nullif(least(most, 1e18), 0) + 1;",
    f"""
    SELECT count(*), string_agg({_item("CASE WHEN keys_only THEN ''::bytea ELSE v.value END")}, '' ORDER BY v.key)
        FILTER (WHERE place <= most OR most = 0)
    INTO n, items FROM (SELECT *, row_number() OVER (ORDER BY key) AS place FROM (
        (SELECT v.* FROM tenure_live l, LATERAL (SELECT * {_newest("l.key", "at")}) v
            WHERE l.key >= first AND l.key < stop AND v.version > 0 ORDER BY l.key LIMIT lookahead)
        UNION ALL
        SELECT v.* FROM ({_CHANGED}) c, LATERAL (SELECT * {_newest("c.key", "at")}) v
        WHERE c.key >= first AND v.version > 0 AND (SELECT v.version {_newest("c.key")}) = 0
        ORDER BY key LIMIT lookahead) merged) v;
    matching := n;
    IF n = lookahead OR first > start THEN
        SELECT (SELECT count(*) FROM tenure_live WHERE key >= start AND key < stop) + coalesce(sum(
            coalesce((SELECT v.version > 0 {_newest("c.key", "at")}), false)::integer
            - (SELECT v.version > 0 {_newest("c.key")})::integer), 0)
        INTO matching FROM ({_CHANGED}) c;
    END IF;
    RETURN {_numbers("at", "matching", "coalesce(n = lookahead, false)::integer", "least(n, nullif(most, 0))")}
        || coalesce(items, '');""",
    "bytea",
)

RANGE: Final = _read(
    "range",
    "start bytea, stop bytea, first bytea, most bigint, keys_only boolean, at bigint",
    "",
    f"""
    at := coalesce(nullif(at, 0), head);{_check_revision("at", "at")}
    RETURN {_numbers(str(OK), "head")} || {_PAGE}(start, stop, first, most, keys_only, at, head);""",
)

# `sizes` has three numbers per transaction: its compares, and the actions of each branch. The other arrays have one
# element per compare or action. Each result starts with an outcome: 1 or 0 for the branch, or minus a missing lease.
_TRANSACTIONS: Final = "sizes bigint[], kinds bigint[], keys bytea[], numbers bigint[], data bytea[]"
_TRANSACTION_VARIABLES: Final = """next integer := 1; first integer; last integer; sign integer; holds boolean;
    known_lease bigint := 0; missing bigint; revision_ bigint; position bigint; n bigint; item bytea;
    old_created bigint; old_revision bigint; old_version bigint; old_lease bigint; old_size bigint;
    answers bytea[]; results bytea[] := '{}';"""
_RUN_TRANSACTIONS: Final = f"""
    FOR t IN 1 .. cardinality(sizes) BY 3 LOOP
        holds := true;
        FOR i IN next .. next + sizes[t] - 1 LOOP
            SELECT CASE kinds[i] / 4 WHEN 0 THEN btint8cmp(create_revision, numbers[i])
                WHEN 1 THEN btint8cmp(revision, numbers[i]) WHEN 2 THEN btint8cmp(version, numbers[i])
                WHEN 3 THEN btint8cmp(lease, numbers[i]) ELSE byteacmp(value, data[i]) END
            INTO sign FROM (SELECT * {_newest("keys[i]")}) v WHERE version > 0;
            IF NOT FOUND AND kinds[i] / 4 < 4 THEN
                sign := btint8cmp(0, numbers[i]);
            END IF;
            holds := coalesce(CASE kinds[i] % 4 WHEN 0 THEN sign = 0 WHEN 1 THEN sign <> 0 WHEN 2 THEN sign < 0
                ELSE sign > 0 END, false);
            EXIT WHEN NOT holds;
        END LOOP;
        first := next + sizes[t] + CASE WHEN holds THEN 0 ELSE sizes[t + 1] END;
        last := first + sizes[t + CASE WHEN holds THEN 1 ELSE 2 END] - 1;
        next := next + sizes[t] + sizes[t + 1] + sizes[t + 2];
        missing := 0;
        FOR i IN first .. last LOOP
            CONTINUE WHEN kinds[i] <> {PUT} OR numbers[i] IN (0, known_lease);
            PERFORM FROM tenure_leases WHERE id = numbers[i];
            IF NOT FOUND THEN
                missing := numbers[i];
                EXIT;
            END IF;
            known_lease := numbers[i];
        END LOOP;
        IF missing > 0 THEN
            results := results || int8send(-missing);
            CONTINUE;
        END IF;
        revision_ := head + 1;
        position := 0;
        answers := '{{}}';
        FOR i IN first .. last LOOP
            IF kinds[i] IN ({PUT}, {DELETE}) THEN
                SELECT create_revision, revision, version, lease, octet_length(value)
                INTO old_created, old_revision, old_version, old_lease, old_size
                FROM (SELECT * {_newest("keys[i]")}) v WHERE version > 0;
                IF kinds[i] = {DELETE} THEN
                    answers := answers || int8send(FOUND::integer);
                    CONTINUE WHEN NOT FOUND;
                    DELETE FROM tenure_live WHERE key = keys[i];
                ELSIF NOT FOUND THEN
                    INSERT INTO tenure_live VALUES (keys[i], numbers[i]);
                ELSIF old_lease <> numbers[i] THEN
                    UPDATE tenure_live SET lease = numbers[i] WHERE key = keys[i];
                END IF;
                position := position + 1;
                total := total + coalesce(old_size, 0);
                INSERT INTO tenure_log VALUES (revision_,
                    CASE kinds[i] WHEN {PUT} THEN coalesce(old_created, revision_) ELSE 0 END,
                    CASE kinds[i] WHEN {PUT} THEN coalesce(old_version, 0) + 1 ELSE 0 END,
                    numbers[i], old_revision, total + {REVISION_BYTES}, position, keys[i], data[i]);
            ELSIF kinds[i] = {DELETE_PREFIX} THEN
                {_delete_keys(f"key >= keys[i] AND key < keys[i] || {_END}")}
                answers := answers || int8send(n);
            ELSIF kinds[i] = {GET} THEN
                SELECT {_item()} INTO item FROM (SELECT * {_newest("keys[i]")}) v WHERE version > 0;
                answers := answers || (int8send(FOUND::integer) || coalesce(item, ''));
            ELSE
                answers := answers || {_PAGE}(keys[i], keys[i] || {_END}, keys[i], numbers[i], kinds[i] = {LIST_KEYS},
                    head + sign(position)::bigint, 0);
            END IF;
        END LOOP;
        IF position > 0 THEN
            head := revision_;
            total := total + {REVISION_BYTES};
        END IF;
        results := results || ({_numbers("holds::integer", "head")}) || answers;
    END LOOP;
    SELECT string_agg(part, '') INTO item FROM unnest(results) part;"""

READ_TRANSACTIONS: Final = _read(
    "read_transactions", _TRANSACTIONS, _TRANSACTION_VARIABLES, f"{_RUN_TRANSACTIONS}\n    RETURN item;"
)

WRITE_TRANSACTIONS: Final = _write(
    "write_transactions",
    f"{_TRANSACTIONS}, hint text",
    _TRANSACTION_VARIABLES,
    f"""{_BEGIN_WRITE}{_RUN_TRANSACTIONS}
    result := item;
    IF hint IS NOT NULL THEN
        {_notify("hint")}
    END IF;""",
)

# `bounds` has the start and the end of each watched range, sorted. The result is complete up to the revision `reached`.
CHANGES: Final = _read(
    "changes",
    "after bigint, bounds bytea[]",
    "v record; reached bigint; last bigint := 0; size bigint := 0; items bytea[] := '{}'; item bytea;",
    f"""{_check_revision("after", "after + 1")}
    reached := head;
    IF after < head AND cardinality(bounds) > 0 THEN
        FOR v IN SELECT * FROM {_BY_REVISION} AND revision > after AND width_bucket(key, bounds) % 2 = 1
            ORDER BY revision, seq
        LOOP
            IF v.revision > last AND (cardinality(items) >= {BATCH_CHANGES} OR size >= {BATCH_BYTES}) THEN
                reached := last;
                EXIT;
            END IF;
            items := items || ({_item()});
            size := size + octet_length(v.value);
            last := v.revision;
        END LOOP;
        SELECT string_agg(part, '') INTO item FROM unnest(items) part;
    END IF;
    RETURN {_numbers(str(OK), "head", "epoch", "reached", "cardinality(items)")} || coalesce(item, '');""",
)

# -- compaction

_FLOOR_WEIGHT: Final = "coalesce((SELECT weight FROM tenure_floors ORDER BY revision DESC LIMIT 1), 0)"

# One bounded step toward the revision `target`, or with 0 toward the history limit. It returns the floor before and
# after. The changes of the floor itself remain, so the log never loses its latest revision.
COMPACT: Final = _write(
    "compact",
    "target bigint",
    "old_floor bigint; new_floor bigint; new_weight bigint;",
    f"""
    IF target > 0 THEN
        PERFORM pg_advisory_xact_lock({_LOCK_ID + 1}, 'tenure_store'::regclass::oid::integer);
    ELSIF NOT pg_try_advisory_xact_lock({_LOCK_ID + 1}, 'tenure_store'::regclass::oid::integer) THEN
        RETURN;
    END IF;
    {_STATE}
    old_floor := {_FLOOR};
    SELECT count(*), max(revision), max(weight) INTO epoch, new_floor, new_weight FROM (
        SELECT revision, weight FROM {_BY_REVISION}
            AND revision > old_floor AND revision <= coalesce(nullif(target, 0), head)
        ORDER BY revision, seq LIMIT 2000) step WHERE target > 0 OR weight <= total - {HISTORY_BYTES};
    IF target > 0 AND epoch < 2000 THEN
        new_floor := target;
    END IF;
    IF new_floor > old_floor THEN
        DELETE FROM tenure_log WHERE ctid = ANY (ARRAY(
            SELECT (SELECT v.ctid FROM tenure_log v WHERE v.key = later.key AND v.revision = later.previous)
            FROM (SELECT key, previous FROM {_BY_REVISION} AND revision > old_floor AND revision <= new_floor
                ORDER BY revision, seq OFFSET 0) later WHERE previous IS NOT NULL));
        DELETE FROM tenure_log WHERE ctid = ANY (ARRAY(
            SELECT ctid FROM {_BY_REVISION} AND revision >= old_floor AND revision < new_floor AND version = 0
                AND weight < total ORDER BY revision, seq));
        INSERT INTO tenure_floors VALUES (new_floor, coalesce(new_weight, {_FLOOR_WEIGHT}));
        DELETE FROM tenure_floors WHERE revision = old_floor;
    END IF;
    result := {_numbers("old_floor", "greatest(new_floor, old_floor)")};""",
)

# -- leases

_LEASE_KEYS: Final = "FROM tenure_live WHERE lease = {} AND lease <> 0"

STATUS: Final = _read(
    "status",
    "seen bigint",
    "",
    f"""
    RETURN {_numbers("head", "epoch", f"total - {_FLOOR_WEIGHT}", f"coalesce(({_skipped('seen')}), 0)")}
        || float8send({_CLOCK}) || float8send(coalesce((SELECT min(deadline) FROM tenure_leases), 'infinity'))
        || convert_to((SELECT max(id) FROM tenure_store) || ' ' || current_setting('server_version'), 'UTF8');""",
)

# A lease that got the `owner` of another would share its payloads, and leave it none when it ends. Renumbered owners
# stay positive for `COLLECT_PAYLOADS`, so they move to a range that no sequence reaches.
_RENUMBERED: Final = 2**62
_HIGHEST_OWNER: Final = """greatest((SELECT max(owner) FROM tenure_leases WHERE owner {0}),
    (SELECT max(owner) FROM tenure_payloads WHERE owner {0}))"""
OWNERS: Final = IdentityColumn(
    table="tenure_leases",
    column="owner",
    precondition=f"PERFORM tenure_state_{FORMAT}();",
    probe="(id, ttl, deadline) VALUES (-pg_backend_pid(), 0, 0)",
    highest=_HIGHEST_OWNER.format(f"< {_RENUMBERED}"),
    highest_quickly=_HIGHEST_OWNER.format(f"< {_RENUMBERED}"),
    renumber=f"""DECLARE shift bigint := coalesce({_HIGHEST_OWNER.format(f">= {_RENUMBERED}")}, {_RENUMBERED}); BEGIN
        UPDATE tenure_leases SET owner = owner + shift WHERE owner BETWEEN following AND highest;
        UPDATE tenure_payloads SET owner = owner + shift WHERE owner BETWEEN following AND highest;
    END;""",
)

# Unless the last argument is from a check of `OWNERS` in this database, the TTL is NULL and the server rejects the row.
GRANT: Final = _write(
    "grant",
    "lease_id bigint, seconds bigint",
    "",
    f"""
    {_STATE}
    INSERT INTO tenure_leases (id, ttl, deadline) VALUES (lease_id, seconds, {_CLOCK} + seconds) ON CONFLICT DO NOTHING;
    result := int8send(FOUND::integer);""",
).replace("$2, $3", f"CASE WHEN {OWNERS.is_checked('$3')} THEN $2::bigint END, $4")

# A lease that is overdue but not deleted yet is renewed, because nobody can have seen it expire. `ids` are sorted.
KEEP_ALIVE: Final = _write(
    "keep_alive",
    "ids bigint[]",
    "lease_id bigint; seconds bigint;",
    f"""
    {_STATE}
    result := '';
    FOREACH lease_id IN ARRAY ids LOOP
        UPDATE tenure_leases SET deadline = {_CLOCK} + ttl WHERE id = lease_id RETURNING ttl INTO seconds;
        result := result || int8send(coalesce(seconds, 0));
    END LOOP;""",
)

TIME_TO_LIVE: Final = _read(
    "time_to_live",
    "lease_id bigint, with_keys boolean",
    "",
    f"""
    RETURN coalesce((SELECT int8send(ttl) || float8send(deadline - {_CLOCK}) || coalesce((
        SELECT string_agg({_numbers("octet_length(key)")} || key, '' ORDER BY key)
        {_LEASE_KEYS.format("lease_id")} AND with_keys), '') FROM tenure_leases WHERE id = lease_id), '');""",
)

# The leases to revoke, each with the number of its keys: `lease_id`, or with 0 some of those that were due by `due`.
REVOCABLE: Final = _read(
    "revocable",
    "lease_id bigint, due float8",
    "",
    f"""
    RETURN (SELECT coalesce(string_agg(int8send(id) || int8send(keys), '' ORDER BY id), '') FROM (
        SELECT id FROM tenure_leases WHERE id = lease_id UNION ALL
        (SELECT id FROM tenure_leases WHERE lease_id = 0 AND deadline <= due ORDER BY deadline LIMIT 100)) chosen,
        LATERAL (SELECT count(*) AS keys {_LEASE_KEYS.format("id")}) counted);""",
)

# It checks the deadlines again, because a renewal or a new epoch may have moved them. `ids` are sorted.
_REVOKE_VARIABLES: Final = (
    "lease_id bigint; revision_ bigint; position bigint; n bigint; revoked bigint := 0; before bigint;"
)
_REVOKE: Final = f"""{_BEGIN_WRITE}
    before := head;
    FOREACH lease_id IN ARRAY ids LOOP
        DELETE FROM tenure_leases WHERE id = lease_id AND deadline <= due;
        CONTINUE WHEN NOT FOUND;
        revoked := revoked + 1;
        revision_ := head + 1;
        position := 0;
        {_delete_keys("lease = lease_id AND lease <> 0")}
        IF n > 0 THEN
            head := revision_;
            total := total + {REVISION_BYTES};
        END IF;
    END LOOP;"""
REVOKE: Final = _write(
    "revoke",
    "ids bigint[], due float8",
    _REVOKE_VARIABLES,
    f"""{_REVOKE}
    IF head > before THEN
        {_notify("'*'")}
    END IF;
    result := {_numbers("revoked", "head")};""",
)


def revoke_without_hint(ids: Iterable[int], due: float) -> str:
    """Return a script that does what `REVOKE` does, but does not notify. Its result is in hexadecimal."""
    return f"""SELECT {SET_PLANNER};
    DO $$ DECLARE ids bigint[] := ARRAY{list(ids)!r}; due float8 := '{due!r}'; {_VARIABLES} {_REVOKE_VARIABLES}
    BEGIN{_REVOKE}
    PERFORM set_config('tenure.result', encode({_numbers("revoked", "head")}, 'hex'), true);
    END $$;
    SELECT current_setting('tenure.result')"""


# -- payloads

_OWNER: Final = "(SELECT owner FROM tenure_leases WHERE id = lease_id)"

# Payloads are visible only through their lease, so revocation need not wait for their deletion. `names` are sorted.
PUT_PAYLOADS: Final = _write(
    "put_payloads",
    "lease_id bigint, names bytea[], sizes bigint[], data bytea[]",
    "lease_owner bigint;",
    f"""
    {_STATE}
    lease_owner := {_OWNER};
    IF lease_owner IS NOT NULL THEN
        INSERT INTO tenure_payloads SELECT lease_owner, unnest(sizes), unnest(names), unnest(data)
        ON CONFLICT (owner, name) DO UPDATE SET size = excluded.size, value = excluded.value;
    END IF;
    result := int8send((lease_owner IS NOT NULL)::integer);""",
)

DELETE_PAYLOADS: Final = _write(
    "delete_payloads",
    "lease_id bigint, names bytea[]",
    "lease_owner bigint; one bytea; n bigint := 0;",
    f"""
    {_STATE}
    lease_owner := {_OWNER};
    FOREACH one IN ARRAY names LOOP
        DELETE FROM tenure_payloads WHERE owner = lease_owner AND name = one;
        n := n + FOUND::integer;
    END LOOP;
    result := int8send(n);""",
)

# Unlike the other reads, it returns a row per value, because they could exceed the limit of 1 GB together.
GET_PAYLOADS: Final = "SELECT * FROM {}($1, $2)".format(
    _function(
        "get_payloads",
        "lease_id bigint, names bytea[]",
        _VARIABLES,
        f"""
    {_STATE}
    RETURN QUERY SELECT (SELECT value FROM tenure_payloads WHERE owner = {_OWNER} AND name = one)
    FROM unnest(names) one;""",
        "SETOF bytea",
        f"STABLE {PLANNER_CLAUSE}",
    )
)

LIST_PAYLOADS: Final = _read(
    "list_payloads",
    "lease_id bigint, prefix bytea, with_names boolean",
    "",
    f"""
    RETURN (SELECT {_numbers("count(*)", "coalesce(sum(size), 0)::bigint")}
        || coalesce(string_agg({_numbers("octet_length(name)")} || name, '') FILTER (WHERE with_names), '')
        FROM tenure_payloads WHERE owner = {_OWNER} AND name >= prefix AND name < prefix || {_END});""",
)

# One bounded step of deleting the payloads whose lease is gone. It returns their number.
COLLECT_PAYLOADS: Final = _write(
    "collect_payloads",
    "most_bytes bigint",
    "orphan bigint := 0; n bigint := 0;",
    f"""
    {_STATE}
    IF pg_try_advisory_xact_lock({_LOCK_ID + 2}, 'tenure_store'::regclass::oid::integer) THEN
        WITH RECURSIVE owners (owner) AS (
            SELECT min(owner) FROM tenure_payloads UNION ALL
            SELECT (SELECT min(p.owner) FROM tenure_payloads p WHERE p.owner > o.owner) FROM owners o WHERE o.owner > 0)
        SELECT owner INTO orphan FROM owners WHERE owner NOT IN (SELECT owner FROM tenure_leases) LIMIT 1;
        DELETE FROM tenure_payloads WHERE ctid = ANY (ARRAY(SELECT ctid FROM (
            SELECT ctid, sum(size) OVER (ORDER BY name) - size AS before FROM tenure_payloads WHERE owner = orphan
            ORDER BY name LIMIT 2000) step WHERE before < most_bytes));
        GET DIAGNOSTICS n = ROW_COUNT;
    END IF;
    result := int8send(n);""",
)
