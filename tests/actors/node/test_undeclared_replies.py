"""The reply to a message class that is not a `Request` has no declared type."""

from __future__ import annotations

from dataclasses import dataclass

import pytest
import trio

from actors import Actor, handles
from actors.node import in_process
from actors.testing import open_test_system
from tests.actors.node._pair import open_pair
from transport.wire import MessageRefused


@dataclass
class Line:
    text: str


class Reader(Actor):
    @handles(Line, raises=KeyError)
    def read(self, msg):
        return {"none": None, "zero": 0, "line": [msg], "event": trio.Event()}[msg.text]


@pytest.mark.system
async def test_a_child_process_returns_the_value_or_an_error(caplog):
    async with open_test_system() as system:
        reader = await system.spawn(in_process(Reader))
        reader.tell(Line("event"))
        assert [await reader.ask(Line(text)) for text in ("none", "zero", "line")] == [None, 0, [Line("line")]]
        with pytest.raises(MessageRefused, match="its reply cannot be serialized"):
            await reader.ask(Line("event"))
    assert not caplog.records


async def test_another_node_logs_once_that_it_has_dropped_the_value(caplog):
    async with open_pair() as pair:
        pair.b.export(await pair.there.spawn(Reader, name="reader"), "reader")
        reader = await pair.find("reader", Reader)
        assert await reader.ask(Line("none")) is None
        assert "Dropped" not in caplog.text
        assert [await reader.ask(Line(text)) for text in ("zero", "line")] == [None, None]
    assert caplog.text.count("Dropped the reply of actor /reader to Line") == 1
