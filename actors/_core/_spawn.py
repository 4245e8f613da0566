"""Create an actor and wait until it is ready."""

from __future__ import annotations

import logging
from contextvars import copy_context
from typing import TYPE_CHECKING, Any

import trio

from actors._errors import ActorStopped, StartFailed, SystemStopped
from lifecycle._util._error_observers import report_received

from ._body import body_of, mailbox_of
from ._cell import Cell
from ._current import CURRENT
from ._deadlock import TrackedWait
from ._links import declare_needs, links_of
from ._runner import begin, run

if TYPE_CHECKING:
    from collections.abc import Iterable

    from actors._mailbox._settings import Mailbox
    from actors._supervision._supervisor import Supervisor
    from lifecycle import TaskGroup

    from ._namespace import ChildNamespace
    from ._ref import AnyRef, Ref


def start_cell(
    namespace: ChildNamespace,
    what: Any,
    args: tuple[Any, ...],
    name: str | None = None,
    mailbox: Mailbox | None = None,
    inline: bool | None = None,
    needs: Iterable[AnyRef] = (),
    supervisor: Supervisor | None = None,
    transparent: bool = False,
    stem: str | None = None,
) -> Cell:
    """Create a cell, register it and start its task. If this raises, nothing stays registered."""
    system = namespace.system
    body = body_of(what, args, system.inline if inline is None else inline and system.inline)
    body.transparent = transparent
    group = namespace.group()
    cell = Cell(
        namespace.free_name(name, stem or body.name), namespace, body, mailbox_of(what, mailbox), supervisor, group
    )
    if supervisor is None and body.begins_early:
        # The factory runs as the new actor, in a context that the actor's task inherits.
        copy_context().run(_begin_early, cell, needs, group)
    else:
        _enter_tree(cell, needs, group)
    return cell


def _begin_early(cell: Cell, needs: Iterable[AnyRef], group: TaskGroup) -> None:
    """Create a class actor's instance now. Without a `started` hook, it is ready before its task first runs."""
    CURRENT.set(cell)
    try:
        begin(cell)
    except Exception as exc:
        cell.system.count_crash(cell, exc)
        report_received(exc)
        raise StartFailed(cell.path, exc) from exc
    _enter_tree(cell, needs, group)
    if not cell.body.may_await_on_entry(cell, fresh=True):
        cell.ready()


def _enter_tree(cell: Cell, needs: Iterable[AnyRef], group: TaskGroup) -> None:
    if needs:
        declare_needs(cell, tuple(ref.box_.cell for ref in needs))
    cell.namespace.take(cell)
    group.adopt(cell, run, cell)
    if cell.generation and cell.system.census is not None:
        cell.system.census.begun(cell)


async def await_ready(cell: Cell) -> None:
    """Wait until the actor is ready, or raise `StartFailed`. If cancelled, kill the actor and wait for it."""
    try:
        if CURRENT.get() is None:  # only an actor can be part of a deadlock
            await _wait_ready(cell)
        else:
            with TrackedWait(lambda: [] if cell.is_ready else [(cell,)]):
                await _wait_ready(cell)
    except BaseException:
        if cell.exit is None:
            links_of(cell).exit_callbacks.append(_log_failed_start)
        else:
            _log_failed_start(cell)
        cell.end("kill")
        with cell.system.cleanup():
            await cell.wait_ended()  # noqa: ASYNC102 (shielded by cleanup())
        raise
    if not cell.is_ready:
        assert cell.exit is not None
        cause = cell.exit.cause
        report_received(cause)
        if isinstance(cause, StartFailed | SystemStopped):
            raise cause  # a child's failed start: do not wrap it again at each level
        if cause is None:
            if cell.system.stopping.is_set():
                raise SystemStopped(cell.system.name)
            cause = ActorStopped(cell.path, cell.exit)
        raise StartFailed(cell.path, cause) from cause


async def _wait_ready(cell: Cell) -> None:
    """Wait until the first start succeeds or the actor terminates."""
    while cell.instance == "never_started" and cell.exit is None:
        await cell.wait_change()


def _log_failed_start(cell: Cell) -> None:
    """Log a failure that cannot be raised as `StartFailed`, because the spawner was cancelled."""
    if not cell.is_ready and cell.exit is not None and cell.exit.failed:
        cell.system.log_(cell, logging.ERROR, "failed to start: %r", cell.exit.cause, error=cell.exit.cause)


async def spawn(
    namespace: ChildNamespace,
    what: Any,
    args: tuple[Any, ...],
    name: str | None,
    mailbox: Mailbox | None,
    inline: bool | None,
    needs: Iterable[AnyRef],
) -> Ref[Any]:
    """Start an actor in `namespace`, and return its ref when it is ready. See `Spawner.spawn`."""
    slice_ = namespace.system.slice
    slice_.left -= 1
    if slice_.left < 0 or slice_.clock() > slice_.end:
        await trio.lowlevel.checkpoint()
        slice_.renew()
    else:
        await trio.lowlevel.checkpoint_if_cancelled()
    cell = start_cell(namespace, what, args, name, mailbox, inline, needs)
    if not cell.is_ready:
        await await_ready(cell)
        slice_.renew()
    return cell.ref
