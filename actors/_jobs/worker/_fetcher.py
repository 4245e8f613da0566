"""The actor that claims the jobs of a process and writes their results.

One store call, the *exchange*, does both. A *claim* is a job that this process has taken, and its *settlement* is the
result to write. A *hint* says that a queue may have work, and a *survey* asks the store which queues do. A *suspect* is
a job that was running in repeated crashes, so a process runs only one at a time.

Invariants:

- A claim stays in `_claims` until its settlement is written, so `join` never returns a finished job to its queue.
- After an exchange whose outcome is unknown, nothing is claimed before a `join`, which fences that exchange and returns
  whatever it had claimed.
- An outage interrupts no attempt. Only the store's word that another worker has the job does.

Design: While the actor runs, only the task `_run` joins and exchanges, so those calls never overlap. `leave` makes them
only when the actor is down. Other tasks change the state and wake `_run`, and `_step` then decides from the state
alone. The names of the four tasks are part of recorded replays, such as "fetcher:_run", so renaming one breaks those.
"""

from collections.abc import Callable, Generator, Iterable, Sequence
from contextlib import contextmanager
from math import inf
from typing import Final, Never, final

import trio

from actors._jobs.attempt._attempts import flag_cancelled
from actors._jobs.table._values import PACE_SLACK, ClaimedJob, Settlement
from actors._model.core._inbox import Inbox, refuse_until_stopped
from actors._store_retry import CallRetry
from actors._workers._process import Attempt, process_jobs
from leases import LeasesError
from lifecycle._util._background import running
from lifecycle._util._struct import replace
lazy from actors import System
lazy from actors._jobs.table._protocol import WorkerSession
lazy from actors._store_context import StoreContext

