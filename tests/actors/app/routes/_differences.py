"""The intended differences between routes. Any other difference is a bug.

Each situation has the usual result, and those of the callers and stores that differ; the first that matches applies.
`docs/jobs/callers.md` has a row for each of the latter, and `make check` compares the two.
"""

from __future__ import annotations

from typing import NamedTuple

import psycopg

from actors import InvalidSetting
from actors.app import EnqueueFailed


class Raises(NamedTuple):
    error: type[Exception]
    match: str | None = None

    def __str__(self):
        return f"Raises `{self.error.__name__}`"


class Situation:
    def __init__(self, text: str, usual: str, **differences: str | Raises):
        self.text, self.usual, self.differences = text, usual, differences

    def result_on(self, route):
        return next((result for word, result in self.differences.items() if word in route), self.usual)


UNIQUE = Situation(
    "`unique=`",
    "Stores one job",
    entity=Raises(InvalidSetting, r"cannot enqueue \w+ with unique="),
)
BATCH = Situation(
    "`enqueue_many`",
    "Stores all or none",
    entity=Raises(RuntimeError, "not part of an entity's turn"),
)
LARGE_ARGUMENTS = Situation(
    "Arguments over 1 MB",
    "Stores the job",
    entity=Raises(ValueError, "bytes"),
)
FULL_QUEUE = Situation(
    "The queue is full",
    "Waits for room",
    entity="Stores the job",
    connection=Raises(EnqueueFailed, "is full.*not stored"),
    testing=Raises(EnqueueFailed, "is full.*not stored"),
)
ROLLBACK = Situation(
    "`connection=`, then a rollback",
    "Removes the job",
    entity=Raises(InvalidSetting, r"cannot enqueue \w+ with connection="),
    sqlite=Raises(InvalidSetting, "needs a PostgreSQL store.*after the commit"),
    embedded=Raises(InvalidSetting, "needs a PostgreSQL store.*after the commit"),
    testing="Keeps the job",
)
LOST_REPLY = Situation(
    "The database connection drops during an enqueue",
    "Stores the job once",
    connection=Raises(psycopg.OperationalError),
)
DUE_JOB = Situation(
    "A job is due",
    "A worker starts it",
    testing="It waits for `run`",
)
CRASH_CAUSE = Situation(
    "`ActorCrashed.cause` for a caller that does not run the app",
    "A `RemoteFailure`",
    testing="The original exception",
)
SUBSCRIPTION = Situation(
    "Subscribing without running the app",
    "Raises `RuntimeError`",
    testing="Starts the app",
)
