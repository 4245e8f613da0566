"""For actors that others rest on until their end, such as those that keep leases and extras: who is still ending."""

from __future__ import annotations

from typing import TYPE_CHECKING

import trio

from ._cell import Cell

if TYPE_CHECKING:
    from collections.abc import Callable

    from ._system import System

SHUTDOWN_POLL_INTERVAL = 0.02
"""Seconds between two looks whether anybody still needs what such an actor runs."""


async def wait_for_other_actors(
    system: System, is_used: Callable[[], bool], until: Callable[[], float], *, rank: int = 2
) -> None:
    """Wait while `is_used` says so and other actors are ending, and not quite until the deadline, not to be overdue.

    `rank` is what the waiting actor's class has as `outlasts_`, a number: it waits for those with a lower one, or none.
    """
    busy: Cell | None = None  # one of the others: while it is, nobody needs to look at the whole tree

    def is_needed() -> bool:
        nonlocal busy
        if trio.current_time() + 2 * SHUTDOWN_POLL_INTERVAL >= until() or not is_used():
            return False
        if busy is None or not _is_stopping(busy, rank):
            busy = _first_stopping_actor(system, rank)
        return busy is not None

    while is_needed():  # noqa: ASYNC110 (what is used may be let go in any thread, and tells nobody)
        await trio.sleep(SHUTDOWN_POLL_INTERVAL)


def _first_stopping_actor(system: System, rank: int) -> Cell | None:
    tasks = (task for group in system.group.walk() for task in group.scan_tasks())
    return next((task for task in tasks if isinstance(task, Cell) and _is_stopping(task, rank)), None)


def _is_stopping(actor: Cell, rank: int) -> bool:
    """Whether it is one to wait for, has been told to end, and has something to do yet."""
    return (
        actor.ending is not None
        and actor.exit is None
        and getattr(actor.original_instance, "outlasts_", 0) < rank
        and not _only_waits_for_children(actor)
    )


def _only_waits_for_children(actor: Cell) -> bool:
    """Whether an actor has nothing to do but to wait for children that were told too. They count for themselves: so no
    two of those that look here wait for each other."""
    below = [] if actor.own is None else list(actor.own.records())
    children = [record for record in below if isinstance(record, Cell)]
    return len(children) == len(below) and any(child.ending is not None for child in children)
