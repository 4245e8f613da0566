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
from actors.tubes._owner._messages import FindBest, GetFigures, OwnerLost, Stand, StopUsing, Work
from transport.beanstalk import Ignore, Peek, PeekBuried, PeekDelayed, PeekReady, StatsJob, StatsTube, Use, Watch

from ._ipc_codec import HEAD, pack_message, unpack_answer, unpack_event, unpack_figures
from ._ipc_connection import IpcConnection
from ._worker_config import owner_name

if TYPE_CHECKING:
    from actors._core._ref import Ref
    from actors.tubes._frontend._router import CommandRouter
    from actors.tubes._owner._messages import Answer, OwnerMessage, SessionEvent, TubeFigures

    from ._worker_config import WorkerConfig

LOOKS: Final = (Peek, PeekReady, PeekDelayed, PeekBuried, StatsJob, StatsTube, Use, Watch, Ignore)
"""Commands that change no job, and so are safe to retry."""

LOOK_EVERY: Final = 0.01
"""Seconds between attempts to connect to the owner."""


@final
class OwnerProxy:
    """A substitute for an owner's ref. While the owner is down, requests wait for its restart."""

    def __init__(self, plan: WorkerConfig, slot: int) -> None:
        self._place = str(plan.place / owner_name(slot))
        self._fingerprint = plan.read_topology().fingerprint
        self._slot = slot
        self.routes: dict[Ref[SessionEvent], CommandRouter] = {}
        """The sessions of this frontend, with the tubes that they use and watch."""
        self._line: IpcConnection | None = None
        """None until the handshake completes."""
        self._came = trio.Event()
        self._generation = 0
        self._serial = 0
        self._waiting: dict[int, tuple[trio.lowlevel.Task, int]] = {}
        """By request ID: the waiting task and the sequence number of its frame."""
        self._numbers: dict[Ref[SessionEvent], int] = {}
        self._sessions: dict[int, Ref[SessionEvent]] = {}
        """By session number: the sessions that the owner may know."""

    def __repr__(self) -> str:
        return f"<OwnerProxy to owner {self._slot}, {'away' if self._line is None else 'there'}>"

    async def keep(self) -> None:
        """Connect to the owner, and reconnect after each disconnect, until cancelled."""
        while True:
            connection = socket.socket(socket.AF_UNIX)
            connection.setblocking(False)
            try:
                connection.connect(self._place)  # a Unix socket connects or fails immediately
            except OSError:
                connection.close()
                await trio.sleep(LOOK_EVERY)
                continue
            line = IpcConnection(connection)
            line.post(self._fingerprint)
            await line.run(partial(self._take, line))
            if self._line is line:  # otherwise the handshake never completed
                self._lose(line)

    def _take(self, line: IpcConnection, letter: bytes) -> None:
        """Handle a frame from the owner. The first frame completes the handshake."""
        if self._line is None:
            self._line = line
            self._restore_clients(line)
            self._came.set()
            return
        serial, number = HEAD.unpack_from(letter)
        if serial:
            waiting = self._waiting.pop(serial, None)
            if waiting is not None:
                reschedule(waiting[0], Value(letter))
        elif number in self._sessions:
            self._sessions[number].tell_quietly_(unpack_event(letter[HEAD.size :]))

    def _restore_clients(self, line: IpcConnection) -> None:
        """Tell a restarted owner what connected clients use and watch, ahead of any waiting command."""
        for session, route in self.routes.items():
            if commands := route.references(self._slot):
                number = self._number_of(session)
                self._serial += 1
                line.post(HEAD.pack(self._serial, number), pack_message(Work(session, 0, commands)))

    def _lose(self, line: IpcConnection) -> None:
        self._line, self._came = None, trio.Event()
        for task, number in self._waiting.values():
            reschedule(task, Value(number <= line.left))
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
            while self._line is None:
                await self._came.wait()
            number = 0 if isinstance(message, GetFigures) else self._number_of(message.session)
            self._serial = serial = self._serial + 1
            place = self._line.post(HEAD.pack(serial, number), pack_message(message))
            self._waiting[serial] = current_task(), place

            def stop_waiting(_: object, serial: int = serial) -> Abort:
                del self._waiting[serial]
                return Abort.SUCCEEDED

            letter = await wait_task_rescheduled(stop_waiting)
            if letter is True and not _changes_nothing(message):
                raise ActorCrashed(f"/{owner_name(self._slot)}", message, AnswerLost(self._slot))
            if not isinstance(letter, bool):  # a bool means a disconnect: True if the request may have been sent
                return self._read(message, letter[HEAD.size :])

    def _number_of(self, session: Ref[SessionEvent]) -> int:
        number = self._numbers.get(session)
        if number is None:
            self._serial = number = self._serial + 1
            self._numbers[session] = number
            self._sessions[number] = session
        return number

    def leave(self, session: Ref[SessionEvent]) -> None:
        """Notify the owner that a session has ended, so that it releases the session's jobs and tubes."""
        number = self._numbers.pop(session, None)
        if number is not None:
            del self._sessions[number]
            assert self._line is not None
            self._line.post(HEAD.pack(0, number))

    def _read(self, message: OwnerMessage, data: bytes) -> Answer | TubeFigures:
        if isinstance(message, GetFigures):
            return unpack_figures(data)
        answer = unpack_answer(data)
        self._generation = answer.generation
        return answer


def _changes_nothing(message: OwnerMessage) -> bool:
    """Return whether a request is safe to retry. Used tubes, watches and waits do not outlive an owner."""
    if isinstance(message, Work):
        return all(isinstance(command, LOOKS) for command in message.commands)
    return isinstance(message, (GetFigures, StopUsing, FindBest, Stand))
