"""The base class of the `tenure jobs` commands: arguments, job lookup and selection, and progress output."""

from __future__ import annotations

import shlex
import sys
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from difflib import get_close_matches
from typing import Final, final

import attrs

from actors._jobs._framework import Framework
from actors._jobs._store import open_app_store
from actors._jobs.monitor import (
    JobBrowser,
    JobMonitor,
    JobSelection,
    JobStatus,
    JobView,
)
from actors.app._internals import route_of
from actors.cli._format import printable
from actors.cli._help import UsageError
from lifecycle._util._redact import redact
lazy from actors._jobs.table._control import JobState
lazy from actors.app import App

from ._jobs_text import counted

_SPELLINGS: Final = {"canceled": "cancelled"}


@attrs.frozen(kw_only=True)
class JobsCommand(ABC):
    """One call of `tenure jobs`: the app, the URL of its store, and the parsed arguments."""

    app: App
    url: str
    target: str
    name: str | None
    store: str | None
    state: str | None
    show: str | None
    failed: bool
    retry: list[str] | None
    discard: list[str] | None
    cancel: list[str] | None
    pause: list[str | bool] | None
    """The names of jobs, and True for `name`."""
    resume: list[str | bool] | None
    match: list[str]
    limit: int | None
    as_json: bool

    async def run(self) -> int:
        """Print the result and return the exit status. Raises `UsageError`, and channel and store errors."""
        async with open_app_store(self.url, self.app.name) as store:
            monitor = JobMonitor(store, route_of(self.app).registry.jobs)
            job = None if self.name is None else await self.named(monitor, self.name)
            return await self.execute(monitor, job)

    @abstractmethod
    async def execute(self, monitor: JobMonitor, job: JobStatus | None) -> int:
        """Like `run`, with the job that the arguments name."""

    async def named(self, monitor: JobMonitor, name: str) -> JobStatus:
        """Return a job by its name. Raises `UsageError`."""
        if (job := await monitor.named(name)) is None:
            if monitor.can_have_table and await JobBrowser(monitor).find(name, 0) is not None:
                raise UsageError(
                    f"{name!r} is a job's id; use: {attrs.evolve(self, name=None).command('--show', name)}"
                )
            names = [each.name for each in await monitor.jobs()]
            near = ", ".join(get_close_matches(name, names) or names)
            raise UsageError(f"{self.target} has no job named {name!r}" + (f"; try {near}" if near else ""))
        return job

    async def find(self, monitor: JobMonitor, job: JobStatus | None, id: str) -> JobView:
        """Return a call of `job`, or of any job, by its id. Raises `UsageError`."""
        found = await JobBrowser(monitor).find(id)
        if found is not None and job is not None and found.name not in (job.name, job.channel):
            raise UsageError(f"no call of {job.name} has the id {id!r}; it is a call of {found.name}")
        if found is None:
            what = "job" if job is None else f"call of {job.name}"
            raise UsageError(
                f"no {what} has the id {id!r}; it may have succeeded and expired, or been discarded. "
                f"List jobs with: {self.command('--list', 'all')}"
            )
        return found

    def command(self, *options: str) -> str:
        """Return the command line that applies `options` to the same jobs and store."""
        shown = redact(self.url) if self.store == self.url else self.store  # MODULE:APP needs no redaction.
        name, store = [self.name] if self.name else [], ["--store", shown] if shown else []
        return printable(shlex.join([*Framework.current.command("jobs", self.target), *name, *store, *options]))

    def select(self, monitor: JobMonitor, job: JobStatus | None, state: JobState | None) -> JobSelection:
        """Return the selection with `--match`. Raises `UsageError`."""
        try:
            selection = JobBrowser(monitor).select(job, state, self.match)
        except ValueError as error:  # An unset shell variable must not select all jobs.
            raise UsageError(f"invalid --match: {error}") from None
        if self.match:
            selection.on_step = Progress(lambda: f"Searched {counted(selection.searched)}...", delay=1.0)
        return selection

    def matching(self, *options: str) -> str:
        """Like `command`, with the same `--match`."""
        return self.command(*options, *(f"--match={text}" for text in self.match))


@final
class Progress:
    """Prints `text()` on standard error when it is called, after `delay` and then at most once a second."""

    def __init__(self, text: Callable[[], str], delay: float) -> None:
        self._text = text
        self._next_time = time.monotonic() + delay

    def __call__(self) -> None:
        if time.monotonic() >= self._next_time and (text := self._text()):
            self._next_time = time.monotonic() + 1
            print(text, file=sys.stderr, flush=True)


def state_word(text: str) -> str:
    """Return the usual spelling of a state."""
    return _SPELLINGS.get(word := text.strip().lower(), word)
