"""A session: the actor that serves one connection."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, ClassVar, Final

import trio

from actors._core._actor import Actor
from actors._errors import ActorCrashed, ActorStopped
from actors._mailbox._settings import Mailbox
from actors.tubes import _replies as protocol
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

from ._owner_client import CloseConnection, OwnerClient
from ._reserve import ReserveCoordinator, deadline_of
from ._router import BLOCKING_RESERVES, JOB_COMMANDS, OWNER_COMMANDS, CommandRouter
from ._stats import list_tubes, server_stats

if TYPE_CHECKING:
    from collections.abc import Sequence

    from actors._core._time_slice import TimeSlice
    from actors._mailbox._inbox import Inbox
    from actors.tubes._owner._messages import OwnerReply
    from transport.beanstalk import Command

    from ._connection import ClientConnection
    from ._server_state import ServerState

MAX_BATCH_SIZE: Final = 256
"""Maximum commands per request to an owner."""

LARGE_REPLY: Final = 2048
"""Bytes above which a reply is sent at once, so that pipelined `list-tubes` replies do not pile up in memory."""

ALL_RESERVES: Final = BLOCKING_RESERVES | {ReserveJob}

_INCOMPLETE_PUT: Final = Put(0, 0, 0, b"")
"""A placeholder that counts a put whose body never fully arrived."""

_log = logging.getLogger("tenure.tubes")


class Session(Actor[SessionEvent]):
    """The actor for one connection: it parses commands, sends them to the owners and writes the replies.

    Any exit closes the connection. Owners watch their sessions, and then release the client's jobs and tubes.
    """

    interrupt_on_stop_: ClassVar[bool] = True
    mailbox: ClassVar[Mailbox] = Mailbox(limit=100_000)

    def __init__(self, server: ServerState, wire: ClientConnection) -> None:
        self._server = server
        self._wire = wire
        self._parser = CommandParser(server.settings.max_job_size)
        self._router = CommandRouter(
            server.slot_of, is_single_owner=len(server.owners) == 1 and not server.is_multiprocess
        )
        self._out: list[bytes] = []
        self._late = 0.0
        """Seconds that the current commands waited for the server to start."""
        self._is_producer = False
        self._is_worker = False

    async def __call__(self, inbox: Inbox[SessionEvent]) -> None:
        counters, wire, context = self._server.counters, self._wire, inbox.context
        self._owners = OwnerClient(context.ref, self._server, self._router)
        self._reserves = ReserveCoordinator(inbox, self._owners, self._router, wire)
        counters.connections += 1
        counters.total_connections += 1
        self._server.join(context.ref, self._router)
        if self._server.settings.verbosity:
            _log.info("Client %s connected.", wire.peer)
        inbox.ready()
        try:
            if wire.pump is not None:
                context.start_soon(wire.pump)
            await self._owners.register(self._router.used[1])
            await self._serve(context.cell_.box.slice)
        except (CloseConnection, ActorStopped, OSError, trio.BrokenResourceError, trio.ClosedResourceError):
            pass
        except ActorCrashed as error:
            _log.warning("Closing client %s because the outcome of its command is unknown: %s", wire.peer, error)
        except Exception as error:  # raising would crash the frontend and disconnect every other client
            context.system.count_crash(context.cell_, error)
        finally:
            if self._parser.missing:
                counters.count((_INCOMPLETE_PUT,))
            counters.connections -= 1
            counters.producers -= self._is_producer
            counters.workers -= self._is_worker
            self._server.connection_permits.release()
            self._server.leave(context.ref)
            if self._server.settings.verbosity:
                _log.info("Client %s disconnected.", wire.peer)
            await wire.close()  # noqa: ASYNC102 (it closes even when cancelled)

    async def _serve(self, slice_: TimeSlice) -> None:
        parser, wire = self._parser, self._wire
        is_first = True
        logs_commands = self._server.settings.verbosity > 1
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
                await self._execute(commands)
            is_first, self._late = False, 0.0
            if parser.is_reading_job:
                self._mark_producer()

    async def _receive_rest(self) -> bytes:
        """Receive more of a job body, or close the connection after `stall_timeout`."""
        with trio.move_on_after(self._server.settings.stall_timeout):
            return await self._wire.receive(self._parser.missing)
        raise CloseConnection

    # ---------------------------------------------------------------- commands

    async def _execute(self, commands: Sequence[Command]) -> None:
        """Execute commands in order, batching consecutive ones for the same owner."""
        kinds: set[type[object]] = set(map(type, commands))
        if Put in kinds or (RefusedPut in kinds and RefusedPut(protocol.EXPECTED_CRLF) in commands):
            self._mark_producer()
        if not self._is_worker and not kinds.isdisjoint(BLOCKING_RESERVES):
            self._mark_worker()
        at, end = 0, len(commands)
        if (
            self._router.is_single_owner
            and kinds <= OWNER_COMMANDS
            and end <= MAX_BATCH_SIZE
            and not self._server.is_draining
        ):
            answer = await self._owners.execute(0, commands, self._late)
            if len(answer.replies) == end and ReserveJob not in kinds:  # fast path: the whole batch completed
                self._server.counters.count(commands)
                await self._wire.send(b"".join(answer.replies))
                return
            at = await self._handle_reply(0, commands, kinds, answer)
        while at < end:
            slot, until = self._router.next_batch(commands, at, kinds)
            if until == at:
                await self._execute_locally(commands[at])
                at += 1
                if len(self._out[-1]) > LARGE_REPLY:
                    await self._flush()
            elif until - at == end <= MAX_BATCH_SIZE:
                at = await self._execute_on_owner(slot, commands, kinds)
            else:
                at += await self._execute_on_owner(slot, commands[at : min(until, at + MAX_BATCH_SIZE)], kinds)
        await self._flush()

    async def _execute_on_owner(self, slot: int, commands: Sequence[Command], kinds: set[type[object]]) -> int:
        """Execute a batch on one owner and return the number of completed commands."""
        if self._server.is_draining:
            commands = [RefusedPut(protocol.DRAINING) if type(command) is Put else command for command in commands]
        return await self._handle_reply(slot, commands, kinds, await self._owners.execute(slot, commands, self._late))

    async def _handle_reply(
        self, slot: int, commands: Sequence[Command], kinds: set[type[object]], answer: OwnerReply
    ) -> int:
        """Buffer an owner's replies, wait for a blocked reserve, and return the number of completed commands."""
        replies = answer.replies
        done = len(replies)
        if not self._router.is_single_owner and (protocol.NOT_FOUND in replies or not kinds.isdisjoint(ALL_RESERVES)):
            await self._search_other_owners(slot, commands, replies)
        if ReserveJob in kinds and any(reply.startswith(b"RESERVED") for reply in replies):
            self._mark_worker()
        self._out += replies
        counters = self._server.counters
        if done == len(commands):
            counters.count(commands)
            return done
        counters.count(commands[:done])
        await self._flush()
        if answer.is_waiting:
            command = commands[done]
            counters.count((command,))
            counters.waiting += 1
            try:
                deadline = deadline_of(command) - self._late
                self._out.append(await self._reserves.wait_on_owner(slot, answer.generation, command, deadline))
            finally:
                counters.waiting -= 1
            self._router.found(slot, holds=True)
            done += 1
        return done

    async def _search_other_owners(self, slot: int, commands: Sequence[Command], replies: list[bytes]) -> None:
        """Retry job commands that got `NOT_FOUND` on the other owners, updating `replies` in place."""
        router = self._router
        for number, reply in enumerate(replies):
            command = commands[number]
            kind = type(command)
            if reply == protocol.NOT_FOUND and kind in JOB_COMMANDS:
                for other in range(len(self._owners)):
                    if other != slot:
                        (reply,) = (await self._owners.execute(other, [command])).replies
                        if reply != protocol.NOT_FOUND:
                            replies[number] = reply
                            router.found(other, holds=kind is ReserveJob)
                            break
            elif kind is ReserveJob or kind in BLOCKING_RESERVES:
                router.found(slot, holds=True)

    async def _execute_locally(self, command: Command) -> None:
        """Execute a command that changes session state or involves several owners."""
        server, out = self._server, self._out
        server.counters.count((command,))
        match command:
            case Quit():
                await self._flush()
                raise CloseConnection
            case Use(name):
                out.append(await self._use(name))
            case Watch(name):
                out.append(await self._watch(name))
            case Ignore(name):
                out.append(await self._ignore(name))
            case ListTubeUsed():
                out.append(protocol.USING % self._router.used[0])
            case ListTubesWatched():
                out.append(protocol.listing(self._router.watched))
            case ListTubes():
                out.append(await list_tubes(server))
            case Stats():
                out.append(await server_stats(server))
            case _:  # a reserve across several owners
                await self._flush()
                out.append(
                    await self._reserves.reserve_across_owners(deadline_of(command) - self._late, server.counters)
                )

    async def _flush(self) -> None:
        out = self._out
        if out:
            data = out[0] if len(out) == 1 else b"".join(out)
            out.clear()
            await self._wire.send(data)

    # ---------------------------------------------------------------- used and watched tubes

    async def _use(self, name: bytes) -> bytes:
        """Register with the new tube before releasing the old one and replying."""
        router = self._router
        slot = router.slot_of(name)
        (reply,) = (await self._owners.execute(slot, [Use(name)])).replies
        old, router.used = router.used[1], (name, slot)
        if old != slot:
            await self._owners.ask(old, StopUsing)
        return reply

    async def _watch(self, name: bytes) -> bytes:
        router = self._router
        if name not in router.watched:
            slot = router.slot_of(name)
            await self._owners.execute(slot, [Watch(name)])
            router.watched[name] = slot
        return protocol.WATCHING % len(router.watched)

    async def _ignore(self, name: bytes) -> bytes:
        watched = self._router.watched
        if name in watched:
            if len(watched) == 1:
                return protocol.NOT_IGNORED
            slot = watched.pop(name)
            await self._owners.execute(slot, [Ignore(name)])
        return protocol.WATCHING % len(watched)

    # ---------------------------------------------------------------- client roles for stats

    def _mark_producer(self) -> None:
        if not self._is_producer:
            self._is_producer = True
            self._server.counters.producers += 1

    def _mark_worker(self) -> None:
        if not self._is_worker:
            self._is_worker = True
            self._server.counters.workers += 1
