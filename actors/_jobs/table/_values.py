"""The rows of the job table, and the arguments and results of its calls.

Times are seconds since the epoch by the store's clock, and durations are seconds. A queue has the name of its job, or
`cron:NAME` for a schedule.
"""

import json
from collections.abc import Mapping
from enum import IntEnum
from typing import Final, Literal, NamedTuple

import msgspec

from lifecycle._util._struct import Struct

FORMAT: Final = 1

WORKER_TTL: Final = 20.0
"""Seconds without a heartbeat after which a worker's jobs can be rescued."""

ISOLATE_AFTER: Final = 2
"""The crashes after which a job is a suspect."""
MAX_SUSPECT_DELAY: Final = 300.0

MAX_ATTEMPT_RECORDS: Final = 10
CRASH_TEXT: Final = "Its process died, or was taken for dead"
CRASH_SUFFIX: Final = ", and the process died during the last"

KEEP_FINISHED: Final = 3600.0
MAX_FINISHED: Final = 100_000
MIN_KEEP_FINISHED: Final = 60.0
"""A succeeded job stays for `KEEP_FINISHED`, so that a repeated insert finds it. Beyond `MAX_FINISHED` of one app, the
oldest go earlier, but not before `MIN_KEEP_FINISHED`."""

KEEP_CANCELLED: Final = 7 * 86400.0
"""Seconds until a cancelled job expires. An expired job is deleted after `MIN_KEEP_FINISHED`."""

COUNT_EVERY: Final = 100
"""An insert counts its queue with the probability `COUNT_EVERY / capacity` per job, so a small capacity is exact."""

MAX_KEY_BYTES: Final = 500
"""The longest lock key or unique key, in UTF-8. A key may contain any character except a lone surrogate."""

CLOCK_STEP: Final = 0.5
"""A due job whose time is this many seconds ahead is from before a backward step of the clock."""
TIE_GAP: Final = 0.01
"""Jobs with one `NewJob.due` get consecutive times. The search for the last ends at a gap of this many seconds."""

PACE_SLACK: Final = 0.02
"""A claim under a rate limit can be this many seconds late without delaying the next. See "Rates" in `_protocol.py`."""

MAX_PAGE_BYTES: Final = 16 * 1024**2

SIZE_SAMPLE: Final = 1000


class State(IntEnum):
    """The stored state of a job. `at` is the time by which the jobs of a state are sorted."""

    SCHEDULED = 0
    """Waits until `at`, because of a delay or a retry."""
    READY = 1
    """Due since `at`."""
    SUSPECT = 2
    """Like `READY`, for a *suspect*: a job that was running in `ISOLATE_AFTER` crashes, and so may have caused them. A
    process runs one such job at a time."""
    RUNNING = 3
    """Claimed by a worker. `at` is unchanged, so a job that is returned keeps its place."""
    INCOMING = 4
    """Due since `at`, with a lock key that has not been looked at. A store need not use it."""
    BLOCKED = 5
    """Due since `at`, and waits for its lock key."""
    HELD = 6
    """On its way from or to a channel. Only the calls for transfers see it."""
    FAILED = 7
    """Failed permanently at `at`."""
    SUCCEEDED = 8
    """Succeeded at `at`. Its arguments are gone, unless it keeps its result."""
    CANCELLED = 9
    """Cancelled at `at`."""


STATES: Final = {state.value: state for state in State}
"""The states by their stored number, which is faster to look up than to call `State`."""

UNFINISHED: Final = (State.SCHEDULED, State.READY, State.SUSPECT, State.RUNNING, State.INCOMING, State.BLOCKED)
"""The states that count toward a queue's capacity."""


class NewJob(NamedTuple):
    """A job to insert."""

    id: str
    queue: str
    arguments: bytes
    """A MessagePack map of parameter names to serialized arguments."""
    capacity: int
    """The capacity of its queue, if this insert creates that."""
    priority: int = 0
    delay: float = 0.0
    scheduled_at: float | None = None
    """The time to report to the job. None means the time of the insert plus `delay`."""
    secret: str = ""
    """The parameters whose arguments may hold secrets, with commas."""
    module: str = ""
    """Where its function is defined, or empty. The table only stores it."""
    headers: str = ""
    """Trace headers as a JSON object in ASCII, or empty. The table only stores them."""
    lock_key: str = ""
    """Any text of up to `MAX_KEY_BYTES`, or empty. See "Lock keys" in `_protocol.py`."""
    unique_key: str = ""
    """Likewise. Only `insert_all` takes a job that has one."""
    entity: str = ""
    """The `Recipient` to tell of its end, or empty. See `_ends.py`."""
    due: float | None = None
    """Instead of a `delay`, the time at which it is due. If that has passed, the job is due at the insert."""

    @property
    def due_hint(self) -> str | None:
        """Its queue if it is certainly due at its insert. None asks for a survey, which finds the next due time."""
        return None if self.delay > 0 or self.due is not None else self.queue

    @property
    def hint(self) -> str | None:
        """Like `due_hint`, for a store in which only a survey gives a job its lock key."""
        return None if self.lock_key else self.due_hint


