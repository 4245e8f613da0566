"""Run benchmark cases in interleaved rounds and compare them within each round.

Absolute rates are noisy on a shared machine, so results are medians of per-round ratios between adjacent cases. The
garbage collector keeps its default thresholds and runs before each case, so no case inherits another's garbage.
"""

import gc
import random
import statistics
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from types import MappingProxyType
from typing import Final, Literal

import attrs
import trio

TimeSource = Literal["cpu", "wall"]
_NO_EXTRAS: Final[Mapping[str, float]] = MappingProxyType({})


class CaseFailed(Exception):
    """A case could not run. An optional case is skipped; any other aborts the run."""


@attrs.frozen
class Sample:
    """One run of a case: `n` operations in `wall` and `cpu` seconds.

    `cpu` includes all threads, and is None if work in other processes would be missed. `extra` holds any additional
    measurements.
    """

    n: int
    wall: float
    cpu: float | None
    extra: Mapping[str, float] = _NO_EXTRAS

    def rate(self, by: TimeSource) -> float | None:
        """Return operations per second, or None if the time is unknown or below the clock's resolution."""
        seconds = self.cpu if by == "cpu" else self.wall
        return self.n / seconds if seconds else None


class Stopwatch:
    """A context manager that measures wall time and process CPU time."""

    def __init__(self) -> None:
        self.wall = 0.0
        self.cpu = 0.0
        self.extra: dict[str, float] = {}

    def __enter__(self) -> Stopwatch:
        self.wall, self.cpu = -time.perf_counter(), -time.process_time()
        return self

    def __exit__(self, *_: object) -> None:
        self.cpu += time.process_time()
        self.wall += time.perf_counter()


@attrs.frozen
class Case:
    """A benchmark case. `run(n)` performs about `n` operations and returns a `Sample`.

    Cases in the same `family` run consecutively in each round. An `optional` case that raises `CaseFailed` is dropped
    from all rounds. A `fixed` case ignores the scale and has no warm-up, because each run starts fresh.
    """

    name: str
    family: str
    n: int
    run: Callable[[int], Sample]
    optional: bool = False
    fixed: bool = False

    def scaled(self, scale: float) -> int:
        """Return the operation count at `scale`, at least 1."""
        return self.n if self.fixed else max(1, int(self.n * scale))


def trio_case(name: str, family: str, n: int, body: Callable[[Stopwatch, int], Awaitable[int | None]]) -> Case:
    """Wrap `body` in its own `trio.run`. It times its critical section and may return the actual count."""

    def run(wanted: int) -> Sample:
        watch = Stopwatch()

        async def main() -> int | None:
            return await body(watch, wanted)

        done = trio.run(main)
        return Sample(wanted if done is None else done, watch.wall, watch.cpu, watch.extra)

    return Case(name, family, n, run)


class Results:
    """The samples of every case, aligned by round."""

    def __init__(self) -> None:
        self.samples: dict[str, list[Sample]] = {}
        self.failed: dict[str, str] = {}

    def rate(self, case: str, by: TimeSource) -> float | None:
        """Return a case's median rate, or None if it was not measured."""
        rates = [sample.rate(by) for sample in self.samples.get(case, ())]
        known = [rate for rate in rates if rate is not None]
        return statistics.median(known) if known else None

    def extra(self, case: str, key: str) -> float | None:
        """Return the median of an additional measurement, or None if it was not measured."""
        found = [sample.extra[key] for sample in self.samples.get(case, ()) if key in sample.extra]
        return statistics.median(found) if found else None

    def ratio(self, ours: str, theirs: str, by: TimeSource = "cpu") -> float | None:
        """Return the median per-round ratio of the rate of `ours` to that of `theirs`. Higher is better."""
        ratios = self.ratios(ours, theirs, by)
        return statistics.median(ratios) if ratios else None

    def cost(self, ours: str, theirs: str, by: TimeSource = "cpu") -> float | None:
        """Return the median per-round ratio of time per operation, `ours` to `theirs`. Lower is better."""
        ratios = self.ratios(theirs, ours, by)
        return statistics.median(ratios) if ratios else None

    def ratios(self, ours: str, theirs: str, by: TimeSource = "cpu") -> list[float]:
        """Return the rate ratio of each round, or an empty list if either case is missing."""
        pairs = zip(self.samples.get(ours, ()), self.samples.get(theirs, ()), strict=False)
        rates = ((mine.rate(by), other.rate(by)) for mine, other in pairs)
        return [mine / other for mine, other in rates if mine is not None and other is not None]


def interleave(
    cases: Sequence[Case],
    rounds: int,
    *,
    scale: float = 1.0,
    seed: int = 0,
    progress: Callable[[str], None] = lambda _: None,
) -> Results:
    """Warm up, then run every case once per round, shuffled within its family by `seed`.

    `scale` multiplies the operation count of all but fixed cases. Errors from required cases propagate.
    """
    results = Results()
    order = random.Random(seed)
    progress("warm-up")
    for case in cases:
        if not case.fixed:
            _run_case(case, case.scaled(scale / 10), results)
    for number in range(rounds):
        progress(f"round {number + 1} of {rounds}")
        for family in _families(cases):
            order.shuffle(family)
            for case in family:
                sample = _run_case(case, case.scaled(scale), results)
                if sample is not None:
                    results.samples.setdefault(case.name, []).append(sample)
    for name in results.failed:
        results.samples.pop(name, None)
    return results


def _run_case(case: Case, n: int, results: Results) -> Sample | None:
    if case.name in results.failed:
        return None
    gc.collect()
    try:
        return case.run(n)
    except CaseFailed as failure:
        if not case.optional:
            raise
        results.failed[case.name] = str(failure)
        return None


def _families(cases: Iterable[Case]) -> list[list[Case]]:
    families: dict[str, list[Case]] = {}
    for case in cases:
        families.setdefault(case.family, []).append(case)
    return list(families.values())
