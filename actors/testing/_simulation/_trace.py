"""The result of a simulated run, and the report of a failed one."""

import os
import sys
from collections.abc import Mapping
from typing import Final, final

import attrs

from lifecycle._util._error_classes import exported_from

SHOWN_EVENTS: Final = 60


@final
@attrs.frozen
class SimulationTrace:
    """What happened in one simulated run."""

    seed: int
    duration: float
    """Virtual seconds."""
    faults: Mapping[int, str]
    """Descriptions of the random faults that were injected, by number."""
    timeline: tuple[str, ...] = attrs.field(repr=False)
    """The last 1,000 events: faults, host starts and exits, Tenure's log records, and `Simulation.log` lines."""
    digest: str
    """A hash of the time and order of every task step. A replay has the same digest."""


@exported_from("actors.testing")
@attrs.define(eq=False)
class SimulationFailed(AssertionError):
    """A simulated run failed. `__cause__` is the exception from the test or host."""

    trace: SimulationTrace
    """The failing run, after fault reduction."""
    problem: str
    replay: str
    """The command or call that repeats the run."""

    def __str__(self) -> str:
        trace = self.trace
        faults = [f"  #{number} {text}" for number, text in trace.faults.items()]
        omitted = " (most recent events)" if len(trace.timeline) > SHOWN_EVENTS else ""
        lines = [
            f"Seed {trace.seed} failed at {trace.duration:.3f} s: {self.problem}",
            "Random faults:" if faults else "Random faults: none",
            *faults,
            f"Timeline{omitted}:",
            *trace.timeline[-SHOWN_EVENTS:],
            f"Replay: {self.replay}",
            _describe_hash_seed(),
        ]
        return "\n".join(lines)


def _describe_hash_seed() -> str:
    value = "" if sys.flags.ignore_environment else os.environ.get("PYTHONHASHSEED", "")
    if value.isdecimal():
        return f"Replay it with PYTHONHASHSEED={value}, which determines the order of sets."
    return "PYTHONHASHSEED is not set. If the code iterates over a set, another process may not replay this run."
