"""Authenticated connections between nodes, with heartbeats and flow control.

A `Link` carries frames over one WebSocket on any Trio stream. It has two priorities, control and bulk, so large
payloads do not block small messages. `Links` keeps one link per peer, a `Dialer` connects and reconnects, and an
`Acceptor` listens. The handshake, queues, flow control and failure detector are sans-I/O; `_driver` runs them.
"""

from ._address import Address, TcpAddress, UnixAddress
from ._errors import (
    FrameTooLarge,
    HandshakeFailed,
    InsecureRefused,
    LinkError,
    LinkLost,
    LinkSettingsInvalid,
    OutboxFull,
)
from ._settings import LinkSettings

__all__ = [
    "Address",
    "FrameTooLarge",
    "HandshakeFailed",
    "InsecureRefused",
    "LinkError",
    "LinkLost",
    "LinkSettings",
    "LinkSettingsInvalid",
    "OutboxFull",
    "TcpAddress",
    "UnixAddress",
]
