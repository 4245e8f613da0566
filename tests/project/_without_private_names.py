"""The program that `test_private_names` runs on a Trio without private names. It prints each feature's result."""

import asyncio
import importlib
import json
import os
import pkgutil
import sys
import warnings

import attrs
import trio

for package in "actors", "leases", "lifecycle", "transport", "_tenure":
    for module in pkgutil.walk_packages(importlib.import_module(package).__path__, f"{package}."):
        if not module.name.endswith("__main__"):
            importlib.import_module(module.name)

from actors import Actor, Request, aio, handles, open_system  # noqa: E402
from actors.app import App  # noqa: E402
from actors.testing import eventually, explore, open_test_system, run_simulation, run_virtual  # noqa: E402


@attrs.frozen
class GetDeadline(Request[float]):
    pass


class Server(Actor):
    @handles(GetDeadline)
    async def get_deadline(self, msg):
        return self.context.deadline

    @handles(int)
    def double(self, msg):
        return 2 * msg


async def actor():
    async with open_test_system() as system:
        server = await system.spawn(Server)
        with trio.fail_after(60) as scope:
            return [await server.ask(21), await server.ask(GetDeadline()) == scope.deadline]


async def loop():
    async with open_system() as system:
        server = await system.spawn(Server)
        return sum([await server.ask(1) for _ in range(1000)])


async def job():
    app, seen = App("shop", "embedded:"), []

    @app.job
    def record(order: int) -> None:
        seen.append(order)

    async with app.open():
        await record.enqueue(42)
        return await eventually(lambda: seen, 60)


async def guest():
    async with aio.open_system() as system:
        return await aio.ask(await aio.call(system.spawn(Server)), 21)


async def fork():
    """Return the exit statuses of a child that stays out of Trio and of one that returns to it."""
    warnings.simplefilter("ignore", DeprecationWarning)  # Python warns on fork
    statuses = []
    async with open_system():
        for returns in False, True:
            if not (pid := os.fork()):
                if returns:
                    await trio.lowlevel.checkpoint()
                os._exit(7)
            statuses.append(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))  # noqa: ASYNC222
    return statuses


async def nothing(*_):
    pass


def outcome(function, *arguments, **options):
    try:
        function(*arguments, **options)
    except RuntimeError as error:
        return str(error)
    return "works"


results = {
    "trio": trio.__file__,
    "actor": trio.run(actor),
    "job": trio.run(job),
    "guest": asyncio.run(guest()),
    "loop": trio.run(loop),
    "fork": trio.run(fork),
    "kit": [
        outcome(run_virtual, nothing),
        outcome(explore, nothing, schedules=1),
        outcome(run_simulation, nothing, seeds=1),
    ],
}
json.dump(results, sys.stdout)
