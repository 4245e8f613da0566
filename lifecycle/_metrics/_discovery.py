"""Let a metrics endpoint discover the components of a Trio run as they start and stop."""

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from typing import Any, Final, Literal

import trio

from lifecycle._util._environment import PerProcess, simulated_environment

type ComponentKind = Literal["channels", "entities", "jobs", "leases", "metadata", "node", "schedule", "tubes"]

type Observer = Callable[[ComponentKind, Any], AbstractContextManager[None]]

_OF_RUN: Final = trio.lowlevel.RunVar[Observer | None]("tenure_component_observer", default=None)
_OF_HOST: Final = PerProcess[Observer]()


def observer_variable() -> trio.lowlevel.RunVar[Observer | None] | PerProcess[Observer]:
    """Return the variable that holds the observer. Simulated hosts share one Trio run, but each has its own."""
    return _OF_RUN if simulated_environment() is None else _OF_HOST


def observed(kind: ComponentKind, component: object) -> AbstractContextManager[None]:
    """Report `component` as running for a `with` block. Does nothing unless the run has an observer."""
    observer = observer_variable().get()
    return nullcontext() if observer is None else observer(kind, component)
