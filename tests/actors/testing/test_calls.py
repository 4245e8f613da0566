"""The test kit treats streaming, concurrent and batched calls like other messages."""

import threading
import time
from collections.abc import AsyncIterator
from contextlib import nullcontext
from math import inf

import pytest
import trio

from actors import (
    Actor,
    ActorCrashed,
    Call,
    Child,
    Mailbox,
    MessageDropped,
    batched,
    method,
    one_for_one,
)
from actors.app import App
from actors.testing import (
    Deadlocked,
    FaultPlan,
    UncleanSystem,
    Unexpected,
    explore,
    open_probe,
    open_test_system,
    run_simulation,
    run_virtual,
    simulated,
)
from lifecycle import Budget
from tests.actors._systems import Crash, outcome_of


class Declined(Exception):
    pass


class Model(Actor):
    def __init__(self, log=None):
        self.log = [] if log is None else log
        self.total = 0

    @method(concurrent=2, raises=Declined)
    async def fetch(self, number: int, seconds: float = 0) -> int:
        await trio.sleep(seconds)
        if number < 0:
            raise Declined() if number == -1 else Crash()
        self.log.append(number)
        return number

    @batched(10)
    async def double(self, numbers: list[int]) -> list[int]:
        if min(numbers) < 0:
            raise Crash
        self.log += numbers
        return [2 * number for number in numbers]

    @batched(10, concurrent=2)
    async def triple(self, numbers: list[int]) -> list[int]:
        self.log += numbers
        return [3 * number for number in numbers]

    @method
    async def count(self, end: int, within: float = 100) -> AsyncIterator[int]:
        with trio.move_on_after(within):
            for number in range(end):
                yield number
        if end < 0:
            raise Crash

    @method
    async def save(self) -> None:
        await trio.sleep(2)
        self.log.append("saved")

    @method(concurrent=2)
    async def upload(self) -> None:
        await trio.sleep(2)
        self.log.append("saved")

    @method(concurrent=2)
    async def add_one(self) -> int:
        total = self.total
        await trio.lowlevel.checkpoint()
        self.total = total + 1
        return self.total


async def read(stream, pause=0):
    """Return the items of a stream, and the class of the exception that has ended it."""
    seen = []
    try:
        async with stream as items:
            async for item in items:
                seen.append(item)
                await trio.sleep(pause)
    except Exception as error:
        return seen, type(error)
    return seen, None


async def ask_together(ref, messages):
    outcomes = {}

    async def ask(index, message):
        outcomes[index] = await outcome_of(ref.ask, message)

    async with trio.open_nursery() as nursery:
        for index, message in enumerate(messages):
            nursery.start_soon(ask, index, message)
    return [outcomes[index] for index in range(len(messages))]


async def supervised(system, body, *args, mailbox=None):
    supervision = await system.supervise(one_for_one(max_restarts=1000))
    return await supervision.start(Child(body, *args, name="model", mailbox=mailbox))


async def use_each_kind(ref):
    replies = await ask_together(ref, [Model.fetch(1), Model.double(1), Model.triple(1)])
    return replies, await read(ref.stream(Model.count(2)))


EACH_KIND = [1, 2, 3], ([0, 1], None)

# -- fault plans


@pytest.mark.parametrize("body", [Model, lambda: Model()], ids=["class", "factory"])
async def test_a_plan_without_faults_changes_no_call(actor_system, body):
    ref = await actor_system.spawn(FaultPlan(0).wrap(body))
    assert await use_each_kind(ref) == EACH_KIND
    assert isinstance(await outcome_of(ref.ask, Model.fetch(-1)), Declined)


class Shielding(Actor):
    @method(shield=True)
    async def save(self) -> None:
        await super().save()

    @method(concurrent=2, shield=True)
    async def upload(self) -> None:
        await super().save()


class Careful(Shielding, Model):
    pass


