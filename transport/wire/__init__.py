"""The sans-I/O serialization and framing of messages between nodes.

`Messages` serializes an object into a MessagePack `meta` and a raw `body`. A `Frame` adds the routing header, and a
bundle packs frames into one WebSocket message. Types are checked at registration and values at the sender, so a message
never arrives silently changed. The format is specified in FORMATS.md.
"""

from transport._framing._errors import (
    ClassNotAdded,
    ClassUnfit,
    MessageRefused,
    MessageUnfit,
    Refused,
    WireError,
)

from ._atoms import NamesReceived, NamesSent
from ._messages import Messages
from ._register import register_type

__all__ = [
    "ClassNotAdded",
    "ClassUnfit",
    "MessageRefused",
    "MessageUnfit",
    "Messages",
    "NamesReceived",
    "NamesSent",
    "Refused",
    "WireError",
    "register_type",
]
