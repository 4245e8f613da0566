"""Let a metrics endpoint discover the components of a Trio run as they start and stop."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from typing import Any, Final, Literal, TypeAlias

import trio

ComponentKind: TypeAlias = Literal["channels", "entities", "leases", "metadata", "node", "schedule", "tubes"]

Observer: TypeAlias = Callable[[ComponentKind, Any], AbstractContextManager[None]]

OBSERVER: Final = trio.lowlevel.RunVar[Observer | None]("tenure_component_observer", default=None)


def observed(kind: ComponentKind, component: object) -> AbstractContextManager[None]:
    """Report `component` as running for a `with` block. Does nothing unless the run has an observer."""
    observer = OBSERVER.get()
    return nullcontext() if observer is None else observer(kind, component)
