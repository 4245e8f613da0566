"""Open the job table in the database of a coordination store. Only the code for that database is imported."""

from leases._store._database import MemoryDatabase, PostgresDatabase, SqliteDatabase, database_of
lazy from leases import CoordinationStore

lazy from ._memory import open_memory_jobs
lazy from ._postgres._store import open_jobs
lazy from ._protocol import JobStore
lazy from ._sqlite._file import open_file_jobs


def can_have_job_table(store: CoordinationStore) -> bool:
    """Return False for etcd, which has no database to lend."""
    return database_of(store) is not None


async def open_job_store(store: CoordinationStore, app: str, *, create: bool = True) -> JobStore | None:
    """Return an app's jobs in the database of `store`. The result holds nothing, and works while `store` is open.

    Returns None on etcd, and if the tables are missing and `create` is false. Raises `NewerFormat` and store errors.
    """
    match database_of(store):
        case PostgresDatabase(session):
            return await open_jobs(session, app, create=create)
        case SqliteDatabase(file, path):
            return await open_file_jobs(file, path, app, create=create)
        case MemoryDatabase(network, connection):
            return await open_memory_jobs(network, connection, app, create=create)
        case None:
            return None
