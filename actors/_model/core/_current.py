"""The context variable that identifies the running actor."""

from contextvars import ContextVar

from lifecycle._util._fork import clear_in_child
lazy from lifecycle import TaskHandle

lazy from ._cell import Cell

CURRENT: ContextVar[Cell | None] = ContextVar("tenure_actor", default=None)
clear_in_child(CURRENT)
"""Set in each actor's task, and inherited by its background tasks."""

current_cell = CURRENT.get

SERVICE_OWNER: ContextVar[Cell | None] = ContextVar("tenure_service_owner", default=None)
"""In a task of `ActorContext.start_service`, its actor."""

CANCELLABLE_TASK: ContextVar[TaskHandle[object] | None] = ContextVar("tenure_cancellable_task", default=None)
"""In a task of `ActorContext.start_soon`, its handle."""
