"""The reply to a message class that is not a `Request` has no declared type."""

import sys
from dataclasses import dataclass
from importlib import import_module

import pytest
import trio

from actors import Actor, handles
from actors.node import NotSerializable, in_process
from actors.testing import open_test_system
from tests.actors.node._pair import open_pair
from transport.wire import Refused


@dataclass
class Line:
    text: str


class Reader(Actor):
    @handles(Line, raises=KeyError)
    def read(self, msg):
        return {"none": None, "zero": 0, "line": [msg], "event": trio.Event()}[msg.text]


@pytest.mark.system
async def test_a_child_process_returns_the_value_or_raises():
    async with open_test_system() as system:
        reader = await system.spawn(in_process(Reader))
        reader.tell(Line("event"))
        assert [await reader.ask(Line(text)) for text in ("none", "zero", "line")] == [None, 0, [Line("line")]]
        with pytest.raises(NotSerializable, match=r"trio\.Event works only"):
            await reader.ask(Line("event"))


class Importer(Actor):
    @handles(Line)
    def load(self, msg):
        sys.path.append(msg.text)
        return import_module("plugin_of_the_child").Kind.A


@pytest.mark.system
async def test_a_value_that_the_parent_cannot_load_fails_the_ask(tmp_path):
    (tmp_path / "plugin_of_the_child.py").write_text("import enum\nclass Kind(enum.Enum):\n    A = 1\n")
    async with open_test_system() as system:
        importer = await system.spawn(in_process(Importer))
        with pytest.raises(Refused, match="plugin_of_the_child"):
            await importer.ask(Line(str(tmp_path)))


async def test_another_node_refuses_a_value_of_an_undeclared_type():
    async with open_pair() as pair:
        pair.b.export(await pair.there.spawn(Reader, name="reader"), "reader")
        reader = await pair.find("reader", Reader)
        assert await reader.ask(Line("none")) is None
        with pytest.raises(NotSerializable, match=r"make it a Request\[T\]"):
            await reader.ask(Line("zero"))


async def test_a_tell_that_a_proxy_forwards_drops_no_reply(caplog):
    async with open_pair(b_grants={"a": ("spawn", "stop")}) as pair:
        pair.b.allow(Reader)
        reader = await pair.here.spawn(pair.a.remote(Reader, at="b"))
        reader.tell(Line("zero"))
        assert await reader.ask(Line("none")) is None
        assert "Cannot serialize" not in caplog.text
        with pytest.raises(NotSerializable):
            await reader.ask(Line("zero"))
