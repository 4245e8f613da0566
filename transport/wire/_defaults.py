"""Tell constant defaults from generated ones, such as a UUID or today's date.

Calling a factory twice cannot show the difference, because `date.today` returns the same value both times. So this
module inspects everything that a factory refers to, and counts it as generated unless all of that is known to be pure.
"""

import dataclasses
import dis
import inspect
from collections import deque
from collections.abc import Callable, Iterator
from enum import Enum
from functools import cached_property, partial
from types import (
    BuiltinMethodType,
    CodeType,
    FunctionType,
    LazyImportType,
    MethodDescriptorType,
    MethodType,
    ModuleType,
)
from typing import Any, Final

import attrs

from ._annotations import class_of, is_typed_dict, origin_of
from ._classes import has_own_init
from ._pydantic import is_model, is_pydantic_dataclass

_VALUE_MODULES: Final = frozenset(
    {"builtins", "collections", "datetime", "decimal", "fractions", "ipaddress", "uuid", "zoneinfo"}
    | {"pathlib", "pathlib._local", "pydantic.types"}
)
"""The modules whose classes construct a value from their arguments alone."""
_CLOCK_METHODS: Final = ("now", "today", "utcnow")
"""The only methods of those classes that are written in C and are not pure."""
_PURE_MODULES: Final = ("copy", "pydantic.main", "pydantic._internal._dataclasses")
"""The modules whose functions only copy or construct what they are given."""
_PURE_FUNCTIONS: Final = (abs, all, any, isinstance, len, max, min, round, sorted, sum, dataclasses.replace)
_COLLECTIONS: Final = (list, tuple, set, frozenset, deque)
_INIT_HOOKS: Final = ("__post_init__", "__attrs_post_init__", "model_post_init")
_ATTRIBUTE_READS: Final = ("LOAD_ATTR", "LOAD_METHOD", "LOAD_SUPER_ATTR")


class _NotProvable(Exception):
    """A factory refers to something that may depend on a clock or a random source."""


def constant_defaults(cls: Any, *, trusts_instances: bool = False) -> dict[str, Callable[[], Any]]:
    """Return, for each field with a constant default, a function that returns the default.

    With `trusts_instances`, whatever a factory gets from an instance of a class with fields counts as constant, even
    the result of a method such as `settings.tags()`.
    """
    values, factories = _declared_defaults(cls)
    defaults: dict[str, Callable[[], Any]] = {name: partial(values.get, name) for name in values}
    is_pure = partial(_is_pure, trusts_instances=trusts_instances)
    return defaults | {name: factory for name, factory in factories.items() if is_pure([factory])}


def generated_fields(cls: Any) -> frozenset[str]:
    """Return the fields that may get a generated value if the constructor is not given one."""
    values, factories = _declared_defaults(cls)
    if class_of(cls) and not _is_pure([*_init_hooks(cls), *_field_hooks(cls)], cls):
        return frozenset([*values, *factories])  # A hook can replace any default, as in `began or date.today()`.
    return frozenset(factories.keys() - constant_defaults(cls).keys())


def is_constant_default(value: Any) -> bool:
    """Return whether `value`, which its class has made without arguments, would be the same at any other time."""
    has_fields = class_of(value.__class__) is not None
    return (has_fields or _is_pure([value.__class__])) and not any(map(_has_generated_field, contents_of(value)))


def _has_generated_field(value: Any) -> bool:
    """Most hooks only validate, with code that cannot be proved pure. One counts only if it has replaced a default."""
    constants = constant_defaults(value.__class__)
    try:
        return any(
            name not in constants or getattr(value, name) != constants[name]()
            for name in generated_fields(value.__class__)
        )
    except Exception:  # Such as a factory that needs the instance.
        return True


def contents_of(value: Any) -> Iterator[Any]:
    """Yield `value` and all that it contains. A default that is an instance was generated during an import."""
    yield value
    if type(value) in (str, int, float, bool, bytes):  # Most of a large value, and looking for fields is slow.
        return
    names = [name for name, _, _ in _fields(value.__class__)]
    for part in (*_items(value), *(getattr(value, name, None) for name in names)):
        yield from contents_of(part)


