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
    from ._client import ChannelOptions, KvClient
    from ._consumer import Consumer
    from ._endpoint import ConsumerActor, GetMessage, ProducerActor, PutMessages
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
    from ._keys import CHANNEL_KEYS
    from ._message import Message
    from ._metrics import ChannelMetrics
    from ._open import open_kv_client
    from ._payload import Headers, Payload, Scalar
    from ._producer import Producer
    from ._publisher import Outgoing
    from ._records import Fate
    from ._settings import MPMC, MPSC, ChannelSettings
    from ._survey import (
        ChannelSnapshot,
        DamagedRecord,
        DeadLettersSnapshot,
        MemberSnapshot,
        OffsetSnapshot,
        SubChannelSnapshot,
    )
    from ._survey_local import ConsumerSnapshot, FeedSnapshot, ProducerSnapshot, Tally
    from ._survey_reader import channels
    from ._worker import ChannelWorker
else:
    from lifecycle._util._lazy import lazily

    _PLACES = {
        "_client": "ChannelOptions KvClient",
        "_consumer": "Consumer",
        "_endpoint": "ConsumerActor GetMessage ProducerActor PutMessages",
        "_errors": (
            "ChannelBroken ChannelClosed ChannelDiffers ChannelError ChannelNotFound ClientClosed CloseFailed "
            "ConsumerPresent DeliveryOver NoMessage PayloadDamaged PayloadRefused PayloadTooLarge PutInterrupted "
            "SettingRefused"
        ),
        "_keys": "CHANNEL_KEYS",
        "_message": "Message",
        "_metrics": "ChannelMetrics",
        "_open": "open_kv_client",
        "_payload": "Headers Payload Scalar",
        "_producer": "Producer",
        "_publisher": "Outgoing",
        "_records": "Fate",
        "_settings": "MPMC MPSC ChannelSettings",
        "_survey": "MemberSnapshot OffsetSnapshot SubChannelSnapshot DeadLettersSnapshot DamagedRecord ChannelSnapshot",
        "_survey_local": "ProducerSnapshot FeedSnapshot ConsumerSnapshot Tally",
        "_survey_reader": "channels",
        "_worker": "ChannelWorker",
    }

    __getattr__, __dir__ = lazily(globals(), _PLACES)
