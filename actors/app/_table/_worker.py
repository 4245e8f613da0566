"""The actor that runs the attempts of one job."""

from __future__ import annotations

from functools import partial
from operator import attrgetter
from typing import TYPE_CHECKING, Final, Never, final

import trio

from actors._core._inbox import Inbox
from actors._workers._base import QueueWorkerBase, WorkerRun
from actors._workers._process import RUNS_ISOLATED, Attempt
from actors.app._attempt._attempts import (
    FINAL,
    MAX_TRACEBACK,
    arguments_of,
    cut_short,
    describe,
    failure_of,
    flag_cancelled,
    leave_for_another,
    note_job,
    other_code_note,
    report_retry,
    settlement_after,
    still_running,
)
from actors.app._current import call_as
from actors.app._registry._origin import Origins, OtherFunction
from actors.app._retry import is_retry, is_snooze
from leases._jobs._values import ISOLATE_AFTER, Failure, Settlement
from lifecycle._util._exceptions import clear_locals
from lifecycle._util._fresh_context import template_context
from lifecycle._util._logs import get_logger
from lifecycle._util._text import printable, printable_lines
from transport.wire._values import UnknownFields

from ._slots import Claim

if TYPE_CHECKING:
    from actors._store_retry import StoreContext
    from actors.app._attempt._attempts import Runner
    from actors.app._registry._definition import JobDefinition

    from ._fetcher import Fetcher
    from ._metrics import Counters

YIELD_AFTER: Final = 0.005
"""Seconds for which a task may run one job after another without a checkpoint."""

EXIT_TIME: Final = 1.0
"""Seconds after the shutdown deadline for which a job keeps its lock key unused, because its thread may still run."""

BEHIND_OTHERS: Final = 0.001
"""A delay that puts a job behind those that are waiting."""

_log = get_logger("tenure.mq")


