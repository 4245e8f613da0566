"""Carry out a plan in a simulation, through the public API."""

import sys
import time
from collections import deque
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from math import inf
from random import Random

import msgspec
import trio

from actors import Backoff, DoNotRetry
from actors.app import App, EnqueueFailed, Retry, current_job
from actors.mq import open_channels
from leases import LeasesError, open_store
from lifecycle import RuntimeConfig, open_runtime

from ._plan import DURATION, MAX_BACKOFF, SNOOZE, Attempt, Control, Process, draw_plan
from ._rules import TICK, violations

CANARY = "canary"
AUDIT_INTERVAL = 10.0
PATIENCE = 2400.0
"""Seconds for the remaining work. A poison job with nine retries needs ten rescues, and a growing delay before each."""


async def check_app(simulation):
    """The test function for `run_simulation`."""
    run = _Run(simulation)
    await run.disturb()
    problems = [*await run.settle(), *violations(run.plan, run.processes)]
    plan = run.plan
    assert not problems, "\n".join([f"profile {plan.profile.name}, {plan.hosts} hosts, {plan.url}", *problems[:5]])


class _Run:
    def __init__(self, simulation):
        self.plan, self.processes = draw_plan(simulation.seed), []
        self._simulation, self._random = simulation, Random(simulation.seed)
        self._hosts, self._latest, self._canary = {}, {}, None
        self._unsent = deque(self.plan.jobs)
        self._poisoned = []
        self._wants_audit, self._unfinished = False, None
        self._origin, self._epoch = time.monotonic(), time.time()
        """Time 0 of the plan. `_epoch` is true UTC, whatever the clock of a host says."""

    def _now(self):
        return time.monotonic() - self._origin

    # -- the operator

    async def disturb(self):
        """Start the hosts, and inject the faults and deploys of the profile."""
        profile = self.plan.profile
        for name in (f"host-{number}" for number in range(self.plan.hosts)):
            self._hosts[name] = await self._simulation.start_host(name, self._main, name, restart_on=LeasesError)
        async with trio.open_nursery() as nursery:
            if kinds := profile.deaths + profile.outages + profile.others:
                nursery.start_soon(lambda: self._simulation.inject_faults(DURATION, kinds=kinds))
            if profile.has_deploys:
                nursery.start_soon(self._deploy)
            if self.plan.canary:
                nursery.start_soon(self._run_canary, self.plan.canary)
            await self._restart_poisoned(DURATION)

    async def _run_canary(self, canary):
        await trio.sleep(canary.at)
        host = self._canary = await self._simulation.start_host(CANARY, self._main, CANARY, restart_on=LeasesError)
        await trio.sleep(canary.seconds)
        self._latest[CANARY].stopping = self._now()
        await host.stop()
        self._latest[CANARY].has_died = not self._latest[CANARY].has_exited

    async def _deploy(self):
        await trio.sleep(self._random.uniform(5, DURATION / 2))
        for name, host in self._hosts.items():
            if name in self._latest:
                self._latest[name].stopping = min(self._latest[name].stopping, self._now())
            await host.stop()
            if host.state == "down":
                await host.restart()
            await trio.sleep(self._random.uniform(0, 10))

    async def _restart_poisoned(self, seconds):
        for _ in range(round(seconds)):
            await trio.sleep(1)
            while self._poisoned:
                if (host := self._poisoned.pop()).state == "down":
                    await host.restart()

    async def settle(self):
        """Wait until the store has no unfinished job, and return the problem if it keeps one."""
        with trio.move_on_after(PATIENCE):
            while self._unfinished != 0:
                self._wants_audit = not self._unsent
                await self._restart_poisoned(AUDIT_INTERVAL)
        return [] if self._unfinished == 0 else [f"{self._unfinished} jobs never finished"]

    # -- the hosts

    async def _main(self, host):
        # Each start is a deploy that changes this setting.
        concurrency = {each.name: self._random.choice([1, 2, 8]) for each in self.plan.types}
        if (previous := self._latest.get(host)) is not None:
            previous.has_died = not previous.has_exited
        process = self._latest[host] = Process(f"{host}/{len(self.processes)}", concurrency, self._now())
        process.limits = self.plan.canary.limits if host == CANARY else {t.name: t.limit for t in self.plan.types}
        self.processes.append(process)
        app = App("shop", self.plan.url)
        functions = {each: self._register(app, each, process, host) for each in self.plan.types}
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._show_life, process)
            if self.plan.profile.others:
                nursery.start_soon(self._probe, process)
            async with open_runtime(RuntimeConfig(name="shop")) as context, app.open(context):
                process.ready = self._now()
                await self._take_orders(app, functions)
                await app.system.wait_stopped()
            process.has_exited = True
            nursery.cancel_scope.cancel()

    async def _show_life(self, process):
        while True:
            await trio.sleep(TICK)
            process.seen = self._now()

    async def _probe(self, process):
        process.contacts.append(self._now())
        while True:
            with suppress(LeasesError):
                async with open_store(self.plan.url) as store:
                    while True:
                        await store.get("probe")
                        process.contacts.append(self._now())
                        await trio.sleep(1)
            await trio.sleep(1)

    async def _take_orders(self, app, functions):
        async with trio.open_nursery() as nursery:
            while not app.system.stopping.is_set():
                while self._unsent and self._unsent[0].at <= self._now():
                    jobs = [self._unsent.popleft()]
                    while self._unsent and self._unsent[0].batch == jobs[0].number:
                        jobs.append(self._unsent.popleft())
                    nursery.start_soon(self._enqueue, app, functions, jobs)
                for each in self.plan.pauses:
                    self._pause_and_resume(nursery, functions[each.type], each)
                if self._wants_audit and not nursery.child_tasks:
                    self._wants_audit = False
                    for each in self.plan.pauses:  # A call that failed can have left its job paused.
                        resume = each.resume if each.resume.end == inf else Control(0)
                        await self._control(resume, functions[each.type].resume)
                    await self._audit()
                await trio.sleep(self._random.uniform(0, 2))

    def _pause_and_resume(self, nursery, function, planned):
        pause, resume, now = planned.pause, planned.resume, self._now()
        if pause.start == inf and pause.at <= now < resume.at:
            pause.start = now
            nursery.start_soon(self._control, pause, function.pause)
        elif resume.start == inf and max(resume.at, pause.end) <= now:
            resume.start = now
            nursery.start_soon(self._control, resume, function.resume)

    async def _enqueue(self, app, functions, jobs):
        def with_options(job):
            job.enqueued = self._now()
            at = job.not_before and datetime.fromtimestamp(self._epoch + job.not_before, UTC)
            due = {"at": at} if at else {"delay": job.delay}
            keys = {"lock": job.lock or None, "unique": job.unique or None}
            return functions[job.type].options(priority=job.priority, **due, **keys)

        try:
            if jobs[0].batch is None:
                ids = [await with_options(jobs[0]).enqueue(jobs[0].number)]
            else:
                ids = await app.enqueue_many([with_options(job).prepare(job.number) for job in jobs])
        except EnqueueFailed as error:
            for job in jobs:
                job.is_rejected = not error.may_be_stored
        else:
            for job, id in zip(jobs, ids, strict=True):
                job.id, job.accepted = id, self._now()
            for job in sorted((each for each in jobs if each.cancel), key=lambda each: each.cancel.at):
                await trio.sleep(max(0, job.accepted + job.cancel.at - self._now()))
                await self._control(job.cancel, functions[job.type].cancel, job.id)

    async def _control(self, control, method, *arguments):
        control.start = min(control.start, self._now())
        with suppress(LeasesError, TimeoutError):
            control.result = await method(*arguments)
            control.end = self._now()

    async def _audit(self):
        """Count the unfinished jobs. If there are none, also read the failed ones."""
        async with open_channels(self.plan.url, cluster="shop") as client:
            queues = await client.channels()
            if not (unfinished := sum(each.messages for each in queues)):
                for letter in [letter for each in queues for letter in await client.dead_letters(each.name)]:
                    self.plan.jobs[msgspec.msgpack.decode(letter.payload["number"])].failure = letter.fate
        self._unfinished = unfinished

    def _register(self, app, job_type, process, host):
        async def run(number: int) -> None:
            with self._attempt(number, process) as (job, action):
                await trio.sleep(job.seconds)
                if action == "kill":
                    self._poisoned += [self._hosts[host]] if host != CANARY else []
                    self._hosts.get(host, self._canary).crash(power_loss=False)
                    await trio.sleep_forever()
                _finish(action)

        def run_in_thread(number: int) -> None:
            with self._attempt(number, process) as (job, action):
                time.sleep(job.seconds)
                _finish(action)

        options = {"retries": job_type.retries, "concurrency": process.concurrency[job_type.name]}
        options["global_concurrency"] = process.limits[job_type.name]
        register = app.job(name=job_type.name, backoff=Backoff(0.5, max=MAX_BACKOFF), **options)
        return register(run_in_thread if job_type.is_def else run)

    @contextmanager
    def _attempt(self, number, process):
        job = self.plan.jobs[number]
        attempt = Attempt(job, process, current_job().attempt, current_job().id, self._now())
        job.attempts.append(attempt)
        try:
            count = len(job.attempts) if job.action == "snooze" else attempt.number
            yield job, job.action if count <= job.failures else "return"
            attempt.outcome = "ok"
        except BaseException as error:
            attempt.outcome = type(error).__name__
            raise
        finally:
            attempt.end = self._now()


PLANNED = (ValueError, KeyError, SystemExit)
"""The errors that the jobs and entities of the models raise on purpose."""


def _finish(action):
    if action == "raise":
        raise ValueError("planned")
    if action == "give up":
        raise DoNotRetry("planned")
    if action == "snooze":
        raise Retry(after=SNOOZE, counts=False)
    if action == "exit":
        sys.exit(2)
