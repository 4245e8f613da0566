"""The actor that claims the jobs of a process and writes their results.

One call, the exchange, does both. Hints and surveys say which queues may have work.

Invariants:

- A claim stays in `_claims` until its settlement is written, so `join` never returns a finished job to its queue.
- After an exchange whose outcome is unknown, nothing is claimed before a `join`, which fences that exchange and returns
  whatever it had claimed.
- An outage interrupts no attempt. Only the store's word that another worker has the job does.
"""

from __future__ import annotations

from contextlib import suppress
from math import inf
from typing import TYPE_CHECKING, Final, Never, final

import trio

from actors._core._inbox import Inbox
from actors._job_table._values import Settlement
from actors._store_retry import CallRetry
from actors._workers._process import Attempt, process_jobs
from actors.app._attempt._attempts import flag_cancelled
from leases import LeasesError
from lifecycle._util._background import running
from lifecycle._util._struct import replace

from ._slots import Claim, allot

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from actors import System
    from actors._job_table._protocol import WorkerSession
    from actors._job_table._values import ClaimedJob
    from actors._store_retry import StoreContext

    from ._metrics import Counters
    from ._slots import Slots, Threads

# All in seconds.
SETTLE_DELAY: Final = 0.025
"""A settlement waits this long for an exchange that it can join."""
MAX_UNWRITTEN: Final = 0.05
MAX_SILENCE: Final = 1.0
"""No job starts while a settlement or the last exchange is older. That bounds the work that a crash repeats, and lets
heartbeats run between handlers that block the event loop."""
RETURN_AFTER: Final = 0.1
"""A job that was claimed ahead returns to its queue unless it has started by then."""
PAUSE_PER_JOB: Final = 0.002
MAX_PAUSE: Final = 0.02
"""After an exchange that has emptied its queues, the next waits, so that a stream of jobs is claimed in batches."""
CANCEL_POLL: Final = 1.0
"""A process that has jobs asks this often whether they have been cancelled."""
REQUEST_CANCEL_POLL: Final = 0.05
"""Likewise for requests to entities, whose handlers are short."""
HEAD_START: Final = 0.1
HEAD_START_FOR: Final = 60.0
"""After declining a job, a process lets the others look first when jobs of that queue come due. Hints do not wait."""


