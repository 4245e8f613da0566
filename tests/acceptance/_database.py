"""The application's own tables, in the PostgreSQL database of its store. The methods block."""

from contextlib import contextmanager

from tests.acceptance._events import ROWS, Read

SESSION_SUFFIX = "/application"
"""It follows the name of the process in the `application_name` of these connections."""

_SCHEMA = f"""
    SELECT pg_advisory_xact_lock(0);
    CREATE TABLE IF NOT EXISTS requests (job_id text, work text, PRIMARY KEY (job_id, work));
    CREATE TABLE IF NOT EXISTS counters AS SELECT generate_series(1, {ROWS}) AS id, 0 AS value"""


class Database:
    def __init__(self, url, runtime):
        self._url, self._runtime, self._idle = url + SESSION_SUFFIX, runtime, []
        with self._connection() as connection:
            connection.execute(_SCHEMA)

    def acquire(self):
        """Return an idle connection in autocommit mode."""
        import psycopg  # Most scenarios do not need it, and imports take most of the suite's CPU time.

        try:
            return self._idle.pop()
        except IndexError:
            return psycopg.connect(self._url, autocommit=True)

    def release(self, connection):
        self._idle.append(connection)

    def close(self):
        for each in self._idle:
            each.close()

    @contextmanager
    def _connection(self):
        connection = self.acquire()
        yield connection
        self.release(connection)

    def run_job(self, work, job_id):
        """Record which rows of its callers a job sees, and then update its own row."""
        with self._connection() as connection:
            rows = connection.execute("SELECT work FROM requests WHERE job_id = %s", (job_id,)).fetchall()
            self._runtime.record(Read, job_id, [each for (each,) in rows])
            if work.row:
                update(connection, work.row)


def update(connection, row):
    connection.execute("UPDATE counters SET value = value + 1 WHERE id = %s", (row,))


def write_rows(connection, job_ids, works):
    """Write the rows that the run behind each ID must see."""
    statement = "INSERT INTO requests SELECT * FROM unnest(%s::text[], %s::text[])"
    connection.execute(statement, (list(job_ids), [each.id for each in works]))
