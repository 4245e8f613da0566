"""The job table in a PostgreSQL database: it encodes the arguments of the stored routines and calls them."""

import json
from collections.abc import AsyncGenerator, Callable, Collection, Sequence
from contextlib import asynccontextmanager, suppress
from math import inf
from struct import Struct
from typing import Final, final

from leases import LeasesError, NewerFormat, NotAStore, OutcomeUnknown
from leases._sql.postgres._binary import bigint, bigint_array, boolean, decode_rows, double
from leases._sql.postgres._repair import LOST_ROW_ADVICE
lazy from leases._sql.postgres._pool import CallKind, ConnectionPool
lazy from leases.postgres._session import Session

from .. import _values
from .._values import (
    Cleanup,
    HeldJob,
    Inserted,
    NewJob,
    QueueDeclaration,
    QueueRecord,
    State,
    StoredJob,
    WorkerDeclaration,
)
from . import _admin_routines
from ._cleanup import Cleaner
from ._control import COUNTING_TIME, RETRY_STEP, PostgresControl
from ._encoding import Reader, finished_columns, job_columns, text, texts, unescape, workers_by_queue
from ._floors import MIN_RANK
from ._hints import JOB_CHANNEL, NOTIFY, Hints
from ._insert import (
    COUNTING_INSERT,
    FIRST_FULL,
    INSERT_ALL,
    counting_arguments,
    first_full_arguments,
    insert_all_arguments,
    inserted,
    plain_insert,
    refused_ids,
)
from ._schema import CREATION, HAS_TABLES, MISSING_PRIVILEGES, REPAIR, SELECT_FORMAT
from ._worker import PostgresWorker
lazy from .._control import JobDetails
lazy from .._ends import EndMessage
lazy from .._protocol import WorkerSession

STEP: Final = 1000
"""The most jobs that one transaction changes for an operator."""

_SETUP_ADVICE: Final = "to create the job tables and their routines, run `tenure migrate URL` as the schema's owner"

_READ_FIRST_FOR: Final = 10.0
"""Seconds after a refusal for which the batches for that queue look for room before they write."""

_DISCARD_STEP: Final = Struct("!dq")  # its start, jobs


async def open_jobs(session: Session, app: str, *, create: bool) -> PostgresJobs | None:
    """Check and repair the job tables. Create them if they are missing and `create` is true."""
    run, uid = session.pool.run, session.uid
    if not await REPAIR.run(session.pool, session.url, HAS_TABLES):
        if not create:
            return None
        await session.create(CREATION, _SETUP_ADVICE)
    await session.check_privileges(MISSING_PRIVILEGES)

    async def read_id() -> str:
        return check_format(uid, decode_rows(await run("open", SELECT_FORMAT, ())))

    tables_id, session.check_borrower_format = await read_id(), read_id
    return PostgresJobs(session, app, tables_id)


def check_format(uid: str, rows: Sequence[Sequence[object]]) -> str:
    """Return the id of the tables from the rows of `SELECT_FORMAT`. Raises `NewerFormat` or `NotAStore`."""
    if len(rows) != 1 or not isinstance(found := rows[0][0], int) or found < 1:
        raise NotAStore(uid, f"the table tenure_job_meta must have one row; {LOST_ROW_ADVICE}")
    if found > _values.FORMAT:
        raise NewerFormat(uid, "tenure_job_meta", found, _values.FORMAT)
    return str(rows[0][1])


