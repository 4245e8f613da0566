"""Select jobs by name, state and text, and list, count, retry, discard or cancel them in bounded steps.

Invariants:
- An action applies only to jobs that were in the selection when it began, and to each at most once. A step reads a
  page, drops the jobs that have changed since that time, and then writes those that are still as it has read them.
- All progress is in the `Cursor`, so that the requests of one action can reach different processes.

Design: The text is matched here and not in the database, which has neither the decoded arguments nor their masks.
"""

from __future__ import annotations

from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Callable, Sequence
from math import inf
from typing import Final, NamedTuple, final

import msgspec
import trio

from actors._jobs._queues import is_held
from actors._jobs.etcd._values import FIRST_LETTER, Letter, LettersInUse
from actors._jobs.table._control import OLDEST, START, UNFINISHED_STATES, WHOLE, Action, JobDetails, JobState, Position
from actors._jobs.table._transfers import finish_import
from lifecycle._util._struct import Struct, replace

from ._view import LISTED_BYTES, JobView, Search
lazy from ._browser import JobBrowser
lazy from ._status import JobStatus

STEP: Final = 500
"""The rows that one step reads, and at most changes."""
_LETTER_STEP: Final = 100
_LETTERS_TO_CHANGE: Final = 10
"""Changing one dead letter takes many calls."""
_SLICE_BYTES: Final = 8192
"""A search lets other tasks run after it has decoded this much."""

STATES_FOR: Final[dict[Action, tuple[JobState, ...]]] = {
    "retry": ("failed", "retrying", "scheduled"),
    "discard": ("failed",),
    "cancel": UNFINISHED_STATES,
}

_ALL_UNFINISHED: Final[tuple[JobState, ...]] = ("scheduled", "retrying", "waiting", "running")
"""The order in which jobs move. An action then reads the first three again, for those that have left "running"."""


class Cursor(Struct, frozen=True, array_like=True):
    """The start time and the current position of an action or a count."""

    began: float
    """By the job table's clock."""
    revision: int
    """That of the store, for dead letters, which have no time."""
    phase: int = -1
    queue: str = ""
    letter: tuple[int, str] | None = None
    """The last dead letter of the queue's channel, or None after all."""
    row: str | None = None
    """Likewise, the `Position` of its last row."""

    def text(self) -> str:
        """Return it as a value for a URL."""
        return urlsafe_b64encode(msgspec.json.encode(self)).decode()

    @staticmethod
    def parse(text: str) -> Cursor:
        """Reverse `text`. Raises `ValueError`."""
        try:
            cursor = msgspec.json.decode(urlsafe_b64decode(text), type=Cursor)
            Position.parse(cursor.row or "")
        except msgspec.MsgspecError, ValueError:
            raise ValueError("after must be the value from the previous response") from None
        return cursor


class _Page(NamedTuple):
    job: JobStatus
    rows: Sequence[JobDetails] = ()
    letters: Sequence[Letter] | None = ()
    """None stands for all dead letters of its channel."""


