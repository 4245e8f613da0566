"""Evaluate annotations on every supported Python version, including the deferred annotations of 3.14."""

from __future__ import annotations

import inspect
import sys
import typing
from typing import Any


def own_annotations(cls: type[object]) -> dict[str, Any]:
    """Return the annotations written in the body of `cls`. Undefined names stay strings or forward references."""
    if sys.version_info >= (3, 14):
        import annotationlib

        return annotationlib.get_annotations(cls, format=annotationlib.Format.FORWARDREF)
    return inspect.get_annotations(cls)


def evaluate(annotation: object, cls: type[object]) -> Any:
    """Resolve the strings and forward references in one annotation of `cls`. Raises whatever evaluating it raises."""
    module = getattr(sys.modules.get(cls.__module__), "__dict__", {})
    parameters = {parameter.__name__: parameter for parameter in getattr(cls, "__type_params__", ())}
    holder = type("Holder", (), {"__annotations__": {"value": annotation}})
    # Module names come before class attributes, so that `date: date = ...` means the type.
    return typing.get_type_hints(holder, dict(vars(cls)), {**module, **parameters}, include_extras=True)["value"]
