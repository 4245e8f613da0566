"""The format of a history: one JSON line per event, stamped with `time.monotonic`, which all processes share."""

import time
from typing import Any

import attrs
import msgspec

CHANNELS = ("images", "reports")
TUBE = "mails"
APP_JOBS = ("receipts", "exports", "archives", "renders", "heartbeat")
"""The jobs of the `App`, which are rows of the job table."""
ASYNC_JOB, DEF_JOB, SMALL_JOB, LIMITED_JOB, CRON_JOB = APP_JOBS
SMALL_CAPACITY = 3
GLOBAL_CONCURRENCY = {LIMITED_JOB: 3}
ROWS = 4
"""The number of the application's own rows, which its transactions and its jobs update."""
SNOOZE = 0.1
"""The `after` of the action "snooze", which raises `Retry(counts=False)`."""
CRON_PERIOD = 3
CONCURRENCY = {"images": 4, "reports": 1, TUBE: 2, ASYNC_JOB: 8, DEF_JOB: 8, SMALL_JOB: 8, LIMITED_JOB: 2}
PLANNED_FAILURE = "PlannedFailure"
TICKS = 3
"""A repeating reminder cancels itself at this tick."""


@attrs.frozen
class Work:
    """A job or an entity message. It says what its handler does."""

    id: str
    operation: str
    """A "job"; "transfer", "credit" or "read" for an Account; "schedule", "remind", "stamp" or "show" for a Timer."""
    target: str
    """The name of a channel, the tube, a job of the `App` or an entity type."""
    key: str = ""
    action: str = "return"
    """One of "return", "await", "block", "raise", "give up", "snooze", "exit", "kill" and "hang"."""
    seconds: float = 0.0
    """How long the handler blocks, or awaits before any other action."""
    cleanup: float = 0.0
    """How long the handler takes to end after it is cancelled, as if it closed a connection."""
    times: int = 0
    """If not 0, only this many executions in each process take the action. Later ones return."""
    to: str = ""
    """The recipient of a transfer, or the channel for a follow-up job."""
    after: float = 0.0
    every: float = 0.0
    """The delay and the period of a reminder. For a job of the `App`, `after` gives its `at`."""
    size: int = 0
    """The bytes of padding in a job."""
    percent: int = 100
    """The value of a reminder's field that only release 2 has."""
    request_id: bool = False
    """Whether the caller passes a request ID. It then repeats the call after an unknown outcome or a success."""
    new_producer: bool = False
    asks: bool = False
    """Whether a transfer's handler asks another entity."""
    enqueues: str = ""
    """The job of the `App` that a transfer enqueues in its turn."""
    priority: int = 0
    lock: str = ""
    unique: str = ""
    batch: int = 0
    """If not 0, the caller passes this many jobs to `enqueue_many`."""
    at: float = 0.0
    """If not 0, the job's `at`, on the clock of the history. It is a whole second of UTC, so that jobs can share it."""
    uses_delay: bool = False
    """Whether `after` is passed as `delay`."""
    row: int = 0
    """If not 0, the application's row that the job updates."""
    transaction: str = ""
    """The ID of the request in whose transaction it is enqueued."""
    block: str = ""
    """The ID of the request whose Django block holds it."""

    @property
    def members(self):
        """This work, and the rest of its batch. Those have its lock key, are of both kinds and just return."""
        fields = {"lock": self.lock, "batch": self.batch}
        return [self, *(Work(f"{self.id}+{n}", "job", APP_JOBS[n % 2], **fields) for n in range(1, self.batch))]

    @property
    def role(self):
        """The role of the processes that handle it."""
        return "worker" if self.operation == "job" else "host"

    @property
    def is_stored(self):
        return self.operation in ("job", "credit", "remind")

    @property
    def is_healthy(self):
        return self.action in ("return", "await", "block")

    def derive(self, operation, target, key=""):
        """Return the work that this one causes."""
        return Work(f"{self.id}/{operation}", operation, target, key)

    @property
    def enqueued(self):
        """The job that a transfer with `enqueues` causes."""
        return self.derive("job", self.enqueues)


@attrs.frozen
class Step:
    """One step of a `Request`."""

    kind: str
    """One of "enqueue", "sleep", "cancel" (the job that was enqueued last), "pause" and "resume".

    A transaction also has "update", "savepoint", "rollback to savepoint" and "rollback". A Django block has
    "commit hook", which sleeps, "failing hook" and "rollback".
    """
    works: tuple[Work, ...] = ()
    """The jobs to enqueue. Several make a batch."""
    seconds: float = 0.0
    row: int = 0
    target: str = ""
    """The job to pause or resume."""


@attrs.frozen
class Request:
    """What a process of the `App` does for one client, step by step."""

    id: str
    steps: tuple[Step, ...]
    is_transaction: bool = False
    """Whether the steps run in one PostgreSQL transaction of the application, which then commits."""
    is_django_block: bool = False
    """Whether they run in an `atomic` block on a database that is not the store, which holds its jobs."""


