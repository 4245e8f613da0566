"""What the process of an actor says and hears of the process itself: when to end, and how it has ended."""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING, Any, ClassVar, Literal, final

import attrs
import trio

from actors._core._actor import Actor
from actors._core._handlers import handles
from actors._core._message import Request
from actors._mailbox._settings import Mailbox
from actors._supervision._child import Child
from actors._supervision._policy import one_for_one
from lifecycle._util._released_name import released_as

if TYPE_CHECKING:
    from actors._core._cell import Cell
    from actors._core._ref import Ref
    from actors._core._reply import Later
    from actors._core._system import System
    from actors.node._remoting._spawn_spec import SpawnSpec

POLL_INTERVAL = 0.02
"""Seconds between two looks at a request that nobody waits for any more, but which may not be cancelled."""


@attrs.frozen
class End(Request[None]):
    """The actor is to end. The deadline of the request is that of the whole process."""

    shield: ClassVar[bool] = True

    mode: Literal["stop", "drain", "kill"]


@released_as("LetGo")
@attrs.frozen
class AwaitCancellation(Request[bool]):
    """Answered when the actor has no longer in hand the request with this number, which was cancelled before. Says
    whether the actor has ended, or is about to."""

    serial: int


@attrs.frozen
class GetReport(Request[bytes]):
    """Answered when all actors of the process have ended: with their shutdown report, as JSON."""

    shield: ClassVar[bool] = True


@released_as("Warden")
@final
class ProcessController(Actor[End | AwaitCancellation | GetReport]):
    """Starts the one actor that the process is for, in the system `inside`, and ends that system."""

    mailbox = Mailbox(limit=100_000)

    def __init__(self, inside: System) -> None:
        self._inside = inside
        self._actor: Cell | None = None
        self._reports: list[Later[bytes]] = []
        self.actor_started = trio.Event()
        """Set when the actor runs."""

    async def spawn(self, spec: SpawnSpec, args: tuple[object, ...], name: str) -> Ref[Any]:
        """Start the actor. It is never started again here: who has asked for it decides."""
        supervisor = await self._inside.supervise(one_for_one())
        child = Child[Any](spec.body, *args, name=name, restart="temporary", mailbox=Mailbox(limit=100_000))
        ref = await supervisor.start(child)
        self._actor = ref.box_.cell
        self.actor_started.set()
        return ref

    async def wait_actor_stopped(self) -> None:
        """Wait until the actor has come, and has ended."""
        await self.actor_started.wait()
        assert self._actor is not None
        await self._actor.wait_ended()

    def report(self, text: str) -> None:
        """Everything has ended."""
        for later in self._reports:
            later.set(text.encode())

    @handles(End)
    def end(self, msg: End) -> None:
        """See `End`."""
        left = self.context.deadline - trio.current_time()
        if self._actor is not None:
            self._actor.end(msg.mode)
        if left < inf:
            self._inside.group.freeze(left, "the parent process requested shutdown")
            self._inside.drain()
        if msg.mode == "kill":
            self._inside.kill()

    @handles(AwaitCancellation)
    async def await_cancellation(self, msg: AwaitCancellation) -> bool:
        """See `AwaitCancellation`."""
        actor = self._actor
        while actor is not None and _is_processing(actor, msg.serial):  # noqa: ASYNC110 (nobody tells of it)
            await trio.sleep(POLL_INTERVAL)
        return actor is None or actor.is_leaving or actor.state != "running"

    @handles(GetReport)
    def get_report(self, msg: GetReport) -> Later[bytes]:
        """See `GetReport`."""
        later = self.context.later(msg)
        self._reports.append(later)
        return later


def _is_processing(cell: Cell, serial: int) -> bool:
    item = cell.current
    if cell.exit is not None or item is None:
        return False
    _, _, ask = item
    return getattr(ask, "serial", 0) == serial
