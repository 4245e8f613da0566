"""Takes messages to the store: those of all producers that one client has in a channel, by one transaction at a time.

Each for itself, they would compete for the channel's room, and all but one would try in vain.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import trio

from actors.mq._channel._capacity import Room, Taking
from actors.mq._channel._engine import CHANNEL_ENDED
from actors.mq._channel._retry import REFUSALS
from leases import (
    Compare,
    CompareFailed,
    Get,
    InstantStore,
    LeaseNotFound,
    LeasesError,
    StoreBusy,
    StoreUnavailable,
)

if TYPE_CHECKING:
    from actors.mq._channel._client_context import Stores
    from actors.mq._channel._membership import Attachment
    from leases import Action, Answer
    from leases.payload import Parts

    from ._commit_tracker import Courier
    from ._send_buffer import Shipment

SHORTEST_WAY: Final = 0.01
LONGEST_WAY: Final = 1.0
"""Seconds that a client lets others put their messages, at most: as many as the store takes, and more each time."""

LOOK_EVERY: Final = 1.0
"""Seconds between two looks at what was freed, at least."""


class Load:
    """What one transaction carries: shipments of several producers, and the room that they take together."""

    def __init__(self, room: Room) -> None:
        self.shipments: dict[Courier, Shipment] = {}
        self.taking: Taking = Taking(room)
        self._limits = room.limits
        self._compares: dict[str, Compare] = {}
        self._writes: int = 0
        self._weight: int = 0

    def add(self, courier: Courier, now: float) -> bool:
        """Take what a producer has to put. False if that does not go together with the rest."""
        shipment = courier.load(now, self.taking)
        if shipment is None:
            return True
        if self.shipments and not self._fits(shipment):
            for sub, count in shipment.counts.items():
                self.taking.add(sub, -count, -shipment.sizes[sub])
            courier.unload(shipment)
            return False
        self.shipments[courier] = shipment
        self._compares.update((compare.key, compare) for compare in shipment.compares)
        self._writes += len(shipment.actions)
        self._weight += shipment.weight
        return True

    def _fits(self, shipment: Shipment) -> bool:
        """Whether there is room for it in the transaction, and it knows the same sub-channels as the rest."""
        compares = self._compares
        return (
            self._weight + shipment.weight <= self._limits.size
            and self._writes + len(shipment.actions) <= self._limits.keys
            and len(compares) + len(shipment.compares) <= self._limits.keys
            and all(compares.get(one.key, one) == one for one in shipment.compares)
        )

    def transaction(self) -> tuple[list[Compare], list[Action]]:
        """What it compares and writes."""
        compares, actions = self.taking.plan()
        for shipment in self.shipments.values():
            actions += shipment.actions
        return [*self._compares.values(), *compares], actions


class Convoy:
    """Carries the messages of producers that share what is known of the room. Whoever has the `turn` calls `carry`, for
    all."""

    def __init__(self, stores: Stores, attachment: Attachment) -> None:
        keys, meta = attachment.keys, attachment.meta
        self.room: Room = Room(stores.control.uid, keys, meta, stores.limits, stores.random)
        self._retry = attachment.retry("put messages")
        self.turn: trio.Lock = trio.Lock()
        self.followers: int = 0
        """How many see to it that the room is known."""
        self._stores: Stores = stores
        self._lease: int = meta.payload_lease
        self._prefix: str = keys.room
        self._ready: dict[Courier, None] = {}  # those that have messages; who has waited longest comes first
        self._stuck_at: int = -1  # what was known of the room when there was none for anybody
        self._next_look: float = 0.0
        self._has_looked: bool = isinstance(stores.control, InstantStore)  # there, trying costs nothing
        self._conflicts: int = 0  # times in a row that others were faster

    def add(self, courier: Courier) -> None:
        """A producer has something to put."""
        self._ready[courier] = None

    def retry(self) -> None:
        """There are new messages, or new places for them: so something may be put even if the room is as it was."""
        self._stuck_at = -1

    @property
    def is_stuck(self) -> bool:
        """Whether nothing can be put, as long as nothing changes."""
        return self._stuck_at == self.room.news

    async def carry(self) -> bool:
        """Attempt one transaction. False if there is nothing that can be put.

        What became of it is told to each courier. Cancelled, and without an answer, each finds it out for itself.
        """
        await self._look()
        load = self._load()
        if not load.shipments:
            self._stuck_at = self.room.news
            return False
        try:
            await self._bundle(load)
            await self._send(load)
        except BaseException:
            self._lose(load)
            raise
        return True

    def _load(self) -> Load:
        load, now = Load(self.room), self._stores.clock.now()
        for courier in list(self._ready):
            if not courier.has_waiting:
                del self._ready[courier]
            elif load.taking.is_used_up or not (courier.is_busy or load.add(courier, now)):
                break
        return load

    @property
    def _is_due(self) -> bool:
        """Whether it is time for a look, and nobody does it anyway."""
        wanted = self.room.is_low or self._conflicts > 1
        return wanted and not self.followers and trio.current_time() >= self._next_look

    async def _look(self) -> None:
        """What others have taken shows when a transaction fails. What was freed does not: ask for it in good time."""
        room = self.room
        if self._has_looked and not room.is_forgotten and not self._is_due:
            return
        self._has_looked = True
        self._next_look = trio.current_time() + LOOK_EVERY
        try:
            page = await self._stores.control.range(self._prefix, limit=1000)
            items = [*page.items]
            while page.more:
                page = await self._stores.control.range(self._prefix, limit=1000, after=items[-1].key)
                items += page.items
        except LeasesError as error:
            self._retry.warn(error)
            return  # it will be found out by trying
        room.see(items, page.revision)

    # ---------------------------------------------------------------- on the way

    async def _bundle(self, load: Load) -> None:
        """Store messages that are too many for the control store in the payload store, together. If that cannot be done
        now, they go as they are."""
        most = self._stores.inline_batch
        if most is None:
            return
        bundles: dict[str, Parts] = {}
        found = {shipment: courier.bundle(shipment, most) for courier, shipment in load.shipments.items()}
        for ready in found.values():
            bundles |= ready.parts
        if bundles:
            for courier in load.shipments:
                await courier.delete_discarded()  # the bundles of failed attempts
            try:
                await self._stores.payloads.put(self._lease, bundles)
            except LeasesError as error:
                self._retry.warn(error)
                next(iter(load.shipments)).discard_payloads(bundles)  # some may have been stored
                return
            for shipment, ready in found.items():
                shipment.payloads = list(ready.parts)
                for place, write in ready.writes.items():
                    shipment.actions[place] = write

    async def _send(self, load: Load) -> None:
        began = trio.current_time()
        compares, actions = load.transaction()
        reads = [Get(compare.key) for compare in compares]
        try:
            result = await self._stores.control.commit(compares, actions, reads)
        except CompareFailed as error:
            answers = {compare.key: answer for compare, answer in zip(compares, error.answers, strict=True)}
            await self._refused(load, compares, answers, trio.current_time() - began)
        except (StoreUnavailable, StoreBusy) as error:
            # Requeue before the backoff, so that a put that ends during an outage is known not to be stored.
            for courier, shipment in load.shipments.items():
                courier.refused(shipment, {})
            await self._retry.wait(error)
        except LeaseNotFound:
            for courier, shipment in load.shipments.items():
                courier.refused(shipment, {}, CHANNEL_ENDED)
        except REFUSALS as error:
            for courier, shipment in load.shipments.items():
                courier.rejected(shipment, error)
        except LeasesError as error:  # the transaction may have been applied
            await self._retry.wait(error)
            self._lose(load)
        else:
            self._retry.reset()
            self._done(load, result.revision)

    def _done(self, load: Load, revision: int) -> None:
        self._conflicts = 0
        load.taking.done(revision)
        for courier, shipment in load.shipments.items():
            courier.arrived(shipment, revision)
            self._ready.pop(courier, None)
            if courier.has_waiting:
                self._ready[courier] = None

    async def _refused(self, load: Load, compares: list[Compare], answers: dict[str, Answer], took: float) -> None:
        """The store was other than was known, and has said so in so many seconds."""
        for courier, shipment in load.shipments.items():
            courier.refused(shipment, answers)
        if self.room.refuted(compares, answers):
            await self._give_way(took)

    async def _give_way(self, took: float) -> None:
        """Others were faster. The first time shows what they have written; after a second time there are many of them,
        and whoever waits for a while lets them get on."""
        self.room.compete()
        self._conflicts += 1
        if self._conflicts % 2 == 0:
            way = max(took, SHORTEST_WAY) * 2 ** (self._conflicts // 2 - 1)
            await trio.sleep(self._stores.random.uniform(0.0, min(way, LONGEST_WAY)))

    def _lose(self, load: Load) -> None:
        """Nobody knows whether it was done."""
        self.room.forget()
        for courier, shipment in load.shipments.items():
            courier.lost(shipment)
