"""Derive each connection's mailbox from the one that its class declares."""

from collections.abc import Callable
from functools import partial

import attrs

from actors._errors import InvalidSetting
lazy from actors._mailbox._settings import Mailbox

from ._input import ClientInput


def check_mailbox(declared: Mailbox) -> None:
    """Raise `InvalidSetting` for a setting that `mailbox_for_client` would not honor."""
    if declared.policy != "wait":
        raise InvalidSetting(
            f"The mailbox of a Connection takes no policy (got {declared.policy_name}), because a message that does"
            " not fit disconnects the client. To skip or merge messages, do so in the actor that sends them."
        )
    budget = declared.budget
    if budget is not None and (budget.parent is not None or budget.limits.rate is not None):
        raise InvalidSetting(
            f"The mailbox of a Connection requires a root budget without a rate (got {budget.path!r}), because each"
            " connection gets its own copy. Use Budget.root(name, bytes=...)."
        )


def mailbox_for_client(declared: Mailbox) -> Mailbox:
    """Return a mailbox that drops what does not fit, so that `tell` never raises. The drop disconnects the client.

    The budget is copied. A slow reader could use up a shared one, and the next push would disconnect a healthy client.
    """
    budget = declared.budget
    if budget is not None:
        limits = budget.limits
        budget = budget.root(
            budget.name, count=limits.count, bytes=limits.bytes, control_reserve=limits.control_reserve
        )
    size = None if declared.size is None else partial(_size_of_push, declared.size)
    return attrs.evolve(declared, policy="drop_newest", budget=budget, size=size)


def _size_of_push(size: Callable[[object], int], message: object) -> int:
    """The application's function knows only the application's messages."""
    return 0 if type(message) is ClientInput else size(message)
