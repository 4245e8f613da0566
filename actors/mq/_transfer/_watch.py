"""Follow which sub-channels of some named channels have owners and messages, with one watch for all of them.

While none of the channels exists, it watches only the names. It keeps no messages, unlike a `PrefixView`.
"""

from __future__ import annotations

from contextlib import asynccontextmanager, suppress
from typing import TYPE_CHECKING, final

import attrs

from actors._store_retry import StoreRetry
from actors.mq._channel._keys import PAGE_SIZE, ChannelKeys, name_key
from actors.mq._channel._membership import FIRST_SUB
from actors.mq._channel._records import Meta, read
from actors.mq._channel._settings import settings_of
from actors.mq._stats._revision_reader import LAST
from leases import Changed, Compacted, LeasesError, StoreError, WatchLost

from ._lock import LOCK

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable, Iterable

    from actors.mq._channel._client_context import ClientContext
    from actors.mq._channel._settings import ChannelSettings
    from leases import Change, KeyValue

    from ._lock import TransferLock


@attrs.define(eq=False)
class ChannelState:
    """What is known about the channel with a name, as of `revision`. `id` is None if there is none."""

    name: str
    id: int | None = None
    revision: int = 0
    owners: dict[str, int] = attrs.field(factory=dict[str, int])
    """The member lease of each owned sub-channel."""
    written: dict[str, int] = attrs.field(factory=dict[str, int])
    """The sub-channels that may have messages, with the revision of the last put. `LOCK` stands for a transfer."""

    @property
    def is_locked(self) -> bool:
        """Whether a client holds the transfer lock."""
        return LOCK in self.owners

    @property
    def has_consumer(self) -> bool:
        """Whether an MPSC channel has a real consumer, and not the holder of the lock in its place."""
        return FIRST_SUB in self.owners and self.owners[FIRST_SUB] != self.owners.get(LOCK)

    def has_lost(self, lock: TransferLock) -> bool:
        """Return whether a lock is known to be gone, or the consumer's place that it had, which a purge takes."""
        has_all = self.id == lock.member.channel and all(self.owners.get(sub) == lock.member.lease for sub in lock.subs)
        return self.revision >= lock.token and not has_all

    def unowned(self, lock: TransferLock | None = None) -> dict[str, int]:
        """Return the entries of `written` that no other client owns. With a `lock`, those are real sub-channels."""
        if lock is None:
            return {sub: revision for sub, revision in self.written.items() if sub not in self.owners}
        own = lock.member.lease
        return {sub: put for sub, put in self.written.items() if sub != LOCK and self.owners.get(sub, own) == own}

    def mark_read(self, sub: str, revision: int) -> None:
        """Record that nothing up to `revision` is left to do in a sub-channel."""
        if self.written.get(sub, 0) <= revision:
            self.written.pop(sub, None)


