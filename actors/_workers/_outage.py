"""The rules of `pause_on`, for all workers: tell an outage from a bad job, and choose and pace the probes. Sans-I/O.

A *probe* is a call during a pause. A job is *new* until it has had a listed error in this worker. An attempt *proves*
that the dependency has worked since an error if it began after that error and succeeded.

Invariants:

- An error uses an attempt only if its job has failed twice before, each time followed by a proof. So an outage of any
  length costs a job nothing, nor does a second one, while a job that keeps failing among healthy ones still ends.
- Unless more were in flight, an outage of t seconds costs about `BURST + t / PACE` calls. Jobs from before the last
  proof get one call each beyond that, because only that tells a bad job from one that the outage has failed.
- A new job waits for no job that has already failed, whatever their priorities.
- A paused worker holds no job. It only takes them slowly, so locks, cancellation and shutdown need no rules here.

Design: A run of jobs for one dead host looks like an outage until a job behind them is tried. So new jobs are probed as
fast as the budget allows. Jobs that have already failed say less, and return to their queue without a call, except for
one every `MAX_INTERVAL`. Attempts have numbers, because a virtual clock gives events equal times.

Rejected:

- Holding the failed job, and probing with it. One bad job would stop the queue, and probes would bypass rate limits.
- Keeping failed jobs out of the way with long delays. They would run long after the resumption.
- Probing with the newest job. Channels and tubes can reach it only by moving their whole backlog.
- Pausing at the first error. One dead host among healthy ones would stop the worker for each of its jobs.
- Pausing all processes through the store. One process with a broken network would stop the others.
"""

from collections import OrderedDict
from math import inf
from typing import Final, final

from lifecycle._util._struct import Struct

PAUSE_AFTER: Final = 5
"""The errors in a row that pause a worker."""
BURST: Final = 44
"""The failing calls of an outage that need not keep `PACE`."""
MAX_REMEMBERED: Final = 10_000
STARTS_PER_PROBE: Final = 4
"""Probes use one in this many starts of a rate limit whose gap is `SCARCE_GAP` or more. Such a limit stands for a small
quota that failures use too, and it makes a run of bad jobs slow to pass anyway."""

# All in seconds.
SCARCE_GAP: Final = 5.0
PACE: Final = 6.0
MIN_INTERVAL: Final = 1.0
MAX_INTERVAL: Final = 30.0
MAX_REPEAT_INTERVAL: Final = 300.0
"""Probes with new jobs postpone those with other jobs for at most this long, because all new jobs may be bad."""
ROUND_WAIT: Final = 2.0
"""The wait for a job that has not been a probe in this round. After it, the next round begins."""
DELAY_PER_JOB: Final = 0.05
"""Each failed job of an outage lengthens the delay of all, which bounds the rate of their writes to the store."""


class _History(Struct):
    failed_after: int = -1
    """The number of the last attempt that had begun when this job last failed."""
    is_suspect: bool = False
    """Whether it has failed again after a proof."""
    round: int = 0
    """The last round in which it was a probe."""


