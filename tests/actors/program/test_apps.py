"""An app in the program of `actors.run`, in each way of opening it. The signals are real, and sent to this process."""

import signal
from contextlib import asynccontextmanager
from functools import partial

import pytest
import trio

from actors import Actor, Call, method
from actors.app import App
from actors.entities import Entity

from ._programs import interrupt, status_of, transaction

WAYS = ["entered", "entered with context", "actor", "actor with context", "block", "block with context"]


class Shop:
    """An app whose job sends SIGTERM, and then awaits `rest`."""

    def __init__(self, store, rest=None):
        rest = rest or partial(trio.sleep, 0.3)
        self.app, self.events = App("shop", store), []

        @self.app.job(name="export", concurrency=1, retries=0)
        async def export() -> None:
            self.events.append("started")
            if self.events.count("started") == 1:
                await interrupt(self.system)
            await rest()
            self.events.append("finished")

        self.export = export

    @asynccontextmanager
    async def opened(self, system, way):
        self.system, events = system, self.events
        manager = self.app.open(system.service if way.endswith("context") else None)

        class Owner(Actor):
            async def started(self):
                await self.context.enter(manager)

            async def stopping(self, reason):
                await trio.sleep(0.5)
                events.append("flushed")

        if way.startswith("block"):
            async with manager:
                yield
        else:
            await (system.spawn(Owner) if way.startswith("actor") else system.enter(manager))
            yield

    def serving(self, way, calls=1, *, is_cancelled=False):
        async def main(system):
            async with self.opened(system, way):
                await self.app.enqueue_many([self.export.prepare() for _ in range(calls)])
                await (trio.sleep_forever if is_cancelled else system.wait_stopped)()

        return main

    def states(self):
        return [job.state for job in self.export.list_sync()]


@pytest.fixture
def shop_with(tmp_path):
    def make(*args):
        shops.append(Shop(f"sqlite:{tmp_path}/shop.db", *args))
        return shops[-1]

    shops = []
    yield make
    for shop in shops:
        shop.app.disconnect()


@pytest.mark.parametrize("is_cancelled", [False, True])
@pytest.mark.parametrize("way", WAYS)
def test_a_service_finishes_its_running_job(shop_with, way, is_cancelled):
    shop = shop_with()
    assert status_of(shop.serving(way, is_cancelled=is_cancelled), service=True) == 0
    assert sorted(shop.events) == ["finished", *["flushed"] * way.startswith("actor"), "started"]


@pytest.mark.parametrize("way", WAYS)
def test_a_job_that_reaches_the_programs_deadline_returns_to_its_queue(shop_with, way, capsys):
    shop = shop_with(trio.sleep_forever)
    assert status_of(shop.serving(way), service=True, shutdown_within=6) == 1
    assert shop.states() == ["waiting"]
    assert "export" in capsys.readouterr().err


@pytest.mark.parametrize("way", WAYS)
def test_a_second_signal_returns_the_job_without_an_exception(shop_with, way):
    async def signal_again():
        await trio.sleep(1.1)  # An earlier one would count as a copy of the first.
        signal.raise_signal(signal.SIGTERM)
        await trio.sleep_forever()

    shop = shop_with(signal_again)

    @shop.app.around_run
    async def pool():
        yield
        await trio.sleep(0.01)

    assert status_of(shop.serving(way), service=True) == 1
    assert shop.states() == ["waiting"]


@pytest.mark.parametrize("way", WAYS)
def test_a_signal_during_the_start_is_a_normal_end(shop_with, way):
    shop = shop_with()

    @shop.app.around_run
    async def pool():
        await interrupt(shop.system)
        await trio.sleep(0.1)
        yield

    assert status_of(shop.serving(way, calls=0), service=True) == 0


@pytest.mark.parametrize("way", ["entered", "entered with context", "block"])
def test_a_loop_that_enqueues_ends_normally(shop_with, way):
    async def main(system):
        async with shop.opened(system, way):
            while True:
                await shop.export.enqueue()

    shop = shop_with()
    assert status_of(main, service=True) == 0
    assert shop.events.count("started") == shop.events.count("finished") > 0


