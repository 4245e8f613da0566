"""Puts a producer's messages into its channel: many at once, one transaction after the other."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import trio

from actors.mq._errors import ChannelClosed, PutInterrupted
from leases import InstantStore

from ._commit_tracker import Courier

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from actors.mq._channel._client_context import Stores
    from actors.mq._channel._membership import Attachment
    from leases import Change

    from ._group_commit import Convoy
    from ._send_buffer import Outbox, Parcel

MOST_WAITING: Final = 65_536
"""Messages of one producer that may wait to be put, over all tasks that put them."""

AT_ONCE: Final = 16
"""Messages that are put without giving other tasks a turn, where the store is at hand."""

MOST_HELD_BACK: Final = 64
"""Messages of one producer that are written together, where the store is at hand."""

MOST_HELD_BYTES: Final = 256 * 1024
"""The same in bytes, for those that are put at once, where bytes are limited."""

TIGHT_FOR: Final = 5.0
"""Seconds for which a channel that was full is watched."""


class Sender:
    """Takes messages from those who put them, and has the `Courier` carry out what the `Outbox` plans. `run` is the
    producer's loop."""

    def __init__(self, stores: Stores, attachment: Attachment, outbox: Outbox, convoy: Convoy) -> None:
        self._stores: Stores = stores
        self._attachment: Attachment = attachment
        self._outbox: Outbox = outbox
        self._convoy: Convoy = convoy
        self._work: trio.lowlevel.ParkingLot = trio.lowlevel.ParkingLot()
        self._queue: trio.lowlevel.ParkingLot = trio.lowlevel.ParkingLot()
        self.closed: ChannelClosed | None = None
        self.on_closed: Callable[[str], None] = lambda _: None
        self._courier: Courier = Courier(stores, attachment, outbox, convoy.room)
        self._courier.on_gone = self.close
        self._courier.on_lost = self._wake_loop
        self._instant: InstantStore | None = stores.control if isinstance(stores.control, InstantStore) else None
        self._holds_back: bool = False  # whether messages wait that are as good as put
        self._at_once: int = 0  # messages that were put without waiting

    @property
    def put(self) -> int:
        """How many messages were put."""
        return self._courier.put

    @property
    def put_bytes(self) -> int:
        """How many bytes they had."""
        return self._courier.put_bytes

    @property
    def waiting(self) -> int:
        """How many messages wait to be put."""
        return len(self._outbox.waiting)

    # ---------------------------------------------------------------- those who put

    async def ship(self, parcels: Sequence[Parcel]) -> None:
        """Put messages, in their order; return when the last is put. Raises ChannelClosed.

        Cancelled, those that are not on their way are not put; the cause of the cancellation says which it was.
        """
        waiting = self._outbox.waiting
        while len(waiting) >= MOST_WAITING and self.closed is None:
            try:
                await self._queue.park()
            except trio.Cancelled as cancelled:
                raise cancelled from PutInterrupted("not put")
        if self.closed is not None:
            raise self.closed
        last = parcels[-1]
        if self._instant is not None and not self._courier.is_busy:
            await trio.lowlevel.checkpoint_if_cancelled()
            if self._may_hold_back(self._instant, parcels):
                waiting.extend(parcels)
                last.state = "put"
            elif not waiting:
                waiting.extend(parcels)
                self._courier.send_now(self._instant)
            else:
                waiting.extend(parcels)
            if last.state == "put":
                self._at_once += 1
                if not self._at_once % AT_ONCE:
                    await trio.lowlevel.cancel_shielded_checkpoint()
                return
            if last.error is not None:  # closed by what it found
                raise last.error
        else:
            waiting.extend(parcels)
        self._convoy.add(self._courier)
        self._convoy.retry()
        self._work.unpark_all()
        last.task = trio.lowlevel.current_task()

        def let_go(_raise_cancel: object) -> trio.lowlevel.Abort:
            last.task = None  # at once: before it runs again, the answer may be there
            return trio.lowlevel.Abort.SUCCEEDED

        try:
            await trio.lowlevel.wait_task_rescheduled(let_go)
        except trio.Cancelled as cancelled:
            raise cancelled from PutInterrupted(self._withdraw(parcels))
        if last.error is not None:
            raise last.error

    def _may_hold_back(self, store: InstantStore, parcels: Sequence[Parcel]) -> bool:
        """Whether messages are as good as put, since they are written, with others, before anybody looks."""
        if not store.is_at_hand or len(parcels) > MOST_HELD_BACK:
            return False
        if self._attachment.meta.capacity_bytes is not None and sum(one.size for one in parcels) > MOST_HELD_BYTES:
            return False
        if self._holds_back:
            return len(self._outbox.waiting) < MOST_HELD_BACK
        if self._outbox.waiting or not self._outbox.has_target or not self._outbox.has_plenty:
            return False
        if not store.holds_now(self._outbox.conditions()):
            return False
        self._holds_back = True
        store.before_next(self.catch_up)
        self._work.unpark_all()
        return True

    def catch_up(self) -> None:
        """Write what is held back."""
        if self._holds_back and self._instant is not None:
            self._holds_back = False
            self._courier.send_now(self._instant)

    def _withdraw(self, parcels: Sequence[Parcel]) -> str:
        """Nobody waits any more: put what was not sent no more. What is known of them all."""
        waiting = [parcel for parcel in parcels if parcel.state == "waiting"]
        for parcel in waiting:
            self._outbox.waiting.remove(parcel)
            parcel.state = "withdrawn"
        self._queue.unpark_all()
        return "not put" if len(waiting) == len(parcels) else "unknown"

    # ---------------------------------------------------------------- the loop

    def _wake_loop(self) -> None:
        self._work.unpark_all()

    def wake(self) -> None:
        """The roster has changed, or something is to be put."""
        self._outbox.aim()
        self._convoy.retry()
        self._work.unpark_all()

    def close(self, reason: str) -> None:
        """Take no messages any more. Those that wait are not put, and their senders are told."""
        if self.closed is not None:
            return
        self.catch_up()
        self.closed = ChannelClosed(self._attachment.name, "producer", reason)
        self._courier.refuse_waiting(self.closed)
        self._queue.unpark_all()
        self._work.unpark_all()
        self.on_closed(reason)

    async def run(self) -> None:
        """Put what waits, until `close`."""
        while self.closed is None:
            await self._ship_freely()
            if self.closed is None:
                await self._ship_tightly()

    async def _ship_freely(self) -> None:
        """Until the channel is full, as far as is known."""
        while self.closed is None:
            if await self._ship_next():
                continue
            if self._outbox.waiting and self._outbox.has_target:
                return
            await self._work.park()

    async def _ship_tightly(self) -> None:
        """Follow what is freed, until nobody has had to wait for it for a while."""
        room = self._convoy.room
        async with self._stores.hub.view(self._attachment.keys.room) as view:

            def learn(changes: tuple[Change, ...], resynced: bool | None) -> None:
                if resynced is None:
                    room.follow(changes)
                else:
                    if resynced:  # revisions begin anew
                        room.forget()
                    room.see(view.items.values(), view.revision)
                self._work.unpark_all()

            leave = view.on_change(learn)
            self._convoy.followers += 1
            try:
                room.see(view.items.values(), view.revision)
                until = trio.current_time() + TIGHT_FOR
                while self.closed is None and trio.current_time() < until:
                    if not await self._ship_next():
                        if self._outbox.waiting:
                            until = trio.current_time() + TIGHT_FOR
                        with trio.move_on_at(until):
                            await self._work.park()
            finally:
                self._convoy.followers -= 1
                leave()

    async def _ship_next(self) -> bool:
        """One transaction, if there is something that can be put."""
        if self._courier.is_lost:
            await self._courier.settle()
            return True
        if not self._outbox.waiting or self._convoy.is_stuck:
            return False
        self._convoy.add(self._courier)
        async with self._convoy.turn:
            if self._courier.is_lost:
                return True
            if self._holds_back:
                self.catch_up()
            elif self._outbox.waiting and not (self._put_now() or await self._convoy.carry()):
                return False
        self._queue.unpark_all()
        return True

    def _put_now(self) -> bool:
        """Put what waits, if the store is at hand. Whether anything was."""
        before = self._courier.put
        if self._instant is not None and self._instant.is_at_hand and not self._courier.is_busy:
            self._courier.send_now(self._instant)
        return self._courier.put > before

    async def weigh(self, weight: int) -> None:
        """Write the producer's record anew, with another weight. Raises ChannelClosed, and what the store raises."""
        if self.closed is not None:
            raise self.closed
        await self._courier.weigh(weight)

    # ---------------------------------------------------------------- the end

    async def finish(self) -> None:
        """The loop was ended, perhaps in the middle of a transaction: find out what has become of it."""
        await self._courier.finish()

    def abandon(self) -> None:
        """Nobody will find out any more: those who wait are told that it is unknown. What was on its way until now, and
        is known not to have been put, is refused."""
        self._courier.abandon()
        if self.closed is not None:
            self._courier.refuse_waiting(self.closed)

    def fail_waiting(self, error: Exception) -> None:
        """Fail all messages that have not been sent."""
        self.catch_up()
        self._courier.refuse_waiting(error)
