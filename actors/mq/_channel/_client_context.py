"""The resources that a client shares with its producers and consumers."""

from __future__ import annotations

from functools import cached_property
from random import Random
from typing import TYPE_CHECKING
from weakref import WeakValueDictionary

import attrs

from actors.mq._job_queues._directory import ChannelDirectory
from lifecycle._util._rate_limited_log import RateLimitedLog

from ._limits import TransactionLimits
from ._members import HAS_READY_KEY

if TYPE_CHECKING:
    from actors.mq._producer._group_commit import GroupCommitter
    from leases import CoordinationStore, LeaseManager, PayloadStore, WatchHub
    from lifecycle._util._wall_clock import WallClock

    from ._crash_detection import PeerMonitor, ReadyLease


@attrs.frozen
class ClientContext:
    """A client's stores, lease manager, watch hub and identity.

    `control` holds ownership and batches, and `payloads` holds large messages. A message of up to `inline` bytes stays
    in `control`, unless its batch exceeds `inline_batch` bytes (None: no limit).
    """

    control: CoordinationStore
    payloads: PayloadStore
    manager: LeaseManager
    hub: WatchHub
    clock: WallClock
    cluster: str
    instance: str
    inline: int = 4096
    inline_batch: int | None = None
    committers: WeakValueDictionary[int, GroupCommitter] = attrs.field(
        factory=lambda: WeakValueDictionary[int, "GroupCommitter"]()
    )
    """The group committers that this client's producers share, by the channel's lease."""
    random: Random = attrs.field(factory=Random)
    warnings: RateLimitedLog = attrs.field(factory=lambda: RateLimitedLog("tenure.mq"))
    peer_monitor: PeerMonitor | None = None
    """Crash detection on SQLite. It is also the `hub`."""
    ready_lease: ReadyLease | None = None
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
