"""Which annotations are evaluated, what their names mean, and the errors for those that cannot be evaluated."""

import typing
from dataclasses import dataclass, field
from datetime import date
from functools import partial, wraps
from typing import TYPE_CHECKING, Annotated

import msgspec
import pytest
import trio

from actors import Actor, Call, Inbox, InvalidSetting, MessageRefused, Request, handles, method
from actors.app import App
from actors.entities import Entity, open_entities
from actors.testing import open_probe
from tests.actors.node._pair import open_pair
from transport.wire import ClassUnfit, Messages, MessageUnfit, NamesReceived, NamesSent

from ._spellings import run

if TYPE_CHECKING:
    from decimal import Decimal as Missing

DAY = date(2030, 1, 2)
REMEDY = "name 'Missing' is not defined.*import Missing at module level, and not only under TYPE_CHECKING"


def carry(message, declared=None):
    messages = Messages()
    messages.add(declared or type(message))
    return messages.read(*messages.write(message, NamesSent(lambda _: None, most=0)), NamesReceived())


# -- types that Tenure needs, and that do not exist


type Prices = list[Missing]


@dataclass
class Defaulted[T = Missing]:
    price: T


@dataclass
class Direct:
    price: Missing | None


@dataclass
class Aliased:
    price: Prices


class Till(Actor[Call["Till"]]):
    @method
    def add(self, count: int, price: Missing) -> None: ...

    @method
    def total(self) -> Missing: ...


@pytest.mark.parametrize("cls", [Direct, Aliased, Defaulted, Till.add, Till.total])
def test_the_error_for_a_message_has_the_field_the_name_and_the_remedy(cls):
    with pytest.raises(ClassUnfit, match=f"{'answer' if cls is Till.total else 'price'}.*{REMEDY}"):
        Messages().add(cls)


def test_the_error_for_a_job_has_the_parameter_the_name_and_the_remedy():
    def charge(count: int, price: Missing) -> None: ...

    def total() -> Missing: ...

    with pytest.raises(InvalidSetting, match=f"'price' of job .*{REMEDY}"):
        App("shop").job(charge)
    with pytest.raises(InvalidSetting, match=f"result of job .*{REMEDY}"):
        App("shop").job(keep_result=60)(total)


async def test_the_error_for_an_entity_has_the_method_the_name_and_the_remedy(actor_system):
    class Account(Entity[Call["Account"], int]):
        @method
        def total(self) -> Missing: ...

    with pytest.raises(InvalidSetting, match=f"Account.total.*{REMEDY}"):
        async with open_entities(actor_system, Account, store="embedded:"):
            pass


# -- what is evaluated


async def test_no_kind_of_callable_has_its_other_annotations_evaluated(actor_system):
    evaluated = []

    async def function(box: Inbox[str], extra: evaluated.append(1) = None):
        async for message in box:
            box.reply(message, None)

    class Holder:
        async def serve(self, box: Inbox[str], extra: evaluated.append(2) = None):
            await function(box)

        __call__ = serve

    @wraps(function)
    def decorated(*args):
        return function(*args)

    for body in (function, partial(function, extra=1), Holder().serve, Holder(), decorated):
        ref = await actor_system.spawn(body)
        await ref.ask("tea")
        with pytest.raises(MessageRefused):
            await ref.ask(404)
    assert evaluated == []


def test_a_variable_keeps_the_value_that_it_had_at_the_definition():
    classes = []
    for kind in (int, str):

        @dataclass
        class Box:
            value: kind

        class Keeper:
            @method
            def put(self, value: kind) -> None: ...

        classes += [Box, Keeper.put]
    for cls in classes[:2]:
        assert carry(cls(7)) == cls(7)


def test_a_type_that_a_decorator_has_assigned_to_a_function_is_used():
    def takes_days(function):
        function.__annotations__["value"] = list[date]
        return function

    class Calendar:
        def list(self): ...

        @method
        @takes_days
        def add(self, value: str, *, note: str = "") -> None: ...

    app, received = App("calendar", store="memory:"), []

    @app.job
    @takes_days
    def plan(value, note: str = "") -> None:
        received.append(value)

    with app.testing(eager=True):
        plan.enqueue_sync([DAY])
    assert received == [[DAY]]
    assert carry(Calendar.add([DAY])) == Calendar.add([DAY])


