"""The owner actor of a slot."""

from __future__ import annotations

import logging
from collections import deque
from functools import partial
from typing import TYPE_CHECKING, ClassVar, Final, TypeVar

import trio

from actors._core._actor import Actor
from actors._core._handlers import handles
from actors._core._message import Terminated
from actors._mailbox._settings import Mailbox
from actors.tubes._jobs._executor import CommandExecutor, reserved
from actors.tubes._jobs._store import TubeStore
from actors.tubes._jobs._tube import ClientState
from lifecycle._lanes._draining import DrainingLane
from transport.beanstalk import _replies as say

from ._admission import WriteAdmission
from ._messages import (
    Answer,
    Claim,
    FindBest,
    GetFigures,
    Offered,
    OwnerLost,
    OwnerMessage,
    Served,
    Stand,
    StopUsing,
    TubeFigures,
    Withdraw,
    Work,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from actors._core._message import Exit, Request
    from actors._core._ref import AnyRef, Ref
    from actors._core._reply import Later
    from actors.tubes._jobs._tube import Tube
    from actors.tubes._wal._log import SlotLog
    from transport.beanstalk import Command

    from ._messages import FromSession, SessionEvent
    from ._slot import Slot

R = TypeVar("R")

_log = logging.getLogger("tenure.tubes")

LAST_CALLS: Final = 1024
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
        self._desk = CommandExecutor(self._store)
        self._log: SlotLog | None = None
        self._room: WriteAdmission | None = None
        self._guests: dict[AnyRef, ClientState] = {}
        self._generation = 0
        self._alarm = trio.CancelScope()
        self._waiting_for_space: set[Later[Answer]] = set()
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
            saved = slot.take_kept()
        else:
            service = context.service
            run_blocking = DrainingLane(service, service.lanes.storage_io, LAST_CALLS)
            self._log, saved = await slot.log.open(run_blocking)
            self._log.tell = self._tell_held
            self._room = WriteAdmission(self._log, slot.numbers)
            store = new_store(slot.numbers, self._log, now=trio.current_time())
            context.start_soon(self._log.run, run_blocking, store.jobs)
        self._store, self._desk = store, CommandExecutor(store)
        for name in slot.permanent:
            store.make(name).is_permanent = True
        store.restore(saved)
        self._restore_clients()
        context.start_soon(self._keep_time)

    def _restore_clients(self) -> None:
        """Restore what connected clients use and watch. An idle session would not do so until its next command."""
        clients, self._slot.clients = self._slot.clients, []
        for session, used, watched in clients:
            if session.alive:
                self.context.watch(session)
                guest = self._guests[session] = ClientState(session)
                self._store.use(guest, used)
                for name in watched:
                    self._store.watch(guest, name)
        self._store.drop_unused_pauses()

    async def stopping(self, reason: Exit) -> None:
        if self._log is not None:
            await (self._log.give_up() if self._slot.is_lost else self._log.close())

    async def restarting(self, cause: BaseException) -> None:
        self._slot.keep(self._store, self._guests)
        lost = OwnerLost(self._slot.number, self._generation)
        for session in self._guests:
            session.tell_quietly_(lost)  # type: ignore[arg-type]
        if self._log is not None:
            await self._log.give_up()

    async def _keep_time(self) -> None:
        while True:
            with trio.CancelScope(deadline=self._store.agenda.next) as self._alarm:
                await trio.sleep_forever()
            self._store.advance(trio.current_time())
            self._settle()

    # ---------------------------------------------------------------- request handlers

    @handles(Work)
    def work(self, msg: Work) -> Answer | Later[Answer]:
        """See `Work`."""
        guest = self._guest_of(msg)
        if guest is None:
            return self._refusal(msg)
        room, commands = self._room, msg.commands
        if room is None or room.is_ample(commands):
            return self._finish(msg, self._carry_out(guest, commands, msg.late), guest)
        if not commands or room.is_there(guest, commands[0]):
            return self._finish(msg, self._carry_out(guest, room.while_there(guest, commands), msg.late), guest)
        later = self.defer(msg)
        self._waiting_for_space.add(later)
        self.context.start_soon(self._work_later, room, guest, msg, later)
        return later

    def _carry_out(self, guest: ClientState, commands: Iterable[Command], late: float) -> Answer:
        store = self._store
        store.late = late
        now = trio.current_time()
        if now < store.agenda.next:
            store.now = now
        else:
            store.advance(now)
        replies = self._desk.answer(guest, commands)
        return Answer(self._generation, replies, guest.is_waiting)

    @handles(StopUsing)
    def stop_using(self, msg: StopUsing) -> Answer | Later[Answer]:
        """See `StopUsing`."""
        guest = self._guest_now(msg)
        if guest is None:
            return self._refusal(msg)
        self._store.use(guest, None)
        return self._finish(msg, Answer(self._generation, []))

    @handles(FindBest)
    def find_best(self, msg: FindBest) -> Answer | Later[Answer]:
        """See `FindBest`."""
        guest = self._guest_now(msg)
        if guest is None:
            return self._refusal(msg)
        store = self._store
        place, is_soon = store.best(guest, at_once=msg.at_once), store.is_deadline_soon(guest)
        return self._finish(msg, Answer(self._generation, [], place=place, is_soon=is_soon, holds=bool(guest.reserved)))

    @handles(Claim)
    def claim(self, msg: Claim) -> Answer | Later[Answer]:
        """See `Claim`."""
        guest = self._guest_now(msg)
        if guest is None:
            return self._refusal(msg)
        job = self._store.claim(guest, msg.place)
        replies = [] if job is None else [reserved(job)]
        return self._finish(msg, Answer(self._generation, replies), guest)

    @handles(Stand)
    def stand(self, msg: Stand) -> Answer | Later[Answer]:
        """See `Stand`."""
        guest = self._guest_now(msg)
        if guest is None:
            return self._refusal(msg)
        self._store.stand(guest, msg.number)
        return self._finish(msg, Answer(self._generation, []))

    @handles(Withdraw)
    def withdraw(self, msg: Withdraw) -> Answer | Later[Answer]:
        """See `Withdraw`."""
        guest = self._guest_now(msg)
        if guest is None:
            return self._refusal(msg)
        was_waiting = self._store.withdraw(guest)
        return self._finish(msg, Answer(self._generation, [], was_waiting))

    @handles(GetFigures)
    def get_figures(self, msg: GetFigures) -> TubeFigures | Later[TubeFigures]:
        """See `GetFigures`."""
        store, log = self._store, self._log
        store.advance(trio.current_time())
        tubes = store.tubes.values()
        files = None if log is None else log.figures
        figures = TubeFigures(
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
        return self._finish(msg, figures)

    @handles(Terminated)
    def session_ended(self, msg: Terminated) -> None:
        """Release the jobs and tubes of a session that has exited."""
        guest = self._guests.pop(msg.ref, None)
        if guest is not None:
            self._store.advance(trio.current_time())
            self._store.leave(guest)
            self._settle()
            guest.key = None  # a stale timer entry may still refer to the client, and must not retain the session

    # ---------------------------------------------------------------- sessions

    def _guest_of(self, msg: FromSession) -> ClientState | None:
        """Return the sender's state, registering it if its generation is 0.

        Return None if the session is unregistered, stopped or dismissed.
        """
        guest = self._guests.get(msg.session)
        if guest is not None and msg.generation == self._generation:
            return guest
        if msg.generation or not msg.session.alive or self._slot.is_dismissed(msg.session):
            return None
        if guest is None:
            self.watch(msg.session)
            guest = self._guests[msg.session] = ClientState(msg.session)
        return guest

    def watch(self, session: Ref[SessionEvent]) -> None:
        """Subscribe to the session's exit."""
        self.context.watch(session)

    def _guest_now(self, msg: FromSession) -> ClientState | None:
        """Advance the store's clock, then return the sender's state."""
        self._store.advance(trio.current_time())
        return self._guest_of(msg)

    def _refusal(self, msg: FromSession) -> Answer:
        is_dismissed = self._slot.is_dismissed(msg.session)
        return Answer(self._generation, [], kind="dismissed" if is_dismissed else "stranger")

    # ---------------------------------------------------------------- replies

    def defer(self, msg: Request[R]) -> Later[R]:
        """Defer the reply to the current request."""
        return self.context.later(msg)

    def _finish(self, msg: Request[R], answer: R, guest: ClientState | None = None) -> R | Later[R]:
        """Return `answer`, or defer it until the log has committed all changes so far."""
        self._settle()
        log = self._log
        if log is None or log.durable >= log.position:
            return answer
        later = self.defer(msg)
        self._when_durable(partial(later.set, answer), guest)
        return later

    def _settle(self) -> None:
        """Notify waiting clients, log buried poison jobs and update the timer."""
        store = self._store
        if store.served:
            for guest, job in store.served:
                if guest.number:
                    self._tell(guest, Offered(self._slot.number, guest.number))
                else:
                    reply = say.DEADLINE_SOON if job is None else reserved(job)
                    self._tell(guest, Served(reply))
            store.served.clear()
        if store.offered:
            for guest in store.offered:
                if guest.offer is not None:
                    self._tell(guest, Offered(self._slot.number, guest.number, guest.offer.priority, guest.offer.id))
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
        if store.agenda.next < self._alarm.deadline:
            self._alarm.deadline = store.agenda.next

    def _tell(self, guest: ClientState, event: SessionEvent) -> None:
        self._when_durable(partial(guest.key.tell_quietly_, event), guest)

    def _when_durable(self, tell: Callable[[], object], guest: ClientState | None) -> None:
        """Call `tell` once the log has committed all changes so far."""
        log = self._log
        if log is None or log.durable >= log.position:
            tell()
        elif guest is not None and guest.reserved:
            guest.unsent += 1  # a slow disk must not use up the time to run of a job that is not delivered yet
            self._held.append((log.position, tell, guest, self._store.now))
        else:
            self._held.append((log.position, tell, None, 0.0))

    def _tell_held(self) -> None:
        """Send the held replies that the log has now committed, in order."""
        log, held = self._log, self._held
        assert log is not None
        self._store.now = trio.current_time()
        while held and held[0][0] <= log.durable:
            _, tell, guest, prepared_at = held.popleft()
            if guest is not None:
                self._store.reply_sent(guest, prepared_at)
            tell()
        self._settle()

    async def _work_later(self, room: WriteAdmission, guest: ClientState, msg: Work, later: Later[Answer]) -> None:
        """Wait for log space, then execute the batch. If the disk is full, its first command is refused."""
        await room.make(guest, msg.commands[0])
        known = self._guest_of(msg)
        if known is None:
            answer = self._refusal(msg)
        else:
            answer = self._carry_out(known, room.while_there(known, msg.commands), msg.late)
        self._settle()
        self._when_durable(partial(later.set, answer), known)
        self._waiting_for_space.remove(later)
