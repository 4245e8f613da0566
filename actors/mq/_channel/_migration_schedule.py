"""Decide when the members of a channel on short leases all leave for a moment, so that it can migrate to long ones.

A channel with the default retention stays on short leases while release 0.10.0 uses it. The members of this release
may outlast those by months, so they cannot leave the migration to the last of them. They need no messages to agree on
a time: all of them see the last older member leave, and later attempts are at round times of the clock.

Consumers leave first, each when it has no message in flight. Producers follow only once no consumer is left, so a
consumer that stays busy delays no put. A failed attempt costs a pause, and doubles the time until the next.
"""

from typing import Final

import trio

from ._default_retention import has_members
from ._keys import DEAD
from ._records import Meta, read
from ._settings import needs_long_leases
lazy from ._members import ChannelMembers
lazy from ._membership import ChannelMembership

FIRST_PERIOD: Final = 8.0
LAST_PERIOD: Final = 4096.0
"""Seconds between attempts. Each period is a multiple of the shorter ones, so members with different ones meet too."""

MAX_PAUSE: Final = 30.0
"""The most seconds for which a consumer stops delivering, in order to finish its messages in flight."""

PRODUCERS_WITHIN: Final = 2.0
"""Seconds that the producers have to leave after the consumers."""

POLL_INTERVAL: Final = 0.1


class MigrationSchedule:
    """One endpoint's part in the attempts. It outlives the endpoint's sessions."""

    def __init__(self) -> None:
        self._period: float = FIRST_PERIOD
        self._is_due: trio.Event = trio.Event()
        self._has_older_members: bool = False
        self._has_consumers: bool = False
        self._consumers_until: float = 0.0

    def follow(self, roster: ChannelMembers) -> None:
        """React to a change of the member list."""
        members = [*roster.producers.values(), *roster.consumers.values()]
        had_older_members = self._has_older_members
        self._has_older_members = bool(roster.damaged) or not all(one.role.keeps_messages for one in members)
        self._has_consumers = bool(roster.consumers) or DEAD in roster.owners
        is_alone = len(members) + (DEAD in roster.owners) == 1
        if not self._has_older_members and (had_older_members or is_alone):
            self._is_due.set()

    async def next_attempt(self, membership: ChannelMembership) -> float:
        """Wait for an attempt in which this member takes part. Return the Trio time by which it must be idle."""
        while True:
            with trio.move_on_after(self._period - membership.context.clock.now() % self._period):
                await self._is_due.wait()
            self._is_due = trio.Event()
            if self._has_older_members:
                continue
            self._consumers_until = trio.current_time() + min(self._period / 4, MAX_PAUSE)
            self._period = min(2 * self._period, LAST_PERIOD)
            if membership.role != "producer":
                return self._consumers_until
            with trio.move_on_at(self._consumers_until + PRODUCERS_WITHIN / 2):
                while self._has_consumers:  # noqa: ASYNC110
                    await trio.sleep(POLL_INTERVAL)
                self._consumers_until = trio.current_time()
                return self._consumers_until + PRODUCERS_WITHIN

    async def wait_for_others(self, left: ChannelMembership) -> None:
        """After leaving, wait until the others have left too or the attempt is over. Raises store errors."""
        context, keys = left.context, left.keys
        with trio.move_on_at(self._consumers_until + PRODUCERS_WITHIN):
            while await has_members(context, keys):
                item = await context.control.get(keys.meta)
                if item is None or not needs_long_leases(read(Meta, context.control.uid, item)):
                    return
                await trio.sleep(POLL_INTERVAL)
