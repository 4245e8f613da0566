"""The application as a real process: `tenure run tests.acceptance._program:workers`, `:entities`, `:both` or `:app`.

After its imports, it prints where Tenure is, and waits. Standard input then supplies one `Launch` and any commands,
so the time at which a process joins does not depend on how long the imports take on a busy machine.
"""

import logging
import os
import signal
from functools import partial

import attrs
import msgspec
import trio

import lifecycle
from lifecycle import ServiceContext
from tests.acceptance._application import Addresses, Application, Command, LogRecorder, Runtime
from tests.acceptance._events import Config, encode


@attrs.frozen
class Launch:
    name: str
    config: Config
    addresses: Addresses
    history: str


class _Input:
    """The commands on standard input."""

    def __init__(self):
        self._stream, self._buffer = trio.lowlevel.FdStream(os.dup(0)), b""

    async def read(self, cls):
        while b"\n" not in self._buffer:
            data = await self._stream.receive_some()
            if not data:  # The driver has died.
                await _kill()
            self._buffer += data
        line, _, self._buffer = self._buffer.partition(b"\n")
        return msgspec.json.decode(line, type=cls)

    def __aiter__(self):
        return self

    async def __anext__(self):
        return await self.read(Command)


async def _kill():
    os.kill(os.getpid(), signal.SIGKILL)


# A process imports only the part that it needs, because imports take most of the suite's CPU time.
async def workers(system):
    from tests.acceptance._queue_service import QueueService

    await _serve(system, QueueService)


async def entities(system):
    from tests.acceptance._entity_service import EntityService

    await _serve(system, EntityService)


async def both(system):
    from tests.acceptance._entity_service import EntityService
    from tests.acceptance._queue_service import QueueService

    await _serve(system, EntityService, QueueService)


async def app(context: ServiceContext):
    from tests.acceptance._app_service import AppService

    await _serve(None, partial(AppService, context))


async def _serve(system, *services):
    print(lifecycle.__file__, flush=True)
    commands = _Input()
    launch = await commands.read(Launch)
    history = os.open(launch.history, os.O_WRONLY | os.O_APPEND)

    def write(event):
        os.write(history, encode(event) + b"\n")  # A single append is not interleaved with those of other processes.

    runtime = Runtime(launch.name, launch.config, launch.addresses, commands, write, _kill)
    logging.getLogger().addHandler(LogRecorder(lambda: runtime))
    await Application(system, runtime, services).run()
