"""The platform of simulated hosts. SQLite is private to a host, so its scenarios run as the deployment "cluster"."""

import logging
import signal
from collections import deque
from contextlib import asynccontextmanager
from contextvars import ContextVar
from functools import partial

import trio

from actors import open_system
from actors.testing import SimulationFailed, run_simulation
from lifecycle import RuntimeConfig, open_runtime
from tests.acceptance._app_service import AppService
from tests.acceptance._application import Addresses, Application, LogRecorder, Runtime
from tests.acceptance._driver import POLL, drive
from tests.acceptance._entity_service import EntityService
from tests.acceptance._events import Logged, decode, encode
from tests.acceptance._queue_service import QueueService

FAULTS = ("pause", "partition", "crash", "restart")
_RUNTIME = ContextVar("runtime", default=None)


class SimulatedProgram:
    """One run of the application, on a host of its own. Hosts share no Trio primitives, so both sides poll."""

    def __init__(self, platform):
        self.host = None
        self._platform = platform
        self._commands = deque()
        self._status = -signal.SIGKILL

    async def launch(self, name, config):
        runtime = Runtime(
            name, config, self._platform.addresses(name, config), self, self._platform.write, self._kill_from_inside
        )
        self.host = await self._platform.simulation.start_host(name, self._main, runtime)

    async def _main(self, runtime):
        _RUNTIME.set(runtime)
        try:
            async with open_runtime(RuntimeConfig(name=runtime.name)) as context:
                if runtime.config.is_app:
                    await Application(None, runtime, [partial(AppService, context)]).run()
                else:
                    async with open_system(context) as system:
                        await Application(system, runtime, (EntityService, QueueService)).run()
            self._status = 0
        except* SystemExit:
            self._status = 2
        except* Exception as errors:  # The checkers judge the exit, as they do that of a real process.
            runtime.record(Logged, "ERROR", repr(errors))
            self._status = 1

    def __aiter__(self):
        return self

    async def __anext__(self):
        while not self._commands:  # noqa: ASYNC110
            await trio.sleep(POLL)
        return self._commands.popleft()

    def send(self, command):
        self._commands.append(command)

    def terminate(self):
        self._platform.nursery.start_soon(self.host.stop)

    def kill(self):
        self.host.crash(power_loss=False)

    async def _kill_from_inside(self):
        self.kill()
        await trio.sleep_forever()

    async def wait(self):
        while self.host.state != "down":  # noqa: ASYNC110
            await trio.sleep(POLL)
        return self._status


class SimulatedPlatform:
    def __init__(self, deployment, simulation, nursery):
        self.deployment = "postgresql" if deployment == "postgresql" else "cluster"
        self.simulation, self.nursery = simulation, nursery
        self.lines = []
        self._position = 0
        self._tubes = ""
        self._programs = []

    def write(self, event):
        self.lines.append(encode(event))

    def read(self):
        lines, self._position = self.lines[self._position :], len(self.lines)
        return map(decode, lines)

    def addresses(self, name, config):
        if "tubes" in config.roles:
            self._tubes = f"{name}:11300"
        etcd, postgres = "etcd://store/shop", "postgresql://store/shop"
        if self.deployment == "postgresql":
            return Addresses(self._tubes, postgres, postgres, None, postgres, name)
        return Addresses(self._tubes, etcd, postgres, "redis://store/0", etcd, name)

    async def count_connections(self):
        return {}

    async def spawn(self):
        self._programs.append(SimulatedProgram(self))
        return self._programs[-1]

    @asynccontextmanager
    async def fault(self, kind, program, store):
        simulation = self.simulation
        if kind == "pause":
            program.host.pause()
            repair = program.host.resume
        elif kind in ("crash", "restart") and (store == "etcd" or self.deployment == "postgresql"):
            # This stops all stores, but nothing works without this one anyway.
            simulation.stop_store()
            repair = simulation.start_store
        elif kind in FAULTS:
            hosts = [each.host for each in ([program] if program else self._programs) if each.host]
            simulation.partition(hosts, [f"store:{store}"])
            repair = simulation.heal
        else:
            raise ValueError(f"The simulator has no fault {kind!r}. Use one of {FAULTS}.")
        yield
        repair()


def simulate(scenario, seed, place):
    """Run a scenario in virtual time, and write its history into the new directory `place`."""
    lines = []
    place.mkdir(parents=True)

    async def test(simulation):
        async with trio.open_nursery() as nursery:
            platform = SimulatedPlatform(scenario.deployment, simulation, nursery)
            await drive(scenario, platform, seed)
        lines[:] = platform.lines

    logger, recorder = logging.getLogger("tenure"), LogRecorder(_RUNTIME.get)
    logger.addHandler(recorder)
    try:
        run_simulation(test, seeds=[seed], time_limit=86_400, check_replay=False)
    except SimulationFailed as failure:
        (place / "error.txt").write_text(f"{failure}\n{str(failure).splitlines()[0]}\n")
    finally:
        logger.removeHandler(recorder)
    (place / "history.jsonl").write_bytes(b"\n".join(lines))
