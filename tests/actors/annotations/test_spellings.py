"""Every reader of annotations, with every spelling in `SPELLINGS`."""

import inspect
from datetime import date
from functools import partial

import pytest
import trio

from actors import MessageRefused, NotABody
from actors.entities import open_entities
from actors.metadata_io import open_state_file
from actors.node import in_process
from actors.testing import open_probe, open_test_system
from tests.actors.node._pair import open_pair
from transport.wire import Messages, NamesReceived, NamesSent

from ._spellings import SPELLINGS, run

DAY = date(2030, 1, 2)


def pytest_generate_tests(metafunc):
    metafunc.parametrize("spelling", SPELLINGS)


def carry(message):
    """Return the serialized fields of a message, and the message that arrives."""
    messages, received = Messages(), NamesReceived()
    messages.add(type(message), name="message")
    meta, body = messages.write(message, NamesSent(lambda _: None, most=0))
    return meta.partition(b"message")[2], messages.read(meta, body, received)


async def test_methods(spelled, autojump_clock):
    program = spelled("""
        class Shop(Actor[Call["Shop"]]):
            def __init__(self, log: «Unneeded | None» = None) -> «None»: ...

            @method
            def date(self, item: «Item») -> «date»:
                return item.day

            @method
            def list(self, date: «date», items: «list[Item]») -> «list[Item]»:
                return [Item(date), *items]
    """)
    Shop, item = program.Shop, program.Item(DAY)
    async with open_pair() as pair:
        pair.b.export(await pair.there.spawn(Shop), "shop")
        shop = await pair.find("shop", Shop)
        assert await shop.ask(Shop.date(item)) == DAY
        assert await shop.ask(Shop.list(DAY, [item])) == [item, item]


async def test_streams_and_batches(spelled, autojump_clock):
    program = spelled("""
        class Shop(Actor):
            @method
            async def repeat(self, item: «Item») -> «AsyncIterator[Item]»:
                yield item

            @batched(10)
            def check(self, items: «list[Item]») -> «list[Item | KeyError]»:
                return [item if item.day.day == 2 else KeyError(item.day.day) for item in items]
    """)
    Shop, item = program.Shop, program.Item(DAY)
    async with open_pair() as pair:
        pair.b.export(await pair.there.spawn(Shop), "shop")
        shop = await pair.find("shop", Shop)
        async with shop.stream(Shop.repeat(item)) as items:
            assert [each async for each in items] == [item]
        assert await shop.ask(Shop.check(item)) == item
        with pytest.raises(KeyError):
            await shop.ask(Shop.check(program.Item(DAY.replace(day=3))))


async def test_methods_and_handlers_within_a_process(spelled, actor_system):
    program = spelled("""
        class Count(Request[int]): ...

        async def five():
            return 5

        class Base:
            @method
            def note(self, what: «Unneeded») -> «Unneeded»: ...

        class Prices(Base, Actor[Call["Prices"] | Count]):
            def note(self, what: «Unneeded») -> «Unneeded»:
                return what

            @method
            def price(self, log: «Unneeded») -> «int | Awaitable[int]»:
                return five()

            @handles(Count)
            def count(self, message: «Unneeded») -> «Awaitable[int]»:
                return five()

        def make(log: «Unneeded») -> «Unneeded»:
            return Prices()
    """)
    prices = await actor_system.spawn(program.make, None)
    assert await prices.ask(program.Prices.note("tea")) == "tea"
    assert await prices.ask(program.Prices.price(None)) == 5
    assert await prices.ask(program.Count()) == 5


async def test_inboxes(spelled, autojump_clock):
    program = spelled("""
        async def keep(box: «Inbox[Item]», items: «Unneeded», task_status: «Unneeded») -> «Unneeded»:
            task_status.started()
            async for item in box:
                items.append(item)
                box.reply(item, None)
    """)
    items = []
    async with open_pair() as pair:
        ref = await pair.there.spawn(partial(program.keep, task_status=trio.TASK_STATUS_IGNORED), items)
        with pytest.raises(MessageRefused):
            await ref.ask(404)
        pair.b.export(ref, "keep")
        await (await pair.find("keep", program.keep)).ask(program.Item(DAY))
    assert items == [program.Item(DAY)]


