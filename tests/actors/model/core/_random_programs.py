"""Random programs whose outcome does not depend on the order of runnable tasks, and an interpreter that records it.

One chain of asks runs at a time. Told messages and the tasks of nurseries touch nothing shared, and no two waits end at
the same time.
"""

import asyncio
import signal
import types
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import dataclass, field
from itertools import count
from random import Random

import trio
from trio.lowlevel import current_task

from actors import Actor, ActorCrashed, Call, Child, Inbox, Request, StartFailed, aio, method, one_for_one

VARIABLE = ContextVar("variable", default=None)

LOCAL = (
    "note",
    "note",
    "set",
    "checkpoint",
    "raise",
    "foreign",
    "catch",
    "handling",
    "cancel",
    "nursery",
    "instrument",
    "asyncio",
)
SHARED = ("ask", "ask", "ask", "ask", "ask", "lock", "deep", "spawn")
TIMED = ("sleep", "sleep", "timeout", "shield")
TIMED_AND_SHARED = ("tell", "timed ask", "contended lock")
NESTING = {"catch", "handling", "cancel", "nursery", "timeout", "shield", *SHARED, *TIMED_AND_SHARED}
ACTORS = 4


class Declared(Exception):
    pass


@dataclass
class Step:
    number: int
    kind: str
    seconds: float
    choice: int
    body: list[Step]


def random_program(seed, *, is_timed=True, interrupts=False):
    """Return the steps of the main task. Each is an ask, or encloses some."""
    random, numbers = Random(seed), count()

    def steps(depth, is_local):
        kinds = [*LOCAL, *TIMED * is_timed, *("interrupt", "protected interrupt") * interrupts]
        kinds += [] if is_local else [*SHARED, *TIMED_AND_SHARED * is_timed]
        return [step(random.choice(kinds), depth, is_local) for _ in range(random.randint(0, 3) if depth else 0)]

    def step(kind, depth, is_local):
        body = steps(depth - 1, is_local or kind in ("tell", "nursery")) if kind in NESTING else []
        return Step(next(numbers), kind, random.uniform(0.1, 1), random.randrange(ACTORS), body)

    tops = ("ask", "ask", "timed ask", "timeout", "handling", "deep") if is_timed else ("ask",)
    return [step(random.choice(tops), 5, False) for _ in range(12)]


class Checker(trio.abc.Instrument):
    """Checks that steps follow each other, and that each was scheduled."""

    def __init__(self):
        self.running = current_task() if trio.lowlevel.in_trio_task() else None
        self.has_yielded = True
        self.finished = set()
        self.problems = []

    def task_scheduled(self, task):
        self.finished.discard(task)
        if task is self.running:
            self.has_yielded = True

    def before_task_step(self, task):
        if self.running is not None or task in self.finished:
            self.problems.append(f"{task} began during {self.running}, or without being scheduled")
        self.running, self.has_yielded = task, False

    def after_task_step(self, task):
        if self.running is not task:
            self.problems.append(f"{task} ended during {self.running}")
        if not self.has_yielded:
            self.finished.add(task)
        self.running = None


@dataclass
class Run(Request[object]):
    steps: list[Step]


class Runner(Actor[Call["Runner"]]):
    def __init__(self, world):
        self.world = world

    @method(raises=Declared)
    async def run(self, steps: object) -> object:
        return await self.world.run(steps)


async def runner(inbox: Inbox[Run], world) -> None:
    async for message in inbox:
        try:
            inbox.reply(message, await world.run(message.steps))
        except Exception as error:
            inbox.fail(message, error)


async def starter(inbox, world, steps) -> None:
    await world.run(steps)
    async for _ in inbox:
        pass


@types.coroutine
def foreign_wait():
    yield "a future of another library"


@trio.lowlevel.enable_ki_protection
def protected_interrupt():
    signal.raise_signal(signal.SIGINT)


def describe(error):
    """Return the classes in an exception and its context."""
    if isinstance(error, ActorCrashed):
        return "crashed", describe(error.cause)
    if isinstance(error, BaseExceptionGroup):
        return [describe(each) for each in error.exceptions]
    return None if error is None else (type(error).__name__, describe(error.__context__))


