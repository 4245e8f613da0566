"""Activate entities on demand, and passivate them when they are idle or over the limit."""

from collections import OrderedDict
from itertools import count
from math import inf
from typing import Any, Final, final
from urllib.parse import quote

import trio

from actors._errors import ActorStopped, SystemStopped
from actors._model.supervision._child import AnyChild, Child
from actors.entities._errors import TooManyRequests, path_of
from lifecycle._util._fresh_context import template_context
lazy from actors._model.core._cell import Cell
lazy from actors._model.supervision._handle import Supervision
lazy from actors.entities._stores._protocol import EntityId

from ._activation import Activation, EntityActor
from ._isolation import Isolation
from ._replies import RequestIndex
from ._wakeup import Wakeup
lazy from ._call import Call
lazy from ._committer import GroupCommitter
lazy from ._context import EntityContext
lazy from ._loader import Loader
lazy from ._overdue import DueTimes
lazy from ._partitions import Partition, PartitionTable

PASSIVATIONS_PER_STEP: Final = 100


@final
class ActivationTable:
    """The destination for calls to local partitions.

    An entity is passivated only when all its turns have committed, so its next activation can start at any time. A
    closed activation keeps its key until its handler has returned and all its calls have ended.
    """

    def __init__(
        self,
        context: EntityContext,
        partitions: PartitionTable,
        loader: Loader,
        committer: GroupCommitter,
        supervision: Supervision,
    ) -> None:
        self.context = context
        self.partitions = partitions
        partitions.on_close = self.close
        self.loader = loader
        self.request_index = RequestIndex(context)
        self.committer = committer
        self.isolation = Isolation(partitions)
        self.overdue: dict[EntityId, tuple[Partition, DueTimes, set[bytes]]] = {}
        """The committed reminders for which calls are waiting, until the dispatcher takes them."""
        self._supervision = supervision
        supervision.on_child_gone_(self._actor_ended)
        # An entity must not inherit the context variables of the request that activates it.
        self._variables = template_context()
        # The class name appears in metrics and on the dashboard.
        self._actor_classes = {kind: type(kind, (EntityActor,), {}) for kind in context.types}
        self._serials = count(1)
        self._activations: dict[EntityId, Activation] = {}
        self._waiting: OrderedDict[Activation, None] = OrderedDict()
        """Activations that have no actor yet, because `max_active` entities are busy."""
        self._idle: OrderedDict[Activation, float] = OrderedDict()
        """The `_idle_clock` at which each became idle, oldest first."""
        self._has_idle = Wakeup()
        self._skipped = 0.0
        """The seconds by which `App.testing` has moved its clock without a wait."""
        self._test_clock_offset = inf

    def submit(self, call: Call, /) -> str | Exception | None:
        if self.context.has_test_clock:  # `run` does not wake up when a test skips time.
            self._passivate_idle(len(self._idle))
        partition = self.partitions.open.get(call.partition)
        if partition is None or not self.partitions.admits(partition, call):
            return "the partition is moving"
        if self.partitions.failures and self.partitions.has_lost_store:
            return "its owner cannot reach the entity store"
        activation = self._activations.get(call.entity)
        if activation is None:
            activation = self._activations[call.entity] = Activation(self, partition, call.entity)
            partition.activations[activation] = None
            self._waiting[activation] = None
            self._start_waiting()
        elif activation.is_closed:
            return "a cancelled turn of this entity has not ended yet"
        elif (depth := len(activation.queued)) >= self.context.settings.max_queued and call.stored is None:
            self.context.counters.rejected += 1  # Each router enforces the limit only for its own calls.
            return TooManyRequests(path_of(call.entity), depth, depth)
        else:
            self._idle.pop(activation, None)
        if call.callers and activation.cell is None:
            # Its callers stay active until it replies, so waiting for space could deadlock.
            self._try_start(activation)
        activation.submit(call)
        return None

    def blocker_of(self, call: Call, /) -> Cell | None:
        activation = self._activations.get(call.entity)
        return None if activation is None else activation.blocker_of(call)

    def became_idle(self, activation: Activation) -> None:
        if activation.is_closed:
            del self._activations[activation.entity]
        else:
            self._idle[activation] = self._idle_clock()
            self._has_idle.set()
        if self._waiting or len(self._activations) > self.context.settings.max_active:
            self._start_waiting()

    async def run(self) -> None:
        """Passivate idle entities."""
        timeout = self.context.settings.idle_timeout
        while True:
            if not self._idle:
                await self._has_idle.wait()
            since = next(iter(self._idle.values()), self._idle_clock())
            await trio.sleep_until(since - self._skipped + timeout)
            self._passivate_idle(PASSIVATIONS_PER_STEP)

    def _passivate_idle(self, limit: int) -> None:
        """Passivate up to `limit` of the entities that have been idle for `idle_timeout`."""
        now, timeout = self._idle_clock(), self.context.settings.idle_timeout
        for _ in range(min(limit, len(self._idle))):
            activation, since = next(iter(self._idle.items()))
            if since + timeout > now:
                break
            self.close(activation)

    def _idle_clock(self) -> float:
        """Return Trio's time, plus all the time that a test has skipped."""
        now = trio.current_time()
        if self.context.has_test_clock:
            earlier, self._test_clock_offset = self._test_clock_offset, self.context.clock.now() - now
            self._skipped += max(0.0, self._test_clock_offset - earlier)
        return now + self._skipped

    def _start_waiting(self) -> None:
        """Start waiting activations and get back within `max_active`, as far as passivating idle ones allows."""
        limit = self.context.settings.max_active
        while self._idle and len(self._activations) > limit:
            self.close(next(iter(self._idle)))
        while self._waiting and len(self._activations) - len(self._waiting) < limit:
            if not self._try_start(next(iter(self._waiting))):
                return

    def _try_start(self, activation: Activation) -> bool:
        try:
            self._start(activation)
        except ActorStopped, SystemStopped:
            return False  # The host is about to close all partitions, which returns the calls.
        del self._waiting[activation]
        return True

    def _start(self, activation: Activation) -> None:
        kind, key = activation.entity
        name = f"{quote(kind, safe='')[:60]}:{quote(key, safe='')[:100]}#{next(self._serials)}"
        child = Child[Any](self._actor_classes[kind], activation, name=name, restart="temporary")
        child.is_restarted_elsewhere_ = True
        activation.cell = cell = self._variables.run(self._supervision.start_soon_, child)
        for call in activation.queued:
            cell.mailbox.post(call)
        counters = self.context.type_counters[kind]
        counters.active += 1
        counters.activations += 1

    def discard(self, entity: EntityId) -> None:
        """Roll back the running turn of an entity, so that it runs again."""
        if entity in self._activations:
            self.close(self._activations[entity])

    def close(self, activation: Activation) -> None:
        """Discard an activation's memory, and return its uncommitted calls to their sources. Idempotent."""
        if activation.is_closed:
            return
        activation.is_closed = True
        del activation.partition.activations[activation]
        self._idle.pop(activation, None)
        if activation.is_idle:
            del self._activations[activation.entity]
        if activation.cell is None:
            del self._waiting[activation]
            activation.give_back_all()
        else:
            self.context.type_counters[activation.entity[0]].active -= 1
            activation.cell.end("kill" if activation.queued else "stop")

    def _actor_ended(self, child: AnyChild) -> None:
        [activation] = child.args
        assert isinstance(activation, Activation)
        self.close(activation)  # Someone else may have stopped the actor.
        activation.give_back_all()
        activation.unload()
