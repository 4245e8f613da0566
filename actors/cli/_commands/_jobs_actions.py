"""Show, list and control jobs for `tenure jobs`."""

from __future__ import annotations

import json
import shlex
import sys
import time
from difflib import get_close_matches
from typing import TYPE_CHECKING, Final, final

import attrs

from actors.app._framework import Framework
from actors.app._info import stored_id
from actors.app._monitor import ChannelJobs, JobBrowser, JobMonitor, JobStatus, JobView
from actors.cli._format import columns, duration, printable, timestamp
from actors.cli._help import UsageError, fail, join_sections
from actors.mq import ConsumerPresent, open_channels
from leases._jobs._control import JOB_STATES, START, UNFINISHED_STATES
from lifecycle._util._redact import redact

from ._channels_dead_letters import DEFAULT_LIMIT
from ._jobs_text import counted, details, failed_json, failed_lines, listing, status_json, view_json

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from actors.app import App
    from leases._jobs._control import JobState, Position

_PAGE: Final = 200
_MAX_RUNNING: Final = 10
"""The overview lists this many running jobs."""
_MIN_PROGRESS: Final = 1000
"""An action on more jobs shows its progress."""
_SPELLINGS: Final = {"canceled": "cancelled"}


@attrs.frozen(kw_only=True)
class JobsCommand:
    """One call of `tenure jobs`: the app, the URL of its store, and the parsed arguments."""

    app: App
    url: str
    target: str
    name: str | None
    store: str | None
    state: str | None
    show: str | None
    failed: bool
    retry: str | None
    discard: str | None
    cancel: str | None
    pause: bool
    resume: bool
    limit: int | None
    as_json: bool

    async def run(self) -> int:
        """Print the result and return the exit status. Raises `UsageError`, and channel and store errors."""
        async with open_channels(self.url, cluster=self.app.name) as client:
            monitor = JobMonitor(ChannelJobs(client), self.app.registry_.jobs)
            job = None if self.name is None else await self._named(monitor, self.name)
            if (which := self.discard if self.retry is None else self.retry) is not None:
                return await self._change(monitor, job, None if which == "all" else stored_id(which))
            if self.state is not None:
                await self._list(JobBrowser(monitor), job, self.state)
            elif self.show is not None:
                self._show(await self._find(monitor, job, self.show))
            elif self.cancel is not None:
                await self._cancel(monitor, job, self.cancel)
            elif self.pause or self.resume:
                await self._set_paused(monitor, job)
            elif self.failed:
                await self._list_failed(monitor, await _counted(monitor, job))
            else:
                await self._print_overview(monitor, job)
        return 0

    async def _named(self, monitor: JobMonitor, name: str) -> JobStatus:
        if (job := await monitor.named(name)) is None:
            if monitor.can_have_table and await JobBrowser(monitor).find(name) is not None:
                raise UsageError(
                    f"{name!r} is a job's id; use: {attrs.evolve(self, name=None)._command('--show', name)}"
                )
            names = [each.name for each in await monitor.jobs()]
            near = ", ".join(get_close_matches(name, names) or names)
            raise UsageError(f"{self.target} has no job named {name!r}" + (f"; try {near}" if near else ""))
        return job

    async def _find(self, monitor: JobMonitor, job: JobStatus | None, id: str) -> JobView:
        found = await JobBrowser(monitor).find(id)
        if found is not None and job is not None and found.name not in (job.name, job.channel):
            raise UsageError(f"no call of {job.name} has the id {id!r}; it is a call of {found.name}")
        if found is None:
            what = "job" if job is None else f"call of {job.name}"
            raise UsageError(
                f"no {what} has the id {id!r}; it may have succeeded and expired, or been discarded. "
                f"List jobs with: {self._command('--list', 'all')}"
            )
        return found

    def _command(self, *options: str) -> str:
        """Return the command line that applies `options` to the same jobs and store."""
        shown = redact(self.url) if self.store == self.url else self.store  # MODULE:APP needs no redaction.
        name, store = [self.name] if self.name else [], ["--store", shown] if shown else []
        return printable(shlex.join([*Framework.current.command("jobs", self.target), *name, *store, *options]))

    # ---------------------------------------------------------------- reading

    async def _print_overview(self, monitor: JobMonitor, only: JobStatus | None) -> None:
        jobs = await _counted(monitor, only)
        if self.as_json:
            print(json.dumps([*map(status_json, jobs)], indent=2))
            return
        is_running = monitor.can_have_table and any(job.states["running"] for job in jobs)
        running = await JobBrowser(monitor).newest(only, "running", _PAGE) if is_running else []
        print(join_sections(*map("\n".join, self._overview(jobs, running))) if jobs else f"{self.target} has no jobs.")

    def _overview(self, jobs: list[JobStatus], running: list[JobView]) -> Iterator[Iterable[str]]:
        rows = [["JOB", "BACKLOG", "OLDEST", "RUNNING", "FAILED", "PROCESSES", "WAITING", "SCHEDULED", "RETRYING"]]
        schedules = [["SCHEDULE", "CRON", "ZONE", "LAST RUN", "NEXT RUN"]]
        for job in jobs:
            name = printable(job.name) + ("" if job.is_defined else " (not defined)")
            counts = job.running, job.failed, job.workers, *(job.states[state] for state in UNFINISHED_STATES[:3])
            rows.append([name, f"{job.backlog:,}", duration(job.age), *(f"{count:,}" for count in counts)])
            if (schedule := job.schedule) and (cron := self.app.registry_.jobs[job.name].cron):
                zone = cron.tzinfo_
                runs = timestamp(schedule.last_run, zone), timestamp(schedule.next_run, zone)
                schedules.append([name, printable(schedule.expression), printable(schedule.zone), *runs])
        yield columns(rows, left=(0,))
        yield [printable(line) for job in jobs for line in self._notes(job)]
        if len(schedules) > 1:
            yield columns(schedules, left=range(5))
        if running:
            yield listing(running[:_MAX_RUNNING])
            processes = {each.name for job in jobs if job.queue is not None for each in job.queue.workers}
            idle = sorted(processes - {each.worker for each in running})
            if idle and self.name is None and len(running) == sum(job.states["running"] for job in jobs):
                yield [printable(f"Idle processes (HOST:PID): {', '.join(idle)}")]
        totals = {state: sum(job.states[state] for job in jobs) for state in JOB_STATES}
        totals["running"] *= totals["running"] > _MAX_RUNNING and bool(running)
        hints = [
            f"{counted(totals[state], state)}. List with: {self._command('--list', state)}"
            for state in ("running", "waiting", "retrying")
            if totals[state] and any(job.has_rows for job in jobs)
        ]
        if totals["failed"]:
            hints.append(f"{counted(totals['failed'], 'failed')}. List with: {self._command('--failed')}")
        yield hints

    def _notes(self, job: JobStatus) -> Iterator[str]:
        if job.is_paused:
            yield f"{job.name} is paused. Resume it with: {attrs.evolve(self, name=job.name)._command('--resume')}"
        if job.is_unserved:
            yield self._warning(job)
        if job.has_missed_tick:
            age = duration(job.tick_overdue)
            yield f"Warning: no process has enqueued the tick of {job.name} that was due {age} ago."

    def _warning(self, job: JobStatus) -> str:
        abandoned = f" and {counted(job.running)} of a dead process" if job.running else ""
        problem = f"Warning: no process serves {job.name}, which has a backlog of {job.backlog:,}{abandoned}."
        if job.is_defined:
            store = f"TENURE_STORE={shlex.quote(redact(self.url))} " if self.store else ""
            worker = shlex.join(Framework.current.command("run", self.target))
            return f"{problem} Start one: {store}{worker}" + ("" if job.is_requests else f" --jobs {job.name}")
        delete = shlex.join(["tenure", "channels", redact(self.url), job.channel, "--cluster", self.app.name])
        return (
            f"{problem} {self.target} does not define it. Restore the job (after a rename, pass the old name as "
            f"name=), or delete its queue: {delete} --delete"
        )

    async def _list(self, browser: JobBrowser, job: JobStatus | None, text: str) -> None:
        if (states := _states(text, JOB_STATES)) is None:
            raise UsageError(f"--list takes {', '.join(JOB_STATES)} or all (got {text!r})")
        state, limit, found = states[0] if len(states) == 1 else None, self.limit or DEFAULT_LIMIT, list[JobView]()
        after: Position | None = START
        while after is not None and len(found) <= limit:
            page = await browser.newest(job, state, min(_PAGE, limit + 1 - len(found)), after)
            found += page
            after = page[-1].position if page else None
        if self.as_json:
            print(json.dumps({"jobs": [*map(view_json, found[:limit])], "has_more": len(found) > limit}, indent=2))
        elif not found:
            print(f"No {state} jobs." if state else "No jobs.")
        else:
            print(*listing(found[:limit]), "", sep="\n")
            if len(found) > limit:
                print(f"Older jobs are not shown; raise --limit{'' if self.name else ' or name a job'} to see them.")
            print(f"Show one with: {self._command('--show', 'ID')}")

    def _show(self, job: JobView) -> None:
        print(json.dumps(view_json(job), indent=2) if self.as_json else "\n".join(map(printable, details(job))))

    async def _list_failed(self, monitor: JobMonitor, jobs: list[JobStatus]) -> None:
        limit, found = self.limit or DEFAULT_LIMIT, list[JobView]()
        for job in jobs:
            last = None
            while job.failed and (room := min(_PAGE, limit - len(found))):
                if not (batch := await monitor.failed(job, limit=room, after=last)):
                    break
                found += batch
                last = batch[-1]
        more = max(0, sum(job.failed for job in jobs) - limit) if len(found) == limit else 0
        if self.as_json:
            print(json.dumps({"failed": [*map(failed_json, found)], "more": more}, indent=2))
        elif not found:
            print("No failed jobs.")
        else:
            print(*("\n".join(map(printable, failed_lines(each))) for each in found), sep="\n\n", end="\n\n")
            if more:
                print(f"{more:,} more not shown; raise --limit{'' if self.name else ' or name a job'} to see them.")
            if more and monitor.can_have_table:
                print(f"List the newest with: {self._command('--list', 'failed')}")
            if any(each.attempts[-1].traceback for each in found):
                print(f"Show the tracebacks of one with: {self._command('--show', 'ID')}")
            print(f"Retry one with: {self._command('--retry', 'ID')} (or --retry all)")

    # ---------------------------------------------------------------- changing

    async def _cancel(self, monitor: JobMonitor, only: JobStatus | None, which: str) -> None:
        browser, running = JobBrowser(monitor), 0
        if (states := _states(which, UNFINISHED_STATES)) is None:
            if _states(which, JOB_STATES) is not None:
                raise UsageError(f"--cancel takes an id, {', '.join(UNFINISHED_STATES)} or all (got {which!r})")
            found = await self._find(monitor, only, which)
            job = await self._named(monitor, found.name)
            if not (total := int(await browser.cancel(job, found.id))):
                state = (await self._find(monitor, only, which)).state
                raise UsageError(f"job {found.id} has already finished: its state is {state}")
            running = found.state == "running"
        else:
            jobs = await _counted(monitor, only)
            progress = _Progress("Cancelled", sum(job.states[state] for job in jobs for state in states))
            # A job moves from scheduled and retrying to waiting, and from there to running.
            for state in sorted(states, key=["scheduled", "retrying", "waiting", "running"].index):
                for job in jobs:
                    after: Position | None = START
                    while after is not None:
                        count, after = await browser.cancel_step(job, state, after)
                        progress.add(count)
                        running += count if state == "running" else 0
            total = progress.done
        note = " A running job ends when its process has interrupted it; a thread must check is_cancelled."
        print(
            json.dumps({"cancelled": total})
            if self.as_json
            else f"Cancelled {counted(total)}.{note if running else ''}"
        )

    async def _set_paused(self, monitor: JobMonitor, only: JobStatus | None) -> None:
        jobs = await monitor.jobs() if only is None else [only]
        # Web requests wait for the calls to entities, so those are paused only by name.
        jobs = [job for job in jobs if job is only or job.is_paused or not job.is_requests]
        for job in jobs:
            await JobBrowser(monitor).set_paused(job, is_paused=self.pause)
        done, names = "paused" if self.pause else "resumed", [job.name for job in jobs]
        text = f"{done.capitalize()} {', '.join(names) or 'no job'}." + (" Running jobs finish." if self.pause else "")
        print(json.dumps({done: names}) if self.as_json else printable(text, 100_000))

    async def _change(self, monitor: JobMonitor, only: JobStatus | None, id: str | None) -> int:
        """Retry or discard the failed job `id`, or all. A problem with one queue does not keep it from the others."""
        action, done = (monitor.discard, "discarded") if self.retry is None else (monitor.retry, "retried")
        total, problems = 0, list[str]()
        found = await JobBrowser(monitor).find(id) if id and monitor.can_have_table else None
        if found is not None and found.state == "failed" and (only is None or only.name == found.name):
            jobs = candidates = [await self._named(monitor, found.name)]  # This needs no counts.
        else:
            candidates = await monitor.candidates(jobs := await _counted(monitor, only), id)
        progress = _Progress(done.capitalize(), sum(job.failed for job in candidates))
        for job in candidates:
            try:
                count = await action(job, id, progress.add)
            except ConsumerPresent:
                problems.append(f"another operator is retrying or discarding failed jobs of {job.name}; try again soon")
                continue
            total += count
            is_short = count < job.failed if id is None else not count
            if self.retry is not None and is_short and await monitor.has_failed(job, id):
                problems.append(f"failed jobs of {job.name} remain: {monitor.why_not_retried(job)}")
        if id is not None and not total and not problems:
            names = [] if self.name else get_close_matches(id, [job.name for job in jobs], 1)
            advice = f"list them with: {self._command('--failed')}"
            if names:
                option = "--discard" if self.retry is None else "--retry"
                advice = f"for all failed jobs of that name, use: {self._command(names[0], option, 'all')}"
            if found is not None and found.state != "failed":
                advice = f"that job is {found.state}"
            raise UsageError(f"no failed job has the id {id!r}; {advice}")
        print(json.dumps({done: total}) if self.as_json else f"{done.capitalize()} {counted(total, 'failed')}.")
        return fail("jobs", "; ".join(problems), 1) if problems else 0


@final
class _Progress:
    """Reports the steps of a large action on standard error, at most once a second."""

    def __init__(self, verb: str, expected: int) -> None:
        self.done = 0
        self._verb = verb
        self._expected = expected
        self._shown_at = -1.0

    def add(self, count: int) -> None:
        self.done += count
        if count and self.done < self._expected > _MIN_PROGRESS and time.monotonic() >= self._shown_at + 1:
            self._shown_at = time.monotonic()
            print(f"{self._verb} {self.done:,} of {self._expected:,}...", file=sys.stderr, flush=True)


async def _counted(monitor: JobMonitor, only: JobStatus | None) -> list[JobStatus]:
    return [job for job in await monitor.jobs() if only is None or job.channel == only.channel]


def _states(text: str, allowed: Sequence[JobState]) -> Sequence[JobState] | None:
    """Return the states that `text` names, or None."""
    name = _SPELLINGS.get(text.lower(), text.lower())
    return allowed if name == "all" else [state for state in allowed if state == name] or None
