"""The resources that a client shares with its producers and consumers."""

from __future__ import annotations

from functools import cached_property
from weakref import WeakValueDictionary

import attrs

from actors._store_context import StoreContext
from actors.mq._job_queues._directory import ChannelDirectory
lazy from actors.mq._producer._group_commit import GroupCommitter
lazy from leases import PayloadStore

from ._limits import TransactionLimits
from ._members import HAS_READY_KEY
lazy from ._crash_detection import PeerMonitor, ReadyLease


@attrs.frozen(kw_only=True)
class ClientContext(StoreContext):
    """A store context, with what only channels need.

    `control` holds ownership and batches, and `payloads` holds large messages. A message of up to `inline` bytes stays
    in `control`, unless its batch exceeds `inline_batch` bytes (None: no limit).
    """

    payloads: PayloadStore
    inline: int
    inline_batch: int | None
    committers: WeakValueDictionary[int, GroupCommitter] = attrs.field(
        factory=lambda: WeakValueDictionary[int, "GroupCommitter"]()
    )
    """The group committers that this client's producers share, by the channel's lease."""
    peer_monitor: PeerMonitor | None
    """Crash detection on SQLite. A client's is also its `hub`."""
    ready_lease: ReadyLease | None
    """Crash detection on any other store that processes share."""

    @cached_property
    def limits(self) -> TransactionLimits:
        """How much fits into one transaction of `control`."""
        return TransactionLimits.of(self.control.limits)

    @cached_property
    def directory(self) -> ChannelDirectory:
        """The channels and job queues of `cluster`."""
        return ChannelDirectory(self.control, self.cluster, self.clock.now)

    @property
    def presence_id(self) -> str:
        """The value of `MemberRecord.presence` for this client's members."""
        if self.peer_monitor is not None:
            return self.peer_monitor.presence_id
        return "" if self.ready_lease is None else HAS_READY_KEY

    def new_lease_id(self) -> int:
        """Return a random lease id."""
        return self.random.getrandbits(62) + 1
