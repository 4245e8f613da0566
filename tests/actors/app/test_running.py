"""Opening an app: settings, actors, singletons, entities and clusters."""

import re
from dataclasses import dataclass
from typing import Never

import pytest
import trio

from actors import Actor, ActorCrashed, InvalidSetting, Request, StartFailed, handles
from actors.app import App, current_job
from actors.entities import Entity
from actors.mq import channels
from actors.node import ClusterActor, GetMembers

from ._support import SIMULATED, Get, Order, failed_jobs, start, until

pytestmark = pytest.mark.tenure_simulation(seeds=1)

TOKEN = "a secret of sixteen bytes or more"


class Greeter(Actor[Get]):
    def __init__(self, greeting, name="world"):
        self.text = f"{greeting}, {name}"

    @handles(Get)
    def get(self, msg):
        if self.text.startswith("crash"):
            raise ValueError
        return self.text


class Reader(Actor[Never]):
    """Keeps `active` up to date with the instances that are running."""

    def __init__(self, active):
        self.active = active

    async def started(self):
        self.active.append(self)

    async def stopping(self, reason):
        self.active.remove(self)


@pytest.mark.parametrize(
    ("argument", "variable", "used"),
    [
        (None, None, "constructor"),
        (None, " ", "constructor"),
        (None, "variable", "variable"),
        ("open", "variable", "open"),
    ],
)
async def test_the_argument_of_open_wins_over_the_environment_and_that_over_the_constructor(
    tmp_path, monkeypatch, argument, variable, used
):
    if variable is not None:
        monkeypatch.setenv("TENURE_STORE", variable.strip() and f"sqlite:{tmp_path}/{variable}.db")
    async with App("shop", store=f"sqlite:{tmp_path}/constructor.db").open(
        store=argument and f"sqlite:{tmp_path}/{argument}.db"
    ):
        assert [path.stem for path in tmp_path.glob("*.db")] == [used]


async def test_errors_before_and_after_the_app_runs_say_what_to_do():
    app = App("shop")

    @app.job
    def work(): ...

    with pytest.raises(InvalidSetting, match="TENURE_STORE"):
        app.open()
    with pytest.raises(InvalidSetting, match=r"no job named 'wrok'.*work"):
        app.open(store="embedded:", jobs=["wrok"])
    async with app.open(store="embedded:") as opened:
        assert opened is app
        system = app.system
    assert system.report.is_healthy()
    with pytest.raises(RuntimeError, match=r"app\.lifespan"):
        app.ref(Greeter)


@pytest.mark.parametrize(
    ("jobs", "variable", "served"),
    [
        (None, None, {"first", "second", "tick", "singleton"}),
        (["second"], "none", {"second", "tick", "singleton"}),
        (None, "first, second", {"first", "second", "tick", "singleton"}),
        (None, "None", set()),
        ([], "all", set()),
        (None, "f*", {"first", "tick", "singleton"}),
        ("*", "none", {"first", "second", "tick", "singleton"}),
        (["fir?t", "first", "[st]*"], None, {"first", "second", "tick", "singleton"}),
    ],
)
async def test_a_process_serves_all_jobs_some_or_none(autojump_clock, monkeypatch, jobs, variable, served):
    app, ran, active = App("shop", store="embedded:"), set(), []

    async def record():
        ran.add(current_job().name)

    first, second = app.job(name="first")(record), app.job(name="second")(record)
    app.cron("* * * * *", name="tick")(record)
    app.actor(Reader, active, singleton=True)
    app.actor(Greeter, "Hello")
    if variable is not None:
        monkeypatch.setenv("TENURE_JOBS", variable)
    async with app.open(jobs=jobs):
        await first.enqueue()
        await second.enqueue()
        await trio.sleep(61)
        assert await app.ref(Greeter).ask(Get()) == "Hello, world"
        assert ran | {"singleton" for _ in active} == served