@pytest.mark.parametrize(("way", "finishes"), [("entered", False), ("entered with context", True), ("block", True)])
@pytest.mark.parametrize("is_cancelled", [False, True])
def test_an_interrupted_batch_rolls_back(shop_with, way, finishes, is_cancelled):
    async def main(system):
        async with shop.opened(system, way):
            await shop.app.system.enter(transaction(shop.events))
            await shop.export.enqueue()
            await system.stopping.wait()
            await (trio.sleep_forever if is_cancelled else system.wait_idle)()
        shop.events.append("complete")

    shop = shop_with(None if finishes else trio.sleep_forever)
    assert status_of(main) == 143
    assert shop.events == ["started", *["finished"] * finishes, "rollback"]


def test_a_failure_cancels_the_jobs_of_an_app_with_the_context(shop_with):
    async def main(system):
        async with shop.opened(system, "entered with context"):
            await shop.export.enqueue()
            await system.stopping.wait()
            raise KeyError

    shop = shop_with(trio.sleep_forever)
    with pytest.raises(KeyError):
        status_of(main)
    assert shop.states() == ["waiting"]


class Stock(Entity[Call["Stock"], int]):
    @method
    def take(self) -> int:
        self.state += 1
        return self.state


@pytest.mark.parametrize("way", ["entered with context", "actor with context"])
def test_the_context_ends_jobs_and_singletons_but_not_entities(shop_with, way):
    shop = shop_with()
    shop.app.entity(Stock)
    has_started, has_ended = trio.Event(), trio.Event()

    @partial(shop.app.actor, singleton=True)
    async def poller(inbox):
        has_started.set()
        async for _ in inbox:
            pass
        has_ended.set()

    async def orders(inbox):
        async for _ in inbox:
            await has_ended.wait()
            await shop.export.enqueue()
            await trio.sleep(0.2)
            taken.append(await shop.app.ref(Stock, "tea").ask(Stock.take()))

    async def main(system):
        async with shop.opened(system, way):
            ref = await system.spawn(orders)
            await has_started.wait()
            ref.tell(1)
            ref.tell(2)
            await shop.app.enqueue_many([shop.export.prepare() for _ in range(3)])
            await system.wait_stopped()

    taken = []
    assert status_of(main, service=True) == 0
    assert (taken, shop.events.count("finished"), shop.states().count("waiting")) == ([1, 2], 1, 4)


@pytest.mark.parametrize("way", WAYS)
def test_a_job_that_a_stopped_actor_refuses_keeps_its_attempt(shop_with, way):
    async def ignore(inbox):
        async for _ in inbox:
            pass

    async def slow(inbox):
        async for _ in inbox:
            await refused.wait()
            await trio.sleep(0.2)

    async def audit():
        try:
            await refs[0].send(1)
        finally:
            refused.set()

    async def main(system):
        async with shop.opened(system, way):
            refs.append(await system.spawn(ignore))
            await refs[0].stop()
            (await system.spawn(slow)).tell(1)
            await late.enqueue()
            await system.wait_stopped()

    shop, refs, refused = shop_with(), [], trio.Event()

    @shop.app.job(retries=0)
    async def late() -> None:
        shop.system.drain()  # A signal would excuse any failure.
        await audit()

    assert status_of(main, service=True) == 0
    assert [job.state for job in late.list_sync()] in (["waiting"], ["scheduled"])


@pytest.mark.parametrize("waits", [True, False])
def test_calls_that_remain_in_memory_fail_a_batch(waits, capsys):
    app = App("shop", "embedded:")

    @app.job
    async def mail() -> None:
        pass

    @app.cron("0 0 1 1 *")
    async def greet() -> None:
        pass

    async def main(system):
        await system.enter(app.open())
        await mail.result(await mail.enqueue(), timeout=None)
        if not waits:
            await mail.options(delay=3600).enqueue()

    assert status_of(main) == (0 if waits else 1)
    assert ("calls of job mail lost" in capsys.readouterr().err) != waits


def test_calls_that_remain_in_memory_are_only_logged_when_a_signal_stops_a_service(caplog):
    assert status_of(Shop("embedded:").serving("entered with context", calls=3), service=True) == 0
    assert "calls of job export lost" in caplog.text
