"""Rebalancing: claim, create and release sub-channels as consumers come and go.

Invariants:

- A sub-channel has at most one owner. A claim creates the owner key by compare-and-swap, under the consumer's member
  lease, and the key's revision is the fencing token for all of that owner's offset writes.
- A consumer releases a sub-channel for balance only while the application holds none of its messages, so rebalancing
  delivers nothing twice.
- `assign` is a pure function of the member list, and the shares that it gives differ by at most one.

Design: Every consumer applies the same rule to the member list that it watches, and acts only on its own share. If two
lists differ briefly, compare-and-swap decides, and the loser looks again. After a claim, the loop waits until its view
includes that claim, so that it does not plan from a list that it knows to be outdated. A claim whose reply was lost is
recognized by the member id in the owner key.

Rebalancing never takes a sub-channel from its owner. The owner releases a surplus one, preferring the smallest backlog,
or loses it with its lease; `_maintenance` deals with owners that have stalled. A consumer that has no sub-channel after
`HANDOVER_WITHIN` seconds creates one, so a busy owner cannot keep it idle. A sub-channel with unreadable offsets is set
aside for a while, and blocks no other.

Rejected:

- A coordinator that assigns the sub-channels. It would need its own election and failover, and the claims would still
  need compare-and-swap to fence a former coordinator's decisions.
- Claiming single messages instead of sub-channels. Every delivery would cost a commit, whereas an owner delivers from
  memory and groups its acknowledgments.
- Taking the sub-channels of a consumer that is not ready. It may only be paused, and its messages in flight would be
  handled twice. It only gets no further sub-channels.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from functools import partial
from itertools import count
from math import inf
from typing import Final

import attrs
import trio

from actors.mq._channel._members import ChannelMembers, SubChannel, sub_order
from actors.mq._channel._records import SubChannelRecord, encode_json
from leases import Action, Compare, CompareFailed, Get, KeyValue, LeasesError, Put, StoreError
from lifecycle._util._logs import get_logger
lazy from actors.mq._channel._membership import ChannelMembership
lazy from leases import PrefixView

lazy from ._receiver import MessageReceiver
lazy from ._subchannel_reader import SubChannelReader

HANDOVER_WITHIN: Final = 1.0
"""Seconds that a consumer without a sub-channel waits for another to release one, before it creates its own."""

RETRY_UNREADABLE_AFTER: Final = 60.0
"""Seconds before a sub-channel with corrupt offsets is claimed again."""

_log = get_logger("tenure.mq")


@attrs.frozen
class Assignment:
    """One consumer's next steps: sub-channels to `claim` or `create`, and how many to release (`surplus`)."""

    claim: tuple[str, ...] = ()
    create: tuple[str, ...] = ()
    surplus: int = 0


def assign(member: str, consumers: Sequence[str], owners: Mapping[str, str | None], taken: int = 0) -> Assignment:
    """Return one consumer's assignment.

    `consumers` is in join order, `owners` maps each sub-channel to its owner or None, and `taken` is the highest
    sub-channel number in use. Shares differ by at most one. If there are too few sub-channels, each consumer without
    one creates one.
    """
    if member not in consumers:
        return Assignment()
    free = [sub for sub, owner in owners.items() if owner is None]
    has = Counter(owner for owner in owners.values() if owner is not None)
    wanted = max(len(owners), len(consumers))
    least, rest = divmod(wanted, len(consumers))
    # The remainder goes to those that already own the most, which minimizes handovers.
    ranked = sorted(consumers, key=lambda one: -has[one])
    quota = {one: least + (index < rest) for index, one in enumerate(ranked)}
    missing = [str(taken + index) for index in range(1, len(consumers) - len(owners) + 1)]
    for one in consumers:
        wants = quota[one] - has[one]
        claim, free = free[: max(0, wants)], free[max(0, wants) :]
        create, missing = (missing[:1], missing[1:]) if not has[one] and not claim else ([], missing)
        if one == member:
            return Assignment(tuple(claim), tuple(create), max(0, -wants))
    return Assignment()