class Inserted(NamedTuple):
    """The result of `JobStore.insert_all`."""

    ids: list[str]
    """For each job, its own id or that of the job that has its unique key. Empty if nothing was stored."""
    full_queue: str = ""
    """A queue that lacks room for its jobs. Nothing was stored then."""


class ClaimedJob(Struct, frozen=True, gc=False):
    """A job that a worker has claimed. `runs` counts its claims, including this one, and is the fencing token."""

    id: str
    queue: str
    runs: int
    failures: int
    crashes: int
    scheduled_at: float
    arguments: bytes
    module: str = ""
    headers: str = ""
    has_lock: bool = False
    entity: str = ""
    unique_key: str = ""
    """The key that this claim has freed."""


class Failure(Struct, frozen=True, kw_only=True):
    """The error of an attempt. The texts may contain any character."""

    error_type: str = ""
    error: str = ""
    """One line, with the type and the text."""
    location: str = ""
    """The application's line that raised it, as `FILE:LINE in FUNCTION`."""
    traceback: str = ""


class AttemptRecord(Failure, frozen=True, kw_only=True):
    """An attempt that failed, or whose worker died. It is stored as a JSON object with these field names."""

    worker: str = ""
    started_at: float | None = None
    ended_at: float | None = None
    crashed: bool = False
    """Whether its worker died. The fields of `Failure` are then empty."""

    @property
    def problem(self) -> str:
        """Why it has failed, or an empty string."""
        return self.error or (CRASH_TEXT if self.crashed else "")


_decode_attempts: Final = msgspec.json.Decoder(tuple[AttemptRecord, ...]).decode


def decode_attempts(stored: str | bytes) -> tuple[AttemptRecord, ...]:
    """Read a JSON array of records. A later release may add fields."""
    try:
        return _decode_attempts(stored)
    except msgspec.MsgspecError:  # Only `json` accepts the lone surrogates that an error's text can contain.
        names = msgspec.structs.asdict(AttemptRecord()).keys()  # type: ignore[arg-type]  # pyright: ignore[reportArgumentType]
        return tuple(AttemptRecord(**{name: each[name] for name in names & each.keys()}) for each in json.loads(stored))


class Settlement(Struct, frozen=True, gc=False):
    """The end of a claim.

    A job that is "waiting" is scheduled after `delay`. Without a delay or a failure, it returns to its old place.

    "crashed" counts and records a crash, as a rescue does. The job then waits like one that was inserted with `delay`,
    so it goes behind the others, and no worker can take it back.
    """

    id: str
    runs: int
    outcome: Literal["succeeded", "failed", "waiting", "crashed"]
    delay: float = 0.0
    failure: Failure | None = None
    """If present, it is counted in `failures` and recorded in `attempts`."""
    result: bytes = b""
    """The result of a success, which only its entity gets unless it has `keep`. If "waiting", why it was declined."""
    keep: float | None = None
    """For a success, the seconds until the job expires. Until then it keeps its arguments and `result`."""
    unique_key: str = ""
    """For a job that is "waiting" and has not started, the key that it gets back unless another job has it."""
    refund: float = 0.0
    """For a job that has not started, the gap that its claim has used up. See "Rates" in `_protocol.py`."""


class RateWait(NamedTuple):
    """Says that a queue's rate limit allows no further claim now. See "Rates" in `_protocol.py`."""

    seconds: float
    """The time until it allows the next."""
    rivals: int
    """The other workers that serve the queue if the limit has refused the claim, and 0 if the claim has got a job."""


class Survey(NamedTuple):
    """What a worker may claim. It can name queues that the worker does not serve."""

    ready: list[str]
    """Queues with a `READY` job. A store may omit one that it has reported and that no claim has emptied since."""
    suspect: list[str]
    """Queues with a `SUSPECT` job."""
    wait: float
    """Seconds until the next survey, unless a hint comes first: the next due time or the next poll, or infinity."""


