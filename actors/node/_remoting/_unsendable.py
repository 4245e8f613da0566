"""Report a tell that was accepted, and then could not be copied to or from another process."""

from actors._model.core._losses import UNSERIALIZABLE
from lifecycle._util._error_observers import report_caught
from lifecycle._util._logs import get_logger
lazy from actors._model.core._cell import Cell
lazy from actors.node._errors import NotSerializable

_log = get_logger("tenure.actors.node")


def count_as_lost(proxy: Cell) -> None:
    """Make the shutdown report unhealthy, because a message to or from the actor of `proxy` is lost."""
    proxy.system.losses.record(proxy, UNSERIALIZABLE)


def note_unsendable(proxy: Cell, recipient: Cell, message: object, sender: Cell | None, error: NotSerializable) -> None:
    """Log and count the loss of a message that `recipient` would have handled, and record its dead letter."""
    _log.warning("Dropped a queued message: %s", error)
    count_as_lost(proxy)
    system = recipient.system
    report_caught(error, recipient.path, system)
    system.losses.discard(recipient, message, sender, "refused", None)
