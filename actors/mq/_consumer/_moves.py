"""Plan the writes that move messages to a new batch, as part of an offset commit."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import attrs

from actors.mq._channel._capacity import CapacityReservation, CapacityTracker
from actors.mq._channel._keys import moved_name, producer_of
from actors.mq._channel._records import Batch, SubChannelRecord, Total, batch_format, encode_packed, read
from leases import Compare, Delete, NewerFormat, Put, RecordDamaged

if TYPE_CHECKING:
    from collections.abc import Sequence

    from actors.mq._channel._membership import ChannelMembership
    from leases import Action

    from ._progress import UnackedMessage

_MAX_POSITIONS: Final = 4096


@attrs.define
class MovePlan:
    """The part of a transaction that moves messages. `freed` is the capacity that their old sub-channel regains."""

    compares: list[Compare] = attrs.field(factory=list["Compare"])
    actions: list[Action] = attrs.field(factory=list["Action"])
    freed: Total = attrs.field(factory=Total)
    positions: dict[tuple[str, str], tuple[int, int]] = attrs.field(factory=dict[tuple[str, str], tuple[int, int]])


class MovePlanner:
    """Numbers the messages that the owner of sub-channel `sub` moves, as a producer numbers its own."""

    def __init__(self, membership: ChannelMembership, sub: str) -> None:
        self._membership = membership
        self._sub = sub
        self._name = ""
        self._positions: dict[tuple[str, str], tuple[int, int]] = {}  # messages and bytes, by target and producer

    async def plan(self, items: Sequence[UnackedMessage], revision: int) -> MovePlan:
        """Plan the move of `items`. `revision` is that of the last offset commit. Raises what the store raises.

        The backlog has already dropped the items, so those that their target cannot take are appended to `sub` instead.
        """
        if not self._positions or len(self._positions) > _MAX_POSITIONS:
            self._name, self._positions = f"{self._sub}-{revision}", {}  # unique: every move advances the revision
        plan = MovePlan()
        batches: dict[tuple[str, str], list[UnackedMessage]] = {}
        for wanted in dict.fromkeys(item.move_to for item in items):
            group = [item for item in items if item.move_to == wanted]
            try:
                target = wanted if wanted != self._sub and await self._reserve(plan, wanted, group) else self._sub
            except (RecordDamaged, NewerFormat) as error:  # retrying this plan would block all later acknowledgments
                self._membership.retry("share the backlog").warn(error)
                target = self._sub
            for item in group:
                batches.setdefault((target, producer_of(item.entry.progress.producer)), []).append(item)
        for (target, producer), group in batches.items():
            self._add_batch(plan, target, producer, group)
        return plan

    def committed(self, plan: MovePlan) -> None:
        """Record that the plan's transaction was applied."""
        self._positions |= plan.positions

    async def _reserve(self, plan: MovePlan, target: str, items: Sequence[UnackedMessage]) -> bool:
        """Add the compares and counters for a move to another sub-channel. Return False if it is closed or full."""
        stores, keys, meta = self._membership.stores, self._membership.keys, self._membership.meta
        record = await stores.control.get(keys.sub(target))
        if record is None or read(SubChannelRecord, stores.control.uid, record).closing:
            return False
        plan.actions.append(Delete(keys.idle(target)))
        if meta.scope == "sub-channel":
            capacity = CapacityTracker(stores.control.uid, keys, meta, stores.limits, stores.random)
            capacity.learn((await stores.control.range(keys.room)).items)
            count, size = len(items), sum(item.size for item in items)
            free_count, free_size = capacity.left(target)
            if count > free_count or size > free_size:
                return False
            reservation = CapacityReservation(capacity)
            reservation.add(target, count, size)
            compares, actions = reservation.plan()
            plan.compares += compares
            plan.actions += actions
            plan.freed.count += count
            plan.freed.size += size
        plan.compares.append(Compare.unmodified(record.key, record.mod_revision))
        return True

    def _add_batch(self, plan: MovePlan, target: str, producer: str, items: Sequence[UnackedMessage]) -> None:
        first, before = self._positions.get((target, producer), (0, 0))
        origins = [item.origin for item in items if item.origin is not None]
        bodies = [item.body for item in items]
        batch = Batch(
            batch_format(bodies),
            min(origin.at for origin in origins),
            items[0].entry.progress.weight,
            bodies,
            {index: item.traits for index, item in enumerate(items) if item.traits is not None} or None,
            before=before,
            origins=origins,
        )
        key = self._membership.keys.batch(target, moved_name(producer, self._name), first)
        plan.actions.append(Put(key, encode_packed(batch), lease=self._membership.meta.shared_lease))
        plan.positions[target, producer] = (first + len(items), before + sum(item.size for item in items))
