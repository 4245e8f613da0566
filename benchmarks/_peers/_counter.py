"""The durable counter workloads that the entity scripts share. It uses only the standard library."""

import os
import sqlite3
import tempfile
import uuid
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import NamedTuple


class Workload(NamedTuple):
    """Callers that each have one request in flight, spread evenly over the keys."""

    callers: int
    keys: int
    postgres: bool = False
    reads: bool = False
    request_ids: bool = False

    def caller_keys(self) -> list[str]:
        """Return each caller's key. No earlier run has used these keys."""
        prefix = uuid.uuid4().hex[:8]
        return [f"{prefix}-{caller % self.keys}" for caller in range(self.callers)]

    def check(self, totals: list[int], requests_per_caller: int) -> None:
        """Check the counters that were read after a restart. Each caller also added 1 to activate its key."""
        expected = self.callers // self.keys * (1 if self.reads else 1 + requests_per_caller)
        if set(totals) != {expected}:
            raise RuntimeError(f"Expected every stored counter to be {expected} (got {sorted(set(totals))})")


WORKLOADS = {
    "sqlite_256": Workload(256, 256),
    "sqlite_256_ids": Workload(256, 256, request_ids=True),
    "postgres_256": Workload(256, 256, postgres=True),
    "postgres_256_ids": Workload(256, 256, postgres=True, request_ids=True),
    "hot_key": Workload(256, 1),
    "single": Workload(1, 1),
    "single_ids": Workload(1, 1, request_ids=True),
    "postgres_single": Workload(1, 1, postgres=True),
    "read_256": Workload(256, 256, reads=True),
    "read_single": Workload(1, 1, reads=True),
}
WORKFLOWS = {
    f"{store}_steps_{count}": Workload(count, count, postgres=store == "postgres")
    for store in ("sqlite", "postgres")
    for count in (1, 100)
}


@contextmanager
def database(workload: Workload, sqlite_url: str) -> Iterator[str]:
    """Yield the URL of the PostgreSQL database, or `sqlite_url` formatted with the path of a new file in WAL mode."""
    if workload.postgres:
        yield os.environ["TENURE_BENCH_POSTGRES"]
        return
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "counters.db")
        with closing(sqlite3.connect(path)) as connection:
            connection.execute("PRAGMA journal_mode = WAL")
        yield sqlite_url.format(path)


def server_process(workload: Workload) -> int | None:
    """Return the process ID of the database server, if there is one."""
    return int(os.environ["TENURE_BENCH_POSTGRES_PID"]) if workload.postgres else None