def _fields(cls: Any) -> list[tuple[str, Any, Any]]:
    """Return the name, default and default factory of each field of a class with fields."""
    if _is_pydantic(cls):
        return [
            (name, dataclasses.MISSING if one.is_required() else one.default, one.default_factory)
            for name, one in _pydantic_fields(cls).items()
        ]
    if attrs.has(cls):
        return [(one.name, one.default, getattr(one.default, "factory", None)) for one in attrs.fields(cls)]
    if class_of(cls):
        return [(one.name, one.default, one.default_factory) for one in dataclasses.fields(cls)]
    return [(name, default, None) for name, default in getattr(cls, "_field_defaults", {}).items()]


def _is_pydantic(cls: Any) -> bool:
    return is_model(cls) or is_pydantic_dataclass(cls)


def _pydantic_fields(cls: Any) -> Any:
    return cls.model_fields if is_model(cls) else cls.__pydantic_fields__


def _declared_defaults(cls: Any) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the default values and the default factories, by field name."""
    fields = _fields(cls)
    factories = {name: factory for name, _, factory in fields if factory not in (None, dataclasses.MISSING)}
    values = {
        name: value
        for name, value, _ in fields
        if name not in factories and value is not attrs.NOTHING and value is not dataclasses.MISSING
    }
    return values, factories


def _init_hooks(cls: Any) -> list[Any]:
    """Return the model validators and post-init methods of a class with fields."""
    validators = cls.__pydantic_decorators__.model_validators.values() if _is_pydantic(cls) else ()
    methods: list[Any] = [getattr(base, name, None) for base in cls.__mro__ for name in _INIT_HOOKS]  # For `super()`.
    return [*(validator.func for validator in validators), *methods]


def _field_hooks(cls: Any) -> list[Any]:
    """Return the other code that sets fields: its own `__init__`, converters, and factories that get the instance."""
    hooks = [cls.__init__] if has_own_init(cls) else []
    if _is_pydantic(cls):
        hooks += [validator.func for validator in cls.__pydantic_decorators__.field_validators.values()]
        hooks += [getattr(one, "func", None) for field in _pydantic_fields(cls).values() for one in field.metadata]
    elif attrs.has(cls):
        hooks += [one.converter for one in attrs.fields(cls)]
        hooks += [one.default.factory for one in attrs.fields(cls) if getattr(one.default, "takes_self", False)]
    return hooks


def _is_pure(functions: list[Any], *owners: Any, trusts_instances: bool = False) -> bool:
    """Return whether `functions`, which may be methods of `owners`, are known to depend on no clock or random source.

    Any object can be passed to any function, so each attribute name that one of them reads is looked up on all.
    """
    pending = list(functions)
    seen: dict[int, Any] = {}  # It keeps the objects alive, so that their IDs stay unique.
    inspected: list[tuple[Any, set[str]]] = [(owner, set()) for owner in owners]
    names: set[str] = set()
    try:
        while pending:
            while pending:
                if id(used := pending.pop()) in seen:
                    continue
                seen[id(used)] = used
                pending += _parts_of(used)
                if used.__class__ is FunctionType and not _is_known_pure(used):
                    names |= _names_in(used.__code__, _ATTRIBUTE_READS)
                elif _has_attributes_to_check(used, trusts_instances):
                    inspected.append((used, set()))
            for owner, read in inspected:
                pending += [_attribute(owner, name) for name in names - read]
                read |= names
    except Exception:  # Besides `_NotProvable`, inspecting the application's objects runs their code.
        return False
    return True


def _parts_of(used: Any) -> list[Any]:
    """Return the objects that the purity of `used` depends on, apart from its attributes. Raises `_NotProvable`."""
    cls = used.__class__
    if _is_known_pure(used) or cls is ModuleType:
        return []
    if cls is LazyImportType:  # A global of a function that has not run yet.
        return [used.resolve()]
    if origin := origin_of(used):
        return [origin]
    if cls is partial:
        return [used.func, *used.args, *used.keywords.values()]
    if cls is FunctionType:
        return _parts_of_function(used)
    if cls is MethodType and (inspect.isclass(used.__self__) or _is_known_pure(used.__func__)):
        return [used.__func__, used.__self__]
    if cls is BuiltinMethodType and used.__name__ == "copy":
        return [used.__self__]
    if issubclass(cls, type):
        return _parts_of_class(used)
    if isinstance(used, Enum):
        return [cls, used.value]
    if not callable(used) and class_of(cls):
        return []
    if not callable(used):
        return [cls, *_items(used)]
    raise _NotProvable


def _is_known_pure(used: Any) -> bool:
    """Return whether `used` is a function or method of a library that needs no inspection."""
    cls = used.__class__
    if any(used is function for function in _PURE_FUNCTIONS):
        return True
    if cls is FunctionType:
        sets_private_attributes = used.__name__ == "init_private_attributes"  # Pydantic's. They are not stored.
        return sets_private_attributes or used.__globals__.get("__name__") in _PURE_MODULES
    if cls is MethodDescriptorType:
        return used.__objclass__.__module__ in _VALUE_MODULES
    is_class_method = cls is BuiltinMethodType and inspect.isclass(used.__self__)
    return is_class_method and used.__name__ not in _CLOCK_METHODS and used.__self__.__module__ in _VALUE_MODULES


def _parts_of_function(function: Any) -> list[Any]:
    """Return the globals and builtins that a function uses, its defaults and its closure's values."""
    if _names_in(function.__code__, ("IMPORT_NAME",)):
        raise _NotProvable
    scope = {**function.__builtins__, **function.__globals__}
    parts = [scope[name] for name in _names_in(function.__code__, ("LOAD_GLOBAL", "LOAD_NAME")) if name in scope]
    parts += function.__defaults__ or ()
    parts += (function.__kwdefaults__ or {}).values()
    parts += [cell.cell_contents for cell in function.__closure__ or ()]
    return parts


