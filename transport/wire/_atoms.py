"""Name interning: an atom frame assigns a number to a name, and later frames use the number.

Each link starts with one empty table per direction. Numbers are never reused, because a bulk frame may arrive after
newer control frames.
"""

from collections.abc import Callable
from typing import Final, final

import msgspec

from transport._framing._errors import FrameUnfit, invalid_name
from transport._framing._frame import LONGEST_NAME, Frame, Operation

MOST_NAMES: Final = 65536
"""Maximum interned names in one direction of a link."""

HEAD: Final = 6
"""The size in bytes of the meta prefix for a class with an interned name."""

_NUMBERED: Final = b"\x92\xce"


@final
class NamesSent:
    """The sender's table of interned names for one link."""

    __slots__ = ("_announce", "_limit", "_numbers", "heads")

    def __init__(self, announce: Callable[[Frame], object], *, most: int = MOST_NAMES) -> None:
        """Create an empty table.

        `announce` must queue its frame in the control queue immediately; its errors propagate from `number`. `most` is
        the table's size limit, and must not exceed the receiver's.
        """
        self._announce = announce
        self._limit = most
        self._numbers: dict[str, int] = {}
        self.heads: dict[str, bytes] = {}
        """Cached meta prefixes, by class name."""

    def __len__(self) -> int:
        return len(self._numbers)

    def number(self, name: str) -> int | str:
        """Return the number for `name`, announcing it on first use, or `name` itself if the table is full.

        Raises `FrameUnfit` if the name is empty or longer than `LONGEST_NAME`.
        """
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
        """Return the number for `name` if it has one, or else `name`."""
        return self._numbers.get(name, name)

    def head(self, name: str) -> bytes:
        """Return the meta prefix for the class `name`: a two-item array header and the class's number or name."""
        number = self.number(name)
        if isinstance(number, str):
            return b"\x92" + msgspec.msgpack.encode(number)
        self.heads[name] = head = head_of(number)
        return head

    def adopt_(self, meta: bytes, names: NamesReceived) -> bytes:
        """Return the meta of a message that was encoded for another link, whose table is `names`, for this one."""
        if not meta.startswith(_NUMBERED):
            return meta
        return self.head(names.name(int.from_bytes(meta[len(_NUMBERED) : HEAD]))) + meta[HEAD:]


@final
class NamesReceived:
    """The receiver's table of interned names for one link, limited to `most` entries."""

    __slots__ = ("_limit", "_names", "heads")

    def __init__(self, *, most: int = MOST_NAMES) -> None:
        self._limit = most
        self._names: list[str] = [""]
        self.heads: dict[bytes, str] = {}
        """Cached class names, by meta prefix."""

    def __len__(self) -> int:
        return len(self._names) - 1

    def learn(self, atom: Frame) -> None:
        """Add the name in an atom frame. Raises `Refused` if the frame is invalid or the table is full."""
        number, text = atom.target, bytes(atom.body[: LONGEST_NAME + 1])
        if not isinstance(number, int) or number != len(self._names):
            raise invalid_name(number if isinstance(number, int) else 0, "numbers must be consecutive, starting at 1")
        if number > self._limit:
            raise invalid_name(number, f"the table is limited to {self._limit} names")
        if not 0 < len(text) <= LONGEST_NAME:
            raise invalid_name(number, f"a name must be 1 to {LONGEST_NAME} bytes")
        try:
            name = text.decode()
        except UnicodeDecodeError:
            raise invalid_name(number, "the name is not UTF-8") from None
        self._names.append(name)

    def name(self, number: int | str) -> str:
        """Resolve a number to its name, or 0 to "". Raises `Refused` for an unassigned number."""
        if isinstance(number, str):
            return number
        if not 0 <= number < len(self._names):
            raise invalid_name(number, "the number was never assigned")
        return self._names[number]


def head_of(number: int) -> bytes:
    """Encode a two-item array header and `number` as a fixed-width uint32."""
    return _NUMBERED + number.to_bytes(4, "big")
