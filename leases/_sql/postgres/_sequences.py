"""Keep an identity column ahead of the stored rows, whichever way those reached this database.

Invariants:
- A write that takes a number from a sequence has no effect unless this process has checked the sequence in the same
  copy of the table, and in the same run of the server. So the address may lead to a new database at any time.

Design: Logical replication, and any other copy of only the rows, leaves a sequence at its start. A check compares its
next number with the rows, and returns an id of the copy, which each such write passes back as one more parameter. If
the sequence is behind, a role that may set it does so. A role with only data privileges renumbers the rows instead.

Rejected:
- A check only at open. A pooler or a DNS change moves a running process to the new database.
- Random numbers from new routines. They need the schema's owner and a new format, which would lock out running
  processes, and messages need an order.
"""

from collections.abc import Awaitable, Callable
from typing import final

import attrs
lazy from psycopg.pq.abc import PGresult

from lifecycle._util._logs import get_logger

from ._settings import REPAIR_TIME, SET_PLANNER, script_settings
lazy from ._url import PostgresUrl

_log = get_logger("tenure.leases.postgres")


@final
@attrs.frozen(kw_only=True)
class IdentityColumn:
    """The SQL that checks and repairs the sequence of one column."""

    table: str
    column: str
    precondition: str = ""
    """Statements that raise an error if the tables are not ready."""
    probe: str
    """The columns and values of a row to insert, which is rolled back."""
    highest: str
    """An expression for the highest number that new rows must exceed."""
    highest_quickly: str
    """A form of `highest` that is cheap enough for every start. It may ignore rows whose number does not matter."""
    renumber: str
    """Statements that move the numbers up to `highest` out of the way of those from `following` on."""

    def is_checked(self, parameter: str) -> str:
        """Return the condition that `parameter` is the result of a `check` of this copy of the table."""
        return f"{self._copy} = {parameter}::bytea"

    async def check(self, url: PostgresUrl, run: Callable[[str, float], Awaitable[PGresult]]) -> bytes:
        """Repair the sequence if it is behind, and return the id of this copy of the table.

        `run` takes a script and the extra seconds that it may take.
        """
        # Only a repair needs to be durable. Without one, the commit must not wait for a standby.
        check = f"""SET LOCAL synchronous_commit = off;
        IF EXISTS (SELECT FROM pg_subscription_rel JOIN pg_class c ON c.oid = srrelid, pg_class own
            WHERE own.oid = '{self.table}'::regclass AND c.relnamespace = own.relnamespace
                AND starts_with(c.relname, 'tenure_') AND srsubstate NOT IN ('s', 'r')) THEN
            RAISE lock_not_available USING MESSAGE = 'logical replication has not finished copying the tables';
        END IF;
        {self._compare(self.highest_quickly)}
        IF following <= highest THEN
            RETURN;
        END IF;"""
        if copy := (await run(self._script(url, check), 0.0)).get_value(0, 0):
            return bytes.fromhex(copy.decode())
        repair = f"""LOCK TABLE {self.table};
        {self._compare(self.highest)}
        IF following <= highest AND may_set THEN
            PERFORM setval(sequence, highest);
        ELSIF following <= highest THEN
            {self.renumber}
        END IF;"""
        copy = (await run(self._script(url, repair), REPAIR_TIME)).get_value(0, 0) or b""
        text = "Repaired the sequence of %s in %s, which was behind the rows, as it is after logical replication."
        _log.info(text, self.table, url.uid, extra={"store": url.uid})
        return bytes.fromhex(copy.decode())

    @property
    def _copy(self) -> str:
        # The path differs between databases, and changes in a restore or a truncation.
        path = f"pg_relation_filepath(to_regclass('{self.table}'))"
        return f"(timestamptz_send(pg_postmaster_start_time()) || textsend({path}))"

    def _compare(self, highest: str) -> str:
        """Return statements that set `highest` and then `following`, which exceeds it unless the sequence is behind."""
        return f"""highest := {highest};
        IF highest IS NOT NULL AND may_set THEN
            following := nextval(sequence);
        ELSIF highest IS NOT NULL THEN
            BEGIN
                INSERT INTO {self.table} {self.probe} RETURNING {self.column} INTO following;
                RAISE SQLSTATE 'TN000';
            EXCEPTION WHEN SQLSTATE 'TN000' THEN
                NULL;
            END;
        END IF;"""

    def _script(self, url: PostgresUrl, body: str) -> str:
        """Return a script whose result is the id of the copy in hexadecimal, or empty if `body` returns early."""
        return f"""{script_settings(url.timeout)} SELECT {SET_PLANNER}, set_config('tenure.result', '', true);
        DO $$ DECLARE
            sequence text := pg_get_serial_sequence('{self.table}', '{self.column}');
            may_set boolean := has_sequence_privilege(sequence, 'UPDATE');
            highest bigint; following bigint;
        BEGIN
            {self.precondition}
            {body}
            PERFORM set_config('tenure.result', encode({self._copy}, 'hex'), true);
        END $$;
        SELECT current_setting('tenure.result')"""