@pytest.mark.parametrize("message", [Model.save(), Model.upload()], ids=["plain", "concurrent"])
async def test_a_plan_keeps_the_shield_of_an_override(actor_system, message):
    ref = await actor_system.spawn(FaultPlan(0).wrap(Careful), log := [])
    with pytest.raises(trio.TooSlowError):
        await ref.ask(message, timeout=1)
    await actor_system.wait_idle()
    assert log == ["saved"]


@pytest.mark.parametrize(("message", "factor"), [(Model.fetch, 1), (Model.double, 2), (Model.triple, 3)])
async def test_a_plan_drops_single_calls_and_single_items_of_a_batch(actor_system, message, factor):
    plan, budget = FaultPlan(1, drop=0.5), Budget.root("root", count=100)
    ref = await actor_system.spawn(plan.wrap(Model), log := [], mailbox=Mailbox(budget=budget))
    replies = await ask_together(ref, [message(number) for number in range(10)])
    for number in range(10, 20):
        ref.tell(message(number))
    await actor_system.wait_idle()
    dropped = [number for number in range(20) if message(number) in [fault.message for fault in plan.log]]
    assert min(dropped) < 10 < max(dropped)
    assert sorted(log + dropped) == list(range(20))
    assert [each if isinstance(each, int) else type(each) for each in replies] == [
        MessageDropped if number in dropped else factor * number for number in range(10)
    ]
    assert actor_system.dead_letters.by_reason == {"displaced": sum(number >= 10 for number in dropped)}
    assert budget.snapshot().current_count == 0


@pytest.mark.parametrize("message", [Model.fetch, Model.double, Model.triple])
async def test_a_plan_duplicates_each_call_once(actor_system, message):
    ref = await actor_system.spawn(FaultPlan(0, duplicate=1).wrap(Model), log := [])
    await ask_together(ref, [message(1), message(2)])
    await actor_system.wait_idle()
    assert sorted(log) == [1, 1, 2, 2]


@pytest.mark.parametrize("message", [Model.fetch, Model.double, Model.triple])
async def test_a_plan_crashes_a_call_before_or_after_its_method(actor_system, message):
    plan = FaultPlan(0, crash=1)
    ref = await supervised(actor_system, plan.wrap(Model), log := [])
    for number in range(8):
        assert isinstance(await outcome_of(ref.ask, message(number)), ActorCrashed)
    assert log == [number for number, fault in enumerate(plan.log) if fault.after]
    assert 0 < len(log) < 8


async def test_a_delay_holds_up_only_its_own_slot(actor_system):
    plan = FaultPlan(0, delay=1)
    ref = await actor_system.spawn(plan.wrap(Model))
    assert await ask_together(ref, [Model.fetch(1), Model.fetch(2)]) == [1, 2]
    assert trio.current_time() == pytest.approx(max(fault.seconds for fault in plan.log))


async def test_a_plan_crashes_a_stream_before_its_first_item_or_after_its_last(actor_system):
    plan = FaultPlan(0, crash=1)
    ref = await supervised(actor_system, plan.wrap(Model))
    outcomes = [await read(ref.stream(Model.count(9, within=1.5)), pause=1) for _ in range(8)]
    assert outcomes == [([0, 1] if fault.after else [], ActorCrashed) for fault in plan.log]
    assert {fault.after for fault in plan.log} == {False, True}


@pytest.mark.parametrize(("kind", "outcome"), [("drop", ([], MessageDropped)), ("duplicate", ([0, 1], None))])
async def test_a_plan_drops_a_stream_but_does_not_duplicate_it(actor_system, kind, outcome):
    plan = FaultPlan(0, **{kind: 1})
    ref = await actor_system.spawn(plan.wrap(Model))
    assert await read(ref.stream(Model.count(2))) == outcome
    assert len(plan.log) == (kind == "drop")


# -- probes


def failing_items():
    yield 7
    raise Declined


