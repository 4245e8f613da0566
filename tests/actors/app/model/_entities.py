"""Workflows, topics and calls from outside the app, under the faults of each profile."""

from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from random import Random

import trio

from actors import ActorCrashed, ActorError, Backoff, Request, SystemStopped, handles
from actors.app import App, JobEnded
from actors.entities import Entity
from actors.node import NotDelivered
from tests.actors.app._support import SIMULATED, start

from ._plan import DURATION, PROFILES

KEYS = ("a", "b", "c")
ACTIONS = ("succeeded", "succeeded", "failed", "cancelled", "roll back")
PATIENCE = 1200.0


@dataclass
class Log:
    requests: list[int] = field(default_factory=list)
    jobs: dict[str, tuple[int, str]] = field(default_factory=dict)
    ends: list[tuple[str, str, int | str | None]] = field(default_factory=list)


@dataclass
class Append(Request[int]):
    number: int
    action: str


@dataclass
class Read(Request[Log]):
    pass


@dataclass
class Cancel:
    id: str


@dataclass
class Subscription:
    """The lengths are those of the key's log as known before entering, and as read afterward."""

    key: str
    before: int
    after: int | None = None
    lines: list[tuple[int, int]] = field(default_factory=list)


def _build():
    app = App("shop", SIMULATED)
    topic = app.topic("lines", tuple[int, int])

    @app.job(retries=1, backoff=Backoff(0.5, max=1), keep_result=3600, concurrency=100)
    async def work(number: int, action: str) -> int:
        await trio.sleep(3600 if action == "cancelled" else number % 3)
        if action == "failed":
            raise ValueError(number)
        return number

    @app.entity
    class Room(Entity[Append | Read | Cancel | JobEnded, Log]):
        @handles(Append)
        def append(self, msg):
            self.state.requests.append(msg.number)
            self.publish(topic, (len(self.state.requests), msg.number))
            id = self.enqueue(work.options(delay=5 * (msg.number % 2)), msg.number, msg.action)
            self.state.jobs[id] = msg.number, msg.action
            if msg.action == "roll back":
                raise KeyError(msg.number)
            if msg.action == "cancelled":
                self.remind(id, Cancel(id), after=3)
            return len(self.state.requests)

        @handles(Cancel)
        async def cancel(self, msg):
            await work.cancel(msg.id)  # An error of the store fails the turn, so the reminder is retried.

        @handles(JobEnded)
        def ended(self, msg):
            self.cancel_reminder(msg.id)
            self.state.ends.append((msg.id, msg.state, msg.result(work) if msg.state == "succeeded" else msg.error))

        @handles(Read)
        def read(self, msg):
            return self.state

    return app, topic, partial(app.ref, Room)


async def check_entities(simulation):
    """The test function for `run_simulation`."""
    run = _Run(simulation)
    await run.disturb()
    await run.settle()
    problems = [f"{key}: {text}" for key in KEYS for text in run.violations(key)]
    assert run.replies
    assert not problems, "\n".join([f"profile {run.profile.name}", *problems[:5]])


