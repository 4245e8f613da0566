"""The actor that stands for one in a process of its own."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Any, Final, cast, final

import trio

from actors._errors import ActorError, StartFailed
from actors.node._errors import DeliveryUnknown, NodeLost, NodeStopped, NotDelivered, ProcessDied, ProcessOverran
from actors.node._proxy._proxy import GRACE, StandIn
from lifecycle import LifecycleError, Outcomes, ShutdownReport

from ._controller import End, GetReport, LetGo, Warden
from ._handle import Process
from ._main import WARDEN

if TYPE_CHECKING:
    from actors._core._message import Exit
    from actors._core._ref import Ref
    from actors.node._proxy._forwarding import ForwardedMessage
    from actors.node._remoting._remote_cell import RemoteBox
    from lifecycle import StopMode

GOES_ON: Final = (None, "drain")
"""What an actor may have been told that still wants a process: it may have to finish its mailbox."""

_log = logging.getLogger("tenure.actors.node")


@final
class ProcessStandIn(StandIn):
    """Its life is that of the process."""

    def __init__(self, body: Any, args: tuple[Any, ...], ahead: int, overrun: float) -> None:
        super().__init__(ahead)
        self._body = body
        self._args = args
        self._overrun = overrun
        self._process: Process | None = None
        self._there: Ref[Any] | None = None
        self._warden: Ref[End | LetGo | GetReport] | None = None
        self._arriving = trio.CancelScope()
        self._looking = trio.CancelScope()
        self._buried = trio.Event()
        self._report: bytes | None = None
        self._fault: ProcessOverran | None = None

    # -- its begin

    async def arrive(self, nursery: trio.Nursery) -> Ref[Any] | None:
        cell = self.cell
        self._nursery = nursery
        self._accounts = self.context.service.group  # made now, since none can be made while the system ends
        self._process = process = await Process.start(cell.name, cell.system, cell.system.within_)
        await nursery.start(self._accompany, process)
        node = process.node
        nursery.start_soon(self._look_for_end)
        try:
            with self._arriving:
                await node.wait_for(process.name)
                self._warden = await node.find(WARDEN, Warden, at=process.name)
                self._there = await node.spawn_on(process.name, self._body, *self._args, name=cell.name)
                nursery.start_soon(self._hear_report)
                return self._there
        except StartFailed as error:
            raise error.cause from None
        except (DeliveryUnknown, NodeLost, NodeStopped, NotDelivered):
            pass  # it has died
        finally:
            self._looking.cancel()
        if self.cell.ending not in GOES_ON:
            return None
        await self._buried.wait()
        raise self._death()

    async def _look_for_end(self) -> None:
        """Told to end, it does not wait until the actor there has started."""
        with self._looking:
            while self.cell.ending in GOES_ON:
                await self.cell.box.park()
            self._arriving.cancel()

    async def _accompany(self, process: Process, *, task_status: trio.TaskStatus[None]) -> None:  # noqa: ASYNC128
        """From the first word to the last, whatever is cancelled meanwhile."""
        with trio.CancelScope(shield=True):
            await process.carry(task_status)
            await process.bury(GRACE)
            self.over = True
            self._buried.set()
            self._arriving.cancel()
            self.cell.box.wake()

    async def _hear_report(self) -> None:
        assert self._warden is not None
        with trio.CancelScope(shield=True):
            try:
                self._report = await self._warden.ask(GetReport())
            except ActorError:
                pass  # it has died

    # -- requests that nobody waits for any more

    def abandoned(self, errand: ForwardedMessage) -> None:
        assert self._there is not None
        parked = errand.parked
        self._there.box_.cell.on_ask_abandoned(errand)
        if parked:
            errand.end()  # it has never left
        else:
            self._nursery.start_soon(self._see_off, errand)

    async def _see_off(self, errand: ForwardedMessage) -> None:
        """Wait until it is out of hand there; if that takes too long, end the process."""
        with trio.CancelScope(shield=True, deadline=trio.current_time() + self._overrun) as patience:
            if not await self._is_leaving(errand):
                errand.end()
        if patience.cancelled_caught and not self.over and self._process is not None:
            self._fault = ProcessOverran(self.cell.path, type(errand.message), self._overrun)
            self._process.kill()

    def doubted(self, errand: ForwardedMessage, error: Exception) -> None:
        self._nursery.start_soon(self._weigh, errand, error)

    async def _weigh(self, errand: ForwardedMessage, error: Exception) -> None:
        with trio.CancelScope(shield=True):
            if not await self._is_leaving(errand):
                errand.end(error)

    async def _is_leaving(self, errand: ForwardedMessage) -> bool:
        """Whether the actor there is ending. Answered when it does not have that message in hand."""
        assert self._warden is not None
        assert self._there is not None
        # It must not overtake the request itself.
        cast("RemoteBox", self._warden.box_).bulk = cast("RemoteBox", self._there.box_).bulk
        try:
            return await self._warden.ask(LetGo(errand.serial))
        except ActorError:
            return True

    # -- its end

    def tell_end(self, mode: StopMode) -> None:
        self._nursery.start_soon(self._tell_end, mode, self.cell.group.deadline.work)

    async def _tell_end(self, mode: StopMode, until: float) -> None:
        assert self._warden is not None
        with trio.CancelScope(shield=True, deadline=until):
            try:
                await self._warden.ask(End(mode))
            except ActorError:
                pass  # it has ended

    async def depart(self) -> None:
        process = self._process
        if process is None:
            return
        if not self.over:
            with trio.CancelScope(shield=True, deadline=self.last_moment()) as patience:
                if self._there is not None:
                    await self._tell_end("kill", patience.deadline)
                    await self._buried.wait()
            process.kill()
        with trio.CancelScope(shield=True):
            await self._buried.wait()
        self._note_report(process)

    def _note_report(self, process: Process) -> None:
        """Let the report of the process be a part of this actor's."""
        if self._report is not None:
            try:
                self._accounts.ended.note_report(ShutdownReport.from_json(self._report))
            except LifecycleError:
                _log.exception("%s: the shutdown report of %r cannot be read", self.cell.path, process)
        elif self._there is not None and self.cell.ending is not None and self._fault is None:
            late = self.cell.group.deadline.is_past_work(trio.current_time())
            what = f"process {process.pid} of {self.cell.path} gave no report in time, and was killed"
            outcomes = Outcomes(aborted=1, timed_out=int(late))
            self._accounts.ended.note_report(
                ShutdownReport(process.name, outcome="killed", outcomes=outcomes, annotations=(what,))
            )

    def loss(self, exit_: Exit) -> Exception | None:
        return self._fault or self._death()

    def _death(self) -> ProcessDied:
        assert self._process is not None
        return ProcessDied(self.cell.path, self._process.pid, self._process.status)
