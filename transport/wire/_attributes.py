"""Find the attributes of a dataclass or attrs instance that are not fields, and so are not serialized."""

from __future__ import annotations

import dataclasses
import types
from functools import lru_cache
from typing import Any

import attrs

from ._invalid import InvalidValue


def check_attributes_kept(sent: Any, decoded: Any) -> None:
    """Raise `InvalidValue` if `sent` has a public attribute that initializing `decoded` has not set again."""
    if not slots_of(sent.__class__) and getattr(sent, "__dict__", {}).keys() <= getattr(decoded, "__dict__", {}).keys():
        return
    if lost := extra_attributes(sent) - extra_attributes(decoded):
        name = type(sent).__name__
        raise InvalidValue(f"{min(lost)!r} is not an annotated field of {name}, so it would be lost; annotate it")


def extra_attributes(record: Any) -> frozenset[str]:
    """Return the public attributes that are set on an instance, and are neither fields nor cached properties."""
    cls = record.__class__
    names = public_extras(cls, frozenset(getattr(record, "__dict__", ())) | slots_of(cls))
    return frozenset(name for name in names if hasattr(record, name)) if slots_of(cls) else names


@lru_cache(maxsize=1024)
def public_extras(cls: Any, names: frozenset[str]) -> frozenset[str]:
    """Return the attribute names that `extra_attributes` would report."""
    fields = attrs.fields(cls) if attrs.has(cls) else dataclasses.fields(cls)
    others = names - {field.name for field in fields}
    return frozenset(name for name in others if not name.startswith("_") and not _is_cached_property(cls, name))


def _is_cached_property(cls: Any, name: str) -> bool:
    descriptor: Any = getattr(cls, name, None)
    if name in slots_of(cls):  # attrs replaces a cached property with a slot, and reading that runs the property.
        return "__attrs_attrs__" in vars(getattr(descriptor, "__objclass__", object))
    return hasattr(descriptor, "__get__")


@lru_cache(maxsize=1024)
def slots_of(cls: Any) -> frozenset[str]:
    """Return the names of the slots of a class and its bases."""
    attributes: list[tuple[str, object]] = [item for base in cls.__mro__ for item in base.__dict__.items()]
    return frozenset(name for name, one in attributes if type(one) is types.MemberDescriptorType)
