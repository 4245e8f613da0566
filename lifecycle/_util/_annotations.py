"""Read type annotations at run time: aliases, unions and the arguments of generic base classes."""

import builtins
import sys
import types
import typing
from typing import Annotated, Any, Final, TypeVar, Union, get_args, get_origin

_MAX_MEMBERS: Final = 4096
"""Ends the expansion of a type alias that contains itself."""

DEFINED_IN: Final = "__tenure_defined_in__"
"""An attribute of a generated class: the class in whose body its annotations were written."""


def evaluate(annotation: object, cls: type[object], *, include_extras: bool = True) -> Any:
    """Resolve the strings and forward references in one annotation of `cls`. Raises whatever evaluating it raises."""
    owner: type[object] = vars(cls).get(DEFINED_IN, cls)
    method: object = None if owner is cls else vars(owner).get(cls.__name__)
    cls = owner
    module = getattr(sys.modules.get(cls.__module__), "__dict__", {})
    scopes = cls, getattr(method, "fn", None)  # The method that defines a message may be generic too.
    parameters = {each.__name__: each for scope in scopes for each in getattr(scope, "__type_params__", ())}
    holder = type("Holder", (), {"__annotations__": {"value": annotation}})
    attributes, outer = dict(vars(cls)), {**module, **parameters}
    if any(_is_method(value) for base in cls.__mro__ for value in vars(base).values()):
        # A method named `list` does not hide that type in the annotations of methods.
        attributes = {name: value for name, value in attributes.items() if not _hides_builtin(name, value)}
        # Such a class names itself, as in `Call["Cart"]`, also where its module cannot supply that name.
        is_local = cls.__qualname__.endswith(f"<locals>.{cls.__name__}")
        (outer if is_local else attributes)[cls.__name__] = cls
    # Module names come before class attributes, so that `date: date = ...` means the type.
    return typing.get_type_hints(holder, attributes, outer, include_extras)["value"]


def _is_method(value: object) -> bool:
    """Return whether a class attribute is the result of `actors.method`."""
    return hasattr(type(value), "__tenure_method__")


def _hides_builtin(name: str, value: object) -> bool:
    return name in vars(builtins) and hasattr(type(value), "__get__")


def evaluate_if_possible(annotation: object, cls: type[object]) -> object:
    """Like `evaluate`, but return the annotation itself if that fails."""
    try:
        return evaluate(annotation, cls)
    except Exception:  # Its names may be imported only for type checkers.
        return annotation


def is_alias(kind: object) -> bool:
    """Return whether `kind` was defined by a `type` statement."""
    return type(kind).__name__ == "TypeAliasType"  # From `typing` or `typing_extensions`.


def is_computed_alias(kind: object) -> bool:
    """Return whether `kind` is like `Call[Cart]`, which stands for the result of its class's `__tenure_alias__`."""
    return "__tenure_alias__" in getattr(get_origin(kind), "__dict__", ())


def expand(kind: Any) -> Any:
    """Remove one `Annotated`, `NewType` or type alias from `kind`. Raises whatever evaluating an alias raises."""
    origin: Any = get_origin(kind)
    if origin is Annotated:
        return get_args(kind)[0]
    if isinstance(kind, typing.NewType):
        return kind.__supertype__
    if is_computed_alias(kind):
        return origin.__tenure_alias__(*get_args(kind))
    if is_alias(origin):
        return substitute(origin.__value__, dict(zip(origin.__type_params__, get_args(kind), strict=False)))
    return kind.__value__ if is_alias(kind) else kind


def alternatives(kind: object) -> tuple[Any, ...]:
    """Return the members of a union as they are written, or only `kind`."""
    return get_args(kind) if get_origin(kind) in (Union, types.UnionType) else (kind,)


def union_members(kind: object, expand: typing.Callable[[Any], Any] = expand) -> list[Any]:
    """Return the expanded members of a union, or a one-item list. An alias that cannot be evaluated becomes `Any`."""
    found: list[Any] = []
    pending: list[Any] = [kind]
    for _ in range(_MAX_MEMBERS):
        if not pending:
            return found
        one = pending.pop()
        try:
            inner = expand(one)
        except NameError:
            inner = Any
        if inner is not one:
            pending.append(inner)
        elif get_origin(one) in (Union, types.UnionType):
            pending += reversed(get_args(one))
        elif one not in found:
            found.append(one)
    return [*found, Any]


def runtime_class(kind: object) -> type[Any] | None:
    """Return `Batch` for `Batch` or `Batch[int]`, and None for a type that is no class, such as `Any` or a union."""
    cls = get_origin(kind) or kind
    return cls if isinstance(cls, type) and cls not in (Any, types.UnionType, Union, Annotated) else None


def substitute(hint: Any, filling: dict[Any, Any]) -> Any:
    """Replace the type variables at any depth of `hint` with their values in `filling`."""
    if isinstance(hint, TypeVar):
        return filling.get(hint, hint)
    parameters = getattr(hint, "__parameters__", ())
    if parameters and get_args(hint):
        return hint[tuple(filling.get(one, one) for one in parameters)]
    return hint


def base_arguments(
    kind: Any, generic: type[Any], resolve: typing.Callable[[Any, type[Any]], Any] = lambda argument, _: argument
) -> list[tuple[Any, ...]]:
    """Return the type arguments with which `kind` inherits from `generic`, once for each path that has them.

    `resolve` receives each argument as it is written, and the class whose definition has it.
    """
    cls, arguments = runtime_class(kind), get_args(kind)
    if cls is None or generic not in cls.__mro__:
        return []
    if cls is generic:
        return [arguments] if arguments else []
    model = vars(cls).get("__pydantic_generic_metadata__", {})
    if model.get("origin"):  # Pydantic creates a subclass for `Page[int]`.
        cls, arguments = model["origin"], model["args"]
    filling = dict(zip(getattr(cls, "__parameters__", ()), arguments, strict=False))
    found: list[tuple[Any, ...]] = []
    for base in vars(cls).get("__orig_bases__", cls.__bases__):
        origin = runtime_class(base)
        if origin is not None and generic in origin.__mro__:
            given = tuple(substitute(resolve(one, cls), filling) for one in get_args(base))
            found += base_arguments(types.GenericAlias(origin, given) if given else origin, generic, resolve)
    return found
