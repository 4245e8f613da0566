"""Deterministic fault injection for the workers."""

from __future__ import annotations

from random import Random

import attrs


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