@dataclass
class World:
    is_timed: bool = True
    outcome: dict = field(default_factory=dict)
    checkers: list = field(default_factory=list)
    refs: list = field(default_factory=list)
    locks: list = field(default_factory=lambda: [trio.Lock() for _ in range(2)])
    is_interrupted: bool = False
    system: object = None

    async def start(self, system):
        self.system = system
        supervision = await system.supervise(one_for_one(on={Exception: "resume"}))
        for number in range(ACTORS):
            self.refs.append(await supervision.start(Child(runner if number % 2 else Runner, self, name=str(number))))

    def message(self, step):
        return Run(step.body) if step.choice % 2 else Runner.run(step.body)

    def note(self, step, *facts):
        task = current_task()
        assert all(checker.running is task for checker in self.checkers)
        if not self.is_interrupted:
            times = (trio.current_time(), trio.current_effective_deadline()) if self.is_timed else ()
            self.outcome.setdefault(step.number, []).append((task.name, VARIABLE.get(), *times, *facts))

    async def run(self, steps):
        for step in steps:
            try:
                self.note(step, await self.take(step))
            except (Exception, trio.Cancelled) as error:
                self.note(step, describe(error))
                raise
        return len(steps)

    async def settle(self, step):
        """Let the tasks that an error or a cancellation has woken run first."""
        if self.is_timed:
            with trio.CancelScope(shield=True):
                await trio.sleep(step.seconds / 1000)

    async def take(self, step):
        ref = self.refs[step.choice]
        match step.kind:
            case "set":
                VARIABLE.set(step.number)
            case "checkpoint":
                await trio.lowlevel.checkpoint()
            case "sleep":
                await trio.sleep(step.seconds)
            case "raise":
                raise Declared if step.choice else KeyError
            case "foreign":
                try:
                    await foreign_wait()
                except TypeError as error:
                    # After `throw`, Python hides the exceptions that the callers are handling until the next yield.
                    await trio.lowlevel.cancel_shielded_checkpoint()
                    return "unrecognized yield message" in str(error)
            case "catch":
                with suppress(Exception):
                    return await self.run(step.body)
                await self.settle(step)
            case "handling":
                try:
                    raise OSError
                except OSError:
                    return await self.run(step.body)
            case "cancel" | "timeout" | "shield":
                with trio.CancelScope(shield=step.kind == "shield") as scope:
                    if step.kind == "cancel":
                        scope.cancel()
                    elif step.kind == "timeout":
                        scope.relative_deadline = step.seconds
                    await self.run(step.body)
                await self.settle(step)
                return scope.cancelled_caught
            case "nursery":
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self.run, step.body, name="child")
            case "ask":
                return await ref.ask(self.message(step))
            case "timed ask":
                with suppress(trio.TooSlowError):
                    return await ref.ask(self.message(step), timeout=step.seconds)
                await self.settle(step)
            case "tell":
                ref.tell(self.message(step))
                await self.settle(step)
            case "lock":
                async with trio.Lock():  # Its release fails unless this is still the same task.
                    return await self.run(step.body)
            case "contended lock":
                with trio.move_on_after(step.seconds) as scope:
                    async with self.locks[step.choice % 2]:
                        await self.run(step.body)
                await self.settle(step)
                return scope.cancelled_caught
            case "spawn":
                try:
                    child = await self.system.spawn(starter, self, step.body, name=f"child-{step.number}")
                except StartFailed as error:
                    await self.settle(step)
                    return describe(error.cause)
                with trio.CancelScope(shield=True):
                    await child.stop()
            case "asyncio" if not self.is_timed:
                return await aio.call_asyncio(asyncio.sleep(0, step.number))
            case "deep":
                return await self.descend(step.choice * 50, step.body)
            case "instrument" if step.choice == 0:
                trio.lowlevel.add_instrument(checker := Checker())
                self.checkers.append(checker)
            case "instrument" if self.checkers:
                trio.lowlevel.remove_instrument(checker := self.checkers.pop())
                assert checker.problems == []
            case "interrupt" | "protected interrupt" if not self.is_interrupted and step.choice == 0:
                self.is_interrupted = True
                # A told message can begin at the same time as a reply arrives, so this races with the latest notes.
                self.outcome = {key: notes for key, notes in self.outcome.items() if notes[0][2] < trio.current_time()}
                protected_interrupt() if step.kind == "protected interrupt" else signal.raise_signal(signal.SIGINT)
        return None

    async def descend(self, frames, steps):
        return await (self.descend(frames - 1, steps) if frames else self.run(steps))
