"""The repeats and failures that each fault permits, with their durations and the tests of that behavior.

Starts, SIGTERM, scripts, deploys and passivation are not faults. They excuse no repeat and no failed call. For the jobs
of an `App`, an outage of the whole store excuses no repeat either.
"""

from math import inf

import attrs

from tests.acceptance._events import (
    APP_JOBS,
    CHANNELS,
    DEF_JOB,
    GLOBAL_CONCURRENCY,
    TUBE,
    Ended,
    Fault,
    Invoked,
    Logged,
    Returned,
    Stall,
    Started,
)

START_WITHIN = 2.0
"""Seconds in which ready work starts if a healthy process has a free slot."""
COMMIT_WITHIN = 1.0
RESUME_WITHIN = 0.1
"""Seconds in which a paused process continues after the end of its pause."""
STORE_TIMEOUT = 5.0
RECOVERY = STORE_TIMEOUT + 3.0
"""Seconds after a fault in which a call can still time out and wait for its next retry."""
REQUEST_TIMEOUT = 30.0
WORK_DEADLINE = 29.0
"""Seconds from SIGTERM until handlers are cancelled."""
APP_FAILOVER = 30.0
"""Seconds in which the jobs of a dead process of an `App` run again."""
APP_SILENCE = 15.0
"""Seconds without a call after which a process of an `App` can be taken for dead: the TTL, less one heartbeat."""
READY_SILENCE = 5.0 * 2 / 3
"""Seconds without a renewal after which a consumer may no longer be ready: the TTL of 5 s, less one renewal period."""
DATA_LOSS = ("lost commits", "restore", "deleted log")
"""The faults that destroy acknowledged writes."""


@attrs.frozen
class Disruption:
    kind: str
    start: float
    end: float
    process: str = ""
    store: str = ""
    is_only_store: bool = False

    def affects(self, work):
        unused = ("postgresql",) if work.target in CHANNELS else ("redis",)
        return not self.store or (work.target != TUBE and (self.is_only_store or self.store not in unused))


@attrs.frozen
class Hold:
    """Work that is ready by `catches` may wait from `start` to `until`."""

    start: float
    catches: float
    until: float


