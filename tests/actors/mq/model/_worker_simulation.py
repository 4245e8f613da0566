"""Run `ChannelWorker`s on simulated hosts under a random workload, with kills, deploys and store outages."""

import logging
import random
import threading
import time
from collections import Counter
from contextlib import AsyncExitStack, contextmanager
from contextvars import ContextVar
from math import inf
from unittest.mock import patch

import attrs
import trio

from actors import Child, DoNotRetry, one_for_one, open_system
from actors.mq import ChannelWorker, open_channels
from actors.testing import run_simulation
from leases import LeasesError
from leases.memory._simulated import SimulatedStore
from lifecycle import RuntimeConfig, open_runtime

from ._worker_history import History, Job, Release, Run, WorkerProcess
from ._worker_oracle import (
    BACKOFF,
    IDLE_IS_FREE,
    OWNS_POLICY,
    SETTLES,
    SHUTDOWN_WITHIN,
    STARTS_WITHIN,
    TRACEABLE,
    WorkerOracle,
)

URL = "etcd://store:2379"

OPERATIONS = {"put": 12, "put_and_leave": 5, "stream": 0.4, "kill": 2, "deploy": 1.5, "configure": 1, "outage": 0.5}
"""The default weights. Each is a method of `WorkerSimulation`."""

ACTIONS = {"return": 30, "raise": 4, "exit": 2, "group": 1, "give_up": 1, "block": 2, "kill": 0.7}
"""What a handler does at the end of a job, with the default weights."""

DRAIN_WITHIN = 5000.0
QUIET_AFTER = 100.0
"""Seconds after the last change by which surplus sub-channels and the records of former members are gone."""

_PROCESS = ContextVar("process", default=None)


class Abort(BaseException):
    """An error that `except Exception` does not catch."""


@attrs.frozen
class WorkerScenario:
    """The configuration of a run. Each deploy draws its settings from the tuples."""

    seed: int
    channels: int
    processes: int
    ttls: tuple
    concurrencies: tuple
    max_deliveries: tuple
    timeouts: tuple
    threaded: tuple
    seconds: tuple
    operations: dict
    actions: dict
    steps: int = 25

    @classmethod
    def from_seed(cls, seed):
        rng = random.Random(seed)

        def some(weights, always):
            return {name: weight for name, weight in weights.items() if name == always or rng.random() < 0.7}

        return cls(
            seed,
            channels=rng.randint(1, 3),
            processes=rng.randint(1, 3),
            ttls=rng.choice([(10,), (10, 30), (30,), (30, 90), (90,)]),
            concurrencies=rng.choice([(1,), (2,), (8,), (1, 2, 4, 8)]),
            max_deliveries=tuple(rng.sample(range(1, 11), rng.choice((1, 3)))),
            timeouts=rng.choice([(None,), (3.0,), (None, 3.0, 20.0)]),
            threaded=rng.choice([(False,), (False, True)]),
            seconds=rng.choice([(0, 0.01), (0, 0.01, 0.3, 2), (0, 0, 0.01, 0.01, 0.3, 0.3, 2, 8, 45)]),
            operations=some(OPERATIONS, "put"),
            actions=some(ACTIONS, "return"),
        )


class _LogRecorder(logging.Handler):
    def __init__(self, history, trace):
        super().__init__()
        self._history, self._trace = history, trace

    def emit(self, record):
        process, line = _PROCESS.get(), record.getMessage()
        self._trace(f"{record.levelname} {line.partition(chr(10))[0]}")
        if process is None:
            self._history.producer_logs.append((time.monotonic(), line))
        else:
            process.logs.append(line)


