"""The application, written as in the manual. It has no error handling beyond recording the outcome of each call."""

import logging
from collections.abc import AsyncIterable, Awaitable, Callable
from contextlib import AsyncExitStack
from itertools import count

import attrs
import trio

from actors import Child, one_for_one
from tests.acceptance._events import Audited, Config, Event, Invoked, Logged, Ready, Request, Returned, Work
from tests.acceptance._handlers import Handlers


@attrs.frozen
class Addresses:
    tubes: str
    channels: str
    entities: str
    payloads: str | None = None
    cluster: str | None = None
    host: str = "127.0.0.1"


@attrs.frozen
class Command:
    """Make the call `work`, or serve `request`. Without either, audit the queues and these entities."""

    work: Work | None = None
    accounts: tuple[str, ...] = ()
    timers: tuple[str, ...] = ()
    request: Request | None = None


@attrs.define
class Runtime:
    """What differs between a real process and a simulated one."""

    name: str
    config: Config
    addresses: Addresses
    commands: AsyncIterable[Command]
    write: Callable[[Event], object]
    kill: Callable[[], Awaitable[object]]
    numbers: count = attrs.Factory(count)

    def record(self, event_type, *args, **fields):
        self.write(event_type(*args, process=self.name, **fields))


class LogRecorder(logging.Handler):
    """Records warnings and errors. `current` returns the `Runtime` of the calling process, if any."""

    def __init__(self, current):
        super().__init__(logging.WARNING)
        self._current = current

    def emit(self, record):
        if runtime := self._current():
            runtime.record(Logged, record.levelname, record.getMessage())


class Application:
    """Runs `services` and makes the driver's calls.

    They are `QueueService`, `EntityService` or both, or else an `AppService`, which opens the `system` itself.
    """

    def __init__(self, system, runtime, services):
        self.system, self.runtime, self.config = system, runtime, runtime.config
        self.handlers = Handlers(runtime)
        self.needs = []
        """The actors that must outlast the calls at shutdown."""
        created = [each(self) for each in services]
        self._services = [each for each in created if set(each.roles) & set(self.config.roles)]

    async def run(self):
        async with AsyncExitStack() as stack:
            for service in self._services:
                await service.start(stack)
            self.runtime.record(Ready)
            for work in self.config.script:
                await self.call(work)
            if not self.config.script:
                await self.system.supervise(one_for_one(), Child(self._obey, name="commands"), needs=self.needs)
                await self.system.wait_stopped()

    async def _obey(self, inbox):
        """Run the driver's commands concurrently, and finish them at shutdown."""

        async def read():
            async for command in self.runtime.commands:
                if command.request:
                    calls.start_soon(self._services[0].serve, command.request)
                else:
                    calls.start_soon(*((self.call, command.work) if command.work else (self._audit, command)))

        async with trio.open_nursery() as calls, trio.open_nursery() as reader:
            reader.start_soon(read)
            async for message in inbox:  # ends at shutdown
                inbox.refuse(message)
            reader.cancel_scope.cancel()

    async def call(self, work):
        if await self._attempt(work) != "fail" and work.request_id:
            await self._attempt(work)

    async def _attempt(self, work):
        service = next(each for each in self._services if work.role in each.roles)
        members = {next(self.runtime.numbers): each for each in work.members}
        for number, member in members.items():
            self.runtime.record(Invoked, number, member)
        try:
            reply = await service.call(work)
            outcome, replies, text = "ok", reply if work.batch else [reply], ""
        except Exception as error:
            outcome = "fail" if service.is_rejection(error) else "unknown"
            replies, text = [None] * len(members), f"{type(error).__name__}: {error}"
        for number, reply in zip(members, replies, strict=True):
            self.runtime.record(Returned, number, outcome, reply, text)
        return outcome

    async def _audit(self, command):
        found = {}
        try:
            for service in self._services:
                found |= await service.audit(command)
        except Exception as error:
            found = {"error": repr(error)}
        self.runtime.record(Audited, **found)