def _parts_of_class(cls: Any) -> list[Any]:
    """Return the application's code that constructs an instance. Raises `_NotProvable` if there may be more."""
    if class_of(cls) and (_is_pydantic(cls) or not has_own_init(cls)):
        _, factories = _declared_defaults(cls)
        return [*factories.values(), *_init_hooks(cls)]
    is_named_tuple = tuple in cls.__bases__ and hasattr(cls, "_field_defaults")
    if cls.__module__ in _VALUE_MODULES or Enum in cls.__mro__ or is_named_tuple or is_typed_dict(cls):
        return []
    raise _NotProvable


def _items(value: Any) -> list[Any]:
    """Return the contents of a built-in collection."""
    if issubclass(value.__class__, dict | frozendict):
        return [*value, *value.values()]
    return [*value] if issubclass(value.__class__, _COLLECTIONS) else []


def _has_attributes_to_check(used: Any, trusts_instances: bool) -> bool:
    """Return whether it is a module, a class that is not built in, or an untrusted instance of a class with fields."""
    if inspect.isclass(used):
        return used.__module__ != "builtins"
    return inspect.ismodule(used) or (not trusts_instances and class_of(used.__class__) is not None)


def _attribute(owner: Any, name: str) -> Any:
    """Return what reading an attribute of `owner` yields or runs, such as `today` of `date`. Raises `_NotProvable`."""
    is_instance = not (inspect.isclass(owner) or inspect.ismodule(owner))
    declared: Any = getattr(owner.__class__ if is_instance else owner, name, None)
    if is_instance:
        # The result of a method such as `calendar.today()` can depend on state that changes.
        if isinstance(declared, FunctionType | property | cached_property) and not _is_known_pure(declared):
            raise _NotProvable
        return getattr(owner, name, None)
    if isinstance(declared, property):
        return declared.fget
    if isinstance(declared, cached_property):
        return getattr(declared, "func", None)  # pyright: ignore[reportUnknownArgumentType]
    return None if inspect.isdatadescriptor(declared) else declared


def _names_in(code: CodeType, operations: tuple[str, ...]) -> set[str]:
    """Return the names to which a function, or one that it defines, applies one of the bytecode `operations`."""
    names = {step.argval for step in dis.get_instructions(code) if step.opname in operations}
    return names.union(*(_names_in(inner, operations) for inner in code.co_consts if isinstance(inner, CodeType)))
