"""Each change in "Change a method" of `change-stored-data.md` does to a stored reminder what the guide says."""

import sys
from datetime import timedelta
from types import ModuleType

import pytest
import time_machine

from actors import MessageRefused
from actors.app import App
from tests._polling import until
from transport.wire._evolution import UnknownFields

pytestmark = pytest.mark.system

RELEASE = """
from dataclasses import dataclass

from actors import Call, handles, method
from actors.entities import Entity

calls = []

@dataclass
class Add:
    item: str
    note: str

class Cart(Entity[Call["Cart"]{classes}, int]):
    @method
    def add_later(self) -> None:
        self.remind("add", {sends}, after=3600)

    {decorator}
    def {name}(self, {parameters}) -> None:
        calls.append({records})
{more}
"""
BOTH = "item: str, note: str"


def release(parameters=BOTH, *, decorator="@method", name="add", sends="Cart.add('tea', 'green')", more=""):
    """Return the source of an entity whose method records its arguments."""
    records = ", ".join(parameter.partition(":")[0] for parameter in parameters.split(","))
    classes = " | Add" if "@handles" in decorator else ""
    return RELEASE.format(
        classes=classes,
        sends=sends,
        decorator=decorator,
        name=name,
        parameters=parameters,
        records=f"[{records}]",
        more=more,
    )


WITH_COUNT = f"{BOTH}, count: int = 1"
WITH_CLASS = release("msg: Add", decorator="@handles(Add)", sends="Add('tea', 'green')")
REMOVED = '@method(removed_fields=("note",))'
FORWARDS = f"    @method\n    def add(self, {BOTH}) -> None:\n        self.put(item, note)"
RENAMED_PARAMETER = "item: str, comment: str = ''"

CHANGES = {
    "add a parameter": (release(), release(WITH_COUNT), ["tea", "green", 1]),
    "remove a parameter": (release(), release("item: str", decorator=REMOVED), ["tea"]),
    "rename the method": (release(), release(name="put", decorator='@method(stored_name="add")'), ["tea", "green"]),
    "replace a class": (WITH_CLASS, release(decorator='@method(stored_name="Add")'), ["tea", "green"]),
    "replace the method": (release(), release(RENAMED_PARAMETER, name="put", more=FORWARDS), ["tea", "green"]),
    "old code, new parameter not passed": (release(WITH_COUNT), release(), ["tea", "green"]),
    "old code, removed parameter has a default": (
        release("item: str", decorator=REMOVED, sends="Cart.add('tea')"),
        release("item: str, note: str = ''"),
        ["tea", ""],
    ),
}
REFUSED = {
    "add a parameter without a default": (release(), release(f"{BOTH}, count: int")),
    "remove a parameter without the option": (release(), release("item: str")),
    "rename a parameter": (release(), release(RENAMED_PARAMETER)),
    "rename the method without the option": (release(), release(name="put")),
    "replace a class without the option": (WITH_CLASS, release()),
    "old code, new parameter passed": (release(WITH_COUNT, sends="Cart.add('tea', 'green', 2)"), release()),
    "old code, removed parameter": (release("item: str", decorator=REMOVED, sends="Cart.add('tea')"), release()),
}


@pytest.fixture
def deliver(tmp_path, monkeypatch, caplog):
    """Return a function that stores a reminder with one release, and returns the calls that it causes in another."""

    def load(source):
        module, app = ModuleType("carts"), App("shop", store=f"sqlite:{tmp_path}/shop.db")
        monkeypatch.setitem(sys.modules, "carts", module)
        exec(compile(source, "carts.py", "exec", dont_inherit=True), vars(module))
        app.entity(module.Cart)
        return module, app

    async def deliver(writer, reader):
        old, app = load(writer)
        async with app.open():
            await app.ref(old.Cart, "ada").ask(old.Cart.add_later())
        new, app = load(reader)
        with time_machine.travel(timedelta(hours=2)):
            async with app.open():
                await until(lambda: new.calls or "failed in attempt" in caplog.text)
        return new.calls

    return deliver


@pytest.mark.parametrize(("writer", "reader", "arguments"), CHANGES.values(), ids=CHANGES)
async def test_a_stored_call_is_delivered(deliver, writer, reader, arguments):
    assert await deliver(writer, reader) == [arguments]


@pytest.mark.actor_system(unread_failures=(MessageRefused, UnknownFields, ValueError))
@pytest.mark.parametrize(("writer", "reader"), REFUSED.values(), ids=REFUSED)
async def test_a_stored_call_is_refused(deliver, writer, reader):
    assert await deliver(writer, reader) == []
