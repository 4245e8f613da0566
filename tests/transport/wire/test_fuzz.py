"""Arbitrary input decodes to a value or raises `Refused`, in bounded time and memory."""

import tracemalloc
from typing import Any

import attrs
import msgspec
import pytest
from hypothesis import given, strategies as st

from transport.wire import MessageRefused, Messages, MessageUnfit, NamesReceived, NamesSent, Refused

pack = msgspec.msgpack.encode


@attrs.frozen
class Item:
    """A class that msgspec deserializes directly."""

    name: str
    count: int = 1
    price: float | None = None
    tags: frozenset[str] = frozenset()
    parts: tuple[Item, ...] | None = None


@attrs.frozen
class Simple:
    name: str
    count: int = 1
    price: float | None = None
    tags: frozenset[str] = frozenset()
    sizes: dict[str, list[int]] = attrs.Factory(dict[str, list[int]])


@attrs.frozen
class Hooked:
    """An equivalent class that needs cattrs because it has a converter."""

    name: str = attrs.field(converter=str)
    count: int = 1
    price: float | None = None
    tags: frozenset[str] = frozenset()
    sizes: dict[str, list[int]] = attrs.Factory(dict[str, list[int]])


@attrs.frozen
class Bodied:
    name: str
    body: bytes
    choice: Simple | Item | int | None = None


MESSAGES = Messages()
RECEIVED = NamesReceived()
SENT = NamesSent(RECEIVED.learn)
NUMBERS = {
    cls: SENT.number(MESSAGES.add(cls).__module__ + "." + cls.__name__) for cls in (Item, Simple, Hooked, Bodied)
}

plain = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**63), 2**64 - 1) | st.floats(allow_nan=False) | st.text() | st.binary(),
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(st.text(max_size=5), inner, max_size=4),
    max_leaves=10,
)
likely = {
    "name": st.text(max_size=5),
    "count": st.integers(-5, 5),
    "price": st.none() | st.floats(allow_nan=False) | st.integers(-5, 5),
    "tags": st.lists(st.text(max_size=3), max_size=3),
    "sizes": st.dictionaries(st.text(max_size=3), st.lists(st.integers(-9, 9), max_size=3), max_size=3),
}
fields = st.fixed_dictionaries({}, optional={name: one | plain for name, one in likely.items()} | {"unknown": plain})


def read(cls: type[Any], packed: bytes, body: bytes = b"") -> object:
    return MESSAGES.read(b"\x92" + pack(NUMBERS[cls]) + packed, body, RECEIVED)


def read_or_none(cls: type[Any], packed: bytes) -> Any:
    try:
        return read(cls, packed)
    except MessageRefused:
        return None


@given(st.binary(max_size=100), st.binary(max_size=5))
def test_arbitrary_metadata_deserializes_or_is_rejected(meta: bytes, body: bytes) -> None:
    for cls in NUMBERS:
        for whole in (meta, b"\x92\xce" + int(NUMBERS[cls]).to_bytes(4, "big") + meta):
            try:
                MESSAGES.read(whole, body, RECEIVED)
            except Refused:
                pass


@given(fields, st.data())
def test_corrupt_message_deserializes_or_is_rejected(value: dict[str, Any], data: st.DataObject) -> None:
    packed = bytearray(pack(value))
    for _ in range(data.draw(st.integers(1, 3))):
        packed[data.draw(st.integers(0, len(packed) - 1))] = data.draw(st.integers(0, 255))
    for cls in NUMBERS:
        read_or_none(cls, bytes(packed))


@given(fields)
def test_msgspec_and_cattrs_deserialization_agree(value: dict[str, Any]) -> None:
    packed = pack(value)
    simple, hooked = read_or_none(Simple, packed), read_or_none(Hooked, packed)
    assert (simple is None) == (hooked is None)
    if simple is not None:
        assert attrs.asdict(simple, recurse=False) == attrs.asdict(hooked, recurse=False)
        for message in (simple, hooked):
            assert MESSAGES.read(*MESSAGES.write(message, SENT), RECEIVED) == message


DEEP = b"\x91" * 100_000 + b"\xc0"


@pytest.mark.parametrize(
    "packed",
    [
        DEEP,
        b"\x82\xa4name\xa1a\xa7unknown" + DEEP,
        b"\x82\xa4name\xa1a\xa5parts\x91" * 50_000 + b"\xc0",
        b"\x83\xa4name\xa1a\xa4body\xc0\xa6choice" + DEEP,
    ],
    ids=["itself", "unknown field", "a class that holds itself", "union"],
)
def test_deeply_nested_input_is_rejected(packed: bytes) -> None:
    for cls in NUMBERS:
        with pytest.raises(MessageRefused):
            read(cls, packed)


def test_deeply_nested_message_is_not_sent() -> None:
    deep = Item("a")
    for _ in range(100_000):
        deep = Item("a", parts=(deep,))
    try:
        with pytest.raises(MessageUnfit):
            MESSAGES.write(deep, SENT)
    finally:
        while deep.parts:  # Free iteratively, to avoid deep recursion.
            (deep,) = deep.parts


@pytest.mark.parametrize(
    "lie", [b"\xdd", b"\xdf", b"\xc6", b"\xdb", b"\xc9"], ids=["array", "map", "bytes", "text", "extension"]
)
def test_false_length_allocates_no_memory(lie: bytes) -> None:
    tracemalloc.start()
    try:
        for cls in NUMBERS:
            for begin in (b"", b"\x82\xa4name\xa1a\xa4tags", b"\x82\xa4name\xa1a\xa5sizes", b"\x81\xa4name"):
                with pytest.raises(MessageRefused):
                    read(cls, begin + lie + b"\xff\xff\xff\xff")
        assert tracemalloc.get_traced_memory()[1] < 1_000_000
    finally:
        tracemalloc.stop()
