"""Recognize Pydantic's classes without importing it, and list the classes that an annotation declares."""

import dataclasses
import sys
from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from functools import lru_cache
from typing import Any, Literal, get_args, get_origin, get_type_hints

import attrs

from lifecycle._util._annotations import evaluate, expand, runtime_class


def is_model(cls: object) -> bool:
    """Return whether `cls` is a Pydantic 2 model class."""
    base = getattr(sys.modules.get("pydantic.main"), "BaseModel", None)
    return isinstance(cls, type) and base in cls.__mro__ and hasattr(cls, "model_validate")


def is_root_model(cls: Any) -> bool:
    """Return whether `cls` is a subclass of Pydantic's `RootModel`."""
    return getattr(sys.modules.get("pydantic.root_model"), "RootModel", None) in getattr(cls, "__mro__", ())


def is_pydantic_dataclass(cls: Any) -> bool:
    """Return whether `cls` was decorated with `pydantic.dataclasses.dataclass`."""
    test = getattr(sys.modules.get("pydantic.dataclasses"), "is_pydantic_dataclass", None)
    return test is not None and bool(test(cls))


def declared_classes(kind: Any) -> frozenset[type[Any]]:
    """Return the classes at any depth of an annotation, including the fields of models and other records."""
    found: set[type[Any]] = set()
    pending, seen = [kind], set[int]()
    for one in pending:  # The list grows during the loop, and keeps the identities in `seen` valid.
        if id(one) in seen or len(pending) > 100_000:  # A generic alias can expand without end.
            continue
        seen.add(id(one))
        with suppress(Exception):  # Pydantic also resolves the local names of a function.
            if get_origin(one) is Literal:
                found.update(map(type, get_args(one)))
            elif (inner := expand(one)) is not one:
                pending.append(inner)
            else:
                pending += get_args(one)
                if (cls := runtime_class(one)) is not None and cls not in found:
                    found.add(cls)
                    pending += _field_annotations(cls)
    return frozenset(found)


def extra_kind(model: Any) -> Any:
    """Return the annotation of a model's extra fields, or `Any`."""
    for base in model.__mro__ if model.model_config.get("extra") == "allow" else ():
        with suppress(Exception):
            return evaluate(base.__annotations__["__pydantic_extra__"], base)
    return Any


def _field_annotations(cls: Any) -> list[Any]:
    if is_model(cls):
        cls.model_rebuild(raise_errors=False)  # Pydantic resolves forward references on first use.
        return [*(field.annotation for field in cls.model_fields.values()), extra_kind(cls)]
    if cls is Sequence:  # Pydantic keeps the class of the value.
        return [tuple, deque]
    if attrs.has(cls):
        return [*get_type_hints(cls).values(), *(field.type for field in attrs.fields(cls))]
    has_fields = dataclasses.is_dataclass(cls) or hasattr(cls, "_fields") or hasattr(cls, "__required_keys__")
    return [*get_type_hints(cls).values(), *getattr(cls, "__orig_bases__", ())] if has_fields else []


@lru_cache(maxsize=1024)
def classes_of(model: Any, field: str | None = None) -> frozenset[type[Any]]:
    """Return `declared_classes` of a model class, or of one of its fields. An extra field declares none."""
    return declared_classes(model if field is None else getattr(model.model_fields.get(field), "annotation", Any))
