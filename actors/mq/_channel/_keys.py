"""Where the state of channels stands in the coordination store, and which lease each key is bound to."""

from __future__ import annotations

from typing import Final
from urllib.parse import quote, unquote

import attrs

from leases import KeyRule, KeyTable

SHARED: Final = "shared"
"""The channel's own lease: kept by all who contribute to the channel. What is bound to it outlives a member."""

MEMBER: Final = "member"
"""The lease of one producer or consumer: what is bound to it goes with that one."""

DEAD: Final = "dead"
"""The name of the sub-channel that dead letters are in."""

PAGE_SIZE: Final = 4000
"""Small records that are read by one call. Each call costs a store as much again for all that come after them."""


@attrs.frozen
class ChannelKeys:
    """The keys of one channel. `root` is `channels/{cluster}/{channel}`."""

    root: str

    @classmethod
    def of(cls, cluster: str, channel: int) -> ChannelKeys:
        """The keys of a channel by its id."""
        return cls(f"channels/{cluster}/{channel}")

    @property
    def meta(self) -> str:
        """What the channel is: its settings and leases."""
        return f"{self.root}/meta"

    @property
    def roster(self) -> str:
        """The prefix of who takes part: sub-channels, their owners, producers, consumers."""
        return f"{self.root}/roster/"

    def producer(self, member: str) -> str:
        """The record of a producer."""
        return f"{self.root}/roster/producers/{member}"

    def consumer(self, member: str) -> str:
        """The record of a consumer."""
        return f"{self.root}/roster/consumers/{member}"

    def sub(self, sub: str) -> str:
        """The record of a sub-channel: it takes messages as long as nobody has rewritten it."""
        return f"{self.root}/roster/subs/{sub}"

    def owner(self, sub: str) -> str:
        """Who reads a sub-channel. The revision at which the key was written is the fencing token."""
        return f"{self.root}/roster/owners/{sub}"

    def idle(self, sub: str) -> str:
        """The key by which the owner of a sub-channel asks other consumers for messages."""
        return f"{self.root}/roster/idle/{sub}"

    @property
    def logs(self) -> str:
        """The prefix of all messages, including dead letters."""
        return f"{self.root}/log/"

    def log(self, sub: str, producer: str = "") -> str:
        """The prefix of the messages in a sub-channel, or of those that one producer has put there."""
        return f"{self.root}/log/{sub}/{producer}/" if producer else f"{self.root}/log/{sub}/"

    def batch(self, sub: str, producer: str, first: int) -> str:
        """Messages of a producer in a sub-channel, by the number of the first."""
        return f"{self.root}/log/{sub}/{producer}/{first:016x}"

    def offsets(self, sub: str, producer: str = "") -> str:
        """How far a sub-channel's messages of a producer are done; without one, the prefix of all."""
        return f"{self.root}/offsets/{sub}/{producer}"

    @property
    def room(self) -> str:
        """The prefix of what counts for the capacity."""
        return f"{self.root}/room/"

    def taken(self, scope: str) -> str:
        """How many messages, and bytes, room was ever taken for: in the whole channel (`all`), or in a sub-channel."""
        return f"{self.root}/room/taken/{scope}"

    def spare(self, place: str) -> str:
        """Room that was taken, and that nothing is in: anybody may use it."""
        return f"{self.root}/room/spare/{place}"

    def freed(self, sub: str) -> str:
        """How many of a sub-channel, and bytes, are done."""
        return f"{self.root}/room/freed/{sub}"

    @property
    def dropped(self) -> str:
        """How many dead letters were dropped, since there were too many."""
        return f"{self.root}/dropped"


def moved_name(producer: str, mover: str) -> str:
    """Return the name that replaces `producer` in the keys of moved messages.

    These keys stay under the producer's prefix, because payload cleanup looks there for references.
    """
    return f"{producer}/moved-{mover}"


def producer_of(name: str) -> str:
    """Return the producer's member id from a plain or a `moved_name` name."""
    return name.partition("/")[0]


def name_key(cluster: str, name: str) -> str:
    """The key that says which channel has a name. Any text may be a name: names never share a key, or a prefix."""
    return f"names/{cluster}/{quote(name, safe='')}"


def names_prefix(cluster: str) -> str:
    """The prefix of all names."""
    return f"names/{cluster}/"


def name_in(key: str) -> str:
    """The name that a key of `name_key` is for."""
    return unquote(key.rpartition("/")[2])


