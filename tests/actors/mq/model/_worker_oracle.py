"""The eight rules for workers, checked against a finished `History`."""

from itertools import pairwise
from math import inf

from actors import Backoff, DoNotRetry
from lifecycle import leaves

RUNS_ONCE = "rule 1: a job that succeeded is not run again or reported as failed"
SETTLES = "rule 2: every way out of a handler settles the job"
CONTAINS_CRASHES = "rule 3: a crash neither reduces concurrency nor fails healthy jobs"
AVOIDS_DEAD = "rule 4: new messages avoid a dead consumer"
BOUNDED_WAIT = "rule 5: a due message has a bounded wait"
OWNS_POLICY = "rule 6: a deploy can change settings"
TRACEABLE = "rule 7: failures can be traced"
IDLE_IS_FREE = "rule 8: an idle channel costs only its lease renewals"

BACKOFF = Backoff(0.5, max=2.0, jitter=0.0)

# All in seconds.
WRITTEN_WITHIN = 0.1
"""A kill this soon after a handler's end may lose its result."""
STARTS_WITHIN = 2.0
"""How long a due job may wait beside a free slot, and how long a new worker takes to join."""
AVOIDED_WITHIN = 6.0
RECOVERS_WITHIN = 6.0
"""After an outage of the store."""
PUT_WARNING_WITHIN = 32.0
BLOCKING_LIMIT = 1.0
SHUTDOWN_WITHIN = 30.0


def _subtract(start, end, gaps):
    """Return the parts of an interval that are outside all gaps."""
    parts = []
    for low, high in sorted(gaps):
        if low >= end:
            break
        if low > start:
            parts.append((start, low))
        start = max(start, high)
    return [*parts, (start, end)] if start < end else parts


def _load(runs):
    """Yield the times at which the number of running handlers changes, with that number."""
    running = 0
    for time, change in sorted(
        step for run in runs if run.start < run.until for step in ((run.start, 1), (run.until, -1))
    ):
        running += change
        yield time, running


def _is_abandoned(run):
    """Return whether it is a thread that was still running at the shutdown deadline."""
    return run.in_thread and run.until > run.process.stopping + SHUTDOWN_WITHIN - 2


