"""The actor that runs the attempts of one job.

Invariant: each claim that a task takes is settled once, on every way out, or else abandoned at shutdown. The fetcher
ignores the settlement of a claim that this process has lost.
"""

from functools import partial
from operator import attrgetter
from typing import Final, Never, final

import trio

from actors._jobs.attempt._attempts import (
    Runner,
    StoredCall,
    flag_cancelled,
    leave_for_another,
    other_code_note,
    still_running,
    stored_call,
)
from actors._jobs.attempt._outcome import MAX_TRACEBACK, failure_of, settlement_of
from actors._jobs.attempt._worker import AttemptWorker, worker_died
from actors._jobs.registry._origin import Origins, OtherFunction
from actors._jobs.table._values import ISOLATE_AFTER, Failure, Settlement
from actors._model.core._inbox import Inbox, refuse_until_stopped
from actors._workers._process import RUNS_ISOLATED, Attempt
from lifecycle._util._fresh_context import template_context
from lifecycle._util._struct import replace
from lifecycle._util._text import printable, printable_lines
from transport.wire._values import UnknownFields
lazy from actors._jobs.registry._definition import JobDefinition
lazy from actors._store_context import StoreContext
lazy from actors._workers._base import WorkerRun

from ._slots import Claim
lazy from ._fetcher import Fetcher
lazy from ._metrics import Counters

YIELD_AFTER: Final = 0.005
"""Seconds for which a task may run one job after another without a checkpoint."""

EXIT_TIME: Final = 1.0
"""Seconds after the shutdown deadline for which a locked or limited job waits, because its thread may still run."""

BEHIND_OTHERS: Final = 0.001
"""A delay that puts a job behind those that are waiting. A job that shutdowns have interrupted more than once gets it,
so that one that never finishes does not come first after every restart."""


