"""The operator and service manager of one scenario. It works on real processes and on simulated ones."""

import time
from contextlib import asynccontextmanager
from itertools import count
from math import inf
from random import Random

import attrs
import trio

from tests.acceptance._application import Command
from tests.acceptance._events import (
    CHANNELS,
    CRON_JOB,
    TUBE,
    Audited,
    Completed,
    Config,
    DeadLetter,
    Exited,
    Fault,
    Launched,
    Measured,
    Terminated,
    Work,
)
from tests.acceptance._history import History
from tests.acceptance._safety import is_drained

POLL = 0.2
AUDIT_INTERVAL = 2.0
RESTART_DELAY = 1.0
PATIENCE = 130.0
"""Seconds to wait for a step. The longest takes a channel's default `ttl` and a job."""
ACCOUNTS = [f"account-{number}" for number in range(12)]


class ScenarioStuck(Exception):
    """A scenario could not bring about the situation that it tests."""


class Driver:
    """Runs the application on a `platform`: `RealPlatform` or `SimulatedPlatform`. Processes are known by name."""

    def __init__(self, platform, nursery, seed):
        self.platform = platform
        self.random = Random(seed)
        self.config = Config()
        """The settings for the processes that start next."""
        self.patience = PATIENCE
        """Seconds without progress after which `settle` gives up."""
        self._nursery = nursery
        self._history = History()
        self._programs = {}
        self._serving = []
        """The processes that the service manager keeps running."""
        self._unreachable = []
        self._numbers = count(1)
        self._requests = set()

    @property
    def history(self):
        for event in self.platform.read():
            self._history.add(event)
        return self._history

    def record(self, event_type, *args, **fields):
        self.platform.write(event_type(*args, **fields))

    async def wait(self, condition, within):
        """Wait at most `within` seconds for `condition()`, and return whether it came true."""
        with trio.move_on_after(within):
            while not condition():  # noqa: ASYNC110 (other processes write the history)
                await trio.sleep(POLL)
        return bool(condition())

    async def require(self, condition, what):
        if not await self.wait(condition, PATIENCE):
            raise ScenarioStuck(f"waited {PATIENCE:g} s in vain for {what}")

    # -- operations

    def configure(self, **changes):
        self.config = attrs.evolve(self.config, **changes)

    def running(self, role):
        processes = self.history.processes
        return [
            name
            for name in self._serving
            if role in processes[name].config.roles and processes[name].ready < inf == processes[name].exited
        ]

    async def start(self, *roles, restart=True, **changes):
        """Start a process, and return its name once it is ready or has exited. If it exits, `restart` applies."""
        name = await self._launch(attrs.evolve(self.config, roles=roles, **changes), restart)
        await self._wait_for_startup(name)
        return name

    async def _wait_for_startup(self, name):
        process = self.history.processes[name]
        await self.require(lambda: self.history and min(process.ready, process.exited) < inf, f"the start of {name}")

    async def _launch(self, config, restart):
        name = f"{'script' if config.script else config.roles[-1]}-{len(self._programs) + 1}"
        self._programs[name] = None
        program = self._programs[name] = await self.platform.spawn()
        self.record(Launched, config, self.platform.deployment, process=name)
        if not config.script:
            self._serving.append(name)
        await program.launch(name, config)
        self._nursery.start_soon(self._supervise, name, config, restart)
        return name

    async def _supervise(self, name, config, restart):
        self.record(Exited, await self._programs[name].wait(), process=name)
        if restart and name in self._serving:
            await trio.sleep(RESTART_DELAY)
        if name in self._serving:
            self._serving.remove(name)
            if restart:
                await self._launch(config, restart)

    def has_exited(self, name):
        return self.history.processes[name].exited < inf

    async def stop(self, name):
        """Send SIGTERM and wait for the exit."""
        if name in self._serving:
            self._serving.remove(name)
        await self._wait_for_startup(name)
        if not self.has_exited(name):
            self.record(Terminated, process=name)
            self._programs[name].terminate()
        await self.require(lambda: self.has_exited(name), f"the exit of {name}")

    async def stop_all(self, role=None):
        """Stop the processes with a role, or all, and the tube server last."""

        def remaining():
            roles = {name: self.history.processes[name].config.roles for name in self._serving}
            return sorted((name for name in roles if role in (None, *roles[name])), key=lambda n: "tubes" in roles[n])

        while True:
            await self.require(lambda: None not in self._programs.values(), "a restart")
            if not remaining():
                return
            await self.stop(remaining()[0])

    async def deploy(self, **changes):
        """Replace each process but the tube server, starting its successor first."""
        self.configure(**changes)
        for old in list(self._serving):
            config = self.history.processes[old].config
            if "tubes" not in config.roles:
                # Unlike a worker, a producer fails if it states other settings than the channel has.
                settings = config.channel_settings if "web" in config.roles else self.config.channel_settings
                await self.start(*config.roles, channel_settings=settings)
                await self.stop(old)

    async def replace(self, role, **changes):
        """Stop all processes with a role, and then start one."""
        await self.stop_all(role)
        self.configure(**changes)
        return await self.start(role)

    async def script(self, *works):
        """Make calls from a process that exits afterward."""
        roles = {"web" if each.role == "worker" else "host" for each in works}
        name = await self.start(*sorted(roles), script=works)
        await self.require(lambda: self.has_exited(name), f"the exit of {name}")

    async def measure_idle_cpu(self, seconds):
        await trio.sleep(5)
        before = {name: self._programs[name].cpu_seconds() for name in self._serving}
        started = time.monotonic()
        await trio.sleep(seconds)
        for name, used in before.items():
            share = (self._programs[name].cpu_seconds() - used) / (time.monotonic() - started)
            self.record(Measured, "idle CPU", share, process=name)

    async def count_connections(self):
        for name, number in (await self.platform.count_connections()).items():
            if name in self._serving:
                self.record(Measured, "connections", number, process=name)

    async def probe(self, name):
        is_ready = not self.has_exited(name) and await self._programs[name].is_ready()
        self.record(Measured, "readiness", float(is_ready), process=name)

    # -- faults

    async def kill(self, name):
        """Send SIGKILL. The service manager does not restart the process."""
        self._serving.remove(name)
        self.record(Fault, "kill", time.monotonic(), process=name)
        self._programs[name].kill()
        await self.require(lambda: self.has_exited(name), f"the exit of {name}")

    @asynccontextmanager
    async def fault(self, kind, process="", store=""):
        """Inject a fault of one process, one store, or one process's connection to a store, during a block."""
        since = time.monotonic()
        self._unreachable.append(process if kind == "pause" else "")
        async with self.platform.fault(kind, self._programs.get(process), store) as injected:
            # A reply that is sent just before this fault takes hold, or just after it ends, is legitimate.
            if kind == "no standby":
                self.record(Fault, "reconfiguration", since, store)
                since = time.monotonic()
            yield injected
            if kind in ("no standby", "failed commits"):  # Blocked statements must not pile up.
                await self.count_connections()
            if kind == "no standby":
                self.record(Fault, kind, since, store)
                kind = "reconfiguration"
        self._unreachable.remove(process if kind == "pause" else "")
        self.record(Fault, kind, since, store, process=process)

    async def inject(self, kind, seconds, process="", store=""):
        async with self.fault(kind, process, store):
            await trio.sleep(seconds)

    # -- work

    def job(self, queue, action="return", seconds=0.0, **fields):
        return Work(f"{queue}-{next(self._numbers)}", "job", queue, "", action, seconds, **fields)

    def message(self, operation, key, action="return", seconds=0.0, **fields):
        target = "Account" if operation in ("transfer", "read") else "Timer"
        if operation == "transfer":
            fields.setdefault("to", self.random.choice(ACCOUNTS))
        return Work(f"{operation}-{next(self._numbers)}", operation, target, key, action, seconds, **fields)

    def submit(self, *works, via=None):
        """Have a process make a call for each of `works`, concurrently and in order, and return `works`."""
        for work in works:
            callers = [each for each in self.running(_caller_role(work)) if each not in self._unreachable]
            self._programs[via or self.random.choice(callers)].send(Command(work))
        return works

    async def call(self, *works, via=None):
        """Like `submit`, but wait for the calls to return."""
        self.submit(*works, via=via)

        def has_returned(work):
            calls = self.history.calls_of.get(work.id)
            return calls and min(calls[0].end, calls[0].process.exited) < inf

        await self.require(lambda: all(map(has_returned, works)), f"the reply to {works[0].id}")
        return works

    def request(self, request, via):
        """Have a process of the `App` serve a request, concurrently with others."""
        self._requests.add(request.id)
        self._programs[via].send(Command(request=request))

    async def completed(self, *requests):
        """Wait for the end of these requests, or of all."""
        ids = {each.id for each in requests} or self._requests
        await self.require(lambda: ids <= {each.id for each in self.history.all(Completed)}, "the end of a request")

    def starts(self, *works):
        return sum(len(self.history.executions_of.get(each.id, ())) for each in works)

    async def started(self, *works, times=1):
        await self.require(lambda: all(self.starts(each) >= times for each in works), f"start {times} of {works[0].id}")

    def ordinary_job(self):
        """Return a short job. Some are large enough for the payload store, fail once, or put a follow-up job."""
        queue = self.random.choice((*CHANNELS, "images", TUBE))
        behaviors = [{}, {"action": "await", "seconds": 0.2}, {"size": 8000}, {"action": "raise", "times": 1}]
        return self.job(queue, **self.random.choice(behaviors + [{"to": "reports"}] * (queue != "reports")))

    def ordinary_message(self):
        """Return a short request. Some have a request ID, fail, or schedule a reminder."""
        account, timer = self.random.choice(ACCOUNTS), f"timer-{self.random.randrange(8)}"
        operation, key, fields = self.random.choice(
            [
                ("read", account, {}),
                ("transfer", account, {}),
                ("transfer", account, {"request_id": True}),
                ("transfer", account, {"action": "await", "seconds": 0.2, "request_id": True}),
                ("transfer", account, {"action": "raise"}),
                ("remind", timer, {"after": 1.0}),
                ("remind", timer, {"after": 0.5, "action": "raise", "times": 1}),
            ]
        )
        return self.message(operation, key, **fields)

    @asynccontextmanager
    async def traffic(self, *kinds, rate=4.0):
        """Submit about `rate` pieces of work per second during a block. Each of `kinds` returns one."""

        async def generate():
            while True:
                work = self.random.choice(kinds)()
                if set(self.running(_caller_role(work))) - set(self._unreachable):
                    self.submit(work)
                await trio.sleep(self.random.uniform(0, 2 / rate))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(generate)
            await trio.sleep(2)
            yield
            await trio.sleep(2)
            nursery.cancel_scope.cancel()

    # -- audit

    async def settle(self, unless=lambda: False):
        """Wait until all work is completed or a dead letter, or until `unless()`. The checkers report what remains."""

        def is_quiet():
            history = self.history
            return all(min(each.end, each.process.exited) < inf for each in history.calls + history.executions)

        def last_progress():
            firsts = (each[0] for each in self.history.executions_of.values() if each)
            return max([began, *(each.start for each in firsts if each.work.target != CRON_JOB)])

        began = time.monotonic()
        while not await self.wait(unless, AUDIT_INTERVAL) and time.monotonic() < last_progress() + self.patience:
            calls = len(self.history.calls)
            is_done = is_quiet() and await self.audit() and is_drained(self.history)
            if is_done and is_quiet() and calls == len(self.history.calls):
                return

    async def audit(self, *roles):
        """Record the contents of the stores in one event, and return it. Return None if an auditor is missing."""
        history, parts = self.history, {}
        keys = {(each.work.target, key) for each in history.calls for key in (each.work.key, each.work.to) if key}
        accounts, timers = (tuple(sorted(key for of, key in keys if of == name)) for name in ("Account", "Timer"))
        for role in sorted({*roles, *(_caller_role(each.work) for each in history.calls)}):
            if not self.running(role):
                return None
            name, known = self.running(role)[-1], len(history.all(Audited))
            self._programs[name].send(Command(None, accounts, timers))
            await self.require(
                lambda name=name, known=known: self.history.all(Audited)[known:] or self.has_exited(name), "an audit"
            )
            if len(history.all(Audited)) == known:
                return None
            parts[role] = history.all(Audited)[-1]
            if parts[role].error:
                return parts[role]
        queues, entities = parts.get("web", Audited()), parts.get("host", Audited())
        known = {each.id for each in history.all(DeadLetter)}
        if entities.dead_messages > sum(each.work.id in known for each in history.accepted("remind")):
            for letter, cause in await self.platform.entity_dead_letters():
                if letter not in known:
                    self.record(DeadLetter, letter, cause)
        fields = {"served_channels": queues.served_channels, "failed_jobs": queues.failed_jobs}
        self.record(Audited, queues.stored_jobs, entities.accounts, entities.fired, **fields)
        return self.history.all(Audited)[-1]


def _caller_role(work):
    return "web" if work.role == "worker" else "host"


async def drive(scenario, platform, seed):
    """Run a scenario, wait for its work, and stop its processes."""
    async with trio.open_nursery() as nursery:
        driver = Driver(platform, nursery, seed)
        await scenario.steps(driver)
        await driver.settle()
        await driver.count_connections()
        await driver.stop_all()
