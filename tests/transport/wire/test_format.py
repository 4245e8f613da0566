"""Compatibility with the released wire format."""

import math

import attrs

from tools.conformance import ROOT
from transport._framing._bundle import BEAT, BUNDLE_VERSION, CREDIT, LAST, PIECE, read_bundle
from transport._framing._frame import Frame, Operation, Trace, read_frame
from transport.wire import Messages, NamesReceived

FORMAT = ROOT / "tests" / "formats" / "wire-1"


@attrs.frozen
class Deposit:
    amount: int
    note: str | None = None


@attrs.frozen
class Photo:
    name: str
    pixels: bytes


def test_a_message_of_the_first_format_is_read() -> None:
    """The fixture was written by the first release. Never regenerate it."""
    assert BUNDLE_VERSION == 1
    messages, names = Messages(), NamesReceived()
    messages.add(Deposit, name="bank.Deposit", answer=int)
    messages.add(Photo, name="bank.Photo")
    control, others = read_bundle(FORMAT.read_bytes())
    assert [kind for kind, _ in others] == [BEAT, CREDIT, PIECE, LAST]
    assert others[1][1] == (65536).to_bytes(4, "little")
    frames = [read_frame(data, 100.0) for data in (*control, others[2][1] + others[3][1])]
    told, asked, reply, skipped, named = frames[3:]
    for atom in frames[:3]:
        assert atom is not None
        assert atom.operation == Operation.ATOM
        names.learn(atom)
    assert told is not None
    assert (told.operation, names.name(told.target), names.name(told.sender)) == (Operation.TELL, "/till", "")
    assert messages.read(told.meta, told.body, names) == Deposit(5, "größe")
    assert asked is not None
    assert (asked.operation, asked.id, asked.deadline) == (Operation.ASK, 2**40, 101.5)
    assert (names.name(asked.target), names.name(asked.sender)) == ("/till", "/shop/1")
    assert asked.trace == Trace(bytes(range(16)), bytes(range(8)), 1)
    assert messages.read(asked.meta, asked.body, names) == Deposit(-1)
    assert reply == Frame(Operation.REPLY, 2**40, meta=b"\x0f")
    assert messages.read_answer(Deposit, reply.meta, reply.body) == 15
    assert named is not None
    assert (named.target, named.sender, named.deadline) == ("/album", 3, math.inf)
    assert messages.read(named.meta, named.body, names) == Photo("a", b"\x00\xff" * 3000)
    assert skipped is None
