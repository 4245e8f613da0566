"""One actor as a row of a table, and in detail."""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING, Any, Final

import trio

from actors._mailbox._queue import SystemEnvelope
from actors._telemetry._dump import cells_of, dump_actor
from lifecycle._util._struct import Struct

if TYPE_CHECKING:
    from collections.abc import Iterable

    from actors._core._cell import Cell
    from actors._telemetry._dump import ActorDump
    from lifecycle import Budget

MOST_NAMES: Final = 200
"""Children, watchers and queued messages that are listed of one actor."""


class Row(Struct, frozen=True):
    """An actor as `/tree.json` lists it."""

    path: str
    level: int
    body: str
    state: str
    restarts: int
    queued: int
    capacity: int
    handled: int
    message: str | None
    age: float | None
    error: str | None


class BudgetShare(Struct, frozen=True):
    """The budget that the messages of an actor are charged to; limits are None where there are none."""

    path: str
    count: int
    most: int | None
    size: int
    most_bytes: int | None


class Detail(Row, frozen=True, kw_only=True):
    """All that is shown of one actor."""

    stack: tuple[str, ...]
    parent: str | None
    children: tuple[str, ...]
    child_count: int
    watchers: tuple[str, ...]
    watching: tuple[str, ...]
    sender: str | None
    """The actor that sent the message in hand."""
    mailbox: dict[str, int]
    """How many messages of each class are queued, the next one first."""
    policy: str
    dropped: int
    abandoned: int
    timers: int
    restart: str | None
    """How its supervisor restarts it; None if it has none."""
    error_age: float | None
    """Seconds since it crashed last."""
    budget: BudgetShare | None


def row_of(cell: Cell, level: int, path: str) -> Row:
    """The actor as it is now."""
    return Row(*_facts(dump_actor(cell, level, path, stack=False)))


def _facts(seen: ActorDump) -> tuple[Any, ...]:
    """The fields of a row, in their order."""
    return (
        seen.path, seen.level, seen.body, seen.state, max(0, seen.generation - 1), seen.queued, seen.capacity,
        seen.handled, seen.message, None if seen.message is None else round(seen.age, 3), seen.error,
    )  # fmt: skip


def detail_of(cell: Cell) -> Detail:
    """The actor as it is now, with its stack and those around it."""
    seen = dump_actor(cell, cell.group.level - cell.system.group.level, cell.path)
    links, box, above = cell.extras_if_any, cell.box, cell.node.cell
    crash = None if links is None else links.crash
    sender = None if cell.current is None else cell.current[1]
    children = [] if cell.own is None else cells_of(cell.own)[::-1]
    return Detail(
        *_facts(seen),
        stack=seen.stack,
        parent=None if above is None else above.path,
        children=_paths(children),
        child_count=len(children),
        watchers=() if links is None else _paths(links.watchers),
        watching=() if links is None else _paths(links.watching),
        sender=getattr(sender, "path", None),
        mailbox=_queued_classes(cell),
        policy=box.spec.policy_name,
        dropped=box.dropped,
        abandoned=cell.abandoned,
        timers=0 if links is None else len(links.timers),
        restart=None if cell.supervisor is None else cell.supervisor.restart_of(cell),
        error_age=None if crash is None else round(trio.current_time() - crash.at, 3),
        budget=None if box.spec.budget is None else _share(box.spec.budget),
    )


def _share(budget: Budget) -> BudgetShare:
    seen, limits = budget.snapshot(), budget.limits_in_force
    return BudgetShare(seen.path, seen.current_count, limits.count, seen.current_bytes, limits.bytes)


def _paths(cells: Iterable[Cell]) -> tuple[str, ...]:
    return tuple(cell.path for cell in islice(cells, MOST_NAMES))


def _queued_classes(cell: Cell) -> dict[str, int]:
    found: dict[str, int] = {}
    items = [*islice(cell.box.control, MOST_NAMES), *islice(cell.box.data, MOST_NAMES)]
    for item in items:
        name = "(notice)" if isinstance(item, SystemEnvelope) else type(item[0]).__qualname__
        found[name] = found.get(name, 0) + 1
    return found
