"""Report the entity types that have stored data, but that no running process serves, as after a rename.

It is only a warning, because an application that has removed a type on purpose must keep starting. The type's first
partition gets the owner `UNSERVED`, which `tenure entities` can see even after every process has stopped.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from math import inf
from typing import Final, final

import trio

from actors.entities._partition_map import CHANNEL_PREFIX, partitions_of
from actors.entities._stores._protocol import UNSERVED
from leases import StoreError
lazy from actors.entities._runtime._context import EntityContext

lazy from ._placement import Host

_TEXT: Final = (
    "No process serves the stored entity type %s, so its state is not loaded, and its reminders and messages wait. If"
    " its class was renamed, set stored_name = %r on the new class. If it was removed on purpose, this SQL deletes its"
    " data, which ends the warning: DELETE FROM tenure_entity_states WHERE kind = %s; DELETE FROM"
    " tenure_entity_messages WHERE kind = %s;"
)

RECHECK_INTERVAL: Final = 10.0
"""Seconds between checks of a type without data. The end of a job that it has enqueued can still bring it a message."""


@final
class UnservedTypes:
    """One host's view. `renew_soon` makes it apply `moves`."""

    def __init__(self, context: EntityContext, renew_soon: Callable[[], None]) -> None:
        self._context = context
        self._renew_soon = renew_soon
        self._candidates: dict[str, float] = {}
        """The types that have partitions and no host, each with the time of its next check."""
        self._with_data: set[str] = set()

    def update(self, nursery: trio.Nursery, partitions: Iterable[str], others: Collection[Host]) -> None:
        """Check the types that have lost their last host since the previous call, and those that are due again."""
        served = set(self._context.kinds).union(*(host.record.kinds for host in others))
        stored = {name.rpartition("/")[0] for name in partitions if not name.startswith(CHANNEL_PREFIX)}
        self._candidates = {kind: self._candidates.get(kind, -inf) for kind in sorted(stored - served)}
        self._with_data.intersection_update(self._candidates)
        for kind, due in self._candidates.items():
            if due <= trio.current_time():
                self._candidates[kind] = inf
                nursery.start_soon(self._check, kind)

    async def _check(self, kind: str) -> None:
        try:
            has_data = await self._context.store.has_data(kind)
        except StoreError:
            self._candidates.pop(kind, None)  # The next update tries again.
            return
        if kind not in self._candidates:
            return
        if not has_data:
            self._candidates[kind] = trio.current_time() + RECHECK_INTERVAL
            return
        self._with_data.add(kind)
        literal = "'" + kind.replace("'", "''") + "'"
        cause = f"unserved {kind}"
        self._context.log.warning(cause, _TEXT, kind, kind, literal, literal)
        self._renew_soon()

    def moves(self, owners: Mapping[str, tuple[int, str]], hosts: Collection[str]) -> dict[str, tuple[int, str]]:
        """Return the moves that mark the types in the store."""
        first = {name: owners.get(name, (0, "")) for kind in self._with_data for name in partitions_of(kind, 1)}
        return {name: (epoch, UNSERVED) for name, (epoch, owner) in first.items() if owner not in (UNSERVED, *hosts)}
