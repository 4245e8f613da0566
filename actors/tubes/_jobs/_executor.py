"""Execution of client commands against a job store."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, final

from transport.beanstalk import (
    Bury,
    Delete,
    Ignore,
    Kick,
    KickJob,
    PauseTube,
    Peek,
    PeekBuried,
    PeekDelayed,
    PeekReady,
    Put,
    Refused,
    RefusedPut,
    Release,
    Reserve,
    ReserveJob,
    ReserveWithTimeout,
    StatsJob,
    StatsTube,
    Touch,
    Use,
    Watch,
)
from transport.beanstalk import _replies as say

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

    from transport.beanstalk import Command

    from ._job import Job
    from ._store import TubeStore
    from ._tube import ClientState, Tube

MOST_REPLIES: Final = 256 * 1024
"""Total reply bytes after which the rest of a batch is deferred."""


def reserved(job: Job) -> bytes:
    """Build the `RESERVED` reply for a job."""
    return say.RESERVED % (job.id, len(job.body), job.body)


def job_figures(job: Job, now: float) -> bytes:
    """Build the reply to `stats-job`."""
    state = "ready" if job.state == "offered" else job.state
    left = int(max(0.0, job.due - now)) if state in ("reserved", "delayed") else 0
    return say.figures((
        ("id", job.id), ("tube", job.tube.name), ("state", state), ("pri", job.priority),
        ("age", int(now - job.created)), ("delay", job.delay), ("ttr", job.ttr), ("time-left", left),
        ("file", job.file), ("reserves", job.reserves), ("timeouts", job.timeouts), ("releases", job.releases),
        ("buries", job.buries), ("kicks", job.kicks),
    ))  # fmt: skip


def tube_figures(tube: Tube, now: float) -> bytes:
    """Build the reply to `stats-tube`."""
    left = int(max(0.0, tube.resumes - now)) if tube.is_paused else 0
    return say.figures((
        ("name", tube.name), ("current-jobs-urgent", tube.urgent), ("current-jobs-ready", tube.ready_jobs),
        ("current-jobs-reserved", tube.reserved), ("current-jobs-delayed", tube.delays),
        ("current-jobs-buried", len(tube.buried)), ("total-jobs", tube.total), ("current-using", len(tube.users)),
        ("current-watching", len(tube.watchers)), ("current-waiting", len(tube.waiting)),
        ("cmd-delete", tube.deletes), ("cmd-pause-tube", tube.pauses), ("pause", tube.pause),
        ("pause-time-left", left),
    ))  # fmt: skip


@final
class CommandExecutor:
    """A sans-I/O dispatcher from commands to a `TubeStore`.

    The session handles connection-level and server-wide commands itself.
    """

    __slots__ = ("_store", "_table")

    def __init__(self, store: TubeStore) -> None:
        self._store = store
        self._table: Mapping[type[object], Callable[[ClientState, Any], bytes | None]] = {
            Put: self._put,
            Use: self._use,
            Reserve: self._reserve,
            ReserveWithTimeout: self._reserve_with_timeout,
            ReserveJob: self._reserve_job,
            Delete: self._delete,
            Release: self._release,
            Bury: self._bury,
            Touch: self._touch,
            Watch: self._watch,
            Ignore: self._ignore,
            Peek: self._peek,
            PeekReady: self._peek_ready,
            PeekDelayed: self._peek_delayed,
            PeekBuried: self._peek_buried,
            Kick: self._kick,
            KickJob: self._kick_job,
            PauseTube: self._pause,
            StatsTube: self._stats_tube,
            StatsJob: self._stats_job,
            Refused: _refused,
            RefusedPut: _refused,
        }

    def answer(self, guest: ClientState, commands: Iterable[Command]) -> list[bytes]:
        """Execute commands in order and return their replies.

        Stops early when a reserve blocks (`guest.is_waiting`) or the replies exceed `MOST_REPLIES`. The session
        resubmits the remaining commands.
        """
        replies: list[bytes] = []
        table = self._table
        room = MOST_REPLIES
        for command in commands:
            reply = table[command.__class__](guest, command)
            if reply is None:
                break
            replies.append(reply)
            room -= len(reply)
            if room < 0:
                break
        return replies

    # ---------------------------------------------------------------- jobs

    def _put(self, guest: ClientState, command: Put) -> bytes:
        tube = guest.used
        assert tube is not None, "jobs are put where the guest's tube is"
        job = self._store.put(tube, command.priority, command.delay, command.ttr, command.body)
        return say.OUT_OF_MEMORY if job is None else say.INSERTED % job.id

    def _reserve(self, guest: ClientState, command: Reserve) -> bytes | None:
        return self._reserve_next(guest, waits=True)

    def _reserve_with_timeout(self, guest: ClientState, command: ReserveWithTimeout) -> bytes | None:
        return self._reserve_next(guest, waits=command.timeout > 0)

    def _reserve_next(self, guest: ClientState, *, waits: bool) -> bytes | None:
        store = self._store
        job = store.reserve(guest)
        if job is None:
            if store.is_deadline_soon(guest):
                return say.DEADLINE_SOON
            if waits:
                store.wait(guest)
                return None
            job = store.reserve_at_once(guest)
        return say.TIMED_OUT if job is None else reserved(job)

    def _reserve_job(self, guest: ClientState, command: ReserveJob) -> bytes:
        job = self._store.reserve_job(guest, command.id)
        return _done(job, say.NOT_FOUND) if job is None or job is False else reserved(job)

    def _delete(self, guest: ClientState, command: Delete) -> bytes:
        return say.DELETED if self._store.delete(guest, command.id) else say.NOT_FOUND

    def _release(self, guest: ClientState, command: Release) -> bytes:
        return _done(self._store.release(guest, command.id, command.priority, command.delay), say.RELEASED)

    def _bury(self, guest: ClientState, command: Bury) -> bytes:
        return _done(self._store.bury(guest, command.id, command.priority), say.BURIED)

    def _touch(self, guest: ClientState, command: Touch) -> bytes:
        return _done(self._store.touch(guest, command.id), say.TOUCHED)

    def _kick(self, guest: ClientState, command: Kick) -> bytes:
        assert guest.used is not None, "jobs are kicked where the guest's tube is"
        kicked = self._store.kick(guest.used, command.bound)
        return say.OUT_OF_MEMORY if kicked is None else say.KICKED_SOME % kicked

    def _kick_job(self, guest: ClientState, command: KickJob) -> bytes:
        return _done(self._store.kick_job(command.id), say.KICKED)

    # ---------------------------------------------------------------- inspection

    def _peek(self, guest: ClientState, command: Peek) -> bytes:
        return _found(self._store.jobs.get(command.id))

    def _peek_ready(self, guest: ClientState, command: PeekReady) -> bytes:
        return _found(None if guest.used is None else self._store.first_ready(guest.used))

    def _peek_delayed(self, guest: ClientState, command: PeekDelayed) -> bytes:
        return _found(None if guest.used is None else self._store.first_delayed(guest.used))

    def _peek_buried(self, guest: ClientState, command: PeekBuried) -> bytes:
        return _found(None if guest.used is None else self._store.first_buried(guest.used))

    def _stats_job(self, guest: ClientState, command: StatsJob) -> bytes:
        job = self._store.jobs.get(command.id)
        return say.NOT_FOUND if job is None else job_figures(job, self._store.now)

    def _stats_tube(self, guest: ClientState, command: StatsTube) -> bytes:
        tube = self._store.tubes.get(command.tube)
        return say.NOT_FOUND if tube is None else tube_figures(tube, self._store.now)

    # ---------------------------------------------------------------- tubes

    def _use(self, guest: ClientState, command: Use) -> bytes:
        self._store.use(guest, command.tube)
        return say.USING % command.tube

    def _watch(self, guest: ClientState, command: Watch) -> bytes:
        self._store.watch(guest, command.tube)
        return say.WATCHING % len(guest.watched)

    def _ignore(self, guest: ClientState, command: Ignore) -> bytes:
        self._store.ignore(guest, command.tube)
        return say.WATCHING % len(guest.watched)

    def _pause(self, guest: ClientState, command: PauseTube) -> bytes:
        tube = self._store.tubes.get(command.tube)
        if tube is None:
            return say.NOT_FOUND
        self._store.pause(tube, command.delay)
        return say.PAUSED


def _refused(guest: ClientState, command: Refused) -> bytes:
    return command.reply


def _done(done: bool | None, reply: bytes) -> bytes:
    """Map a store result to a reply. None means that the log has no space for the change."""
    if done is None:
        return say.OUT_OF_MEMORY
    return reply if done else say.NOT_FOUND


def _found(job: Job | None) -> bytes:
    return say.NOT_FOUND if job is None else say.FOUND % (job.id, len(job.body), job.body)
