"""A frontend's proxy for an owner in another process."""

from __future__ import annotations

import socket
from functools import partial
from typing import TYPE_CHECKING, Any, Final, final

import trio
from outcome import Value
from trio.lowlevel import Abort, current_task, reschedule, wait_task_rescheduled

from actors._errors import ActorCrashed
from actors.tubes._errors import AnswerLost
from actors.tubes._owner._messages import AddWaiter, Execute, FindBest, GetStats, OwnerLost, StopUsing
from transport.beanstalk import Ignore, Peek, PeekBuried, PeekDelayed, PeekReady, StatsJob, StatsTube, Use, Watch

from ._ipc_codec import HEAD, pack_message, unpack_event, unpack_reply, unpack_stats
from ._ipc_connection import IpcConnection
from ._worker_config import owner_name

if TYPE_CHECKING:
    from actors.tubes._frontend._router import CommandRouter
    from actors.tubes._owner._messages import OwnerMessage, OwnerReply, OwnerStats, SessionRef

    from ._worker_config import WorkerConfig

IDEMPOTENT_COMMANDS: Final = (Peek, PeekReady, PeekDelayed, PeekBuried, StatsJob, StatsTube, Use, Watch, Ignore)
"""Commands that change no job, and so are safe to retry."""

RECONNECT_INTERVAL: Final = 0.01
"""Seconds between attempts to connect to the owner."""


@final
class OwnerProxy:
    """A substitute for an owner's ref. While the owner is down, requests wait for its restart."""

    def __init__(self, config: WorkerConfig, slot: int) -> None:
        self._socket_path = str(config.place / owner_name(slot))
        self._fingerprint = config.read_topology().fingerprint
        self._slot = slot
        self.routers: dict[SessionRef, CommandRouter] = {}
        """The sessions of this frontend, with the tubes that they use and watch."""
        self._ipc: IpcConnection | None = None
        """None until the handshake completes."""
        self._connected = trio.Event()
        self._generation = 0
        self._serial = 0
        self._waiting: dict[int, tuple[trio.lowlevel.Task, int]] = {}
        """By request ID: the waiting task and the sequence number of its frame."""
        self._numbers: dict[SessionRef, int] = {}
        self._sessions: dict[int, SessionRef] = {}
        """By session number: the sessions that the owner may know."""

    def __repr__(self) -> str:
        return f"<OwnerProxy to owner {self._slot}, {'disconnected' if self._ipc is None else 'connected'}>"

    async def run(self) -> None:
        """Connect to the owner, and reconnect after each disconnect, until cancelled."""
        while True:
            connection = socket.socket(socket.AF_UNIX)
            connection.setblocking(False)
            try:
                connection.connect(self._socket_path)  # a Unix socket connects or fails immediately
            except OSError:
                connection.close()
                await trio.sleep(RECONNECT_INTERVAL)
                continue
            ipc = IpcConnection(connection)
            ipc.post(self._fingerprint)
            await ipc.run(partial(self._on_frame, ipc))
            if self._ipc is ipc:  # otherwise the handshake never completed
                self._on_disconnect(ipc)

    def _on_frame(self, ipc: IpcConnection, frame: bytes) -> None:
        """Handle a frame from the owner. The first frame completes the handshake."""
        if self._ipc is None:
            self._ipc = ipc
            self._restore_clients(ipc)
            self._connected.set()
            return
        serial, number = HEAD.unpack_from(frame)
        if serial:
            waiting = self._waiting.pop(serial, None)
            if waiting is not None:
                reschedule(waiting[0], Value(frame))
        elif number in self._sessions:
            self._sessions[number].tell_quietly_(unpack_event(frame[HEAD.size :]))

    def _restore_clients(self, ipc: IpcConnection) -> None:
        """Tell a restarted owner what connected clients use and watch, ahead of any waiting command."""
        for session, router in self.routers.items():
            if commands := router.registration_commands(self._slot):
                number = self._number_of(session)
                self._serial += 1
                ipc.post(HEAD.pack(self._serial, number), pack_message(Execute(session, 0, commands)))

    def _on_disconnect(self, ipc: IpcConnection) -> None:
        self._ipc, self._connected = None, trio.Event()
        for task, number in self._waiting.values():
            reschedule(task, Value(number <= ipc.left))
        self._waiting.clear()
        lost = OwnerLost(self._slot, self._generation)
        for session in self._sessions.values():
            session.tell_quietly_(lost)
        self._sessions.clear()
        self._numbers.clear()

    async def ask(self, message: OwnerMessage) -> Any:
        """Send a request and return the reply, like `Ref.ask`.

        If the owner dies, unsent and idempotent requests are retried on its successor. Others raise `ActorCrashed`,
        because their outcome is unknown.
        """
        while True:
            while self._ipc is None:
                await self._connected.wait()
            number = 0 if isinstance(message, GetStats) else self._number_of(message.session)
            self._serial = serial = self._serial + 1
            place = self._ipc.post(HEAD.pack(serial, number), pack_message(message))
            self._waiting[serial] = current_task(), place

            def stop_waiting(_: object, serial: int = serial) -> Abort:
                del self._waiting[serial]
                return Abort.SUCCEEDED

            frame = await wait_task_rescheduled(stop_waiting)
            if frame is True and not _is_idempotent(message):
                raise ActorCrashed(f"/{owner_name(self._slot)}", message, AnswerLost(self._slot))
            if not isinstance(frame, bool):  # a bool means a disconnect: True if the request may have been sent
                return self._read(message, frame[HEAD.size :])

    def _number_of(self, session: SessionRef) -> int:
        number = self._numbers.get(session)
        if number is None:
            self._serial = number = self._serial + 1
            self._numbers[session] = number
            self._sessions[number] = session
        return number

    def leave(self, session: SessionRef) -> None:
        """Notify the owner that a session has ended, so that it releases the session's jobs and tubes."""
        number = self._numbers.pop(session, None)
        if number is not None:
            del self._sessions[number]
            assert self._ipc is not None
            self._ipc.post(HEAD.pack(0, number))

    def _read(self, message: OwnerMessage, data: bytes) -> OwnerReply | OwnerStats:
        if isinstance(message, GetStats):
            return unpack_stats(data)
        answer = unpack_reply(data)
        self._generation = answer.generation
        return answer


def _is_idempotent(message: OwnerMessage) -> bool:
    """Return whether a request is safe to retry. Used tubes, watches and waits do not outlive an owner."""
    if isinstance(message, Execute):
        return all(isinstance(command, IDEMPOTENT_COMMANDS) for command in message.commands)
    return isinstance(message, (GetStats, StopUsing, FindBest, AddWaiter))
