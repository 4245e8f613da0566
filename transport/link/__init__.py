"""Authenticated connections between nodes, with heartbeats and flow control.

A `Link` carries frames over one WebSocket on any Trio stream. It has two priorities, control and bulk, so large
payloads do not block small messages. `Links` keeps one link per peer, a `Dialer` connects and reconnects, and an
`Acceptor` listens. The handshake, queues, flow control and failure detector are sans-I/O; `_driver` runs them.
"""

from __future__ import annotations

from ._address import Address, TcpAddress, UnixAddress
from ._dialer import Dialer, Redial
from ._errors import (
    AlreadyLinked,
    ConnectFailed,
    FrameTooLarge,
    HandshakeFailed,
    HandshakeTimedOut,
    InsecureRefused,
    LinkError,
    LinkLost,
    LinkSettingsInvalid,
    NotAMember,
    OutboxFull,
    OwnNode,
    PeerGarbled,
    StaleIncarnation,
    TlsFailed,
    Why,
    WrongCertificate,
    WrongCluster,
    WrongFingerprint,
    WrongToken,
    WrongVersion,
)
from ._link import Link, LinkStats
from ._links import Links
from ._outbox import Lane
from ._settings import Identity, LinkSettings, Peer

__all__ = [
    "Address",
    "AlreadyLinked",
    "ConnectFailed",
    "Dialer",
    "FrameTooLarge",
    "HandshakeFailed",
    "HandshakeTimedOut",
    "Identity",
    "InsecureRefused",
    "Lane",
    "Link",
    "LinkError",
    "LinkLost",
    "LinkSettings",
    "LinkSettingsInvalid",
    "LinkStats",
    "Links",
    "NotAMember",
    "OutboxFull",
    "OwnNode",
    "Peer",
    "PeerGarbled",
    "Redial",
    "StaleIncarnation",
    "TcpAddress",
    "TlsFailed",
    "UnixAddress",
    "Why",
    "WrongCertificate",
    "WrongCluster",
    "WrongFingerprint",
    "WrongToken",
    "WrongVersion",
]
