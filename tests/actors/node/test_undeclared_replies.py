"""The reply to a message class that is not a `Request` has no declared type."""

from __future__ import annotations

import sys
from dataclasses import dataclass
from importlib import import_module

import pytest
import trio

from actors import Actor, handles
from actors.node import in_process
from actors.testing import open_test_system
from tests.actors.node._pair import open_pair


@dataclass
class Line:
    text: str


class Reader(Actor):
    @handles(Line, raises=KeyError)
    def read(self, msg):
        return {"none": None, "zero": 0, "line": [msg], "event": trio.Event()}[msg.text]


@pytest.mark.system
async def test_a_child_process_returns_the_value_or_logs_that_it_cannot(capfd, caplog):
    async with open_test_system() as system:
        reader = await system.spawn(in_process(Reader))
        reader.tell(Line("event"))
        await reader.ask(Line("none"))
        assert "Dropped" not in capfd.readouterr().err + caplog.text
        assert [await reader.ask(Line(text)) for text in ("none", "zero", "line")] == [None, 0, [Line("line")]]
        assert await reader.ask(Line("event")) is None
    assert "Dropped the reply" in capfd.readouterr().err + caplog.text


class Importer(Actor):
    @handles(Line)
    def load(self, msg):
        sys.path.append(msg.text)
        return import_module("plugin_of_the_child").Kind.A


@pytest.mark.system
async def test_a_value_that_the_parent_cannot_load_is_dropped_too(tmp_path, caplog):
    (tmp_path / "plugin_of_the_child.py").write_text("import enum\nclass Kind(enum.Enum):\n    A = 1\n")
    async with open_test_system() as system:
        importer = await system.spawn(in_process(Importer))
        assert [await importer.ask(Line(str(tmp_path))) for _ in range(2)] == [None, None]
    assert caplog.text.count("Dropped the reply of a child process to Line") == 1


async def test_another_node_logs_once_that_it_has_dropped_the_value(caplog):
    async with open_pair() as pair:
        pair.b.export(await pair.there.spawn(Reader, name="reader"), "reader")
        reader = await pair.find("reader", Reader)
        assert await reader.ask(Line("none")) is None
        assert "Dropped" not in caplog.text
        assert [await reader.ask(Line(text)) for text in ("zero", "line")] == [None, None]
    assert caplog.text.count("Dropped the reply of actor /reader to Line") == 1


async def test_a_tell_that_a_proxy_forwards_drops_no_reply(caplog):
    async with open_pair(b_grants={"a": ("spawn", "stop")}) as pair:
        pair.b.allow(Reader)
        reader = await pair.here.spawn(pair.a.remote(Reader, at="b"))
        reader.tell(Line("zero"))
        assert await reader.ask(Line("none")) is None
        assert "Dropped" not in caplog.text
        assert await reader.ask(Line("zero")) is None
        assert "Dropped" in caplog.text
