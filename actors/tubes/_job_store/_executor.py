"""Execution of client commands against a job store."""

from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final, final

from actors.tubes import _replies as protocol
from transport._beanstalk import (
    Bury,
    Command,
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

from ._large_kick import KICK_STEP
lazy from ._job import Job
lazy from ._store import TubeStore
lazy from ._tube import ClientState, Tube

MAX_REPLY_BYTES: Final = 256 * 1024
"""Total reply bytes after which the rest of a batch is deferred."""


def reserved(job: Job) -> bytes:
    """Build the `RESERVED` reply for a job."""
    return protocol.RESERVED % (job.id, len(job.body), job.body)


def job_stats(job: Job, now: float) -> bytes:
    """Build the reply to `stats-job`."""
    state = "ready" if job.state == "offered" else job.state
    left = int(max(0.0, job.due - now)) if state in ("reserved", "delayed") else 0
    return protocol.stats((
        ("id", job.id), ("tube", job.tube.name), ("state", state), ("pri", job.priority),
        ("age", int(now - job.created)), ("delay", job.delay), ("ttr", job.ttr), ("time-left", left),
        ("file", job.file), ("reserves", job.reserves), ("timeouts", job.timeouts), ("releases", job.releases),
        ("buries", job.buries), ("kicks", job.kicks),
    ))  # fmt: skip


def tube_stats(tube: Tube, now: float) -> bytes:
    """Build the reply to `stats-tube`."""
    left = int(max(0.0, tube.resumes - now)) if tube.is_paused else 0
    return protocol.stats((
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

    __slots__ = ("_store", "handlers")

    def __init__(self, store: TubeStore) -> None:
        self._store = store
        self.handlers: Mapping[type[object], Callable[[ClientState, Any], bytes | None]] = {
            Put: self._put,
            Use: self._use,
            Reserve: self._reserve,
            ReserveWithTimeout: self._reserve,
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
        """By command class: a function that returns the reply, or None where `execute` would stop."""

    def execute(self, client: ClientState, commands: Iterable[Command]) -> list[bytes]:
        """Execute commands in order and return their replies.

        Stops early when a reserve blocks (`client.is_waiting`) or the replies exceed `MAX_REPLY_BYTES`. The session
        resubmits the remaining commands. Also stops before a kick that the caller must run as a `LargeKick`.
        """
        replies: list[bytes] = []
        table = self.handlers
        room = MAX_REPLY_BYTES
        for command in commands:
            reply = table[command.__class__](client, command)
            if reply is None:
                break
            replies.append(reply)
            room -= len(reply)
            if room < 0:
                break
        return replies

    # -- jobs

    def _put(self, client: ClientState, command: Put) -> bytes:
        tube = client.used
        assert tube is not None, "the command must be routed to the slot of the used tube"
        job = self._store.put(tube, command.priority, command.delay, command.ttr, command.body)
        return protocol.OUT_OF_MEMORY if job is None else protocol.INSERTED % job.id

    def _reserve(self, client: ClientState, command: Reserve | ReserveWithTimeout) -> bytes | None:
        store = self._store
        job = store.reserve(client)
        if job is None:
            if store.is_deadline_soon(client):
                return protocol.DEADLINE_SOON
            if isinstance(command, Reserve) or command.timeout > 0:
                store.wait(client)
                return None
            job = store.reserve_nowait(client)
        return protocol.TIMED_OUT if job is None else reserved(job)

    def _reserve_job(self, client: ClientState, command: ReserveJob) -> bytes:
        job = self._store.reserve_job(client, command.id)
        return _done(job, protocol.NOT_FOUND) if job is None or job is False else reserved(job)

    def _delete(self, client: ClientState, command: Delete) -> bytes:
        return protocol.DELETED if self._store.delete(client, command.id) else protocol.NOT_FOUND

    def _release(self, client: ClientState, command: Release) -> bytes:
        return _done(self._store.release(client, command.id, command.priority, command.delay), protocol.RELEASED)

    def _bury(self, client: ClientState, command: Bury) -> bytes:
        return _done(self._store.bury(client, command.id, command.priority), protocol.BURIED)

    def _touch(self, client: ClientState, command: Touch) -> bytes:
        return _done(self._store.touch(client, command.id), protocol.TOUCHED)

    def _kick(self, client: ClientState, command: Kick) -> bytes | None:
        assert client.used is not None, "the command must be routed to the slot of the used tube"
        if min(command.bound, client.used.kickable) > KICK_STEP:
            return None
        kicked = self._store.kick(client.used, command.bound)
        return protocol.OUT_OF_MEMORY if kicked is None else protocol.KICKED_SOME % kicked

    def _kick_job(self, client: ClientState, command: KickJob) -> bytes:
        return _done(self._store.kick_job(command.id), protocol.KICKED)

    # -- inspection

    def _peek(self, client: ClientState, command: Peek) -> bytes:
        return _found(self._store.jobs.get(command.id))

    def _peek_ready(self, client: ClientState, command: PeekReady) -> bytes:
        return _found(None if client.used is None else self._store.first_ready(client.used))

    def _peek_delayed(self, client: ClientState, command: PeekDelayed) -> bytes:
        return _found(None if client.used is None else self._store.first_delayed(client.used))

    def _peek_buried(self, client: ClientState, command: PeekBuried) -> bytes:
        return _found(None if client.used is None else self._store.first_buried(client.used))

    def _stats_job(self, client: ClientState, command: StatsJob) -> bytes:
        job = self._store.jobs.get(command.id)
        return protocol.NOT_FOUND if job is None else job_stats(job, self._store.now)

    def _stats_tube(self, client: ClientState, command: StatsTube) -> bytes:
        tube = self._store.tubes.get(command.tube)
        return protocol.NOT_FOUND if tube is None else tube_stats(tube, self._store.now)

    # -- tubes

    def _use(self, client: ClientState, command: Use) -> bytes:
        self._store.use(client, command.tube)
        return protocol.USING % command.tube

    def _watch(self, client: ClientState, command: Watch) -> bytes:
        self._store.watch(client, command.tube)
        return protocol.WATCHING % len(client.watched)

    def _ignore(self, client: ClientState, command: Ignore) -> bytes:
        self._store.ignore(client, command.tube)
        return protocol.WATCHING % len(client.watched)

    def _pause(self, client: ClientState, command: PauseTube) -> bytes:
        tube = self._store.tubes.get(command.tube)
        if tube is None:
            return protocol.NOT_FOUND
        self._store.pause(tube, command.delay)
        return protocol.PAUSED


def _refused(client: ClientState, command: Refused) -> bytes:
    return command.reply


def _done(done: bool | None, reply: bytes) -> bytes:
    """Map a store result to a reply. None means that the log has no space for the change."""
    if done is None:
        return protocol.OUT_OF_MEMORY
    return reply if done else protocol.NOT_FOUND


def _found(job: Job | None) -> bytes:
    return protocol.NOT_FOUND if job is None else protocol.FOUND % (job.id, len(job.body), job.body)
