"""Access to the objects behind a `Ref` or a `System`, for the rest of Tenure.

They are private attributes, so that `help()` and an editor's completion show only the interface of those classes. Code
that runs for each message reads `Ref._mailbox` itself, to save a call.
"""

# pyright: reportPrivateUsage=false

from typing import Any

lazy from actors._model.mailbox._queue import MessageQueue

lazy from ._cell import Cell
lazy from ._ref import Ref
lazy from ._system import System
lazy from ._system_core import SystemCore


def core_of(system: System) -> SystemCore:
    return system._core


def queue_of(ref: Ref[Any]) -> MessageQueue:
    return ref._mailbox


def cell_of(ref: Ref[Any]) -> Cell:
    return ref._mailbox.cell
