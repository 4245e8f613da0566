"""Version 1 of the encodings that the runtime stores and sends. `stores/test_formats.py` covers the tables."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path

import msgspec
import pytest
from actors.entities._cluster._placement import HostRecord, place
from actors.entities._cluster._protocol import Invoke, MessagesDue, Response, register_messages

from actors.mq._payload._codec import unpack_contiguous
from transport.wire import Messages, NamesReceived
from transport.wire._values import ValueCodec

from ._journal import Lines
from .test_evolution import Model, Rich

VALUES = {
    "dataclass": Rich(b"x", datetime(2030, 1, 1, tzinfo=UTC), {1: Decimal("1.10")}, {"a"}, Lines(["b"])),
    "pydantic": Model(items=["a"]),
}
PAYLOAD = {"items": ["tea"], "total": 5}
INVOKE = Invoke(b"\x80", "Cart", b"alice", "AddItem", b"id", False, True, (("Order", b"1"),), 1.5, 7.0)
RESPONSE = Response(b"", "failed", ("KeyError", "x", ""), True)
HOSTS = [HostRecord(f"entities-{node}", node, "00ff", ("Cart",), True, ("Cart/1",)) for node in "abc"]
PARTITIONS = {f"Cart/{number}": "Cart" for number in range(64)}


@pytest.fixture
def stored():
    return json.loads((Path(__file__).parents[2] / "formats/entities-1/encodings.json").read_text())


def test_stored_values(stored):
    for name, value in VALUES.items():
        assert ValueCodec(type(value), 1000).decode(bytes.fromhex(stored[name])) == value
    assert unpack_contiguous(bytes.fromhex(stored["payload"])) == PAYLOAD


def test_messages_between_hosts(stored):
    register_messages(messages := Messages())
    assert messages.read(*map(bytes.fromhex, stored["invoke"]), NamesReceived()) == INVOKE
    assert messages.read(*map(bytes.fromhex, stored["due"]), NamesReceived()) == MessagesDue()
    assert messages.read_answer(Invoke, *map(bytes.fromhex, stored["response"])) == RESPONSE


def test_ownership_record_and_placement(stored):
    assert msgspec.json.decode(stored["host"], type=HostRecord) == HOSTS[0]
    assert "".join(host.node for host in place(PARTITIONS, HOSTS).values()) == stored["placement"]
