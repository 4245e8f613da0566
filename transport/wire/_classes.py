"""Find out how the instances of an attrs class or a dataclass are built, and whether msgspec does the same."""

import types
from typing import Any, Final

import attrs
import msgspec

from lifecycle._util._annotation_reader import is_read_alike_by_python
from lifecycle._util._annotations import relies_on_defaults

from ._annotations import Kind, class_of, declared_fields, sent_fields
from ._attributes import slots_of
from ._nodes import Support
from ._pydantic import is_model

_MAX_SHORT_MAP: Final = 15
"""The most entries of a MessagePack map whose header is one byte."""


def class_support(kind: Kind) -> Support:
    """Return what msgspec can do with a class whose field types it supports."""
    cls = class_of(kind)
    if cls.__new__ is not object.__new__:  # Without `__new__`, a subclass of `dict` crashes the interpreter.
        return Support.NONE
    needs_init = has_own_init(cls) or _caches_hash(cls) or not all(map(_is_set_directly, declared_fields(kind)))
    if needs_init or not _is_known_to_msgspec(kind):
        return Support.NONE
    return Support.BOTH if _is_written_as_its_fields(cls) else Support.DECODES


def _is_set_directly(field: Any) -> bool:
    """msgspec leaves out names with an underscore, and calls no `__init__`."""
    has_own_way = getattr(field, "converter", None) is not None or getattr(field, "alias", field.name) != field.name
    return bool(field.init) and not has_own_way and not field.name.startswith("_")


def _is_known_to_msgspec(kind: Kind) -> bool:
    """Return whether msgspec, which reads the annotations itself, gets the types of `field_kinds`.

    It does not see `attr.ib(type=...)`, ignores the defaults of type parameters, and lets members hide types.
    """
    cls = class_of(kind)
    bases = [base for one in cls.__mro__ for base in types.get_original_bases(one)]
    if any(map(relies_on_defaults, (kind, *bases))) or not is_read_alike_by_python(cls, sent_fields(kind)):
        return False
    try:
        msgspec.msgpack.Decoder(kind)
    except TypeError, NameError, NotImplementedError:
        return False
    return True


def has_init_logic(cls: Any) -> bool:
    """Return whether constructing `cls` runs user code that may change its fields."""
    return not is_model(cls) and (
        has_own_init(cls)
        or hasattr(cls, "__attrs_post_init__")
        or hasattr(cls, "__post_init__")
        or any(getattr(field, "converter", None) is not None for field in declared_fields(cls))
    )


def _is_written_as_its_fields(cls: Any) -> bool:
    """Return whether msgspec writes an instance exactly like a dictionary of its fields."""
    names = sent_fields(cls)
    if any(not name.startswith("_") for name in slots_of(cls).difference(names)):
        return False
    if not hasattr(cls, "__dataclass_fields__"):
        return not cls.__dictoffset__  # Of an attrs class, it writes every attribute.
    # It chooses the width of the map's header before it skips the class variables.
    if len(names) <= _MAX_SHORT_MAP < len(cls.__dataclass_fields__):
        return False
    return not cls.__dictoffset__ or is_written_from_dict(cls)


def is_written_from_dict(cls: Any) -> bool:
    """Return whether `cls` is a dataclass whose fields msgspec can take from `__dict__`, which is where it looks.

    It skips a field that only the class has, and writes a class variable that the instance has. `ValueChecker` finds
    such instances, so that they are copied first.
    """
    if attrs.has(cls) or not hasattr(cls, "__dataclass_fields__"):
        return False
    has_only_dict = bool(cls.__dictoffset__) and not slots_of(cls)
    return (
        has_only_dict
        and all(field.init for field in declared_fields(cls))
        and not _computes_attributes(cls, sent_fields(cls))
    )


def _computes_attributes(cls: Any, names: list[str]) -> bool:
    """Return whether reading one of these attributes may run code of the class."""
    found: list[object] = [base.__dict__.get(name) for base in cls.__mro__ for name in names]
    has_descriptor = any(hasattr(one, "__get__") and type(one) is not types.MemberDescriptorType for one in found)
    return has_descriptor or hasattr(cls, "__getattr__") or cls.__getattribute__ is not object.__getattribute__


def _caches_hash(cls: Any) -> bool:
    """Return whether `cls` uses `cache_hash`. Only `__init__` sets up the cache, and msgspec does not call it."""
    decorated = [attrs.inspect(base) for base in cls.__mro__ if "__attrs_attrs__" in vars(base)]
    return any(options.hashability.name == "HASHABLE_CACHED" for options in decorated)


def has_own_init(cls: Any) -> bool:
    """Return whether `__init__` is user-defined. A generated dataclass `__init__` has no source file."""
    if attrs.has(cls):
        return hasattr(cls, "__attrs_init__")
    code = getattr(cls.__init__, "__code__", None)
    return code is None or code.co_filename != "<string>"