class WorkerOracle:
    """Passes violations to `report(rule, detail)`."""

    def __init__(self, history, report):
        self._history = history
        self._report = report
        self._killed = [process for process in history.processes if process.was_killed]
        self._outages = [(start, end + RECOVERS_WITHIN) for start, end in history.outages]
        self._stalls = [*history.blocks, *self._outages]
        self._taken_over = {process: self._takeover(process) for process in self._killed}
        self._free = {}  # by process and channel: the intervals in which a handler could have started

    def check(self):
        for process in self._history.processes:
            self._check_process(process)
        for job in self._history.jobs:
            self._check_runs(job)
            self._check_ending(job)
            self._check_waits(job)
            self._check_overtaking(job)
            self._check_put(job)

    # -- crashes

    def _running_time(self, start, end):
        return sum(high - low for low, high in _subtract(start, end, self._stalls))

    def _crashed(self, run):
        """Return whether its process was killed before the result was certain to be written."""
        return run.process.was_killed and self._running_time(run.end, run.process.ended) < WRITTEN_WITHIN

    def _kills(self, job, before):
        """Return the killed processes whose sub-channels may have held the job."""
        return [one for one in self._killed if one.ended <= before and job.put_at < self._taken_over[one]]

    def _takeover(self, killed):
        """Return when the sub-channels of a killed process have a new owner at the latest."""
        expiry = killed.ended + self._ttl(killed)
        chances = ((max(expiry, one.started) + STARTS_WITHIN, one.stopping) for one in self._history.processes)
        return min((time for time, stopping in chances if time < stopping), default=inf)

    def _ttl(self, process):
        """Return how long a killed process keeps its lease. An outage restarts all leases."""
        expiry = process.ended + process.ttl
        for start, end in self._history.outages:
            if start <= expiry and end >= process.ended:
                expiry = end + process.ttl
        return expiry - process.ended

    def _may_be_isolated(self, job, at):
        """Return whether the job may have been started in a process that was killed, after an earlier kill."""
        for process in sorted(self._kills(job, at), key=lambda process: process.ended)[1:]:
            # Starts are recorded in groups, so a neighbor can kill the process before this handler is called.
            if any(
                (run.job is job and self._crashed(run))
                or (run.job.channel == job.channel and self._running_time(run.start, process.ended) < WRITTEN_WITHIN)
                for run in process.runs
            ):
                return True
        return False

    def _is_isolated(self, run):
        """Return whether the two runs before this one were cut short by crashes."""
        earlier = run.job.runs[: run.job.runs.index(run)][-2:]
        return len(earlier) == 2 and all(one.process.was_killed and not one.outcome for one in earlier)

    # -- processes

    def _check_process(self, process):
        isolated = [run for run in process.runs if self._is_isolated(run)]
        if any(running > 1 for _, running in _load(isolated)):
            self._report(CONTAINS_CRASHES, f"isolated jobs ran together: {[run.job for run in isolated]}")
        for channel, release in process.releases.items():
            runs = [run for run in process.runs if run.job.channel == channel]
            load = [*_load(runs), (inf, 0)]
            if any(running > release.concurrency for _, running in load):
                self._report(SETTLES, f"{process.name} exceeded the concurrency of {channel}")
            busy = [(start, end) for (start, running), (end, _) in pairwise(load) if running >= release.concurrency]
            self._free[process, channel] = _subtract(
                process.started + STARTS_WITHIN, process.stopping, [*busy, *self._stalls]
            )
            for run in runs:
                self._check_logs(run)

    def _check_logs(self, run):
        job, timeout = run.job, run.release.timeout or inf

        def is_logged(*words):
            return any(all(word in line for word in words) for line in run.process.logs)

        if run.in_thread != run.release.is_threaded:
            self._report(RUNS_ONCE, f"a `def` handler ran on the event loop, or an async one in a thread: {job}")
        has_blocked = job.action == "block" and job.seconds > BLOCKING_LIMIT and len(job.runs) <= job.times
        if has_blocked and not run.in_thread and not self._crashed(run) and not is_logged("blocked", "handle_async"):
            self._report(RUNS_ONCE, f"no warning names the handler that blocked the loop: {job}")
        if self._running_time(run.start + timeout, run.until) > WRITTEN_WITHIN:
            if not run.in_thread:
                self._report(SETTLES, f"ran past its timeout: {job}")
            elif not is_logged(f"{run.id} ", repr(job.channel), "timeout"):
                self._report(SETTLES, f"a thread past its timeout was not logged: {job}")
        is_final = run is job.runs[-1] and job.letters and run.outcome == "failed" and not self._crashed(run)
        if is_final and not is_logged(f"{run.id} ", repr(job.channel), "final"):
            self._report(TRACEABLE, f"the last attempt was not logged as final: {job}")

    # -- outcomes

    def _policy_rule(self, job):
        """Return the rule that a wrong number of attempts breaks."""
        limits = {process.releases[job.channel].max_deliveries for process in self._history.processes}
        return OWNS_POLICY if len(limits) > 1 else SETTLES

    def _check_runs(self, job):
        failures = 0
        for run, following in pairwise(job.runs):
            if following.start < run.until and not run.process.was_killed and not _is_abandoned(run):
                self._report(SETTLES, f"retried beside a running attempt: {job}")
            if following.id != run.id:
                self._report(TRACEABLE, f"the id changed: {job}")
            if self._crashed(run) or _is_abandoned(run):
                continue
            failures += run.outcome == "failed"
            if run.outcome == "succeeded":
                self._report(RUNS_ONCE, f"ran again: {job}")
            elif isinstance(run.error, DoNotRetry):
                self._report(SETTLES, f"retried after DoNotRetry: {job}")
            elif run.outcome == "failed" and failures >= run.release.max_deliveries:
                self._report(self._policy_rule(job), f"retried after {run.release.max_deliveries} failures: {job}")
        limit = max(3, *(process.releases[job.channel].max_deliveries for process in self._history.processes))
        if job.action == "kill" and sum(run.outcome == "" and run.process.was_killed for run in job.runs) > limit:
            self._report(CONTAINS_CRASHES, f"killed more than {limit} processes: {job}")

    def _check_ending(self, job):
        last = job.runs[-1] if job.runs else None
        if not job.letters:
            if last is None or last.outcome != "succeeded":
                self._report(SETTLES, f"neither succeeded nor became a dead letter: {job}")
            return
        if last is None or len(job.letters) > 1:
            self._report(CONTAINS_CRASHES if self._killed else SETTLES, f"a dead letter too many: {job}")
            return
        ((letter_id, fate),) = job.letters
        if letter_id != last.id or fate.id != last.id:
            self._report(TRACEABLE, f"the dead letter lost the id {last.id}: {job}")
        if last.outcome == "succeeded" and not self._crashed(last):
            self._report(RUNS_ONCE, f"became a dead letter: {job}")
        elif fate.crashed:
            self._check_crash_letter(job, last)
        elif last.outcome != "failed":
            self._report(TRACEABLE, f"the dead letter does not say that the process died: {job}")
        else:
            self._check_error_letter(job, last, fate)

    def _failed_deliveries(self, job, at, since=-inf):
        """Return the most that may count toward `max_deliveries`. Crashes count only against an isolated job."""
        crashes = sum(one.ended >= since for one in self._kills(job, at)) if self._may_be_isolated(job, at) else 0
        return crashes + sum(run.outcome == "failed" for run in job.runs)

    def _check_crash_letter(self, job, last):
        limit = min(process.releases[job.channel].max_deliveries for process in self._history.processes)
        if not self._crashed(last) or not self._may_be_isolated(job, last.start):
            self._report(CONTAINS_CRASHES, f"a crash made a dead letter of a job that was not isolated: {job}")
        elif self._failed_deliveries(job, last.process.ended) < limit:
            self._report(CONTAINS_CRASHES, f"a crash made a dead letter before {limit} deliveries: {job}")
        for other in last.process.runs:
            if other is not last and other is other.job.runs[-1] and any(fate.crashed for _, fate in other.job.letters):
                self._report(CONTAINS_CRASHES, f"one crash made two dead letters: {job}, {other.job}")

    def _check_error_letter(self, job, last, fate):
        error, *_ = leaves(last.error)
        if type(error).__name__ not in fate.error or str(error) not in fate.error:
            self._report(TRACEABLE, f"the dead letter lacks the last error: {job}")
        if (
            not isinstance(last.error, DoNotRetry)
            and self._failed_deliveries(job, last.start, job.put_at) < last.release.max_deliveries
        ):
            rule = CONTAINS_CRASHES if any(map(self._crashed, job.runs)) else self._policy_rule(job)
            self._report(rule, f"became a dead letter before {last.release.max_deliveries} failures: {job}")

    # -- waiting

    def _waits(self, job):
        """Yield each run with the parts of its wait in which nothing entitled the channel to withhold the job."""
        due = job.accepted_at
        for run in job.runs:
            if not self._may_be_isolated(job, run.start):
                due = max(due, self._held_until(job, run.start))
                for start, end in _subtract(due, run.start, self._stranded(job, run.start)):
                    yield run, start, end
            due = run.process.ended if run.outcome in ("", "cancelled") else run.until + BACKOFF.max

    def _stranded(self, job, at):
        """Return the intervals in which the job may have been in the sub-channel of a dead consumer."""
        could_avoid = any(
            self._running_time(process.started, job.put_at) > STARTS_WITHIN and job.accepted_at < process.stopping
            for process in self._history.processes
        )
        return [
            (process.ended, process.ended + self._ttl(process))
            for process in self._kills(job, at)
            if not could_avoid or self._running_time(process.ended, job.put_at) < AVOIDED_WITHIN
        ]

    def _held_until(self, job, at):
        """With concurrency 1, a job waits for its producer's earlier ones, even while they wait for isolation."""
        if not self._killed or all(one.releases[job.channel].concurrency > 1 for one in self._history.processes):
            return -inf
        earlier = [one for one in self._rivals(job) if one.producer == job.producer and one.put_at <= job.put_at]
        isolated = [one for one in earlier if self._may_be_isolated(one, min(at, one.runs[-1].start))]
        return max((one.runs[-1].until for one in isolated), default=-inf)

    def _check_waits(self, job):
        for _, due, started in self._waits(job):
            for process in self._history.processes:
                for start, end in self._free[process, job.channel]:
                    since, until = max(start, due), min(end, started)
                    if until - since > STARTS_WITHIN:
                        detail = f"waited from {since:.1f} to {until:.1f} beside a free slot of {process.name}: {job}"
                        self._report(self._waiting_rule(job, since), detail)

    def _waiting_rule(self, job, since):
        kills = self._kills(job, since)
        if any(process.ended < job.put_at and since < process.ended + self._ttl(process) for process in kills):
            return AVOIDS_DEAD
        return CONTAINS_CRASHES if any(process.ended < since for process in self._killed) else BOUNDED_WAIT

    def _rivals(self, job):
        """Return the jobs of the same channel and priority that have run."""
        jobs = self._history.jobs
        return [one for one in jobs if one.runs and (one.channel, one.priority) == (job.channel, job.priority)]

    def _check_overtaking(self, job):
        """In fair queuing, a job waits for one turn of every producer, for each job that its own has ahead of it."""
        processes, rivals = self._history.processes, self._rivals(job)

        def waiting(at):
            return [one.producer for one in rivals if one.put_at <= at <= one.runs[-1].start]

        for run, due, started in self._waits(job):
            if started < run.start:
                continue
            # Until the worker's last free slot, or another one's end, the job may have been in another sub-channel.
            free = [
                min(end, run.start)
                for start, end in self._free[run.process, job.channel]
                if start < run.start - WRITTEN_WITHIN and start < end - WRITTEN_WITHIN
            ]
            since = max([due, *free, *(one.ended for one in processes if one.ended < run.start)])
            passed = [
                one for one in run.process.runs if since < one.job.put_at < one.start < run.start and one.job in rivals
            ]
            producers = max((len(set(waiting(one.start))) for one in passed), default=0)
            turns = waiting(since).count(job.producer) + 1
            share = 1 if len(processes) == 1 else 2  # a consumer alternates between its sub-channels
            if len(passed) > share * turns * (producers + run.release.concurrency):
                self._report(
                    BOUNDED_WAIT, f"overtaken by {len(passed)} jobs, with {producers} producers waiting: {job}"
                )

    def _check_put(self, job):
        if self._running_time(job.put_at, job.accepted_at) > PUT_WARNING_WITHIN:
            lines = [line for time, line in self._history.producer_logs if time <= job.accepted_at]
            if not any("capacity" in line and repr(job.channel) in line for line in lines):
                self._report(TRACEABLE, f"a put waited until {job.accepted_at:.1f} without a warning: {job}")
