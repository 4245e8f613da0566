"""The errors that the faults of a simulation cause in a correct program."""

from typing import Final

import trio

from actors import ActorStopped, MailboxFull, MessageDropped, NoMembers, SystemStopped
from actors.mq import ChannelClosed, ClientClosed, CloseFailed, DeliveryEnded, PutInterrupted
from actors.node import DeliveryUnknown, NodeLost, NodeStopped, NotDelivered, RemoteFailure
from actors.tubes import TubesError
from leases import HoldingError, StoreError
from lifecycle import OperationalError
from transport import TransportError

OUTAGE_ERRORS: Final[tuple[type[BaseException], ...]] = (
    *(OSError, trio.TooSlowError, trio.BrokenResourceError, trio.ClosedResourceError),
    *(OperationalError, StoreError, HoldingError, TransportError, TubesError),
    *(ActorStopped, SystemStopped, MailboxFull, MessageDropped, NoMembers),
    *(ChannelClosed, ClientClosed, CloseFailed, DeliveryEnded, PutInterrupted),
    *(DeliveryUnknown, NodeLost, NodeStopped, NotDelivered),
    RemoteFailure,  # The simulation judges the original error, on the host that has raised it.
)
"""An error that was raised from one of these counts too."""
