"""The actor that stands for one in a process of its own."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Any, Final, cast, final

import trio

from actors._errors import ActorError, StartFailed
from actors.node._errors import DeliveryUnknown, NodeLost, NodeStopped, NotDelivered, ProcessDied, ProcessOverran
from actors.node._proxy._proxy import KILL_GRACE, ProxyActor
from lifecycle import LifecycleError, Outcomes, ShutdownReport
from lifecycle._util._released_name import released_as

from ._controller import AwaitCancellation, End, GetReport, ProcessController
from ._handle import ActorProcess
from ._main import CONTROLLER

if TYPE_CHECKING:
    from actors._core._message import Exit
    from actors._core._ref import Ref
    from actors.node._proxy._forwarding import ForwardedMessage
    from actors.node._remoting._remote_cell import RemoteQueue
    from lifecycle import StopMode

NEEDS_PROCESS: Final = (None, "drain")
"""What an actor may have been told that still wants a process: it may have to finish its mailbox."""

_log = logging.getLogger("tenure.actors.node")


@released_as("ProcessStandIn")
@final
class ProcessProxy(ProxyActor):
    """Its life is that of the process."""

    def __init__(self, body: Any, args: tuple[Any, ...], ahead: int, overrun: float) -> None:
        super().__init__(ahead)
        self._body = body
        self._args = args
        self._overrun = overrun
        self._process: ActorProcess | None = None
        self._remote: Ref[Any] | None = None
        self._controller: Ref[End | AwaitCancellation | GetReport] | None = None
        self._start_scope = trio.CancelScope()
        self._stop_watch_scope = trio.CancelScope()
        self._reaped = trio.Event()
        self._report: bytes | None = None
        self._fault: ProcessOverran | None = None

    # -- its begin

    async def start_remote(self, nursery: trio.Nursery) -> Ref[Any] | None:
        cell = self.cell
        self._nursery = nursery
        self._report_group = self.context.service.group  # made now, since none can be made while the system ends
        self._process = process = await ActorProcess.start(cell.name, cell.system, cell.system.within_)
        await nursery.start(self._monitor, process)
        node = process.node
        nursery.start_soon(self._cancel_start_on_stop)
        try:
            with self._start_scope:
                await node.wait_for(process.name)
                self._controller = await node.find(CONTROLLER, ProcessController, at=process.name)
                self._remote = await node.spawn_on(process.name, self._body, *self._args, name=cell.name)
                nursery.start_soon(self._fetch_report)
                return self._remote
        except StartFailed as error:
            raise error.cause from None
        except (DeliveryUnknown, NodeLost, NodeStopped, NotDelivered):
            pass  # it has died
        finally:
            self._stop_watch_scope.cancel()
        if self.cell.ending not in NEEDS_PROCESS:
            return None
        await self._reaped.wait()
        raise self._exit_error()

    async def _cancel_start_on_stop(self) -> None:
        """Told to end, it does not wait until the actor there has started."""
        with self._stop_watch_scope:
            while self.cell.ending in NEEDS_PROCESS:
                await self.cell.box.park()
            self._start_scope.cancel()

    async def _monitor(self, process: ActorProcess, *, task_status: trio.TaskStatus[None]) -> None:  # noqa: ASYNC128
        """From the first word to the last, whatever is cancelled meanwhile."""
        with trio.CancelScope(shield=True):
            await process.carry(task_status)
            await process.reap(KILL_GRACE)
            self.remote_stopped = True
            self._reaped.set()
            self._start_scope.cancel()
            self.cell.box.wake()

    async def _fetch_report(self) -> None:
        assert self._controller is not None
        with trio.CancelScope(shield=True):
            try:
                self._report = await self._controller.ask(GetReport())
            except ActorError:
                pass  # it has died

    # -- requests that nobody waits for any more

    def abandoned(self, forwarded: ForwardedMessage) -> None:
        assert self._remote is not None
        parked = forwarded.parked
        self._remote.box_.cell.on_ask_abandoned(forwarded)
        if parked:
            forwarded.end()  # it has never left
        else:
            self._nursery.start_soon(self._enforce_overrun, forwarded)

    async def _enforce_overrun(self, forwarded: ForwardedMessage) -> None:
        """Wait until it is out of hand there; if that takes too long, end the process."""
        with trio.CancelScope(shield=True, deadline=trio.current_time() + self._overrun) as patience:
            if not await self._is_leaving(forwarded):
                forwarded.end()
        if patience.cancelled_caught and not self.remote_stopped and self._process is not None:
            self._fault = ProcessOverran(self.cell.path, type(forwarded.message), self._overrun)
            self._process.kill()

    def on_possible_exit(self, forwarded: ForwardedMessage, error: Exception) -> None:
        self._nursery.start_soon(self._confirm_exit, forwarded, error)

    async def _confirm_exit(self, forwarded: ForwardedMessage, error: Exception) -> None:
        with trio.CancelScope(shield=True):
            if not await self._is_leaving(forwarded):
                forwarded.end(error)

    async def _is_leaving(self, forwarded: ForwardedMessage) -> bool:
        """Whether the actor there is ending. Answered when it does not have that message in hand."""
        assert self._controller is not None
        assert self._remote is not None
        # It must not overtake the request itself.
        cast("RemoteQueue", self._controller.box_).bulk = cast("RemoteQueue", self._remote.box_).bulk
        try:
            return await self._controller.ask(AwaitCancellation(forwarded.serial))
        except ActorError:
            return True

    # -- its end

    def request_stop(self, mode: StopMode) -> None:
        self._nursery.start_soon(self._send_stop, mode, self.cell.group.deadline.work)

    async def _send_stop(self, mode: StopMode, until: float) -> None:
        assert self._controller is not None
        with trio.CancelScope(shield=True, deadline=until):
            try:
                await self._controller.ask(End(mode))
            except ActorError:
                pass  # it has ended

    async def close_remote(self) -> None:
        process = self._process
        if process is None:
            return
        if not self.remote_stopped:
            with trio.CancelScope(shield=True, deadline=self.cleanup_deadline()) as patience:
                if self._remote is not None:
                    await self._send_stop("kill", patience.deadline)
                    await self._reaped.wait()
            process.kill()
        with trio.CancelScope(shield=True):
            await self._reaped.wait()
        self._attach_report(process)

    def _attach_report(self, process: ActorProcess) -> None:
        """Let the report of the process be a part of this actor's."""
        if self._report is not None:
            try:
                self._report_group.ended.note_report(ShutdownReport.from_json(self._report))
            except LifecycleError:
                _log.exception("Actor %s: cannot parse the shutdown report of %r", self.cell.path, process)
        elif self._remote is not None and self.cell.ending is not None and self._fault is None:
            late = self.cell.group.deadline.is_past_work(trio.current_time())
            what = f"process {process.pid} of {self.cell.path} sent no shutdown report in time and was killed"
            outcomes = Outcomes(aborted=1, timed_out=int(late))
            self._report_group.ended.note_report(
                ShutdownReport(process.name, outcome="killed", outcomes=outcomes, annotations=(what,))
            )

    def loss_error(self, exit_: Exit) -> Exception | None:
        return self._fault or self._exit_error()

    def _exit_error(self) -> ProcessDied:
        assert self._process is not None
        return ProcessDied(self.cell.path, self._process.pid, self._process.status)