@final
class JobSelection:
    """The jobs of one queue or all, in one state or all, that match `texts`; see `Search`.

    For an action, no state means all unfinished ones. The constructor raises `ValueError`. Methods raise like those of
    `JobBrowser`, and end their step after about `seconds`. An object serves one listing, one count or one action.
    """

    def __init__(
        self, browser: JobBrowser, job: JobStatus | None, state: JobState | None, texts: Sequence[str], after: str
    ) -> None:
        self.searched = 0
        """The jobs that it has read."""
        self.count = 0
        """The jobs that it has counted or changed."""
        self.running = 0
        """The cancelled jobs that were running."""
        self.problems: list[str] = []
        """One message for each queue in which the action has skipped jobs."""
        self.on_step: Callable[[], None] = lambda: None
        """A progress callback, called once per step."""
        self._browser, self._monitor = browser, browser.monitor
        self._job = job
        self._state: JobState | None = state
        self._search = Search(texts) if texts else None
        self._cursor = Cursor.parse(after) if after else None
        self._queues = None if job is None else [job]
        self._room: dict[str, int] = {}

    @property
    def after(self) -> str:
        """The value with which another object continues the count or the action."""
        return "" if self._cursor is None else self._cursor.text()

    @property
    def start(self) -> str:
        """The `after` of an action on no other jobs than those that this one has counted."""
        return "" if self._cursor is None else Cursor(self._cursor.began, self._cursor.revision).text()

    # -- reading

    async def newest(
        self, limit: int, after: Position = START, seconds: float = inf, prefix: int = LISTED_BYTES
    ) -> tuple[list[JobView], Position | None]:
        """Return up to `limit` jobs, newest first, and where to continue, if anywhere. A search may have none yet."""
        if self._state == "failed" and not self._monitor.can_have_table:
            return await self._page_of_letters(limit, after, prefix)
        control, found = await self._browser.control("Listing jobs that have not failed"), list[JobDetails]()
        queue, until = None if self._job is None else self._job.channel, trio.current_time() + seconds
        next_after = None
        while control is not None and next_after is None:
            size, read = (STEP, WHOLE) if self._search else (min(STEP, limit + 1 - len(found)), prefix)
            if not (rows := await control.newest(queue, self._state, size, after, read)):
                break
            after = rows[-1].position
            self.on_step()
            found += [_cut(each, prefix) for each in await self._matching(rows)]
            if len(found) > limit or (self._search and trio.current_time() >= until):
                next_after = found[limit - 1].position if len(found) > limit else after
        return await self._browser.views(found[:limit]), next_after

    async def _page_of_letters(self, limit: int, after: Position, prefix: int) -> tuple[list[JobView], Position | None]:
        """Like `newest`, on etcd. Dead letters cannot be read backward, so a position is the number to skip."""
        start = 0 if after == START else max(0, int(after.time))
        found = await self.last_failed((end := start + limit) + 1, prefix)
        return found[start:end], Position(end, end, "") if len(found) > end else None

    async def last_failed(self, limit: int, prefix: int = LISTED_BYTES) -> list[JobView]:
        """Return the last failed jobs of each queue, newest first. It reads all of those that are in channels."""
        if self._monitor.can_have_table and len(rows := (await self.newest(limit, prefix=prefix))[0]) == limit:
            return rows
        found: dict[str, list[JobView]] = {}
        while (page := await self._next_page(None, prefix)) is not None:
            found[page.job.name] = [*found.get(page.job.name, ()), *self._views(page, prefix)][-limit:]
        return [each for views in found.values() for each in reversed(views)][:limit]

    async def oldest_failed(self, limit: int, prefix: int = LISTED_BYTES) -> list[JobView]:
        """Return the first failed jobs, queue by queue. `count_step` then adds the others to `count`."""
        found = list[JobView]()
        while len(found) < limit and (page := await self._next_page(None, prefix, limit - len(found))) is not None:
            found += self._views(page, prefix)
        self.count += len(found)
        return [each.as_dead_letter() for each in found[:limit]]

    async def count_step(self, seconds: float = inf) -> bool:
        """Add to `count`, and return whether it is complete."""
        if self._search is None:
            await self.begin()
            jobs = [each for each in await self._monitor.jobs() if self._job is None or each.name == self._job.name]
            self.count = sum(job.states[state] for job in jobs for state in self._states(None))
            return True
        until = trio.current_time() + seconds
        while (page := await self._next_page(None, 0)) is not None:
            self.count += len(page.rows) + len(page.letters or ())
            if trio.current_time() >= until:
                return False
        return True

    def _views(self, page: _Page, prefix: int) -> list[JobView]:
        definition = self._monitor.definition(page.job.channel)
        letters = [JobView.of_letter(each, page.job.name, definition) for each in page.letters or ()]
        return [*letters, *(JobView.of_row(_cut(each, prefix), page.job.name, definition) for each in page.rows)]

    # -- changing

    async def change_step(self, action: Action, seconds: float = inf) -> bool:
        """Apply an action to more of the jobs, and return whether it is complete. A full queue is a `problem`."""
        until = trio.current_time() + seconds
        while (page := await self._next_page(action, 0)) is not None:
            try:
                if page.rows:
                    self.count += await self._change_rows(action, page.job, page.rows)
                elif page.letters is None or page.letters:
                    self.count += await self._change_letters(action, page.job, page.letters)
            except LettersInUse:
                self._leave(self._browser.busy(page.job))
            if trio.current_time() >= until and (page.rows or self._search):
                return False
        return True

    async def _change_letters(self, action: Action, job: JobStatus, letters: Sequence[Letter] | None) -> int:
        monitor, is_retry, count, is_full = self._monitor, action == "retry", 0, False
        channels = await monitor.channels()
        if channels is not None and letters is not None:
            count, is_full = await channels.change(job.channel, letters, retry=is_retry)
        elif channels is not None:
            count, is_full = await channels.change_all(job.channel, await monitor.revision(), retry=is_retry)
        if letters is None and (table := await monitor.table()) is not None:
            await finish_import(monitor.stores.control, table, monitor.name, job.channel)
        if is_full:
            self.problems.append(self._browser.full(job, has_channel=True))
            self._advance(letter=None)
        return count

    async def _change_rows(self, action: Action, job: JobStatus, rows: Sequence[JobDetails]) -> int:
        table, queue = await self._monitor.table(), job.channel
        assert table is not None
        if action == "retry" and self._state == "failed":
            if self._room.get(queue, 0) < len(rows):  # Counting a queue reads all of its jobs.
                self._room[queue] = sum(max(0, each.capacity - each.unfinished) for each in await table.queues(queue))
            if self._room[queue] < len(rows):
                rows = rows[: self._room[queue]]
                self._leave(self._browser.full(job, has_channel=False))
            self._room[queue] -= len(rows)
        if self._state is None:  # They are selected in whatever unfinished state they have reached.
            count = await table.control.cancel(queue, [each.job.id for each in rows])
        else:
            count = await table.control.change(action, queue, rows)
        self.running += count if rows and rows[0].state == "running" else 0
        return count

    def _leave(self, problem: str) -> None:
        """Skip the rest of a queue. That must not keep the action from the others."""
        self.problems.append(problem)
        self._advance(letter=None, row=None)

    # -- the steps

    def _states(self, action: Action | None) -> tuple[JobState, ...]:
        if self._state is not None:
            return (self._state,)
        return _ALL_UNFINISHED if action is None else (*_ALL_UNFINISHED, *_ALL_UNFINISHED[:-1])

    async def begin(self) -> Cursor:
        """Fix the time at which the jobs are selected, unless a step has done so."""
        if self._cursor is None:
            if self._state != "failed":
                await self._browser.control("Selecting jobs that have not failed")
            table = await self._monitor.table()
            self._cursor = Cursor(0.0 if table is None else await table.now(), await self._monitor.revision())
        return self._cursor

    def _advance(self, **changes: object) -> None:
        assert self._cursor is not None
        self._cursor = replace(self._cursor, **changes)

    async def _next_page(self, action: Action | None, prefix: int, limit: int = STEP) -> _Page | None:
        """Read the next jobs, and return those that are selected, or None at the end. Failed jobs go oldest first."""
        cursor = await self.begin()
        self.on_step()
        if self._queues is None:
            jobs = await self._monitor.jobs()
            self._queues = [job for job in jobs if (job.failed if self._state == "failed" else job.has_rows)]
            self._queues.sort(key=lambda job: job.channel)
        for phase, state in enumerate(self._states(action)):
            for job in self._queues:
                if (phase, job.channel) > (cursor.phase, cursor.queue):
                    letter, row = (FIRST_LETTER, OLDEST.text()) if state == "failed" else (None, "")
                    cursor = self._cursor = replace(cursor, phase=phase, queue=job.channel, letter=letter, row=row)
                if (phase, job.channel) != (cursor.phase, cursor.queue):
                    continue
                if cursor.letter is not None:
                    return _Page(job, letters=await self._letters(action, job, cursor.letter, cursor.revision))
                if cursor.row is not None:
                    size, read = (STEP, WHOLE) if self._search else (min(STEP, limit), prefix)
                    rows = await self._rows(job, state, Position.parse(cursor.row), cursor.began, size, read)
                    if action == "retry":  # A held job must not start before its transaction has committed.
                        rows = [row for row in rows if not is_held(row)]
                    return _Page(job, await self._matching(rows))
        return None

    async def _letters(
        self, action: Action | None, job: JobStatus, after: tuple[int, str], revision: int
    ) -> list[Letter] | None:
        if action is not None and self._search is None:  # A channel moves whole batches much faster.
            self._advance(letter=None)
            return None
        found, definition, last = list[Letter](), self._monitor.definition(job.channel), None
        channels = await self._monitor.channels()
        for letter in await channels.letters(job.channel, _LETTER_STEP, after) if channels else ():
            if letter.position[0] > revision or (action is not None and len(found) == _LETTERS_TO_CHANGE):
                break
            self.searched, last = self.searched + 1, letter.position
            if self._search is None or self._search.matches(JobView.of_letter(letter, job.name, definition)):
                found.append(letter)
        self._advance(letter=last)
        return found

    async def _rows(
        self, job: JobStatus, state: JobState, after: Position, began: float, limit: int, prefix: int
    ) -> list[JobDetails]:
        rows = list[JobDetails]()
        if (table := await self._monitor.table()) is not None and state == "failed":
            rows = await table.control.oldest_failed(job.channel, limit, after, prefix)
        elif table is not None:
            rows = await table.control.newest(job.channel, state, limit, after, prefix)
        last = rows[-1].position if rows else None
        if state == "failed" and rows and _is_later(rows[-1].job.at, began, rows[-1].now):
            last = Position(rows[-1].now + 1, rows[-1].now + 1, "")  # Jobs can fail faster than they are read.
        self._advance(row=last and last.text())
        if self._state is None:  # An earlier phase has flagged a job that was starting.
            return [row for row in rows if not (row.is_cancelled or _is_later(row.job.enqueued_at, began, row.now))]
        return [row for row in rows if not _is_later(_changed_at(row), began, row.now)]

    async def _matching(self, rows: Sequence[JobDetails]) -> Sequence[JobDetails]:
        self.searched += len(rows)
        if self._search is None:
            return rows
        found, size = list[JobDetails](), 0
        for row in rows:
            if self._search.matches(self._browser.view(row)):
                found.append(row)
            if (size := size + row.size + 100) > _SLICE_BYTES:
                size = 0
                await trio.lowlevel.checkpoint()
        return found


def _is_later(time: float, began: float, now: float) -> bool:
    """A time in the future is from another clock, and so also from before the action."""
    return began < time <= now + 1


def _changed_at(details: JobDetails) -> float:
    """Return when a job got its state, as far as its row says."""
    row = details.job
    if details.state == "failed":
        return row.at
    ended_at = row.attempts[-1].ended_at if row.attempts else None
    return max(row.enqueued_at if details.is_delayed else row.at, details.started_at or 0.0, ended_at or 0.0)


def _cut(details: JobDetails, prefix: int) -> JobDetails:
    """Return a row as a read with `prefix` would."""
    return replace(details, job=replace(details.job, arguments=details.job.arguments[:prefix]))