def test_a_method_hides_no_type_although_a_decorator_has_evaluated_the_annotations():
    def inspected(function):
        typing.get_type_hints(function)
        return function

    class Calendar:
        def date(self): ...

        @method
        @inspected
        def add(self, day: date) -> None: ...

    assert carry(Calendar.add(DAY)) == Calendar.add(DAY)


@pytest.mark.parametrize("kind", [typing.Any, typing.Literal["tea"], int | typing.Literal["tea"]])
async def test_a_probe_refuses_a_type_that_it_cannot_check(kind, actor_system):
    with pytest.raises(TypeError, match="A probe requires classes"):
        await open_probe(actor_system, kind)


def test_an_expression_that_has_no_exact_text_keeps_its_value():
    prefix, is_counted = "A", False

    @dataclass
    class Ticket:
        code: Annotated[str, msgspec.Meta(pattern=f"^{prefix}")]
        date: date = DAY

    @dataclass
    class Seat:
        name: int if is_counted else str
        date: Annotated[date, lambda: None] = DAY

    assert (carry(Ticket("A1")), carry(Seat("window"))) == (Ticket("A1"), Seat("window"))
    with pytest.raises(MessageUnfit, match="code"):
        carry(Ticket("B1"))


def test_a_nested_class_comes_before_one_of_the_module():
    @dataclass
    class Order:
        @dataclass
        class Direct:
            count: int

        line: Direct

    assert carry(Order(Order.Direct(2))) == Order(Order.Direct(2))


def test_other_libraries_get_the_types_of_a_method():
    class Calendar:
        @method
        def date(self, date: date, days: list[date]) -> None: ...

    hints = typing.get_type_hints(Calendar.date)
    assert (hints["date"], hints["days"]) == (date, list[date])


def test_an_event_of_trio_is_not_copied():
    @dataclass
    class Wait:
        done: trio.Event

    with pytest.raises(ClassUnfit, match=r"'done'.*belongs to the event loop"):
        Messages().add(Wait)


# -- defaults of type parameters


type Range[T = date] = tuple[T, T]
type Index[K, V = list[K]] = dict[K, V]


@dataclass
class Page[T = date](Request[T]):
    items: list[T]


@dataclass
class Both[A, B = A]:
    first: A
    second: B


@dataclass
class LastPage(Page):
    is_full: bool = False


@dataclass
class Book:
    pages: list[Page] = field(default_factory=list)
    days: Range | None = None
    index: Index[date] = field(default_factory=dict)
    both: Both[date] | None = None


@pytest.mark.parametrize(
    "message",
    [
        Page([DAY]),
        LastPage([DAY]),
        Book(pages=[Page([DAY])], days=(DAY, DAY), index={DAY: [DAY]}, both=Both(DAY, DAY)),
    ],
)
def test_an_argument_that_is_left_out_has_its_default(message):
    assert carry(message) == message


async def test_a_default_does_not_replace_the_arguments_of_another_actor(autojump_clock):
    class Days(Actor[Page]):
        @handles(Page)
        def first(self, page):
            return page.items[0]

    class Numbers(Actor[Page[int]]):
        @handles(Page)
        def first(self, page):
            return page.items[0]

    class Echo[T = date](Actor[Call["Echo[T]"]]):
        @method
        def echo(self, value: T) -> T:
            return value

    async with open_pair() as pair:
        for cls, message, reply in (Numbers, Page([7]), 7), (Days, Page([DAY]), DAY), (Echo, Echo.echo(DAY), DAY):
            pair.b.export(await pair.there.spawn(cls), cls.__name__)
            assert await (await pair.find(cls.__name__, cls)).ask(message) == reply


# -- lazy imports


@pytest.mark.system
def test_jobs_are_registered_although_all_imports_are_lazy(tmp_path):
    (tmp_path / "base.py").write_text('from actors.app import App\napp = App("shop", store="sqlite:shop.db")\n')
    (tmp_path / "main.py").write_text("import mail\nfrom base import app\n")
    (tmp_path / "mail.py").write_text("""if True:
        import os, signal
        from base import app

        @app.job(process=True)
        def send(address: str) -> None:
            print("sent to", address)
            os.kill(int(os.environ["WORKER"]), signal.SIGTERM)

        os.environ.setdefault("WORKER", str(os.getpid()))
    """)
    run(tmp_path, "-c", "import mail; mail.send.enqueue_sync('ada')")
    assert run(tmp_path, "-m", "actors.cli", "run", "main:app", PYTHON_LAZY_IMPORTS="all") == "sent to ada\n"
