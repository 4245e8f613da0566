"""Find a sender whose backlog a shutdown would lose, because the keys have `needs=` and so do not stay open for it."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from actors._core._cell import Cell


def closes_at_once(keys: Cell) -> bool:
    """Return whether the keys close as soon as a shutdown begins. Below another actor, they stay open with that."""
    return keys.needs is not None and keys.namespace.cell is None


def warn_if_unordered(sender: Cell, keys: Cell) -> bool:
    """Log a warning unless `needs=` has fixed the order in which these two stop. Return whether it has logged one."""
    needs_keys = keys in _stops_no_earlier(sender)
    is_needed_by_keys = not _stops_no_earlier(keys).isdisjoint(sender.lineage())  # The remedy would form a cycle.
    if needs_keys or is_needed_by_keys:
        return False
    text = (
        "sends to %s, which has needs= and so does not stay open in a shutdown. List the `ref` of that PerKey in the"
        " needs= of each sender, or a shutdown loses the sender's backlog. (Logged once.)"
    )
    keys.system.log_(sender, logging.WARNING, text, keys.path)
    return True


def _stops_no_earlier(cell: Cell) -> set[Cell]:
    """Return `cell`, its ancestors, and the actors that these need, transitively."""
    found: set[Cell] = set()
    todo = [cell]
    while todo:
        for each in todo.pop().lineage():
            if each not in found:
                found.add(each)
                todo += () if each.needs is None else each.needs.needed
    return found
