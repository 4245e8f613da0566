"""The events of one scenario, paired up into processes, calls and handler executions."""

from collections import defaultdict
from itertools import pairwise
from math import inf

import attrs

from tests.acceptance._events import (
    CRON_JOB,
    Config,
    Controlled,
    Ended,
    Exited,
    Invoked,
    Launched,
    Pending,
    Ready,
    Returned,
    Stall,
    Started,
    Terminated,
    Work,
    decode,
)

MAX_SLACK = 10.0
"""No load may hide a violation that exceeds its limit by more than this many seconds."""
MAX_REPLY_GAP = 0.6
"""The most seconds between two replies that count as responsive."""


@attrs.define(eq=False)
class Process:
    """One run of a program. In this module, the time of something that did not happen is infinite."""

    name: str
    config: Config
    launched: float
    ready: float = inf
    terminated: float = inf
    exited: float = inf
    status: int | None = None


@attrs.define(eq=False)
class Call:
    process: Process
    work: Work
    start: float
    end: float = inf
    outcome: str = "unknown"
    reply: object = None
    error: str = ""
    pending: Pending | None = None
    """In a transaction, what the enqueue itself returned. The call ends with the commit or rollback."""

    @property
    def replied(self):
        """When the caller could go on."""
        return self.pending.time if self.pending else self.end


@attrs.define(eq=False)
class Execution:
    process: Process
    work: Work
    start: float
    job_id: str = ""
    attempt: int = 0
    ended: float = inf
    outcome: str = "interrupted"

    @property
    def end(self):
        """When the handler or its process ended."""
        return min(self.ended, self.process.exited)


class History:
    def __init__(self, events=()):
        self.deployment = ""
        self.start, self.end = inf, -inf
        self.processes: dict[str, Process] = {}
        self.calls: list[Call] = []
        self.executions: list[Execution] = []
        self.calls_of: dict[str, list[Call]] = defaultdict(list)
        self.executions_of: dict[str, list[Execution]] = defaultdict(list)
        self.holders_of: dict[str, list[Call]] = defaultdict(list)
        """The enqueues in transactions that returned a job ID. Each keeps that job from starting until it ends."""
        self.cancels_of: dict[str, list[Controlled]] = defaultdict(list)
        """The calls that have cancelled a job ID, or may have."""
        self._events = defaultdict(list)
        self._open = {}
        for event in events:
            self.add(event)

    @classmethod
    def read(cls, path):
        return cls(map(decode, path.read_bytes().splitlines()))

    def add(self, event):
        self._events[type(event)].append(event)
        self.start, self.end = min(self.start, event.time), max(self.end, event.time)
        process = self.processes.get(event.process)
        match event:
            case Launched():
                self.processes[event.process] = Process(event.process, event.config, event.time)
                self.deployment = event.deployment
            case Ready():
                process.ready = event.time
            case Terminated():
                process.terminated = event.time
            case Exited():
                process.exited, process.status = event.time, event.status
            case Invoked():
                call = self._open[process, event.number] = Call(process, event.work, event.time)
                self.calls.append(call)
                self.calls_of[event.work.id].append(call)
            case Pending():
                call = self._open[process, event.number]
                call.pending = event
                self.holders_of[event.job_id].append(call)
            case Controlled(kind="cancel") if event.reply or event.error:
                self.cancels_of[event.job_id].append(event)
            case Returned():
                call = self._open.pop((process, event.number))
                call.end, call.outcome, call.reply, call.error = event.time, event.outcome, event.reply, event.error
            case Started():
                execution = Execution(process, event.work, event.time, event.job_id, event.attempt)
                self._open[process, event.number] = execution
                self.executions.append(execution)
                self.executions_of[event.work.id].append(execution)
            case Ended():
                execution = self._open.pop((process, event.number))
                execution.ended, execution.outcome = event.time, event.outcome

    def all(self, event_type):
        return self._events[event_type]

    def accepted(self, operation):
        """Return the first successful call of each piece of work with this operation."""
        calls = (each for each in reversed(self.calls) if each.outcome == "ok" and each.work.operation == operation)
        return list({each.work.id: each for each in calls}.values())[::-1]

    def ticks(self):
        """Return the executions of the cron schedule. The ID of each ends with its time in seconds since the epoch."""
        return [each for each in self.executions if each.work.target == CRON_JOB]

    def accepted_jobs(self):
        """Return the work and the call of each accepted job, including those that a turn enqueued.

        A call with a unique key may have stored nothing, so it counts only once it has started.
        """
        in_turns = [(each.work.enqueued, each) for each in self.accepted("transfer") if each.work.enqueues]
        calls = (each for each in self.accepted("job") if not each.work.unique or self.executions_of.get(each.work.id))
        return [(each.work, each) for each in calls] + in_turns

    def pauses(self, target):
        """Return each pause of a job with its resume. The scenarios never overlap two pauses of one job."""
        controls = [each for each in self.all(Controlled) if each.target == target and each.kind != "cancel"]
        return list(zip(controls[::2], controls[1::2], strict=False))

    def has_succeeded(self, work):
        return any(each.outcome == "ok" for each in self.executions_of.get(work.id, ()))

    def slack(self, start, end):
        """Return the seconds by which machine stalls extend a time limit."""
        stalled = sum(max(0, min(end, each.time) - max(start, each.time - each.seconds)) for each in self.all(Stall))
        return min(2 * stalled, MAX_SLACK)  # The servers and other threads stall too, and are not measured.

    def responsive_seconds(self, process, start, end):
        """Return for how long calls of `process` kept returning. No load on the machine explains that time."""
        times = sorted(each.replied for each in self.calls if each.process is process and start < each.replied < end)
        return sum(min(later - earlier, MAX_REPLY_GAP) for earlier, later in pairwise(times))

    def at(self, time):
        """Format a time for a report."""
        return f"{time - self.start:.1f} s"
