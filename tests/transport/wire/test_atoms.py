"""Name interning and its limits."""

import pytest

from transport._framing._errors import FrameUnfit
from transport._framing._frame import LONGEST_NAME, Frame, Operation, read_frame
from transport.wire import NamesReceived, NamesSent, Refused


def atom(number: int, text: bytes) -> Frame:
    return Frame(Operation.ATOM, target=number, body=text)


def test_a_name_is_announced_before_its_number_is_used_and_only_once() -> None:
    received = NamesReceived()
    announced: list[Frame] = []

    def announce(frame: Frame) -> None:
        announced.append(frame)
        crossed = read_frame(frame.write(0), 0)
        assert crossed is not None
        received.learn(crossed)

    sent = NamesSent(announce)
    for name in ("/till", "/größe", "/till", "/till"):
        assert received.name(sent.number(name)) == name
    assert len(announced) == len(sent) == len(received) == 2
    assert received.name(0) == ""


def test_a_name_that_could_not_be_announced_has_no_number() -> None:
    class Full(Exception):
        pass

    is_full = True

    def announce(_: Frame) -> None:
        if is_full:
            raise Full

    sent = NamesSent(announce)
    with pytest.raises(Full):
        sent.number("/till")
    assert len(sent) == 0
    is_full = False
    assert sent.number("/till") == 1


def test_full_name_table_sends_names_inline() -> None:
    received = NamesReceived(most=2)
    sent = NamesSent(received.learn, most=2)
    for name in ("a", "b", "c", "a"):
        assert received.name(sent.number(name)) == name
    assert sent.number("c") == "c"
    assert len(received) == 2


@pytest.mark.parametrize("name", ["", "a" * (LONGEST_NAME + 1), "ü" * LONGEST_NAME, "\ud800"])
def test_a_name_that_the_other_side_would_refuse_is_not_sent(name: str) -> None:
    sent = NamesSent(lambda _: pytest.fail("announced"))
    with pytest.raises(FrameUnfit):
        sent.number(name)


@pytest.mark.parametrize(
    ("frame", "problem"),
    [
        (atom(0, b"a"), "consecutive"),
        (atom(1, b"again"), "consecutive"),
        (atom(3, b"too early"), "consecutive"),
        (Frame(Operation.ATOM, target="a", body=b"a"), "consecutive"),
        (atom(2, b""), "1 to 1024 bytes"),
        (atom(2, b"a" * 1025), "1 to 1024 bytes"),
        (atom(2, b"\xff"), "UTF-8"),
    ],
)
def test_invalid_atoms_are_rejected(frame: Frame, problem: str) -> None:
    received = NamesReceived()
    received.learn(atom(1, b"first"))
    with pytest.raises(Refused, match=problem):
        received.learn(frame)
    assert len(received) == 1
    assert received.name(1) == "first"


def test_name_table_is_bounded() -> None:
    received = NamesReceived(most=1)
    received.learn(atom(1, b"a"))
    with pytest.raises(Refused, match="limited to 1"):
        received.learn(atom(2, b"b"))


@pytest.mark.parametrize("number", [1, 2**32 - 1, -1])
def test_a_number_that_was_never_given_is_refused(number: int) -> None:
    with pytest.raises(Refused, match="never assigned"):
        NamesReceived().name(number)