class Beat(NamedTuple):
    """The result of a heartbeat."""

    is_member: bool
    """False if the worker must join again: it was taken for dead, or the store may have lost commits."""
    rescued: int
    """The number of jobs that this call has taken from dead workers."""


class Cleanup(NamedTuple):
    """The result of `JobStore.clean_up`."""

    dropped: dict[str, int]
    """By queue, the failed jobs that were deleted because of its `max_failed`."""
    has_more: bool


class QueueDeclaration(NamedTuple):
    """The settings that an app's code gives a queue."""

    name: str
    capacity: int
    max_running: int | None
    """The limit for running jobs over all workers."""
    is_served: bool


class WorkerDeclaration(NamedTuple):
    """A process that serves jobs."""

    id: int
    """Random, from 1 to 2**62."""
    name: str
    """`HOST:PID`."""
    queues: tuple[str, ...]
    threads: int
    """The most `def` jobs that it normally runs at a time, each of which may hold a connection of its own."""
    limits: Mapping[str, int | None] = {}
    """The `max_running` that its code gives its queues."""
    gaps: Mapping[str, float] = {}
    """For its queues with a rate limit, the seconds that each claim uses up."""


class WorkerRecord(NamedTuple):
    """A worker whose row exists and whose last heartbeat is less than `WORKER_TTL` old."""

    id: int
    name: str
    joined_at: float
    beat: float
    """A number that changes with each heartbeat."""


class QueueRecord(Struct, frozen=True, kw_only=True):
    """A queue with its settings and its exact counts. `HELD` jobs are not counted."""

    name: str
    id: int
    """A number from 1 that is unique in the store and does not change."""
    age: float
    """Seconds since it was created."""
    capacity: int
    max_running: int | None
    max_failed: int | None
    settings: str
    """Other settings as JSON, which the table only stores, or empty."""
    waiting: int
    """Unfinished jobs that are neither `SCHEDULED` nor `RUNNING`."""
    scheduled: int
    running: int
    failed: int
    size: int
    """The bytes of the unfinished jobs' arguments. Beyond `SIZE_SAMPLE` jobs of one state, it is an estimate."""
    oldest: float | None
    """The most seconds for which a job that is waiting or running has been due."""
    oldest_failed: float | None
    """Seconds since the oldest failed job failed."""
    finished: int
    """The jobs that have succeeded, failed permanently or been discarded while unfinished, from heartbeats."""
    dropped: int
    """The failed jobs that `max_failed` has deleted."""
    workers: tuple[WorkerRecord, ...]

    @property
    def unfinished(self) -> int:
        """The jobs that count toward its capacity."""
        return self.waiting + self.scheduled + self.running


class StoredJob(Struct, frozen=True, kw_only=True):
    """A whole row."""

    id: str
    queue: str
    state: State
    at: float
    arguments: bytes
    """As in `NewJob`, or empty once it has succeeded without a result."""
    enqueued_at: float
    scheduled_at: float
    priority: int = 0
    secret: str = ""
    failures: int = 0
    crashes: int = 0
    attempts: tuple[AttemptRecord, ...] = ()
    """The last `MAX_ATTEMPT_RECORDS`, oldest first."""
    message_id: str = ""
    """Its id in the channel that it was imported from."""
    module: str = ""
    headers: str = ""
    lock_key: str = ""
    unique_key: str = ""
    """Empty from its first claim. A copy that `restore` or `hold` stores loses it if another job has it."""
    holds: bool = False
    """Whether it has its lock key. A copy that had it comes first among the copies with that key."""
    entity: str = ""

    @property
    def failed_deliveries(self) -> int:
        """Its failures and crashes, as `UnackedMessage.failed_deliveries` counts them in a channel."""
        return self.failures + max(0, self.crashes - 1) + (self.crashes > 2)

    @property
    def failure_reason(self) -> str:
        """The failure text for a job whose last attempt recorded no error. It matches that of a dead letter."""
        count, crashed = self.failed_deliveries, CRASH_SUFFIX if self.attempts and self.attempts[-1].crashed else ""
        return ("1 delivery has failed" if count == 1 else f"{count} deliveries have failed") + crashed


class HeldJob(NamedTuple):
    """A job in a transfer. The state of `job` is the one that it gets when it is released."""

    job: StoredJob
    source: str
    token: int