class Rebalancer:
    """Maintains a consumer's share of the sub-channels, and runs a reader for each."""

    def __init__(self, membership: ChannelMembership, roster: ChannelMembers, receiver: MessageReceiver) -> None:
        self.set_aside: dict[str, LeasesError] = {}
        """Sub-channels with unreadable offsets, and their errors."""
        self._membership: ChannelMembership = membership
        self._roster: ChannelMembers = roster
        self._receiver: MessageReceiver = receiver
        self._wakeup: trio.lowlevel.ParkingLot = trio.lowlevel.ParkingLot()
        self._needs_check: bool = True
        self._create_at: float = inf

    def wake(self) -> None:
        """Schedule a check of the assignment."""
        self._needs_check = True
        self._wakeup.unpark_all()

    async def run(self, view: PrefixView) -> None:
        """Follow the member list until cancelled, or until an exclusive sub-channel is lost."""
        membership = self._membership
        if membership.only_sub is not None:  # It was claimed on joining.
            await self._read(self._receiver.open_feed(membership, membership.only_sub, membership.created))
            return
        retry, quiet = membership.retry("claim a sub-channel"), membership.context.hub.settings.quiet
        async with trio.open_nursery() as nursery:
            while True:
                if not self._needs_check:
                    with trio.move_on_at(self._create_at):
                        await self._wakeup.park()
                self._needs_check = False
                try:
                    revision = await self._step(nursery)
                except LeasesError as error:
                    self._needs_check = True
                    await retry.wait(error)
                    continue
                retry.reset()
                if revision:
                    self._needs_check = True
                    with trio.move_on_after(quiet):  # a restore may have undone the claim
                        await view.until(partial(_has_reached, revision=revision))

    # -- internals

    async def _step(self, nursery: trio.Nursery) -> int:
        """Take one step toward the assignment. Return the revision of a successful claim, or 0."""
        member, roster = self._membership.member, self._roster
        subs = sorted((sub for sub in roster.subs if sub not in self.set_aside), key=sub_order)
        # An unready consumer keeps its sub-channels but gets no others. The shares of the rest stay balanced without
        # it, so a change of readiness alone moves nothing.
        unready = {one for one in roster.consumers if one != member and not roster.is_ready(one)}
        consumers = sorted(roster.consumers.values(), key=lambda one: one.since)
        share = assign(
            member,
            [one.member for one in consumers if one.member not in unready],
            {sub: owner for sub in subs if (owner := self._owner_of(sub)) not in unready},
            max((int(sub) for sub in (*roster.subs, *roster.owners, *roster.damaged_subs) if sub.isdigit()), default=0),
        )
        now, create_at, self._create_at = trio.current_time(), self._create_at, inf
        # A claim whose reply was lost is this consumer's, whether or not it is part of its share.
        unread = [sub for sub in subs if roster.owners.get(sub) == member]
        for sub in (sub for sub in (*unread, *share.claim) if sub not in self._receiver.feeds):
            return await self._claim(nursery, sub, is_new=False)
        for sub in share.create:
            return await self._claim(nursery, sub, is_new=True)
        if not self._receiver.feeds:
            if now >= create_at:
                used = {*roster.subs, *roster.owners, *roster.damaged_subs}
                return await self._claim(nursery, next(str(n) for n in count(1) if str(n) not in used), is_new=True)
            self._create_at = min(create_at, now + HANDOVER_WITHIN)
        elif closing := self._only_closing():
            # Producers and work sharing avoid a closing sub-channel, so its owner would be idle until it is deleted.
            key = self._membership.keys.sub(closing.name)
            reopen = Put(key, encode_json(SubChannelRecord()), lease=self._membership.meta.shared_lease)
            if not await self._receiver.feeds[closing.name].commit(
                [Compare.unmodified(key, closing.revision)], [reopen]
            ):
                await trio.sleep(0.02)  # let the watch report the change
                self._needs_check = True
        # A sub-channel with messages in flight stays: releasing it would deliver them a second time.
        feeds = [feed for feed in self._receiver.feeds.values() if not feed.is_leaving and not feed.delivered]
        leaving = sum(feed.is_leaving for feed in self._receiver.feeds.values())
        for feed in sorted(feeds, key=lambda feed: feed.backlog.left.count)[: max(0, share.surplus - leaving)]:
            feed.leave()
        return 0

    def _only_closing(self) -> SubChannel | None:
        """Return one of this consumer's sub-channels if all of them are closing."""
        own = [self._roster.subs.get(sub) for sub, feed in self._receiver.feeds.items() if not feed.is_leaving]
        return own[0] if own and all(sub is not None and not sub.is_open for sub in own) else None

    def _owner_of(self, sub: str) -> str | None:
        """Return a sub-channel's owner. One that the member list shows as ours counts only if we are reading it."""
        owner = self._roster.owners.get(sub)
        return None if owner == self._membership.member and sub not in self._receiver.feeds else owner

    async def _claim(self, nursery: trio.Nursery, sub: str, *, is_new: bool) -> int:
        """Claim an unowned sub-channel by compare-and-swap. Return the fencing token, or 0."""
        membership = self._membership
        keys, meta = membership.keys, membership.meta
        owner = keys.owner(sub)
        compares = [Compare.absent(owner), Compare.created_at(membership.key, membership.created)]
        actions: list[Action] = [Put(owner, membership.member.encode(), lease=membership.lease)]
        if is_new:
            compares.append(Compare.absent(keys.sub(sub)))
            actions.append(Put(keys.sub(sub), encode_json(SubChannelRecord()), lease=meta.shared_lease))
        else:
            compares.append(Compare.present(keys.sub(sub)))
        try:
            revision = (await membership.context.control.commit(compares, actions, [Get(owner)])).revision
        except CompareFailed as error:
            revision = self._claimed_before(error.answers)
            if not revision:
                await trio.sleep(0.02)  # let the watch report the winner
                self._needs_check = True
                return 0
        nursery.start_soon(self._own, self._receiver.open_feed(membership, sub, revision))
        return revision

    def _claimed_before(self, answers: Sequence[object]) -> int:
        """Return the revision of an earlier claim of ours whose reply was lost, or 0."""
        item = answers[0]
        mine = self._membership.member.encode()
        return item.mod_revision if isinstance(item, KeyValue) and item.value == mine else 0

    async def _own(self, feed: SubChannelReader) -> None:
        await self._read(feed)
        if feed.sub in self.set_aside:
            await trio.sleep(RETRY_UNREADABLE_AFTER)
            del self.set_aside[feed.sub]
            self.wake()

    async def _read(self, feed: SubChannelReader) -> None:
        """Read a sub-channel while it is owned. If cancelled, the feed stays registered for the engine to finish."""
        try:
            await feed.run()
        except StoreError as error:
            self.set_aside[feed.sub] = error
            _log.error(
                "Cannot read sub-channel %s of channel %s: %s",
                feed.sub,
                self._membership.name,
                error,
                extra={"channel": self._membership.channel, "sub": feed.sub},
            )
            feed.end(str(error))
            await feed.writer.give_up()
        self._receiver.drop_feed(feed)
        self.wake()


def _has_reached(view: PrefixView, revision: int) -> bool:
    return view.revision >= revision
