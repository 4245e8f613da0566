"""The errors that the faults of a simulation cause in a correct program."""

from __future__ import annotations

import trio

from actors import ActorStopped, MailboxFull, MessageDropped, NoMembers, SystemStopped
from actors.mq import ChannelClosed, ClientClosed, CloseFailed, DeliveryEnded, PutInterrupted
from actors.node import DeliveryUnknown, NodeLost, NodeStopped, NotDelivered, RemoteFailure
from actors.tubes import TubesError
from leases import HoldingError, StoreError
from lifecycle import OperationalError
from transport import TransportError


def outage_errors() -> tuple[type[BaseException], ...]:
    """Return their classes. An error that was raised from one of them counts too."""
    return (
        *(OSError, trio.TooSlowError, trio.BrokenResourceError, trio.ClosedResourceError),
        *(OperationalError, StoreError, HoldingError, TransportError, TubesError),
        *(ActorStopped, SystemStopped, MailboxFull, MessageDropped, NoMembers),
        *(ChannelClosed, ClientClosed, CloseFailed, DeliveryEnded, PutInterrupted),
        *(DeliveryUnknown, NodeLost, NodeStopped, NotDelivered),
        RemoteFailure,  # The simulation judges the original error, on the host that has raised it.
    )
