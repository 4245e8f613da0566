"""Names cross a link once: an *atom* frame gives each a number, which stands for it from then on.

Both ends of a link have a table for each direction; a new link begins with empty ones. A number is never given anew,
since frames of the bulk lane may be older than what the control lane says.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

import msgspec

from ._errors import FrameUnfit, NameRefused
from ._frame import LONGEST_NAME, Frame, Operation

if TYPE_CHECKING:
    from collections.abc import Callable

MOST_NAMES: Final = 65536
"""Names that have a number, in one direction of a link."""

HEAD: Final = 6
"""Bytes before the fields of a message whose class has a number."""


@final
class NamesSent:
    """The numbers that this side has given. Plain: no I/O."""

    __slots__ = ("_announce", "_limit", "_numbers", "heads")

    def __init__(self, announce: Callable[[Frame], object], *, most: int = MOST_NAMES) -> None:
        """`announce` puts a frame into the control lane, at once; what it raises is raised by `number`. `most` must not
        be more than what the other side takes."""
        self._announce = announce
        self._limit = most
        self._numbers: dict[str, int] = {}
        self.heads: dict[str, bytes] = {}
        """By the name of a class: what the meta of its messages begins with."""

    def __len__(self) -> int:
        return len(self._numbers)

    def number(self, name: str) -> int | str:
        """What stands for the name in a frame: its number, which the other side is told first; the name itself when the
        table is full. Raises `FrameUnfit` for a name that is empty or longer than `LONGEST_NAME`."""
        number = self._numbers.get(name)
        if number is not None:
            return number
        try:
            text = name.encode()
        except UnicodeEncodeError as error:
            raise FrameUnfit(f"the name {name!r} cannot be encoded as UTF-8") from error
        if not 0 < len(text) <= LONGEST_NAME:
            raise FrameUnfit(f"a name must be 1 to {LONGEST_NAME} bytes, not {len(text)}")
        if len(self._numbers) >= self._limit:
            return name
        number = len(self._numbers) + 1
        self._announce(Frame(Operation.ATOM, target=number, body=text))
        self._numbers[name] = number
        return number

    def mirror_(self) -> NamesReceived:
        """Return the table that the peer builds from this one, for decoding frames that were never sent."""
        mirror = NamesReceived(most=self._limit)
        for name, number in self._numbers.items():
            mirror.learn(Frame(Operation.ATOM, target=number, body=name.encode()))
        return mirror

    def known(self, name: str) -> int | str:
        """What has stood for the name, without giving it a number now."""
        return self._numbers.get(name, name)

    def head(self, name: str) -> bytes:
        """What the meta of a message of this class begins with: an array of two, and in it the class."""
        number = self.number(name)
        if isinstance(number, str):
            return b"\x92" + msgspec.msgpack.encode(number)
        self.heads[name] = head = head_of(number)
        return head


@final
class NamesReceived:
    """The numbers that the other side has given. Plain: no I/O."""

    __slots__ = ("_limit", "_names", "heads")

    def __init__(self, *, most: int = MOST_NAMES) -> None:
        self._limit = most
        self._names: list[str] = [""]
        self.heads: dict[bytes, str] = {}
        """The name of a class, by what the meta of its messages begins with."""

    def __len__(self) -> int:
        return len(self._names) - 1

    def learn(self, atom: Frame) -> None:
        """Take what an atom frame says. Raises `NameRefused`."""
        number, text = atom.target, bytes(atom.body[: LONGEST_NAME + 1])
        if not isinstance(number, int) or number != len(self._names):
            raise NameRefused(number if isinstance(number, int) else 0, "numbers must be consecutive, starting at 1")
        if number > self._limit:
            raise NameRefused(number, f"the table is limited to {self._limit} names")
        if not 0 < len(text) <= LONGEST_NAME:
            raise NameRefused(number, f"a name must be 1 to {LONGEST_NAME} bytes")
        try:
            name = text.decode()
        except UnicodeDecodeError:
            raise NameRefused(number, "the name is not UTF-8") from None
        self._names.append(name)

    def name(self, number: int | str) -> str:
        """The name that a frame means; "" for 0, which is nobody. Raises `NameRefused` for a number never given."""
        if isinstance(number, str):
            return number
        if not 0 <= number < len(self._names):
            raise NameRefused(number, "the number was never assigned")
        return self._names[number]


def head_of(number: int) -> bytes:
    """An array of two, of which the first is this number, always of 32 bits."""
    return b"\x92\xce" + number.to_bytes(4, "big")
