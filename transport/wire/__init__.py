"""What crosses a link between two processes, without I/O: objects in, bytes out, and back.

`Messages` makes meta and body of an object, a `Frame` says where it belongs, a bundle is what crosses in one message of
a websocket. The format is in docs/reference/wire.md.
"""

from __future__ import annotations

from ._atoms import MOST_NAMES, NamesReceived, NamesSent
from ._bundle import BUNDLE_VERSION, read_bundle
from ._errors import (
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
from ._frame import LONGEST_META, LONGEST_NAME, Buffer, Frame, Operation, Trace, read_frame
from ._messages import Messages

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
]
