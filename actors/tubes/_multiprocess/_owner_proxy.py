"""A frontend's proxy for an owner in another process."""

import socket
from functools import partial
from itertools import count
from typing import Final, cast, final

import trio

from actors.tubes._owner._channel import OwnerChannel
from actors.tubes._owner._messages import (
    AddWaiter,
    Envelope,
    Execute,
    FindBest,
    GetStats,
    OwnerLost,
    OwnerReply,
    OwnerRequest,
    Restore,
    SessionRef,
    StopUsing,
)
from transport._beanstalk import Ignore, Peek, PeekBuried, PeekDelayed, PeekReady, StatsJob, StatsTube, Use, Watch
lazy from actors.tubes._frontend._router import CommandRouter

from ._ipc_connection import IpcConnection, RequestFrame, pack, unpack_response
from ._worker_config import WorkerConfig, owner_name

IDEMPOTENT_COMMANDS: Final = (Peek, PeekReady, PeekDelayed, PeekBuried, StatsJob, StatsTube, Use, Watch, Ignore)
"""Commands that change no job, and so are safe to retry."""

RECONNECT_INTERVAL: Final = 0.01
"""Seconds between attempts to connect to the owner."""


@final
class OwnerProxy(OwnerChannel):
    """The channel to an owner in another process. Each batch is one frame.

    If the owner dies, unsent and idempotent requests are retried on its successor. The others are answered as *lost*.
    """

    def __init__(self, config: WorkerConfig, slot: int) -> None:
        super().__init__()
        self._socket_path = str(config.folder / owner_name(slot))
        self._fingerprint = config.topology.fingerprint
        self._slot = slot
        self.routers: dict[SessionRef, CommandRouter] = {}
        """The sessions of this frontend, with the tubes that they use and watch."""
        self._ipc: IpcConnection | None = None
        """None until the handshake completes."""
        self._generation = 0
        self._serials = count(1)
        self._in_flight: dict[int, tuple[Envelope, int]] = {}
        """By session number: the unanswered request and the sequence number of its frame."""
        self._numbers: dict[SessionRef, int] = {}
        self._sessions: dict[int, SessionRef] = {}
        """By session number: the sessions that the owner may know."""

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
            self.flush()
            return
        number, message = unpack_response(frame)
        if isinstance(message, OwnerReply):
            (session, _, _), _ = self._in_flight.pop(number)
            self._generation = message.generation
            session.reply(message)
        elif number in self._sessions:
            self._sessions[number].notify(message)

    def _restore_clients(self, ipc: IpcConnection) -> None:
        """Tell a restarted owner what connected clients use and watch, ahead of any waiting command."""
        frame = RequestFrame([], [])
        for session, router in self.routers.items():
            if commands := router.registration_commands(self._slot):
                frame.requests.append((self._number_of(session), 0, Restore(commands)))
        if frame.requests:
            ipc.post(pack(frame))

    def _on_disconnect(self, ipc: IpcConnection) -> None:
        self._ipc = None
        for envelope, place in reversed(self._in_flight.values()):
            session, _, request = envelope
            if place > ipc.left or _is_idempotent(request):
                self.requests.appendleft(envelope)
            else:
                session.reply(OwnerReply(self._generation, [], kind="lost"))
        self._in_flight.clear()
        lost = OwnerLost(self._slot, self._generation)
        for session in self._sessions.values():
            session.notify(lost)
        self._sessions.clear()
        self._numbers.clear()

    def flush(self) -> None:
        """See `OwnerChannel.flush`."""
        frame, ipc = RequestFrame([], []), self._ipc
        for session in self.closed_sessions:
            if number := self._numbers.pop(session, 0):
                del self._sessions[number]
                frame.closed_sessions.append(number)
        self.closed_sessions.clear()
        if ipc is None:
            return
        for envelope in self.requests:
            session, generation, request = envelope
            if session.alive:
                # Asking for statistics does not register a session, so no notice would ever release its number.
                number = next(self._serials) if type(request) is GetStats else self._number_of(session)
                self._in_flight[number] = envelope, ipc.posted + 1
                frame.requests.append((number, generation, cast("OwnerRequest", request)))
        self.requests.clear()
        if frame.requests or frame.closed_sessions:
            ipc.post_now(pack(frame))
        self.is_busy = bool(self._in_flight)

    def _number_of(self, session: SessionRef) -> int:
        number = self._numbers.get(session)
        if number is None:
            self._numbers[session] = number = next(self._serials)
            self._sessions[number] = session
        return number


def _is_idempotent(message: object) -> bool:
    """Return whether a request is safe to retry. Used tubes, watches and waits do not outlive an owner."""
    if isinstance(message, Execute):
        return all(isinstance(command, IDEMPOTENT_COMMANDS) for command in message.commands)
    return isinstance(message, (GetStats, StopUsing, FindBest, AddWaiter))