class _Run:
    def __init__(self, simulation):
        self.profile = PROFILES[simulation.seed % len(PROFILES)]
        self.replies, self.refused = {}, set()
        self._simulation, self._random, self._numbers = simulation, Random(simulation.seed), count()
        self._subscriptions, self._latest, self._logs = [], {}, {}
        self._lengths, self._is_sending = Counter(), True

    async def disturb(self):
        hosts, profile = [], self.profile
        for name in (f"host-{number}" for number in range(self._random.randint(1, 3))):
            app, topic, ref = _build()
            hosts.append(await start(self._simulation, name, app, partial(self._host, name, app, topic, ref)))
        await self._simulation.start_host("web", self._send, _build()[2])
        async with trio.open_nursery() as nursery:
            nursery.start_soon(trio.sleep, DURATION)
            if kinds := profile.deaths + profile.outages + profile.others:
                nursery.start_soon(lambda: self._simulation.inject_faults(DURATION, kinds=kinds))
            for host in hosts if profile.has_deploys else ():
                await trio.sleep(self._random.uniform(0, 15))
                await host.stop()
                if host.state == "down":
                    await host.restart()
        await trio.sleep(15)  # A subscriber that has silently lost its watch would miss these messages.
        self._is_sending = False

    async def settle(self):
        async def audit():
            with trio.move_on_after(PATIENCE):
                while not self._logs or any(len(log.ends) < len(log.jobs) for log in self._logs.values()):
                    await trio.sleep(40)
                    self._logs = {key: await ref(key).ask(Read()) for key in KEYS}
            done.append(True)

        ref, done = _build()[2], []
        await self._simulation.start_host("audit", audit)
        while not done:  # noqa: ASYNC110
            await trio.sleep(5)

    async def _host(self, name, app, topic, ref):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._send, ref)
            for key in KEYS:
                nursery.start_soon(self._listen, name, topic, ref(key))
            await app.system.stopping.wait()
            nursery.cancel_scope.cancel()

    async def _send(self, ref):
        while self._is_sending:
            key, msg = self._random.choice(KEYS), Append(next(self._numbers), self._random.choice(ACTIONS))
            try:
                if msg.number % 4:
                    length = await ref(key).ask(msg, timeout=self._random.choice([3, 30]))
                else:
                    length = await trio.to_thread.run_sync(ref(key).ask_sync, msg)
            except ActorCrashed, NotDelivered:
                self.refused.add(msg.number)
            except ActorError, trio.TooSlowError:
                pass
            else:
                self.replies[msg.number], self._lengths[key] = (key, length), max(length, self._lengths[key])
            await trio.sleep(self._random.uniform(0, 3))
        await trio.sleep_forever()

    async def _listen(self, host, topic, ref):
        with suppress(SystemStopped):
            while True:
                self._latest[host, ref.key] = record = Subscription(ref.key, self._lengths[ref.key])
                self._subscriptions.append(record)
                with suppress(trio.TooSlowError):
                    async with topic.subscribe(ref.key) as lines:
                        with suppress(ActorError):
                            record.after = len((await ref.ask(Read())).requests)
                        async for line in lines:
                            record.lines.append(line)
                            if self._random.random() < 0.1:
                                break

    def violations(self, key):
        log = self._logs[key]
        entries = [*enumerate(log.requests, 1)]
        if len(set(log.requests)) < len(log.requests) or not self.refused.isdisjoint(log.requests):
            yield f"a request applied twice, or after an error that denies it: {log.requests}, {self.refused}"
        for number, (its_key, length) in self.replies.items():
            if its_key == key and (length, number) not in entries:
                yield f"request {number} is not at the place {length} that its reply named"
        if sorted(id for id, _, _ in log.ends) != sorted(log.jobs):
            yield f"the jobs {log.jobs} have the ends {log.ends}"
        for id, state, value in log.ends:
            number, action = log.jobs[id]
            expected = {"succeeded": number, "failed": f"ValueError: {number}", "cancelled": None}[action]
            if (state, value) != (action, expected) and not (state == "failed" and "process died" in value):
                yield f"job {number} should have {action}, but ended with {state}, {value}"
        for each in [each for each in self._subscriptions if each.key == key and each.lines]:
            first = each.lines[0][0] - 1
            if each.lines != entries[first : first + len(each.lines)]:
                yield f"a subscriber has a gap, a repeat or a line that was rolled back: {each}"
            if first < each.before or (each.after is not None and first > each.after):
                yield f"a subscriber began at the wrong line: {each}"
        for each in [each for each in self._latest.values() if each.key == key and each.after is not None]:
            if max([each.after, *(length for length, _ in each.lines)]) != len(entries):
                yield f"an open subscription lacks the last of {len(entries)} lines: {each}"