@pytest.mark.parametrize("decorator", ["dataclass", "dataclass(slots=True)", "attrs.define"])
def test_messages(spelled, decorator):
    program = spelled(f"""
        class Line(TypedDict):
            item: «Item»

        @{decorator}
        class Order:
            log: «ClassVar[Unneeded]» = None
            item: «Item»
            lines: «dict[str, Line]»
            due: «date | None»
            date: «date» = {"attrs.field" if "attrs" in decorator else "field"}(default=date.min)

            def dict(self): ...
    """)
    item = program.Item(DAY)
    order = program.Order(item, {"a": {"item": item}}, DAY, DAY)
    day = b"\xaa2030-01-02"
    fields = b"\x84\xa4item\x81\xa3day%b\xa5lines\x81\xa1a\x81\xa4item\x81\xa3day%b\xa3due%b\xa4date%b" % ((day,) * 4)
    assert carry(order) == (fields, order)


def test_pydantic(spelled):
    program = spelled("""
        import pydantic

        class Line(NamedTuple):
            item: «Item»

        class Order(pydantic.BaseModel):
            log: «ClassVar[Unneeded]» = None
            item: «Item»
            line: «Line»
    """)
    order = program.Order(item=program.Item(DAY), line=program.Line(program.Item(DAY)))
    assert carry(order)[1] == order


def test_registered_types(spelled):
    program = spelled("""
        from transport.wire import register_type

        class Code:
            def __init__(self, text):
                self.text = text

            def __eq__(self, other):
                return self.text == other.text

        def to_text(code: «Unneeded») -> «Unneeded»:
            return code.text

        def from_text(text: «Unneeded») -> «Unneeded»:
            return Code(text)

        register_type(Code, str, unstructure=to_text, structure=from_text)

        @dataclass
        class Order:
            code: «Code»
    """)
    order = program.Order(program.Code("tea"))
    assert carry(order)[1] == order


async def test_declared_errors(spelled, autojump_clock):
    program = spelled("""
        class SoldOut(Exception):
            log: «Unneeded»
            item: «Item»

        class Shop(Actor[Call["Shop"]]):
            @method(raises=SoldOut)
            def buy(self, item: «Item») -> «None»:
                error = SoldOut()
                error.item = item
                raise error
    """)
    async with open_pair() as pair:
        pair.b.export(await pair.there.spawn(program.Shop), "shop")
        with pytest.raises(program.SoldOut) as caught:
            await (await pair.find("shop", program.Shop)).ask(program.Shop.buy(program.Item(DAY)))
    assert caught.value.item == program.Item(DAY)


def test_jobs_and_their_hooks(spelled):
    program = spelled("""
        from actors.app import App

        app, seen = App("shop", store="embedded:"), []

        @app.around_attempt
        def around(job: «Unneeded») -> «Unneeded»:
            seen.append("hook")
            yield

        @app.job(keep_result=60)
        def pack(item: «Item», *more: «Item») -> «list[Item]»:
            return [item, *more]

        @app.job
        def ship(item: «Item») -> «None»:
            seen.append(item)
    """)
    item = program.Item(DAY)
    with program.app.testing() as jobs:
        packed, shipped = program.pack.enqueue_sync(item, item), program.ship.enqueue_sync(item)
        jobs.run()
        assert program.pack.result_sync(packed) == [item, item]
        assert program.ship.result_sync(shipped) is None
    assert (program.seen.count("hook"), program.seen.count(item)) == (2, 1)


