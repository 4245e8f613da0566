"""One `App.testing` block keeps its entities, however often the app starts and stops in it."""

import asyncio
import threading
from dataclasses import dataclass

import pytest
import trio
from fastapi import FastAPI
from fastapi.testclient import TestClient

from actors import Actor, HandlerMissing, Request, handles
from actors.app import App, JobEnded
from actors.entities import Entity


@dataclass
class Add(Request[int]):
    amount: int = 1


@dataclass
class Plan(Request[str]):
    pass


class Shop:
    def __init__(self):
        self.app = app = App("shop", "embedded:")
        self.api = FastAPI(lifespan=app.lifespan)
        self.totals = totals = app.topic("totals", int)
        self.threads = threads = []

        @app.job
        def work() -> None: ...

        @app.entity
        class Counter(Entity[Add | Plan | JobEnded, int]):
            @handles(Add)
            def add(self, msg):
                threads.append(threading.get_ident())
                self.state += msg.amount
                self.publish(totals, self.state)
                return self.state

            @handles(Plan)
            def plan(self, msg):
                self.remind("later", Add(100), after=60)
                return self.enqueue(work)

            @handles(JobEnded)
            def ended(self, msg):
                self.tell(Counter, self.key, Add(10))

        @self.api.post("/")
        async def add() -> int:
            total = await app.ref(Counter, "a").ask(Add())
            return total if threads[-1] == threading.get_ident() else -total

        self.work, self.ref = work, lambda: app.ref(Counter, "a")


@pytest.fixture
def shop():
    return Shop()


def test_state_and_refs_last_through_lifespans_and_blocks_of_open(shop, caplog):
    refs = [shop.ref()]

    async def in_open():
        async with shop.app.open():
            refs.append(shop.ref())
            await refs[-1].ask(Add())

    with shop.app.testing():
        refs.append(shop.ref())
        for total in 1, 3:
            assert shop.ref().ask_sync(Add()) == total
            with TestClient(shop.api) as client:
                assert client.post("/").json() == total + 1
                refs.append(shop.ref())
        trio.run(in_open)
        asyncio.run(in_open())
        assert [ref.ask_sync(Add(0)) for ref in refs] == [6] * 6
    with shop.app.testing():
        assert [ref.ask_sync(Add()) for ref in refs] == [1, 2, 3, 4, 5, 6]
    assert not caplog.records


@pytest.mark.parametrize("first_to_end", [0, 1])
def test_overlapping_lifespans_share_the_entities(shop, first_to_end):
    with shop.app.testing():
        clients = [TestClient(shop.api).__enter__() for _ in range(2)]
        assert [abs(client.post("/").json()) for client in clients] == [1, 2]
        clients.pop(first_to_end).__exit__(None, None, None)
        assert clients[0].post("/").json() == 3
        clients[0].__exit__(None, None, None)


@pytest.mark.parametrize("ending", ["run", "cancel"])
@pytest.mark.parametrize("argument", ["advance", "during"])
def test_what_becomes_due_after_a_lifespan_is_delivered(shop, ending, argument):
    with shop.app.testing() as jobs:
        with TestClient(shop.api):
            id = shop.ref().ask_sync(Plan())
        if ending == "cancel":
            assert shop.work.cancel_sync(id)
        jobs.run()
        assert len(shop.threads) == 1
    with shop.app.testing() as jobs:
        with TestClient(shop.api):
            shop.ref().ask_sync(Plan())
            jobs.run()
        jobs.run(**{argument: 60})
        assert len(shop.threads) == 3
        assert shop.ref().ask_sync(Add(0)) == 110


def test_an_overdue_handler_can_use_refs_as_soon_as_the_app_starts(shop):
    @shop.app.entity
    class Forwarder(Entity[Plan | Add, int]):
        @handles(Plan)
        def plan(self, msg):
            self.remind("later", Add(), after=60)
            return ""

        @handles(Add)
        async def forward(self, msg):
            return await shop.ref().ask(msg)

    with shop.app.testing() as jobs:
        with TestClient(shop.api):
            shop.app.ref(Forwarder, "a").ask_sync(Plan())
        jobs.run(during=60)
        assert shop.ref().ask_sync(Add(0)) == 1


def test_an_invalid_entity_type_fails_the_start_with_its_own_error(shop):
    @shop.app.entity
    class Incomplete(Entity[Add, int]):
        pass

    with shop.app.testing(), pytest.raises(HandlerMissing):
        shop.ref().ask_sync(Add())


def test_the_resource_of_a_hook_is_open_before_during_and_after_a_lifespan(shop):
    events = []

    @shop.app.around_run
    async def pool():
        events.append("open")
        yield
        events.append("close")

    with shop.app.testing():
        shop.ref().ask_sync(Add())
        with TestClient(shop.api):
            assert events == ["open", "close", "open"]
        assert shop.ref().ask_sync(Add()) == 2
        assert events[-1] == "open"
    assert events == ["open", "close"] * 3


def test_an_actor_that_started_before_a_lifespan_reaches_the_entities(shop):
    @shop.app.actor
    class Clerk(Actor[Add]):
        @handles(Add)
        async def add(self, msg):
            return await shop.ref().ask(msg)

    with shop.app.testing():
        clerk = shop.app.ref(Clerk)
        with TestClient(shop.api):
            assert trio.run(clerk.ask, Add()) == 1
        assert trio.run(clerk.ask, Add()) == 2


async def test_reminders_follow_a_virtual_clock_in_a_test_that_runs_no_jobs(shop, autojump_clock):
    with shop.app.testing():
        shop.ref().ask_sync(Add())
        async with shop.app.open():
            await shop.ref().ask(Plan())
            await trio.sleep(50)
            assert await shop.ref().ask(Add(0)) == 1
            await trio.sleep(20)
            assert await shop.ref().ask(Add(0)) == 101


async def test_a_subscription_ends_when_the_entities_move_to_another_run(shop):
    with shop.app.testing():
        async with shop.totals.subscribe("a") as earlier, shop.app.open(), shop.totals.subscribe("a") as later:
            await shop.ref().ask(Add())
            assert ([each async for each in earlier], await anext(later)) == ([], 1)
