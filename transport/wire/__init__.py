"""The sans-I/O serialization and framing of messages between nodes.

`Messages` serializes an object into a MessagePack `meta` and a raw `body`. A `Frame` adds the routing header, and a
bundle packs frames into one WebSocket message. Types are checked at registration and values at the sender, so a message
never arrives silently changed. The format is specified in FORMATS.md.
"""

from __future__ import annotations

from transport._framing._bundle import BUNDLE_VERSION, read_bundle
from transport._framing._errors import (
    BundleRefused,
    ClassNotAdded,
    ClassUnfit,
    ClassUnknown,
    FrameRefused,
    FrameUnfit,
    MessageRefused,
    MessageUnfit,
    NameRefused,
    OperationUnknown,
    Refused,
    WireError,
)
from transport._framing._frame import LONGEST_META, LONGEST_NAME, Buffer, Frame, Operation, Trace, read_frame

from ._atoms import MOST_NAMES, NamesReceived, NamesSent
from ._messages import Messages
from ._register import register_type

__all__ = [
    "BUNDLE_VERSION",
    "LONGEST_META",
    "LONGEST_NAME",
    "MOST_NAMES",
    "Buffer",
    "BundleRefused",
    "ClassNotAdded",
    "ClassUnfit",
    "ClassUnknown",
    "Frame",
    "FrameRefused",
    "FrameUnfit",
    "MessageRefused",
    "MessageUnfit",
    "Messages",
    "NameRefused",
    "NamesReceived",
    "NamesSent",
    "Operation",
    "OperationUnknown",
    "Refused",
    "Trace",
    "WireError",
    "read_bundle",
    "read_frame",
    "register_type",
]
