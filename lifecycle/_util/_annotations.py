"""Take evaluated annotations apart: aliases, unions and the arguments of generic classes and their bases."""

import types
import typing
from contextlib import suppress
from contextvars import ContextVar
from typing import Annotated, Any, Final, TypeVar, Union, get_args, get_origin

_MAX_MEMBERS: Final = 4096
"""Ends the expansion of a type alias that contains itself."""

DEFINED_IN: Final = "__tenure_defined_in__"
"""An attribute of a message class that was derived from a method: the class that defines the method."""

USES_DEFAULTS: Final = ContextVar("USES_DEFAULTS", default=True)
"""Whether a type parameter without an argument has its default."""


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
    if is_alias(origin or kind):
        return substitute((origin or kind).__value__, type_arguments(kind))
    return kind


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


def type_arguments(kind: Any) -> dict[Any, Any]:
    """Return the argument, or else the default, of each type parameter of a class or an alias that has one."""
    arguments, found = get_args(kind), dict[Any, Any]()
    for index, parameter in enumerate(_parameters(kind)):
        # Substituting in `list[Alias]` gives the bare alias its own parameters as arguments.
        is_given = index < len(arguments) and not (arguments[index] is parameter and is_alias(get_origin(kind)))
        value = arguments[index] if is_given else _default_of(parameter)
        # A default may name earlier parameters, and Python copies it to the arguments of a class as it is.
        if (filled := substitute(value, found)) is not typing.NoDefault:
            found[parameter] = filled if filled != value and value is _default_of(parameter) else value
    return found


def _default_of(parameter: object) -> object:
    with suppress(Exception):  # The parameter then has no value, which is reported if it needs one.
        if isinstance(parameter, TypeVar) and USES_DEFAULTS.get():
            return parameter.__default__
    return typing.NoDefault


def relies_on_defaults(kind: object) -> bool:
    """Return whether a generic class or alias leaves out an argument for which it has a default."""
    return bool(_parameters(kind)) and tuple(type_arguments(kind).values()) != get_args(kind)[: len(_parameters(kind))]


def with_defaults(kind: Any) -> Any:
    """Return `Page[str]` for the bare `class Page[T = str]`, and any other type unchanged."""
    is_bare = isinstance(kind, type) and "__pydantic_generic_metadata__" not in vars(kind)
    defaults = type_arguments(kind) if is_bare else {}
    is_complete = bool(defaults) and len(defaults) == len(_parameters(kind))
    return typing.cast("Any", kind)[tuple(defaults.values())] if is_complete else kind


def _parameters(kind: object) -> tuple[Any, ...]:
    generic: Any = get_origin(kind) or kind
    if is_alias(generic):
        return tuple(generic.__type_params__)
    return getattr(generic, "__parameters__", ()) if isinstance(generic, type) and generic is not Union else ()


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

    `resolve` receives each argument as it is written, and the class whose definition has it. If `kind` is a bare class,
    its own type parameters stay in the result; see `with_defaults`.
    """
    cls, arguments = runtime_class(kind), get_args(kind)
    if cls is None or generic not in cls.__mro__:
        return []
    if cls is generic:
        return [arguments] if arguments else []
    model = vars(cls).get("__pydantic_generic_metadata__", {})
    if model.get("origin"):  # Pydantic creates a subclass for `Page[int]`.
        cls, arguments = model["origin"], model["args"]
    filling = type_arguments(types.GenericAlias(cls, arguments)) if arguments else {}
    found: list[tuple[Any, ...]] = []
    for base in vars(cls).get("__orig_bases__", cls.__bases__):
        origin = runtime_class(base)
        if origin is not None and generic in origin.__mro__:
            written = get_args(base if origin is generic else with_defaults(base))
            given = tuple(substitute(resolve(one, cls), filling) for one in written)
            found += base_arguments(types.GenericAlias(origin, given) if given else origin, generic, resolve)
    return found
