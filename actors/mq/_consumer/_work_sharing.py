"""Move undelivered backlog from busy consumers to idle ones.

Only a sub-channel's owner knows which of its messages are in flight, so the owner does the moving. An idle consumer
writes a request, and a busy one answers by moving a share of its backlog and deleting the request in one transaction.
This runs beside the application's tasks, so it also works while they are stuck. An unanswered request stays, so
consumers that keep up cause no writes.
"""

from math import ceil
from typing import Final

import trio

from actors.mq._channel._members import ChannelMembers, sub_order
from leases import Delete, LeasesError, Put
lazy from actors.mq._channel._membership import ChannelMembership

lazy from ._receiver import MessageReceiver

INTERVAL: Final = 0.1
"""A consumer counts as busy if it has not run out of messages for this many seconds."""

MAX_MOVED: Final = 256
"""Messages moved for one request."""


class WorkSharing:
    """Asks for backlog while its consumer is idle, and gives backlog away while it is busy."""

    def __init__(self, membership: ChannelMembership, roster: ChannelMembers, receiver: MessageReceiver) -> None:
        self._membership = membership
        self._roster = roster
        self._receiver = receiver

    async def run(self) -> None:
        """Run until cancelled."""
        receiver, retry = self._receiver, self._membership.retry("share the backlog")
        while True:
            await receiver.activity.wait()
            await trio.sleep(INTERVAL)
            receiver.activity = trio.Event()
            was_idle, receiver.ran_empty = receiver.ran_empty, receiver.is_starved
            if len(self._roster.consumers) < 2:
                continue
            try:
                if any(feed.undelivered for feed in receiver.feeds.values()):
                    if not was_idle:
                        await self._give()
                    if self._roster.idle:
                        receiver.activity.set()
                elif was_idle:
                    await self._ask()
            except LeasesError as error:
                receiver.activity.set()
                await retry.wait(error)
            else:
                retry.reset()

    def _requests(self) -> dict[str, str]:
        """Return the valid requests: sub-channels that take messages, with the owners that asked."""
        roster = self._roster
        return {
            sub: member
            for sub, member in roster.idle.items()
            if roster.owners.get(sub) == member and sub in roster.subs and roster.subs[sub].is_open
        }

    async def _ask(self) -> None:
        membership, subs = self._membership, self._roster.subs
        own = [sub for sub in self._receiver.feeds if sub in subs and subs[sub].is_open]
        if own and membership.member not in self._requests().values():
            request = Put(
                membership.keys.idle(min(own, key=sub_order)), membership.member.encode(), lease=membership.lease
            )
            await membership.context.control.commit((), [request])

    async def _give(self) -> None:
        membership = self._membership
        idle = [sub for sub, one in self._requests().items() if one != membership.member and self._roster.is_ready(one)]
        feed = max(self._receiver.feeds.values(), key=lambda feed: feed.undelivered)
        share = min(MAX_MOVED, ceil(feed.undelivered / (len(idle) + 1)))
        for sub in idle:
            feed.give_away(share, sub)
        await feed.flush()
        own = [sub for sub, member in self._roster.idle.items() if member == membership.member]
        if own:
            await membership.context.control.commit((), [Delete(membership.keys.idle(sub)) for sub in own])
