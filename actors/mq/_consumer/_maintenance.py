"""Maintenance by consumers: clean up after producers, remove surplus sub-channels, evict stalled peers."""

from contextlib import suppress
from typing import Final

import trio

from actors.mq._channel._keys import DEAD, producer_of
from actors.mq._channel._limits import PrefixScan
from actors.mq._channel._records import Batch, PayloadRef, SubChannelRecord, encode_json, read
from actors.mq._channel._retention import revoke_retired_lease
from leases import Action, Compare, CompareFailed, Delete, DeletePrefix, LeasesError, Put
from lifecycle._util._logs import get_logger
lazy from actors.mq._channel._client_context import ClientContext
lazy from actors.mq._channel._members import ChannelMembers
lazy from actors.mq._channel._membership import ChannelMembership

lazy from ._receiver import MessageReceiver
lazy from ._subchannel_reader import SubChannelReader

IDLE_FOR: Final = 30.0
"""Seconds that a surplus sub-channel must be empty before it is closed."""

KEYS_PER_READ: Final = 16

_log = get_logger("tenure.mq")


class ChannelMaintenance:
    """A consumer's maintenance loop.

    A round runs one interval after a change. Rounds repeat while there is a backlog or a step has work left, such as a
    retry after a store error.
    """

    def __init__(
        self, membership: ChannelMembership, roster: ChannelMembers, receiver: MessageReceiver, stall_after: float
    ) -> None:
        self._context: ClientContext = membership.context
        self._membership: ChannelMembership = membership
        self._roster: ChannelMembers = roster
        self._receiver: MessageReceiver = receiver
        self._stall_after: float = stall_after
        self._every: float = min(IDLE_FOR, stall_after, membership.meta.ttl) / 3
        # The lower bound is three of the intervals at which a working consumer reports progress.
        self._evict_after: float = max(stall_after, min(IDLE_FOR, membership.meta.ttl))
        self._is_due: bool = True
        self._waiting: trio.CancelScope = trio.CancelScope()
        self._peers_empty_at: int = 0  # a revision as of which no other consumer had a backlog, or 0
        self._dead_letters: int = 0  # how many this member had written when their limit last held
        self._idle: dict[str, float] = {}
        self._seen: dict[str, tuple[int, float]] = {}  # by sub-channel: its last commit, and when that was seen
        self._present: set[str] | None = None  # the producers of the previous round
        self._departed: set[str] = set()  # producers that may have left payloads behind
        receiver.on_activity = self.wake

    def wake(self) -> None:
        """Schedule a round, because the members or a backlog have changed."""
        if not self._is_due:
            self._is_due = True
            self._waiting.cancel()

    async def run(self) -> None:
        """Run until cancelled."""
        retry = self._membership.retry("do maintenance")
        while True:
            await trio.sleep(self._every)
            self._is_due = has_failed = False
            for step in (self._maintain_feeds, self._evict_stalled, self._delete_departed_payloads):
                try:
                    await step()
                except LeasesError as error:
                    retry.warn(error)
                    self._is_due = has_failed = True
            if not has_failed:
                retry.reset()
            if not (self._is_due or self._has_backlog() or self._idle or self._seen or self._membership.orphans):
                with trio.CancelScope() as self._waiting:
                    await self._wait_for_peer_backlog()
                self._is_due = True

    def _has_backlog(self) -> bool:
        return any(feed.backlog.left.count for feed in self._receiver.feeds.values())

    async def _maintain_feeds(self) -> None:
        feeds, written = self._receiver.feeds, self._membership.dead_letters
        for feed in list(feeds.values()):
            if feed.backlog.is_loaded and not feed.is_leaving and not feed.is_over:
                feed.backlog.report_progress(is_working=feed.delivered > 0)
                feed.settled()
                await feed.writer.clean_up()
                await self._forget_departed(feed)
                await self._close_if_idle(feed)
        self._idle = {sub: since for sub, since in self._idle.items() if sub in feeds}
        if written != self._dead_letters:  # `clean_up` only logs a failure to enforce the limit
            if (
                await self._context.control.count(self._membership.keys.log(DEAD))
                > self._membership.meta.max_dead_letters
            ):
                self._is_due = True
            else:
                self._dead_letters = written

    # -- departed producers

    async def _forget_departed(self, feed: SubChannelReader) -> None:
        """Delete the offsets of finished producers that have left, and of finished moves."""
        keys, control = self._membership.keys, self._context.control
        absent = [one for one in feed.backlog.batches.finished_producers() if one not in self._roster.producers]
        # The member list may lag, and a live producer needs its offsets to resolve a lost reply.
        departed = {one for one in absent if one != producer_of(one) or await control.get(keys.producer(one)) is None}
        for producer in feed.backlog.batches.finished_producers():
            if producer in departed:
                feed.backlog.batches.forget(producer)
                self._departed.add(producer_of(producer))
        feed.settled()

    async def _delete_departed_payloads(self) -> None:
        await self._membership.delete_orphans()
        present = set(self._roster.producers)
        if self._present is None:  # producers may have left while there was no consumer
            await revoke_retired_lease(self._context, self._membership.meta)
            names = await self._context.payloads.names(self._membership.meta.payload_lease)
            self._present = {name.partition("/")[0] for name in names}
        self._departed |= self._present - present
        self._present = present
        for producer in sorted(self._departed):
            await self._delete_payloads_of(producer)
            self._departed.discard(producer)

    async def _delete_payloads_of(self, producer: str) -> None:
        """Delete a departed producer's payloads that no message refers to."""
        keys, control, payloads = self._membership.keys, self._context.control, self._context.payloads
        if await control.get(keys.producer(producer)) is not None:
            return  # the member list is lagging
        # All logs are read at one revision, because messages move between them.
        dead_letters = PrefixScan(control, keys.log(DEAD), pinned=True)
        subs = await control.range(keys.sub(""), keys_only=True)
        dead_letters.revision = subs.revision
        for sub in subs.items:
            log = keys.log(sub.key.removeprefix(keys.sub("")), producer)
            if (await control.range(log, limit=1, keys_only=True, revision=subs.revision)).items:
                return
        lease = self._membership.meta.payload_lease
        names = set(await payloads.names(lease, f"{producer}/"))
        while names and dead_letters.has_more:
            for item in await dead_letters.next():
                names -= {body.name for body in read(Batch, control.uid, item).bodies if isinstance(body, PayloadRef)}
        if names:
            await payloads.delete(lease, sorted(names))

    # -- surplus sub-channels

    async def _close_if_idle(self, feed: SubChannelReader) -> None:
        """Remove an empty surplus sub-channel in two steps: close it to producers, then delete it if still empty."""
        sub, now = self._roster.subs.get(feed.sub), trio.current_time()
        if sub is None or not feed.backlog.is_empty or not self._is_surplus(feed):
            self._idle.pop(feed.sub, None)
            return
        if now - self._idle.setdefault(feed.sub, now) < IDLE_FOR:
            return
        keys, meta = self._membership.keys, self._membership.meta
        same = Compare.unmodified(keys.sub(feed.sub), sub.revision)
        if sub.is_open:
            closing = encode_json(SubChannelRecord(closing=True))
            await feed.commit([same], [Put(keys.sub(feed.sub), closing, lease=meta.shared_lease)])
        elif not await self._context.control.count(keys.log(feed.sub)):
            gone: list[Action] = [
                Delete(keys.sub(feed.sub)),
                Delete(keys.owner(feed.sub)),
                Delete(keys.idle(feed.sub)),
                DeletePrefix(keys.offsets(feed.sub)),
            ]
            if await feed.commit([same], gone):
                feed.end()

    def _is_surplus(self, feed: SubChannelReader) -> bool:
        """Return whether there are more sub-channels than consumers. A consumer always keeps its lowest one."""
        sub = self._roster.subs[feed.sub]
        open_subs = [one for one in self._roster.subs.values() if one.is_open]
        return not sub.is_open or (
            len(self._receiver.feeds) > 1
            and len(open_subs) > max(1, len(self._roster.consumers))
            and feed.sub != min(self._receiver.feeds, key=int)
        )

    # -- stalled consumers

    async def _evict_stalled(self) -> None:
        """While idle, evict any consumer that has a backlog and has written no offsets for `stall_after`."""
        self._peers_empty_at = 0
        if self._membership.only_sub is not None or self._has_backlog():
            self._seen.clear()
            return
        keys, control, now = self._membership.keys, self._context.control, trio.current_time()
        peers = {
            sub: owner
            for sub, owner in self._roster.owners.items()
            if sub in self._roster.subs and owner != self._membership.member
        }
        self._seen = {sub: seen for sub, seen in self._seen.items() if sub in peers}
        if not peers:
            return
        self._peers_empty_at, with_backlog = await self._subs_with_messages()
        for sub, owner in peers.items():
            if sub not in with_backlog:
                self._seen.pop(sub, None)
                continue
            freed = await control.get(keys.freed(sub))
            progress = 0 if freed is None else freed.mod_revision
            if self._seen.get(sub, (-1, 0.0))[0] != progress:
                self._seen[sub] = (progress, now)
            elif now - self._seen[sub][1] >= self._evict_after:
                self._seen[sub] = (progress, now)
                await self._replace(sub, owner, progress)

    async def _subs_with_messages(self) -> tuple[int, set[str]]:
        """Return the sub-channels whose logs are not empty, and the revision at which the search began.

        Every idle consumer does this, so a read for each peer would take quadratic time. Empty logs cost nothing here,
        and a long one costs one read, after which the search jumps to its end.
        """
        keys, control = self._membership.keys, self._context.control
        found, after, revision = set[str](), "", 0
        while True:
            page = await control.range(keys.logs, limit=KEYS_PER_READ, after=after, keys_only=True)
            revision = revision or page.revision
            subs = [item.key.removeprefix(keys.logs).partition("/")[0] for item in page.items]
            found.update(subs)
            if not (page.more and subs):
                return revision, found
            after = f"{keys.logs}{subs[-1]}0"  # A zero is the character after a slash, and ends no key of a log.

    async def _wait_for_peer_backlog(self) -> None:
        """Return when another consumer may have a backlog."""
        control = self._context.control
        if not self._peers_empty_at:  # there is none
            await trio.sleep_forever()
        elif self._context.hub.is_local_:
            with suppress(LeasesError):  # the next round reads the logs, and reports an error that lasts
                async with control.watch(self._membership.keys.logs, after=self._peers_empty_at) as stream:
                    await stream.receive()
        else:  # a watch would cost a connection, and checks that it is alive
            await trio.sleep(self._evict_after / 10)

    async def _replace(self, sub: str, stuck: str, progress: int) -> None:
        keys = self._membership.keys
        try:
            await self._context.control.commit(
                [Compare.value_is(keys.owner(sub), stuck.encode()), Compare.unmodified(keys.freed(sub), progress)],
                [Delete(keys.owner(sub)), Delete(keys.consumer(stuck))],
            )
        except CompareFailed:
            return
        _log.warning(
            "Evicted consumer %s of channel %s, which made no progress for %g s",
            stuck,
            self._membership.name,
            self._stall_after,
            extra={"channel": self._membership.channel, "sub": sub, "member": stuck},
        )
