"""Which `global_concurrency` applies while workers with different values come and go.

A claim obeys its worker's own limit and the stored one, which heartbeats set to that of the live worker that joined
last.
"""

from math import inf

from tests.acceptance._events import LIMITED_JOB
from tests.acceptance._excuses import APP_FAILOVER

HEARTBEAT = 5.0


def highest_limit(history, target, process, start, end):
    """Return the highest limit that can apply between two times. Other claims can overtake one of `process`."""
    if target != LIMITED_JOB:
        return inf
    workers = [process, *(each for each in _workers(history, end) if start <= each.exited)]
    return max(map(_limit, workers))


def lowest_limit(history, target, time):
    """Return the number of running jobs that every worker must allow."""
    if target != LIMITED_JOB:
        return inf
    return min(map(_limit, _with_stored_limit(history, time, time)), default=inf)


def _with_stored_limit(history, start, end):
    """Return the live workers, and those that have gone but whose limit can still be stored."""
    workers = _workers(history, end)

    def is_replaced(gone):
        is_seen_at_once = gone.status == 0 or history.deployment == "sqlite"
        repaired = gone.exited + HEARTBEAT + (0 if is_seen_at_once else APP_FAILOVER)
        if any(gone.ready < each.launched and each.ready <= start for each in workers):
            return gone.exited < start
        return repaired < start

    return [each for each in workers if not is_replaced(each)]


def _workers(history, time):
    return [each for each in history.processes.values() if "worker" in each.config.roles and each.launched <= time]


def _limit(process):
    return process.config.global_concurrency or inf
