"""A session: the actor that serves one connection."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, ClassVar, Final

import trio

from actors._core._actor import Actor
from actors._errors import ActorCrashed, ActorStopped
from actors._mailbox._settings import Mailbox
from actors.tubes._owner._messages import SessionEvent, StopUsing
from transport.beanstalk import (
    CommandParser,
    Ignore,
    ListTubes,
    ListTubesWatched,
    ListTubeUsed,
    Put,
    Quit,
    RefusedPut,
    ReserveJob,
    Stats,
    Use,
    Watch,
)
from transport.beanstalk import _replies as say

from ._owner_client import ConnectionEnds, OwnerClient
from ._reserve import ReserveCoordinator, deadline_of
from ._router import OF_JOB, PLAIN, RESERVING, CommandRouter
from ._stats import list_tubes, server_figures

if TYPE_CHECKING:
    from collections.abc import Sequence

    from actors._core._time_slice import TimeSlice
    from actors._mailbox._inbox import Inbox
    from actors.tubes._owner._messages import Answer
    from transport.beanstalk import Command

    from ._connection import ClientConnection
    from ._server_state import ServerState

MOST_AT_ONCE: Final = 256
"""Maximum commands per request to an owner."""

LARGE_REPLY: Final = 2048
"""Bytes above which a reply is sent at once, so that pipelined `list-tubes` replies do not pile up in memory."""

TAKING: Final = RESERVING | {ReserveJob}

_ANNOUNCED: Final = Put(0, 0, 0, b"")
"""A placeholder that counts a put whose body never fully arrived."""

_log = logging.getLogger("tenure.tubes")


class Session(Actor[SessionEvent]):
    """The actor for one connection: it parses commands, sends them to the owners and writes the replies.

    Any exit closes the connection. Owners watch their sessions, and then release the client's jobs and tubes.
    """

    interrupt_on_stop_: ClassVar[bool] = True
    mailbox: ClassVar[Mailbox] = Mailbox(limit=100_000)

    def __init__(self, lobby: ServerState, wire: ClientConnection) -> None:
        self._lobby = lobby
        self._wire = wire
        self._parser = CommandParser(lobby.settings.max_job_size)
        self._route = CommandRouter(lobby.slot_of, is_alone=len(lobby.owners) == 1 and not lobby.is_spread)
        self._out: list[bytes] = []
        self._late = 0.0
        """Seconds that the current commands waited for the server to start."""
        self._is_producer = False
        self._is_worker = False

    async def __call__(self, inbox: Inbox[SessionEvent]) -> None:
        traffic, wire, context = self._lobby.traffic, self._wire, inbox.context
        self._contacts = OwnerClient(context.ref, self._lobby, self._route)
        self._waiting = ReserveCoordinator(inbox, self._contacts, self._route, wire)
        traffic.connections += 1
        traffic.total_connections += 1
        self._lobby.join(context.ref, self._route)
        if self._lobby.settings.verbosity:
            _log.info("Client %s connected.", wire.peer)
        inbox.ready()
        try:
            if wire.pump is not None:
                context.start_soon(wire.pump)
            await self._contacts.introduce(self._route.used[1])
            await self._serve(context.cell_.box.slice)
        except (ConnectionEnds, ActorStopped, OSError, trio.BrokenResourceError, trio.ClosedResourceError):
            pass
        except ActorCrashed as error:
            _log.warning("Closing client %s because the outcome of its command is unknown: %s", wire.peer, error)
        except Exception as error:  # raising would crash the frontend and disconnect every other client
            context.system.count_crash(context.cell_, error)
        finally:
            if self._parser.missing:
                traffic.count((_ANNOUNCED,))
            traffic.connections -= 1
            traffic.producers -= self._is_producer
            traffic.workers -= self._is_worker
            self._lobby.room.release()
            self._lobby.leave(context.ref)
            if self._lobby.settings.verbosity:
                _log.info("Client %s disconnected.", wire.peer)
            await wire.close()  # noqa: ASYNC102 (it closes even when cancelled)

    async def _serve(self, slice_: TimeSlice) -> None:
        parser, wire = self._parser, self._wire
        is_first = True
        logs_commands = self._lobby.settings.verbosity > 1
        while True:
            if parser.missing:
                data = await self._receive_rest()
            else:
                data = await wire.receive(0)
            if not data:
                return
            slice_.renew()  # other tasks ran while this one waited for the client
            if is_first:
                self._late = wire.waited()
            commands = parser.receive(data)
            if logs_commands:
                for command in commands:
                    shown = f"Put({len(command.body)} bytes)" if isinstance(command, Put) else command
                    _log.info("Client %s sent %s.", wire.peer, shown)
            if commands:
                await self._carry_out(commands)
            is_first, self._late = False, 0.0
            if parser.is_reading_job:
                self._note_producer()

    async def _receive_rest(self) -> bytes:
        """Receive more of a job body, or close the connection after `stall_timeout`."""
        with trio.move_on_after(self._lobby.settings.stall_timeout):
            return await self._wire.receive(self._parser.missing)
        raise ConnectionEnds

    # ---------------------------------------------------------------- commands

    async def _carry_out(self, commands: Sequence[Command]) -> None:
        """Execute commands in order, batching consecutive ones for the same owner."""
        kinds: set[type[object]] = set(map(type, commands))
        if Put in kinds or (RefusedPut in kinds and RefusedPut(say.EXPECTED_CRLF) in commands):
            self._note_producer()
        if not self._is_worker and not kinds.isdisjoint(RESERVING):
            self._note_worker()
        at, end = 0, len(commands)
        if self._route.is_alone and kinds <= PLAIN and end <= MOST_AT_ONCE and not self._lobby.is_draining:
            answer = await self._contacts.work(0, commands, self._late)
            if len(answer.replies) == end and ReserveJob not in kinds:  # fast path: the whole batch completed
                self._lobby.traffic.count(commands)
                await self._wire.send(b"".join(answer.replies))
                return
            at = await self._take(0, commands, kinds, answer)
        while at < end:
            slot, until = self._route.next_run(commands, at, kinds)
            if until == at:
                await self._carry_out_here(commands[at])
                at += 1
                if len(self._out[-1]) > LARGE_REPLY:
                    await self._flush()
            elif until - at == end <= MOST_AT_ONCE:
                at = await self._carry_out_there(slot, commands, kinds)
            else:
                at += await self._carry_out_there(slot, commands[at : min(until, at + MOST_AT_ONCE)], kinds)
        await self._flush()

    async def _carry_out_there(self, slot: int, commands: Sequence[Command], kinds: set[type[object]]) -> int:
        """Execute a batch on one owner and return the number of completed commands."""
        if self._lobby.is_draining:
            commands = [RefusedPut(say.DRAINING) if type(command) is Put else command for command in commands]
        return await self._take(slot, commands, kinds, await self._contacts.work(slot, commands, self._late))

    async def _take(self, slot: int, commands: Sequence[Command], kinds: set[type[object]], answer: Answer) -> int:
        """Buffer an owner's replies, wait for a blocked reserve, and return the number of completed commands."""
        replies = answer.replies
        done = len(replies)
        if not self._route.is_alone and (say.NOT_FOUND in replies or not kinds.isdisjoint(TAKING)):
            await self._ask_around(slot, commands, replies)
        if ReserveJob in kinds and any(reply.startswith(b"RESERVED") for reply in replies):
            self._note_worker()
        self._out += replies
        traffic = self._lobby.traffic
        if done == len(commands):
            traffic.count(commands)
            return done
        traffic.count(commands[:done])
        await self._flush()
        if answer.is_waiting:
            command = commands[done]
            traffic.count((command,))
            traffic.waiting += 1
            try:
                deadline = deadline_of(command) - self._late
                self._out.append(await self._waiting.at_one(slot, answer.generation, command, deadline))
            finally:
                traffic.waiting -= 1
            self._route.found(slot, holds=True)
            done += 1
        return done

    async def _ask_around(self, slot: int, commands: Sequence[Command], replies: list[bytes]) -> None:
        """Retry job commands that got `NOT_FOUND` on the other owners, updating `replies` in place."""
        route = self._route
        for number, reply in enumerate(replies):
            command = commands[number]
            kind = type(command)
            if reply == say.NOT_FOUND and kind in OF_JOB:
                for other in range(len(self._contacts)):
                    if other != slot:
                        (reply,) = (await self._contacts.work(other, [command])).replies
                        if reply != say.NOT_FOUND:
                            replies[number] = reply
                            route.found(other, holds=kind is ReserveJob)
                            break
            elif kind is ReserveJob or kind in RESERVING:
                route.found(slot, holds=True)

    async def _carry_out_here(self, command: Command) -> None:
        """Execute a command that changes session state or involves several owners."""
        lobby, out = self._lobby, self._out
        lobby.traffic.count((command,))
        match command:
            case Quit():
                await self._flush()
                raise ConnectionEnds
            case Use(name):
                out.append(await self._use(name))
            case Watch(name):
                out.append(await self._watch(name))
            case Ignore(name):
                out.append(await self._ignore(name))
            case ListTubeUsed():
                out.append(say.USING % self._route.used[0])
            case ListTubesWatched():
                out.append(say.listing(self._route.watched))
            case ListTubes():
                out.append(await list_tubes(lobby))
            case Stats():
                out.append(await server_figures(lobby))
            case _:  # a reserve across several owners
                await self._flush()
                out.append(await self._waiting.at_several(deadline_of(command) - self._late, lobby.traffic))

    async def _flush(self) -> None:
        out = self._out
        if out:
            data = out[0] if len(out) == 1 else b"".join(out)
            out.clear()
            await self._wire.send(data)

    # ---------------------------------------------------------------- used and watched tubes

    async def _use(self, name: bytes) -> bytes:
        """Register with the new tube before releasing the old one and replying."""
        route = self._route
        slot = route.slot_of(name)
        (reply,) = (await self._contacts.work(slot, [Use(name)])).replies
        old, route.used = route.used[1], (name, slot)
        if old != slot:
            await self._contacts.ask(old, StopUsing)
        return reply

    async def _watch(self, name: bytes) -> bytes:
        route = self._route
        if name not in route.watched:
            slot = route.slot_of(name)
            await self._contacts.work(slot, [Watch(name)])
            route.watched[name] = slot
        return say.WATCHING % len(route.watched)

    async def _ignore(self, name: bytes) -> bytes:
        watched = self._route.watched
        if name in watched:
            if len(watched) == 1:
                return say.NOT_IGNORED
            slot = watched.pop(name)
            await self._contacts.work(slot, [Ignore(name)])
        return say.WATCHING % len(watched)

    # ---------------------------------------------------------------- client roles for stats

    def _note_producer(self) -> None:
        if not self._is_producer:
            self._is_producer = True
            self._lobby.traffic.producers += 1

    def _note_worker(self) -> None:
        if not self._is_worker:
            self._is_worker = True
            self._lobby.traffic.workers += 1
