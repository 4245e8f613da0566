"""A value that a turn has chosen or shown is stored, although it equals what a load would produce today."""

import functools
import sys
from dataclasses import dataclass, field, make_dataclass, replace
from itertools import count
from typing import Any, TypedDict
from uuid import UUID, uuid4

import attrs
import pydantic
import pytest
import trio

from actors import ActorCrashed, Request, handles
from actors.entities import Entity, open_entities
from actors.entities._runtime import _assignments
from actors.metadata_io import open_state_file
from actors.testing import open_test_system


@attrs.frozen
class Act(Request[str]):
    flag: bool = False


@attrs.frozen
class Show(Request[str]):
    pass


def entity(state_type, action=lambda self, msg: None, **variables):
    class Holder(Entity[Act | Show, state_type]):
        @handles(Act)
        def act(self, msg):
            return repr(action(self, msg))

        @handles(Show)
        def show(self, msg):
            return repr(self.state)

        @property
        def options(self):
            return self.state.options

        def get_options(self):
            return self.state.options

        def get_cache(self):
            return {}

    for name, value in variables.items():
        setattr(Holder, name, value)
    return Holder


async def ask(serve, cls, message):
    """Ask in a new deploy, and return the reply and the number of stored states."""
    async with serve(cls, partitions=1) as entities:
        reply = await entities.ref(cls, "ada").ask(message)
        return reply, len([key async for key, _ in entities.states(cls)])


def as_dataclass(name, **fields):
    return make_dataclass(name, [(key, kind, field(default_factory=make)) for key, (kind, make) in fields.items()])


def as_attrs(name, **fields):
    declared = {key: attrs.field(type=kind, factory=make) for key, (kind, make) in fields.items()}
    return attrs.make_class(name, declared, slots=True)


def as_model(name, **fields):
    declared = {key: (kind, pydantic.Field(default_factory=make)) for key, (kind, make) in fields.items()}
    return pydantic.create_model(name, **declared)


CLASSES = as_dataclass, as_attrs, as_model


def settings(make, default):
    inner = make("Inner", mail=(bool, lambda: default))
    return make(
        "Settings",
        mail=(bool, lambda: default),
        inner=(inner, inner),
        items=(list[inner], lambda: [inner()]),
        options=(dict[str, bool], lambda: {"mail": default}),
        topics=(set[str], lambda: {"news"} if default else set()),
    )


def decline(target):
    target.mail = False


def passing(function):
    @functools.wraps(function)
    def wrapper(*arguments):
        return function(*arguments)

    return wrapper


class Rules:
    @staticmethod
    def apply(target):
        target.mail = False


def with_body(body):
    exec(f"def action(self, msg):\n    {body}", scope := globals() | {})
    return scope["action"]


WRITES = [
    "self.state.mail = msg.flag",
    "self.state.mail &= msg.flag",
    "self.state = type(self.state)()",
    "self.state.inner.mail = False",
    "self.state.items[0].mail = False",
    "self.state.items[:] = self.state.items",
    "self.state.items[0 : len(self.key)] = self.state.items",
    "self.state.options['sms' if msg.flag else 'mail'] = False",
    "self.state.options['mail'] |= False",
    "self.state.options.update(mail=False)",
    "self.state.topics.discard('news')",
    "self.state.topics.clear()",
    "self.options['mail'] = False",
    "self.get_options()['mail'] = False",
    "inner = self.state.inner; inner.mail = False",
    "options = {}; options = self.state.options; options['mail'] = False",
    "options = {} if msg.flag else self.state.options; options['mail'] = False",
    "options = self.state.options or dict(); options['mail'] = False",
    "options, other = self.state.options, {}; options['mail'] = False",
    "old, self.state.mail = self.state.mail, False",
    "for each in self.state.items: each.mail = False",
    "[decline(each) for each in self.state.items]",
    "(lambda: setattr(self.state, 'mail', False))()",
    "getattr(self.state, 'inner').mail = False",
    "decline(self.state)",
    "Rules.apply(self.state.inner)",
    "try: int('x')\n    except ValueError: self.state.mail = False",
    "self.delete(); self.state.mail = False",
]
READS = [
    "return self.state.mail",
    "if msg.flag: self.state.mail = True",
    "self.last = self.state.inner",
    "self.get_cache()['mail'] = self.state.mail",
    "self.cache = {}; self.cache['mail'] = self.state.mail; self.cache.clear()",
    "result = {}; result['inner'] = self.state.inner; result.update(self.state.options)",
    "options = self.state.options.copy(); options['mail'] = True",
    "self.state.options.copy().pop('mail')",
    "self.state.items.copy().pop()",
    "decline(type(self.state)())",
    "self.state.mail = False; self.delete()",
    "self.delete(); return self.state.mail",
]


