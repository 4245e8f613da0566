"""Decide whether a full mailbox takes a message whose sender cannot wait for space.

A loop of broadcasts gives its recipients no turn, so it would overflow even an idle one. The same holds for the
`stopping` hooks of thousands of actors, which a shutdown runs together.

Rejected:

- A higher limit for all broadcasts. A slow subscriber would always be that far behind, and could not drain in time.
- Starting the hooks in groups. The last groups would be cut by the deadline.
"""

from typing import Final

from actors._mailbox._settings import Mailbox
from actors._model.stopping._origin import origin_of

lazy from ._envelopes import MessageEnvelope
lazy from ._queue import MessageQueue

MAX_BURST: Final = 10_000
"""The most messages that a default mailbox holds after broadcasts."""

MAX_FROM_HOOKS: Final = 1_000_000
"""The most messages that the hooks of a shutdown add to a full mailbox: ten each from 100,000 actors."""

_DEFAULT_LIMIT: Final = Mailbox().limit


def fits_burst(box: MessageQueue, item: MessageEnvelope) -> bool:
    """Return whether `box` takes a broadcast beyond its limit, because its actor has had no turn to make space."""
    excess = _excess(box, item)
    if excess is None or box.spec.limit != _DEFAULT_LIMIT or box.queued >= MAX_BURST:
        return False
    bursts, cell = box.slice.bursts, box.cell
    if box in bursts:
        return True
    needs_only_turns = cell.state == "running" and not cell.is_handling
    # Blocked sends get in only below the limit, so one burst after another would keep them out forever.
    has_blocked_sends = any(part.waiting for part in box.parts)
    if has_blocked_sends or (excess > 0 and not needs_only_turns):
        return False
    if not bursts:
        cell.system.timers.call_after(0, bursts.clear)
    bursts.add(box)
    return True


def fits_from_hook(box: MessageQueue, item: MessageEnvelope) -> bool:
    """Return whether `box` takes a tell or a broadcast beyond its limit, because a hook sends it in a shutdown."""
    excess = _excess(box, item) if box.is_gated else None
    return excess is not None and excess < MAX_FROM_HOOKS and origin_of(item[1], box.cell.system) == "hook"


def _excess(box: MessageQueue, item: MessageEnvelope) -> int | None:
    """Return by how many messages the limit is exceeded, or None if something other than that limit refuses `item`."""
    if box.closed or box.charged or box.spec.policy != "wait" or box.is_control[type(item[0])]:
        return None
    calls = None if box.methods is None else box.methods.full_queue(item)
    excess = len(box.data) + (0 if calls is None else len(calls.data)) - box.spec.limit
    return excess if excess >= 0 else None
