"""Renew this host in the entity store, and acquire and hand over its partitions.

Invariants:

- A partition is opened only at a new epoch that a move of this host has obtained. The store checks the epoch in every
  commit, so the data is safe whatever the clocks do. The TTL only keeps two hosts from running the same turn.
- `PartitionTable.valid_until` counts the TTL from before the renewal was sent, so it ends before others may evict this
  host. While a renewal is overdue, no turn starts, but none is cancelled.
- A partition is taken only if it is free or its owner has expired. A live owner hands it over itself, after a drain.
- A host evicts another only after a TTL of silence. After an outage of its own it counts from zero, because the others
  may have been locked out too; see `observe`.

Design: Ownership is kept in the entity store, next to the data that it protects. A host that cannot reach the data
therefore also loses its partitions. One store call renews this host, evicts expired ones, moves partitions, and returns
all owners. `_plan` derives each call from the last result and the local partitions, so a call with an unknown outcome
needs no recovery: the next result shows what happened.

Hosts communicate through their `HostRecord`; links only make that faster. A host that cannot reach an owner lists the
partition in `needs`, and the owner hands it over. This is slow but correct on any network. Two such hosts can wait for
each other's partitions, so they also publish `waits`, and one host in each cycle rolls back its waiting turns.

Balancing is optional work. A host gets a share only after `SETTLING_TIME`, so a short script moves no partitions for
balance. A long turn postpones a drain, and a drain is called off when its reason disappears.

Rejected:

- Leases in a separate coordination store. The lease and the epoch could disagree, and a host that is cut off from its
  data would keep its partitions.
- Deriving the owner from a hash of the membership alone. Every join would force a handover that cannot be called off.
- A timeout for handovers. It would cancel the long turns of a healthy host, and their side effects would repeat.
- Refusing to start without a link to the other hosts. An overlapping deploy would deadlock.
"""

from collections.abc import Callable, Collection, Mapping
from math import inf
from typing import Final, final

import msgspec
import trio

from actors.entities._partition_map import partition_of, partitions_of
from actors.entities._runtime._context import TRANSIENT_ERRORS
from actors.entities._stores._protocol import EntityId, Owners, Renewal
from leases import StoreError
from lifecycle._util._struct import replace
lazy from actors.entities._runtime._activations import ActivationTable
lazy from actors.entities._runtime._partitions import Partition
lazy from actors.entities._runtime._router import Router

from ._head_start import AFTER_HANDOVER, AFTER_TAKEOVER, HeadStart
from ._peers import LINK_TIMEOUT, Peers
from ._placement import Host, HostRecord, Placement, closes_cycle, observe
from ._unserved import UnservedTypes

# All in seconds.
MAX_RENEWAL_INTERVAL: Final = 1.0
FIRST_POLL_INTERVAL: Final = 0.02
"""While a partition is moving, the interval starts at this value and doubles up to the next."""
MAX_POLL_INTERVAL: Final = 0.25
SETTLING_TIME: Final = 10.0
LONG_TURN: Final = 0.5
"""A turn of this length postpones rebalancing, because a drain stalls the other keys of its partition."""
LEAVE_TIMEOUT: Final = 2.0

_NEVER_OWNED: Final = (0, "")


