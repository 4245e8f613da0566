"""Decide whether a value travels between a parent and its child process by its annotation, or as a pickle.

Design: `choose_format` is asked first about a whole message. If that must be pickled, it is asked again about each
field, so that one parameter does not change how another arrives.

Rejected:

- Pickling every record that has a private attribute. Programs rely on a cache, a connection or a cached hash staying
  behind, and on the conversions of the other fields.
- Keeping the class of every mapping. The headers of `requests` would no longer go through `json.dumps`.
- Keeping every shared object. Each message would need a walk, and only a recursive class can multiply the copies.
"""

from __future__ import annotations

from enum import Enum, auto
from functools import lru_cache
from typing import TYPE_CHECKING, Any, NamedTuple, TypeAlias

from transport.wire._builtins import flattened_dicts
from transport.wire._codec import TypeCodec, build_codec
from transport.wire._custom import REGISTERED
from transport.wire._invalid import WrongValue
from transport.wire._pydantic import classes_of, is_model
from transport.wire._type_check import Kind, UnsupportedType, class_of, field_kinds, nested_kinds, omitted_fields
from transport.wire._union_tags import UntaggedResolver

from ._value_walk import declared_parts_of, walk

if TYPE_CHECKING:
    from collections.abc import Callable

Written: TypeAlias = tuple[bytes, bytes]
"""The meta and body of a serialized value."""


class Reason(Enum):
    """Why a value is pickled."""

    UNFIT = auto()
    """Its annotation cannot carry it, as with an array for `Any`, or `2**100` for an `int`."""
    SHARED_NODE = auto()
    """A node of a recursive class would arrive as one copy for each path to it, which can be exponentially many."""
    OMITTED_FIELD = auto()
    """A public field with `init=False` would be reset, although the program may have assigned to it."""
    FLATTENED_DICT = auto()
    """A `Counter`, `defaultdict` or `OrderedDict` in place of `Any` would become a `dict`, whose methods differ."""


def choose_format(
    value: object, kinds: tuple[Kind, ...], write: Callable[[], Written | None], whole: object = None
) -> Written | Reason:
    """Return `value` as its annotation serializes it, or else the reason to pickle it.

    Args:
        kinds: The annotation, which must be serializable. A generic class has one for each set of type arguments.
        write: Serializes `value` by the annotation, or returns None if that cannot carry it.
        whole: What `value` is sent with, if anything, because two parameters can share a node.
    """
    records = _records_in(kinds)
    # This comes first, because even checking such a graph visits each path.
    if records.recursive and _shares_any(value if whole is None else whole, records.recursive):
        return Reason.SHARED_NODE
    if records.omit_public_field:
        return Reason.OMITTED_FIELD
    flattened = flattened_dicts.get()
    if (written := write()) is None:
        return Reason.UNFIT
    return written if flattened_dicts.get() == flattened else Reason.FLATTENED_DICT


def write_if_fit(codec: TypeCodec, value: object) -> Written | None:
    """Serialize `value`, or return None if the codec's annotation cannot carry it. Raises `WrongValue`."""
    try:
        return codec.write(value)
    except WrongValue:
        raise
    except (ValueError, RecursionError):
        return None


def has_shared_node(value: object, kind: Kind) -> bool:
    """Return whether `value` refers twice to an instance of a recursive class that the serializable `kind` names."""
    recursive = _records_in((kind,)).recursive
    return bool(recursive) and _shares_any(value, recursive)


def _shares_any(value: object, classes: frozenset[type[object]]) -> bool:
    repeated: list[object] = []
    walk([value], declared_parts_of, repeated)
    # The items of a shared list are shared too.
    return not classes.isdisjoint(map(type, walk(repeated, declared_parts_of).values()))


def codec_of(kind: Kind) -> TypeCodec | None:
    """Return the codec of an annotation, or None if it is not serializable."""
    try:
        return _cached_codec(kind, len(REGISTERED))
    except TypeError:  # `Annotated` can make an annotation unhashable.
        return _cached_codec.__wrapped__(kind, 0)


@lru_cache(maxsize=256)
def _cached_codec(kind: Kind, registrations: int) -> TypeCodec | None:
    """A later `register_type` can change the result, so the number of `registrations` is in the key."""
    try:
        return build_codec("value", kind, UntaggedResolver(), allows_references=True)
    except UnsupportedType:
        return None


class _Records(NamedTuple):
    """What is known about the dataclasses, attrs classes and models at any depth of an annotation."""

    omit_public_field: bool
    recursive: frozenset[type[object]]


def _records_in(kinds: tuple[Kind, ...]) -> _Records:
    try:
        return _inspect_records(kinds)
    except TypeError:  # `Annotated` can make an annotation unhashable.
        return _inspect_records.__wrapped__(kinds)


@lru_cache(maxsize=1024)
def _inspect_records(kinds: tuple[Kind, ...]) -> _Records:
    omitted = [name.rpartition(".")[2] for kind in kinds for name in omitted_fields(kind)]
    records: list[Any] = [one for kind in kinds for one in nested_kinds(kind) if class_of(one)]
    records += [inner for one in records if is_model(one) for inner in classes_of(one) if is_model(inner)]
    recursive = frozenset(class_of(one) for one in records if _is_recursive(one))
    return _Records(any(not name.startswith("_") for name in omitted), recursive)


def _is_recursive(record: Any) -> bool:
    if is_model(record):
        return any(record in classes_of(record, name) for name in record.model_fields)
    return any(record in nested_kinds(field) for field in field_kinds(record).values())
