"""An owner process, which serves one slot."""

from __future__ import annotations

import signal
import socket
from collections.abc import Callable
from itertools import takewhile
from typing import TYPE_CHECKING, Any, Final, cast, final

import attrs
import trio

from actors._core._actor import Actor
from actors._core._handlers import handles
from actors._core._message import Exit, Request, Terminated
from actors._supervision._backoff import Backoff
from actors._supervision._child import Child
from actors._supervision._policy import one_for_one
from actors.tubes._datadir._directory import claim_slot, slot_path
from actors.tubes._datadir._fence import files_within
from actors.tubes._jobs._pauses import PauseFiles
from actors.tubes._jobs._tube import DEFAULT
from actors.tubes._limits import JobMemory
from actors.tubes._owner._messages import Answer, OwnerLost, TubeFigures
from actors.tubes._owner._owner import Owner
from actors.tubes._owner._slot import LogLocation, Slot
from actors.tubes._wal._settings import LogSettings
from transport.beanstalk import Put

from ._ipc_codec import HEAD, pack_answer, pack_event, unpack_message
from ._ipc_connection import IpcConnection
from ._shared_memory import LIFE, SharedCounters, SharedIdSequences
from ._worker_config import WorkerConfig, owner_name

if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import Path

    from actors._core._ref import AnyRef, Ref
    from actors._core._reply import Later
    from actors.tubes._datadir._ids import IdSequences
    from actors.tubes._datadir._topology import Topology
    from actors.tubes._jobs._tube import ClientState
    from actors.tubes._owner._messages import SessionEvent
    from lifecycle import DirectoryLock, FileLayer
    from transport.beanstalk import Command

RECONNECT_GRACE: Final = 10.0
"""Seconds that a restarted owner keeps the pause of an empty tube for frontends that have not reconnected yet."""


@final
class SlotPlace:
    """An owner process's view of the data directory, whose lock the main process holds."""

    def __init__(self, files: FileLayer, path: Path, topology: Topology) -> None:
        self.files = files
        self.path = path
        self.topology = topology

    def slot(self, number: int) -> Path:
        """See `DataDirectory.slot`."""
        return slot_path(self.path, number)

    def claim(self, slot: int) -> DirectoryLock:
        """See `DataDirectory.claim`."""
        return claim_slot(self.files, self.path, slot)


@final
class SessionProxy:
    """A substitute for the ref of a session in a frontend process."""

    __slots__ = ("_line", "_number", "alive")

    def __init__(self, line: IpcConnection, number: int) -> None:
        self._line = line
        self._number = number
        self.alive: bool = True

    def tell_quietly_(self, event: SessionEvent) -> bool:
        """See `Ref.tell_quietly_`. `OwnerLost` is not sent: the frontend infers it from the disconnect."""
        if self.alive and not isinstance(event, OwnerLost):
            self._line.post(HEAD.pack(0, self._number), pack_event(event))
        return self.alive


