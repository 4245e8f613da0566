"""Keep infrastructure actors, such as lease renewal and network links, running while other actors stop."""

from collections.abc import Callable, Generator
from contextlib import contextmanager

import trio

from actors._model.core._cell import Cell
from actors._model.core._current import current_cell
from lifecycle._util._exceptions import split_cancelled
lazy from actors._model.core._system_core import SystemCore

from ._ranks import StopRank

SHUTDOWN_POLL_INTERVAL = 0.02
"""Seconds between checks of whether a resource is still in use."""


async def wait_for_other_actors(
    system: SystemCore,
    is_used: Callable[[], bool],
    until: Callable[[], float],
    *,
    rank: StopRank,
    interval: float = SHUTDOWN_POLL_INTERVAL,
) -> None:
    """Wait while `is_used()` is true and other actors are stopping. Return shortly before the time `until()`.

    `rank` is the caller's `outlasts_` value. It waits only for actors of an earlier rank. `interval` is the first
    delay between two checks, in seconds, which then doubles up to `SHUTDOWN_POLL_INTERVAL`.
    """
    busy: Cell | None = None  # cached to avoid scanning the tree at every poll

    def is_needed() -> bool:
        nonlocal busy
        if trio.current_time() + 2 * SHUTDOWN_POLL_INTERVAL >= until() or not is_used():
            return False
        if busy is None or not _is_stopping(busy, rank):
            busy = _first_stopping_actor(system, rank)
        return busy is not None

    while is_needed():  # Handles are released from any thread, without an event.
        await trio.sleep(interval)
        interval = min(2 * interval, SHUTDOWN_POLL_INTERVAL)


@contextmanager
def outlasting_actors(system: SystemCore) -> Generator[None]:
    """Absorb the cancellation of the main function, if it interrupts a close that has waited for the actors to end.

    The synchronous code after the closed block would otherwise be skipped in silence. The next checkpoint raises the
    cancellation again.
    """
    try:
        yield
    except BaseException as error:  # noqa: ASYNC103 (the next checkpoint raises the cancellation again)
        _, rest = split_cancelled(error)
        if rest is not None or not system.group.over:
            raise


def _first_stopping_actor(system: SystemCore, rank: StopRank) -> Cell | None:
    tasks = (task for group in system.group.walk() for task in group.scan_tasks())
    return next((task for task in tasks if isinstance(task, Cell) and _is_stopping(task, rank)), None)


def _is_stopping(actor: Cell, rank: StopRank) -> bool:
    """Return whether `actor` ranks below `rank`, is stopping, and still has work of its own."""
    if actor.exit is not None or getattr(actor.original_instance, "outlasts_", StopRank.APPLICATION) >= rank:
        return False
    if actor.ending is None:
        return actor.system.shutdown_.is_open_for(actor, current_cell())
    return not _only_waits_for_children(actor)


def _only_waits_for_children(actor: Cell) -> bool:
    """Return whether `actor` is only waiting for stopping children.

    The children are checked separately. Ignoring the parent keeps infrastructure actors from waiting for each other.
    """
    below = [] if actor.child_group is None else list(actor.child_group.records())
    children = [record for record in below if isinstance(record, Cell)]
    return len(children) == len(below) and any(map(_is_asked_to_stop, children))


def _is_asked_to_stop(actor: Cell) -> bool:
    """Include an actor that first waits for its dependents. They are checked separately, and one may be the caller."""
    return actor.ending is not None or (actor.needs is not None and actor.needs.is_postponed)
