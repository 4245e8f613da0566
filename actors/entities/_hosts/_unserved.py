"""Report the entity types that have stored data, but that no running process serves, as after a rename.

It is only a warning, because an application that has removed a type on purpose must keep starting. The type's first
partition gets the owner `UNSERVED`, which `tenure entities` can see even after every process has stopped.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

from actors.entities._partition_map import CHANNEL_PREFIX, partitions_of
from actors.entities._stores._protocol import UNSERVED
from leases import StoreError

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Mapping

    import trio

    from actors.entities._runtime._context import EntityContext

    from ._placement import Host

_TEXT: Final = (
    "No process serves the stored entity type %s, so its state is not loaded, and its reminders and messages wait. If"
    " its class was renamed, set stored_name = %r on the new class."
)


@final
class UnservedTypes:
    """One host's view. `renew_soon` makes it apply `moves`."""

    def __init__(self, context: EntityContext, renew_soon: Callable[[], None]) -> None:
        self._context = context
        self._renew_soon = renew_soon
        self._candidates: set[str] = set()
        """The types that have partitions and no host."""
        self._with_data: set[str] = set()

    def update(self, nursery: trio.Nursery, partitions: Iterable[str], others: Collection[Host]) -> None:
        """Check the types that have lost their last host since the previous call."""
        served = set(self._context.kinds).union(*(host.record.kinds for host in others))
        stored = {name.rpartition("/")[0] for name in partitions if not name.startswith(CHANNEL_PREFIX)}
        for kind in sorted(stored - served - self._candidates):
            nursery.start_soon(self._check, kind)
        self._candidates = stored - served
        self._with_data &= self._candidates

    async def _check(self, kind: str) -> None:
        try:
            has_data = await self._context.store.has_data(kind)
        except StoreError:
            self._candidates.discard(kind)  # The next update tries again.
            return
        if has_data and kind in self._candidates:
            self._with_data.add(kind)
            cause = f"unserved {kind}"
            self._context.log.warning(cause, _TEXT, kind, kind)
            self._renew_soon()

    def moves(self, owners: Mapping[str, tuple[int, str]], hosts: Collection[str]) -> dict[str, tuple[int, str]]:
        """Return the moves that mark the types in the store."""
        first = {name: owners.get(name, (0, "")) for kind in self._with_data for name in partitions_of(kind, 1)}
        return {name: (epoch, UNSERVED) for name, (epoch, owner) in first.items() if owner not in (UNSERVED, *hosts)}