@final
class Ownership:
    """The renewal loop of one host. It keeps the `PartitionTable` and the routes in agreement with the store."""

    def __init__(
        self, record: HostRecord, local: ActivationTable, router: Router, peers: Peers, on_serving: Callable[[], None]
    ) -> None:
        self._context = local.context
        self._partitions = local.partitions
        self._local = local
        self._router = router
        self._peers = peers
        self._on_serving = on_serving
        self._record = record
        self._interval = min(record.ttl / 5, MAX_RENEWAL_INTERVAL)
        self._settles_at = trio.current_time() + SETTLING_TIME
        self._sent_at = self._renewed_at = self._host_lost_at = -inf
        self._has_view = False
        """Whether a renewal has succeeded, and so has filled the next two."""
        self._others: dict[str, Host] = {}
        self._owners: Mapping[str, tuple[int, str]] = {}
        """The epoch and the host of each partition."""
        self._unserved = UnservedTypes(self._context, self._partitions.must_renew.set)
        self._is_moving = False
        """Whether a partition is draining, or a request is waiting for one."""
        self._poll_interval = FIRST_POLL_INTERVAL
        self._sending = trio.Lock()
        self._scope = trio.CancelScope()

    def hurry(self) -> None:
        """Renew now, because a request is waiting for a partition, unless renewals are frequent already."""
        if not self._is_moving:
            self._partitions.must_renew.set()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Run until `leave`. Reports `started` once the host has the partitions that are free. Raises `StoreError`."""
        with self._scope:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._watch_memory_store)
                head_start = HeadStart(self._context, self._partitions, lambda: self._others)
                await nursery.start(head_start.run)
                await self._renew_until_stable()
                if self._context.store_error is not None:  # A mistake in the set-up must not look like an outage.
                    raise self._context.store_error
                task_status.started()
                while True:
                    self._unserved.update(nursery, self._owners, self._others.values())
                    await self._pause()
                    await self._renew_until_stable()

    async def leave(self, deadline: float) -> None:
        """Stop renewing, and free the remaining partitions."""
        if running := sum(len(each.running) for each in self._partitions.open.values()):
            self._context.log.warning("deadline", "Rolling back %d entity turns at the shutdown deadline", running)
        try:
            with trio.fail_at(min(deadline, trio.current_time() + LEAVE_TIMEOUT)):
                try:
                    await self._sending.acquire()  # A renewal that is in flight could register this host again.
                finally:
                    self._scope.cancel()
                    self._partitions.close_all()
                await self._context.store.renew(Renewal(self._context.host_id, None, {}, {}))
        except (StoreError, trio.TooSlowError) as error:
            text = "Cannot release the entity partitions, so they fail over within %g s: %s"
            self._context.log.warning("leave", text, self._record.ttl, str(error) or "the store did not reply")
        self._peers.announce_move()

    # -- timing

    async def _watch_memory_store(self) -> None:
        changes, seen = self._context.store.owner_changes, -1
        while changes is not None:
            seen = await changes.wait(seen)
            self._partitions.must_renew.set()

    async def _pause(self) -> None:
        partitions, others = self._partitions, self._others
        if partitions.failures:
            with trio.move_on_at(self._sent_at + self._interval):  # Others may be counting the TTL again already.
                await self._context.back_off(partitions.failures)
            return
        if self._is_moving:
            delay, self._poll_interval = self._poll_interval, min(2 * self._poll_interval, MAX_POLL_INTERVAL)
        else:  # A host without a link cannot announce that it needs a partition.
            delay = inf if len(self._peers.linked()) == len(others) else MAX_POLL_INTERVAL
            self._poll_interval = FIRST_POLL_INTERVAL
        expiries = (host.record.ttl - host.silence + 0.001 for host in others.values())
        with trio.move_on_after(min(delay, self._interval, *expiries)):
            await partitions.must_renew.wait()
            return
        if self._context.store.owner_changes is not None and not others and partitions.is_idle:
            partitions.valid_until = -inf  # The next turn renews first, which keeps idle virtual time free.
            await partitions.must_renew.wait()

    # -- renewals

    async def _renew_until_stable(self) -> None:
        """Renew, and repeat while that leads to changes."""
        renewal = self._plan()
        while await self._renew(renewal):
            last, renewal = renewal.info, self._plan()
            if renewal.info == last and not renewal.moves and not renewal.evict:
                break

    async def _renew(self, renewal: Renewal) -> bool:
        context, partitions, self._sent_at = self._context, self._partitions, trio.current_time()
        try:
            owners = await self._send(renewal)
        except StoreError as error:
            context.store_error = None if isinstance(error, TRANSIENT_ERRORS) else error
            context.store_failed("renew the ownership of entity partitions", error)
            partitions.failures += 1
            partitions.note_outage()
        else:
            # The others may have been locked out for as long as this host was.
            elapsed = None if partitions.failures else min(trio.current_time() - self._renewed_at, 1.5 * self._interval)
            was_blocked = partitions.was_blocked
            if partitions.failures:
                context.store_problem, partitions.failures = "", 0
                context.store_succeeded("renew the ownership of entity partitions")
            self._renewed_at, partitions.valid_until = trio.current_time(), self._sent_at + self._record.ttl
            context.store_error = None
            self._follow_hosts(renewal, owners, elapsed)
            have_peers_changed = self._peers.update(self._others)
            if have_peers_changed or owners.partitions != self._owners or renewal.moves:
                self._follow_partitions(renewal, owners, was_blocked=was_blocked)
        partitions.is_store_slow = False
        partitions.renewed.unpark_all()
        return not partitions.failures

    async def _send(self, renewal: Renewal) -> Owners:
        # One lost reply must not use up the TTL. The second attempt has the store's own timeout.
        async with self._sending:
            with trio.move_on_after(0.4 * self._record.ttl) as scope:
                return await self._context.store.renew(renewal)
            self._partitions.is_store_slow = trio.current_time() < scope.deadline + self._interval
            return await self._context.store.renew(renewal)

    def _follow_hosts(self, renewal: Renewal, owners: Owners, elapsed: float | None) -> None:
        before = self._others
        self._others = observe(before if self._has_view else None, owners, elapsed)
        self._others.pop(self._context.host_id, None)
        self._has_view = True
        for host in [host for host in before.values() if host.id not in self._others]:
            if not host.is_responsive:
                self._host_lost_at = trio.current_time()
            if host.id in renewal.evict:
                text = "Host %s has not renewed its entity partitions for %g s. Taking them over."
                self._context.log.warning(host.id, text, host.record.node, host.record.ttl)

    def _follow_partitions(self, renewal: Renewal, owners: Owners, *, was_blocked: bool) -> None:
        """Close the partitions that this host has lost, open those that it has obtained, and route the rest."""
        context, partitions, me = self._context, self._partitions, self._context.host_id
        self._owners = owners.partitions
        lost = [each for name, each in partitions.open.items() if self._owners.get(name) != (each.epoch, me)]
        partitions.lose(lost, was_blocked=was_blocked)
        head_start_until = self._head_start_end() if renewal.moves else -inf
        for name, (expected, successor) in renewal.moves.items():
            epoch, owner = self._owners.get(name, _NEVER_OWNED)
            # An unchanged epoch means that the move was not applied, and old commits could still use that epoch.
            if successor == owner == me and epoch not in (0, expected):
                partitions.add(name, epoch, head_start_until)
        if head_start_until > trio.current_time():
            context.system.timers.add(head_start_until, self._on_serving)
        if any(successor != me for _, successor in renewal.moves.values()):
            self._peers.announce_move()
        self._poll_interval = FIRST_POLL_INTERVAL
        self._peers.route({name: owner for name, (_, owner) in self._owners.items()})
        self._on_serving()

    # -- decisions

    def _head_start_end(self) -> float:
        """Return the time by which the requests that have waited for a partition can reach its new owner, this host."""
        may_have_requests = bool(self._others or self._router.in_flight)
        after_takeover = self._host_lost_at + AFTER_TAKEOVER if may_have_requests else -inf
        # Without links, a partition can keep moving, and a head start at each move would starve its reminders.
        is_linked = bool(self._peers.linked()) and not self._peers.unreachable()
        return max(after_takeover, trio.current_time() + AFTER_HANDOVER if is_linked else -inf)

    def _plan(self) -> Renewal:
        """Start and call off drains, and return the changes to make in the store."""
        context, partitions, me = self._context, self._partitions, self._context.host_id
        expired = {host.id: host.stamp for host in self._others.values() if host.silence >= host.record.ttl}
        others = {host.id: host for host in self._others.values() if host.id not in expired}
        waiting, linked = self._router.waiting(), self._peers.linked()
        self._is_moving = bool(waiting)
        self._record = self._next_record(waiting, others)
        moves = self._unserved.moves(self._owners, others)
        for kind in context.kinds if self._has_view else ():
            placement = Placement(Host(me, 0, self._record, 0), others.values(), kind, linked)
            for name in partitions_of(kind, context.settings.partitions):
                partition = partitions.open.get(name)
                if partition is not None and (others or partition.draining_since != inf):
                    self._drain_or_resume(partition, placement)  # This may close it.
                epoch, owner = self._owners.get(name, _NEVER_OWNED)
                if name in partitions.open or owner in others:
                    continue
                if owner == me:  # It is closed, so it needs a new epoch even if it stays here.
                    may_hand_over = name in partitions.drained or name not in waiting
                    successor = self._successor(name, placement) if may_hand_over else ""
                    moves[name] = epoch, successor or me
                elif name in waiting or placement.heir(name) == me:
                    moves[name] = epoch, me
        partitions.drained -= {name for name in partitions.drained if self._owners[name][1] != me}
        return Renewal(me, msgspec.json.encode(self._record).decode(), expired, moves)

    def _successor(self, name: str, placement: Placement) -> str:
        """Return the host that should get a partition of this one, or an empty string."""
        if requester := placement.requester(name):
            return requester
        return placement.heir(name) if self._record.is_leaving else placement.share(name)

    def _drain_or_resume(self, partition: Partition, placement: Placement) -> None:
        is_optional = not self._record.is_leaving and not placement.requester(partition.name)
        is_postponed = is_optional and partition.oldest_turn < trio.current_time() - LONG_TURN
        if self._successor(partition.name, placement) and not is_postponed:
            self._is_moving = True
            if partition.has_served or not partition.calls:
                self._partitions.drain(partition)
        elif partition.draining_since != inf:
            partition.draining_since = inf
            self._router.flush()
            self._on_serving()

    def _next_record(self, waiting: Mapping[str, Collection[EntityId]], others: Mapping[str, Host]) -> HostRecord:
        """Return this host's record. If its turns and those of others need each other's partitions, roll one back."""
        unreachable = self._peers.unreachable()
        needs = tuple(name for name in sorted(waiting) if self._owners.get(name, _NEVER_OWNED)[1] in unreachable)
        owners = {self._owners[name][1] for name in needs}
        for host in others.values():
            if host.id in owners and host.silence < LINK_TIMEOUT:
                self._warn_of_missing_link(host)
        waits = self._break_deadlocks({name: waiting[name] for name in needs}, others)
        is_settled, is_leaving = trio.current_time() >= self._settles_at, self._partitions.is_leaving
        return replace(self._record, is_settled=is_settled, is_leaving=is_leaving, needs=needs, waits=waits)

    def _warn_of_missing_link(self, host: Host) -> None:
        text = (
            "Cannot connect to entity host %s, so this process asks it for the partitions that it needs. That is "
            "slow.%s"
        )
        setting = "set TENURE_ADDRESS and TENURE_TOKEN" if self._context.bridge else "pass cluster= to open_entities()"
        advice = f" For processes on different machines or of different users, {setting}."
        self._context.log.warning("unreachable", text, host.record.node, "" if self._record.cluster else advice)

    def _break_deadlocks(
        self, callers: Mapping[str, Collection[EntityId]], others: Mapping[str, Host]
    ) -> tuple[tuple[str, str], ...]:
        """Roll back those `callers` of each needed partition that close a cycle. Return the `waits` of the rest."""
        turns = [
            (held, needed, entity)
            for needed, entities in callers.items()
            for entity in entities
            if (held := partition_of(*entity, self._context.settings.partitions)) in self._partitions.open
        ]
        waits = {(held, needed) for held, needed, _ in turns}
        all_waits = waits.union(*(host.record.waits for host in others.values()))
        deadlocked = {wait for wait in waits if closes_cycle(*wait, all_waits)}
        for held, needed, entity in turns:
            if (held, needed) in deadlocked:
                text = "Rolling back a turn in %s that needs %s, whose owner needs this partition and has no link."
                self._context.log.warning("deadlock", text, held, needed)
                self._local.discard(entity)
        return tuple(sorted(waits - deadlocked))
