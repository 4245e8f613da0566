"""What the worker model observes. All times are `time.monotonic()`, which a simulation also gives to threads."""

from math import inf

import attrs


@attrs.frozen
class Release:
    """The settings that a deploy gives to the workers of one channel."""

    concurrency: int
    max_deliveries: int
    timeout: float | None
    is_threaded: bool
    capacity: int | None = None
    max_dead_letters: int | None = None


@attrs.define(eq=False)
class WorkerProcess:
    """A process with one worker for each channel in `releases`."""

    name: str
    ttl: int
    releases: dict[str, Release] = attrs.field(repr=False)
    started: float
    stopping: float = inf
    """When it was asked to stop or was killed."""
    ended: float = inf
    was_killed: bool = False
    runs: list[Run] = attrs.field(factory=list, repr=False)
    logs: list[str] = attrs.field(factory=list, repr=False)


@attrs.define(eq=False)
class Job:
    """A message whose handler takes `seconds`, and then does `action` on its first `times` runs."""

    number: int
    channel: str
    action: str
    seconds: float
    times: float = inf
    priority: int = 0
    producer: str = attrs.field(default="", repr=False)
    put_at: float = inf
    accepted_at: float = attrs.field(default=inf, repr=False)
    runs: list[Run] = attrs.field(factory=list)
    letters: list[tuple[str, object]] = attrs.field(factory=list)
    """The id and `DeadLetterInfo` of each dead letter."""


@attrs.define(eq=False)
class Run:
    """One call of a handler. `outcome` is empty while it runs, and then "succeeded", "failed" or "cancelled"."""

    job: Job = attrs.field(repr=False)
    process: WorkerProcess = attrs.field(repr=lambda process: process.name)
    id: str = attrs.field(repr=False)
    start: float = attrs.field(repr="{:.3f}".format)
    in_thread: bool = attrs.field(repr=False)
    end: float = attrs.field(default=inf, repr="{:.3f}".format)
    outcome: str = ""
    error: BaseException | None = None

    @property
    def release(self):
        return self.process.releases[self.job.channel]

    @property
    def until(self):
        """When it returned, or its process ended."""
        return min(self.end, self.process.ended)


@attrs.define
class History:
    """One run of the model. `blocks` and `outages` are the intervals when an event loop or the store stood still."""

    jobs: list[Job] = attrs.field(factory=list)
    processes: list[WorkerProcess] = attrs.field(factory=list)
    blocks: list[tuple[float, float]] = attrs.field(factory=list)
    outages: list[tuple[float, float]] = attrs.field(factory=list)
    producer_logs: list[tuple[float, str]] = attrs.field(factory=list)
