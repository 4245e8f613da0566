"""Fire a fault at a host's store, disk or socket operation.

Consecutive operations are microseconds apart, so a fault at a random time almost never falls between two of them.
"""

from collections.abc import Callable, Generator
from contextlib import contextmanager
from typing import final

import attrs
import trio


@attrs.define(eq=False)
class _Trigger:
    host: str
    remaining: int
    fire: Callable[[], object]


@final
class IoPoints:
    """The faults that wait for an operation."""

    def __init__(self) -> None:
        self._triggers: list[_Trigger] = []

    @property
    def is_armed(self) -> bool:
        return bool(self._triggers)

    @contextmanager
    def armed(self, host: str, count: int, fire: Callable[[], object]) -> Generator[None]:
        """Call `fire` if `host` reaches `count` points during the block."""
        self._triggers.append(trigger := _Trigger(host, count, fire))
        try:
            yield
        finally:
            self._triggers.remove(trigger)

    def reach(self, host: str) -> bool:
        """Count a point of `host`, and return whether a fault fired."""
        has_fired = False
        for trigger in self._triggers:
            if trigger.host == host:
                trigger.remaining -= 1
                if trigger.remaining == 0:
                    trigger.fire()
                    has_fired = True
        return has_fired

    async def checkpoint(self, host: str) -> None:
        """Count a point in a task of `host`, which stops here if a fault suspends the host."""
        if self._triggers and self.reach(host):
            await trio.lowlevel.cancel_shielded_checkpoint()
