"""The intended differences between routes. Any other difference is a bug.

Each situation has the usual result, and those of the callers and stores that differ; the first that matches applies.
`docs/howto/test-jobs-and-entities.md` or the docstring of `JobTester` describes each of the latter, and `make check`
looks there for its `phrase` and its error.
"""

from typing import NamedTuple

import psycopg

from actors import InvalidSetting
from actors.app import EnqueueFailed


class Raises(NamedTuple):
    error: type[Exception]
    match: str | None = None


class Situation:
    def __init__(self, phrase: str, usual: str, **differences: str | Raises):
        self.phrase, self.usual, self.differences = phrase, usual, differences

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
    "lower size limit",
    "Stores the job",
    entity=Raises(ValueError, "bytes"),
)
FULL_QUEUE = Situation(
    "A full queue",
    "Waits for room",
    entity="Stores the job",
    connection=Raises(EnqueueFailed, "is full.*not stored"),
    testing=Raises(EnqueueFailed, "is full.*not stored"),
)
ROLLBACK = Situation(
    "`connection=`",
    "Removes the job",
    entity=Raises(InvalidSetting, r"cannot enqueue \w+ with connection="),
    sqlite=Raises(InvalidSetting, "needs a PostgreSQL store.*after the commit"),
    embedded=Raises(InvalidSetting, "needs a PostgreSQL store.*after the commit"),
    testing="Keeps the job",
)
LOST_REPLY = Situation(
    "the connection drops",
    "Stores the job once",
    connection=Raises(psycopg.OperationalError),
)
DUE_JOB = Situation(
    "`jobs.run()`",
    "A worker starts it",
    testing="It waits for `run`",
)
CRASH_CAUSE = Situation(
    "`ActorCrashed.cause`",
    "A `RemoteFailure`",
    testing="The original exception",
)
SUBSCRIPTION = Situation(
    "subscribing to a topic",
    "Raises `RuntimeError`",
    testing="Starts the app",
)
