"""Storing and listing jobs without a running app, against a table in `sqlite3`. The size is the number of jobs."""

import json
import secrets
import sqlite3
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from actors.app import App, Job
from benchmarks._common._harness import Stopwatch
from benchmarks.everyday._sqlite import new_database
from benchmarks.everyday._use import Use, expect, new_folder

BATCH: Final = 1000
PAGE: Final = 100
LISTINGS: Final = 30

_SCHEMA: Final = (
    "CREATE TABLE jobs (id TEXT PRIMARY KEY, queue TEXT, state TEXT, due_at REAL, arguments TEXT)",
    "CREATE INDEX jobs_in_order ON jobs (queue, state, due_at)",
)
_NEWEST: Final = f"SELECT * FROM jobs WHERE queue = 'greet' AND state = 'waiting' ORDER BY due_at DESC LIMIT {PAGE}"


def _greet(user: int, text: str) -> None:
    """No worker runs it."""


def _batches(count: int) -> list[range]:
    return [range(count)[start : start + BATCH] for start in range(0, count, BATCH)]


@contextmanager
def _connected_app() -> Iterator[tuple[App, Job]]:
    with new_folder() as folder:
        app = App("everyday", store=f"sqlite:{folder}/jobs.db")
        greet = app.job(name="greet")(_greet)
        try:
            greet.resume_sync()  # This creates the tables.
            yield app, greet
        finally:
            app.disconnect()


def _fill(app: App, greet: Job, count: int) -> None:
    for users in _batches(count):
        expect(len(app.enqueue_many_sync([greet.prepare(user, "hello") for user in users])), len(users))


def _plain_fill(database: sqlite3.Connection, count: int) -> None:
    for users in _batches(count):
        jobs = [(secrets.token_hex(12), time.time(), json.dumps({"user": user, "text": "hello"})) for user in users]
        with database:
            inserted = database.executemany("INSERT INTO jobs VALUES (?, 'greet', 'waiting', ?, ?)", jobs)
        expect(inserted.rowcount, len(users))


def _enqueue(watch: Stopwatch, count: int) -> None:
    with _connected_app() as (app, greet), watch:
        _fill(app, greet, count)


def _plain_enqueue(watch: Stopwatch, count: int) -> None:
    with new_database(*_SCHEMA) as database, watch:
        _plain_fill(database, count)


def _list(watch: Stopwatch, count: int) -> None:
    with _connected_app() as (app, greet):
        _fill(app, greet, count)
        with watch:
            for _ in range(LISTINGS):
                page = greet.list_sync(limit=PAGE)
    expect([each.arguments["user"] for each in page], [*reversed(range(count))][:PAGE])


def _plain_list(watch: Stopwatch, count: int) -> None:
    with new_database(*_SCHEMA) as database:
        _plain_fill(database, count)
        with watch:
            for _ in range(LISTINGS):
                page = [(row, json.loads(row[-1])) for row in database.execute(_NEWEST)]
    expect([arguments["user"] for _, arguments in page], [*reversed(range(count))][:PAGE])


USES: Final = (
    Use("enqueue_many", "`enqueue_many` in batches of 1,000 / `executemany`", 5000, _enqueue, _plain_enqueue),
    Use("job_list", f"`Job.list` of {PAGE} jobs / one `SELECT`", 3000, _list, _plain_list, 0.5),
)
