"""The context variable that identifies the running actor."""

from __future__ import annotations

from contextvars import ContextVar
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._cell import Cell

CURRENT: ContextVar[Cell | None] = ContextVar("tenure_actor", default=None)
"""Set in each actor's task, and inherited by its background tasks."""

current_cell = CURRENT.get
