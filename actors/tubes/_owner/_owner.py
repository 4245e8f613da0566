"""The owner actor of a slot."""

from __future__ import annotations

import logging
from collections import deque
from functools import partial
from typing import TYPE_CHECKING, Any, ClassVar, Final, TypeVar

import trio

from actors._core._actor import Actor
from actors._core._handlers import handles
from actors._core._message import Terminated
from actors._core._ref import Ref
from actors._mailbox._settings import Mailbox
from actors.tubes import _replies as protocol
from actors.tubes._jobs._executor import CommandExecutor, reserved
from actors.tubes._jobs._store import TubeStore
from actors.tubes._jobs._tube import ClientState
from lifecycle._lanes._draining import DrainingLane

from ._admission import WriteAdmission
from ._messages import (
    AddWaiter,
    ClaimJob,
    Execute,
    FindBest,
    GetStats,
    Offered,
    OwnerLost,
    OwnerMessage,
    OwnerReply,
    OwnerStats,
    RemoveWaiter,
    Served,
    StopUsing,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from actors._core._message import Exit, Request
    from actors._core._reply import Later
    from actors.tubes._jobs._tube import Tube
    from actors.tubes._wal._log import SlotLog
    from transport.beanstalk import Command

    from ._messages import SessionEvent, SessionRef, SessionRequest
    from ._slot import Slot

R = TypeVar("R")

_log = logging.getLogger("tenure.tubes")

SHUTDOWN_CALLS: Final = 1024
"""Blocking calls that the log may still make during shutdown."""


class Owner(Actor[OwnerMessage | Terminated]):
    """The actor that holds the tubes of one slot and serializes all operations on them.

    With a log, each reply is held until all earlier changes are as durable as the fsync policy requires. A crash of the
    actor loses no jobs: its successor recovers them from the log or, without one, from the `Slot`. As after a server
    restart, reserved jobs become ready, and the sessions that held them are closed.
    """

    mailbox: ClassVar[Mailbox] = Mailbox(limit=100_000)

    def __init__(self, slot: Slot) -> None:
        self._slot = slot
        self._store = TubeStore(slot.numbers)
        self._executor = CommandExecutor(self._store)
        self._log: SlotLog | None = None
        self._admission: WriteAdmission | None = None
        self._clients: dict[SessionRef, ClientState] = {}
        self._generation = 0
        self._timer_scope = trio.CancelScope()
        self._waiting_for_space: set[Later[OwnerReply]] = set()
        """Kept alive here so that a crash fails them with its cause. A dropped `Later` would raise `NoReply`."""
        self._held: deque[tuple[int, Callable[[], object], ClientState | None, float]] = deque()
        """Replies that wait for the log: its position, the send function, the job holder, and since when."""

    @property
    def tubes(self) -> Iterable[Tube]:
        """The current tubes, for read-only inspection."""
        return self._store.tubes.values()

    async def started(self) -> None:
        slot, context = self._slot, self.context
        self._generation = context.ref.generation
        new_store = partial(TubeStore, memory=slot.memory, max_reserves=slot.max_reserves, pauses=slot.pauses)
        if slot.log is None:
            store = new_store(slot.numbers, now=trio.current_time())
            saved = slot.take_saved_jobs()
        else:
            service = context.service
            run_blocking = DrainingLane(service, service.lanes.storage_io, SHUTDOWN_CALLS)
            self._log, saved = await slot.log.open(run_blocking)
            self._log.on_commit = self._send_committed
            self._admission = WriteAdmission(self._log, slot.numbers)
            store = new_store(slot.numbers, self._log, now=trio.current_time())
            context.start_soon(self._log.run, run_blocking, store.jobs)
        self._store, self._executor = store, CommandExecutor(store)
        for name in slot.permanent:
            store.get_or_create(name).is_permanent = True
        store.restore(saved)
        self._restore_clients()
        context.start_soon(self._run_timers)

    def _restore_clients(self) -> None:
        """Restore what connected clients use and watch. An idle session would not do so until its next command."""
        clients, self._slot.clients = self._slot.clients, []
        for session, used, watched in clients:
            if session.alive:
                self.watch(session)
                client = self._clients[session] = ClientState(session)
                self._store.use(client, used)
                for name in watched:
                    self._store.watch(client, name)
        self._store.drop_unused_pauses()

    async def stopping(self, reason: Exit) -> None:
        if self._log is not None:
            await (self._log.abort() if self._slot.is_lost else self._log.close())

    async def restarting(self, cause: BaseException) -> None:
        self._slot.save_after_crash(self._store, self._clients)
        lost = OwnerLost(self._slot.number, self._generation)
        for session in self._clients:
            session.tell_quietly_(lost)
        if self._log is not None:
            await self._log.abort()

    async def _run_timers(self) -> None:
        while True:
            with trio.CancelScope(deadline=self._store.timers.next) as self._timer_scope:
                await trio.sleep_forever()
            self._store.advance(trio.current_time())
            self._notify_clients()

    # ---------------------------------------------------------------- request handlers

    @handles(Execute)
    def execute(self, msg: Execute) -> OwnerReply | Later[OwnerReply]:
        """See `Execute`."""
        client = self._client_of(msg)
        if client is None:
            return self._refusal(msg)
        admission, commands = self._admission, msg.commands
        if admission is None or admission.fits_batch(commands):
            return self._reply_when_durable(msg, self._execute(client, commands, msg.late), client)
        if not commands or admission.fits(client, commands[0]):
            return self._reply_when_durable(
                msg, self._execute(client, admission.admitted_prefix(client, commands), msg.late), client
            )
        later = self.defer(msg)
        self._waiting_for_space.add(later)
        self.context.start_soon(self._execute_when_admitted, admission, client, msg, later)
        return later

    def _execute(self, client: ClientState, commands: Iterable[Command], late: float) -> OwnerReply:
        store = self._store
        store.late = late
        now = trio.current_time()
        if now < store.timers.next:
            store.now = now
        else:
            store.advance(now)
        replies = self._executor.execute(client, commands)
        return OwnerReply(self._generation, replies, client.is_waiting)

    @handles(StopUsing)
    def stop_using(self, msg: StopUsing) -> OwnerReply | Later[OwnerReply]:
        """See `StopUsing`."""
        client = self._advance_and_get_client(msg)
        if client is None:
            return self._refusal(msg)
        self._store.use(client, None)
        return self._reply_when_durable(msg, OwnerReply(self._generation, []))

    @handles(FindBest)
    def find_best(self, msg: FindBest) -> OwnerReply | Later[OwnerReply]:
        """See `FindBest`."""
        client = self._advance_and_get_client(msg)
        if client is None:
            return self._refusal(msg)
        store = self._store
        job_rank, is_deadline_soon = store.best(client, nowait=msg.nowait), store.is_deadline_soon(client)
        return self._reply_when_durable(
            msg,
            OwnerReply(
                self._generation, [], job_rank=job_rank, is_deadline_soon=is_deadline_soon, holds=bool(client.reserved)
            ),
        )

    @handles(ClaimJob)
    def claim(self, msg: ClaimJob) -> OwnerReply | Later[OwnerReply]:
        """See `ClaimJob`."""
        client = self._advance_and_get_client(msg)
        if client is None:
            return self._refusal(msg)
        job = self._store.claim(client, msg.job_rank)
        replies = [] if job is None else [reserved(job)]
        return self._reply_when_durable(msg, OwnerReply(self._generation, replies), client)

    @handles(AddWaiter)
    def add_waiter(self, msg: AddWaiter) -> OwnerReply | Later[OwnerReply]:
        """See `AddWaiter`."""
        client = self._advance_and_get_client(msg)
        if client is None:
            return self._refusal(msg)
        self._store.add_waiter(client, msg.number)
        return self._reply_when_durable(msg, OwnerReply(self._generation, []))

    @handles(RemoveWaiter)
    def remove_waiter(self, msg: RemoveWaiter) -> OwnerReply | Later[OwnerReply]:
        """See `RemoveWaiter`."""
        client = self._advance_and_get_client(msg)
        if client is None:
            return self._refusal(msg)
        was_waiting = self._store.remove_waiter(client)
        return self._reply_when_durable(msg, OwnerReply(self._generation, [], was_waiting))

    @handles(GetStats)
    def get_stats(self, msg: GetStats) -> OwnerStats | Later[OwnerStats]:
        """See `GetStats`."""
        store, log = self._store, self._log
        store.advance(trio.current_time())
        tubes = store.tubes.values()
        files = None if log is None else log.stats
        stats = OwnerStats(
            names=tuple((tube.number, tube.name) for tube in tubes),
            urgent=sum(tube.urgent for tube in tubes),
            ready=sum(tube.ready_jobs for tube in tubes),
            reserved=sum(tube.reserved for tube in tubes),
            delayed=sum(tube.delays for tube in tubes),
            buried=sum(len(tube.buried) for tube in tubes),
            timeouts=store.timeouts,
            total_jobs=store.total_jobs,
            oldest_file=0 if files is None else files.oldest,
            current_file=0 if files is None else files.current,
            migrated=0 if files is None else files.moved,
            written=0 if files is None else files.written,
        )
        return self._reply_when_durable(msg, stats)

    @handles(Terminated)
    def session_ended(self, msg: Terminated) -> None:
        """Release the jobs and tubes of a session that has exited."""
        session: Ref[Any] = msg.ref
        self._remove_client(session)

    def _remove_client(self, session: SessionRef) -> None:
        client = self._clients.pop(session, None)
        if client is not None:
            self._store.advance(trio.current_time())
            self._store.leave(client)
            self._notify_clients()
            client.key = None  # a stale timer entry may still refer to the client, and must not retain the session

    # ---------------------------------------------------------------- sessions

    def _client_of(self, msg: SessionRequest) -> ClientState | None:
        """Return the sender's state, registering it if its generation is 0.

        Return None if the session is unregistered, stopped or dismissed.
        """
        client = self._clients.get(msg.session)
        if client is not None and msg.generation == self._generation:
            return client
        if msg.generation or not msg.session.alive or self._slot.is_dismissed(msg.session):
            return None
        if client is None:
            self.watch(msg.session)
            client = self._clients[msg.session] = ClientState(msg.session)
        return client

    def watch(self, session: SessionRef) -> None:
        """Subscribe to the session's exit."""
        assert isinstance(session, Ref), "only IpcOwner has proxies"
        self.context.watch(session)  # pyright: ignore[reportUnknownArgumentType]  # isinstance erases the message type

    def _advance_and_get_client(self, msg: SessionRequest) -> ClientState | None:
        """Advance the store's clock, then return the sender's state."""
        self._store.advance(trio.current_time())
        return self._client_of(msg)

    def _refusal(self, msg: SessionRequest) -> OwnerReply:
        is_dismissed = self._slot.is_dismissed(msg.session)
        return OwnerReply(self._generation, [], kind="dismissed" if is_dismissed else "stranger")

    # ---------------------------------------------------------------- replies

    def defer(self, msg: Request[R]) -> Later[R]:
        """Defer the reply to the current request."""
        return self.context.later(msg)

    def _reply_when_durable(self, msg: Request[R], answer: R, client: ClientState | None = None) -> R | Later[R]:
        """Return `answer`, or defer it until the log has committed all changes so far."""
        self._notify_clients()
        log = self._log
        if log is None or log.durable >= log.position:
            return answer
        later = self.defer(msg)
        self._when_durable(partial(later.set, answer), client)
        return later

    def _notify_clients(self) -> None:
        """Notify waiting clients, log buried poison jobs and update the timer."""
        store = self._store
        if store.served:
            for client, job in store.served:
                if client.number:
                    self._tell(client, Offered(self._slot.number, client.number))
                else:
                    reply = protocol.DEADLINE_SOON if job is None else reserved(job)
                    self._tell(client, Served(reply))
            store.served.clear()
        if store.offered:
            for client in store.offered:
                if client.offer is not None:
                    self._tell(
                        client, Offered(self._slot.number, client.number, client.offer.priority, client.offer.id)
                    )
            store.offered.clear()
        if store.poisoned:
            for job in store.poisoned:
                _log.warning(
                    "Buried job %d in tube %r after %d reserves (max_reserves).",
                    job.id,
                    job.tube.name.decode(),
                    job.reserves,
                )
            store.poisoned.clear()
        if store.timers.next < self._timer_scope.deadline:
            self._timer_scope.deadline = store.timers.next

    def _tell(self, client: ClientState, event: SessionEvent) -> None:
        self._when_durable(partial(client.key.tell_quietly_, event), client)

    def _when_durable(self, tell: Callable[[], object], client: ClientState | None) -> None:
        """Call `tell` once the log has committed all changes so far."""
        log = self._log
        if log is None or log.durable >= log.position:
            tell()
        elif client is not None and client.reserved:
            client.unsent += 1  # a slow disk must not use up the time to run of a job that is not delivered yet
            self._held.append((log.position, tell, client, self._store.now))
        else:
            self._held.append((log.position, tell, None, 0.0))

    def _send_committed(self) -> None:
        """Send the held replies that the log has now committed, in order."""
        log, held = self._log, self._held
        assert log is not None
        self._store.now = trio.current_time()
        while held and held[0][0] <= log.durable:
            _, tell, client, prepared_at = held.popleft()
            if client is not None:
                self._store.reply_sent(client, prepared_at)
            tell()
        self._notify_clients()

    async def _execute_when_admitted(
        self, admission: WriteAdmission, client: ClientState, msg: Execute, later: Later[OwnerReply]
    ) -> None:
        """Wait for log space, then execute the batch. If the disk is full, its first command is refused."""
        await admission.wait_until_fits(client, msg.commands[0])
        known = self._client_of(msg)
        if known is None:
            answer = self._refusal(msg)
        else:
            answer = self._execute(known, admission.admitted_prefix(known, msg.commands), msg.late)
        self._notify_clients()
        self._when_durable(partial(later.set, answer), known)
        self._waiting_for_space.remove(later)
