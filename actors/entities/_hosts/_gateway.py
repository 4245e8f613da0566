"""The exported actor through which other hosts reach this host's entities."""

from collections import OrderedDict
from collections.abc import Callable
from functools import partial
from typing import ClassVar, Final, final
from weakref import WeakSet

import trio

from actors._model.core._actor import Actor
from actors._model.core._deferred import deferred_of
from actors._model.core._handlers import handles
from actors._model.core._trace_hooks import trace_of
from actors.entities._errors import TooManyRequests, path_of
from actors.entities._partition_map import partition_of
from actors.entities._runtime._call import Call, Result
from actors.entities._runtime._router import TOTAL_LIMIT_FACTOR
from actors.node._remoting._remote_cell import RemoteAsk
from lifecycle._util._struct import Struct
lazy from actors._model.core._reply import Ask, DeferredReply
lazy from actors.entities._runtime._activations import ActivationTable

from ._protocol import AtStake, Invoke, MessagesDue, PartitionsMoved, Response, encode_result
lazy from ._peers import Peers

MAX_REMEMBERED: Final = 10_000


class _Series(Struct):
    """The calls of one host to one key, each of which was sent while the one before it was in flight."""

    last_attempt: bytes = b""


@final
class Gateway(Actor[Invoke | AtStake | MessagesDue | PartitionsMoved]):
    """The source of forwarded calls. It never holds one: a call that cannot run here goes back to its sender."""

    is_internal_: ClassVar[bool] = True
    inline: ClassVar[bool] = False

    def __init__(
        self, local: ActivationTable, peers: Peers, on_due: Callable[[], None], on_refusal: Callable[[], None]
    ) -> None:
        self._peers = peers
        self._admitted: WeakSet[object] = WeakSet()
        self._shared = local.context
        self._local = local
        self._on_due = on_due
        self._on_refusal = on_refusal
        self._pending: dict[Call, tuple[Ask, DeferredReply[Response], bytes, _Series]] = {}
        self._accepted: OrderedDict[bytes, _Series] = OrderedDict()
        """The attempts that a later call of their key may follow. Forgetting one only costs a retry."""

    @handles(Invoke)
    def invoke(self, msg: Invoke) -> DeferredReply[Response]:
        cell, shared = self.context.cell_, self._shared
        assert cell.current is not None
        _, _, ask = item = cell.current
        later = self.context.later(msg)
        if not isinstance(ask, RemoteAsk):
            return later  # Hosts only ask.
        now = trio.current_time()
        if msg.deadline is not None and msg.deadline <= now:
            later.set(Response(code="retry", details=("it reached its owner too late", repr(now))))
            return later
        call = Call(
            (msg.kind, msg.key),
            partition_of(msg.kind, msg.key, shared.settings.partitions),
            msg.message_type,
            msg.data,
            self,
            now + msg.timeout if msg.deadline is None else min(now + msg.timeout, msg.deadline),
            request_id=msg.request_id,
            has_generated_id=msg.has_generated_id,
            may_be_applied=msg.may_be_applied,
            callers=msg.callers,
            is_awaited=msg.is_awaited,
            trace=trace_of(item),
            blame=msg.blame,
            made=shared.clock.now() - msg.waited,
            sender=ask.session.node if msg.deadline is None else None,  # Only a stored request has a deadline.
        )
        if msg.blame:
            call.announce_stake = partial(self._peers.announce_stake, ask.session.node, msg)

        def abandon() -> None:
            if ask.session.is_up:
                call.abandon()
            else:  # The link broke. The sender will repeat the call, and must then find this turn's reply.
                call.may_be_applied = True

        series = self._accepted.get(msg.after) or _Series()
        refusal = self._submit(call, msg.after) if self._admits(ask) else "this host does not know the sender yet"
        if refusal is not None:
            later.set(encode_result(call, refusal))
            return later
        deferred_of(cell).forwarded[ask] = abandon
        self._pending[call] = ask, later, msg.attempt, series
        shared.forwarded += 1
        self._accepted[msg.attempt], series.last_attempt = series, msg.attempt
        if len(self._accepted) > MAX_REMEMBERED:
            self._accepted.popitem(last=False)
        return later

    def _admits(self, ask: RemoteAsk) -> bool:
        """A copy of the store lists this host too. Its users must not reach this one, so they must be listed here."""
        if (session := ask.session) not in self._admitted:
            if not self._peers.has_node(session.node):
                self._on_refusal()
                return False
            self._admitted.add(session)
        return True

    def _submit(self, call: Call, after: bytes) -> str | Exception | None:
        if after:
            if after not in self._accepted:
                return "an earlier request to this entity is being retried"
            del self._accepted[after]
        if (total := len(self._pending)) >= self._shared.settings.max_queued * TOTAL_LIMIT_FACTOR:
            self._shared.counters.rejected += 1
            return TooManyRequests(path_of(call.entity), total, total)
        refusal = self._local.submit(call)
        if isinstance(refusal, str):  # The sender may have seen a handover to this host first.
            self._on_refusal()
        return refusal

    def finish(self, call: Call, result: Result | str, /) -> None:
        ask, later, _, _ = self._pending.pop(call)
        self._shared.forwarded -= 1
        deferred_of(self.context.cell_).forwarded.pop(ask, None)
        if not later.done:
            later.set(encode_result(call, result))

    def retry(self, call: Call, reason: str, /) -> None:
        _, _, attempt, series = self._pending[call]
        # A later call may have moved ahead of this one, and is then not returned with it. None may follow that either.
        self._accepted.pop(attempt if call.is_abandoned else series.last_attempt, None)
        self.finish(call, reason)

    @handles(AtStake)
    def at_stake(self, msg: AtStake) -> None:
        self._peers.note_stake(msg)

    @handles(MessagesDue)
    def messages_due(self, msg: MessagesDue) -> None:
        self._on_due()

    @handles(PartitionsMoved)
    def partitions_moved(self, msg: PartitionsMoved) -> None:
        self._local.partitions.must_renew.set()
