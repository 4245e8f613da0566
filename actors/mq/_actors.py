"""The actors that run producers and consumers, and their messages."""

from __future__ import annotations

from typing import TYPE_CHECKING, ClassVar

import attrs
import trio

from actors._core._handlers import handles
from actors._core._message import Request
from leases import LeasesError
from lifecycle._util._logs import get_logger

from ._endpoint_actor import EndpointActor
from ._errors import ChannelError

if TYPE_CHECKING:
    from collections.abc import Sequence

    from actors._core._actor import Actor
    from actors._core._message import Exit
    from actors._core._reply import DeferredReply

    from ._channel._engine import EndpointEngine
    from ._consumer._engine import ConsumerEngine
    from ._consumer._message import Message
    from ._producer._engine import Outgoing, ProducerEngine

_log = get_logger("tenure.mq")


@attrs.frozen
class PutMessages(Request[None]):
    """Put `messages` into the channel, in order. An ask returns when they are stored, and raises like `Producer.put`.

    Requests are written one at a time, so batch messages for throughput. Cancelling an ask cancels the put. A tell that
    cannot be put is logged and becomes a dead letter of the actor system.
    """

    shield: ClassVar[bool] = False

    messages: Sequence[Outgoing]


@attrs.frozen
class GetMessage(Request["Message"]):
    """Ask for the next message. A cancelled ask takes none."""

    shield: ClassVar[bool] = False


async def _start(actor: Actor[PutMessages] | Actor[GetMessage], engine: EndpointEngine) -> None:
    """Run the engine beside the actor's mailbox. After a restart the engine rejoins in the background."""
    cell = actor.context.cell_

    async def drive() -> None:
        await engine.run()
        actor.context.stop()

    engine.on_abandoned = actor.context.stop
    engine.traffic = cell
    await engine.open()
    try:
        actor.context.start_soon(drive)
        await engine.wait_started()
    except BaseException:
        if cell.generation == 1 or cell.ending is not None:  # stopping() is not called after a failed start
            with trio.CancelScope(shield=True):  # closing has its own timeouts
                await engine.close("it failed to start")
        raise


class ProducerActor(EndpointActor[PutMessages]):
    """The actor behind a `Producer`. It is restarted after a crash, and leaves the channel when it stops."""

    def __init__(self, publisher: ProducerEngine) -> None:
        self.publisher = publisher

    async def started(self) -> None:
        await _start(self, self.publisher)

    async def stopping(self, reason: Exit) -> None:
        await self.publisher.close("it was closed")

    @handles(PutMessages)
    def put(self, msg: PutMessages) -> DeferredReply[None]:
        """Handle `PutMessages`. The actor takes its next message when the returned reply is complete."""
        context = self.context
        envelope = context.cell_.current
        is_told = envelope is None or envelope[2] is None

        async def store(reply: DeferredReply[None]) -> None:
            try:
                await self.publisher.put(msg.messages, persist=is_told)
            except (ChannelError, LeasesError) as error:
                if is_told:
                    _log.error("Producer %s could not put %d messages: %s", context.path, len(msg.messages), error)
                    context.cell_.dead_letter(msg, None, "refused")
                reply.fail(error)
            else:
                reply.set(None)

        return self.defer_(msg, store)


class ConsumerActor(EndpointActor[GetMessage]):
    """The actor behind a `Consumer`. It is restarted after a crash. When it stops, it writes pending acknowledgments
    and leaves the channel, and other consumers take over immediately."""

    interrupt_on_stop_: ClassVar[bool] = True  # a GetMessage may wait forever

    def __init__(self, subscriber: ConsumerEngine) -> None:
        self.subscriber = subscriber

    async def started(self) -> None:
        await _start(self, self.subscriber)

    async def stopping(self, reason: Exit) -> None:
        if not reason.failed:
            self.subscriber.drain("it was closed")
        await self.subscriber.close("it was closed")

    @handles(GetMessage)
    def get(self, msg: GetMessage) -> DeferredReply[Message]:
        """Handle `GetMessage`. The actor takes its next message when the returned reply is complete."""
        receiver = self.subscriber.receiver

        async def receive(reply: DeferredReply[Message]) -> None:
            try:
                message = await receiver.get()
            except ChannelError as error:
                reply.fail(error)
            else:
                if reply.abandoned:
                    receiver.put_back((message,))
                reply.set(message)

        return self.defer_(msg, receive)
