"""Snapshots of one actor, as a table row or in detail."""

from collections import Counter
from collections.abc import Callable, Iterable
from itertools import chain, islice
from typing import Any, Final

import attrs
import trio

from actors._model.core._inspection import cells_of, dump_actor
from actors._model.core._waiting import detail_of_wait, holder_of, waits_of
from actors._model.mailbox._envelopes import NO_ITEM, SystemEnvelope
from lifecycle._util._struct import Struct
lazy from actors._model.core._cell import Cell
lazy from actors._model.telemetry._dump import ActorDump
lazy from lifecycle import Budget

from ._text import WholeText, public, public_path

MAX_LISTED: Final = 200
MAX_JOBS: Final = 32
"""Maximum children, watchers and running jobs listed per actor. A `Detail` also has their counts."""

MAX_COUNTED: Final = 20_000
"""Maximum queued messages that are counted by class, which blocks the event loop for a few milliseconds."""


class WaitRow(Struct, frozen=True):
    """A wait of an actor. `Presenter` replaces each actor with its path, and redacts the name of a lock or entity."""

    target: object
    holder: object
    detail: str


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
    waiting_for: tuple[WaitRow, ...]


class BudgetUsage(Struct, frozen=True):
    """Usage and limits of the mailbox's budget. A limit of None means unlimited."""

    path: str
    count: int
    most: int | None
    size: int
    most_bytes: int | None


class RunningJob(Struct, frozen=True):
    """A job that a worker has been running for `age` seconds."""

    label: str
    age: float
    stack: tuple[str, ...]


class Detail(Row, frozen=True, kw_only=True):
    """An actor as `/actor.json` and the detail pane show it."""

    stack: tuple[str, ...]
    jobs: tuple[RunningJob, ...]
    """The oldest that a worker is running."""
    job_count: int
    parent: str | None
    children: tuple[str, ...]
    child_count: int
    watchers: tuple[str, ...]
    watcher_count: int
    watching: tuple[str, ...]
    watching_count: int
    sender: str | None
    """Path of the actor that sent the current message."""
    mailbox: dict[str, int]
    """Queued message counts by class, in delivery order."""
    policy: str
    dropped: int
    abandoned: int
    timers: int
    restart: str | None
    """The restart policy, or None if the actor is unsupervised."""
    error_age: float | None
    """Seconds since the last crash."""
    error_handling: str | None
    """The class of its message, or its job."""
    error_location: str | None
    budget: BudgetUsage | None


def row_of(cell: Cell, level: int, path: str) -> Row:
    """Take a snapshot of the actor's state and counters. `path` must come from the tree of a `Presenter`."""
    return Row(*_row_fields(cell, dump_actor(cell, level, public_path(path), stack=False)))


def _row_fields(cell: Cell, state: ActorDump) -> tuple[Any, ...]:
    """Return the values of `Row`'s fields in order."""
    message, age = (None, None) if state.message is None else (public(state.message), round(state.age, 3))
    return (
        state.path,
        state.level,
        public(state.body),
        public(state.state),
        state.restarts,
        state.queued,
        state.capacity,
        state.handled,
        message,
        age,
        state.error,
        tuple(WaitRow(wait.target, holder_of(wait), public(detail_of_wait(wait))) for wait in waits_of(cell)),
    )


def detail_of(cell: Cell, path_of: Callable[[Cell], str]) -> Detail:
    """Take a snapshot that includes the stack, mailbox and related actors."""
    state = dump_actor(cell, cell.group.level - cell.system.group.level, path_of(cell))
    state = attrs.evolve(state, error=state.error and WholeText(state.error))
    links, box, parent = cell.links, cell.mailbox, cell.namespace.cell
    crash = None if cell.recovery is None else cell.recovery.crash
    _, sender, _ = next(iter(cell.handling()), NO_ITEM)
    children = [] if cell.child_group is None else cells_of(cell.child_group)[::-1]
    restart = None if cell.supervisor is None else cell.supervisor.restart_of(cell)
    return Detail(
        *_row_fields(cell, state),
        stack=state.stack,
        jobs=tuple(
            RunningJob(public(each.label()), round(trio.current_time() - each.began, 3), each.stack())
            for each in islice((cell.activities or {}).values(), MAX_JOBS)
        ),
        job_count=len(cell.activities or ()),
        parent=None if parent is None else path_of(parent),
        children=_paths(children, path_of),
        child_count=len(children),
        watchers=() if links is None else _paths(links.watchers, path_of),
        watcher_count=0 if links is None else len(links.watchers),
        watching=() if links is None else _paths(links.watching, path_of),
        watching_count=0 if links is None else len(links.watching),
        sender=None if sender is None else path_of(sender),
        mailbox=_queued_classes(cell),
        policy=public(box.spec.policy_name),
        dropped=box.dropped,
        abandoned=cell.abandoned,
        timers=cell.system.timers.count_of(cell),
        restart=None if restart is None else public(restart),
        error_age=None if crash is None else round(trio.current_time() - crash.at, 3),
        error_handling=None if crash is None or crash.handling is None else public(crash.handling),
        error_location=None if crash is None else crash.location,
        budget=None if box.spec.budget is None else _budget_usage(box.spec.budget),
    )


def _budget_usage(budget: Budget) -> BudgetUsage:
    state, limits = budget.snapshot(), budget.limits_in_force
    return BudgetUsage(state.path, state.current_count, limits.count, state.current_bytes, limits.bytes)


def _paths(cells: Iterable[Cell], path_of: Callable[[Cell], str]) -> tuple[str, ...]:
    return tuple(path_of(cell) for cell in islice(cells, MAX_LISTED))


def _queued_classes(cell: Cell) -> dict[str, int]:
    box, found = cell.mailbox, Counter[str]()
    items = islice(chain(box.control, *(part.data for part in box.parts)), MAX_COUNTED)
    for kind, count in Counter(None if isinstance(item, SystemEnvelope) else type(item[0]) for item in items).items():
        found["(notice)" if kind is None else str(public(kind.__qualname__))] += count
    if (rest := box.queued - MAX_COUNTED) > 0:
        found["(not counted)"] = rest
    return found
