"""An actor that a proxy on another node or in the parent process has spawned, and supervises.

Design: The end of an incarnation does not terminate such a *guest*. It reports its exit and keeps its instance, as a
local actor does, until the proxy passes on what its supervisor has decided. Only then is it known which hook is due,
or that the instance continues. A restart spawns a new guest, because a child process may be in any state after a crash.

Rejected: Sending the strategy here. The decision also depends on the siblings, the restart limit and stop requests.
"""

from collections import deque
from contextlib import suppress
from typing import Any, Final, final

from actors._errors import ChildEnded, RestartOrdered
from actors._model.core._losses import LEFT_BY_CRASH
from actors._model.core._message import Exit
from actors._model.core._recovery import failed_in_handler, halt, recovery_of
from actors._model.core._runner._cleanup import EXITS, kill_old_children
from actors._model.core._runner._restart import discard_instance
from actors._model.mailbox._envelopes import is_loss, uncharge
from actors._model.mailbox._queue import NO_HANDLERS
from actors.node._errors import NotSerializable, RemoteFailure
from lifecycle._util._error_observers import report_received
from lifecycle._util._struct import replace
from transport._framing._frame import Frame, Operation
lazy from actors._model.core._cell import Cell
lazy from actors._model.core._cell_state import SupervisorDecision
lazy from actors._model.mailbox._envelopes import MessageEnvelope
lazy from lifecycle import StopMode

from ._error_codec import decode_exit, encode_exit
from ._remote_cell import RemoteAsk
from ._supervision import Order, Status, Supervised
lazy from ._session import PeerSession

_MAX_DECISIONS: Final = 2
"""A proxy sends at most `release` and one further decision about an exit."""

_MODES: Final[dict[str, StopMode]] = {"drained": "drain", "stopped": "stop", "killed": "kill"}


