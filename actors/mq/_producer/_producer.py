"""A producer, as its user has it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

import trio

from actors.mq._channel._endpoint import ChannelEndpoint

from ._engine import Outgoing

if TYPE_CHECKING:
    from collections.abc import Iterable

    from actors._core._ref import Ref
    from actors.mq._actors import PutMessages
    from actors.mq._payload._codec import Headers, Payload
    from actors.mq._stats._local import ProducerSnapshot

    from ._engine import ProducerEngine


DRAIN_WITHIN: Final = 5.0
"""Seconds that `aclose` waits for the mailbox of `ref` to drain."""


@final
class Producer(ChannelEndpoint):
    """Puts messages into a channel. Made by `KvClient.producer`.

    Any number of tasks may put at the same time: what waits together is written together, in one transaction.
    """

    def __init__(self, publisher: ProducerEngine) -> None:
        super().__init__(publisher)
        self._publisher: ProducerEngine = publisher

    @property
    def ref(self) -> Ref[PutMessages]:
        """Its actor, for those who compose actors."""
        assert self._actor is not None, "it is open"
        return self._actor

    @property
    def weight(self) -> int:
        """How many of its messages a busy consumer takes for each one of a producer of weight 1."""
        return self._publisher.weight

    def snapshot(self) -> ProducerSnapshot:
        """What it has put, and what waits. Sync, and asks nobody; also when it is closed."""
        return self._publisher.snapshot()

    async def set_weight(self, weight: int) -> None:
        """Have another weight from now on, also for what waits already. Raises SettingRefused, ChannelClosed, and what
        the store raises. A checkpoint."""
        await self._publisher.set_weight(weight)

    async def put(
        self,
        payload: Payload,
        *,
        headers: Headers | None = None,
        ttl: float | None = None,
        delay: float = 0.0,
        priority: int = 0,
    ) -> None:
        """Put a message: `bytes`, or a flat mapping of text to scalars, bytes and arrays.

        When it returns, the message is in the channel, once, and will be delivered. It waits while the channel, or the
        payload store, is full, and while a store cannot be reached: bound it by a cancel scope. A put that is cancelled
        says what has become of the message: the `trio.Cancelled` has a `PutInterrupted` as its `__cause__`.

        `ttl`: seconds after which nobody wants it any more. `delay`: seconds until it may be delivered. `priority`:
        from -1000 to 1000; higher ones are delivered first, 0 is normal. Messages of one producer, one priority and one
        sub-channel are delivered in their order, unless they have a delay.

        Raises ChannelClosed, PayloadRefused, PayloadTooLarge, SettingRefused, and store errors that need an operator
        (such as LoginRefused or PermissionRefused). Other store errors are logged and retried. A checkpoint.
        """
        await self._publisher.put_one(payload, headers, ttl, delay, priority)
        self._publisher.traffic.handled += 1

    async def put_many(self, messages: Iterable[Outgoing | bytes]) -> None:
        """Put messages, in their order, together: a call for each is slower. See `put`."""
        outgoing = [message if isinstance(message, Outgoing) else Outgoing(message) for message in messages]
        await self._publisher.put(outgoing)
        self._publisher.traffic.handled += len(outgoing)

    async def _prepare_close(self) -> None:
        """Give the messages that `ref` has accepted some time to reach the channel."""
        if self._actor is not None and self._actor.box_.cell.load():
            with trio.move_on_after(DRAIN_WITHIN):
                await self._actor.drain()