@final
class ChannelWatch:
    """Keeps `states` up to date, and calls `on_change` when a channel, an owner or a key of `written` changes."""

    def __init__(self, context: ClientContext, names: Iterable[str], on_change: Callable[[ChannelState], None]) -> None:
        self.states: dict[str, ChannelState] = {name: ChannelState(name) for name in names}
        self._context, self._on_change = context, on_change
        self._by_key = {name_key(context.cluster, name): state for name, state in self.states.items()}
        self._by_id: dict[str, ChannelState] = {}
        self._names, self._channels = name_key(context.cluster, ""), f"channels/{context.cluster}/"
        self._revision = 0

    async def load(self) -> None:
        """Read the states. It takes one call if no channel exists. Raises store errors."""
        names = await self._context.control.range(self._names)
        loaded = {name: ChannelState(name, revision=names.revision) for name in self.states}
        for item in names.items:
            if item.key in self._by_key and item.value.isdigit():
                loaded[self._by_key[item.key].name].id = int(item.value)
        by_id = {str(state.id): state for state in loaded.values() if state.id is not None}
        existing = await self._scan(by_id, names.revision) if by_id else set[str]()
        self._by_id, self._revision = {id_: self.states[by_id[id_].name] for id_ in existing}, names.revision
        for name, new in loaded.items():
            state, new.id = self.states[name], new.id if str(new.id) in existing else None
            has_changed = state.id is not None or new.id is not None
            if state.id == new.id and LOCK in state.written:  # That transfer may have been interrupted.
                new.written.setdefault(LOCK, new.revision)
            state.id, state.revision, state.owners, state.written = new.id, new.revision, new.owners, new.written
            if has_changed:
                self._on_change(state)

    async def run(self) -> None:
        """Follow the store until cancelled. Store errors are logged and retried."""
        retry = StoreRetry(self._context, "list", "follow its changes")
        while True:
            try:
                prefix = self._channels if self._by_id else self._names
                async with self._context.control.watch(prefix, after=self._revision) as stream:
                    while all(map(self._apply, (batch := await stream.receive()).changes)):
                        self._revision = batch.revision
                        retry.reset()
            except (WatchLost, Compacted):  # If the store is down, `load` reports that.
                await retry.sleep()
            except LeasesError as error:
                await retry.wait(error)
            await retry.call(self.load)

    async def settings(self, channel: int) -> ChannelSettings | None:
        """Return a channel's stored settings, or None if it is gone. Raises store errors."""
        item = await self._context.control.get(ChannelKeys.of(self._context.cluster, channel).meta)
        return None if item is None else settings_of(read(Meta, self._context.control.uid, item))

    async def has_messages(self, channel: int, subs: Iterable[str]) -> bool:
        """Return whether any of these sub-channels has a message. Raises store errors."""
        keys = ChannelKeys.of(self._context.cluster, channel)
        for sub in subs:
            if sub != LOCK and (await self._context.control.range(keys.log(sub), limit=1, keys_only=True)).items:
                return True
        return False

    @asynccontextmanager
    async def removing_dead_owners(self, state: ChannelState) -> AsyncGenerator[None, None]:
        """During a block, remove the owners whose process has died, if the store shows that before their leases end."""
        if state.id is None or not state.owners or self._context.peer_monitor is None:
            yield
        else:
            async with self._context.peer_monitor.view(ChannelKeys.of(self._context.cluster, state.id).roster):
                yield

    async def _scan(self, by_id: dict[str, ChannelState], revision: int) -> set[str]:
        """Fill in the states, and return the ids that exist. A long log costs one page."""
        existing, after, more = set[str](), "", True
        while more:
            page = await self._context.control.range(
                self._channels, limit=PAGE_SIZE, after=after, keys_only=True, revision=revision
            )
            for item in page.items:
                channel, _, rest = item.key.removeprefix(self._channels).partition("/")
                after = item.key
                if (state := by_id.get(channel)) is None:
                    after = f"{self._channels}{channel}/{LAST}"
                elif rest == "meta":
                    existing.add(channel)
                elif rest.startswith("log/"):
                    sub = rest.split("/")[1]
                    state.written[sub] = revision  # The keys that are skipped may be that new.
                    after = f"{self._channels}{channel}/log/{sub}/{LAST}"
                else:
                    _record(state, rest, item)
            after, more = max(after, page.items[-1].key if page.items else ""), page.more
        return existing

    def _apply(self, change: Change) -> bool:
        """Apply a change, or return False if a channel has appeared or disappeared."""
        if not self._by_id:
            return change.key not in self._by_key
        channel, _, rest = change.key.removeprefix(self._channels).partition("/")
        state, item = self._by_id.get(channel), change.item if isinstance(change, Changed) else None
        if rest == "meta" and state is None and item is not None:
            with suppress(StoreError):
                return read(Meta, self._context.control.uid, item).name not in self.states
        elif rest == "meta" and state is not None:
            return item is not None
        elif state is not None:
            state.revision = change.revision
            if _record(state, rest, item):
                self._on_change(state)
        return True


def _record(state: ChannelState, key: str, item: KeyValue | None) -> bool:
    """Apply a put or a deletion of a key without its channel's root. Return whether there is something new."""
    if key.startswith("log/") and item is not None:
        sub = key.split("/")[1]
        is_new, state.written[sub] = sub not in state.written, max(state.written.get(sub, 0), item.mod_revision)
        return is_new
    if not key.startswith("roster/owners/"):
        return False
    sub = key.removeprefix("roster/owners/")
    before = state.owners.pop(sub, None)
    if item is not None:
        state.owners[sub] = item.lease
        if sub == LOCK:
            state.written[sub] = item.mod_revision
    return before != state.owners.get(sub)
