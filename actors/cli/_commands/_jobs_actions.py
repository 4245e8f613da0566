"""Retry, discard, cancel, pause and resume jobs for `tenure jobs`."""

import json
from collections import Counter
from difflib import get_close_matches
from typing import Final, final

from actors._jobs._info import stored_id
from actors._jobs.monitor import (
    Changed,
    JobBrowser,
    JobMonitor,
    JobSelection,
    JobStatus,
    NotChanged,
)
from actors._jobs.table._control import JOB_STATES, Action, JobState
from actors.app._internals import route_of
from actors.cli._format import printable
from actors.cli._help import UsageError, fail

from ._jobs_command import JobsCommand, Progress, state_word
from ._jobs_text import counted

_MIN_PROGRESS: Final = 1000
"""An action on more jobs shows its progress."""
_DONE: Final = {"retry": "retried", "discard": "discarded", "cancel": "cancelled"}
_INTERRUPTION: Final = (
    " A running job ends when its process has interrupted it. A thread must check is_cancelled; if it hangs, restart"
    " its worker to free its lock key."
)


@final
class ChangeCommand(JobsCommand):
    """A call with an action."""

    async def execute(self, monitor: JobMonitor, job: JobStatus | None) -> int:
        if targets := self.retry or self.discard or self.cancel:
            action: Action = "retry" if self.retry else "discard" if self.discard else "cancel"
            return await self._change(monitor, job, action, targets)
        await self._set_paused(monitor, job, self.pause or self.resume or [])
        return 0

    async def _set_paused(self, monitor: JobMonitor, only: JobStatus | None, names: list[str | bool]) -> None:
        jobs = [await self.named(monitor, name) for name in names if isinstance(name, str)]
        if True in names:
            # Web requests wait for the calls to entities, so those are paused only by name.
            jobs += [only] if only else [job for job in await monitor.jobs() if job.is_paused or not job.is_requests]
        by_name = {job.name: job for job in jobs}
        for job in by_name.values():
            await JobBrowser(monitor).set_paused(job, is_paused=bool(self.pause))
        done = "paused" if self.pause else "resumed"
        text = f"{done.capitalize()} {', '.join(by_name) or 'no job'}." + " Running jobs finish." * bool(self.pause)
        print(json.dumps({done: [*by_name]}) if self.as_json else printable(text, 100_000))

    async def _change(self, monitor: JobMonitor, only: JobStatus | None, action: Action, targets: list[str]) -> int:
        """Apply an action to each id and state. A problem with one does not keep it from the others."""
        states, ids = self._targets(action, targets)
        selections = [self.select(monitor, only, state) for state in states]
        for selection in selections:  # A job that fails again must not be retried as part of a later state.
            await selection.begin()
        counts, lines, problems, errors = Counter[str](), list[str](), list[str](), list[str]()
        for id in ids:  # These come first, because a selection skips the jobs that have changed since it began.
            try:
                changed = await self._change_one(monitor, only, action, id)
            except NotChanged as error:
                (problems if error.state == "failed" else errors).append(str(error))
                continue
            counts[changed.state] += 1
            if changed.state == "schedule":
                run = "the missed run" if changed.is_missed_tick else "an extra run"
                lines.append(f"Enqueued {run} of {id}. Show it with: {self.command('--show', changed.id)}")
        for state, selection in zip(states, selections, strict=True):
            await self._change_all(selection, action, self.select(monitor, only, state))
            counts.update({state or "waiting": selection.count - selection.running, "running": selection.running})
            problems += selection.problems
        total, done = counts.total(), _DONE[action]
        if action == "cancel":
            lines.append(f"Cancelled {counted(total)}.{_INTERRUPTION if counts['running'] else ''}")
        else:
            if early := total - counts["failed"] - counts["schedule"]:
                lines.append(f"Made {counted(early)} due now.")
            if counts["failed"] or not lines:
                kind = "failed" if total or not states else states[0] or ""
                lines.append(f"{done.capitalize()} {counted(counts['failed'], kind)}.")
        if total or not errors:
            print(json.dumps({done: total}) if self.as_json else "\n".join(map(printable, lines)))
        if errors:
            raise UsageError("; ".join([*errors, *problems]))
        return fail("jobs", "; ".join(problems), 1) if problems else 0

    def _targets(self, action: Action, targets: list[str]) -> tuple[list[JobState | None], list[str]]:
        """Return the states, of which None means all unfinished ones, and the ids."""
        states, ids, allowed = dict["JobState | None", None](), dict[str, None](), JobBrowser.states_for[action]
        for target in targets:
            if (word := state_word(target)) == "all":
                states[None if action == "cancel" else "failed"] = None
            elif word in allowed:
                states[word] = None
            elif word in JOB_STATES:
                raise UsageError(f"--{action} takes an id, {', '.join(allowed)} or all (got {target!r})")
            elif self.match:
                raise UsageError(f"--match needs a state or all, as in --{action} all (got {target!r})")
            else:
                ids[stored_id(target)] = None
        return [None] if None in states else [*states], [*ids]

    async def _change_all(self, selection: JobSelection, action: Action, counter: JobSelection) -> None:
        def progress() -> str:
            total = f"{selection.searched:,} searched" if self.match else f"{counter.count:,}"
            is_large = max(selection.searched, counter.count) > _MIN_PROGRESS and selection.searched > 0
            return f"{_DONE[action].capitalize()} {selection.count:,} of {total}..." if is_large else ""

        if not self.match:
            await counter.count_step()
        selection.on_step = Progress(progress, delay=0.0)
        await selection.change_step(action)

    async def _change_one(self, monitor: JobMonitor, only: JobStatus | None, action: Action, id: str) -> Changed:
        """Raises `NotChanged`, with the whole message."""
        browser, definition = JobBrowser(monitor), route_of(self.app).registry.jobs.get(id)
        is_running = False
        if action == "cancel":
            await browser.control("Cancelling a job")
            is_running = any(each.state == "running" for each in await browser.summaries([id]))
        is_schedule = action == "retry" and definition is not None and definition.cron is not None
        jobs = [await self.named(monitor, id)] if is_schedule else await browser.candidates(id)
        for job in jobs:
            if only is not None and job.channel != only.channel:
                continue
            try:
                changed = await browser.change(action, job, id)
                return changed._replace(state="running") if is_running else changed
            except NotChanged as error:
                if error.state == "failed":
                    raise
        found = None
        try:
            found = await self.find(monitor, only, id)
        except UsageError as error:
            if action == "cancel":
                raise NotChanged(None, str(error)) from None
        if found is None:
            advice = f"list them with: {self.command('--failed')}"
            if not self.name and (names := get_close_matches(id, [job.name for job in await monitor.jobs()], 1)):
                advice = f"for all failed jobs of that name, use: {self.command(names[0], f'--{action}', 'all')}"
            raise NotChanged(None, f"no failed job has the id {id!r}; {advice}")
        if action == "cancel":
            raise NotChanged(None, f"job {found.id} has already finished: its state is {found.state}")
        reason = f". {found.reason.text}" if found.reason else ""
        raise NotChanged(None, f"no failed job has the id {id!r}; that job is {found.state}{reason}")
