"""Find and create the indexes, primary keys and routines that a store lacks.

Invariants:
- Only opening a store and `tenure migrate` repair. Neither changes a store of another format, or builds an index while
  `pg_restore` is connected: the missing indexes are what keeps running processes away from half-loaded tables.
- If another session holds a lock on a table, the repair fails with no effect. The script from `tenure migrate --sql`
  first waits for `lock_timeout`, or for 4 s if that is not set.

Design: The indexes are parsed from the statements that create the tables, and compared with the catalog by name.

Rejected: `CREATE INDEX CONCURRENTLY`. It cannot run in a `DO` block, and would let new duplicates in.
"""

import logging
import re
from collections.abc import Iterator, Mapping
from typing import Final, final

from leases._errors import PermissionRefused, ServerError, StoreUnavailable
from lifecycle._util._logs import get_logger

from ._binary import decode_rows
from ._blocking import BlockingPool
from ._settings import REPAIR_TIME, SCHEMA_LOCK, lock_timeout, script_settings
lazy from ._pool import ConnectionPool
lazy from ._url import PostgresUrl

LOST_ROW_ADVICE: Final = "restore the database from a backup, or run `tenure migrate URL` if all tables are empty"

_INDEX: Final = r"CREATE (?:UNIQUE )?INDEX (\w+)[^;]*;"
_PRIMARY_KEY: Final = r"TABLE (\w+) (?=\()[^;]*?[(,]\s*(?:(\w+) [^,(;]*)?PRIMARY KEY( \(.*?\)(?: WITH \(.*?\))?)?"

_log = get_logger("tenure.leases.postgres")


@final
class Repair:
    """The SQL for a store whose table `meta` has its format, which `tables` and `routines` create.

    `before` has statements that prepare the rows for an index, by its name. A new routine gets the owner and the
    privileges of the oldest other one, which may also be `model`.
    """

    def __init__(
        self,
        meta: str,
        format: int,
        tables: str,
        routines: Mapping[str, str],
        before: Mapping[str, str] | None = None,
        model: str = "",
    ) -> None:
        indexes = {name: (before or {}).get(name, "") + statements for name, statements in _indexes(tables)}
        self._indexes = indexes.keys()
        self._meta, self._tables = meta, tables
        self._opened: set[object] = set()  # the logins of blocking pools, which a running process opens again and again
        parts = {**indexes, **routines}
        steps = "".join(f"IF '{name}' = ANY (missing) THEN\n{sql.strip()}\nEND IF;\n" for name, sql in parts.items())
        schema = f"(SELECT relnamespace FROM pg_class WHERE oid = to_regclass('{meta}'))"
        # `OFFSET 0` keeps the planner from hashing a whole catalog, instead of looking each name up.
        self.missing: str = f"""SELECT name FROM unnest('{{{",".join(parts)}}}'::name[]) name, {schema} store (schema)
    WHERE coalesce((SELECT indisvalid FROM pg_index JOIN pg_class c ON c.oid = indexrelid
            WHERE relname = name AND relnamespace = schema),
        EXISTS (SELECT FROM pg_proc WHERE proname = name AND pronamespace = schema LIMIT 1 OFFSET 0)
            OR EXISTS (SELECT FROM pg_type WHERE typname = name AND typnamespace = schema LIMIT 1 OFFSET 0)) IS FALSE"""
        """A query for the names of what is missing or invalid."""
        self.block: str = f"""DECLARE
    missing name[]; command text; path text := current_setting('search_path');
    timeout text := current_setting('lock_timeout');
BEGIN IF ARRAY(SELECT format FROM {meta}) = '{{{format}}}' THEN
missing := ARRAY({self.missing});
IF missing && '{{{",".join(indexes)}}}' THEN
    IF EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'pg_restore') THEN
        RAISE lock_not_available USING MESSAGE = 'pg_restore is still running';
    ELSIF NOT pg_has_role((SELECT relowner FROM pg_class WHERE oid = '{meta}'::regclass), 'USAGE') THEN
        RAISE insufficient_privilege USING MESSAGE = 'only the owner of the tables can create an index';
    END IF;
END IF;
PERFORM set_config('search_path', {schema}::regnamespace::text, true),
    set_config('lock_timeout', coalesce(nullif(timeout, '0'), '4s'), true);
{steps}{copy_privileges(_new_routines(schema, [*routines, model]))}
PERFORM set_config('search_path', path, true), set_config('lock_timeout', timeout, true),
    set_config('tenure.repaired', array_to_string(missing, ' '), true);
END IF; END;
"""
        """A PL/pgSQL block that repairs the store. It needs the `SCHEMA_LOCK`."""

    def after_truncation(self, insert: str = "") -> str:
        """Return a script that puts back the row of `meta` if all tables exist and are empty. `tables` may insert it.

        Only an operator may run it: a restore with `psql` also begins with empty tables, and cannot be detected.
        """
        names = re.findall(r"CREATE (?:UNLOGGED )?TABLE (\w+)", self._tables)
        insert = insert or re.findall(f"INSERT INTO {self._meta} .*;", self._tables)[0]
        return f"""DO $refill$ BEGIN
PERFORM pg_advisory_xact_lock({SCHEMA_LOCK});
IF (SELECT count(*) FROM pg_tables WHERE schemaname = current_schema() AND tablename IN {tuple(names)!r}) < {len(names)}
    OR EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'pg_restore')
    OR EXISTS (SELECT FROM pg_subscription_rel WHERE srrelid = to_regclass('{self._meta}')) THEN
    RETURN;
END IF;
IF {" AND ".join(f"NOT EXISTS (SELECT FROM {name})" for name in names)} THEN
    {insert}
END IF;
END $refill$;"""

    async def run(self, pool: ConnectionPool, url: PostgresUrl, select_tables: str) -> bool:
        """Create whatever the store lacks. Return False instead if it has no tables, by the query `select_tables`."""
        # The format is checked later, because another process's repair may have locked its table.
        query = f"SELECT array_to_string(ARRAY({self.missing}), ', ') WHERE EXISTS ({select_tables})"
        rows = decode_rows(await pool.run("open", query, None))
        is_blocking = isinstance(pool, BlockingPool)
        if rows and (missing := rows[0][0]) and not (is_blocking and url.login in self._opened):
            advice = f"to create the missing {missing}, run `tenure migrate URL` as the schema's owner"
            try:
                await self._create_missing(pool, url)
            except PermissionRefused as error:
                raise PermissionRefused(url.uid, error.user, f"{error.operation}; {advice}") from None
            except StoreUnavailable as error:
                raise StoreUnavailable(url.uid, "repair", f"{error.problem}; {advice}") from None
            except ServerError as error:
                problem = f"{error.message}; correct the rows that the server's log names, or restore a backup"
                raise ServerError(url.uid, "repair", None, f"{problem}; then, {advice}") from None
        if is_blocking:
            self._opened.add(url.login)
        return bool(rows)

    async def _create_missing(self, pool: ConnectionPool, url: PostgresUrl) -> None:
        # Another process holds the schema lock for as long as its own repair takes.
        script = f"""{script_settings(url.timeout)} SET LOCAL lock_timeout = 0;
            SELECT pg_advisory_xact_lock({SCHEMA_LOCK}); SET LOCAL lock_timeout = {lock_timeout(url.timeout)};
            DO $repair$ {self.block} $repair$; SELECT current_setting('tenure.repaired', true)"""
        result = await pool.run("repair", script, None, extra_time=REPAIR_TIME)
        if names := (result.get_value(0, 0) or b"").decode().split():
            level = logging.WARNING if self._indexes & names else logging.INFO  # An upgrade adds routines.
            _log.log(level, "Created the missing %s in %s.", ", ".join(names), url.uid, extra={"store": url.uid})


