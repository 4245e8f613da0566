"""Admin actions: stop or restart an actor."""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal, TypeAlias

from actors._supervision._supervisor import RestartWanted
from lifecycle._util._logs import get_logger
from lifecycle._util._struct import Struct

if TYPE_CHECKING:
    from actors._core._system import System

AdminAction: TypeAlias = Literal["stop", "restart"]

_log = get_logger("tenure.page")


class AdminRequest(Struct, frozen=True, forbid_unknown_fields=True):
    """The JSON body of an admin request."""

    path: str


class ActionRejected(Exception):
    """An admin action that cannot be applied. `status` is the HTTP status to return."""

    def __init__(self, status: int, why: str) -> None:
        super().__init__(why)
        self.status = status


def apply_action(system: System, action: AdminAction, path: str) -> None:
    """Request a stop or restart after the actor's current message, without waiting. Raises `ActionRejected`."""
    cell = system.root.find(path)
    if cell is None:
        raise ActionRejected(404, f"No such actor: {path}")
    if action == "stop":
        cell.end("stop")
    else:
        supervisor = cell.supervisor
        if supervisor is None:
            raise ActionRejected(409, f"{path} has no supervisor to restart it")
        if not supervisor.can_restart(cell):
            raise ActionRejected(409, f"Cannot restart {path}: it is temporary or not running")
        supervisor.context.cell_.mailbox.post(RestartWanted(cell))
    _log.warning("%s: %s of %s requested through the dashboard", system.name, action, path, extra={"actor": path})
