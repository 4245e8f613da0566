"""What open transactions may do to the calls and jobs that have their unique keys."""

from collections import defaultdict
from math import inf

KEY_WAIT = 0.25
"""Seconds that a transaction waits, in all, for others' uncommitted calls with its keys. It then stores second jobs.

An enqueue outside a transaction does so at once.
"""
HOLD = 1.0
"""Seconds for which a job must be due before a claim that finds it held by a transaction frees its key."""
_TOLERANCE = 0.8
"""The share of those times that must have passed."""


class Contention:
    def __init__(self, history):
        self._history = history
        self._calls = defaultdict(list)
        for each in history.calls:
            if each.work.unique:
                self._calls[each.work.target, each.work.unique].append(each)

    def _rivals(self, call):
        """Return the other callers' uncommitted calls that `call`, or the rest of its batch, can have met."""
        batch = [each for each in self._history.calls if _batch_of(each) == _batch_of(call)]
        return [
            other
            for each in batch
            for other in self._calls.get((each.work.target, each.work.unique), ())
            if _caller(other) != _caller(call) and other.start < call.replied and call.start < other.end
        ]

    def _has_added_key(self, call):
        """Return whether an enqueue in a transaction may have stored a job, and did not just find a committed one."""
        same = self._calls[call.work.target, call.work.unique]
        return not (call.pending and any(each.reply == call.pending.job_id and each.end < call.start for each in same))

    def may_be_extra(self, call):
        """Return whether a call may have stored a second job, because it met a transaction's uncommitted one."""
        if not (call.work.unique and call.process.config.has_database):
            return False
        earlier = (each for each in self._history.calls if _caller(each) == _caller(call) and each.start <= call.start)
        waited = sum({_batch_of(each): each.replied - each.start for each in earlier}.values())
        has_waited = not call.work.transaction or waited > KEY_WAIT * _TOLERANCE
        return has_waited and any(each.work.transaction and self._has_added_key(each) for each in self._rivals(call))

    def loses_key_at(self, call):
        """Return when a claim could first free the key of the job that `call` stored, because a transaction held it."""
        work = call.work
        overdue = max(work.at, call.start + work.after) + HOLD * _TOLERANCE
        holders = (each for each in self._history.holders_of.get(call.reply, ()) if overdue < each.end)
        return min((max(overdue, each.start) for each in holders if _caller(each) != _caller(call)), default=inf)

    def held_until(self, job_id, time):
        """Return the end of the transactions that had been given `job_id` by `time`. Its run waits for their rows."""
        return max((each.end for each in self._history.holders_of.get(job_id, ()) if each.start <= time), default=-inf)


def _batch_of(call):
    return call.work.id.partition("+")[0]


def _caller(call):
    return call.work.transaction or _batch_of(call)
