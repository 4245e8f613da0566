"""Forward requests to the gateways of other hosts."""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from math import inf
from typing import Any, Final, cast, final

import trio

from actors._errors import ActorError
from actors._model.core._actor import Actor
from actors._model.core._internals import cell_of, queue_of
from actors._model.core._reply import Ask
from actors.entities._errors import path_of
from actors.entities._partition_map import GENERATED_ID_PREFIX
from actors.node import NotDelivered, NotSerializable
lazy from actors._model.core._cell import Cell
lazy from actors._model.core._ref import Ref
lazy from actors.entities._runtime._activations import ActivationTable
lazy from actors.entities._runtime._call import Call, Destination, Result
lazy from actors.entities._runtime._context import EntityContext
lazy from actors.entities._runtime._router import Router
lazy from actors.entities._stores._protocol import EntityId, StoredMessage

from ._protocol import AtStake, Invoke, MessagesDue, PartitionsMoved, Response, decode_result
lazy from ._links import Links
lazy from ._placement import Host, HostRecord

_ANY_ACTOR: Final = cast("type[Actor[Any]]", Actor)
"""Looking a gateway up by its base class keeps its private module path out of the wire format."""

LOOKUP_RETRY_DELAY: Final = 0.25
NOTICE_RETRY_DELAY: Final = 0.05
LINK_TIMEOUT: Final = 1.0
"""Seconds without a link after which a host counts as unreachable."""
LAST_REPLY_TIMEOUT: Final = 0.5
"""Seconds for which replies may still arrive from a host that is no longer in the store."""
CLOCK_READING_TTL: Final = 60.0
"""Seconds for which a reading of another host's clock is used. Clocks drift by a few milliseconds in that time."""


@final
class Peers:
    """Turns the hosts and owners in the store into the router's destinations."""

    def __init__(self, local: ActivationTable, router: Router, links: Links, nursery: trio.Nursery) -> None:
        self._context = local.context
        self._router = router
        self._local = local
        self._links = links
        self._nursery = nursery
        self._peers: dict[str, Peer] = {}
        self._by_partition: dict[str, Peer] = {}
        self._is_new = True

    def update(self, others: Mapping[str, Host]) -> bool:
        """Connect to new hosts and drop those that are gone. Return whether there were any."""
        before = dict(self._peers)
        for host_id, peer in before.items():
            if host_id not in others or others[host_id].record.address != peer.record.address:
                self._peers.pop(host_id).scope.relative_deadline = LAST_REPLY_TIMEOUT
                # A host that leaves renews until it does.
                peer.is_lost = not peer.is_responsive and not peer.is_only_cut_off
        for host in others.values():
            if host.id not in self._peers:
                self._peers[host.id] = peer = Peer(self._context, host)
                self._nursery.start_soon(peer.run, self._links, self._router, self._is_new)
            peer = self._peers[host.id]
            peer.is_responsive = host.is_responsive
            if host.is_responsive:
                peer.is_only_cut_off = False
            elif not peer.is_only_cut_off:
                self._nursery.start_soon(peer.ping)
        self._is_new = False
        return before != self._peers

    def route(self, owners: Mapping[str, str]) -> None:
        self._by_partition = {name: self._peers[owner] for name, owner in owners.items() if owner in self._peers}
        local: dict[str, Destination] = dict.fromkeys(self._local.partitions.open, self._local)
        self._router.place(local | self._by_partition)

    def has_node(self, name: str) -> bool:
        return any(peer.record.node == name for peer in self._peers.values())

    async def announce_stake(self, node: str, invoke: Invoke, stake: int) -> None:
        """Wait until `node` knows the stake of its call. Without its answer, the earlier stake remains."""
        notice = AtStake(invoke.kind, invoke.key, invoke.attempt, stake)
        with trio.move_on_after(LINK_TIMEOUT):
            while True:
                for peer in [peer for peer in self._peers.values() if peer.record.node == node]:
                    if await peer.notify(notice):
                        return
                await trio.sleep(NOTICE_RETRY_DELAY)

    def note_stake(self, notice: AtStake) -> None:
        for peer in self._peers.values():
            if (ask := peer.in_flight.get((notice.kind, notice.key), {}).get(notice.attempt)) is not None:
                ask.call.stake = notice.stake

    def linked(self) -> set[str]:
        return {host_id for host_id, peer in self._peers.items() if peer.is_linked}

    def unreachable(self) -> set[str]:
        return {host_id for host_id, peer in self._peers.items() if peer.is_unreachable()}

    def notice(self, messages: Sequence[StoredMessage]) -> None:
        """Notify the hosts that have new messages."""
        if self._peers:
            self.wake(each.partition for each in messages)

    def wake(self, partitions: Iterable[str]) -> None:
        """Tell the other hosts that own these partitions to look for messages."""
        for peer in dict.fromkeys(map(self._by_partition.get, partitions)):
            if peer is not None:
                peer.tell(MessagesDue())

    def announce_move(self) -> None:
        for peer in self._peers.values():
            peer.tell(PartitionsMoved())


