"""`App.testing` forgets what a worker forgets: idle entities, and the context variables of a job's caller."""

import time
from contextvars import ContextVar
from dataclasses import dataclass

import freezegun
import pytest
import time_machine
from flask import Flask, current_app

from actors import Request, handles
from actors.app import App
from actors.entities import Entity, EntitySettings

TENANT = ContextVar("tenant", default="nobody")


@dataclass
class Visit(Request[tuple[int, int]]):
    remind_every: float = 0


@dataclass
class Tick:
    every: float


class Counter(Entity[Visit | Tick, int]):
    in_memory = 0

    @handles(Visit)
    def visit(self, msg):
        self.state, self.in_memory = self.state + 1, self.in_memory + 1
        if msg.remind_every:
            self.tick(Tick(msg.remind_every))
        return self.state, self.in_memory

    @handles(Tick)
    def tick(self, msg):
        self.remind("tick", msg, after=msg.every)


def counter_app(**options):
    app = App("shop", "embedded:", **options)
    app.entity(Counter)
    return app, app.ref(Counter, "a")


@pytest.mark.parametrize("argument", ["during", "advance"])
@pytest.mark.parametrize(("steps", "in_memory"), [([200], 2), ([301], 1), ([200, 200], 1)])
def test_an_entity_is_passivated_after_its_idle_time(argument, steps, in_memory):
    app, ref = counter_app()
    with app.testing() as jobs:
        ref.ask_sync(Visit())
        for seconds in steps:
            jobs.run(**{argument: seconds})
        assert ref.ask_sync(Visit()) == (2, in_memory)


def test_time_that_passed_before_a_request_is_not_idle_time():
    app, ref = counter_app()
    with app.testing() as jobs:
        ref.ask_sync(Visit())
        for visits in 2, 3, 4:
            jobs.run(during=200)
            assert ref.ask_sync(Visit()) == (visits, visits)


@pytest.mark.parametrize(("every", "in_memory"), [(200, 2), (400, 1)])
def test_reminders_keep_an_entity_active_only_if_they_are_frequent_enough(every, in_memory):
    app, ref = counter_app()
    with app.testing() as jobs:
        ref.ask_sync(Visit(every))
        jobs.run(during=1250)
        assert ref.ask_sync(Visit()) == (2, in_memory)


def test_the_idle_time_is_that_of_the_settings():
    app, ref = counter_app(entity_settings=EntitySettings(idle_timeout=7200))
    with app.testing() as jobs:
        ref.ask_sync(Visit())
        jobs.run(during=3600)
        assert ref.ask_sync(Visit()) == (2, 2)


@pytest.mark.parametrize("library", ["freezegun", "time-machine"])
def test_time_that_a_library_skips_is_idle_time(library):
    app, ref = counter_app()
    clock = freezegun.freeze_time() if library == "freezegun" else time_machine.travel(time.time(), tick=False)
    with clock as frozen, app.testing():
        ref.ask_sync(Visit())
        (frozen.tick if library == "freezegun" else frozen.shift)(301)
        assert ref.ask_sync(Visit()) == (2, 1)


@pytest.mark.parametrize("eager", [False, True])
@pytest.mark.parametrize("kind", ["def", "trio", "asyncio"])
def test_a_job_sees_only_the_context_variables_from_before_the_block(eager, kind):
    app, seen = App("shop", "embedded:", loop="trio" if kind == "def" else kind), []

    def plain() -> None:
        seen.append(TENANT.get())

    async def coroutine() -> None:
        plain()

    job = app.job(plain if kind == "def" else coroutine)
    token = TENANT.set("process")
    with app.testing(eager=eager) as jobs:
        TENANT.set("request")
        job.enqueue_sync()
        jobs.run()
    TENANT.reset(token)
    assert seen == ["process"]


@pytest.mark.parametrize(("has_hook", "state"), [(True, "succeeded"), (False, "failed")])
def test_a_job_has_the_application_context_of_flask_only_through_its_hook(has_hook, state):
    app, web = App("shop", "embedded:"), Flask(__name__)
    if has_hook:
        app.around_attempt(lambda job: web.app_context())

    @app.job(retries=0)
    def welcome() -> None:
        assert not current_app.debug

    with app.testing() as jobs, web.app_context():
        id = welcome.enqueue_sync()
        jobs.run(raises=False)
        assert welcome.get_sync(id).state == state