class WorkerSimulation:
    """One run. `violations` has an example for each rule that was broken, and `counts` says what was exercised."""

    def __init__(self, scenario, trace=None):
        self.scenario = scenario
        self.violations = {}
        self.counts = Counter()
        self._trace = trace
        self._random = random.Random(scenario.seed)
        self._history = History()
        self._channels = [f"jobs-{number}" for number in range(scenario.channels)]
        self._hosts = {}
        self._producers = {}
        self._is_over = False
        self._outage_ends = 0.0
        self._draw_release()

    def run(self):
        logger, recorder = logging.getLogger("tenure"), _LogRecorder(self._history, self.trace)
        logger.addHandler(recorder)
        try:
            run_simulation(
                self._main,
                seeds=[self.scenario.seed],
                faults=[],
                time_limit=4 * DRAIN_WITHIN,
                check_replay=False,
                unread_failures=(ValueError, SystemExit, Abort),
            )
        finally:
            logger.removeHandler(recorder)
        return self

    def report(self, rule, detail):
        self.trace(f"VIOLATION {rule}: {detail}")
        self.violations.setdefault(rule, str(detail))

    def trace(self, text):
        if self._trace is not None and not self._is_over:
            process = _PROCESS.get()
            self._trace(f"{time.monotonic():9.3f} {'' if process is None else process.name:10} {text}")

    async def _main(self, simulation):
        self._simulation, scenario = simulation, self.scenario
        async with open_channels(URL) as self._kv, AsyncExitStack() as stack, trio.open_nursery() as self._supervisors:
            for _ in range(scenario.processes):  # either side may create a channel
                self._supervisors.start_soon(self._start_worker, self._random.choice((0, 1)))
            await trio.sleep(0.5)
            for name in self._channels:
                self._producers[name] = await stack.enter_async_context(self._kv.producer(name, retention=inf))
            with trio.move_on_after(DRAIN_WITHIN) as draining:
                await self._operate()
                while any([(await self._kv.channel(name)).messages for name in self._channels]):  # noqa: ASYNC110
                    await trio.sleep(10)
            if draining.cancelled_caught:
                self.report(SETTLES, f"the backlog did not drain: {await self._kv.channels()}")
            else:
                await self._check_idle()
            letters = {name: await self._list_dead_letters(name) for name in self._channels}
            WorkerOracle(self._history, self.report).check()
            for name in () if self.violations else self._channels:
                await self._handle_dead_letters(name, letters[name])
            self._is_over = True
            self._supervisors.cancel_scope.cancel()

    async def _operate(self):
        weights = self.scenario.operations
        async with trio.open_nursery() as self._puts:
            for name in self._random.choices(list(weights), weights.values(), k=self.scenario.steps):
                await trio.sleep(self._random.choice((0, 0.3, 3, 15)) * self._random.random())
                self.trace(f"operation: {name}")
                self.counts[f"operations: {name}"] += 1
                await getattr(self, name)()

    # -- worker processes

    def _draw_release(self):
        scenario, choice = self.scenario, self._random.choice
        self._ttl = choice(scenario.ttls)
        self._releases = {
            name: Release(
                choice(scenario.concurrencies),
                choice(scenario.max_deliveries),
                choice(scenario.timeouts),
                choice(scenario.threaded),
                capacity=choice((None, 1000, 2000)),
                max_dead_letters=choice((None, 5000)),
            )
            for name in self._channels
        }

    def _running(self):
        return [process for process in self._hosts if process.stopping == inf]

    async def _start_worker(self, delay=0.0):
        await trio.sleep(delay)
        while trio.current_time() < self._outage_ends:  # noqa: ASYNC110 (a client cannot open during an outage)
            await trio.sleep_until(self._outage_ends)
        processes = self._history.processes
        process = WorkerProcess(f"worker-{len(processes)}", self._ttl, self._releases, time.monotonic())
        processes.append(process)
        self.trace(f"start {process.name}, ttl {process.ttl}: {process.releases}")
        self._hosts[process] = await self._simulation.start_host(process.name, self._serve, process)

    async def _serve(self, process):
        _PROCESS.set(process)
        try:
            await self._run_workers(process)
        except Exception as error:
            self.report(OWNS_POLICY, f"{process.name} failed: {error!r}")
        if process.stopping == inf and not self._is_over:
            self.report(OWNS_POLICY, f"{process.name} stopped by itself: {process.logs[-3:]}")
        process.stopping = min(process.stopping, time.monotonic())
        process.ended = min(process.ended, time.monotonic())

    async def _run_workers(self, process):
        async with (
            open_runtime(RuntimeConfig(shutdown_within=SHUTDOWN_WITHIN)) as context,
            open_system(context) as system,
            open_channels(URL, system=system) as kv,
        ):
            for name, release in process.releases.items():
                settings = attrs.asdict(release)
                handler = self.handle_in_thread if settings.pop("is_threaded") else self.handle_async
                worker = ChannelWorker(kv, name, handler, backoff=BACKOFF, ttl=process.ttl, retention=inf, **settings)
                await system.supervise(one_for_one(), Child(worker))
            await system.wait_stopped()

    def _kill(self, process):
        if process.ended < inf:
            return
        self.trace(f"kill {process.name}")
        self.counts["processes killed"] += 1
        is_replaced = process.stopping < inf
        process.was_killed, process.ended = True, time.monotonic()
        process.stopping = min(process.stopping, process.ended)
        self._hosts[process].crash(power_loss=False)
        if not is_replaced:
            self._supervisors.start_soon(self._start_worker, self._random.choice((0.5, 0.5, 3, 20)))

    # -- handlers

    @contextmanager
    def _attempt(self, message):
        job, process = self._history.jobs[message.payload], _PROCESS.get()
        run = Run(job, process, message.id, time.monotonic(), threading.current_thread() is not threading.main_thread())
        job.runs.append(run)
        process.runs.append(run)
        self.trace(f"run job {job.number} of {job.channel} ({job.action}, {message.id}), delivery {message.deliveries}")
        outcome, failure = "succeeded", None
        try:
            yield job, job.action if len(job.runs) <= job.times else "return"
        except trio.Cancelled:
            is_late = time.monotonic() >= run.start + (run.release.timeout or inf) - 0.01
            outcome, failure = ("failed", TimeoutError()) if is_late else ("cancelled", None)
            raise
        except BaseException as error:
            outcome, failure = "failed", error
            raise
        finally:
            if process.ended == inf and not self._is_over:
                run.end, run.outcome, run.error = time.monotonic(), outcome, failure
                self.trace(f"job {job.number} {outcome}")
                self.counts[f"runs: {type(failure).__name__ if failure else outcome}"] += 1

    async def handle_async(self, message):
        with self._attempt(message) as (job, action):
            if action == "block":
                start = time.monotonic()
                time.sleep(job.seconds)  # noqa: ASYNC251
                self._history.blocks.append((start, time.monotonic()))
            elif job.seconds:
                await trio.sleep(job.seconds)
            if action == "kill":
                self._kill(_PROCESS.get())
                await trio.sleep_forever()
            _fail(job, action)

    def handle_in_thread(self, message):
        with self._attempt(message) as (job, action):
            time.sleep(job.seconds)
            if action == "kill":
                trio.from_thread.run_sync(self._kill, _PROCESS.get())
            _fail(job, action)

    # -- operations

    def _create(self, channel, action, seconds, **fields):
        self._history.jobs.append(Job(len(self._history.jobs), channel, action, seconds, **fields))
        return self._history.jobs[-1]

    def _draw_jobs(self):
        rng, scenario, jobs = self._random, self.scenario, []
        channel, priority = rng.choice(self._channels), rng.choice((0, 0, 0, 1))
        for _ in range(rng.choice((1, 1, 3, 10))):
            (action,) = rng.choices(list(scenario.actions), scenario.actions.values())
            seconds = rng.choice((0.05, 0.3, 1.2) if action == "block" else scenario.seconds)
            jobs.append(self._create(channel, action, seconds, times=rng.choice((1, 2, inf)), priority=priority))
        return jobs

    async def _put(self, producer, jobs):
        for job in jobs:
            job.producer, job.put_at = f"{job.channel}/{producer.member}", time.monotonic()
            await producer.put(job.number, priority=job.priority)
            job.accepted_at = time.monotonic()
            self.trace(f"put job {job.number} into {job.channel}")
            self.counts["jobs"] += 1

    async def _put_and_leave(self, jobs):
        async with AsyncExitStack() as stack:
            while True:
                try:
                    producer = await stack.enter_async_context(self._kv.producer(jobs[0].channel))
                except LeasesError:  # an outage
                    await trio.sleep(1)
                else:
                    return await self._put(producer, jobs)

    async def put(self):
        jobs = self._draw_jobs()
        self._puts.start_soon(self._put, self._producers[jobs[0].channel], jobs)

    async def put_and_leave(self):
        self._puts.start_soon(self._put_and_leave, self._draw_jobs())

    async def stream(self):
        """Keep a few jobs of new producers waiting, beside three of one older producer."""
        channel = self._random.choice(self._channels)
        waiting = 3 + 2 * self._releases[channel].concurrency
        jobs = [self._create(channel, "return", 1.0) for _ in range(waiting + 60)]
        for number, job in enumerate(jobs):
            if number == waiting:
                await self._put_and_leave([self._create(channel, "return", 1.0) for _ in range(3)])
            while sum(not one.runs for one in jobs[:number]) >= waiting:  # noqa: ASYNC110
                await trio.sleep(0.2)
            await self._put_and_leave([job])

    async def kill(self):
        if running := self._running():
            self._kill(self._random.choice(running))

    async def deploy(self):
        """Replace each process with one that has new settings, starting either before or after the old one stops."""
        self._draw_release()
        for process in self._running():
            if process.stopping < inf:
                continue
            overlaps = self._random.random() < 0.5
            self.trace(f"stop {process.name}")
            process.stopping = time.monotonic()
            if overlaps:
                await self._start_worker()
            await self._hosts[process].stop()
            if not overlaps:
                await self._start_worker()

    async def configure(self):
        name, choice = self._random.choice(self._channels), self._random.choice
        settings = {"capacity": choice((4, 30, 1000)), "max_deliveries": choice(self.scenario.max_deliveries)}
        await self._kv.configure(name, **settings)
        stored = (await self._kv.channel(name)).settings
        if any(getattr(stored, setting) != value for setting, value in settings.items()):
            self.report(OWNS_POLICY, f"configure({settings}) left {stored}")

    async def outage(self):
        """Stop the store for less than any member's lease."""
        if min(self.scenario.ttls) >= 30:
            seconds = self._random.choice((0.5, 3, 8))
            self._outage_ends = trio.current_time() + seconds + 0.2
            await trio.sleep(0.1)
            start = time.monotonic()
            self._simulation.stop_store()
            await trio.sleep(seconds)
            self._simulation.start_store()
            self._history.outages.append((start, time.monotonic()))

    # -- the end

    async def _check_idle(self):
        """A server's watches are checked with `status`, `range` and `watch`, so only other requests count."""
        expiries = (process.ended + process.ttl for process in self._history.processes if process.was_killed)
        await trio.sleep(max(0, max(expiries, default=0) - time.monotonic()) + QUIET_AFTER)
        with (
            patch.object(SimulatedStore, "_transact", autospec=True, side_effect=SimulatedStore._transact) as transact,
            patch.object(SimulatedStore, "get", autospec=True, side_effect=SimulatedStore.get) as get,
        ):
            await trio.sleep(35)
        for call in (*transact.call_args_list, *get.call_args_list):
            self.report(IDLE_IS_FREE, call.args[1:])

    async def _list_dead_letters(self, name):
        letters = list(await self._kv.dead_letters(name, limit=len(self._history.jobs) + 1))
        for letter in letters:
            self._history.jobs[letter.payload].letters.append((letter.id, letter.fate))
            self.counts[f"dead letters: {'crash' if letter.fate.crashed else 'error'}"] += 1
        return letters

    async def _handle_dead_letters(self, name, letters):
        """Redrive one dead letter by id after its cause was fixed, discard another, and consume the rest."""
        self._random.shuffle(letters)
        if letters:
            letter = letters.pop()
            job = self._history.jobs[letter.payload]
            job.times, job.seconds, before = 0, 0, len(job.runs)
            moved = await self._kv.redrive(name, id=letter.id)
            await trio.sleep(STARTS_WITHIN)
            if moved != 1 or [(run.id, run.outcome) for run in job.runs[before:]] != [(letter.id, "succeeded")]:
                self.report(TRACEABLE, f"redrive moved {moved} messages for {letter.id}: {job}")
        if letters and (count := await self._kv.purge(name, dead_letters=True, id=letters.pop().id)) != 1:
            self.report(TRACEABLE, f"purge deleted {count} dead letters for one id")
        found = []
        async with self._kv.consumer(name, dead_letters=True) as reader:
            with trio.move_on_after(STARTS_WITHIN):
                async for message in reader:
                    found.append((message.id, message.fate))
                    await message.ack()
        if Counter(found) != Counter((letter.id, letter.fate) for letter in letters):
            self.report(TRACEABLE, f"consumed the dead letters {found} instead of {letters}")


def _fail(job, action):
    text = f"job {job.number}, run {len(job.runs)}"
    if action == "raise":
        raise ValueError(text)
    if action == "exit":
        raise SystemExit(text)
    if action == "group":
        raise BaseExceptionGroup(text, [Abort(text)])
    if action == "give_up":
        raise DoNotRetry(text)