def app_with_mail_jobs(**settings):
    app = App("shop", store="embedded:", **settings)
    names = ("mail", "mail.send", "mail.bulk.send", "mailbox", "Mail.send", "old.mail.send")
    return app, [app.job(name=name)(lambda: None) for name in names]


@pytest.mark.parametrize(("jobs", "served"), [("mail.*", {"mail.send", "mail.bulk.send"}), (["mail"], {"mail"})])
async def test_a_pattern_matches_whole_names_and_their_case(autojump_clock, jobs, served):
    app, defined = app_with_mail_jobs(jobs=jobs)
    async with app.open():
        ids = {job: await job.enqueue() for job in defined}
        await trio.sleep(60)
        assert {job.name for job, id in ids.items() if (await job.get(id)).state != "waiting"} == served


@pytest.mark.parametrize("pattern", ["video.*", "mail.[", "mail.send?"])
def test_a_pattern_that_matches_no_job_is_refused(pattern):
    app, _ = app_with_mail_jobs()
    with pytest.raises(InvalidSetting, match=re.escape(f"no job named {pattern!r}")):
        app.open(jobs=["mail.*", pattern])


async def test_actors_get_their_arguments_and_are_found_by_class_and_name(autojump_clock):
    app = App("shop", store="embedded:")
    app.actor(Greeter, "Hello", name="english")
    app.actor(Greeter, greeting="Hola", name="spanish")
    app.actor(Reader, [], singleton=True)
    async with app.open():
        assert await app.ref(Greeter, "spanish").ask(Get()) == "Hola, world"
        assert app.ref(Greeter, "english") == app.system.find("/app/english", Greeter)
        for target, text in ((Greeter, "one of the names"), (Reader, "is a singleton"), (Order, "is not part of")):
            with pytest.raises(InvalidSetting, match=text):
                app.ref(target)


async def test_an_actor_that_keeps_crashing_is_restarted_and_jobs_continue(autojump_clock):
    app, done = App("shop", store="embedded:"), []
    app.actor(Greeter, "crash")

    @app.job
    async def work():
        done.append(None)

    async with app.open():
        for number in range(1, 21):
            with pytest.raises(ActorCrashed):
                await app.ref(Greeter).ask(Get())
            await work.enqueue()
            await until(lambda: len(done) == number, within=0.1)  # noqa: B023
    assert len(done) == 20


async def test_an_actor_that_cannot_start_fails_open():
    app = App("shop", store="embedded:")
    app.actor(Greeter)
    with pytest.raises(StartFailed, match="greeting"):
        async with app.open():
            pass


async def test_a_job_can_use_actors_and_entities_until_shortly_before_the_deadline(autojump_clock):
    app, replies, began = App("shop", store="embedded:"), [], trio.Event()
    app.actor(Greeter, "Hello")

    @app.job
    async def work():
        began.set()
        await trio.sleep(27.5)
        replies.append(await app.ref(Greeter).ask(Get()))
        replies.append(await app.ref(Named, "alice").ask(Get()))

    @app.entity
    class Named(Entity[Get, int]):
        @handles(Get)
        def get(self, msg):
            return self.key

    async with app.open():
        await work.enqueue()
        await began.wait()
    assert replies == ["Hello, world", "alice"]


async def test_the_shutdown_ends_at_its_deadline_and_the_job_stays_in_its_queue(simulation):
    app, attempts = App("shop", store=SIMULATED, shutdown_within=5), []

    @app.job(retries=0)
    async def work():
        attempts.append(current_job().attempt)
        await trio.sleep_forever()

    for count in (1, 2):
        async with app.open():
            if count == 1:
                await work.enqueue()
            await until(lambda: len(attempts) == count, within=2)  # noqa: B023
            began = trio.current_time()
        assert trio.current_time() - began <= 5
    assert attempts == [1, 1]


# -- singletons