def copy_privileges(copies: str) -> str:
    """Return a loop over `command` that gives objects an owner and privileges, from a query for these three.

    A role that cannot give an object away keeps it.
    """
    return f"""FOR command IN
    WITH copies (object, owner, acl) AS ({copies})
    SELECT format('GRANT %s ON %s TO %s', privilege_type, object, coalesce(nullif(grantee, 0)::regrole::text, 'PUBLIC'))
    FROM copies, aclexplode(acl)
    UNION ALL
    SELECT format('ALTER %s OWNER TO %s', object, owner::regrole) FROM copies
    WHERE pg_has_role(owner, 'USAGE') AND has_schema_privilege(owner, current_schema(), 'CREATE')
LOOP
    EXECUTE command;
END LOOP;"""


def _new_routines(schema: str, models: list[str]) -> str:
    return f"""
        SELECT object, proowner, CASE WHEN is_routine THEN coalesce(proacl, acldefault('f', proowner)) END
        FROM (SELECT proowner, proacl FROM pg_proc WHERE proname = ANY (ARRAY{models!r}::name[])
            AND proname <> ALL (missing) AND pronamespace = {schema} ORDER BY oid LIMIT 1) model,
            (SELECT 'ROUTINE ' || oid::regprocedure, true FROM pg_proc
            WHERE proname = ANY (missing) AND pronamespace = {schema}
            UNION ALL
            SELECT 'DOMAIN ' || typname, false FROM pg_type
            WHERE typname = ANY (missing) AND typnamespace = {schema}) added (object, is_routine)"""


def _indexes(tables: str) -> Iterator[tuple[str, str]]:
    """Yield the name of each index, and statements that replace it, because it may exist and be invalid."""
    for match in re.finditer(f"{_INDEX}|{_PRIMARY_KEY}", re.sub("--.*", "", tables)):
        index, table, column, columns = match.groups()
        if index:
            yield index, f"DROP INDEX IF EXISTS {index};\n{match[0]}"
        else:
            key = f"{table}_pkey"
            add = f"ADD CONSTRAINT {key} PRIMARY KEY{columns or f' ({column})'}"
            yield key, f"ALTER TABLE {table} DROP CONSTRAINT IF EXISTS {key}, {add};"
