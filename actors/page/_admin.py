"""What the admin token allows: to stop and to restart an actor."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Literal, TypeAlias

from actors._supervision._supervisor import RestartWanted
from lifecycle._util._struct import Struct

if TYPE_CHECKING:
    from actors._core._system import System

OrderName: TypeAlias = Literal["stop", "restart"]

_log = logging.getLogger("tenure.page")


class Target(Struct, frozen=True, forbid_unknown_fields=True):
    """The body of an order."""

    path: str


class OrderRefused(Exception):
    """The order cannot be carried out. `status` is that of the answer, the text says why."""

    def __init__(self, status: int, why: str) -> None:
        super().__init__(why)
        self.status = status


def carry_out(system: System, order: OrderName, path: str) -> None:
    """Tell the actor to stop after the message in hand, or its supervisor to start it anew. Sync; what follows takes
    its time. Raises `OrderRefused`."""
    cell = system.root.find(path)
    if cell is None:
        raise OrderRefused(404, f"there is no actor {path}")
    if order == "stop":
        cell.end("stop")
    else:
        supervisor = cell.supervisor
        if supervisor is None:
            raise OrderRefused(409, f"{path} has no supervisor that could start it again")
        if not supervisor.can_restart(cell):
            raise OrderRefused(409, f"{path} does not run now, or is temporary: it is not restarted")
        supervisor.context.cell_.box.post(RestartWanted(cell))
    _log.warning("%s: somebody has ordered a %s of %s", system.name, order, path, extra={"actor": path})
