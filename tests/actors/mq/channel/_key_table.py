"""The content, lease and cleanup owner of every key of a channel."""

from typing import Final

from tests.leases._key_tables import KeyRule, KeyTable

SHARED: Final = "shared"
"""The channel lease, which all members renew. Its keys outlive any one member."""

MEMBER: Final = "member"
"""The lease of one producer or consumer. Its keys are deleted when that member leaves or dies."""

READY: Final = "ready"
"""The short lease of a client that has consumers. Its keys only decide where new messages go."""

CHANNEL_KEYS: Final = KeyTable(
    rules=(
        KeyRule(
            "names/{cluster}/{name}",
            holds="the id of the channel with this name",
            leases=(SHARED,),
            owner=None,
            operator="ChannelClient",  # if the channel no longer exists
            loss="the name: the next open creates a new channel, and current members are not notified",
        ),
        KeyRule(
            "channels/{cluster}/{channel}/meta",
            holds="the channel's settings and lease ids",
            leases=(SHARED,),
            owner=None,
            operator="ChannelClient",  # ChannelClient.delete
            loss="the ability to join; current members continue",
        ),
        KeyRule(
            "channels/{cluster}/{channel}/roster/producers/{lease}",
            holds="a producer's identity and weight",
            leases=(MEMBER,),
            owner="Producer",
            loss="the producer: its puts are refused and it closes",
        ),
        KeyRule(
            "channels/{cluster}/{channel}/roster/consumers/{lease}",
            holds="a consumer",
            leases=(MEMBER,),
            owner="Consumer",
            operator="Consumer",  # evicts a stalled consumer
            loss="the consumer: it closes, and others take its sub-channels over",
        ),
        KeyRule(
            "channels/{cluster}/{channel}/roster/readers/{lease}",
            holds="the consumer of the dead letters, on SQLite",
            leases=(MEMBER,),
            owner="Consumer",
            loss="crash detection: if that consumer dies, the next one waits for the ttl",
        ),
        KeyRule(
            "channels/{cluster}/{channel}/roster/ready/{member}",
            holds="nothing; it shows that a consumer's client is reachable",
            leases=(READY,),
            owner="Consumer",
            loss="nothing: the consumer writes it again",
        ),
        KeyRule(
            "channels/{cluster}/{channel}/roster/subs/{sub}",
            holds="a sub-channel, and whether it takes messages",
            leases=(SHARED,),
            owner=None,
            operator="Consumer",
            loss="the sub-channel: it is no longer written or read",
        ),
        KeyRule(
            "channels/{cluster}/{channel}/roster/owners/{sub}",
            holds="the consumer that owns a sub-channel",
            leases=(MEMBER,),
            owner="Consumer",
            operator="Consumer",
            loss="the claim: another consumer takes over, and messages in flight are redelivered",
        ),
        KeyRule(
            "channels/{cluster}/{channel}/log/{sub}/{producer}/{first}",
            holds="a batch of messages or payload references",
            leases=(SHARED,),
            owner=None,
            operator="Consumer",
            loss="these messages",
        ),
        KeyRule(
            "channels/{cluster}/{channel}/offsets/{sub}/{producer}",
            holds="the offsets of a producer's messages in a sub-channel",
            leases=(SHARED,),
            owner=None,
            operator="Consumer",
            loss="the counts of failed deliveries, and the acknowledgments within unfinished batches",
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
            "channels/{cluster}/{channel}/roster/settings",
            holds="a copy of the settings after their last change, or {} while no member has stated a capacity",
            leases=(SHARED,),
            owner=None,
            operator="ChannelClient",
            loss="nothing: new members read the channel's record",
        ),
        KeyRule(
            "channels/{cluster}/{channel}/room/taken/{scope}",
            holds="the total capacity ever reserved, in messages and bytes",
            leases=(SHARED,),
            owner=None,
            operator="Consumer",
            loss="the count: the channel takes more than its capacity",
        ),
        KeyRule(
            "channels/{cluster}/{channel}/room/spare/{place}",
            holds="a block of reserved but unused capacity",
            leases=(SHARED,),
            owner=None,
            operator="Producer",
            loss="the count: the channel takes less than its capacity",
        ),
        KeyRule(
            "channels/{cluster}/{channel}/room/freed/{sub}",
            holds="the finished messages and bytes of a sub-channel",
            leases=(SHARED,),
            owner=None,
            operator="Consumer",
            loss="the count: the channel takes less than its capacity",
        ),
        KeyRule(
            "channels/{cluster}/{channel}/dropped",
            holds="the number of dead letters dropped by the limit",
            leases=(SHARED,),
            owner=None,
            loss="the count",
        ),
        KeyRule(
            "channels/{cluster}/{channel}/copy",
            holds="the source of a channel that `tenure channels --copy-to` wrote",
            leases=(SHARED,),
            owner=None,
            operator="ChannelClient",
            loss="a repeated copy is refused instead of skipped",
        ),
    ),
    permanent=("channels/{cluster}/{channel}/log/{rest...}", "channels/{cluster}/{channel}/offsets/{rest...}"),
)
"""The keys of channels. Channel ids come from the permanent counter `ids/channels/{cluster}`."""
