"""The worker actor, which counts blocks, and the deterministic plan of the crashes that are injected into it."""

from random import Random

import attrs

from actors import Actor, handles

from ._counts import Counts, count_text
from ._messages import Count


class InjectedCrash(Exception):
    """An injected exception that simulates a bug in a worker."""


@attrs.frozen
class CrashPlan:
    """A seeded fault plan. It depends only on the block and attempt number, not on scheduling order."""

    seed: int
    rate: float
    """Fraction of attempts that crash, from 0 to 1."""

    def maybe_fail(self, place: str, attempt: int) -> None:
        """Raise `InjectedCrash` if the plan fails this attempt."""
        if Random(f"{self.seed} {place!a} {attempt}").random() < self.rate:
            raise InjectedCrash(f"injected in attempt {attempt} at {place!r} by seed {self.seed}")


class Worker(Actor[Count]):
    """A stateless actor, so a crash loses only the current attempt."""

    def __init__(self, faults: CrashPlan) -> None:
        self._faults = faults

    @handles(Count)
    def count(self, msg: Count) -> Counts:
        self._faults.maybe_fail(msg.place, msg.attempt)
        return count_text(msg.text, msg.kind)
