"""A lane wrapper for components that must flush data during shutdown."""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING, TypeVar, TypeVarTuple, final

from ._errors import LaneClosed

if TYPE_CHECKING:
    from collections.abc import Callable

    from lifecycle._runtime._context import ServiceContext

    from ._lane import Lane

T = TypeVar("T")
Ts = TypeVarTuple("Ts")


@final
class DrainingLane:
    """A lane of `context` that switches to a drain lease of `last_calls` calls when the component stops."""

    __slots__ = ("_group", "_lane", "_lease")

    def __init__(self, context: ServiceContext, lane: Lane, last_calls: int) -> None:
        self._group = context.group
        self._lane = lane.without_owners_()
        self._lease = lane.drain_lease(inf, last_calls)
        self._lease.has_owners_ = False

    async def __call__(self, fn: Callable[[*Ts], T], /, *args: *Ts) -> T:
        if not self._group.stop_requested:
            try:
                return await self._lane.run(fn, *args)
            except LaneClosed:
                pass  # stopped while queued, so it is safe to retry
        return await self._lease.run(fn, *args)
