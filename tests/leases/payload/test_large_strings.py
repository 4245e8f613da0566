"""Splitting large Redis values into pieces and reassembling them."""

from hypothesis import given, strategies as st

from leases.payload._redis._record import EncodedValue, PartAssembler

LARGE = 32 * 1024


@given(st.lists(st.binary(max_size=20), max_size=6), st.integers(1, 30), st.binary(max_size=3))
def test_parts_are_reassembled_from_pieces_of_any_size(parts, step, excess):
    content = b"".join(parts) + excess
    assembler = PartAssembler([len(part) for part in parts])
    for start in range(0, len(content) + 1, step):
        assembler.feed(content[start : start + step])
    assert (assembler.parts, assembler.received) == (parts, len(content))


def test_only_mutable_buffers_are_copied() -> None:
    fixed, changing = bytes(LARGE), bytearray(LARGE)
    written = EncodedValue.of(
        b"a", (fixed, memoryview(fixed)[5:], memoryview(changing), memoryview(changing).toreadonly())
    )
    ((same, view, *copies),) = written.content
    assert same is fixed
    assert isinstance(view, memoryview)
    assert view.obj is fixed
    changing[:] = b"x" * LARGE
    assert copies == [fixed, fixed]