@pytest.mark.parametrize(
    ("answer", "outcome"),
    [
        (lambda probe, message: probe.reply(message, [7, 8]), ([7, 8], None)),
        (lambda probe, message: probe.reply(message, []), ([], None)),
        (lambda probe, message: probe.reply(message, failing_items()), ([7], Declined)),
        (lambda probe, message: probe.fail(message, Declined()), ([], Declined)),
    ],
    ids=["items", "no items", "items and an error", "error"],
)
async def test_a_probe_stands_in_for_a_streaming_method(actor_system, answer, outcome):
    probe = await open_probe(actor_system, Call[Model])

    async def serve():
        answer(probe, await probe.expect(Model.count(2)))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(serve)
        assert await read(probe.ref.stream(Model.count(2))) == outcome


async def test_a_probe_can_answer_a_stream_after_a_wrong_reply_or_after_its_consumer_has_left(actor_system):
    probe = await open_probe(actor_system, Call[Model])
    async with probe.ref.stream(Model.count(2)):
        message = await probe.expect(Model.count(2))
    with pytest.raises(TypeError, match="not iterable"):
        probe.reply(message, 7)
    probe.reply(message, [7])
    with pytest.raises(Unexpected, match="already answered"):
        probe.reply(message, [8])


async def test_a_probe_gets_each_item_of_a_batched_method_as_a_message(actor_system):
    probe = await open_probe(actor_system, Call[Model])

    async def serve():
        for _ in range(3):
            message = await probe.expect(Call[Model])
            probe.reply(message, repr(message))

    messages = [Model.double(1), Model.double(2), Model.fetch(3)]
    async with trio.open_nursery() as nursery:
        nursery.start_soon(serve)
        assert await ask_together(probe.ref, messages) == list(map(repr, messages))


# -- runners


def test_explore_runs_each_kind_of_call():
    async def scenario(system):
        assert await use_each_kind(await system.spawn(Model)) == EACH_KIND

    assert explore(scenario, schedules=30) > 1


def test_explore_finds_a_lost_update_between_concurrent_calls():
    async def scenario(system):
        ref = await system.spawn(Model)
        assert sorted(await ask_together(ref, [Model.add_one()] * 2)) == [1, 2], "lost update"

    with pytest.raises(AssertionError, match="lost update") as failure:
        explore(scenario, schedules=30)
    assert "replay=" in "".join(failure.value.__notes__)


def test_a_simulation_with_calls_repeats_exactly():
    results = []

    async def scenario(_):
        async with open_test_system() as system:
            results.append(await use_each_kind(await system.spawn(Model)))

    run_simulation(scenario, seeds=2)  # A difference is a warning, and so an error.
    assert results == [EACH_KIND] * 3


def test_an_app_under_test_serves_each_kind_of_call():
    app, results = App("calls"), []
    app.actor(Model)

    @app.job
    async def use() -> None:
        results.append(await use_each_kind(app.ref(Model)))

    with app.testing() as tester:
        use.enqueue_sync()
        tester.run()
    assert results == [EACH_KIND]


# -- failures that no code has seen


@pytest.mark.parametrize("message", [Model.fetch(-2), Model.double(-1)], ids=["concurrent", "batched"])
@pytest.mark.parametrize("how", ["tell", "ask"])
def test_a_crash_of_a_call_fails_the_test_unless_a_caller_gets_it(message, how):
    @simulated()
    async def scenario(system):
        ref = await supervised(system, Model)
        if how == "ask":
            assert isinstance(await outcome_of(ref.ask, message), ActorCrashed)
        else:
            ref.tell(message)
        await system.wait_idle()

    with pytest.raises(UncleanSystem, match="Crash") if how == "tell" else nullcontext():
        scenario()