@pytest.mark.parametrize("make", CLASSES)
async def test_a_choice_that_equals_the_default_survives_a_new_default(autojump_clock, serve, make):
    old, new = settings(make, False), settings(make, True)
    for number, body in enumerate(WRITES):
        name = f"Type{number}"
        await ask(serve, entity(old, with_body(body), stored_name=name), Act())
        shown, rows = await ask(serve, entity(new, stored_name=name), Show())
        assert ("True" in shown, "news" in shown, rows) == (False, False, 1), body


@pytest.mark.parametrize("make", CLASSES)
async def test_a_turn_that_writes_nothing_to_its_state_creates_no_row(autojump_clock, serve, make):
    for body in READS:
        assert (await ask(serve, entity(settings(make, False), with_body(body)), Act()))[1] == 0, body


@pytest.mark.parametrize(
    ("state_type", "body"),
    [
        (bool, "self.state = False"),
        (dict[str, bool], "self.state.pop('mail', None)"),
        (list[str], "self.state.clear()"),
        (list[str], "del self.state[:]"),
    ],
)
async def test_a_choice_in_a_plain_state_reaches_the_upgrade_function(autojump_clock, serve, state_type, body):
    await ask(serve, entity(state_type, with_body(body)), Act())
    new = as_dataclass("Settings", mail=(bool, lambda: True))
    upgraded = entity(new, version=2, upgrades={1: lambda old: {"mail": bool(old)}})
    assert await ask(serve, upgraded, Show()) == ("Settings(mail=False)", 1)


@pytest.mark.parametrize("make", CLASSES)
@pytest.mark.parametrize(("body", "expected"), [("self.state.mail = False", False), ("pass", True)])
async def test_a_choice_in_an_added_field_survives_a_new_default(autojump_clock, serve, make, body, expected):
    first = make("Settings", visits=(int, int))
    second, third = (make("Settings", visits=(int, int), mail=(bool, lambda on=on: on)) for on in (False, True))
    await ask(serve, entity(first, with_body("self.state.visits = 1")), Act())
    await ask(serve, entity(second, with_body(body)), Act())
    assert await ask(serve, entity(third), Show()) == (f"Settings(visits=1, mail={expected})", 1)


@dataclass
class Consent:
    mail: bool = False

    def withdraw(self):
        self.mail = False


class Service:
    def handle(self, state):
        state.withdraw()


class Customer(Entity[Act, Consent]):
    def __init__(self):
        self.service = Service()

    @handles(Act)
    @passing
    async def act(self, msg):
        await trio.sleep(1)
        if self.key.startswith("declines"):
            self._decline()
        else:
            replace(self.state).withdraw()
        await trio.sleep(100 if self.key.endswith("late") else 1)
        return str(1 / (not self.key.endswith("fails")))

    def _decline(self):
        self.service.handle(self.state)


async def test_concurrent_turns_store_only_their_own_committed_choices(autojump_clock, serve):
    async def act(key, error=()):
        with pytest.raises(error) if error else trio.CancelScope():
            await entities.ref(Customer, key).ask(Act())

    async with serve(Customer, partitions=1) as entities:
        async with trio.open_nursery() as nursery:
            for key in "reads", "declines", "reads too", "declines too":
                nursery.start_soon(act, key)
            nursery.start_soon(act, "declines, but fails", ActorCrashed)
            nursery.start_soon(act, "declines, but is late", trio.TooSlowError)
        assert [key async for key, _ in entities.states(Customer)] == ["declines", "declines too"]
    Consent().withdraw()
    assert not any(sys.monitoring.get_local_events(tool, Consent.withdraw.__code__) for tool in (3, 4))


async def test_a_stored_choice_is_not_written_again(autojump_clock, serve, faults):
    cls = entity(Consent, with_body("self.state.mail = False"))
    for _ in range(2):
        async with serve(cls, partitions=1) as entities:
            for _ in range(2):
                await entities.ref(cls, "ada").ask(Act())
    assert sum(len(batch.states) for (*_, batch), _ in faults.calls["commit"]) == 1