@pytest.mark.tenure_simulation(seeds=2)
@pytest.mark.parametrize(("event", "within"), [("stop", 1), ("crash", 30), ("partition", 30)])
async def test_a_singleton_runs_in_one_process_at_a_time(simulation, event, within):
    app, beats = App("shop", store=SIMULATED), []

    async def feed(inbox):
        async def beat():
            while True:
                beats.append(inbox)
                await trio.sleep(0.1)

        inbox.context.start_soon(beat)
        async for _ in inbox:
            pass

    app.actor(feed, singleton=True)
    first = await start(simulation, "east", app)
    await until(lambda: beats)
    await start(simulation, "west", app)
    await trio.sleep(40)
    assert len(set(beats)) == 1
    if event == "stop":
        await first.stop()
    elif event == "crash":
        first.crash()
    else:
        simulation.partition(["east"], ["store"])
    await until(lambda: beats[-1] is not beats[0], within)
    handover = beats.index(beats[-1])
    simulation.heal()
    await trio.sleep(40)
    assert len(set(beats[handover:])) == 1


@pytest.mark.actor_system(unread_failures=OSError)
async def test_a_singleton_that_cannot_start_is_tried_again(autojump_clock, caplog):
    app, active, failures = App("shop", store="embedded:"), [], [OSError("feed is down") for _ in range(2)]

    class Flaky(Reader):
        async def started(self):
            if failures:
                raise failures.pop()
            await super().started()

    app.actor(Flaky, active, singleton=True)
    async with app.open():
        await until(lambda: active, within=5)
        system = app.system
        assert "OSError: feed is down" in str(system.dump())
    assert "in started" in caplog.text
    assert not active
    assert system.report.is_healthy()


@pytest.mark.parametrize("event", ["stop", "partition"])
async def test_a_singleton_that_is_still_starting_does_not_outlive_its_lock(simulation, event):
    app, active, most = App("shop", store=SIMULATED), [], []

    class Slow(Reader):
        async def started(self):
            await super().started()
            most.append(len(self.active))
            try:
                await trio.sleep(40)
            except trio.Cancelled:
                self.active.remove(self)
                raise

    app.actor(Slow, active, singleton=True)
    first = await start(simulation, "east", app)
    await until(lambda: active)
    second = await start(simulation, "west", app)
    await trio.sleep(1)
    if event == "stop":
        await first.stop()
        await first.restart()
    else:
        simulation.partition(["east"], ["store"])
    await trio.sleep(80)
    simulation.heal()
    await second.stop()
    await trio.sleep(30)
    assert most == [1, 1, 1]


# -- entities


@dataclass
class Checkout(Request[str]):
    how: str


def shop(store, shipped):
    app = App("shop", store=store, token=TOKEN, insecure=True)

    @app.job
    async def ship(order: Order):
        shipped.append((current_job().id, order.item, trio.current_time()))

    class Cart(Entity[Checkout, int]):
        def __init__(self, item):
            self.item = item

        @handles(Checkout)
        async def checkout(self, msg):
            self.state += 1
            if msg.how == "await":
                await ship.enqueue(Order(self.item))
            elif msg.how == "sync":
                ship.enqueue_sync(Order(self.item))
            elif msg.how == "thread":
                await trio.to_thread.run_sync(ship.enqueue_sync, Order(self.item))
            job_id = self.enqueue(ship.options(delay=60 if msg.how == "later" else 0), Order(self.item))
            if msg.how == "fail":
                raise ValueError
            return job_id

    app.entity(Cart, "tea")
    return app, Cart


async def test_a_job_that_an_entity_enqueues_commits_with_the_turn(autojump_clock):
    shipped = []
    app, cart = shop("embedded:", shipped)
    async with app.open():
        with pytest.raises(ActorCrashed):
            await app.ref(cart, "alice").ask(Checkout("fail"))
        began = trio.current_time()
        ids = [await app.ref(cart, "alice").ask(Checkout(how)) for how in ("later", "now")]
        await trio.sleep(100)
    assert shipped == [(ids[1], "tea", pytest.approx(began, abs=1)), (ids[0], "tea", pytest.approx(began + 60, abs=1))]