def ids_name(cluster: str) -> str:
    """The name of the counter of channel ids."""
    return f"channels/{cluster}"


CHANNEL_KEYS: Final = KeyTable(
    rules=(
        KeyRule(
            "names/{cluster}/{name}",
            holds="which channel has this name",
            leases=(SHARED,),
            owner=None,
            operator="KvClient",  # if the channel is not there any more
            loss="the name: who asks for it next makes another channel, and those that use the old one are not told",
        ),
        KeyRule(
            "channels/{cluster}/{channel}/meta",
            holds="what a channel is: its settings and its leases",
            leases=(SHARED,),
            owner=None,
            operator="KvClient",  # KvClient.delete
            loss="nobody can join the channel any more; those that have go on",
        ),
        KeyRule(
            "channels/{cluster}/{channel}/roster/producers/{lease}",
            holds="a producer: who it is, and its weight",
            leases=(MEMBER,),
            owner="Producer",
            loss="the producer: nothing that it puts is taken any more, and it closes",
        ),
        KeyRule(
            "channels/{cluster}/{channel}/roster/consumers/{lease}",
            holds="a consumer",
            leases=(MEMBER,),
            owner="Consumer",
            operator="Consumer",  # if it is stuck
            loss="the consumer: it closes, and others take its sub-channels over",
        ),
        KeyRule(
            "channels/{cluster}/{channel}/roster/subs/{sub}",
            holds="a sub-channel, and whether it takes messages",
            leases=(SHARED,),
            owner=None,
            operator="Consumer",
            loss="nothing can be put there any more, and what is there is not read",
        ),
        KeyRule(
            "channels/{cluster}/{channel}/roster/owners/{sub}",
            holds="which consumer reads a sub-channel",
            leases=(MEMBER,),
            owner="Consumer",
            operator="Consumer",
            loss="the claim: another consumer reads on, and what the first has in hand is delivered again",
        ),
        KeyRule(
            "channels/{cluster}/{channel}/log/{sub}/{producer}/{first}",
            holds="messages, or where they are in the payload store",
            leases=(SHARED,),
            owner=None,
            operator="Consumer",
            loss="these messages",
        ),
        KeyRule(
            "channels/{cluster}/{channel}/offsets/{sub}/{producer}",
            holds="how far a producer's messages in a sub-channel are done",
            leases=(SHARED,),
            owner=None,
            operator="Consumer",
            loss="the counts of failed deliveries, and what is done of batches that are not done",
        ),
        KeyRule(
            "channels/{cluster}/{channel}/log/{sub}/{producer}/{moved}/{first}",
            holds="messages that were moved here from another batch or from the dead letters",
            leases=(SHARED,),
            owner=None,
            operator="Consumer",
            loss="these messages",
        ),
        KeyRule(
            "channels/{cluster}/{channel}/offsets/{sub}/{producer}/{moved}",
            holds="which of the moved messages are acknowledged",
            leases=(SHARED,),
            owner=None,
            operator="Consumer",
            loss="the counts of failed deliveries, and the acknowledgments within unfinished batches",
        ),
        KeyRule(
            "channels/{cluster}/{channel}/roster/idle/{sub}",
            holds="an idle consumer's request for backlog",
            leases=(MEMBER,),
            owner="Consumer",
            operator="Consumer",
            loss="nothing: the consumer asks again",
        ),
        KeyRule(
            "channels/{cluster}/{channel}/room/taken/{scope}",
            holds="for how many messages and bytes room was ever taken",
            leases=(SHARED,),
            owner=None,
            operator="Consumer",
            loss="the count: the channel takes more than its capacity",
        ),
        KeyRule(
            "channels/{cluster}/{channel}/room/spare/{place}",
            holds="for how many messages of these nothing was put yet",
            leases=(SHARED,),
            owner=None,
            operator="Producer",
            loss="the count: the channel takes less than its capacity",
        ),
        KeyRule(
            "channels/{cluster}/{channel}/room/freed/{sub}",
            holds="how many messages and bytes of a sub-channel are done",
            leases=(SHARED,),
            owner=None,
            operator="Consumer",
            loss="the count: the channel takes less than its capacity",
        ),
        KeyRule(
            "channels/{cluster}/{channel}/dropped",
            holds="how many dead letters were dropped, since there were too many",
            leases=(SHARED,),
            owner=None,
            loss="the count",
        ),
    ),
)
"""The keys of channels. Channel ids come from the permanent counter `ids/channels/{cluster}`."""
