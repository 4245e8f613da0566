"""The short form of `start_cell`, for the dormant actors of which a program may spawn thousands.

Most steps of `start_cell` serve another kind of actor or an optional feature, and calling them only to find that out
is a third of the cost of this spawn. So once it has started a dormant actor, `start_dormant` skips those steps for the
other actors of that class. The cell is the same (`test_both_forms_of_a_spawn_give_the_same_actor`).
"""

import weakref
from contextvars import copy_context
from typing import Any, Final

from trio.lowlevel import Task, enable_ki_protection

from actors._mailbox._settings import Mailbox
from actors._model.telemetry._tracing import clear_trace_context

from ._body import ClassBody, check_no_handler_is_replaced
from ._cell import Cell
from ._current import CURRENT, current_cell
from ._ref import Ref
from ._runner._dormant import mark_step
from ._start import continue_start, raise_start_failed
lazy from ._actor import Actor
lazy from ._namespace import ChildNamespace

MAX_CLASSES: Final = 256
"""The maximum size of `DormantActors.plain_classes`, for a program that keeps creating classes."""


def note_dormant(cell: Cell) -> None:
    """Record that `start_cell` has made this actor dormant, so that its class may be able to use the short form."""
    factory, classes = cell.body.factory, cell.system.dormant_.plain_classes
    is_plain_class = type(factory) is type and cell.body.factory.__new__ is object.__new__
    if is_plain_class and cell.system.tracer is None:  # A tracer wraps the handlers.
        if len(classes) >= MAX_CLASSES:
            classes.clear()
        classes[weakref.ref(factory)] = cell.body.name


def start_dormant(
    namespace: ChildNamespace, what: Any, args: tuple[Any, ...], name: str | None, mailbox: Mailbox | None, task: Task
) -> Cell | None:
    """Start an actor from the running `task`, or do nothing and return None if it needs `start_cell`."""
    system = namespace.system
    if type(what) is not type or (stem := system.dormant_.plain_classes.get(weakref.ref(what))) is None:
        return None
    actor_class: type[Actor[Any]] = what
    spec = actor_class.mailbox if mailbox is None else mailbox
    if type(spec) is not Mailbox or spec.budget is not None:
        return None
    if namespace.cell is not None or (group := system.group).state != "open":
        group = namespace.group()
    cell = Cell(namespace.free_name(name, stem), namespace, body := ClassBody(what, args, True), spec, None, group)
    cell.spawn_step = mark_step(task)
    cell.vars = context = copy_context()
    cell.ref_ = Ref(cell.mailbox)
    context.run(_begin, cell, body)
    return cell


def _begin(cell: Cell, body: ClassBody) -> None:
    """Do the work of `ClassBody.begin`, as the new actor."""
    spawner = current_cell()
    CURRENT.set(cell)
    cell.generation = 1
    try:
        cell.target = target = body.factory(*body.args)
        check_no_handler_is_replaced(target)
        body.actor_class, table = type(target), target.handlers_
        cell.sync_handlers, cell.async_handlers = table.sync_handlers, table.async_handlers
        target.context = cell.context_ = cell.system.new_context_(cell)
    except BaseException as exc:
        raise_start_failed(cell, exc, spawner)
        raise
    _register(cell, target)


@enable_ki_protection
def _register(cell: Cell, target: Actor[Any]) -> None:
    """Do the work of `DormantActors.adopt`, or leave that to `continue_start` if it has more to consider."""
    box, namespace = cell.mailbox, cell.namespace
    namespace.add(cell)
    if not box.is_gated and namespace.term is None and cell.system.census is None:
        if type(target) is cell.body.factory and target.inline:  # Its initializer can change both.
            box.inline = cell.sync_handlers
        if box.make_dormant():
            clear_trace_context()
            cell.runner, cell.instance, cell.state = "dormant", "started", "running"
            return
    continue_start(cell, cell.vars)