@final
class Guest:
    """The `RemoteSupervisor` of one actor."""

    _cell: Cell

    def __init__(self, session: PeerSession, proxy: Supervised) -> None:
        self._session = session
        self._proxy = proxy
        self.peer: str = session.node
        self.path: str = proxy.path
        """The path of the proxy."""
        self._is_in_child_process = session.local.message_types.process_codec is not None
        self._address = ""
        self._status = Status()
        self._obeyed = self._unreported_losses = 0
        self._first_loss = ""
        self._decisions: deque[Order] = deque(maxlen=_MAX_DECISIONS)
        self._halt_cause: Exception | None = None
        self.awaits_messages: bool = False
        self.is_stopping: bool = False
        self.ends_streams: bool = False

    def attach(self, cell: Cell) -> None:
        self._cell = cell
        cell.generation = self._proxy.generation - 1  # The start counts one more.
        recovery_of(cell).remote_supervisor = self
        cell.system.losses.has_guests = not self._is_in_child_process  # That reports all its losses at its exit.

    def connect(self, address: str) -> None:
        """Begin to report, after the proxy has been sent the actor's address."""
        self._address = address
        self._session.control.supervisions.here[address] = self
        self.send_status()

    # -- reports

    def send_status(self) -> None:
        """Send the latest status, if there is one and a link."""
        if self._address and self._status.number and self._session.outbound is not None:
            self._session.outbound.send_control(Operation.STATUS, self._status, about=self._address)

    def _report(self, **changes: Any) -> None:
        self._status = replace(self._status, number=self._status.number + 1, **changes)
        self.send_status()

    def on_stopping(self, *, is_own_request: bool) -> None:
        ending = self._cell.ending
        self.awaits_messages = is_own_request and ending == "drain"
        if is_own_request and ending != "kill":
            self._report(ending=ending)

    def on_set_aside(self, item: MessageEnvelope) -> None:
        if isinstance(ask := item[2], RemoteAsk) and ask.session is self._session and self._session.link is not None:
            self._session.link.press(Frame(Operation.SET_ASIDE, ask.request_id))

    def on_loss(self, count: int, description: str) -> None:
        if not self._unreported_losses:  # One report serves a burst.
            self._cell.system.timers.call_after(0, self.report_losses)
        self._unreported_losses += count
        self._first_loss = self._first_loss or description

    def report_losses(self) -> None:
        """Send the number of lost messages, if that has grown."""
        if count := self._unreported_losses:
            self._unreported_losses = 0
            self._report(lost=self._status.lost + count, first_loss=self._first_loss)

    def is_from_proxy(self, item: MessageEnvelope) -> bool:
        return isinstance(ask := item[2], RemoteAsk) and ask.session is self._session

    # -- orders

    def obey(self, order: Order) -> None:
        """Carry out an order, unless it is a repetition."""
        if order.number <= self._obeyed:
            return
        self._obeyed, cell = order.number, self._cell
        match order.step:
            case "end_streams":
                self.ends_streams = True
            case "show_stopping":
                self.is_stopping = True
            case "drain":
                self.awaits_messages = False
                cell.mailbox.wake()
            case "halt":
                self._halt_cause = self._cause_in(order)
                if cell.state == "running":
                    halt(cell, self._halt_cause)
            case "interrupt":
                if cell.child_group is not None:
                    cell.child_group.close("kill")
                if cell.scope is not None:
                    cell.interrupt()
            case _:
                self._decisions.append(order)
                cell.changed()

    def _cause_in(self, order: Order) -> Exception:
        cause = None if order.reason is None else decode_exit(order.reason).cause
        if not isinstance(cause, RemoteFailure) or ChildEnded in cause.classes_:
            return ChildEnded(self._cell.name)
        return RestartOrdered(self._cell.path) if RestartOrdered in cause.classes_ else cause

    # -- the end of an incarnation

    async def decide(self, exit_: Exit) -> tuple[SupervisorDecision, Exit]:
        cell = self._cell
        has_work_left = cell.instance != "inbox_ended" or cell.backlog() > 0
        may_continue_drain = cell.is_draining and has_work_left and (exit_.failed or cell.halting)
        if cell.stop_requested and not may_continue_drain:
            cell.supervision = "decided"  # The proxy fails in its place.
            return "end", exit_

        if self._is_in_child_process:
            report_received(exit_.cause)  # A test gets it from the proxy.
        cell.enter("restarting")
        cell.mailbox.inline = NO_HANDLERS
        known_failures = len(cell.failures or ())
        self._report(
            exit=encode_exit(exit_),
            was_handling=failed_in_handler(cell),
            can_resume=cell.body.can_resume(cell),
            has_resources=cell.resources is not None or cell.as_supervisor is not None,
        )
        while (order := await self._next_decision()) is not None and order.step == "release":
            self._return_messages()
            cell.system.timers.cancel_all(cell)
            exit_ = await kill_old_children(cell, exit_)
            self._pass_on_tells()
            self._report(exit=encode_exit(exit_), is_released=True)
        cell.supervision = "decided"

        if order is not None and order.step == "resume":
            cell.failures = (cell.failures or [])[known_failures:]
            recovery_of(cell).decision = "resume"
            if self._halt_cause is not None:  # That order has arrived together with this one.
                halt(cell, self._halt_cause)
            self._report(exit=None, obeyed=order.number)
            return "resume", exit_
        self._return_messages()
        if order is not None and order.step == "restart":
            recovery_of(cell).cause = self._cause_in(order)
            exit_ = await discard_instance(cell, exit_)
        elif order is not None and order.reason is not None and (mode := _MODES.get(order.reason.kind)):
            cell.failures, exit_ = None, EXITS[mode]  # A request to stop has replaced the restart.
            cell.end(mode)
        if order is not None:
            self._pass_on_tells()
        return "end", exit_

    async def _next_decision(self) -> Order | None:
        """Wait for the proxy. Return None if the actor must stop first, as when the session has ended."""
        cell = self._cell
        while not self._decisions:
            # The shutdown of a child process is that of its parent, in which the proxy still decides.
            is_node_leaving = cell.system.is_shutting_down_ and not self._is_in_child_process
            if is_node_leaving or (cell.stop_requested and cell.ending != "drain"):
                return None
            recovery_of(cell).decision = None
            await cell.wait_change()
        return self._decisions.popleft()

    def _return_messages(self) -> None:
        """Refuse the messages that the proxy has sent ahead. It puts them back into its mailbox."""
        cell = self._cell

        def refuse(item: MessageEnvelope) -> None:
            uncharge(item)
            assert item[2] is not None
            item[2].deferred = False  # It has waited in the stash, or for a slot.
            item[2].fail(cell.stopped_error("discarded"))

        if cell.deferred is not None:
            cell.deferred.unstash_all()
        blocked = cell.mailbox.take_blocked(self.is_from_proxy)
        cell.mailbox.remove_all(self.is_from_proxy, refuse)
        for item in blocked:
            refuse(item)

    def _pass_on_tells(self) -> None:
        """Move the tells of other senders, such as the actor itself, to the proxy, which keeps or reports them."""
        cell, proxy = self._cell, self._session.cell(self._proxy.address)
        tells: list[MessageEnvelope] = []
        cell.mailbox.remove_all(lambda item: item[2] is None and is_loss(item), tells.append)
        for item in tells:
            uncharge(item)
            with suppress(NotSerializable):
                if proxy.mailbox.offer_quietly((item[0], cell, None)):
                    continue
            cell.dead_letter(item[0], item[1], "stopped", LEFT_BY_CRASH)