async def test_entities(spelled, actor_system):
    program = spelled("""
        from actors.entities import Entity

        @dataclass
        class Visit:
            item: «Item | None» = None
            date: «date» = field(default_factory=lambda: date.min)

        class Patient(Entity[Call["Patient"], Visit]):
            def __init__(self, log: «Unneeded») -> «None»: ...

            @method
            def move(self, item: «Item») -> «Visit»:
                self.state = Visit(item, item.day)
                return self.state
    """)
    Patient, item = program.Patient, program.Item(DAY)
    async with open_entities(actor_system, partial(Patient, None), store="embedded:") as entities:
        assert await entities.ref(Patient, "ada").ask(Patient.move(item)) == program.Visit(item, DAY)


async def test_state_files(spelled, tmp_path):
    program = spelled("""
        @dataclass
        class State:
            log: «ClassVar[Unneeded]» = None
            items: «list[Item]» = field(default_factory=list)
    """)
    async with open_state_file(tmp_path / "state", program.State) as state:
        state.value.items.append(program.Item(DAY))
        await state.save()
    async with open_state_file(tmp_path / "state", program.State) as state:
        assert state.value == program.State([program.Item(DAY)])


async def test_probes(spelled, actor_system):
    program = spelled("type Event = Item | int")
    probe = await open_probe(actor_system, program.Event)
    probe.ref.tell(program.Item(DAY))
    probe.ref.tell(7)
    assert await probe.expect(program.Event) == program.Item(DAY)
    assert await probe.fish_for(program.Event) == 7
    with pytest.raises(MessageRefused):
        await probe.ref.ask("tea")


def test_simulated_tests(spelled):
    program = spelled("""
        from actors.testing import simulated

        @simulated(examples=1)
        async def check(system: «System», seen: «Unneeded») -> «None»:
            seen.append(type(system).__name__)
    """)
    assert list(inspect.signature(program.check).parameters) == ["seen"]
    program.check(seen := [])
    assert set(seen) == {"System"}


@pytest.mark.system
async def test_child_processes(spelled, spelling):
    program = spelled("""
        class Compressor(Actor[Call["Compressor"]]):
            def __init__(self, log: «Unneeded | None» = None, level: «int» = 1) -> «None»:
                self.strength = level

            @method
            def level(self) -> «int»:
                return self.strength
    """)
    body = partial(program.Compressor, level=9)
    if spelling == "in a function":
        with pytest.raises(NotABody, match="defined inside a function"):
            in_process(body)
        return
    async with open_test_system() as system:
        assert await (await system.spawn(in_process(body))).ask(program.Compressor.level()) == 9


@pytest.mark.system
def test_entry_points(spelled, tmp_path):
    program = spelled("""
        async def serve(context: «ServiceContext», log: «Unneeded» = None) -> «Unneeded»:
            print(type(context).__name__)

        async def start(system: «System», task_status: «Unneeded» = None) -> «None»:
            print(type(system).__name__, task_status is not None)
    """)
    command = partial(run, tmp_path, "-m", "actors.cli", "run")
    assert command(f"{program.__name__}:serve") == "ServiceContext\n"
    assert command(f"{program.__name__}:start", "--page", "127.0.0.1:0") == "System True\n"


@pytest.mark.system
def test_django_tasks(spelled, spelling, tmp_path):
    if spelling == "in a function":
        pytest.skip("Django refuses such a task.")
    program = spelled("""
        def notify(names: «Unneeded») -> «None»: ...
    """)
    script = f"""if True:
        import django, django.conf, django.core.management, django.tasks, {program.__name__} as program

        django.conf.settings.configure(
            INSTALLED_APPS=["actors.django"],
            DATABASES={{"default": {{"ENGINE": "django.db.backends.sqlite3", "NAME": "db.sqlite3"}}}},
            TASKS={{"default": {{"BACKEND": "actors.django.TaskBackend"}}}},
        )
        django.setup()
        django.core.management.call_command("migrate", verbosity=0)
        program.notify = django.tasks.task(program.notify)
        program.notify.enqueue(["ada"])
        django.core.management.execute_from_command_line(["manage.py", "tenure_jobs", "--list", "waiting"])
    """
    assert "notify" in (output := run(tmp_path, "-c", script))
    assert "names=" in output
