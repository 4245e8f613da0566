"""Which `global_concurrency` applies while workers with different values come and go."""

from __future__ import annotations

from math import inf

from tests.acceptance._events import LIMITED_JOB


def declared_limits(history, target, process, start, end):
    """Return the limits that can apply to a claim of `process` between two times: those of the live workers."""
    if target != LIMITED_JOB:
        return {inf}
    workers = [each for each in history.processes.values() if "worker" in each.config.roles and each.launched <= end]
    relevant = [each for each in workers if start <= each.exited]
    if process.config.is_old:  # 0.3.0 obeys the worker that started last, even after that has gone.
        last = max((each.launched for each in workers if each.ready <= start), default=-inf)
        relevant += [each for each in workers if each.launched >= last]
    return {each.config.global_concurrency or inf for each in [process, *relevant]}