from ._cancellations import CANCEL_POLL, Cancellations
from ._rate_waits import RateWaits
from ._slots import Claim, Slots, Threads, allot
from ._wait_log import DECLINED, STOPPING, STORE_ERROR, WaitLog
lazy from ._metrics import Counters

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
        self._wait_log = WaitLog(self.queues.values(), threads)

        # Membership in the store.
        self._epoch = 0
        """The number of the last `join`, which fences older exchanges. It is 0 before that, and once it has left."""
        self._must_join = True
        self._is_closing = False
        self._has_abandoned = False
        """Whether a job must stay running in the store. Leaving would return it to its queue."""

        # The jobs that this process has.
        self._claims: dict[str, Claim] = {}
        self._settlements: list[Settlement] = []
        """The results that are neither written nor part of the exchange in progress."""
        self._isolated: Claim | None = None
        """The suspect that has the process's isolation slot."""
        self._cancellations = Cancellations(session, self._claims)

        # Where to look for more. The dictionaries are ordered sets.
        self._ready: dict[Slots, None] = {}
        """The queues that may have work, in the order of their turns."""
        self._any_may_be_ready = False
        """Whether the store has asked for an exchange or a survey, because of a job in an unknown queue."""
        self._surveyed_suspects: list[Slots] = []
        """The queues in which the last survey found a suspect."""
        self._suspect: dict[Slots, None] = {}
        """The queues from which to claim a suspect next, out of `_surveyed_suspects`."""
        self._rate_waits = RateWaits(stores.random)
        self._with_pause_on = [each for each in self.queues.values() if each.may_pause]

        # The six times, on Trio's clock. A time that is due at once is -inf, and one that is never due is inf.
        self._settle_at = inf
        """When to make an exchange even if there is nothing to claim."""
        self._pause_until = -inf
        """Nothing is claimed before this time, so that jobs collect into a batch. Results are still written."""
        self._first_unwritten = inf
        """When the oldest of `_settlements` was added. It is out of date while that list is empty."""
        self._start_before = -inf
        """After this time, a claimed job waits for an exchange before it starts. See `MAX_SILENCE`."""
        self._claimed_ahead: dict[Slots, float] = {}
        """When each queue returns the jobs that it has claimed beyond its free slots and has not started."""
        self._sleep = trio.CancelScope()
        """Its deadline is when `_run` wakes by itself. `_wake_at` can only make it earlier."""

        # What the tasks wait for.
        self._sleeper = trio.lowlevel.ParkingLot()  # Unparking is cheaper than cancelling `_sleep`.
        self._exchanged = trio.Event()
        self._survey_wanted = trio.Event()

    # -- for the other parts of the engine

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
        elif (slots := self.queues.get(queue)) is not None and slots not in self._ready and not slots.waits_for_rate:
            self._ready[slots] = None
            self._wake_at(self._pause_until)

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
        if slots.gap:
            self._rate_waits.note_ended_call(slots)
            self.wake()  # The queue may also need the spare thread now.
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

    @contextmanager
    def awaiting_child(self, slots: Slots) -> Generator[None]:
        """Claim nothing for a queue with a rate limit until a job has its child, nor for a gap after a late start.

        The calls that had collected would otherwise start together.
        """
        began = trio.current_time()
        slots.awaiting_child += 1
        try:
            yield
        finally:
            slots.awaiting_child -= 1
            now = trio.current_time()
            if now > began + PACE_SLACK:
                self._rate_waits.begin(slots, slots.gap, now)
            self.wake()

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
        if settlement.outcome == "waiting":
            if settlement.result:  # It says why the worker has declined the job.
                claim.slots.declined_at = trio.current_time()
            if claim.job.unique_key and claim.attempt is None:  # The claim cleared the key, but the job never started.
                settlement = replace(settlement, unique_key=claim.job.unique_key)
            was_not_called = claim.attempt is None or bool(settlement.result)
            if claim.slots.gap and was_not_called:
                settlement = replace(settlement, refund=claim.slots.gap)
                self._settle_at = -inf  # The start is lost once the next one is due.
                self.wake()
        self._settlements.append(settlement)
        self._hurry_if_awaited(claim)

    def _hurry_if_awaited(self, claim: Claim) -> None:
        """Skip `SETTLE_DELAY` if another job, an entity or a caller may be waiting only for this settlement."""
        frees_a_job = claim.slots.has_shared_limit or claim.job.has_lock
        if frees_a_job or claim.job.entity or claim.slots.is_awaited:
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

    # -- the actor

    async def __call__(self, inbox: Inbox[Never], /) -> None:
        self._is_closing = False
        self._must_join = True
        async with running(self._listen, self._survey, self._watch_requests), trio.open_nursery() as nursery:
            retry = CallRetry(self._stores, "claim jobs and write their results")
            nursery.start_soon(self._run, retry)
            await refuse_until_stopped(inbox)
            # Cancelling a call would cost its connection and leave its outcome unknown.
            self._is_closing = True
            self.wake()
            if retry.is_failing:
                nursery.cancel_scope.cancel()

    # -- finding work and cancellations

    async def _listen(self) -> None:
        await self._session.listen(self.hint, self._claim_any)

    def _claim_any(self) -> None:
        self._any_may_be_ready = True
        self._wake_at(self._pause_until)

    async def _survey(self) -> None:
        """Ask the store which queues have work, whenever a survey is wanted or the last one's wait has passed."""
        retry = CallRetry(self._stores, "look for jobs")
        checked_at = -inf
        has_deferred = False
        while True:
            # Other workers get one head start, and none if a hint has asked for this survey.
            may_defer = not (self._survey_wanted.is_set() or has_deferred)
            self._survey_wanted = trio.Event()  # before the call, so that a hint during it causes another survey
            try:
                survey = await self._session.survey()
            except LeasesError as error:
                await retry.wait(error)
                continue
            retry.reset()
            has_deferred = self._note_ready(survey.ready, may_defer=may_defer)
            self._note_suspects(survey.suspect)

            now = trio.current_time()
            is_next_survey_too_late = now + survey.wait > checked_at + CANCEL_POLL
            if is_next_survey_too_late and (ids := self._unsettled_ids()):
                checked_at = now
                await self._cancellations.check(ids)

            wait = min(survey.wait, HEAD_START) if has_deferred else survey.wait
            with trio.move_on_at(now + wait):
                await self._survey_wanted.wait()
                # While jobs are waiting, surveys find little that the exchanges do not.
                min_gap = MAX_PAUSE if self._ready else PAUSE_PER_JOB
                await trio.sleep_until(max(self._pause_until, now + min_gap))

    def _note_ready(self, queues: Iterable[str], *, may_defer: bool) -> bool:
        """Give a hint for each queue. Return whether one was left to other workers instead; see `HEAD_START`."""
        has_deferred = False
        recently = trio.current_time() - HEAD_START_FOR
        for queue in queues:
            slots = self.queues.get(queue)
            if may_defer and slots is not None and slots.declined_at > recently:
                has_deferred = True
                self._wait_log.note([slots], DECLINED)
            else:
                self.hint(queue)
        return has_deferred

    def _note_suspects(self, queues: Iterable[str]) -> None:
        self._surveyed_suspects = [self.queues[each] for each in queues if each in self.queues]
        self._suspect = dict.fromkeys(self._surveyed_suspects)
        if self._suspect:
            self.wake()

    def _unsettled_ids(self) -> list[str]:
        """Return the claims that a cancellation could still interrupt."""
        settled = {each.id for each in self._settlements}
        return [id for id in self._claims if id not in settled]

    async def _watch_requests(self) -> None:
        await self._cancellations.watch_requests()

    # -- the loop

    async def _run(self, retry: CallRetry) -> None:
        while not self._is_closing:
            try:
                if self._must_join:
                    await self._join()
                else:
                    await self._step()
                retry.reset()
            except LeasesError as error:
                self.had_error = True
                if not self._is_closing:
                    self._wait_log.note(self.queues.values(), STORE_ERROR)
                    await retry.wait(error)

    async def _step(self) -> None:
        """Make an exchange if there is a reason, or else sleep until there may be one."""
        now = trio.current_time()
        next_return = self._return_unstarted(now) if self._claimed_ahead else inf
        next_start = self._end_rate_waits(now) if self._rate_waits.ends else inf
        for slots in self._with_pause_on:
            next_start = min(next_start, slots.follow_outage(now))
        is_pausing = now < self._pause_until
        granted: dict[Slots, int] = {}
        suspect = None
        if not (is_pausing or self.stopping.is_set()):
            granted, suspect = self._choose_claims()
        has_room_for_work = bool(granted) or suspect is not None
        if has_room_for_work or now >= self._settle_at:
            await self._exchange(granted, suspect)
        else:
            await self._wait_for_work(min(next_return, next_start, self._settle_at), is_pausing=is_pausing)

    def _choose_claims(self) -> tuple[dict[Slots, int], Slots | None]:
        """Return either the slots that each queue may fill, or a queue from which to claim one suspect."""
        if self._suspect and (suspect := self._choose_suspect()) is not None:
            return {}, suspect
        # An exchange for all queues saves the survey that would find the right one.
        is_queue_unknown = self._any_may_be_ready and not self._ready
        queues = self.queues.values() if is_queue_unknown else self._ready
        return allot(queues, self._threads), None

    def _choose_suspect(self) -> Slots | None:
        """Return a queue from which to claim a suspect, and take the process's isolation slot for that.

        A request needs no slot, because the owner of its entity isolates it.
        """
        for slots in allot(self._suspect, self._threads):
            if slots.is_awaited or self._process.acquire_isolation(self.wake):
                return slots
        return None

    async def _wait_for_work(self, deadline: float, *, is_pausing: bool) -> None:
        """Sleep until `deadline`, a call of `wake`, or the end of a pause that keeps work waiting."""
        if is_pausing:
            may_have_work = self._ready or self._suspect or self._any_may_be_ready
            if may_have_work:
                deadline = min(deadline, self._pause_until)
        else:
            if self._ready:  # These queues got no slot.
                self._counters.note_backlog()
            if self._any_may_be_ready:  # No exchange has answered the store, so a survey must.
                self._any_may_be_ready = False
                self.hint(None)

        if self.stopping.is_set():
            self._wait_log.note(self.queues.values(), STOPPING)
        else:
            self._wait_log.explain(self._ready, self._suspect, is_pausing=is_pausing)

        # There is no checkpoint between the decision in `_step` and `park`, because `wake` is not remembered.
        with trio.CancelScope(deadline=deadline) as scope:
            self._sleep = scope
            await self._sleeper.park()

    def _wake_at(self, time: float) -> None:
        """End the current sleep by `time`. If `_run` is awake, its next step finds the reason in the state."""
        if time <= trio.current_time():
            self.wake()
        elif time < self._sleep.deadline:
            self._sleep.deadline = time

    def _return_unstarted(self, now: float) -> float:
        """Put back the jobs that were claimed ahead and have waited too long. Return when to do that next."""
        for slots, due in list(self._claimed_ahead.items()):
            if slots.waiting and due <= now:
                self.return_waiting(slots)
                slots.stop_claiming_ahead()
                self._settle_at = -inf  # No other process can take them before this is written.
            if not slots.waiting:
                del self._claimed_ahead[slots]
        return min(self._claimed_ahead.values(), default=inf)

    def _end_rate_waits(self, now: float) -> float:
        """Look again at the queues whose wait for a rate limit is over. Return when to do that next."""
        for slots in self._rate_waits.take_due(now):
            self._ready[slots] = None
            if slots in self._surveyed_suspects:  # Otherwise a ready job would get every start.
                self._suspect[slots] = None
        can_exceed_threads = self._threads.ceiling > self._threads.limit  # A queue with none running then gets one.
        self._threads.spare = int(not can_exceed_threads and self._rate_waits.needs_thread)
        return min(self._rate_waits.ends.values(), default=inf)

    # -- calls

    async def _join(self) -> None:
        """Make the store agree with `_claims`, and give up those that it no longer counts as this worker's."""
        self._epoch += 1
        lost = await self._session.join(self._epoch, {id: claim.job.runs for id, claim in self._claims.items()})
        self._must_join = False
        for each in self._settlements:
            if each.outcome == "succeeded" and each.id in lost:  # If it comes back, it need not run again.
                self._process.remember((self._stores.cluster, each.id), Attempt("done", result=each.result))
        self._settlements = [each for each in self._settlements if each.id not in lost]
        self._drop(lost)
        self._settle_at = -inf if self._claims else inf  # A claim may have a result to write, or be waiting to start.
        self.hint(None)

    def _drop(self, ids: Iterable[str]) -> None:
        """Give up claims that the store has ended, and cancel their attempts."""
        for claim in map(self._forget, ids):
            if claim.scope is None:  # No task has it.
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
        self._wake_exchange_waiters()  # A task in `next_exchange` may have lost its claim.

    def _wake_exchange_waiters(self) -> None:
        self._exchanged.set()
        self._exchanged = trio.Event()

    def _forget(self, id: str) -> Claim:
        claim = self._claims.pop(id)
        self._counters.of(claim.job.queue).in_hand -= 1
        self._end_isolation(claim)
        return claim

    def _end_isolation(self, claim: Claim) -> None:
        if claim is self._isolated:
            self._isolated = None
            self._process.release_isolation()
            self.hint(None)

    async def _exchange(self, granted: dict[Slots, int], suspect: Slots | None) -> None:
        """Write the settlements, and claim and start jobs for the `granted` slots, or else one suspect."""
        settlements = self._settlements
        self._settlements = []  # Jobs that end during the call go into the next one.
        self._settle_at = inf
        wanted = {slots: count + slots.ahead for slots, count in granted.items()}
        claimed = await self._call_exchange(settlements, wanted, suspect)
        if claimed is None:
            return
        self._end_claims(settlements)
        now = trio.current_time()
        self._allow_starts(now)
        if suspect is not None:
            self._deliver_suspect(suspect, claimed, now)
        elif wanted:
            self._distribute(claimed, granted, wanted, now)
        for queue, wait in self._session.rate_waits.items():
            self._rate_waits.follow(self.queues[queue], wait, now)
            self._ready.pop(self.queues[queue], None)
        may_exchange_at_once = now >= min(self._pause_until, self._settle_at)
        if claimed and may_exchange_at_once:
            await trio.lowlevel.checkpoint()  # Fast jobs finish now, in time for the next exchange.

    async def _call_exchange(
        self, settlements: list[Settlement], wanted: dict[Slots, int], suspect: Slots | None
    ) -> list[ClaimedJob] | None:
        """Call the store. If it fences this worker (None) or the call raises, prepare to repeat it after a `join`."""
        for slots in wanted:  # A hint that comes during the call adds it again.
            self._ready.pop(slots, None)
        self._any_may_be_ready = False
        claimed = None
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
                self._ready = dict.fromkeys(wanted) | self._ready  # They keep their turn.
            took_isolation_slot = suspect is not None and not suspect.is_awaited
            if took_isolation_slot and not claimed:
                self._process.release_isolation()
        return claimed

    def _end_claims(self, written: Iterable[Settlement]) -> None:
        """Forget the claims whose settlements the store has, and report them to their entities."""
        entities: list[str] = []
        for settlement in written:
            claim = self._forget(settlement.id)
            if settlement.refund:
                self._rate_waits.cut_short(claim.slots)
            if claim.job.entity:
                entities.append(claim.job.entity)
        if entities:
            self.on_ended(entities)

    def _allow_starts(self, now: float) -> None:
        """After a successful exchange, extend the time in which claimed jobs may start."""
        self._start_before = now + MAX_SILENCE
        if self._settlements:  # These came during the call.
            self._start_before = min(self._start_before, self._first_unwritten + MAX_UNWRITTEN)
        else:
            self._settle_at = inf  # This exchange also answers a `next_exchange` that came during the call.
        self._wake_exchange_waiters()

    def _deliver_suspect(self, slots: Slots, claimed: Sequence[ClaimedJob], now: float) -> None:
        """Start the suspect, if the store had one."""
        may_claim_another = claimed and slots.is_awaited  # Requests do not take the isolation slot.
        if not may_claim_another:
            self._suspect.pop(slots, None)
        self._deliver(slots, claimed, 1, now)
        if claimed and not slots.is_awaited:
            self._isolated = self._claims[claimed[0].id]

    def _distribute(
        self, claimed: Sequence[ClaimedJob], granted: dict[Slots, int], wanted: dict[Slots, int], now: float
    ) -> None:
        """Start the claimed jobs, and decide which queues to ask again and when."""
        by_queue: dict[str, list[ClaimedJob]] = {}
        for job in claimed:
            by_queue.setdefault(job.queue, []).append(job)
        has_more = False
        for queue, jobs in by_queue.items():
            slots = self.queues[queue]
            self._deliver(slots, jobs, granted[slots], now)
            if len(jobs) == wanted[slots]:  # The queue may have more. It gets its next turn after the others.
                self._ready.pop(slots, None)
                self._ready[slots] = None
                has_more = True
        if has_more:
            self._counters.note_backlog()
            self._pause_until = -inf
        else:
            self._pause_until = now + min(MAX_PAUSE, PAUSE_PER_JOB * len(claimed))

    def _deliver(self, slots: Slots, jobs: Sequence[ClaimedJob], granted: int, now: float) -> None:
        """Record the claims of one queue, and start a task for each of up to `granted` slots."""
        self._counters.of(slots.queue).in_hand += len(jobs)
        if slots.is_awaited:
            self._cancellations.note_request()
        for job in jobs:
            self._claims[job.id] = claim = Claim(job, slots)
            slots.waiting.append(claim)
            if job.crashes:  # Another crash would count against every job that was claimed with it.
                slots.stop_claiming_ahead()
        # Any of these can have changed during the exchange.
        if slots.start is None or self.stopping.is_set():
            self.return_waiting(slots)
            return
        for _ in range(min(granted, len(jobs))):
            slots.used += 1
            self._threads.used += slots.is_limited
            slots.start()
        if len(jobs) > granted:
            self._claimed_ahead[slots] = now + RETURN_AFTER
