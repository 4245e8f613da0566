"""Show, list, retry and discard jobs for `tenure jobs`."""

from __future__ import annotations

import json
import shlex
from difflib import get_close_matches
from typing import TYPE_CHECKING, Final

import attrs

from actors.app._status import FailedJob, JobMonitor, JobStatus
from actors.cli._format import columns, duration, plain, printable, shortened, timestamp
from actors.cli._help import UsageError, fail, join_sections
from actors.mq import ConsumerPresent, open_channels
from lifecycle._util._redact import redact

from ._channels_dead_letters import DEFAULT_LIMIT

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from actors.app import App

_PAGE: Final = 200


@attrs.frozen(kw_only=True)
class JobsCommand:
    """One call of `tenure jobs`: the app, the URL of its store, and the parsed arguments."""

    app: App
    url: str
    target: str
    name: str | None
    store: str | None
    failed: bool
    retry: str | None
    discard: str | None
    limit: int | None
    as_json: bool

    async def run(self) -> int:
        """Print the result and return the exit status. Raises `UsageError`, and channel and store errors."""
        async with open_channels(self.url, cluster=self.app.name) as client:
            monitor = JobMonitor(client, self.app.registry_.jobs)
            known = await monitor.jobs()
            jobs = [job for job in known if self.name in (None, job.name)]
            if self.name is not None and not jobs:
                names = [job.name for job in known]
                near = ", ".join(get_close_matches(self.name, names) or names)
                raise UsageError(f"{self.target} has no job named {self.name!r}" + (f"; try {near}" if near else ""))
            if (which := self.discard if self.retry is None else self.retry) is not None:
                return await self._change(monitor, jobs, None if which == "all" else which)
            if self.failed:
                await self._list_failed(monitor, jobs)
            elif self.as_json:
                print(json.dumps([*map(_status_json, jobs)], indent=2))
            else:
                print(join_sections(*map("\n".join, self._overview(jobs))) if jobs else f"{self.target} has no jobs.")
        return 0

    def _command(self, *options: str) -> str:
        """Return the command line that applies `options` to the same jobs and store."""
        shown = redact(self.url) if self.store == self.url else self.store  # MODULE:APP needs no redaction.
        name, store = [self.name] if self.name else [], ["--store", shown] if shown else []
        return printable(shlex.join(["tenure", "jobs", self.target, *name, *store, *options]))

    def _overview(self, jobs: list[JobStatus]) -> Iterator[Iterable[str]]:
        rows = [["JOB", "BACKLOG", "OLDEST", "RUNNING", "FAILED", "PROCESSES"]]
        schedules = [["SCHEDULE", "CRON", "ZONE", "LAST RUN", "NEXT RUN"]]
        for job in jobs:
            name = printable(job.name) + ("" if job.is_defined else " (not defined)")
            counts = (f"{count:,}" for count in (job.running, job.failed, job.workers))
            rows.append([name, f"{job.backlog:,}", duration(job.age), *counts])
            if (schedule := job.schedule) and (cron := self.app.registry_.jobs[job.name].cron):
                zone = cron.tzinfo_
                runs = timestamp(schedule.last_run, zone), timestamp(schedule.next_run, zone)
                schedules.append([name, printable(schedule.expression), printable(schedule.zone), *runs])
        yield columns(rows, left=(0,))
        yield [printable(self._warning(job)) for job in jobs if job.is_unserved]
        if len(schedules) > 1:
            yield columns(schedules, left=range(5))
        if failed := sum(job.failed for job in jobs):
            yield [f"{_failed_jobs(failed)}. List with: {self._command('--failed')}"]

    def _warning(self, job: JobStatus) -> str:
        problem = f"Warning: no process serves {job.name}, which has a backlog of {job.backlog:,}."
        if job.is_defined:
            store = f"TENURE_STORE={shlex.quote(redact(self.url))} " if self.store else ""
            return f"{problem} Start one: {store}tenure run {self.target} --jobs {job.name}"
        delete = shlex.join(["tenure", "channels", redact(self.url), job.channel, "--cluster", self.app.name])
        return (
            f"{problem} {self.target} does not define it. Restore the job (after a rename, pass the old name as "
            f"name=), or delete its queue: {delete} --delete"
        )

    async def _list_failed(self, monitor: JobMonitor, jobs: list[JobStatus]) -> None:
        limit, found = self.limit or DEFAULT_LIMIT, list[tuple[str, FailedJob]]()
        for job in jobs:
            last = None
            while job.failed and (room := min(_PAGE, limit - len(found))):
                if not (batch := await monitor.failed(job, limit=room, after=last)):
                    break
                found += [(job.name, each) for each in batch]
                last = batch[-1]
        more = max(0, sum(job.failed for job in jobs) - limit) if len(found) == limit else 0
        if self.as_json:
            print(json.dumps({"failed": [_failed_json(*each) for each in found], "more": more}, indent=2))
        elif not found:
            print("No failed jobs.")
        else:
            print(*("\n".join(map(printable, _failed_lines(*each))) for each in found), sep="\n\n", end="\n\n")
            if more:
                print(f"{more:,} more not shown; raise --limit{'' if self.name else ' or name a job'} to see them.")
            print(f"Retry one with: {self._command('--retry', 'ID')} (or --retry all)")

    async def _change(self, monitor: JobMonitor, jobs: list[JobStatus], id: str | None) -> int:
        """Retry or discard the failed job `id`, or all. A problem with one queue does not keep it from the others."""
        action, done = (monitor.discard, "discarded") if self.retry is None else (monitor.retry, "retried")
        total, problems = 0, list[str]()
        for job in await monitor.candidates(jobs, id):
            try:
                count = await action(job, id)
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
            raise UsageError(f"no failed job has the id {id!r}; {advice}")
        print(json.dumps({done: total}) if self.as_json else f"{done.capitalize()} {_failed_jobs(total)}.")
        return fail("jobs", "; ".join(problems), 1) if problems else 0


def _failed_jobs(count: int) -> str:
    return f"{count:,} failed job{'' if count == 1 else 's'}"


def _failed_lines(name: str, job: FailedJob) -> Iterator[str]:
    arguments = (shortened(f"{key}={plain(value, as_json=False)!r}") for key, value in job.arguments.items())
    yield job.id
    yield f"  job:        {name}"
    yield f"  enqueued:   {timestamp(job.enqueued_at)}"
    yield f"  attempts:   {job.attempts:,}"
    yield f"  arguments:  {', '.join(arguments) or '-'}"
    yield f"  error:      {job.error}"
    if job.location:
        yield f"  location:   {job.location}"


def _failed_json(name: str, job: FailedJob) -> object:
    fields = {key: getattr(job, key) for key in ("enqueued_at", "attempts", "arguments", "error", "location")}
    return plain({"id": job.id, "job": name, **fields}, as_json=True)


def _status_json(job: JobStatus) -> object:
    fields = {key: getattr(job, key) for key in ("name", "is_defined", "backlog", "age", "running", "failed")}
    return {**fields, "processes": job.workers, "schedule": job.schedule and attrs.asdict(job.schedule)}
