"""Create an actor, and wait until it is ready.

`start_cell` has no checkpoint, so an actor gets its name and its place in the task group, and starts, all at once or
not at all. A spawn that fails or is cancelled while it waits for the actor to be ready kills that actor.

From its registration to its start, an actor is protected from `KeyboardInterrupt`. Nothing could end one that never
starts, so the system would wait for it forever.
"""

import logging
from collections.abc import Iterable
from contextvars import Context, copy_context
from typing import Any, cast

import trio
from trio.lowlevel import disable_ki_protection, enable_ki_protection

from actors._errors import ActorStopped, StartFailed, SystemStopped
from actors._model.telemetry._tracing import clear_trace_context
from lifecycle._util._error_observers import report_received
from lifecycle._util._exceptions import with_ordinary_errors
lazy from actors._mailbox._settings import Mailbox
lazy from actors._model.stopping._needs import declare_needs

from ._body import body_of, mailbox_of
from ._cell import Cell
from ._current import CURRENT
from ._deadlock import TrackedWait
from ._links import links_of
from ._ref import AnyRef, checked_cell_of
from ._runner._task import start_task
lazy from ._child_supervisor import ChildSupervisor
lazy from ._namespace import ChildNamespace


def start_cell(
    namespace: ChildNamespace,
    what: Any,
    args: tuple[Any, ...],
    name: str | None = None,
    mailbox: Mailbox | None = None,
    inline: bool | None = None,
    needs: Iterable[AnyRef] = (),
    transparent: bool = False,
    stem: str | None = None,
) -> Cell:
    """Create, register and start an unsupervised actor. If this raises, nothing stays registered."""
    cell = new_cell(namespace, what, args, name, mailbox, inline, None, transparent, stem)
    if cell.body.begins_early:
        context = copy_context()  # The factory runs as the new actor, in a context that the actor keeps.
        context.run(_begin_unsupervised, cell, needs, context)
    else:
        _register_and_start(cell, needs, None)
    return cell


def start_child_now(cell: Cell, context: Context) -> None:
    """Start a registered actor in a new `context`. If it can be dormant, its factory runs within this call."""
    factory = cell.body.factory
    if isinstance(factory, type) and cell.body.inline and cell.system.dormant_.suits(factory):
        context.run(_begin_supervised, cell, context)
    else:
        context.run(start_task, cell)


def new_cell(
    namespace: ChildNamespace,
    what: Any,
    args: tuple[Any, ...],
    name: str | None,
    mailbox: Mailbox | None,
    inline: bool | None,
    supervisor: ChildSupervisor | None,
    transparent: bool = False,
    stem: str | None = None,
) -> Cell:
    """Create an actor that is not yet registered.

    A supervisor must then call `ChildNamespace.add`, and `start_task` or `start_child_now`, while it is protected from
    `KeyboardInterrupt`.
    """
    system = namespace.system
    body = body_of(what, args, system.inline if inline is None else inline and system.inline)
    body.transparent = transparent
    group = namespace.group()
    return Cell(
        namespace.free_name(name, stem or body.name), namespace, body, mailbox_of(what, mailbox), supervisor, group
    )


def _begin_unsupervised(cell: Cell, needs: Iterable[AnyRef], context: Context) -> None:
    spawner = CURRENT.get()
    CURRENT.set(cell)
    try:
        cell.body.begin(cell)
    except BaseException as exc:
        raise_start_failed(cell, exc, spawner)
        raise
    _register_and_start(cell, needs, context)


def raise_start_failed(cell: Cell, raised: BaseException, spawner: Cell | None) -> None:
    """Raise `StartFailed` for what a factory has raised, or return if that is no ordinary error."""
    if isinstance(error := with_ordinary_errors(raised), Exception):
        cell.system.count_crash(cell, error)
        report_received(error, spawner)
        raise StartFailed(cell.path, error) from error


@enable_ki_protection
def _register_and_start(cell: Cell, needs: Iterable[AnyRef], context: Context | None) -> None:
    """`context` is that of the instance, or None if the actor has none yet."""
    if needs:
        declare_needs(cell, tuple(checked_cell_of(ref, "needs").stop_target for ref in needs))
    cell.namespace.add(cell)
    if context is None:
        start_task(cell)
    else:
        continue_start(cell, context)


def _begin_supervised(cell: Cell, context: Context) -> None:
    CURRENT.set(cell)
    clear_trace_context()
    try:
        _run_factory(cell)
    except BaseException as exc:  # noqa: ASYNC103 (its task raises it, as if the factory had run there)
        cell.inline_error = cast("Exception", exc)
        start_task(cell)
    else:
        continue_start(cell, context)


@disable_ki_protection
def _run_factory(cell: Cell) -> None:
    """Create the instance. Ctrl-C can interrupt a slow factory, as it could in the actor's own task."""
    cell.body.begin(cell)


def continue_start(cell: Cell, context: Context) -> None:
    """Start an actor that has its instance. Without a `started` hook, it is ready before any task of its own runs."""
    if cell.system.census is not None:
        cell.system.census.begun(cell)
    if cell.system.dormant_.adopt(cell, context):
        cell.ready()
        return
    start_task(cell)
    if not cell.body.may_await_on_entry(cell, True):
        cell.ready()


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
        report_received(cause, CURRENT.get())
        if isinstance(cause, StartFailed | SystemStopped):
            raise cause  # a child's failed start: do not wrap it again at each level
        if cause is None:
            if cell.system.stopping.is_set():
                raise SystemStopped(cell.system.name)
            cause = ActorStopped(cell.path, cell.exit)
        raise StartFailed(cell.path, cause) from cause


async def _wait_ready(cell: Cell) -> None:
    """Wait until the first start succeeds or the actor terminates. This is a checkpoint."""
    if cell.is_ready:
        if cell.system.slice.dispatcher.has_waiting_receiver():  # The rounds of a start in a task; see `_dormant`.
            await trio.lowlevel.checkpoint()
            await trio.lowlevel.checkpoint()
        await trio.lowlevel.checkpoint()
    while cell.instance == "never_started" and cell.exit is None:
        await cell.wait_change()


def _log_failed_start(cell: Cell) -> None:
    """Log a failure that cannot be raised as `StartFailed`, because the spawner was cancelled."""
    if not cell.is_ready and cell.exit is not None and cell.exit.failed:
        cell.system.log_(cell, logging.ERROR, "failed to start: %r", cell.exit.cause, error=cell.exit.cause)
