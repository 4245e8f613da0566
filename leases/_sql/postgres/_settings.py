"""Transaction-local settings that make a write safe and its plans stable, whatever the server's defaults are."""

from typing import Final

SCHEMA_LOCK: Final = int.from_bytes(b"Tenure")
"""The advisory lock for creating and migrating tables."""

REPAIR_TIME: Final = 3600.0
"""Extra seconds for a repair, which may read or update every row."""

# Each statement is planned once per server session, often while the tables are still empty. These settings, and
# LATERAL subqueries, leave the planner only index lookups, whatever the statistics say.
_PLANNER: Final = {
    "plan_cache_mode": "force_generic_plan",
    "enable_seqscan": "off",
    "enable_bitmapscan": "off",
    "enable_sort": "off",
    "enable_incremental_sort": "off",
    "max_parallel_workers_per_gather": "0",
    "jit": "off",
}
SET_PLANNER: Final = " || ".join(f"set_config('{name}', '{value}', true)" for name, value in _PLANNER.items())
PLANNER_CLAUSE: Final = " ".join(f"SET {name} = {value}" for name, value in _PLANNER.items())

# An interrupted wait for a synchronous standby is a success with a warning, which must reach the client.
CONFIRM_COMMITS: Final = """set_config('client_min_messages', 'warning', true),
        set_config('synchronous_commit', replace(current_setting('synchronous_commit'), 'off', 'on'), true)"""

# PostgreSQL 17 has added this setting. It is changed only for the transaction, or a pooler's other clients would lose
# it too. The other two settings save a procedure from starting a second transaction, in which it would apply again.
_STOP_TRANSACTION_TIMER: Final = f"""CASE WHEN current_setting('transaction_timeout', true) <> '0'
        THEN concat(set_config('transaction_timeout', '0', true), {CONFIRM_COMMITS}) END"""

HAS_SAFE_DEFAULTS: Final = """current_setting('transaction_isolation') = 'read committed'
        AND current_setting('synchronous_commit') <> 'off' AND current_setting('client_min_messages') <> 'error'"""
"""The condition under which a write needs no other setting than `lock_timeout`."""


def lock_timeout(timeout: float) -> int:
    """Return milliseconds below the client's `timeout` in seconds, so that a blocked write has a known outcome."""
    return max(1, int(timeout * 800))


def script_settings(timeout: float, mode: str = "READ COMMITTED") -> str:
    """Return the first statements of a transaction that is sent as text. `mode` starts with an isolation level."""
    return f"""SET TRANSACTION ISOLATION LEVEL {mode};
        SET LOCAL statement_timeout = 0;
        SET LOCAL lock_timeout = {lock_timeout(timeout)};
        SELECT {CONFIRM_COMMITS}, {_STOP_TRANSACTION_TIMER};"""


def lock_timeout_domain(name: str) -> str:
    """Return the definition of a type for a procedure's `lock_timeout` that also turns `statement_timeout` off.

    A procedure cannot stop its own timer. But the server checks a parameter before it executes the statement, and reads
    the setting again in between.
    """
    return f"CREATE DOMAIN {name} bigint CHECK (set_config('statement_timeout', '0', true) = '0');"


def placeholders(parameters: str) -> str:
    """Return one numbered placeholder for each of a routine's parameters."""
    return ", ".join(f"${number + 1}" for number in range(parameters.count(",") + 1))


def call_procedure(name: str, parameters: str) -> str:
    """Return the statement that calls a `write_procedure`, whose first parameter is its result.

    The placeholders are for the other parameters and `lock_timeout`. The server evaluates the null result first, which
    turns `transaction_timeout` off, also for a procedure that an earlier release has created.
    """
    result_type = parameters.partition(",")[0].split()[-1]
    result = f"CASE WHEN {_STOP_TRANSACTION_TIMER} IS NULL THEN NULL::{result_type} END"
    return f"CALL {name}({result}, {placeholders(parameters)})"


def write_procedure(name: str, parameters: str, variables: str, body: str, timeout_type: str) -> str:
    """Return the definition of a procedure that runs `body` in read committed mode, and commits.

    An ordinary statement holds its row locks until the client's Sync message arrives, so a client that is paused or cut
    off just before that message would block others indefinitely. The procedure's last parameter is `lock_timeout`,
    whose type is a `lock_timeout_domain`.
    """
    # An assignment is much cheaper than PERFORM or SET LOCAL, and a procedure with a SET clause cannot commit.
    return f"""CREATE PROCEDURE {name}({parameters}, lock_timeout {timeout_type}) LANGUAGE plpgsql AS $$
DECLARE
    settings text; {variables}
BEGIN
    IF NOT ({HAS_SAFE_DEFAULTS}) THEN
        COMMIT;
        SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
        PERFORM {CONFIRM_COMMITS};
    END IF;
    settings := set_config('lock_timeout', lock_timeout::text, true);{body}
    COMMIT;
END $$;
"""