@final
class Outage:
    """The state of `pause_on` in one worker, as pure rules. `start_gap` is that of its rate limit."""

    def __init__(self, start_gap: float = 0.0) -> None:
        self._min_gap = min(STARTS_PER_PROBE * start_gap, MAX_INTERVAL) if start_gap >= SCARCE_GAP else MIN_INTERVAL
        self._jobs: OrderedDict[str, _History] = OrderedDict()
        self._round = 1
        # The numbers of the last attempt that has begun, and of the last one that has succeeded.
        self._begun = self._proven = 0
        self._end()

    def _end(self) -> None:
        self.is_paused: bool = False
        self.take_at: float = -inf
        """The time before which a paused worker takes no job."""
        self._since = inf
        """The time of the first error since the last proof."""
        self._first_after = self._paused_after = 0
        """The numbers of the last attempt that had begun at that error, and at the pause."""
        self._streak = self._failed_jobs = 0
        self._has_suspects = False
        """Whether a job has failed despite the last proof."""
        self._paid_until = -inf
        """When the calls so far would have ended if each took `PACE`."""
        self._repeat_at = self._latest_repeat_at = self._round_ends_at = inf

    def admit(self, job: str, now: float) -> float | None:
        """Return None if a job that the worker has taken may run, or else the delay with which it returns.

        With a delay of 0, it should keep its place in the queue.
        """
        if not self.is_paused:
            return None
        if now < self.take_at:
            return 0.0
        history, interval = self._jobs.get(job), self._interval(now)
        if history is None:
            wait = min(self._pay(now), interval)
        elif now < self._repeat_at:
            return self._delay(self._repeat_at - now)
        elif not self._take_turn(history, now):
            return self._delay(ROUND_WAIT)
        else:
            self._pay(now)
            self._latest_repeat_at = now + MAX_REPEAT_INTERVAL
            wait = min(PACE, interval)  # If it succeeds by then, the jobs that are due with it need no further delay.
        self.take_at = now + max(wait, self._min_gap)
        self._repeat_at, self._round_ends_at = min(now + self._repeat_interval(now), self._latest_repeat_at), inf
        return None

    def begin(self) -> int:
        """Return the number of an attempt that begins now."""
        self._begun += 1
        return self._begun

    def succeeded(self, job: str, number: int) -> None:
        """Record a success, which ends the outage if it is a proof."""
        self.forget(job)
        self._proven = max(self._proven, number)
        if self._since < inf and number > self._first_after:
            self._end()
        elif not self.is_paused:
            self._streak = 0

    def failed(self, job: str, number: int, now: float) -> float | None:
        """Record a listed error. Return the job's delay, or None if the error uses an attempt."""
        if self._since == inf:
            self._since, self._first_after = now, self._begun
        was_probe = self.is_paused and number > self._paused_after
        history = self._history(job)
        if was_probe:
            history.round = self._round  # Otherwise new bad jobs could keep a round from ending.
        else:
            self._pay(now)
        previous, history.failed_after = history.failed_after, self._begun
        self._failed_jobs += previous < self._first_after
        if self.is_paused:
            return self._delay(self._repeat_at - now)
        has_failed_despite_proof = 0 <= previous < self._proven
        self._has_suspects |= has_failed_despite_proof
        if not has_failed_despite_proof:
            self._streak += 1
        elif history.is_suspect:
            return None
        else:
            history.is_suspect = True
        if self._streak >= PAUSE_AFTER:
            self.is_paused, self._paused_after, self.take_at = True, self._begun, now + self._min_gap
            self._repeat_at, self._latest_repeat_at = now + self._repeat_interval(now), now + MAX_REPEAT_INTERVAL
        return self._delay(self._interval(now))

    def forget(self, job: str) -> None:
        """Record that a job has ended. If an operator retries it, it is new again."""
        self._jobs.pop(job, None)

    def _history(self, job: str) -> _History:
        history = self._jobs[job] = self._jobs.pop(job, _History())
        if len(self._jobs) > MAX_REMEMBERED:
            self._jobs.popitem(last=False)
        return history

    def _take_turn(self, history: _History, now: float) -> bool:
        """Let each job be the probe once in a round. Otherwise an urgent bad job would be every probe."""
        if history.round == self._round:
            self._round_ends_at = min(self._round_ends_at, now + ROUND_WAIT)
            if now < self._round_ends_at:
                return False
            self._round += 1
        history.round = self._round
        return True

    def _pay(self, now: float) -> float:
        """Count a call, and return the seconds until the budget allows the next."""
        self._paid_until = max(self._paid_until, now) + PACE
        return self._paid_until - BURST * PACE - now

    def _interval(self, now: float) -> float:
        """Return the length of the outage, within limits. Waiting that long each time doubles the interval."""
        return min(max(now - self._since, MIN_INTERVAL), MAX_INTERVAL)

    def _repeat_interval(self, now: float) -> float:
        """Return the time until a failed job may be a probe. Suspects stay away longer, or they crowd out new jobs."""
        return MAX_INTERVAL if self._has_suspects else self._interval(now)

    def _delay(self, seconds: float) -> float:
        return max(seconds, MIN_INTERVAL, DELAY_PER_JOB * min(self._failed_jobs, MAX_REMEMBERED))
