"""Strings, nested data and typed messages (payload format 2)."""

import array
import dataclasses
from collections import OrderedDict
from datetime import UTC, datetime
from decimal import Decimal

import attrs
import pytest
import trio
from hypothesis import given, strategies as st

from actors import Child, one_for_one, open_system
from actors.mq import ChannelWorker, PayloadDamaged, PayloadRefused, SettingRefused, open_channels
from actors.mq._channel._records import Batch, read
from actors.mq._payload._codec import pack, unpack
from tools.conformance import ROOT

from .._clients import all_payload_modes, consume, keys_of, take

FIXTURES = ROOT / "tests" / "formats" / "channels-2"


@attrs.frozen
class Line:
    sku: str
    price: Decimal


@dataclasses.dataclass
class Order:
    lines: list[Line]
    placed: datetime
    receipt: bytes = b""


@attrs.frozen
class Untyped:
    extra: object


ORDER = Order([Line("tea", Decimal("1.10"))], datetime(2026, 1, 2, tzinfo=UTC), b"pdf")
NESTED = {"a": [1, 1.0, True, None, ("x", b"y")], "b": {"c": {}}}
CYCLE = []
CYCLE.append(CYCLE)

nested = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**63), 2**64 - 1) | st.floats() | st.text() | st.binary(),
    lambda inner: st.lists(inner) | st.lists(inner).map(tuple) | st.dictionaries(st.text(), inner),
    max_leaves=10,
)


@given(nested)
def test_nested_data_keeps_its_types(value):
    packed = pack([value])
    assert repr(unpack(packed.head, packed.buffers).payload) == repr([value])


@all_payload_modes
async def test_all_payload_kinds_round_trip(a):
    large = {"first": b"1" * 20_000, "rest": ["ä" * 20_000, array.array("d", range(3000))]}
    values = ["", "text", "x" * 20_000, 7, NESTED, large]
    order = dataclasses.replace(ORDER, lines=ORDER.lines * 5000, receipt=bytes(2_000_000))
    async with a.kv.producer("jobs") as producer, a.kv.consumer("jobs") as consumer:
        await producer.put_many(values)
        assert await consume(consumer, len(values)) == values
        await producer.put(order, headers={"id": 1})
        message = await consumer.get()
        assert (message.decode(str, Line, Order), message.headers) == (order, {"id": 1})
        await producer.put(message.payload)
        assert (await consumer.get()).decode(Order) == order


async def test_pydantic_model_round_trips(a):
    user = pytest.importorskip("pydantic").create_model("User", name=(str, ...), tags=(list[str], ...))
    async with a.kv.producer("jobs") as producer, a.kv.consumer("jobs") as consumer:
        await producer.put(user(name="a", tags=["b"]))
        assert (await consumer.get()).decode(user) == user(name="a", tags=["b"])


@pytest.mark.parametrize(
    ("payload", "part"),
    [
        ({"items": [1, {"price": Decimal(1)}]}, "items[1].price"),
        ({"counts": {1: 2}}, "counts[1]"),
        ([OrderedDict()], "[0]"),
        ({"big": [2**64]}, "big[0]"),
        (CYCLE, "[0][0][0]"),
        (Line(5, Decimal(1)), "sku"),
        (dataclasses.replace(ORDER, lines=[Line(None, Decimal(1))]), "lines.sku"),
        (Untyped(1), "extra"),
    ],
)
async def test_inexact_value_is_refused_with_its_path(a, payload, part):
    async with a.kv.producer("jobs") as producer:
        with pytest.raises(PayloadRefused) as caught:
            await producer.put(payload)
    assert caught.value.part == part


@pytest.mark.parametrize("payload", ["text", b"bytes", {"key": 1}])
async def test_put_many_refuses_a_single_payload(a, payload):
    async with a.kv.producer("jobs") as producer:
        with pytest.raises(PayloadRefused, match=r"use put\(\)"):
            await producer.put_many(payload)


async def test_decode_checks_the_class_name_and_fields(a):
    async with a.kv.producer("jobs") as producer, a.kv.consumer("jobs") as consumer:
        await producer.put_many([Line("tea", Decimal(1)), "text"])
        line, text = await take(consumer, 2)
    newer = dataclasses.make_dataclass(
        "Line", [("sku", str), ("count", int, 1)], namespace={"removed_fields": ("price",)}
    )
    assert (line.decode(newer), text.decode(str)) == (newer("tea", 1), "text")
    with pytest.raises(PayloadDamaged, match="sku"):
        line.decode(dataclasses.make_dataclass("Line", [("sku", int)]))
    with pytest.raises(PayloadDamaged, match="expected Order or dict, got Line"):
        line.decode(Order, dict)
    with pytest.raises(TypeError, match="extra"):
        line.decode(Untyped)


@pytest.mark.actor_system(unread_failures=PayloadDamaged)
async def test_typed_worker_dead_letters_other_messages(virtual_time):
    handled = []

    async def handle(order):
        handled.append(order)

    async with open_system() as system, open_channels("embedded:", system=system) as kv:
        with pytest.raises(SettingRefused, match="extra"):
            ChannelWorker(kv, "jobs", handle, message_type=Untyped)
        async with kv.producer("jobs", max_deliveries=2) as producer:
            await producer.put_many(["text", ORDER])
            await system.supervise(one_for_one(), Child(ChannelWorker(kv, "jobs", handle, message_type=Order)))
            await trio.sleep(10)
            async with kv.consumer("jobs", dead_letters=True) as letters:
                assert (handled, await consume(letters, 1)) == ([ORDER], ["text"])


@all_payload_modes
@pytest.mark.parametrize(("payload", "version"), [(b"\x93\x02", 1), ({"flat": "x"}, 1), ("text", 2), (ORDER, 2)])
async def test_batch_format_survives_move_dead_letter_and_redrive(shared, a, payload, version):
    async def check(fragment):
        await trio.sleep(3)
        (item,) = (await shared.store.range(keys_of(producer).logs)).items
        assert fragment in item.key
        assert read(Batch, "store", item).format == version

    async with a.kv.producer("jobs", max_deliveries=1) as producer:
        await producer.put(payload)
        async with a.kv.consumer("jobs"):
            await check("/log/1/")
            async with a.kv.consumer("jobs") as idle:
                (message,) = await take(idle, 1)
                await check("/moved-")
                await message.nack()
        await check("/log/dead/")
        await a.kv.redrive("jobs")
        await check("/moved-")


async def test_format_2_fixtures_are_readable(shared, a):
    """The bitmap marks the second of the batch's four messages as acknowledged."""
    async with a.kv.producer("jobs") as producer:
        keys = keys_of(producer)
        lease = (await shared.store.get(keys.meta)).lease
        await shared.store.put(keys.batch("1", "p", 0), (FIXTURES / "batch").read_bytes(), lease=lease)
        await shared.store.put(keys.offsets("1", "p~0"), (FIXTURES / "ack-bitmap").read_bytes(), lease=lease)
        async with a.kv.consumer("jobs") as consumer:
            text, data, order = await take(consumer, 3)
    assert (text.payload, text.headers) == ("text", {"id": 1})
    assert (repr(data.payload), order.decode(Order)) == (repr(NESTED), ORDER)