@attrs.frozen
class Config:
    """What a process runs, and the settings in which it differs from the defaults."""

    roles: tuple[str, ...] = ()
    """Any of "web" (puts jobs), "tubes" (the tube server), "worker" and "host" (serves and calls entities)."""
    script: tuple[Work, ...] = ()
    """If not empty, the process makes these calls and exits."""
    release: int = 1
    """Release 2 adds a field with a default to a state and to a reminder."""
    is_fixed: bool = False
    """Whether every handler just returns, as after a bug fix."""
    is_app: bool = False
    """Whether the process runs the application as an `App`."""
    unserved: tuple[str, ...] = ()
    """The jobs of the `App` that a worker does not serve."""
    global_concurrency: int | None = GLOBAL_CONCURRENCY[LIMITED_JOB]
    starts_per_second: int | None = None
    """The `global_concurrency` and the `rate_limit` that it declares for `LIMITED_JOB`."""
    has_database: bool = False
    """Whether the application has tables of its own in the store's PostgreSQL database."""
    plain_def: bool = False
    idle_channels: int = 0
    channel_settings: dict[str, int] = attrs.Factory(dict)
    entity_settings: dict[str, int] = attrs.Factory(dict)


class Event(msgspec.Struct, tag=True, tag_field="event", kw_only=True, omit_defaults=True):
    process: str = ""
    """The name of one run of a program, or "" for all."""
    time: float = msgspec.field(default_factory=lambda: time.monotonic())


class Launched(Event):
    config: Config
    deployment: str


class Ready(Event):
    pass


class Terminated(Event):
    """The driver sent SIGTERM."""


class Exited(Event):
    status: int


class Invoked(Event):
    """A call began: a put, a request, or the request that schedules a reminder."""

    number: int
    work: Work


class Pending(Event):
    """An enqueue in a transaction returned this ID. Its `Returned` follows the commit or rollback."""

    number: int
    job_id: str


class Returned(Event):
    number: int
    outcome: str
    """One of "ok", "fail" (not applied) and "unknown"."""
    reply: Any = None
    error: str = ""


class Started(Event):
    """A handler began. `work` is what it received, and the rest is the `current_job()` of an `App`."""

    number: int
    work: Work
    job_id: str = ""
    attempt: int = 0


class Ended(Event):
    number: int
    outcome: str
    """Either "ok" or the name of an exception."""


class Read(Event):
    """An attempt began by reading the rows that transactions wrote for its job. Each has the ID of a call's work."""

    job_id: str
    rows: list[str]


class Controlled(Event):
    """A "cancel", "pause" or "resume" of the job `target` lasted from `since` to `time`."""

    kind: str
    since: float
    target: str
    job_id: str = ""
    reply: bool | None = None
    error: str = ""


class Claimed(Event):
    """The store has recorded claims of `LIMITED_JOB` at these times of its own clock."""

    times: list[float]


class Completed(Event):
    """A request ended. `error` is what aborted its transaction."""

    id: str
    error: str = ""


class Deadlock(Event):
    """PostgreSQL logged a deadlock. Each of `sessions` is an `application_name` and the statement that waited."""

    sessions: list[tuple[str, str]]


class Fault(Event):
    """A fault lasted from `since` to `time`."""

    kind: str
    since: float
    store: str = ""
    """The affected store, or "" if the process itself failed."""


class Stall(Event):
    """The driver's heartbeat was this late, or a process waited this long for a CPU."""

    seconds: float


class Logged(Event):
    level: str
    text: str


class Measured(Event):
    """The driver measured "idle CPU" (a share of one core), "connections" to PostgreSQL, or "readiness" (0 or 1)."""

    name: str
    value: float


class DeadLetter(Event):
    id: str
    cause: str | None
    """What the store says about the failure. A tube stores nothing."""


class Audited(Event):
    """The contents of the stores."""

    stored_jobs: int = 0
    accounts: dict[str, dict] = {}
    """The fields of each `AccountState`."""
    fired: list[str] = []
    """The ID of each reminder, once for each tick that took effect."""
    dead_messages: int = 0
    served_channels: int = 0
    failed_jobs: list[str] = []
    """The failed jobs of the `App`. Unlike dead letters, an audit leaves them in the store."""
    error: str = ""


encode = msgspec.json.Encoder().encode
decode = msgspec.json.Decoder(
    Launched
    | Ready
    | Terminated
    | Exited
    | Invoked
    | Pending
    | Returned
    | Started
    | Ended
    | Read
    | Controlled
    | Claimed
    | Completed
    | Deadlock
    | Fault
    | Stall
    | Logged
    | Measured
    | DeadLetter
    | Audited
).decode
