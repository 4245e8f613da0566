"""A session: the protocol logic of one connection."""

from collections.abc import Sequence
from functools import cache
from typing import Final, final

import trio

from actors.tubes import _replies as protocol
from actors.tubes._limits import MAX_WATCHED_TUBES
from actors.tubes._owner._messages import OwnerReply, StopUsing
from lifecycle._util._logs import get_logger
from transport._beanstalk import (
    Command,
    CommandParser,
    Ignore,
    Kick,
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

from ._owner_client import OutcomeUnknown, OwnerClient, list_tubes, server_stats
from ._reserve import ReserveCoordinator, deadline_of
from ._router import BLOCKING_RESERVES, JOB_COMMANDS, OWNER_COMMANDS, CommandRouter
from ._session_task import CloseConnection, SessionTask, Steps
lazy from ._connection import ClientConnection
lazy from ._server_state import ServerState

MAX_BATCH_SIZE: Final = 256
"""Maximum commands per request to an owner."""

LARGE_REPLY: Final = 2048
"""Bytes above which a reply is sent at once, so that pipelined `list-tubes` replies do not pile up in memory."""

ALL_RESERVES: Final = BLOCKING_RESERVES | {ReserveJob}

_INCOMPLETE_PUT: Final = Put(0, 0, 0, b"")
"""A placeholder that counts a put whose body never fully arrived."""

_log = get_logger("tenure.tubes")


@cache
def _forwarded_commands(is_producer: bool, is_worker: bool) -> frozenset[type[object]]:
    """Return the commands that may be sent bare (see `Envelope`) and give this client no new role in `stats`."""
    kinds = OWNER_COMMANDS - ({Kick} if is_producer else {Kick, Put, RefusedPut})
    return kinds if is_worker else kinds - ALL_RESERVES


@final
class Session:
    """The state of one connection. `run` parses its commands, sends them to the owners and writes the replies."""

    __slots__ = (
        "_forwarded", "_has_refused_watch", "_is_producer", "_is_worker", "_late", "_out", "_owners", "_parser",
        "_reserves", "_router", "_server", "_task", "_wire",
    )  # fmt: skip

    def __init__(self, task: SessionTask, server: ServerState, wire: ClientConnection) -> None:
        self._task = task
        self._server = server
        self._wire = wire
        self._parser = CommandParser(server.settings.max_job_size)
        self._router = CommandRouter(
            server.slot_of, is_single_owner=len(server.owners) == 1 and not server.is_multiprocess
        )
        self._owners = OwnerClient(task, server, self._router)
        self._reserves = ReserveCoordinator(task, self._owners, self._router, wire)
        self._out: list[bytes] = []
        self._late = 0.0
        """Seconds that the current commands waited for the server to start."""
        self._is_producer = False
        self._is_worker = False
        self._has_refused_watch = False
        self._forwarded = _forwarded_commands(False, False)

    def run(self) -> Steps[None]:
        """Serve the client. Any exit closes the connection and releases its permit, jobs and tubes.

        Stock clients send one command at a time. With a single owner, such a command needs no routing, so this loop
        forwards it without the nested generators of `_execute`.
        """
        server, task, parser, wire = self._server, self._task, self._parser, self._wire
        try:
            yield from self._open()
            if not self._router.is_single_owner or server.settings.verbosity > 1:
                while True:
                    yield from self._execute(parser.receive((yield from self._receive())))
            requests, generations = server.owners[0].requests, self._owners.generations
            counts = server.counters.commands
            while True:
                data = (yield from self._receive()) if parser.missing or wire.is_paused else (yield "input")
                if not data:
                    return
                commands = parser.receive(data)
                if len(commands) == 1 and (kind := type(commands[0])) in self._forwarded and not server.is_draining:
                    requests.append((task, generations[0], commands[0]))
                    answer = yield "reply"
                    if type(answer) is bytes:
                        counts[kind] += 1
                        if not wire.send(answer):
                            yield "output"
                    elif self._owners.was_executed(0, answer):
                        yield from self._handle_reply(0, commands, {kind}, answer)
                        yield from self._flush()
                    else:
                        yield from self._execute(commands)
                    del answer
                else:
                    yield from self._execute(commands)
                del data, commands  # an idle connection must not retain job bodies
        except OutcomeUnknown as error:
            _log.warning("Closing client %s because the outcome of its command is unknown: %s.", wire.peer, error)
        finally:
            self._close()

    def _open(self) -> Steps[None]:
        """Register the client and execute its first commands, which may have waited for the server to start."""
        server, wire, counters = self._server, self._wire, self._server.counters
        counters.connections += 1
        counters.total_connections += 1
        server.join(self._task, self._router)
        if server.settings.verbosity:
            _log.info("Client %s connected.", wire.peer)
        yield from self._owners.register(self._router.used[1])
        data = yield from self._receive()
        self._late = wire.waited()
        yield from self._execute(self._parser.receive(data))
        self._late = 0.0

    def _close(self) -> None:
        server, wire, counters = self._server, self._wire, self._server.counters
        if self._parser.missing:
            counters.count((_INCOMPLETE_PUT,))
        counters.connections -= 1
        counters.producers -= self._is_producer
        counters.workers -= self._is_worker
        server.connection_permits.release()
        server.leave(self._task)
        self._owners.close()
        if server.settings.verbosity:
            _log.info("Client %s disconnected.", wire.peer)
        wire.close()

    def _receive(self) -> Steps[bytes]:
        """Return the client's next bytes. Closes the connection at EOF, or if a job body stalls."""
        parser = self._parser
        if parser.is_reading_job:
            self._mark_producer()
        data = self._wire.resume_reading(parser.missing)
        if data is None and parser.missing:
            data = yield from self._task.wait("input", trio.current_time() + self._server.settings.stall_timeout)
            if data is None:  # a slow write may have blocked the event loop while the bytes arrived
                data = self._wire.read_nowait()
        elif data is None:
            data = yield "input"
        if not data:
            raise CloseConnection
        return data

    # -- commands

    def _execute(self, commands: Sequence[Command]) -> Steps[None]:
        """Execute commands in order, batching consecutive ones for the same owner."""
        if self._server.settings.verbosity > 1:
            for command in commands:
                shown = f"Put({len(command.body)} bytes)" if isinstance(command, Put) else command
                _log.info("Client %s sent %s.", self._wire.peer, shown)
        kinds: set[type[object]] = set(map(type, commands))
        if Put in kinds or (RefusedPut in kinds and RefusedPut(protocol.EXPECTED_CRLF) in commands):
            self._mark_producer()
        if not self._is_worker and not kinds.isdisjoint(BLOCKING_RESERVES):
            self._mark_worker()
        at, end = 0, len(commands)
        while at < end:
            slot, until = self._router.next_batch(commands, at, kinds)
            if until == at:
                yield from self._execute_locally(commands[at])
                at += 1
                if len(self._out[-1]) > LARGE_REPLY:
                    yield from self._flush()
            elif until - at == end <= MAX_BATCH_SIZE:
                at = yield from self._execute_on_owner(slot, commands, kinds)
            else:
                at += yield from self._execute_on_owner(slot, commands[at : min(until, at + MAX_BATCH_SIZE)], kinds)
        yield from self._flush()

    def _execute_on_owner(self, slot: int, commands: Sequence[Command], kinds: set[type[object]]) -> Steps[int]:
        """Execute a batch on one owner and return the number of completed commands."""
        if self._server.is_draining:
            commands = [RefusedPut(protocol.DRAINING) if type(command) is Put else command for command in commands]
        answer = yield from self._owners.execute(slot, commands, self._late)
        return (yield from self._handle_reply(slot, commands, kinds, answer))

    def _handle_reply(
        self, slot: int, commands: Sequence[Command], kinds: set[type[object]], answer: OwnerReply
    ) -> Steps[int]:
        """Buffer an owner's replies, wait for a blocked reserve, and return the number of completed commands."""
        replies = answer.replies
        done = len(replies)
        if not self._router.is_single_owner and (protocol.NOT_FOUND in replies or not kinds.isdisjoint(ALL_RESERVES)):
            yield from self._search_other_owners(slot, commands, replies)
        if ReserveJob in kinds and any(reply.startswith(b"RESERVED") for reply in replies):
            self._mark_worker()
        self._out += replies
        counters = self._server.counters
        if done == len(commands):
            counters.count(commands)
            return done
        counters.count(commands[:done])
        yield from self._flush()
        if answer.is_waiting:
            command = commands[done]
            counters.count((command,))
            counters.waiting += 1
            try:
                deadline = deadline_of(command) - self._late
                self._out.append((yield from self._reserves.wait_on_owner(slot, answer.generation, command, deadline)))
            finally:
                counters.waiting -= 1
            self._router.found(slot, holds=True)
            done += 1
        return done

    def _search_other_owners(self, slot: int, commands: Sequence[Command], replies: list[bytes]) -> Steps[None]:
        """Retry job commands that got `NOT_FOUND` on the other owners, updating `replies` in place."""
        router = self._router
        for number, reply in enumerate(replies):
            command = commands[number]
            kind = type(command)
            if reply == protocol.NOT_FOUND and kind in JOB_COMMANDS:
                for other in range(len(self._owners)):
                    if other != slot:
                        (reply,) = (yield from self._owners.execute(other, [command])).replies
                        if reply != protocol.NOT_FOUND:
                            replies[number] = reply
                            router.found(other, holds=kind is ReserveJob)
                            break
            elif kind is ReserveJob or kind in BLOCKING_RESERVES:
                router.found(slot, holds=True)

    def _execute_locally(self, command: Command) -> Steps[None]:
        """Execute a command that changes session state or involves several owners."""
        server, out = self._server, self._out
        server.counters.count((command,))
        match command:
            case Quit():
                yield from self._flush()
                raise CloseConnection
            case Use(name):
                out.append((yield from self._use(name)))
            case Watch(name):
                out.append((yield from self._watch(name)))
            case Ignore(name):
                out.append((yield from self._ignore(name)))
            case ListTubeUsed():
                out.append(protocol.USING % self._router.used[0])
            case ListTubesWatched():
                out.append(protocol.listing(self._router.watched))
            case ListTubes():
                out.append((yield from list_tubes(self._owners)))
            case Stats():
                out.append((yield from server_stats(server, self._owners)))
            case _:  # a reserve across several owners
                yield from self._flush()
                deadline = deadline_of(command) - self._late
                out.append((yield from self._reserves.reserve_across_owners(deadline, server.counters)))

    def _flush(self) -> Steps[None]:
        out = self._out
        if out:
            data = out[0] if len(out) == 1 else b"".join(out)
            out.clear()
            if not self._wire.send(data):
                yield "output"

    # -- used and watched tubes

    def _use(self, name: bytes) -> Steps[bytes]:
        """Register with the new tube before releasing the old one and replying."""
        router = self._router
        slot = router.slot_of(name)
        (reply,) = (yield from self._owners.execute(slot, [Use(name)])).replies
        old, router.used = router.used[1], (name, slot)
        if old != slot:
            yield from self._owners.ask(old, StopUsing())
        return reply

    def _watch(self, name: bytes) -> Steps[bytes]:
        router = self._router
        if name not in router.watched:
            if len(router.watched) >= MAX_WATCHED_TUBES:
                return self._refuse_watch()
            slot = router.slot_of(name)
            yield from self._owners.execute(slot, [Watch(name)])
            router.watched[name] = slot
        return protocol.WATCHING % len(router.watched)

    def _refuse_watch(self) -> bytes:
        """Return the reply of beanstalkd for a watch list that cannot grow. It has no text, so log the limit once."""
        if not self._has_refused_watch:
            self._has_refused_watch = True
            text = "Refusing a watch of client %s with OUT_OF_MEMORY: one connection can watch at most %d tubes."
            _log.warning(text, self._wire.peer, MAX_WATCHED_TUBES)
        return protocol.OUT_OF_MEMORY

    def _ignore(self, name: bytes) -> Steps[bytes]:
        watched = self._router.watched
        if name in watched:
            if len(watched) == 1:
                return protocol.NOT_IGNORED
            slot = watched.pop(name)
            yield from self._owners.execute(slot, [Ignore(name)])
        return protocol.WATCHING % len(watched)

    # -- client roles for stats

    def _mark_producer(self) -> None:
        if not self._is_producer:
            self._is_producer = True
            self._forwarded = _forwarded_commands(self._is_producer, self._is_worker)
            self._server.counters.producers += 1

    def _mark_worker(self) -> None:
        if not self._is_worker:
            self._is_worker = True
            self._forwarded = _forwarded_commands(self._is_producer, self._is_worker)
            self._server.counters.workers += 1
