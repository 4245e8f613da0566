"""Message queues on leases: channels that live as long as somebody uses them."""

from __future__ import annotations

from typing import TYPE_CHECKING

__all__ = [
    "CHANNEL_KEYS",
    "MPMC",
    "MPSC",
    "ChannelBroken",
    "ChannelClosed",
    "ChannelDiffers",
    "ChannelError",
    "ChannelMetrics",
    "ChannelNotFound",
    "ChannelOptions",
    "ChannelSettings",
    "ChannelSnapshot",
    "ChannelWorker",
    "ClientClosed",
    "CloseFailed",
    "Consumer",
    "ConsumerActor",
    "ConsumerPresent",
    "ConsumerSnapshot",
    "DamagedRecord",
    "DeadLettersSnapshot",
    "DeliveryOver",
    "Fate",
    "FeedSnapshot",
    "GetMessage",
    "Headers",
    "KvClient",
    "MemberSnapshot",
    "Message",
    "NoMessage",
    "OffsetSnapshot",
    "Outgoing",
    "Payload",
    "PayloadDamaged",
    "PayloadRefused",
    "PayloadTooLarge",
    "Producer",
    "ProducerActor",
    "ProducerSnapshot",
    "PutInterrupted",
    "PutMessages",
    "Scalar",
    "SettingRefused",
    "SubChannelSnapshot",
    "Tally",
    "channels",
    "open_kv_client",
]

if TYPE_CHECKING:
    from ._actors import ConsumerActor, GetMessage, ProducerActor, PutMessages
    from ._channel._keys import CHANNEL_KEYS
    from ._channel._records import Fate
    from ._channel._settings import MPMC, MPSC, ChannelSettings
    from ._client import ChannelOptions, KvClient
    from ._consumer._consumer import Consumer
    from ._consumer._message import Message
    from ._errors import (
        ChannelBroken,
        ChannelClosed,
        ChannelDiffers,
        ChannelError,
        ChannelNotFound,
        ClientClosed,
        CloseFailed,
        ConsumerPresent,
        DeliveryOver,
        NoMessage,
        PayloadDamaged,
        PayloadRefused,
        PayloadTooLarge,
        PutInterrupted,
        SettingRefused,
    )
    from ._open import open_kv_client
    from ._payload._codec import Headers, Payload, Scalar
    from ._producer._engine import Outgoing
    from ._producer._producer import Producer
    from ._stats._inspector import channels
    from ._stats._local import ConsumerSnapshot, FeedSnapshot, ProducerSnapshot, Tally
    from ._stats._metrics import ChannelMetrics
    from ._stats._snapshots import (
        ChannelSnapshot,
        DamagedRecord,
        DeadLettersSnapshot,
        MemberSnapshot,
        OffsetSnapshot,
        SubChannelSnapshot,
    )
    from ._worker import ChannelWorker
else:
    from lifecycle._util._lazy import lazily

    _PLACES = {
        "_client": "ChannelOptions KvClient",
        "_consumer._consumer": "Consumer",
        "_actors": "ConsumerActor GetMessage ProducerActor PutMessages",
        "_errors": (
            "ChannelBroken ChannelClosed ChannelDiffers ChannelError ChannelNotFound ClientClosed CloseFailed "
            "ConsumerPresent DeliveryOver NoMessage PayloadDamaged PayloadRefused PayloadTooLarge PutInterrupted "
            "SettingRefused"
        ),
        "_channel._keys": "CHANNEL_KEYS",
        "_consumer._message": "Message",
        "_stats._metrics": "ChannelMetrics",
        "_open": "open_kv_client",
        "_payload._codec": "Headers Payload Scalar",
        "_producer._producer": "Producer",
        "_producer._engine": "Outgoing",
        "_channel._records": "Fate",
        "_channel._settings": "MPMC MPSC ChannelSettings",
        "_stats._snapshots": "MemberSnapshot OffsetSnapshot SubChannelSnapshot DeadLettersSnapshot DamagedRecord ChannelSnapshot",
        "_stats._local": "ProducerSnapshot FeedSnapshot ConsumerSnapshot Tally",
        "_stats._inspector": "channels",
        "_worker": "ChannelWorker",
    }

    __getattr__, __dir__ = lazily(globals(), _PLACES)
