"""Bundle encoding, and the rejection of invalid bundles."""

import pytest
from hypothesis import given, strategies as st

from transport._framing._bundle import BEAT, BEGIN, LAST, OPTIONAL, item, read_bundle
from transport._framing._errors import BundleRefused

items = st.lists(st.tuples(st.integers(0, 15), st.binary(max_size=60)), max_size=8)


@given(items)
def test_bundle_keeps_order_and_skips_optional_records(
    parts: list[tuple[int, bytes]],
) -> None:
    frames, others = read_bundle(BEGIN + b"".join(item(kind, content) for kind, content in parts))
    assert frames == [content for kind, content in parts if kind == 0]
    assert others == [(kind, content) for kind, content in parts if 0 < kind < OPTIONAL]


def test_the_layout_of_a_bundle() -> None:
    message = b"\x01" + b"\x02\x00\x00\x30xy" + b"\x01\x00\x00\x00!" + b"\x03\x00\x00\x20abc"
    assert read_bundle(message) == ([b"!"], [(BEAT, b"xy"), (LAST, b"abc")])
    assert item(0, bytes(258))[:4] == b"\x02\x01\x00\x00"


@given(items, st.data())
def test_truncated_bundle_is_rejected(parts: list[tuple[int, bytes]], data: st.DataObject) -> None:
    message, ends = BEGIN, {1}
    for kind, content in parts:
        message += item(kind, content)
        ends.add(len(message))
    cut = data.draw(st.integers(0, len(message)))
    if cut in ends:
        read_bundle(message[:cut])
    else:
        with pytest.raises(BundleRefused):
            read_bundle(message[:cut])


@pytest.mark.parametrize("message", [b"", b"\x02", b"\x01\xff\xff\xff\xff", b"\x01\x01\0\0", b"\x01\x02\0\0\0a"])
def test_invalid_bundle_is_rejected(message: bytes) -> None:
    with pytest.raises(BundleRefused, match="close the link"):
        read_bundle(message)


@given(st.binary(max_size=60))
def test_arbitrary_bytes_parse_as_a_bundle_or_raise_one_error_type(data: bytes) -> None:
    try:
        frames, others = read_bundle(BEGIN + data)
    except BundleRefused:
        return
    assert sum(4 + len(frame) for frame in frames) + sum(4 + len(content) for _, content in others) <= len(data)
