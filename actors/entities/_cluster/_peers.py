"""Forward requests to the gateways of other hosts."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, cast, final

import trio

from actors._core._actor import Actor
from actors._core._reply import Ask
from actors._errors import ActorError
from actors.entities._errors import path_of
from actors.node import NotDelivered, NotPortable

from ._protocol import Invoke, MessagesDue, Response, decode_result

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from actors._core._cell import Cell
    from actors._core._ref import Ref
    from actors.entities._runtime._call import Call, Destination, Result
    from actors.entities._runtime._context import EntityContext
    from actors.entities._runtime._router import Router
    from actors.entities._stores._protocol import StoredMessage
    from actors.node import Node

    from ._placement import HostRecord

_ANY_ACTOR: Final = cast("type[Actor[Any]]", Actor)
"""Looking a gateway up by its base class keeps its private module path out of the wire format."""

LOOKUP_RETRY_DELAY: Final = 0.25
GENERATED_ID_PREFIX: Final = b"\xff"
"""Invalid in UTF-8, so that a generated request ID cannot collide with an application's."""


@final
class Peers:
    """Turns a placement into the router's destinations."""

    def __init__(
        self, context: EntityContext, router: Router, local: Destination, node: Node, nursery: trio.Nursery
    ) -> None:
        self._context = context
        self._router = router
        self._local = local
        self._node = node
        self._nursery = nursery
        self._peers: dict[str, Peer] = {}
        self._by_partition: dict[str, Peer] = {}

    def place(self, placement: Mapping[str, HostRecord], revision: float) -> None:
        hosts = {host.id: host for host in placement.values() if host.id != self._context.host_id}
        for gone in [host_id for host_id in self._peers if host_id not in hosts]:
            self._peers.pop(gone).scope.cancel()
        for host in hosts.values():
            if host.id not in self._peers:
                self._peers[host.id] = peer = Peer(self._context, self._router, self._node, host)
                self._nursery.start_soon(peer.stay_connected)
        self._by_partition = {name: self._peers[host.id] for name, host in placement.items() if host.id in hosts}
        self._router.place({name: self._by_partition.get(name, self._local) for name in placement}, revision)

    def notice(self, messages: Sequence[StoredMessage]) -> None:
        """Notify the hosts that have new messages."""
        for peer in dict.fromkeys(self._by_partition.get(message.partition) for message in messages):
            if peer is not None and peer.gateway is not None and peer.gateway.box_.is_running:
                peer.gateway.box_.offer((MessagesDue(), None, None))


@final
class Peer:
    """The destination for the partitions of one other host."""

    is_local = False

    def __init__(self, context: EntityContext, router: Router, node: Node, host: HostRecord) -> None:
        self._context = context
        self._router = router
        self._node = node
        self._host = host
        self.gateway: Ref[Any] | None = None
        self.scope = trio.CancelScope()

    async def stay_connected(self) -> None:
        with self.scope:
            while True:
                try:
                    self.gateway = gateway = await self._node.find(self._host.id, _ANY_ACTOR, at=self._host.node)
                except ActorError:
                    pass  # One of the nodes is restarting. Requests report it if they time out.
                else:
                    self._router.flush()
                    await gateway.box_.cell.wait_ended()
                await trio.sleep(LOOKUP_RETRY_DELAY)

    def submit(self, call: Call, /) -> str | Exception | None:
        if self.gateway is None or not self.gateway.box_.is_running:
            return f"its owner, node {self._host.node!r}, is unreachable"
        if call.request_id is None:  # With an ID, the call can be retried even if the link breaks before the reply.
            call.request_id, call.has_generated_id = GENERATED_ID_PREFIX + self._context.new_id(), True
        invoke = Invoke(
            call.data,
            *call.entity,
            call.message_type,
            call.request_id,
            call.has_generated_id,
            call.may_be_applied,
            call.callers,
            call.deadline - trio.current_time(),
            self._router.revision,
        )
        box = self.gateway.box_
        ask = _ForwardedCall(invoke, box.cell, call)
        try:
            if not box.offer((invoke, None, ask)):
                box.add_blocked_send((invoke, None, ask))
        except NotPortable as error:
            return NotDelivered(path_of(call.entity), error.problem)
        call.interrupt = ask.cancel
        return None


@final
class _ForwardedCall(Ask):
    """An ask that no task waits for. Sending it is synchronous, which keeps the calls of a key in order."""

    __slots__ = ("_call",)

    def __init__(self, invoke: Invoke, cell: Cell, call: Call) -> None:
        super().__init__(invoke, None, cell)
        self._call = call
        if call.trace is not None:
            self.trace = call.trace

    def settle(self, value: object) -> None:
        assert isinstance(value, Response)
        self._end(decode_result(self._call, value), value.may_be_applied)

    def fail(self, error: BaseException) -> None:
        self._end(str(error), not isinstance(error, NotDelivered))

    def cancel(self) -> None:
        self.abandoned = True
        self.cell.on_ask_abandoned(self)
        self._end("the request was cancelled", True)

    def _end(self, result: Result | str, may_be_applied: bool) -> None:
        if self.done:
            return
        self.done = True
        call = self._call
        call.interrupt = None
        call.may_be_applied |= may_be_applied
        if isinstance(result, str):
            call.source.retry(call, result)
        else:
            call.source.finish(call, result)