@pytest.mark.parametrize("is_read", [False, True])
def test_a_crash_of_a_stream_fails_the_test_unless_its_consumer_reads_it(is_read):
    @simulated()
    async def scenario(system):
        ref = await supervised(system, Model)
        async with ref.stream(Model.count(-1)) as items:
            await trio.sleep(1)
            if is_read:
                assert isinstance(await outcome_of(anext, items), ActorCrashed)

    with nullcontext() if is_read else pytest.raises(UncleanSystem, match="Crash"):
        scenario()


# -- hangs and blocking calls


class Blocked(Actor):
    @method(concurrent=3)
    async def wait(self, is_forever: bool = True) -> None:
        await trio.sleep(inf if is_forever else 1)

    @method(concurrent=1)
    async def follow(self) -> AsyncIterator[int]:
        await trio.sleep_forever()
        yield 1

    @method(concurrent=1)
    async def block(self, event: threading.Event) -> None:
        await trio.to_thread.run_sync(spin_until, event, abandon_on_cancel=True)

    @method(concurrent=1)
    async def in_threads(self) -> None:
        for _ in range(10):
            await trio.to_thread.run_sync(time.sleep, 0.005)

    @method
    async def from_threads(self) -> AsyncIterator[None]:
        yield await self.in_threads()


class Ticker(Actor):
    async def started(self) -> None:
        self.context.send_every(600, Ticker.tick())

    @method
    def tick(self) -> None:
        pass


def spin_until(event):
    while not event.is_set():
        time.sleep(0.001)


def test_a_deadlock_names_the_running_calls_but_no_idle_slot():
    async def main():
        async with open_test_system() as system:
            ref = await system.spawn(Blocked, name="blocked")
            await ask_together(ref, [Blocked.wait(False)] * 3)
            ref.tell(Blocked.wait())
            await read(ref.stream(Blocked.follow()))

    with pytest.raises(Deadlocked) as failure:
        run_virtual(main)
    places = [task.partition(f" ({__file__}")[0] for task in failure.value.tasks]
    assert {"/blocked (Blocked.wait): Blocked.wait", "/blocked (Blocked.follow): Blocked.follow"} <= set(places)
    assert sum("blocked" in place.partition(":")[0] for place in places) == 3  # The third is the actor's own task.


def test_a_stuck_stream_beside_a_timer_says_who_waits_for_whom(monkeypatch):
    monkeypatch.setattr("actors.testing._stuck_test.SCAN_EVERY", 0)
    monkeypatch.setattr("actors.testing._stuck_test.STUCK_AFTER", 0.03)
    monkeypatch.setattr("actors.testing._stuck_test.ENDLESS_AFTER", 0.06)

    async def main():
        async with open_test_system() as system:
            await system.spawn(Ticker)
            await read((await system.spawn(Blocked, name="blocked")).stream(Blocked.follow()))

    with pytest.raises(Deadlocked, match="for an item from /blocked"):
        run_virtual(main)


@pytest.mark.parametrize("wait", ["ask", "stream", "wait_idle"])
def test_the_threads_of_a_call_that_the_test_waits_for_take_no_virtual_time(wait, monkeypatch):
    monkeypatch.setattr("actors.testing._blocking_calls.MAX_SERIES", 0.005)

    async def main():
        async with open_test_system() as system:
            await system.spawn(Ticker)
            ref = await system.spawn(Blocked)
            if wait == "stream":
                assert await read(ref.stream(Blocked.from_threads())) == ([None], None)
            else:
                await (ref.ask if wait == "ask" else ref.send)(Blocked.in_threads())
                await system.wait_idle()
            return trio.current_time()

    assert run_virtual(main) == 0


def test_the_thread_of_a_concurrent_call_loses_to_the_timeout_of_its_ask():
    release = threading.Event()

    async def main():
        async with open_test_system() as system:
            ref = await system.spawn(Blocked)
            with pytest.raises(trio.TooSlowError):
                await ref.ask(Blocked.block(release), timeout=0.01)
            release.set()
            return trio.current_time()

    assert run_virtual(main) == 0.01