@final
class JobWorker(QueueWorkerBase[Claim]):
    """An actor body that serves one job of one running app. It has tasks only while it has jobs."""

    def __init__(
        self, job: JobDefinition, fetcher: Fetcher, stores: StoreContext, counters: Counters, runner: Runner
    ) -> None:
        super().__init__(runner.handler(job, attrgetter("call")), job.concurrency, job.backoff)
        self._prepare = runner.prepare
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
        self._slots.cancel = self._cancel

    async def __call__(self, inbox: Inbox[Never], /) -> None:
        """Handle jobs until the actor is asked to stop, then wait for the running attempts."""
        self._run = run = WorkerRun(inbox.context)
        message: object
        try:
            async with trio.open_nursery() as nursery:
                self._slots.start = partial(template_context().run, lambda: nursery.start_soon(self._serve, run))
                self._fetcher.wake()
                try:
                    async for message in inbox:
                        inbox.refuse(message)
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

    def stack_of(self, id: str) -> tuple[str, ...]:
        """Return the stack of a job that is running here, or nothing."""
        jobs = () if self._run is None else self._run.jobs.values()
        return next((each.stack() for each in jobs if each.label().endswith(f" {id}")), ())

    def _cancel(self, claim: Claim) -> None:
        """Interrupt a job as its timeout would. The store turns any settlement but a success into a cancellation."""
        attempt, fetcher = claim.attempt, self._fetcher
        running = None if self._run is None else self._run.jobs.get(attempt)
        stack = "" if running is None else "".join(f"\n  {line}" for line in running.stack())
        traceback = stack and printable_lines(
            f"Stack when it was cancelled (most recent call last):{stack}", MAX_TRACEBACK
        )
        claim.cancellation = Failure(error="The attempt was cancelled", traceback=traceback)
        if claim.scope is None:
            if claim in self._slots.waiting:
                self._slots.waiting.remove(claim)
                fetcher.put_back(claim)
        elif attempt is None:
            claim.scope.cancel()
        elif attempt.state != "done" and not self._handler.interrupt(attempt):
            flag_cancelled(claim.call)
            if attempt.is_on_loop or not self._slots.runs_in_thread:
                claim.scope.cancel()
            elif not attempt.is_overdue:
                attempt.is_overdue = True
                fetcher.set_aside(claim)

    def _warn(self, run: WorkerRun, job: Claim, cause: str, text: str) -> None:
        if cause == "interrupted" and job.cancellation is not None:
            return
        described = describe(self._job, job.job.id, job.job.failures, job.job.scheduled_at)
        call_as(described, partial(super()._warn, run, job, cause, text))  # for the fields of the log record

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
        job, fetcher, attempt, is_settled = claim.job, self._fetcher, Attempt(), False
        key = self._stores.cluster, job.id
        try:
            while not fetcher.may_start(now) and fetcher.owns(claim):
                await fetcher.next_exchange()
                now = trio.current_time()
            if run.process.attempts and (earlier := await run.process.earlier_result(key)) is not None:
                attempt = earlier
                run.process.attempts.pop(key, None)
            elif fetcher.owns(claim) and not fetcher.stopping.is_set() and claim.cancellation is None:
                is_settled = self._decline(run, claim, attempt)
                if not is_settled:
                    claim.attempt = attempt
                    self._counts.got += 1
                    await self._handle(run, claim, attempt)
                    self._slots.measured(run.clock() - now)
                    if attempt.state == "done":  # The claim lives until its settlement is written.
                        del claim.call
        finally:
            if attempt.is_overdue and attempt is claim.attempt:
                fetcher.take_back(claim)
            if attempt.state == "done":
                self._settle(run, claim, attempt)
            elif not is_settled:
                if attempt.state == "running":  # in an abandoned thread
                    run.process.remember(key, attempt)
                if attempt is claim.attempt and fetcher.owns(claim):
                    self._interrupt(run, claim, attempt)
                else:
                    fetcher.put_back(claim)
            claim.scope = None

    def _interrupt(self, run: WorkerRun, claim: Claim, attempt: Attempt) -> None:
        """Return a job whose attempt was cut off, so that one that hangs does not come first after every restart."""
        job, system, delay = claim.job, run.context.system, 0.0
        if is_running := attempt.state == "running":
            flag_cancelled(claim.call)
            if job.has_lock and system.stopping.is_set():
                delay = max(0.0, system.deadline.end - trio.current_time()) + EXIT_TIME
        if claim.cancellation is not None:
            self._end_cancelled(claim, claim.cancellation)
        elif not (is_running and attempt.is_overdue):
            if job.runs - job.failures - job.crashes > 1 and self._job.cron is None:
                delay = max(delay, BEHIND_OTHERS)
            self._fetcher.settle(claim, Settlement(job.id, job.runs, "waiting", delay))
        elif job.crashes < ISOLATE_AFTER:
            self._fetcher.settle(claim, Settlement(job.id, job.runs, "crashed", delay))
        else:
            text = "Job %s %s is now a failed job, because %d attempts never ended, and the last exceeded its timeout."
            _log.error(text, self._job.name, job.id, job.crashes + 1)
            self._finish(claim, Settlement(job.id, job.runs, "failed", failure=failure_of(still_running(self._job))))

    def _decline(self, run: WorkerRun, claim: Claim, attempt: Attempt) -> bool:
        """Settle a job that must not run here and return True, or else prepare its call."""
        job = claim.job
        if job.crashes > ISOLATE_AFTER and job.crashes + job.failures > self._job.retries:
            text = "Job %s %s is now a failed job, because its process died during %d attempts, the last in isolation."
            _log.error(text, self._job.name, job.id, job.crashes)
            self._finish(claim, Settlement(job.id, job.runs, "failed"))
            return True
        try:
            if job.module != self._origins.own:
                self._origins.check(job.module)
            keep = None if self._job.result is None else partial(setattr, attempt, "result")
            claim.call = self._prepare(
                self._job, job.id, job.failures, job.scheduled_at, arguments_of, job.arguments, job.headers, keep
            )
        except (UnknownFields, OtherFunction) as error:
            delay = leave_for_another(run, self._label(claim), error, self._stores.clock.now() - job.scheduled_at)
            note = printable(other_code_note(error)).encode()
            self._fetcher.settle(claim, Settlement(job.id, job.runs, "waiting", delay, result=note))
            return True
        if job.crashes >= ISOLATE_AFTER:
            text = f"{RUNS_ISOLATED} A process that was blocked, cut off or stopped with a hung thread counts as one."
            self._stores.warnings.warning(f"isolated {job.id}", text, self._label(claim))
        return False

    def _settle(self, run: WorkerRun, claim: Claim, attempt: Attempt) -> None:
        job, error = claim.job, attempt.error
        if error is None:
            if not self._fetcher.owns(claim):
                run.process.remember((self._stores.cluster, job.id), attempt)
            keep = self._job.keep_result
            self._finish(claim, Settlement(job.id, job.runs, "succeeded", 0.0, None, attempt.result, keep))
            return
        if claim.cancellation is not None:
            self._end_cancelled(claim, failure_of(error))
            clear_locals(error)
            return
        if (text := cut_short(run, error)) is not None:
            self._warn(run, claim, "interrupted", text)
            self._fetcher.put_back(claim)
            return
        number, attempts = job.failures + 1, self._job.retries + 1
        self._counts.failed += not is_snooze(error)
        settlement = settlement_after(error, self._job, job, run.context.system.random)
        if not self._fetcher.owns(claim):
            outcome = "this process had lost it"
        elif settlement.outcome == "failed":
            outcome = FINAL
            self._finish(claim, settlement)
        else:
            outcome = f"retrying in {settlement.delay:.1f} s"
            self._fetcher.settle(claim, settlement)
        note_job(attempt, describe(self._job, job.id, job.failures, job.scheduled_at))
        text = f"attempt {number} of {attempts}; {outcome}"
        if outcome != FINAL and is_retry(error):
            report_retry(attempt, self._label(claim), text)
        else:
            self._report_failure(run, claim, attempt, text)

    def _end_cancelled(self, claim: Claim, failure: Failure) -> None:
        job = claim.job
        described = describe(self._job, job.id, job.failures, job.scheduled_at)
        call_as(described, partial(_log.info, "Job %s %s was cancelled.", self._job.name, job.id))
        self._fetcher.settle(claim, Settlement(job.id, job.runs, "failed", failure=failure))

    def _finish(self, claim: Claim, settlement: Settlement) -> None:
        if self._fetcher.owns(claim):
            self._counters.finished(self._counts, has_succeeded=settlement.outcome == "succeeded")
            self._fetcher.settle(claim, settlement)