@pytest.mark.parametrize("new", ["{}", "[0]", "dict(self.state.options)"])
async def test_a_read_that_fills_its_own_container_is_not_slowed_by_monitoring(autojump_clock, serve, new):
    cls = entity(settings(as_dataclass, False), with_body(f"own = {new}; own[0] = 1; return self.effects_.watch"))
    assert await ask(serve, cls, Act()) == ("None", 0)


async def test_without_monitoring_a_handler_that_may_assign_stores_its_state(autojump_clock, serve, monkeypatch):
    monkeypatch.setattr(_assignments, "_monitoring_tool", lambda: -1)
    cls = entity(Consent, with_body("self.state.mail = False"))
    assert [(await ask(serve, cls, message))[1] for message in (Show(), Act())] == [0, 1]


# -- after `delete`


@pytest.mark.parametrize("make", CLASSES)
@pytest.mark.parametrize("body", ["self.delete()", "self.delete(); self.state = type(self.state)()"])
async def test_a_generated_default_that_is_used_after_delete_is_stored(autojump_clock, serve, make, body):
    cls = entity(make("Session", token=(UUID, uuid4)), with_body(f"{body}; return self.state"))
    before = await ask(serve, cls, Show())
    assert before != await ask(serve, cls, Act()) == await ask(serve, cls, Show())


@pytest.mark.parametrize("body", ["self.delete()", "self.delete(); self.state.token = uuid4(); self.delete()"])
async def test_delete_leaves_no_row_although_the_default_is_generated(autojump_clock, serve, body):
    cls = entity(as_dataclass("Session", token=(UUID, uuid4)), with_body(body))
    async with serve(cls, partitions=1) as entities:
        ref = entities.ref(cls, "ada")
        before = await ref.ask(Show())
        await ref.ask(Act())
        assert [key async for key, _ in entities.states(cls)] == []
        assert before != await ref.ask(Show()) == await ref.ask(Show())


async def test_delete_resets_a_state_that_is_also_a_class_variable(autojump_clock, serve):
    cls = entity(int, with_body("self.state = 5; self.delete(); return self.state"), state=None)
    assert await ask(serve, cls, Act()) == ("0", 0)


# -- upgrades


class Numbered(TypedDict, total=False):
    number: int


@pytest.mark.parametrize(
    ("state_type", "wrap"),
    [
        *[(kind, lambda n: {"number": n}) for kind in (dict[str, int], dict[str, Any], Numbered)],
        *[(make("State", number=(int, int)), lambda n: {"number": n}) for make in CLASSES],
        (list[int], lambda n: [n]),
        (int, int),
    ],
)
async def test_an_upgrade_runs_once_for_a_state_that_is_only_read(autojump_clock, serve, state_type, wrap):
    await ask(serve, entity(str, with_body("self.state = 'old'")), Act())
    numbers = count()
    cls = entity(state_type, version=2, upgrades={1: lambda old: wrap(next(numbers))})
    assert await ask(serve, cls, Show()) == await ask(serve, cls, Show())
    assert next(numbers) == 1


# -- databases and state files


@pytest.mark.parametrize("database", ["sqlite", "postgresql"])
async def test_a_database_keeps_a_choice_and_an_upgrade(request, tmp_path, database):
    is_file = database == "sqlite"
    url = f"sqlite:{tmp_path / 'shop.db'}" if is_file else request.getfixturevalue("postgres").create_database()

    async def deploy(cls, message):
        async with open_test_system() as system, open_entities(system, cls, store=url) as entities:
            return await entities.ref(cls, "ada").ask(message)

    await deploy(entity(list[int], with_body("self.delete(); self.state = []")), Act())
    numbers = count(7)
    cls = entity(list[int], version=2, upgrades={1: lambda old: [next(numbers)]})
    assert [await deploy(cls, Show()) for _ in range(2)] == ["[7]", "[7]"]


@pytest.mark.parametrize("make", CLASSES)
async def test_a_state_file_saves_a_value_that_equals_the_default(tmp_path, make):
    async with open_state_file(tmp_path / "settings", settings(make, False)) as file:
        await file.save()
    async with open_state_file(tmp_path / "settings", settings(make, True)) as file:
        assert "True" not in repr(file.value)
