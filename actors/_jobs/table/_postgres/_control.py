"""`JobControl` on PostgreSQL: it encodes the arguments of the stored routines and calls them."""

import json
from collections.abc import Collection, Mapping, Sequence
from struct import Struct
from typing import Final, Protocol, final

from leases._sql.postgres._binary import bigint, bigint_array, boolean, double, double_array

from .. import _values
from .._control import (
    SELECTIONS,
    UNFINISHED_STATES,
    WHOLE,
    Action,
    JobDetails,
    JobState,
    JobSummary,
    Position,
    QueueOverview,
    Release,
    add_totals,
)
from . import _control_routines
from ._admin_routines import RETRY
from ._borrowed import RESERVE, Location
from ._encoding import Reader, text, texts, unescape, workers_by_queue
from ._insert import RELEASE, RENEW

COUNTING_TIME: Final = 30.0
"""Extra seconds for a call that counts whole queues."""

RETRY_STEP: Final = Struct("!dqq")  # its start, the room that is left, jobs
_TIME: Final = Struct("!d")


class Routines(Protocol):
    """Calls the stored routines for one app."""

    async def read(self, operation: str, sql: str, *arguments: bytes | None, extra_time: float = 0.0) -> Reader:
        """Call a function, and return its rows, concatenated."""
        ...

    async def write(self, operation: str, sql: str, *arguments: bytes | None) -> Reader:
        """Call a procedure, which commits."""
        ...

    async def announce_admitted(self, hints: Collection[str | None]) -> None:
        """See `JobStore`."""
        ...

    async def announce_rescan(self) -> None:
        """Tell the workers that any job may have become ready."""
        ...


@final
class PostgresControl:
    """A `JobControl`, whose docstrings apply."""

    def __init__(self, routines: Routines) -> None:
        self._routines = routines

    async def find(self, id: str, *, prefix: int = WHOLE) -> JobDetails | None:
        reply = await self._routines.read("get", _control_routines.FIND, text(id), bigint(prefix))
        return reply.details() if reply else None

    async def newest(
        self, queue: str | None, state: JobState | None, limit: int, after: Position, prefix: int = WHOLE
    ) -> list[JobDetails]:
        (states, causes), (at, job_id) = SELECTIONS[state], after.limit_for_at()
        reply = await self._routines.read(
            "list",
            _control_routines.NEWEST,
            *(None if queue is None else text(queue), bigint_array(states), bigint_array(causes), bigint(limit)),
            *(double(after.time), double(after.at), text(after.id), double(at), text(job_id), bigint(prefix)),
        )
        return reply.rest(Reader.details)

    async def summaries(self, queue: str, state: JobState | None, limit: int, after: Position) -> list[JobSummary]:
        return [each.summary() for each in await self.newest(queue, state, limit, after)]

    async def oldest_failed(self, queue: str, limit: int, after: Position, prefix: int = WHOLE) -> list[JobDetails]:
        arguments = text(queue), bigint(limit), double(after.at), text(after.id), bigint(prefix)
        return (await self._routines.read("list", _control_routines.OLDEST_FAILED, *arguments)).rest(Reader.details)

    async def change(self, action: Action, queue: str, jobs: Sequence[JobDetails]) -> int:
        jobs = [each for each in jobs if action != "cancel" or each.state in UNFINISHED_STATES]
        ids = [each.job.id for each in jobs]
        if action == "cancel":
            seen = {text(each.job.id).decode(): (each.runs, each.state == "running") for each in jobs}
            return await self._cancel(queue, ids, json.dumps(seen).encode())
        columns = bigint_array([each.job.state for each in jobs]), bigint_array([each.runs for each in jobs])
        arguments = text(queue), boolean(action == "retry"), texts(ids), *columns
        count = (await self._routines.write(action, _control_routines.CHANGE, *arguments)).number()
        if count and action == "retry":
            await self._routines.announce_rescan()
        return count

    async def cancel(self, queue: str, ids: Sequence[str]) -> int:
        return await self._cancel(queue, ids, None)

    async def _cancel(self, queue: str, ids: Sequence[str], seen: bytes | None) -> int:
        reply = await self._routines.write("cancel", _control_routines.CANCEL, text(queue), texts(ids), seen)
        count, has_passed_a_key = reply.number(), reply.number()
        if has_passed_a_key:
            await self._routines.announce_rescan()
        return count

    async def release(self, jobs: Sequence[Release]) -> None:
        ids, _, delays, dues = zip(*jobs, strict=True)
        reply = await self._routines.write("enqueue", RELEASE, texts(ids), double_array(delays), double_array(dues))
        await (self._routines.announce_rescan() if reply.number() else self._routines.announce_admitted([None]))

    async def renew(self, ids: Sequence[str]) -> dict[str, float]:
        reply = await self._routines.write("enqueue", RENEW, texts(ids))
        return dict(reply.rest(lambda reader: (reader.text(), reader.fields(_TIME)[0])))

    async def retry(self, queue: str, id: str) -> bool:
        reply = await self._routines.write("retry", RETRY, text(queue), text(id), None, None, bigint(1))
        if found := bool(reply.fields(RETRY_STEP)[2]):
            await self._routines.announce_rescan()
        return found

    async def has_room(self, queue: str) -> bool:
        reply = await self._routines.read("retry", _control_routines.HAS_ROOM, text(queue), extra_time=COUNTING_TIME)
        return bool(reply.number())

    async def reserve(self, queues: Mapping[str, tuple[int, int]]) -> tuple[Location, str]:
        """Prepare an insert on another connection. `queues` has each one's capacity, and the jobs that need room.

        Creates the missing queues. Returns the place of the tables, and the name of a queue that lacks room, if any.
        """
        names = sorted(queues, key=text)
        numbers = [bigint_array([queues[name][column] for name in names]) for column in (0, 1)]
        reply = await self._routines.write("enqueue", RESERVE, texts(names), *numbers)
        *location, full = json.loads(reply.take(len(reply)))
        return Location(*location), unescape(full.encode())

    async def set_paused(self, queue: str, capacity: int, *, is_paused: bool) -> None:
        operation, arguments = "pause" if is_paused else "resume", (text(queue), bigint(capacity), boolean(is_paused))
        await self._routines.write(operation, _control_routines.SET_PAUSED, *arguments)
        if not is_paused:
            await self._routines.announce_rescan()

    async def overview(self, queue: str | None, *, with_counts: bool) -> list[QueueOverview]:
        arguments = None if queue is None else text(queue), boolean(with_counts), double(_values.WORKER_TTL)
        reply = await self._routines.read("queues", _control_routines.OVERVIEW, *arguments, extra_time=COUNTING_TIME)
        records, workers, overdue, succeeded = json.loads(reply.take(len(reply)))
        serving, found = workers_by_queue(workers), dict[str, QueueOverview]()
        for record in records:
            name = record.pop("name")
            found[name] = QueueOverview(name=unescape(name.encode()), workers=tuple(serving.get(name, ())), **record)
        return sorted(add_totals(found, overdue, succeeded), key=lambda each: each.name)