class FarOwner(Owner):
    """An owner for sessions in other processes. It dispatches IPC requests directly, bypassing its mailbox."""

    def __init__(
        self,
        slot: Slot,
        board: SharedCounters,
        numbers: SharedIdSequences,
        door: trio.socket.SocketType,
        fingerprint: bytes,
    ) -> None:
        super().__init__(slot)
        self._board = board
        self._numbers = numbers
        self._door = door
        self._fingerprint = fingerprint
        self._reply: Callable[[Answer | TubeFigures], None] | None = None
        """Sends the reply to the current request."""

    async def started(self) -> None:
        await super().started()
        self._generation = self._board.take(LIFE) + 1  # must increase across process restarts too
        self.context.start_soon(self._welcome)

    def _restore_clients(self) -> None:
        """The frontends restore their clients when they reconnect; see `OwnerProxy`."""
        self._slot.clients.clear()
        self.context.start_soon(self._drop_unused_pauses)

    async def _drop_unused_pauses(self) -> None:
        await trio.sleep(RECONNECT_GRACE)
        self._store.drop_unused_pauses()

    async def _welcome(self) -> None:
        while True:
            connection, _ = await self._door.accept()
            self.context.start_soon(self._serve, IpcConnection(socket.socket(fileno=connection.detach())))

    async def _serve(self, line: IpcConnection) -> None:
        """Serve one frontend until it disconnects, then remove its sessions."""
        sessions: dict[int, SessionProxy] = {}
        is_known = False

        def take(letter: bytes) -> None:
            nonlocal is_known
            if is_known:
                self._take(line, sessions, letter)
            elif letter == self._fingerprint:
                is_known = True
                line.post(letter)
            else:
                line.hang_up()

        await line.run(take)
        for session in sessions.values():
            self._part(session)

    def _take(self, line: IpcConnection, sessions: dict[int, SessionProxy], letter: bytes) -> None:
        serial, number = HEAD.unpack_from(letter)
        if not serial:
            self._part(sessions.pop(number))
            return
        session = sessions.get(number)
        if session is None:
            session = SessionProxy(line, number)
            if number:
                sessions[number] = session
        asked = unpack_message(letter[HEAD.size :], cast("Ref[SessionEvent]", session))

        def reply(answer: Answer | TubeFigures) -> None:
            guest = self._guests.get(cast("AnyRef", session))
            line.post(HEAD.pack(serial, 0), pack_answer(answer, holds=guest is not None and bool(guest.reserved)))

        self._reply = reply
        answer: Answer | TubeFigures | Later[Any] = self.handlers_.sync_handlers[type(asked)](self, asked)
        if self._numbers.kept:
            self._numbers.give_back()
        if isinstance(answer, (Answer, TubeFigures)):
            reply(answer)

    def _carry_out(self, guest: ClientState, commands: Iterable[Command], late: float) -> Answer:
        if isinstance(commands, list):  # the whole batch was admitted, so take its IDs under one lock
            self._numbers.has(len(list(takewhile(_is_put, commands))))
        return super()._carry_out(guest, commands, late)

    def _part(self, session: SessionProxy) -> None:
        session.alive = False
        self.session_ended(Terminated(cast("AnyRef", session), Exit("stopped")))

    def watch(self, session: Ref[SessionEvent]) -> None:
        """Do nothing: the IPC connection reports when a session ends."""

    def defer(self, msg: Request[Any]) -> Any:
        """See `Owner.defer`."""
        assert self._reply is not None
        return _Later(self._reply)


@final
@attrs.frozen
class _Later:
    """The IPC equivalent of `Later`: a deferred reply."""

    set: Callable[[Answer | TubeFigures], None]


def _is_put(command: Command) -> bool:
    return type(command) is Put


@attrs.frozen
class GetSlot(Request[int]):
    """A request for the slot number."""


class OwnerProcess(Actor[GetSlot]):
    """The root actor of an owner process. It is ready once the owner has recovered its jobs."""

    def __init__(self, plan: WorkerConfig, number: int) -> None:
        self._plan = plan
        self._number = number
        self._log: LogLocation | None = None

    async def started(self) -> None:
        signal.signal(signal.SIGUSR1, signal.SIG_IGN)  # a service manager may send the drain signal to every process
        plan, number = self._plan, self._number
        board = SharedCounters(plan.place, plan.frontends)
        topology = plan.read_topology()
        if plan.directory is not None:
            files = files_within(board.fence(plan.token))
            place: Any = SlotPlace(files, plan.place.__class__(plan.directory), topology)
            self._log = LogLocation(place, number, LogSettings(plan.policy(), plan.file_size))
        permanent = (DEFAULT,) if number == topology.slot_of(DEFAULT) else ()
        numbers = SharedIdSequences(board)
        limit = plan.max_memory
        memory = None if limit is None else JobMemory(limit, board.memory_usage(topology.slots), number)
        pauses = PauseFiles(plan.place / f"pauses-{number}", trio.current_time())
        slot = Slot(number, cast("IdSequences", numbers), permanent, self._log, memory, plan.max_reserves, pauses)
        address = plan.place / owner_name(number)
        address.unlink(missing_ok=True)  # left by a previous process
        door = trio.socket.socket(trio.socket.AF_UNIX)
        await door.bind(str(address))
        door.listen(plan.frontends)
        strategy = one_for_one(max_restarts=10, within=10, backoff=Backoff(0.05, max=1))
        owner = Child(FarOwner, slot, board, numbers, door, topology.fingerprint, name="owner")
        await self.context.supervise(strategy, owner)

    @handles(GetSlot)
    def get_slot(self, msg: GetSlot) -> int:
        """See `GetSlot`."""
        return self._number
