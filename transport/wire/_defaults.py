"""Find the defaults of a class, and tell constant ones from generated ones such as a UUID or today's date."""

from __future__ import annotations

import dataclasses
import dis
import inspect
from contextlib import suppress
from enum import Enum
from functools import partial
from types import CodeType, FunctionType, ModuleType
from typing import TYPE_CHECKING, Any, Final

import attrs

from ._pydantic import is_model
from ._type_check import class_of, has_own_init, origin_of

if TYPE_CHECKING:
    from collections.abc import Callable

_VALUE_MODULES: Final = frozenset({"builtins", "collections", "datetime", "decimal", "uuid"})
"""The modules whose classes construct a value from their arguments alone."""
_PURE_BUILTINS: Final = (abs, all, any, isinstance, len, max, min, round, sorted, sum)
_INIT_HOOKS: Final = ("__post_init__", "__attrs_post_init__", "model_post_init")


def defaults_of(cls: Any) -> dict[str, Callable[[], Any] | None]:
    """Return, for each field with a default, a function that returns the default, or None if it is generated."""
    values, factories = _declared_defaults(cls)
    defaults: dict[str, Callable[[], Any] | None] = {name: partial(values.get, name) for name in values}
    for name, factory in factories.items():
        defaults[name] = None
        with suppress(Exception):  # Inspecting the application's objects runs their code.
            defaults[name] = factory if _is_pure(factory, set(), set()) else None
    return defaults


def _declared_defaults(cls: Any) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the default values and the default factories, by field name."""
    if is_model(cls):
        fields = [
            (name, one.default, one.default_factory) for name, one in cls.model_fields.items() if not one.is_required()
        ]
    elif attrs.has(cls):
        fields = [(one.name, one.default, getattr(one.default, "factory", None)) for one in attrs.fields(cls)]
    elif class_of(cls):
        fields = [(one.name, one.default, one.default_factory) for one in dataclasses.fields(cls)]
    else:
        return dict(getattr(cls, "_field_defaults", {})), {}
    factories = {name: factory for name, _, factory in fields if factory not in (None, dataclasses.MISSING)}
    values = {
        name: value
        for name, value, _ in fields
        if name not in factories and value is not attrs.NOTHING and value is not dataclasses.MISSING
    }
    return values, factories


def _is_pure(used: Any, names: set[str], seen: set[int]) -> bool:
    """Return whether `used`, and its attributes among `names`, are known to depend on no clock or random source.

    Calling a factory twice cannot show this: `date.today` returns the same value both times.
    """
    used = origin_of(used) or getattr(used, "__func__", used)
    cls = used.__class__
    parts: list[Any] = []
    if cls is partial:
        parts = [used.func, *used.args, *used.keywords.values()]
    elif cls is FunctionType:
        if id(used) in seen:
            return True
        seen = seen | {id(used)}
        names, scope = _names_in(used.__code__), {**used.__builtins__, **used.__globals__}
        parts = [scope[name] for name in names if name in scope]
        parts += [*(used.__defaults__ or ()), *(cell.cell_contents for cell in used.__closure__ or ())]
    elif cls is ModuleType or issubclass(cls, type):
        if id(used) in seen:
            return True
        seen = seen | {id(used)}
        if class_of(used):
            if not is_model(used) and has_own_init(used):
                return False
            validators = used.__pydantic_decorators__.model_validators.values() if is_model(used) else ()
            parts = [*_declared_defaults(used)[1].values(), *(validator.func for validator in validators)]
            parts += [getattr(used, hook, None) for hook in _INIT_HOOKS]
        elif cls is not ModuleType and used.__module__ not in _VALUE_MODULES and Enum not in used.__mro__:
            return False
        if getattr(used, "__module__", None) != "builtins":
            parts += [one for name in names if not inspect.isdatadescriptor(one := getattr(used, name, None))]
    elif callable(used):
        return used in _PURE_BUILTINS
    else:
        return cls.__module__ in _VALUE_MODULES or isinstance(used, Enum) or class_of(cls) is not None
    return all(_is_pure(part, names, seen) for part in parts)


def _names_in(code: CodeType) -> set[str]:
    """Return the global and attribute names that a function uses. An import counts as a use of `__import__`."""
    names = set(code.co_names).union(*(_names_in(inner) for inner in code.co_consts if isinstance(inner, CodeType)))
    return names | {"__import__" for step in dis.get_instructions(code) if step.opname == "IMPORT_NAME"}