@pytest.mark.parametrize("how", ["await", "sync", "thread"])
async def test_the_other_forms_of_enqueue_are_refused_in_a_turn(how):
    app, cart = shop("embedded:", [])
    async with app.open():
        with pytest.raises(ActorCrashed, match=r"Use `self.enqueue\(ship, ...\)`"):
            await app.ref(cart, "alice").ask(Checkout(how))


async def test_a_def_handler_is_in_a_turn_too_and_cannot_enqueue_for_another_app():
    app, other = App("shop", store="embedded:"), App("other", store="embedded:")

    @other.job
    def work(): ...

    @app.entity
    class Cart(Entity[Checkout, int]):
        @handles(Checkout)
        def checkout(self, msg):
            return work.enqueue_sync() if msg.how == "sync" else self.enqueue(work)

    async with app.open():
        for how, text in (("sync", "self.enqueue"), ("outbox", "Cart cannot enqueue work")):
            with pytest.raises(ActorCrashed, match=text):
                await app.ref(Cart, "alice").ask(Checkout(how))


@pytest.mark.parametrize("after", [0, 0.005, 0.01, 0.02, 0.04])
async def test_a_crash_after_the_commit_of_a_turn_loses_no_job(simulation, after):
    shipped, replied = [], trio.Event()
    app, cart = shop(SIMULATED, shipped)
    simulation.set_latency(0.002, 0.004)

    async def checkout():
        ids.append(await app.ref(cart, "alice").ask(Checkout("now")))
        replied.set()

    ids = []
    web = await start(simulation, "web", app, checkout, jobs="none")
    await replied.wait()
    await trio.sleep(after)
    web.crash()
    await start(simulation, "worker", app)
    await trio.sleep(40)
    assert {each[0] for each in shipped} == set(ids)


async def test_a_job_that_outlasts_the_entities_at_shutdown_has_not_failed(simulation):
    app, cart = shop(SIMULATED, [])
    began, attempts = trio.Event(), []

    @app.job(retries=0)
    async def slow():
        began.set()
        attempts.append(current_job().attempt)
        await trio.sleep(28.5)
        await app.ref(cart, "alice").ask(Checkout("now"))

    host = await start(simulation, "east", app, slow.enqueue)
    await began.wait()
    await host.stop()
    await start(simulation, "west", app)
    await trio.sleep(40)
    assert attempts == [1, 1]
    assert await failed_jobs(SIMULATED, "slow") == ()


@pytest.mark.system
@pytest.mark.smoke
async def test_processes_with_an_address_and_a_token_form_a_cluster(simulation):
    app, cart = shop(SIMULATED, shipped := [])
    for name in ("east", "west"):
        await start(simulation, name, app, address=name)
    async with app.open(address="test:7000", jobs="none"):
        await trio.sleep(30)
        members = await app.system.find("/shop cluster/cluster", ClusterActor).ask(GetMembers())
        assert [each.is_linked for each in members] == [True] * 3
        ids = {await app.ref(cart, f"cart-{number}").ask(Checkout("now")) for number in range(10)}
        await until(lambda: {each[0] for each in shipped} == ids, within=5)
        system = app.system
    assert system.report.is_healthy()


async def test_an_address_beyond_loopback_needs_encryption_or_consent(simulation):
    with pytest.raises(Exception, match="insecure=True"):
        async with App("shop", store=SIMULATED, address="test", token=TOKEN).open():
            pass


async def test_two_apps_in_one_store_have_separate_queues(simulation):
    apps, ran = [App(name, store=SIMULATED) for name in ("shop", "blog")], []

    async def work(app: str):
        ran.append(app)

    jobs = [app.job(work) for app in apps]
    async with apps[0].open(), apps[1].open(jobs="none"):
        await jobs[0].enqueue("shop")
        await jobs[1].enqueue("blog")
        await trio.sleep(5)
    assert ran == ["shop"]
    assert [each.messages for each in await channels(SIMULATED, cluster="blog")] == [1]
