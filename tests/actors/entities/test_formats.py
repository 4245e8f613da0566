"""The encodings that the runtime stores and sends. `stores/test_formats.py` covers the tables."""

import json
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path

import msgspec
import pytest

from actors.entities._hosts._placement import Host, HostRecord, Placement
from actors.entities._hosts._protocol import Invoke, MessagesDue, PartitionsMoved, Response, register_messages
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
INVOKE = Invoke(b"\x80", "Cart", b"alice", "AddItem", b"id", False, True, (("Order", b"1"),), True, 1.5, b"2", b"1")
RESPONSE = Response(b"", "failed", ("KeyError", "x", ""), True)
HOST = HostRecord(("Cart",), 15.0, "a", "shop", "", True, False, ("Cart/1",), (("Cart/2", "Cart/1"),))


@pytest.fixture
def stored():
    return json.loads((Path(__file__).parents[2] / "formats/entities-1/encodings.json").read_text())


@pytest.fixture
def hosts():
    """Hosts of format 1 cannot share a store with these, so only the current messages and records apply."""
    return json.loads((Path(__file__).parents[2] / "formats/entities-2/hosts.json").read_text())


def test_stored_values(stored):
    for name, value in VALUES.items():
        assert ValueCodec(type(value), 1000).decode(bytes.fromhex(stored[name])) == value
    assert unpack_contiguous(bytes.fromhex(stored["payload"])) == PAYLOAD


def test_messages_between_hosts(stored, hosts):
    register_messages(messages := Messages())
    assert messages.read(*map(bytes.fromhex, hosts["invoke"]), NamesReceived()) == INVOKE
    assert messages.read(*map(bytes.fromhex, stored["due"]), NamesReceived()) == MessagesDue()
    assert messages.read(*map(bytes.fromhex, hosts["moved"]), NamesReceived()) == PartitionsMoved()
    assert messages.read_answer(Invoke, *map(bytes.fromhex, stored["response"])) == RESPONSE


def test_ownership_record_and_placement(stored, hosts):
    assert msgspec.json.decode(hosts["host"], type=HostRecord) == HOST
    me, *others = (Host(node, 0, msgspec.structs.replace(HOST, node=node), 0) for node in "abc")
    placement = Placement(me, others, "Cart", ())
    assert "".join(placement.heir(f"Cart/{number}") for number in range(64)) == stored["placement"]
