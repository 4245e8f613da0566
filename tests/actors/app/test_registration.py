"""Mistakes are refused where they are made, and a decorated function is still a function."""

import inspect
import socket

import pytest

from actors import Actor, InvalidSetting
from actors.app import App, current_job
from lifecycle import InvalidSchedule

from ._support import Order


@pytest.fixture
def app():
    return App("shop", store="embedded:")


def anything(order: object): ...
def a_socket(connection: socket.socket): ...
def undefined(order: Missing): ...  # noqa: F821
def generator():
    yield


@pytest.mark.parametrize(
    ("function", "text"),
    [
        (anything, "'order' of job anything: it cannot be serialized"),
        (a_socket, "'connection' of job a_socket: it cannot be serialized"),
        (undefined, "'Missing' is not defined.*TYPE_CHECKING"),
        (generator, "generator function"),
        (lambda: None, "Invalid job name '<lambda>'"),
        ("send_receipt", "by keyword"),
    ],
)
def test_an_unsupported_function_fails_at_the_decorator(app, function, text):
    with pytest.raises(InvalidSetting, match=text):
        app.job(function)


@pytest.mark.parametrize(
    "options",
    [
        {"retries": -1},
        {"retries": True},
        {"timeout": 0},
        {"timeout": "30"},
        {"concurrency": 0},
        {"capacity": 0},
        {"backoff": 5},
        {"loop": "uvloop"},
        {"name": "a/b"},
        {"name": ""},
    ],
    ids=str,
)
def test_an_invalid_option_fails_at_the_decorator(app, options):
    def work(): ...

    with pytest.raises(InvalidSetting, match=next(iter(options))):
        app.job(**options)(work)


def test_only_the_annotations_of_parameters_must_be_defined(app):
    scope = {}
    exec(
        compile("def good(n: int) -> Missing: return n\ndef bad(n: Missing): ...", "", "exec", dont_inherit=True), scope
    )
    assert app.job(scope["good"])(1) == 1
    with pytest.raises(InvalidSetting, match=r"'n' of job bad.*Missing"):
        app.job(scope["bad"])


def test_a_type_parameter_is_refused_as_such(app):
    def first[T](items: list[T]): ...

    with pytest.raises(InvalidSetting, match="type variable T has no value"):
        app.job(first)


def test_a_name_is_used_once_among_jobs_schedules_and_actors(app):
    @app.job
    def work(): ...

    def other(): ...

    for register in (app.job(name="work"), app.cron("@daily", name="work"), lambda _: app.actor(Actor, name="work")):
        with pytest.raises(InvalidSetting, match=f"already has a job named 'work', from module {__name__}"):
            register(other)
    assert (work.name, app.job(name="old_name")(other).name) == ("work", "old_name")


def test_an_invalid_schedule_fails_at_the_decorator(app):
    def report(day: str): ...

    with pytest.raises(InvalidSetting, match="called without arguments"):
        app.cron("@daily")(report)
    with pytest.raises(InvalidSchedule, match="'@daily' in zone 'Europe/Atlantis': unknown time zone"):
        app.cron("@daily", zone="Europe/Atlantis")
    with pytest.raises(InvalidSetting, match="Schedule report needs an expression"):
        app.cron(report)


async def test_calling_a_job_just_runs_it(app):
    @app.job
    def total(order: Order, price: int = 2) -> int:
        """Return the price."""
        return order.quantity * price * current_job().attempt

    @app.job
    async def name() -> str:
        return current_job().name

    assert total(Order("tea", 3)) == 6
    assert await name() == "name"
    assert (total.__name__, total.__doc__) == ("total", "Return the price.")
    assert list(inspect.signature(total).parameters) == ["order", "price"]
    with pytest.raises(RuntimeError, match=r"@app\.job"):
        current_job()


@pytest.mark.parametrize(
    ("args", "kwargs", "text"),
    [
        ((), {}, "missing a required argument: 'order'"),
        ((Order("tea"),), {"delay": 5}, "unexpected keyword argument 'delay'"),
        (("tea",), {}, "invalid argument 'order'"),
        ((Order("tea", "two"),), {}, "invalid argument 'order'.*quantity"),
    ],
)
async def test_enqueue_refuses_other_arguments_than_the_function_takes(app, args, kwargs, text):
    @app.job
    def ship(order: Order): ...

    with pytest.raises(TypeError, match=f"Cannot enqueue ship: .*{text}"):
        await ship.enqueue(*args, **kwargs)


@pytest.mark.parametrize("options", [{"delay": -1}, {"delay": "soon"}, {"priority": 1001}, {"priority": 0.5}], ids=str)
def test_invalid_enqueue_options_are_refused(app, options):
    @app.job
    def work(): ...

    with pytest.raises(InvalidSetting, match=next(iter(options))):
        work.options(**options)