@final
class Fetcher:
    """An actor body. Its state is kept here, so that a restart loses no claim."""

    def __init__(
        self,
        system: System,
        stores: StoreContext,
        session: WorkerSession,
        queues: Iterable[Slots],
        threads: Threads,
        counters: Counters,
    ) -> None:
        self.queues: dict[str, Slots] = {each.queue: each for each in queues}
        self.had_error: bool = False
        """Whether a call has failed since the heartbeat last reset this."""
        self.on_ended: Callable[[Iterable[str]], None] = lambda _: None
        """Gets the entities whose jobs an exchange has settled."""
        self.stopping: trio.Event = system.stopping
        self._stores = stores
        self._session = session
        self._threads = threads
        self._counters = counters
        self._process = process_jobs()
        self._epoch = 0
        self._must_join = True
        self._is_closing = self._has_abandoned = False
        self._claims: dict[str, Claim] = {}
        self._settlements: list[Settlement] = []
        self._isolated: Claim | None = None
        self._ready: dict[Slots, None] = {}
        """The queues that may have work, in the order of their turns."""
        self._any_may_be_ready = False
        """Whether the store has asked for an exchange or a survey, because of a job in an unknown queue."""
        self._suspect: dict[Slots, None] = {}
        """The queues from which to claim a suspect next, out of `_surveyed_suspects`."""
        self._surveyed_suspects: list[Slots] = []
        self._claimed_ahead: dict[Slots, float] = {}
        self._settle_at = self._first_unwritten = inf
        self._pause_until = self._start_before = -inf
        self._sleep = trio.CancelScope()
        self._sleeper = trio.lowlevel.ParkingLot()  # Unparking is cheaper than cancelling `_sleep`.
        self._exchanged = trio.Event()
        self._survey_wanted = trio.Event()
        self._has_requests = trio.Event()

    # ---------------------------------------------------------------- for the other parts of the engine

    @property
    def is_busy(self) -> bool:
        """Whether a worker has a job whose attempt has not ended."""
        return any(each.used for each in self.queues.values())

    @property
    def has_claims(self) -> bool:
        """Whether a job is running or has an unwritten result."""
        return bool(self._claims)

    @property
    def has_backlog(self) -> bool:
        """Whether jobs may be waiting for a slot."""
        return bool(self._ready)

    def hint(self, queue: str | None) -> None:
        """Look for jobs in a queue, or with None in all of them."""
        if queue is None:
            self._survey_wanted.set()
        elif (slots := self.queues.get(queue)) is not None and slots not in self._ready:
            self._ready[slots] = None
            self._wake_at(self._pause_until)

    def set_suspended(self, queue: str, is_suspended: bool) -> None:
        """Stop or resume claiming the jobs of a queue. Running ones continue."""
        if queue in self.queues:
            self.queues[queue].is_suspended = is_suspended
            if not is_suspended:
                self.wake()

    def rejoin(self) -> None:
        """Make the next call a `join`."""
        self._must_join = True
        self.wake()

    def wake(self) -> None:
        """Check again whether there is anything to claim."""
        self._sleeper.unpark_all()

    def release_slot(self, slots: Slots) -> None:
        """Record the end of a task that `Slots.start` has started."""
        slots.used -= 1
        self._threads.used -= slots.is_limited
        self.check_slots()

    def check_slots(self) -> None:
        """Claim the jobs that were waiting for a slot. Call it after any change that can raise `Slots.free`."""
        if self._ready or self._suspect:
            self._wake_at(self._pause_until)

    def set_aside(self, claim: Claim) -> None:
        """Let an overdue thread keep only the slot of its own queue, until `take_back`."""
        flag_cancelled(claim.call)
        self._threads.used -= claim.slots.is_limited
        self._end_isolation(claim)
        self.wake()

    def take_back(self, claim: Claim) -> None:
        """Count the task of an overdue thread again, which is about to call `release_slot`."""
        self._threads.used += claim.slots.is_limited
        self.return_waiting(claim.slots)

    def may_start(self, now: float) -> bool:
        """Return whether a claimed job may start without waiting for `next_exchange`."""
        return now <= self._start_before

    async def next_exchange(self) -> None:
        """Make an exchange now, and wait until one has succeeded."""
        self._settle_at = -inf
        self.wake()
        await self._exchanged.wait()

    def owns(self, claim: Claim) -> bool:
        """Return False if another worker has the job, or an operator has deleted it."""
        return self._claims.get(claim.job.id) is claim

    def settle(self, claim: Claim, settlement: Settlement) -> None:
        """End a claim. The settlement is written soon, and again after an error."""
        if not self.owns(claim):
            return
        if not self._settlements:
            self._first_unwritten = now = trio.current_time()
            self._start_before = min(self._start_before, now + MAX_UNWRITTEN)
            self._settle_at = min(self._settle_at, now + SETTLE_DELAY)
            self._wake_at(self._settle_at)
        if settlement.result and settlement.outcome == "waiting":
            claim.slots.declined_at = trio.current_time()
        if claim.job.unique_key and claim.attempt is None and settlement.outcome == "waiting":
            settlement = replace(settlement, unique_key=claim.job.unique_key)
        self._settlements.append(settlement)
        frees_a_job = claim.slots.has_shared_limit or claim.job.has_lock
        if frees_a_job or claim.job.entity or claim.slots.is_awaited:  # Something may be waiting only for this write.
            self._settle_at = min(self._settle_at, self._pause_until)
            self._wake_at(self._settle_at)
            if frees_a_job:
                self.hint(claim.slots.queue)
                if claim.slots in self._surveyed_suspects:  # Otherwise a ready job would get every free place.
                    self._suspect[claim.slots] = None

    def put_back(self, claim: Claim) -> None:
        """Return a job to its place in the queue, without counting an attempt."""
        self.settle(claim, Settlement(claim.job.id, claim.job.runs, "waiting"))

    def abandon(self, claim: Claim) -> None:
        """At shutdown, leave a job running in the store until another worker finds that this one is gone."""
        self._forget(claim.job.id)
        self._has_abandoned = True

    def return_waiting(self, slots: Slots) -> None:
        """Put back the jobs of a queue that no task has taken."""
        while slots.waiting:
            self.put_back(slots.waiting.popleft())

    async def leave(self) -> None:
        """Write the results, return all other jobs, and stop being a worker. Call it only while the actor is down."""
        self._is_closing = True
        while self._settlements:
            await (self._join() if self._must_join else self._exchange({}, None))
        if self._epoch and not self._has_abandoned:
            await self._session.leave(self._counters.take_finished())
            self._drop(list(self._claims))
            self._epoch = 0

    # ---------------------------------------------------------------- the actor

    async def __call__(self, inbox: Inbox[Never], /) -> None:
        self._is_closing, self._must_join = False, True
        message: object
        async with running(self._listen, self._survey, self._watch_requests), trio.open_nursery() as nursery:
            nursery.start_soon(self._run, retry := CallRetry(self._stores, "claim jobs and write their results"))
            async for message in inbox:
                inbox.refuse(message)
            # Cancelling a call would cost its connection and leave its outcome unknown.
            self._is_closing = True
            self.wake()
            if retry.is_failing:
                nursery.cancel_scope.cancel()

    async def _listen(self) -> None:
        await self._session.listen(self.hint, self._claim_any)

    def _claim_any(self) -> None:
        self._any_may_be_ready = True
        self._wake_at(self._pause_until)

    async def _survey(self) -> None:
        retry, checked_at = CallRetry(self._stores, "look for jobs"), -inf
        deferred: list[str] = []
        while True:
            may_defer = not (self._survey_wanted.is_set() or deferred)
            self._survey_wanted = trio.Event()
            try:
                survey = await self._session.survey()
            except LeasesError as error:
                await retry.wait(error)
                continue
            retry.reset()
            deferred, since = [], trio.current_time() - HEAD_START_FOR
            for queue in survey.ready:
                if may_defer and queue in self.queues and self.queues[queue].declined_at > since:
                    deferred.append(queue)
                else:
                    self.hint(queue)
            self._surveyed_suspects = [self.queues[each] for each in survey.suspect if each in self.queues]
            self._suspect = dict.fromkeys(self._surveyed_suspects)
            if self._suspect:
                self.wake()
            now = trio.current_time()
            if self._claims and now + survey.wait > checked_at + CANCEL_POLL:  # The next survey would be too late.
                settled = {each.id for each in self._settlements}
                if ids := [id for id in self._claims if id not in settled]:
                    checked_at = now
                    await self._check_cancellations(ids)
            with trio.move_on_at(now + (min(survey.wait, HEAD_START) if deferred else survey.wait)):
                await self._survey_wanted.wait()
                # While jobs are waiting, surveys find little that the exchanges do not.
                await trio.sleep_until(max(self._pause_until, now + (MAX_PAUSE if self._ready else PAUSE_PER_JOB)))

    async def _watch_requests(self) -> None:
        while True:
            await self._has_requests.wait()
            await trio.sleep(REQUEST_CANCEL_POLL)
            if ids := [id for id, claim in self._claims.items() if claim.slots.is_awaited]:
                await self._check_cancellations(ids)
            else:
                self._has_requests = trio.Event()

    async def _check_cancellations(self, ids: Sequence[str]) -> None:
        with suppress(LeasesError):  # The next survey reports an outage.
            for id in await self._session.cancelled(ids):
                if (claim := self._claims.get(id)) is not None and claim.cancellation is None:
                    claim.slots.cancel(claim)

    async def _run(self, retry: CallRetry) -> None:
        while not self._is_closing:
            try:
                await (self._join() if self._must_join else self._step())
                retry.reset()
            except LeasesError as error:
                self.had_error = True
                if not self._is_closing:
                    await retry.wait(error)

    async def _step(self) -> None:
        """Make an exchange if there is a reason, or else sleep until there may be one."""
        now = trio.current_time()
        timer = self._run_timers(now) if self._claimed_ahead else inf
        granted: dict[Slots, int] = {}
        suspect = None
        if now >= self._pause_until and not self.stopping.is_set():
            suspect = self._choose_suspect() if self._suspect else None
            queues = self.queues.values() if self._any_may_be_ready and not self._ready else self._ready
            granted = allot(queues, self._threads) if suspect is None else {}
        if granted or suspect is not None or now >= self._settle_at:
            await self._exchange(granted, suspect)
            return
        if self._ready and now >= self._pause_until:
            self._counters.note_backlog()
        if self._any_may_be_ready and now >= self._pause_until:
            self._any_may_be_ready = False
            self.hint(None)
        has_work = (self._ready or self._suspect or self._any_may_be_ready) and now < self._pause_until
        with trio.CancelScope(deadline=min(timer, self._settle_at, self._pause_until if has_work else inf)) as scope:
            self._sleep = scope
            await self._sleeper.park()

    def _wake_at(self, time: float) -> None:
        if time <= trio.current_time():
            self.wake()
        elif time < self._sleep.deadline:
            self._sleep.deadline = time

    def _run_timers(self, now: float) -> float:
        """Do what is due, and return the time of the next timer."""
        for slots, due in list(self._claimed_ahead.items()):
            if slots.waiting and due <= now:
                self.return_waiting(slots)
                slots.stop_claiming_ahead()
                self._settle_at = -inf
            if not slots.waiting:
                del self._claimed_ahead[slots]
        return min(self._claimed_ahead.values(), default=inf)

    def _choose_suspect(self) -> Slots | None:
        """Return a queue from which to claim a suspect, and take the process's isolation slot for that.

        A request needs no slot, because the owner of its entity isolates it.
        """
        queues = allot(self._suspect, self._threads)
        return next((each for each in queues if each.is_awaited or self._process.acquire_isolation(self.wake)), None)

    # ---------------------------------------------------------------- calls

    async def _join(self) -> None:
        self._epoch += 1
        lost = await self._session.join(self._epoch, {id: claim.job.runs for id, claim in self._claims.items()})
        self._must_join = False
        for each in self._settlements:
            if each.outcome == "succeeded" and each.id in lost:  # If it comes back, it need not run again.
                self._process.remember((self._stores.cluster, each.id), Attempt("done", result=each.result))
        self._settlements = [each for each in self._settlements if each.id not in lost]
        self._drop(lost)
        self._settle_at = -inf if self._claims else inf
        self.hint(None)

    def _drop(self, ids: Iterable[str]) -> None:
        """Give up claims that the store has ended, and cancel their attempts."""
        for claim in map(self._forget, ids):
            if claim.scope is None:
                if claim in claim.slots.waiting:
                    claim.slots.waiting.remove(claim)
            elif (attempt := claim.attempt) is None:
                claim.scope.cancel()
            elif attempt.state != "done":
                text = "Job %s %s was taken over by another process, or deleted, while it was running here."
                self._stores.warnings.warning("job lost", text, claim.job.queue, claim.job.id)
                if claim.slots.runs_in_thread:  # A thread cannot be cancelled, so it keeps its slot.
                    flag_cancelled(claim.call)
                    self._process.remember((self._stores.cluster, claim.job.id), attempt)
                else:
                    claim.scope.cancel()
        self._exchanged.set()
        self._exchanged = trio.Event()

    def _forget(self, id: str) -> Claim:
        claim = self._claims.pop(id)
        self._counters.of(claim.job.queue).claims -= 1
        self._end_isolation(claim)
        return claim

    def _end_isolation(self, claim: Claim) -> None:
        if claim is self._isolated:
            self._isolated = None
            self._process.release_isolation()
            self.hint(None)

    async def _exchange(self, granted: dict[Slots, int], suspect: Slots | None) -> None:
        settlements, self._settlements, self._settle_at = self._settlements, [], inf
        wanted = {slots: count + slots.ahead for slots, count in granted.items()}
        for slots in wanted:  # A hint that comes during the call adds it again.
            self._ready.pop(slots, None)
        claimed, self._any_may_be_ready = None, False
        try:
            claimed = await self._session.exchange(
                self._epoch,
                settlements,
                [(slots.queue, count) for slots, count in wanted.items()],
                None if suspect is None else suspect.queue,
            )
        finally:
            if claimed is None:
                self._must_join = True
                self._settlements[:0] = settlements
                self._ready = dict.fromkeys(wanted) | self._ready
            if suspect is not None and not (claimed or suspect.is_awaited):
                self._process.release_isolation()
        if claimed is None:
            return
        if entities := [entity for each in settlements if (entity := self._forget(each.id).job.entity)]:
            self.on_ended(entities)
        now = trio.current_time()
        self._start_before = min(now + MAX_SILENCE, self._first_unwritten + MAX_UNWRITTEN if self._settlements else inf)
        if not self._settlements:
            self._settle_at = inf
        self._exchanged.set()
        self._exchanged = trio.Event()
        if suspect is not None:
            if not (claimed and suspect.is_awaited):
                self._suspect.pop(suspect, None)
            self._deliver(suspect, claimed, 1, now)
            if claimed and not suspect.is_awaited:
                self._isolated = self._claims[claimed[0].id]
        elif wanted:
            self._distribute(claimed, granted, wanted, now)
        if claimed and now >= min(self._pause_until, self._settle_at):
            await trio.lowlevel.checkpoint()  # Fast jobs finish now, in time for the next exchange.

    def _distribute(
        self, claimed: Sequence[ClaimedJob], granted: dict[Slots, int], wanted: dict[Slots, int], now: float
    ) -> None:
        by_queue: dict[str, list[ClaimedJob]] = {}
        for job in claimed:
            by_queue.setdefault(job.queue, []).append(job)
        has_more = False
        for queue, jobs in by_queue.items():
            slots = self.queues[queue]
            self._deliver(slots, jobs, granted[slots], now)
            if len(jobs) == wanted[slots]:
                self._ready.pop(slots, None)
                self._ready[slots], has_more = None, True
        if has_more:
            self._counters.note_backlog()
        self._pause_until = -inf if has_more else now + min(MAX_PAUSE, PAUSE_PER_JOB * len(claimed))

    def _deliver(self, slots: Slots, jobs: Sequence[ClaimedJob], granted: int, now: float) -> None:
        self._counters.of(slots.queue).claims += len(jobs)
        if slots.is_awaited:
            self._has_requests.set()
        for job in jobs:
            self._claims[job.id] = claim = Claim(job, slots)
            slots.waiting.append(claim)
            if job.crashes:  # Another crash would count against every job that was claimed with it.
                slots.stop_claiming_ahead()
        if slots.start is None or slots.is_suspended or self.stopping.is_set():
            self.return_waiting(slots)
            return
        for _ in range(min(granted, len(jobs))):
            slots.used += 1
            self._threads.used += slots.is_limited
            slots.start()
        if len(jobs) > granted:
            self._claimed_ahead[slots] = now + RETURN_AFTER