class Excuses:
    def __init__(self, history):
        self._history = history
        self.entity_ttl = 15 if history.deployment in ("cluster", "postgresql") else 5
        self._detection = 5 if history.deployment in ("cluster", "sentinel", "postgresql") else 1
        self.faults = [
            Disruption(f.kind, f.since, f.time, f.process, f.store, history.deployment == "postgresql")
            for f in history.all(Fault)
        ]
        self.faults += [
            Disruption("pause", each.time - each.seconds, each.time, each.process)
            for each in history.all(Stall)
            if each.seconds > self.entity_ttl * 0.6  # A shorter stall cannot outlast a lease.
        ]
        self.faults += [
            Disruption("kill", each.end, each.end, each.process.name)
            for each in history.executions
            if each.work.action == "kill" and each.outcome == "interrupted" and each.process.status == -9
        ]
        self.blocks = [
            Disruption("block", each.start, each.end, each.process.name)
            for each in history.executions
            if blocks_loop(each) > COMMIT_WITHIN / 2
        ]

    def _fault_of(self, process, work, start, end):
        """Return a fault of `process`, or of a store that `work` needs, that has an effect between two times."""
        for fault in self.faults:
            is_relevant = fault.process in ("", process.name) and fault.affects(work)
            recovered = fault.end + RECOVERY
            if is_relevant and fault.start <= end and start <= recovered + self._history.slack(fault.end, recovered):
                return fault
        return None

    def _loss_of_claim(self, process, work, start, settled):
        """Return a fault that may have taken a job of the `App` from `process` before its result was written."""
        slack = self._history.slack
        faults = sorted((each for each in self.faults if each.process in ("", process.name)), key=lambda f: f.start)
        for fault in (each for each in faults if each.affects(work)):
            recovered = fault.end + (RECOVERY if fault.store else 0)
            recovered += slack(fault.start, recovered)
            if fault.start <= settled and start <= recovered:
                is_silent = fault.process and fault.kind != "slow replies" and recovered - fault.start > APP_SILENCE
                gave_up = process.terminated + WORK_DEADLINE <= min(recovered, process.exited)
                if fault.kind in ("kill", *DATA_LOSS) or is_silent or gave_up:
                    return fault
                settled = max(settled, recovered + COMMIT_WITHIN)  # The result waits for the end of the fault.
        return None

    def admitted_at(self, execution):
        """Return when the process decided to run `execution`, which is its start unless a pause came in between.

        A host can be paused after it has checked its lease, and before the first line of the handler. That handler is
        then the first thing that it runs when it continues, and the store refuses its commit. A host starts no other
        turn: test_paused_owner_starts_no_queued_turn_after_a_takeover
        """
        history, name, start = self._history, execution.process.name, execution.start
        pauses = (each for each in self.faults if each.kind == "pause" and each.process == name)
        for pause in pauses if execution.work.role == "host" else ():
            # The signals take effect a little after `pause.start`, and before or after `pause.end`.
            stopped = (pause.start + pause.end) / 2
            resumed = pause.end + RESUME_WITHIN + history.slack(pause.end, pause.end + COMMIT_WITHIN)
            if stopped < start <= resumed:
                events = (each for kind in (Invoked, Returned, Started, Ended, Logged) for each in history.all(kind))
                if not any(each.process == name and stopped < each.time < start for each in events):
                    return pause.start
        return start

    def dead_from(self, execution):
        """Return the first time at which the process of a running job of the `App` could be taken for dead."""
        process, times = execution.process, [execution.process.terminated + WORK_DEADLINE - COMMIT_WITHIN]
        for fault in self.faults:
            recovered = fault.end + (RECOVERY if fault.store else 0)
            slack = self._history.slack(fault.start, recovered)
            if fault.process in ("", process.name) and execution.start <= recovered + slack + COMMIT_WITHIN:
                if fault.kind in ("kill", *DATA_LOSS):
                    times.append(fault.start)
                elif fault.process and fault.kind != "slow replies" and recovered + slack - fault.start > APP_SILENCE:
                    times.append(fault.start + APP_SILENCE - slack)
        return min(times)

    def is_disturbed(self, start, end):
        """Return whether a fault or a shutdown may have kept a claimed job from starting, or lost a result."""
        periods = [(each.start, each.end + RECOVERY) for each in self.faults + self.blocks]
        periods += [(each.terminated, each.exited) for each in self._history.processes.values()]
        slack = COMMIT_WITHIN + self._history.slack(start, end + COMMIT_WITHIN)
        return any(since <= end + slack and start <= until + slack for since, until in periods)

    def is_interrupted(self, execution):
        """Return whether something other than its handler may have kept an execution from taking effect."""
        history, work, process, end = self._history, execution.work, execution.process, execution.end
        settled = end + COMMIT_WITHIN + history.slack(end, end + 2 * COMMIT_WITHIN)
        # test_channel_matches_model, test_unknown_outcome_and_a_lost_epoch_need_a_request_id
        find = self._loss_of_claim if work.target in APP_JOBS else self._fault_of
        fault = find(process, work, execution.start, settled)
        if fault and not (fault.kind == "kill" and work.action == "kill"):
            return True
        # test_running_handler_finishes_during_shutdown
        if end >= process.terminated + WORK_DEADLINE - COMMIT_WITHIN:
            return True
        # The caller gave up, which `availability` judges: test_unfinished_turn_leaves_nothing
        calls = () if work.is_stored else history.calls_of.get(work.id.removesuffix("/schedule"), ())
        return any(
            each.outcome == "unknown" and each.start <= execution.start and min(each.end, each.process.exited) < settled
            for each in calls
        )

    def was_enqueued_again(self, work):
        """Return whether a follow-up job has been enqueued once for each success, because its parent was repeated."""
        calls = [each for each in self._history.calls_of.get(work.id, ()) if each.outcome != "fail"]
        successes = [each for each in self._history.executions_of[work.id] if each.outcome == "ok"]
        return work.operation == "job" and len(calls) >= max(2, len(successes))

    def is_taken_over(self, execution):
        """Return whether the process blocked for so long that another host could take its entities.

        Nobody can tell that from a pause: test_failover_takes_at_most_ttl_plus_two_seconds
        """
        others = [each for each in self._history.processes.values() if each is not execution.process]
        return execution.work.role == "host" and any(
            block.process == execution.process.name
            and block.end - block.start > self.entity_ttl / 2
            and block.start <= execution.end + COMMIT_WITHIN
            and execution.start <= block.end
            and any("host" in each.config.roles and each.launched < block.end < each.exited for each in others)
            for block in self.blocks
        )

    def holds(self, work, caller=None):
        """Yield the periods in which `work` may wait. With a `caller`, they are those of the call."""
        is_put = caller is not None and work.role == "worker"
        for each in self.faults + self.blocks:
            process = self._history.processes.get(each.process)
            recovered = each.end + (0 if each.kind == "block" else RECOVERY)
            if not each.affects(work):
                continue
            if process is None or process is caller:
                # test_worker_outlives_outages. After an outage, a host may have to wait for its own old lease.
                until = recovered + (self.entity_ttl if work.role == "host" and each.kind != "block" else 0)
                yield Hold(each.start, until, until)
            elif work.role in process.config.roles and not is_put:
                yield self._failover(each, process, work, inf if each.kind == "kill" else recovered)
            elif work.target == TUBE and "tubes" in process.config.roles:
                yield Hold(each.start, recovered, recovered)  # test_tube_worker_outlives_a_long_outage
        for process in self._history.processes.values():
            if work.role == "host" and "host" in process.config.roles and process.terminated < inf:
                yield Hold(process.terminated, process.exited, process.exited)  # test_handover_never_overlaps_turns

    def _failover(self, fault, process, work, recovered):
        if work.target == TUBE:  # test_tube_worker_outlives_a_long_outage
            until = fault.end if fault.kind == "kill" else recovered
            return Hold(fault.start, until, until)
        if work.role == "host":  # test_failover_takes_at_most_ttl_plus_two_seconds
            until = min(recovered, self._expiry(fault, self.entity_ttl + (STORE_TIMEOUT if fault.store else 0)))
            return Hold(fault.start, until, until)
        if work.target in APP_JOBS:  # Only the jobs that it had claimed wait for it.
            until = min(recovered, self._rescue(fault, process))
            if work.lock or work.target in GLOBAL_CONCURRENCY:  # So do those that need their keys or places.
                return Hold(fault.start, until, until)
            claims_until = fault.end if fault.kind in ("slow replies", "lost reply") else fault.start
            return Hold(fault.start, claims_until + COMMIT_WITHIN, until)
        if fault.store == "redis" or fault.kind == "slow replies":  # The consumer keeps its lease.
            return Hold(fault.start, recovered, recovered)
        # test_ttl_detects_a_dead_consumer_despite_infinite_retention. On SQLite, only a death is detected sooner.
        until = min(recovered, self._expiry(fault, process.config.channel_settings.get("ttl", 90)))
        if self._detection == 1 and fault.kind != "kill":
            return Hold(fault.start, until, until)
        detected = self._expiry(fault, self._detection + 1)
        catches = detected + self._history.slack(fault.start, detected)
        # If no consumer is ready, producers write to all of them: "Detecting dead consumers" in FORMATS.md.
        puts = self._history.calls_of.get(work.id, ()) if self._detection > 1 else ()
        others = [each for each in self._history.processes.values() if each is not process]
        for put in puts:
            if put.start <= until and not any(self._is_ready_consumer(each, put) for each in others):
                catches = max(catches, put.end)
        return Hold(fault.start, catches, until)

    def _is_ready_consumer(self, process, put):
        """Return whether `process` is a worker that must have had its ready lease throughout the call `put`."""
        is_running = process.ready <= put.start and put.end < min(process.terminated, process.exited)
        if "worker" not in process.config.roles or not is_running:
            return False
        for each in self.faults + self.blocks:
            keeps_lease = each.store == "redis" or each.kind == "slow replies"
            if each.process != process.name or keeps_lease or not each.affects(put.work):
                continue
            expired = each.start + READY_SILENCE - self._history.slack(each.start, each.end)
            renewed = each.end + (RECOVERY if each.store else COMMIT_WITHIN)
            renewed += self._history.slack(each.end, renewed)
            if expired <= min(each.end, put.end) and put.start <= renewed:
                return False
        return True

    def _rescue(self, fault, victim):
        """Return when another worker takes the jobs of `victim`. Unless it sees the death, it must run for a while."""
        if self._detection == 1 and fault.kind == "kill":
            return fault.start + 1
        others = [each for each in self._history.processes.values() if "worker" in each.config.roles]
        times = {
            each: self._expiry(attrs.evolve(fault, start=max(fault.start, each.ready)), APP_FAILOVER - START_WITHIN)
            for each in others
        }
        return min((time for each, time in times.items() if each is not victim and time < each.exited), default=inf)

    def _expiry(self, fault, ttl):
        """Return when a lease that was last renewed at the start of `fault` expires. A store outage renews it."""
        expiry = fault.start + ttl
        for outage in sorted(self.faults, key=lambda each: each.start):
            if not outage.process and outage.start < expiry and fault.start < outage.end:
                expiry = max(expiry, outage.end + ttl)
        return expiry


def blocks_loop(execution):
    """Return the seconds for which a handler blocked its event loop. A plain `def` job belongs in a thread."""
    in_thread = execution.work.role == "worker" and (
        execution.process.config.plain_def or execution.work.target == DEF_JOB
    )
    if execution.work.action != "block" or in_thread:
        return 0
    return min(execution.work.seconds, execution.end - execution.start)
