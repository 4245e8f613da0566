"""Find the channels to copy, and check that nothing uses or changes them. Nothing here writes or renews anything."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

import attrs
import trio

from actors.mq._channel._keys import PAGE_SIZE, ChannelKeys
from actors.mq._channel._records import MemberRecord, Meta, read
from actors.mq._channel._retention import has_lease
from actors.mq._errors import ChannelError
from actors.mq._stats._inspector import ChannelInspector
from leases import KeyValue, LeaseNotFound
from lifecycle._util._wall_clock import WallClock
lazy from actors.mq._stats._snapshots import ChannelSnapshot
lazy from leases import CoordinationStore, PayloadStore
lazy from leases._sql.sqlite._presence import hold_presence_lock

_MEMBER_KEYS: Final = tuple(
    f"roster/{kind}/" for kind in ("producers", "consumers", "readers", "ready", "owners", "idle")
)
POLL_INTERVAL: Final = 0.25


class CopyFailed(ChannelError):
    """The channels cannot be copied. The message says why, and what to do."""


@attrs.frozen
class Stores:
    """The two stores of the source or of the target."""

    control: CoordinationStore
    payloads: PayloadStore


@attrs.frozen
class SourceChannel:
    """A channel as it was before the copy began.

    `version` is the number of its keys and their highest revision, so every write or deletion changes it.
    """

    cluster: str
    snapshot: ChannelSnapshot
    meta: Meta
    version: tuple[int, int]
    has_payloads: bool  # false if the payload store has lost them

    @property
    def keys(self) -> ChannelKeys:
        return ChannelKeys.of(self.cluster, self.snapshot.id)

    @property
    def label(self) -> str:
        """The channel's name or id, and its cluster, for messages."""
        name = self.snapshot.id if self.meta.name is None else repr(self.meta.name)
        return f"channel {name}" + ("" if self.cluster == "default" else f" of cluster {self.cluster!r}")


async def read_channel(source: Stores, cluster: str, channel: int) -> SourceChannel | None:
    """Return a channel, or None if there is none with this id. Raises `CopyFailed` if it cannot be copied."""
    control, keys = source.control, ChannelKeys.of(cluster, channel)
    version = await _version(control, keys)  # first, so that it covers all later reads
    snapshot = await ChannelInspector(control, cluster, WallClock.of_run().now).find(channel)
    if snapshot is None:
        return None
    item = await control.get(keys.meta)
    if item is None:
        raise CopyFailed(f"{keys.meta!r} is missing; delete that channel, or copy the others by name")
    meta = read(Meta, control.uid, item)
    found = SourceChannel(cluster, snapshot, meta, version, await has_lease(source.payloads, meta.payload_lease))
    if meta.migration is not None:
        problem = "has an unfinished change of its retention; run this command with --retention 1 instead of --copy-to"
        raise CopyFailed(f"{found.label} {problem} to finish it")
    if not found.has_payloads and not meta.knows_address(source.payloads.uid):
        raise CopyFailed(f"the payloads of {found.label} are in {meta.payload_store}; give that store as --payload")
    return found


async def check_stopped(
    store: CoordinationStore, channels: Sequence[SourceChannel], report: Callable[[str], None]
) -> None:
    """Raise `CopyFailed` if a channel has a live member.

    A killed process leaves its members behind. They count as dead once half of their TTL has passed without a renewal.
    Waiting for them to expire would lose a channel with a short retention, which expires at the same time.
    """
    members = {item.lease: channel for channel in channels for item in await _member_keys(store, channel.keys)}
    for lease, is_alive in (await _probe_locks(store, channels)).items():
        if (channel := members.pop(lease, None)) is not None and is_alive:
            raise _in_use(channel)
    remaining: dict[int, float] = {}
    while members:
        is_first, longest = not remaining, 0.0
        for lease, channel in list(members.items()):
            try:
                info = await store.time_to_live(lease)
            except LeaseNotFound:
                del members[lease]
                continue
            if info.remaining > remaining.get(lease, info.remaining):
                raise _in_use(channel)
            remaining[lease] = info.remaining
            wait = info.remaining + 1 - info.ttl / 2  # etcd rounds down to whole seconds
            longest = max(longest, wait)
            if wait <= 0:
                del members[lease]
        if members:
            if is_first:
                report(f"Some channels have members. Waiting up to {longest:.0f} s to see whether they are running.")
            await trio.sleep(POLL_INTERVAL)


async def check_unchanged(source: Stores, channel: SourceChannel) -> None:
    """Raise `CopyFailed` if a channel has changed, expired or gained a member since it was read."""
    version = await _version(source.control, channel.keys)
    if not version[0] or (channel.has_payloads and not await has_lease(source.payloads, channel.meta.payload_lease)):
        raise CopyFailed(
            f"{channel.label} expired or was deleted during the copy; before copying, raise the retention of the "
            "channels that you need with --retention"
        )
    if version != channel.version:
        raise CopyFailed(f"{channel.label} changed during the copy; stop the application and run the command again")
    members = await _member_keys(source.control, channel.keys)
    if any(item.create_revision > channel.snapshot.revision for item in members):
        raise _in_use(channel)


def is_durable(suffix: str) -> bool:
    """Return whether a key, given without its channel's root, outlives the channel's members."""
    return not suffix.startswith(_MEMBER_KEYS)


async def _version(store: CoordinationStore, keys: ChannelKeys) -> tuple[int, int]:
    prefix, after, more = f"{keys.root}/", "", True
    count = newest = 0
    while more:
        page = await store.range(prefix, limit=PAGE_SIZE, after=after, keys_only=True)
        for item in page.items:
            after = item.key
            if is_durable(item.key.removeprefix(prefix)):
                count, newest = count + 1, max(newest, item.mod_revision)
        more = page.more
    return count, newest


async def _member_keys(store: CoordinationStore, keys: ChannelKeys) -> list[KeyValue]:
    roster = (await store.range(keys.roster)).items
    return [item for item in roster if item.lease and not is_durable(item.key.removeprefix(f"{keys.root}/"))]


async def _probe_locks(store: CoordinationStore, channels: Sequence[SourceChannel]) -> dict[int, bool]:
    """Return, by member lease, whether its process is alive. Only clients of SQLite hold a lock that shows this."""
    scheme, _, path = store.uid.partition(":")
    found: dict[int, bool] = {}
    if scheme == "sqlite":
        with hold_presence_lock(path) as lock:
            for channel in channels:
                for item in await _member_keys(store, channel.keys):
                    if lock is not None and item.value.startswith(b"{"):
                        presence = read(MemberRecord, store.uid, item).presence
                        if lock.is_peer(presence):
                            found[item.lease] = not lock.is_released(presence)
    return found


def _in_use(channel: SourceChannel) -> CopyFailed:
    return CopyFailed(f"{channel.label} is in use; stop all of its producers, consumers and workers first")