@final
class JobWorker(AttemptWorker[Claim]):
    """An actor body that serves one job of one running app. It has tasks only while it has jobs."""

    def __init__(
        self, job: JobDefinition, fetcher: Fetcher, stores: StoreContext, counters: Counters, runner: Runner
    ) -> None:
        super().__init__(runner.handler(job, attrgetter("call")), job.concurrency, job.backoff, job.pause_on)
        self._runner = runner
        self._job = job
        self._origins = Origins(job.name, job.origin)
        self._fetcher = fetcher
        self._stores = stores
        self._slots = fetcher.queues[job.channel]
        if runner.is_in_child:
            self._slots.runs_in_thread = False
        self._counters = counters
        self._counts = counters.of(job.channel)
        self._run: WorkerRun | None = None
        self._handler.on_overdue = fetcher.set_aside
        if job.start_gap:
            self._handler.awaiting_child = partial(fetcher.awaiting_child, self._slots)
        self._slots.cancel = self._cancel

    async def __call__(self, inbox: Inbox[Never], /) -> None:
        """Handle jobs until the actor is asked to stop, then wait for the running attempts."""
        try:
            async with self._new_run(inbox.context, self._job.start_gap) as run, trio.open_nursery() as nursery:
                self._run = run
                self._slots.outage = None if run.pause is None else run.pause.outage
                self._slots.start = partial(template_context().run, lambda: nursery.start_soon(self._serve, run))
                self._fetcher.wake()
                try:
                    await refuse_until_stopped(inbox)
                finally:
                    self._slots.start = None
                    self._fetcher.return_waiting(self._slots)
        finally:
            self._run = None

    def stop(self) -> None:
        """Stop the actor now, so that it need not wait for its turn behind another job's long attempt."""
        if self._run is not None:
            self._run.context.cell_.end("stop")

    def _label(self, job: Claim) -> str:
        return f"job {self._job.name} {job.job.id}"

    def _stored(self, job: Claim) -> StoredCall:
        return stored_call(job.job)

    def stack_of(self, id: str) -> tuple[str, ...]:
        """Return the stack of a job that is running here, or nothing."""
        jobs = () if self._run is None else self._run.jobs.values()
        return next((each.stack() for each in jobs if each.label().endswith(f" {id}")), ())

    def _cancel(self, claim: Claim) -> None:
        """Interrupt a job as its timeout would. The store turns any settlement but a success into a cancellation."""
        claim.cancellation = Failure(error="The attempt was cancelled", traceback=self._traceback_of(claim))
        if claim.scope is None:  # No task has it.
            if claim in self._slots.waiting:
                self._slots.waiting.remove(claim)
                self._fetcher.put_back(claim)
            return
        if (attempt := claim.attempt) is None:  # Its task has not called the function yet.
            claim.scope.cancel()
            return
        if attempt.state == "done" or self._handler.interrupt(attempt):
            return
        flag_cancelled(claim.call)
        if attempt.is_on_loop or not self._slots.runs_in_thread:
            claim.scope.cancel()
        elif not attempt.is_overdue:  # A thread cannot be cancelled, but it must not hold up other jobs.
            attempt.is_overdue = True
            self._fetcher.set_aside(claim)

    def _traceback_of(self, claim: Claim) -> str:
        """Return where a job that is being cancelled is now, or nothing if it is not running."""
        running = None if self._run is None else self._run.jobs.get(claim.attempt)
        stack = "" if running is None else "".join(f"\n  {line}" for line in running.stack())
        return stack and printable_lines(f"Stack when it was cancelled (most recent call last):{stack}", MAX_TRACEBACK)

    def _is_cancelled(self, job: Claim) -> bool:
        return job.cancellation is not None

    def _warn(self, run: WorkerRun, job: Claim, cause: str, text: str) -> None:
        if cause != "interrupted" or job.cancellation is None:
            super()._warn(run, job, cause, text)

    async def _serve(self, run: WorkerRun) -> None:
        """Fill one slot until no claimed job is waiting."""
        slots, fetcher = self._slots, self._fetcher
        try:
            with trio.CancelScope() as scope:
                now = yielded_at = trio.current_time()
                while slots.waiting and not scope.cancel_called:
                    claim = slots.waiting.popleft()
                    claim.scope = scope
                    if not slots.waiting:  # A queue has no free slots while claims are waiting.
                        fetcher.check_slots()
                    await self._process(run, claim, now)
                    if (now := run.clock()) > yielded_at + YIELD_AFTER and slots.waiting:
                        await trio.lowlevel.checkpoint()
                        now = yielded_at = trio.current_time()
        finally:
            fetcher.release_slot(slots)

    async def _process(self, run: WorkerRun, claim: Claim, now: float) -> None:
        """Run a job if it has to run, and settle it on every way out."""
        job, fetcher = claim.job, self._fetcher
        attempt, is_settled = Attempt(is_awaited=bool(job.entity)), False
        try:
            while not fetcher.may_start(now) and fetcher.owns(claim):
                await fetcher.next_exchange()
                now = trio.current_time()

            # This process may have run the job under an earlier claim, whose result the store has not received.
            if run.process.attempts and (earlier := await run.process.earlier_result(self._key(claim))) is not None:
                attempt = earlier
                run.process.attempts.pop(self._key(claim), None)
                return
            if not self._is_wanted(claim) or fetcher.stopping.is_set():
                return

            has_crashed_in_isolation = job.crashes > ISOLATE_AFTER
            if has_crashed_in_isolation and job.crashes + job.failures > self._job.retries:
                is_settled = True
                await self._fail_after_crashes(claim)
            elif (postponement := self._prepare(run, claim, attempt)) is not None:
                is_settled = True
                fetcher.settle(claim, postponement)
            else:
                claim.attempt = attempt
                self._counts.got += 1
                await self._handle(run, claim, attempt)
                self._slots.measured(run.clock() - now)
                if attempt.state == "done":  # The claim lives until its settlement is written.
                    del claim.call
        finally:
            if attempt.is_overdue and attempt is claim.attempt:
                fetcher.take_back(claim)
            try:
                if not is_settled:
                    await self._settle(run, claim, attempt)  # noqa: ASYNC102 (it settles if it is cancelled)
            finally:
                claim.scope = None

    def _key(self, claim: Claim) -> tuple[str, str]:
        """Return the key under which the process remembers an attempt at a job."""
        return self._stores.cluster, claim.job.id

    def _is_wanted(self, claim: Claim) -> bool:
        """Return whether a job is neither lost nor cancelled."""
        return claim.cancellation is None and self._fetcher.owns(claim)

    async def _fail_after_crashes(self, claim: Claim) -> None:
        self._finish(claim, Settlement(claim.job.id, claim.job.runs, "failed"))
        while self._fetcher.owns(claim):  # A hook may be what kills the process, so the failure is written first.
            await self._fetcher.next_exchange()
        await self._give_up(claim, worker_died(self._job, claim.job.crashes))

    def _prepare(self, run: WorkerRun, claim: Claim, attempt: Attempt) -> Settlement | None:
        """Set `claim.call`, or return the settlement of a job that must not run here now."""
        job = claim.job
        if run.pause is not None and (delay := self._deferral(run, claim)) is not None:
            return Settlement(job.id, job.runs, "waiting", delay)
        try:
            if job.module != self._origins.own:
                self._origins.check(job.module)
            claim.call = self._runner.prepare(self._job, stored_call(job), attempt)
        except (UnknownFields, OtherFunction) as error:
            delay = leave_for_another(run, self._label(claim), error, self._stores.clock.now() - job.scheduled_at)
            note = printable(other_code_note(error, self._stores.instance)).encode()
            return Settlement(job.id, job.runs, "waiting", delay, result=note)
        if job.crashes >= ISOLATE_AFTER and not self._job.is_request:
            text = f"{RUNS_ISOLATED} A process that was blocked, cut off or stopped with a hung thread counts as one."
            self._stores.warnings.warning(f"isolated {job.id}", text, self._label(claim))
        return None

    # -- settling

    async def _settle(self, run: WorkerRun, claim: Claim, attempt: Attempt) -> None:
        """Settle a claim according to how far `attempt` has come, which may be that of an earlier claim."""
        has_succeeded, is_owned = attempt.state == "done" and attempt.error is None, self._fetcher.owns(claim)
        is_in_abandoned_thread = attempt.state == "running"
        if is_in_abandoned_thread or (has_succeeded and not is_owned):  # If the job returns, it must not run again.
            run.process.remember(self._key(claim), attempt)

        if has_succeeded:
            self._finish(claim, settlement_of("succeeded", self._job, claim.job, attempt, run.context.system.random))
        elif attempt.state == "done":
            await self._settle_error(run, claim, attempt)
        elif attempt is claim.attempt and is_owned:
            await self._settle_interrupted(run, claim, attempt)
        else:
            self._fetcher.put_back(claim)

    async def _settle_interrupted(self, run: WorkerRun, claim: Claim, attempt: Attempt) -> None:
        """Return a job whose attempt was cut off, so that one that hangs does not come first after every restart."""
        job, is_running = claim.job, attempt.state == "running"
        if is_running:
            flag_cancelled(claim.call)
        delay = self._time_to_exit(run, claim) if is_running else 0.0
        has_hung = is_running and attempt.is_overdue

        if claim.cancellation is not None:
            self._log_cancellation(claim)
            if delay:  # Any settlement would free its lock key and its place at once.
                self._fetcher.abandon(claim)
            else:
                self._fetcher.settle(claim, Settlement(job.id, job.runs, "failed", failure=claim.cancellation))
        elif not has_hung:
            was_interrupted_before = job.runs - job.failures - job.crashes > 1
            if was_interrupted_before and self._job.cron is None:  # The ticks of a schedule keep their order.
                delay = max(delay, BEHIND_OTHERS)
            self._fetcher.settle(claim, Settlement(job.id, job.runs, "waiting", delay))
        elif job.crashes < ISOLATE_AFTER:
            self._fetcher.settle(claim, Settlement(job.id, job.runs, "crashed", delay))
        else:
            self._finish(claim, Settlement(job.id, job.runs, "failed", failure=failure_of(still_running(self._job))))
            await self._give_up(claim, still_running(self._job), is_at_deadline=True)

    def _time_to_exit(self, run: WorkerRun, claim: Claim) -> float:
        """Return the seconds for which a job's abandoned thread keeps its lock key and its place in a shared limit."""
        system, excludes_others = run.context.system, claim.job.has_lock or self._slots.has_shared_limit
        if excludes_others and system.stopping.is_set():
            return max(0.0, system.deadline.end - trio.current_time()) + EXIT_TIME
        return 0.0

    async def _settle_error(self, run: WorkerRun, claim: Claim, attempt: Attempt) -> None:
        fetcher = self._fetcher
        try:
            await self._conclude(run, claim, attempt, is_wanted=self._is_wanted(claim))
        finally:
            outcome = self._decide(run, claim, attempt, is_cancelled=claim.cancellation is not None)
            settlement = settlement_of(outcome, self._job, claim.job, attempt, run.context.system.random)
            if outcome == "interrupted":
                settlement = replace(settlement, delay=self._delay(run, claim, attempt, outcome))
            self._counts.failed += outcome in ("retrying", "failed")
            if outcome == "failed":
                self._finish(claim, settlement)
            else:
                fetcher.settle(claim, settlement)
            self._report(run, claim, attempt, outcome, settlement.delay, is_lost=not fetcher.owns(claim))

    def _finish(self, claim: Claim, settlement: Settlement) -> None:
        """Settle and count a job that has succeeded or failed permanently."""
        if self._fetcher.owns(claim):
            self._counters.finished(self._slots.queue, has_succeeded=settlement.outcome == "succeeded")
            self._fetcher.settle(claim, settlement)