@final
class Peer:
    """The destination for the partitions of one other host."""

    def __init__(self, context: EntityContext, host: Host) -> None:
        self._context = context
        self._id = host.id
        self.record: HostRecord = host.record
        self.scope = trio.CancelScope()
        self.is_responsive = True
        self.is_only_cut_off = False
        """Whether it has answered a ping since it stopped renewing. It has then lost the store, and is not blocked."""
        self.is_lost = False
        self._gateway: Ref[Any] | None = None
        self._unreachable_at = inf
        self._clock_offset, self._clock_read_at = 0.0, -inf
        self.in_flight: dict[EntityId, dict[bytes, _ForwardedCall]] = {}
        """The attempts of each key by ID, in order."""

    @property
    def is_linked(self) -> bool:
        return self._gateway is not None and queue_of(self._gateway).is_running

    def is_unreachable(self) -> bool:
        now = trio.current_time()
        self._unreachable_at = inf if self.is_linked else min(self._unreachable_at, now + LINK_TIMEOUT)
        return now >= self._unreachable_at

    async def run(self, links: Links, router: Router, dials_first: bool) -> None:
        """Stay connected until `scope` is cancelled, then take back the calls that have no reply."""
        try:
            with self.scope, links.connect(self.record, dials_first) as node:
                if node is None:
                    self._unreachable_at = -inf
                    await trio.sleep_forever()
                assert node is not None
                while True:
                    try:
                        self._gateway = gateway = await node.find(self._id, _ANY_ACTOR, at=self.record.node)
                    except ActorError:
                        pass  # One of the nodes is restarting.
                    else:
                        router.flush()
                        await cell_of(gateway).wait_ended()
                    await trio.sleep(LOOKUP_RETRY_DELAY)
        finally:
            self._gateway = None
            for ask in [ask for asks in self.in_flight.values() for ask in asks.values()]:
                ask.cancel("its owner stopped renewing its partitions")

    def tell(self, hint: object) -> None:
        if self._gateway is not None and self.is_linked:
            queue_of(self._gateway).offer((hint, None, None))

    async def notify(self, notice: AtStake) -> bool:
        """Return whether the host has received `notice`."""
        if self._gateway is not None and self.is_linked:
            with suppress(ActorError):
                await self._gateway.ask(notice)
                return True
        return False

    async def ping(self) -> None:
        with trio.move_on_after(LAST_REPLY_TIMEOUT):
            if await self.notify(AtStake()):
                self.is_only_cut_off = True

    def note_clock(self, time: float) -> None:
        """Take a reading of the host's clock. It is late, so it can only shorten a deadline."""
        self._clock_read_at = trio.current_time()
        self._clock_offset = time - self._clock_read_at

    def _on_its_clock(self, deadline: float) -> float:
        """Without a recent reading, return a time that has passed, so that the host responds with one."""
        is_recent = trio.current_time() < self._clock_read_at + CLOCK_READING_TTL
        return deadline + self._clock_offset if is_recent else -inf

    def blocker_of(self, _call: Call, /) -> None:
        return None

    def submit(self, call: Call, /) -> str | Exception | None:
        if self._gateway is None or not queue_of(self._gateway).is_running:
            return f"its owner, node {self.record.node!r}, is unreachable"
        attempt = self._context.new_id()
        if call.request_id is None:  # With an ID, the call can be retried even if the link breaks before the reply.
            call.request_id, call.has_generated_id = GENERATED_ID_PREFIX + attempt, True
        invoke = Invoke(
            call.data,
            *call.entity,
            message_type=call.message_type,
            request_id=call.request_id,
            has_generated_id=call.has_generated_id,
            may_be_applied=call.may_be_applied,
            callers=call.callers,
            is_awaited=call.is_awaited,
            timeout=call.deadline - trio.current_time(),
            attempt=attempt,
            after=next(reversed(self.in_flight.get(call.entity, ())), b""),
            blame=call.blame,
            deadline=self._on_its_clock(call.deadline) if call.has_strict_deadline else None,
            waited=max(0.0, self._context.clock.now() - call.made),
        )
        box = queue_of(self._gateway)
        ask = _ForwardedCall(invoke, box.cell, call, self)
        try:
            if not box.offer((invoke, None, ask)):
                box.add_blocked_send((invoke, None, ask))
        except NotSerializable as error:
            return NotDelivered(path_of(call.entity), error.problem)
        self.in_flight.setdefault(call.entity, {})[attempt] = ask
        call.interrupt, call.stake, call.unanswered_by = ask.cancel, 0, None
        return None


@final
class _ForwardedCall(Ask):
    """An ask that no task waits for. Sending it is synchronous, which keeps the calls of a key in order."""

    __slots__ = ("_attempt", "_peer", "call")

    def __init__(self, invoke: Invoke, cell: Cell, call: Call, peer: Peer) -> None:
        super().__init__(invoke, None, cell)
        self._attempt = invoke.attempt
        self.call = call
        self._peer = peer
        if call.trace is not None:
            self.trace = call.trace

    def settle(self, value: object) -> None:
        assert isinstance(value, Response)
        if not self.done:
            self.call.blame = max(self.call.blame, value.blame)
        if value.code == "retry" and len(value.details) > 1:
            self._peer.note_clock(float(value.details[1]))
        self._end(decode_result(self.call, value), value.may_be_applied)

    def fail(self, error: BaseException) -> None:
        if isinstance(error, NotSerializable):  # It is over the peer's size limit.
            self._end(NotDelivered(path_of(self.call.entity), error.problem), False)
        else:
            is_sent = not isinstance(error, NotDelivered)
            self._end(str(error), is_sent, is_unanswered=is_sent)

    def cancel(self, reason: str = "the request was cancelled") -> None:
        self.abandoned = True
        self.cell.on_ask_abandoned(self)
        self._end(reason, True, is_unanswered=True)

    def _end(self, result: Result | str, may_be_applied: bool, *, is_unanswered: bool = False) -> None:
        if self.done:
            return
        self.done = True
        call, in_flight = self.call, self._peer.in_flight
        del in_flight[call.entity][self._attempt]
        if not in_flight[call.entity]:
            del in_flight[call.entity]
        call.interrupt = None
        call.may_be_applied |= may_be_applied
        if is_unanswered:
            call.unanswered_by = self._peer
        if isinstance(result, str):
            call.source.retry(call, result)
        else:
            call.source.finish(call, result)
