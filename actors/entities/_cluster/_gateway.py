"""The exported actor through which other nodes reach this host's entities."""

from __future__ import annotations

from typing import TYPE_CHECKING, ClassVar, final

import trio

from actors._core._actor import Actor
from actors._core._handlers import handles
from actors._errors import ActorStopped, MailboxFull
from actors._telemetry._trace_hooks import trace_of
from actors.entities._partition_map import partition_of
from actors.entities._runtime._call import Call

from ._protocol import Invoke, MessagesDue, Response, encode_result

if TYPE_CHECKING:
    from actors._core._reply import Later
    from actors.entities._runtime._call import Result
    from actors.entities._runtime._context import EntityContext
    from actors.entities._runtime._dispatcher import Dispatcher
    from actors.entities._runtime._router import Router


@final
class Gateway(Actor[Invoke | MessagesDue]):
    """Passes forwarded requests to the local router."""

    inline: ClassVar[bool] = False

    def __init__(self, shared: EntityContext, router: Router, dispatcher: Dispatcher) -> None:
        self._shared = shared
        self._router = router
        self._dispatcher = dispatcher

    @handles(Invoke)
    def invoke(self, msg: Invoke) -> Later[Response]:
        cell = self.context.cell_
        assert cell.current is not None
        _, _, ask = cell.current
        call = Call(
            (msg.kind, msg.key),
            partition_of(msg.kind, msg.key, self._shared.settings.partitions),
            msg.message_type,
            msg.data,
            self._router,
            trio.current_time() + msg.timeout,
            request_id=msg.request_id,
            has_generated_id=msg.has_generated_id,
            may_be_applied=msg.may_be_applied,
            callers=msg.callers,
            trace=trace_of(cell.current),
        )
        later = self.context.later(msg)
        if ask is None:
            return later  # Hosts only ask.
        on_abandoned = cell.extras.forwarded

        def deliver(result: Result) -> None:
            on_abandoned.pop(ask, None)
            if not later.done:
                later.set(encode_result(call, result))

        def abandon() -> None:
            self._router.abandon(call)
            deliver(trio.TooSlowError("the request timed out"))

        on_abandoned[ask] = abandon
        try:
            self._router.submit(call, deliver, msg.revision)
        except (ActorStopped, MailboxFull) as error:
            deliver(error)
        return later

    @handles(MessagesDue)
    def messages_due(self, msg: MessagesDue) -> None:
        self._dispatcher.wake()