@final
class PostgresJobs:
    """A `JobStore` on the connections of a `Session`. See that protocol for its methods.

    `BlockingPostgres` calls the inserts, `read`, `write` and `announce_rescan` without Trio, from many threads.
    """

    def __init__(self, session: Session, app: str, tables_id: str) -> None:
        self.uid: str = session.uid
        self.pool: ConnectionPool = session.pool
        self.hints: Hints = Hints(tables_id, app)
        self.control: PostgresControl = PostgresControl(self)
        self._session = session
        self._app = app
        self._encoded_app = text(app)
        self._cleaner = Cleaner(self, session)
        self._refused_at: dict[str, float] = {}  # by queue, the last time at which it lacked room for a batch

    @property
    def can_listen(self) -> bool:
        listen = self._session.url.listen
        return self.pool.is_direct if listen is None else listen

    async def write(
        self, operation: str, sql: str, *arguments: bytes | None, kind: CallKind = "ordinary", extra_time: float = 0.0
    ) -> Reader:
        """Call a procedure, which commits."""
        parameters = self._encoded_app, *arguments, bigint(self.pool.lock_timeout())
        result = await self._session.run_write(operation, sql, parameters, kind, extra_time)
        return Reader(result.get_value(0, 0) or b"")

    async def read(
        self, operation: str, sql: str, *arguments: bytes | None, kind: CallKind = "bulk", extra_time: float = 0.0
    ) -> Reader:
        """Call a function."""
        return Reader.of(await self._session.rows(operation, sql, (self._encoded_app, *arguments), kind, extra_time))

    def report_ends_to(self, add: Callable[[EndMessage], None]) -> None:
        """Do nothing, because the entities are in the same database."""

    def admit_in_memory(self, jobs: Sequence[NewJob]) -> None:
        raise AssertionError("the entities are in the same database")

    async def announce_admitted(self, hints: Collection[str | None]) -> None:
        await self.announce(self.hints.words_for(hints))

    # -- hints

    async def announce(self, words: Collection[bytes]) -> None:
        """Send those words of a hint whose window is not open."""
        if hint := self.hints.take(words, self.pool.waits.now()):
            await self._notify(hint, "ordinary")

    async def announce_rescan(self, kind: CallKind = "ordinary") -> None:
        await self._notify(self.hints.rescan, kind)

    async def _notify(self, hint: bytes, kind: CallKind) -> None:
        """If it fails, other processes find the jobs by polling."""
        self.pool.listener.notify_locally(JOB_CHANNEL, hint)
        with suppress(LeasesError):
            await self._session.notifier.write(
                lambda: self.pool.run("notify", NOTIFY, (hint,), kind=kind), self.pool.waits.checkpoint
            )

    # -- producers and workers

    async def declare(self, queues: Sequence[QueueDeclaration]) -> None:
        rows = sorted(queues, key=lambda queue: text(queue.name))
        has_changed = await self.write(
            "declare",
            _admin_routines.DECLARE,
            texts([queue.name for queue in rows]),
            bigint_array([queue.capacity for queue in rows]),
            bigint_array([-1 if queue.max_running is None else queue.max_running for queue in rows]),
            bigint_array([queue.is_served for queue in rows]),
        )
        if has_changed:  # A limit may be higher.
            await self.announce([self.hints.survey])

    async def insert(self, jobs: Sequence[NewJob]) -> Collection[str]:
        if not jobs:
            await self.pool.waits.checkpoint()
            return []
        words = self.hints.words(jobs)
        refused: list[str] = []
        if len(jobs) > 1 and len({job.queue for job in jobs if job.lock_key}) > 1:
            # The plain insert can skip some queues, whose jobs would then lose their places in the line for a key.
            stored = len((await self.insert_all(jobs)).ids)
        else:
            unshared = self.hints.take_unshared(words, self.pool.waits.now())
            stored = await self._insert_plainly(jobs, words, unshared)
            if unshared and stored == len(jobs):
                return refused
        if stored < len(jobs):
            arguments = counting_arguments(self._app, jobs)[1:]
            try:
                reply = await self.write("enqueue", COUNTING_INSERT, *arguments, extra_time=COUNTING_TIME)
            except LeasesError as error:
                if not stored or isinstance(error, OutcomeUnknown):
                    raise
                # Any other error would tell the callers that their jobs are safe to enqueue again.
                raise OutcomeUnknown(self.uid, "enqueue", f"only a part of a batch was stored ({error})") from error
            if refused := refused_ids(jobs, reply.take(len(reply))):
                ids = set(refused)
                words = self.hints.words([job for job in jobs if job.id not in ids])
        await self.announce(words)
        return refused

    async def insert_all(self, jobs: Sequence[NewJob]) -> Inserted:
        if not jobs:
            await self.pool.waits.checkpoint()
            return Inserted([])
        if self._refused_at and (full_queue := await self._first_full(jobs)):
            result = Inserted([], full_queue)
        else:
            arguments = insert_all_arguments(self._app, jobs, self.pool.random())[1:]
            result = inserted(jobs, await self.write("enqueue", INSERT_ALL, *arguments, extra_time=COUNTING_TIME))
        if result.full_queue:
            self._refused_at[result.full_queue] = self.pool.waits.now()
        else:  # Also for a duplicate, which a claim may have skipped while it was locked.
            await self.announce(self.hints.words(jobs))
        return result

    async def _first_full(self, jobs: Sequence[NewJob]) -> str:
        """Look for room with a read if a queue has just lacked it, because a refused insert leaves dead rows."""
        recently = self.pool.waits.now() - _READ_FIRST_FOR
        if all(self._refused_at.get(job.queue, -inf) < recently for job in jobs):
            return ""
        reply = await self.read("enqueue", FIRST_FULL, *first_full_arguments(jobs), extra_time=COUNTING_TIME)
        return reply.text() if reply else ""

    async def _insert_plainly(self, jobs: Sequence[NewJob], words: Collection[bytes], unshared: bytes) -> int:
        """Return the number of jobs that it has stored."""
        if self.pool.has_transaction_timeout:
            return 0  # The statement would wait for a locked table before it could turn that off.
        luck = self.pool.random()
        if jobs[0].capacity * luck <= _values.COUNT_EVERY:
            return 0  # Unless an operator has raised its capacity, the statement would skip this job.
        session, hint, stored = self._session, unshared or self.hints.take(words, self.pool.waits.now()), 0

        async def send(hint: bytes) -> int:
            sql, parameters = plain_insert(self._app, jobs, luck, self.pool.lock_timeout(), hint)
            return (await session.run_write("enqueue", sql, parameters)).command_tuples or 0

        if not hint:
            return await send(b"")
        try:
            stored = await session.notifier.write(lambda: send(hint), lambda: send(b""))
        finally:
            if stored == len(jobs):
                self.pool.listener.notify_locally(JOB_CHANNEL, hint)
            else:
                self.hints.put_back(hint)
        return stored

    @asynccontextmanager
    async def worker(self, worker: WorkerDeclaration) -> AsyncGenerator[WorkerSession]:
        yield PostgresWorker(self, worker)

    async def clean_up(self) -> Cleanup:
        return await self._cleaner.clean_up()

    # -- operators

    async def queues(self, name: str | None = None) -> list[QueueRecord]:
        arguments = None if name is None else text(name), double(_values.WORKER_TTL)
        reply = await self.read("queues", _admin_routines.QUEUES, *arguments, extra_time=COUNTING_TIME)
        records, workers = json.loads(reply.take(len(reply)))
        serving = workers_by_queue(workers)
        for record in records:
            record["workers"] = tuple(serving.get(record["name"], ()))
            record["name"], record["settings"] = (unescape(record[key].encode()) for key in ("name", "settings"))
        return sorted([QueueRecord(**record) for record in records], key=lambda record: record.name)

    async def apps(self) -> list[str]:
        return sorted((await self.read("apps", _admin_routines.APPS)).numbers_by_text())

    async def queue_ids(self) -> dict[str, int]:
        return (await self.read("queues", _admin_routines.QUEUE_IDS)).numbers_by_text()

    async def configure(
        self, queue: str, *, capacity: int | None = None, max_failed: int | None = None, settings: str | None = None
    ) -> bool:
        limits = [None if limit is None else bigint(limit) for limit in (capacity, max_failed)]
        arguments = text(queue), *limits, None if settings is None else text(settings)
        return bool((await self.write("configure", _admin_routines.CONFIGURE, *arguments)).number())

    async def get(self, queue: str, id: str) -> StoredJob | None:
        reply = await self.read("get", _admin_routines.GET, text(queue), text(id))
        return reply.job() if reply else None

    async def queue_of_failed(self, id: str) -> str | None:
        reply = await self.read("get", _admin_routines.QUEUE_OF_FAILED, text(id))
        return reply.text() if reply else None

    async def page(self, queue: str, state: State, limit: int, after: StoredJob | None = None) -> list[StoredJob]:
        rank, at, job_id = (MIN_RANK, -inf, "") if after is None else (-after.priority, after.at, after.id)
        arguments = text(queue), bigint(state), bigint(limit), bigint(rank), double(at), text(job_id)
        return (await self.read("page", _admin_routines.PAGE, *arguments)).rest(Reader.job)

    async def retry(self, queue: str) -> int:
        total = 0
        progress: tuple[bytes | None, ...] = None, None
        while True:
            arguments = text(queue), None, *progress, bigint(STEP)
            reply = await self.write("retry", _admin_routines.RETRY, *arguments, kind="bulk", extra_time=COUNTING_TIME)
            started, room, count = reply.fields(RETRY_STEP)
            total, progress = total + count, (double(started), bigint(room))
            if count:
                await self.announce([self.hints.word(queue), self.hints.survey])
            if not (count and room):
                return int(total)

    async def discard(self, queue: str, *, failed: bool, id: str | None = None) -> int:
        total, job_id, started = 0, None if id is None else text(id), None
        while True:
            arguments = text(queue), boolean(failed), job_id, None if started is None else double(started), bigint(STEP)
            reply = await self.write("discard", _admin_routines.DISCARD, *arguments, kind="bulk")
            started, count = reply.fields(_DISCARD_STEP)
            total += count
            if count and not failed:  # It may have freed lock keys.
                await self.announce_rescan()
            if not count or id is not None:
                return int(total)

    async def delete(self, queue: str) -> bool:
        await self._discard_all(queue)  # first, so that an interrupted call leaves no jobs without a queue
        arguments = text(queue), double(_values.WORKER_TTL)
        existed = (await self.write("delete", _admin_routines.DELETE_QUEUE, *arguments)).number()
        await self.announce_rescan()  # A held job may have had a lock key.
        await self._discard_all(queue)  # A busy queue is never empty. Later inserts create it again.
        return bool(existed)

    async def _discard_all(self, queue: str) -> None:
        await self.discard(queue, failed=False)
        await self.discard(queue, failed=True)

    # -- transfers

    async def now(self) -> float:
        return (await self.read("now", _admin_routines.NOW)).number() / 1e6

    async def restore(self, jobs: Sequence[StoredJob], capacity: int) -> int:
        arguments = *job_columns(jobs), bigint(capacity), None, None
        if count := (await self.write("restore", _admin_routines.COPY, *arguments, kind="bulk")).number():
            await self.announce_rescan()
        return count

    async def restore_finished(self, jobs: Sequence[JobDetails]) -> None:
        await self.write("restore", _admin_routines.COPY_FINISHED, *finished_columns(jobs), kind="bulk")

    async def hold(self, jobs: Sequence[StoredJob], capacity: int, source: str, token: int) -> None:
        arguments = *job_columns(jobs), bigint(capacity), text(source), bigint(token)
        await self.write("hold", _admin_routines.COPY, *arguments, kind="bulk")

    async def hold_stored(self, queue: str, limit: int, source: str, token: int) -> list[StoredJob]:
        arguments = text(queue), bigint(limit), text(source), bigint(token), double(_values.WORKER_TTL)
        return (await self.write("hold", _admin_routines.HOLD_STORED, *arguments, kind="bulk")).rest(Reader.job)

    async def held(self, source: str | None = None) -> list[HeldJob]:
        reply = await self.read("held", _admin_routines.HELD_JOBS, None if source is None else text(source))
        return reply.rest(lambda reader: HeldJob(reader.job(), reader.text(), reader.number()))

    async def release_held(self, ids: Collection[str], token: int | None = None) -> None:
        arguments = texts(sorted(ids)), None if token is None else bigint(token)
        await self.write("release", _admin_routines.RELEASE_HELD, *arguments, kind="bulk")
        await self.announce_rescan()

    async def drop_held(self, source: str, below: int, ids: Collection[str] | None = None) -> None:
        arguments = text(source), bigint(below), None if ids is None else texts(ids)
        if (await self.write("drop", _admin_routines.DROP_HELD, *arguments, kind="bulk")).number():
            await self.announce_rescan()
