"""The classes whose objects may cross a link. Nothing else is ever made of what a peer sends."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final, NoReturn, TypeVar, final

import msgspec

from ._atoms import HEAD, head_of
from ._codec import TypeCodec, build_codec, pack
from ._errors import ClassNotAdded, ClassUnfit, ClassUnknown, MessageRefused, MessageUnfit
from ._frame import LONGEST_NAME
from ._hooks import explain
from ._type_check import UnsupportedType, class_of
from ._union_tags import UntaggedResolver

if TYPE_CHECKING:
    from collections.abc import Iterator

    from ._atoms import NamesReceived, NamesSent
    from ._frame import Buffer

M = TypeVar("M")


@final
class Messages:
    """Message classes by their names, each with the type of its answer. Give the same object to all that need it.

    A class is an attrs class or a dataclass. Its fields may be None, bool, int, float, str, bytes, datetime, date,
    time, timedelta, Decimal, UUID, enums and literals; lists, tuples, sets, frozensets and dicts; such classes, generic
    ones too; and unions of these. Its validators and converters see what is received.
    """

    def __init__(self, *, longest: int = 65536) -> None:
        """`longest` is how many bytes the packed fields of a message or an answer may have, up to 1 MiB less 2 KiB.

        What travels as the body does not count. Fields are read in one go: 64 KiB of the worst kind take a tenth of a
        second.
        """
        if not 0 < longest <= MAX_FIELD_BYTES:
            raise ValueError(f"longest must be 1 to {MAX_FIELD_BYTES} bytes, not {longest}")
        self._max_bytes = longest
        self._untagged = UntaggedResolver()
        self._codecs: dict[type[Any], TypeCodec] = {}
        self._named: dict[str, TypeCodec] = {}
        self._reply_codecs: dict[type[Any], TypeCodec] = {}

    def __repr__(self) -> str:
        return f"<Messages, {len(self._named)} classes>"

    def __len__(self) -> int:
        return len(self._named)

    def __iter__(self) -> Iterator[str]:
        """The names of the classes."""
        return iter(self._named)

    def __contains__(self, message: type[object]) -> bool:
        """Whether this class was added."""
        return message in self._codecs

    def add(self, message: type[M], *, name: str | None = None, answer: object = None) -> type[M]:
        """Let objects of the class `message` be sent and received; returns the class.

        `name` is what both sides call it: the module and the qualified name, unless given. Give one to a class that may
        move. `answer` is the type of the answer, as an annotation has it. Later versions of the class may have more
        fields, with defaults; a field that the other side does not know is ignored there.

        Raises `ClassUnfit` if a field, or the answer, is of a type that cannot be sent, or the name is taken.
        """
        if name is None:
            name = f"{message.__module__}.{message.__qualname__}"
        if class_of(message) is not message:
            raise ClassUnfit(name, "", "the class is neither an attrs class nor a dataclass")
        if name in self._named or message in self._codecs:
            raise ClassUnfit(name, "", "the name is taken, or the class is already registered")
        if not 0 < len(name.encode()) <= LONGEST_NAME:
            raise ClassUnfit(name[:100], "", f"a name must be 1 to {LONGEST_NAME} bytes")
        try:
            codec = build_codec(name, message, self._untagged)
        except UnsupportedType as unsupported:
            raise ClassUnfit(name, ".".join(unsupported.path), unsupported.problem) from unsupported
        try:
            answers = build_codec(name, answer, self._untagged)
        except UnsupportedType as unsupported:
            raise ClassUnfit(name, ".".join(("(answer)", *unsupported.path)), unsupported.problem) from unsupported
        self._untagged.register(message, answer)
        self._codecs[message] = self._named[name] = codec
        self._reply_codecs[message] = answers
        return message

    def write(self, message: object, names: NamesSent) -> tuple[bytes, bytes]:
        """Meta and body of the frame that carries the message. The name of its class is given a number if it has none.

        Raises `ClassNotAdded`, `MessageUnfit`, and what announcing the name raises.
        """
        try:
            codec = self._codecs[message.__class__]
        except KeyError:
            raise ClassNotAdded(message.__class__.__qualname__) from None
        head = names.heads.get(codec.name) or names.head(codec.name)
        try:
            codec.check(message)
            if codec.packs:
                fields, body = pack(message), b""
            else:
                fields, body = codec.write(message)
        except Exception as error:
            raise MessageUnfit(codec.name, explain(error)) from error
        if len(fields) > self._max_bytes:
            raise self._too_long(codec, fields)
        return head + fields, body

    def read(self, meta: bytes, body: Buffer, names: NamesReceived) -> object:
        """The message that a frame carries.

        Raises a `Refused`, whatever was sent: `ClassUnknown`, `MessageRefused`, `NameRefused`.
        """
        try:
            codec = self._named[names.heads[meta[:HEAD]]]
            fields = meta[HEAD:]
        except KeyError:
            codec, fields = self._read_head(meta, names)
        if len(fields) > self._max_bytes:
            raise self._refused_as_too_long(codec, fields)
        try:
            if codec.unpack is not None:
                return codec.unpack(fields)
            return codec.read(fields, body)
        except Exception as error:
            return _read_without_tags(codec, fields, body, error)

    def write_answer(self, message: type[object], answer: object) -> tuple[bytes, bytes]:
        """Meta and body of the frame that answers a message of this class. Raises `ClassNotAdded`, `MessageUnfit`."""
        codec = self._reply_codecs.get(message) or self._no_answer(message)
        try:
            codec.check(answer)
            packed, body = codec.write(answer)
        except Exception as error:
            raise MessageUnfit(codec.name, f"invalid reply: {explain(error)}") from error
        if len(packed) > self._max_bytes:
            raise self._too_long(codec, packed)
        return packed, body

    def read_answer(self, message: type[object], meta: bytes, body: Buffer) -> object:
        """The answer to a message of this class. Raises `ClassNotAdded`, `MessageRefused`."""
        codec = self._reply_codecs.get(message) or self._no_answer(message)
        if len(meta) > self._max_bytes:
            raise self._refused_as_too_long(codec, meta)
        try:
            return codec.read(meta, body)
        except Exception as error:
            return _read_without_tags(codec, meta, body, error, "invalid reply: ")

    def _no_answer(self, message: type[object]) -> NoReturn:
        raise ClassNotAdded(message.__qualname__)

    def _read_head(self, meta: bytes, names: NamesReceived) -> tuple[TypeCodec, bytes]:
        """The class and the fields of a message: of the first one of its class, or as anybody may pack it."""
        try:
            number, fields = _unpack_pair(meta)
        except Exception as error:
            raise MessageRefused("", f"expected a [class, fields] pair ({explain(error)})") from error
        name = names.name(number)
        codec = self._named.get(name)
        if codec is None:
            raise ClassUnknown(name)
        if isinstance(number, int) and meta.startswith(head_of(number)):
            names.heads[meta[:HEAD]] = name
        return codec, bytes(fields)

    def _too_long(self, codec: TypeCodec, fields: bytes) -> MessageUnfit:
        problem = f"serialized fields are {len(fields)} bytes, limit is {self._max_bytes}"
        return MessageUnfit(codec.name, f"{problem}; put large data into a field of bytes, or set `longest`")

    def _refused_as_too_long(self, codec: TypeCodec, fields: bytes) -> MessageRefused:
        return MessageRefused(codec.name, f"serialized fields are {len(fields)} bytes, limit is {self._max_bytes}")


def _read_without_tags(codec: TypeCodec, data: bytes, body: Buffer, error: Exception, prefix: str = "") -> object:
    """Retry after `error`, in case the sender has widened a field to a union. Raises `MessageRefused` for `error`."""
    with suppress(Exception):  # The first error describes the data as it was sent.
        if b"\x92" in data and (untagged := codec.untag(data)) != data:  # A tag is an array of two.
            return codec.read(untagged, body)
    raise MessageRefused(codec.name, prefix + explain(error)) from error


MAX_FIELD_BYTES: Final = (1 << 20) - 2048
"""Bytes of packed fields at most: beside them, a meta has room for the name of the class."""

_unpack_pair: Final = msgspec.msgpack.Decoder(tuple[int | str, msgspec.Raw]).decode
