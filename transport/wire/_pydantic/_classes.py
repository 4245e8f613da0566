"""Recognize Pydantic's classes without importing it, and list the classes that an annotation declares."""

import sys
from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from functools import lru_cache
from typing import Any, Literal, get_args, get_origin

import attrs

from lifecycle._util._annotation_reader import annotations_of, evaluate_if_possible, inherited_annotations
from lifecycle._util._annotations import expand, runtime_class, type_arguments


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
            return annotations_of(base)["__pydantic_extra__"].evaluate()
    return Any


def _field_annotations(cls: Any) -> list[Any]:
    if is_model(cls):
        cls.model_rebuild(raise_errors=False)  # Pydantic resolves forward references on first use.
        return [*(field.annotation for field in cls.model_fields.values()), extra_kind(cls)]
    if cls is Sequence:  # Pydantic keeps the class of the value.
        return [tuple, deque]
    marks = ("__dataclass_fields__", "__attrs_attrs__", "_fields", "__required_keys__")
    if not any(hasattr(cls, mark) for mark in marks):
        return []
    fields = [one for one in inherited_annotations(cls).values() if "ClassVar" not in one.outer_names()]
    others = [field.type for field in attrs.fields(cls)] if attrs.has(cls) else getattr(cls, "__orig_bases__", ())
    return [*(evaluate_if_possible(one, cls) for one in fields), *others, *type_arguments(cls).values()]


@lru_cache(maxsize=1024)
def classes_of(model: Any, field: str | None = None) -> frozenset[type[Any]]:
    """Return `declared_classes` of a model class, or of one of its fields. An extra field declares none."""
    return declared_classes(model if field is None else getattr(model.model_fields.get(field), "annotation", Any))
