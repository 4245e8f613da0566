"""Build the handlers for the `@method`s of an actor or entity class, and refuse methods that could not work."""

import inspect
from abc import ABCMeta
from collections.abc import Callable, Sequence
from functools import partial, update_wrapper
from operator import attrgetter
from types import FunctionType
from typing import Any, Final, ForwardRef, NoReturn, cast, get_args, get_origin

import attrs
import trio

from actors._model.core._execution import execution_of
from actors._model.core._raises import ErrorClasses, declare
from lifecycle._util._annotation_reader import read_signature
from lifecycle._util._annotations import alternatives
from lifecycle._util._callables import layers

from ._decorator import Method, defined_in, methods_of
from ._message_class import Call, is_optional
lazy from ._options import is_generator

_PLAIN_DEFAULTS: Final = (int, float, str, bytes)
"""Equal values of these types are interchangeable, unlike `(1,)` and `(True,)`, or two mutable lists."""


@attrs.frozen
class MethodHandler:
    """The handler that one class has for the message of a `@method`."""

    name: str
    message_type: type[object]
    annotation: object
    """The message class, with its type arguments if the method belongs to a generic class."""
    implementation: Any
    """The decorated function, or its override."""
    handler: Callable[[Any, Any], Any]
    raises: ErrorClasses
    shield: bool | None
    """The `shield=` of the nearest method that has one: this method, or one that it overrides."""


def method_handlers(cls: type[object]) -> list[MethodHandler]:
    """Return the handlers for the `@method`s of `cls` and its bases. Raises `TypeError` for a mistake in one."""
    _check_none_is_hidden(cls)
    handlers: list[MethodHandler] = []
    defined = defined_in(cls.__mro__)
    for one in methods_of(cls):
        found: Any = _nearest_definition(cls, one.name)
        fn: Any = found.fn if type(found) is Method else found
        original: Method[Any, Any] = _first_definition(cls, one)
        _check_name(cls, one)
        _check_options(one, original)
        if fn is not original.fn:
            _check_override(cls, fn, original)
        if type(vars(cls).get(one.name)) is FunctionType:  # Otherwise `cls.name(5)` would run it with `self=5`.
            setattr(cls, one.name, one.overridden_by(fn))
        # A mixin does not know the method that it will override, so each of the two has a message of its own.
        overrides = [each for each in defined if each.name == one.name]
        _check_kind(cls, _nearest_definition(cls, one.name), fn, original)
        is_batched = execution_of(one.message).batch_size > 0
        handler = _batch_handler_of(fn, original.fields[0].name) if is_batched else _handler_of(fn, original.fields)
        handlers.append(
            MethodHandler(
                name=one.name,
                message_type=one.message,
                annotation=one.annotation_in(cls),
                implementation=fn,
                handler=_refusing(cls, one, handler) if _is_abstract(cls, one.name, fn) else handler,
                raises=_raises_of(one, overrides),
                shield=next((each.shield for each in overrides if each.shield is not None), None),
            )
        )
    return handlers


def _nearest_definition(cls: type[object], name: str) -> object:
    """Return the first attribute called `name` of `cls` and its bases."""
    return next(vars(base)[name] for base in cls.__mro__ if name in vars(base))


def _raises_of(one: Method[Any, Any], overrides: Sequence[Method[Any, Any]]) -> ErrorClasses:
    """Return the exceptions that `one` expects, and those of the nearest of `overrides` that has `raises=`."""
    nearest = next((each.raises for each in overrides if each.declared_raises is not None), ())
    if raises := tuple(dict.fromkeys((*one.raises, *nearest))):
        declare(one.message, raises)
    return raises


def _is_abstract(cls: type[object], name: str, fn: object) -> bool:
    """Return whether `ABCMeta` would refuse to create an instance, if it saw the method instead of its message."""
    is_marked = any(getattr(one, "__isabstractmethod__", 0) is True for one in (inspect.getattr_static(cls, name), fn))
    return is_marked and isinstance(cls, ABCMeta)


def _refusing(
    cls: type[object], one: Method[Any, Any], handler: Callable[[Any, Any], Any]
) -> Callable[[Any, Any], Any]:
    """Replace the handler of an abstract method. The class can still start, because a fake may omit a method."""

    def refuse(_actor: object, _message: object) -> NoReturn:
        raise NotImplementedError(
            f"{cls.__qualname__} does not implement the abstract method {one.title}. Override {one.name}() in it."
        )

    return update_wrapper(refuse, handler)


def _first_definition(cls: type[object], one: Method[Any, Any]) -> Method[Any, Any]:
    """Return the method whose signature the message of `one` was derived from."""
    return next(each for each in defined_in(cls.__mro__[::-1]) if each.message is one.message)


def _handler_of(fn: Any, fields: Sequence[inspect.Parameter]) -> Callable[[Any, Any], Any]:
    """Return a handler that calls `fn` with the fields of its message."""
    decorator_sees_options = hasattr(fn, "__wrapped__") and any(map(is_optional, fields))
    handler = _omitting_defaults(fn, fields) if decorator_sees_options else _passing_fields(fn, fields)
    trio.lowlevel.disable_ki_protection(handler)
    return update_wrapper(handler, fn, assigned=("__module__", "__name__", "__qualname__"), updated=())


def _batch_handler_of(fn: Any, field: str) -> Callable[[Any, Any], Any]:
    """Return a handler that takes a list of messages, and calls `fn` with their items."""
    item_of = attrgetter(field)

    @trio.lowlevel.disable_ki_protection
    def handler(actor: object, messages: list[object]) -> object:
        return _call_bound(fn, actor, [*map(item_of, messages)])

    return handler


def _passing_fields(fn: Any, fields: Sequence[inspect.Parameter]) -> Callable[[Any, Any], Any]:
    """Return a handler that passes every field.

    Like attrs, this generates code, because a general handler would loop over the fields of each message. The text has
    only the names of parameters, which `inspect.Parameter` has checked to be identifiers.
    """
    arguments = [f"{one.name}=msg.{one.name}" if one.kind is one.KEYWORD_ONLY else f"msg.{one.name}" for one in fields]
    source = f"lambda actor, msg: call({', '.join(['actor', *arguments])})"
    call = fn if type(fn) is FunctionType else partial(_call_bound, fn)
    names = {"call": call, "__name__": __name__}
    handler: Callable[[Any, Any], Any] = eval(compile(source, "<@method>", "eval"), names)
    return handler


def _omitting_defaults(fn: Any, fields: Sequence[inspect.Parameter]) -> Callable[[Any, Any], Any]:
    """Return a handler that passes an optional argument by keyword, unless it has its default.

    A message does not record how its arguments were written. This is the usual spelling, which decorators expect.
    """
    positional = [one.name for one in fields if not _goes_by_keyword(one)]
    defaults = {one.name: one.default for one in fields if _goes_by_keyword(one)}

    def handler(actor: object, msg: object) -> object:
        given = {name: getattr(msg, name) for name in defaults}
        keywords = {name: value for name, value in given.items() if not _is_default(value, defaults[name])}
        return _call_bound(fn, actor, *[getattr(msg, name) for name in positional], **keywords)

    return handler


def _goes_by_keyword(one: inspect.Parameter) -> bool:
    return one.kind is one.KEYWORD_ONLY or (one.kind is one.POSITIONAL_OR_KEYWORD and is_optional(one))


def _is_default(value: object, default: object) -> bool:
    """Return whether `value` is the default, or the copy of it in a stored or remote message."""
    is_comparable = type(value) is type(default) and type(default) in _PLAIN_DEFAULTS
    return value is default or (is_comparable and value == default)


def _call_bound(fn: Any, actor: object, /, *args: object, **kwargs: object) -> object:
    """Call a class attribute that is not a function, such as a cache or a mock, as `actor.name(...)` would."""
    bound = fn.__get__(actor, type(actor)) if hasattr(fn.__class__, "__get__") else fn
    return bound(*args, **kwargs)


# -- mistakes


def _check_none_is_hidden(cls: type[object]) -> None:
    """Refuse a decorator above `@method`, which would leave the class without that message."""
    for value in (value for base in cls.__mro__ for value in vars(base).values()):
        outermost: Any = value.fget if type(value) is property else value
        if type(value) is not Method and (callable(outermost) or type(outermost) is classmethod):
            # A proxy from the library wrapt passes `__set_name__` on, so its method has a message.
            wrapped: object = getattr(cast("object", outermost), "__wrapped__", None)
            for layer in layers(outermost, guess=True):
                if type(layer) is Method and (layer.message is None or layer is wrapped):
                    raise layer.misplaced()


def _check_name(cls: type[object], one: Method[Any, Any]) -> None:
    """Refuse a method that replaces a part of one of Tenure's base classes, such as `Entity.delete` or a hook."""
    for base in cls.__mro__:
        is_own_class = base.__module__.startswith("actors.")
        attribute = vars(base).get(one.name, one)
        if is_own_class and type(attribute) is not Method:
            raise TypeError(f"{one.title} would replace {base.__name__}.{one.name}. Give the method another name.")


def _check_options(one: Method[Any, Any], original: Method[Any, Any]) -> None:
    for option, value in (one.options | one.execution_options).items():
        if (original.options | original.execution_options).get(option) != value:
            raise TypeError(
                f"{one.title} shares the message of {original.title}, so it cannot set {option}={value!r}. Set that on"
                f" {original.title}, or give this method another name."
            )


def _check_kind(cls: type[object], found: object, fn: Any, original: Method[Any, Any]) -> None:
    """Refuse an override that would get a list instead of one item or the reverse, or whose items nobody would read."""
    title, execution = f"{cls.__qualname__}.{original.name}", execution_of(original.message)
    if callable(fn) and not execution.streams and is_generator(fn):
        raise TypeError(
            f"{title} is a generator, but overrides {original.title}, which is not. Give that method a `yield`, or this"
            " one another name."
        )
    message: type[object] = found.message if type(found) is Method else original.message
    if bool(execution_of(message).batch_size) != bool(execution.batch_size):
        raise TypeError(f"{title} overrides {original.title}, so both or neither must be @batched.")


def _check_override(cls: type[object], fn: Any, original: Method[Any, Any]) -> None:
    title = f"{cls.__qualname__}.{original.name}"
    if not callable(fn):
        raise TypeError(f"{title} replaces the method {original.title} with {fn!r}. Give it another name.")
    if not inspect.isfunction(fn):
        return  # A mock or another callable object decides for itself what it takes.
    parameters = list(read_signature(fn).parameters.values())
    takes_anything = any(one.kind is one.VAR_POSITIONAL for one in parameters)
    if not (takes_anything or _are_same(parameters[1:], original.fields)):
        expected = ", ".join(["self", *_shown(original.fields)])
        raise TypeError(
            f"{title} handles the message of {original.title}, so it needs the same parameters and defaults:"
            f" {original.name}({expected}). Otherwise give it another name."
        )


def _are_same(these: Sequence[inspect.Parameter], those: Sequence[inspect.Parameter]) -> bool:
    if [(one.name, one.kind) for one in these] != [(one.name, one.kind) for one in those]:
        return False
    return all(_is_same_default(this.default, that.default) for this, that in zip(these, those, strict=True))


def _is_same_default(this: object, that: object) -> bool:
    try:
        return this is that or bool(this == that)
    except TypeError, ValueError:  # Comparing two arrays gives an array.
        return repr(this) == repr(that)


def _shown(fields: Sequence[inspect.Parameter]) -> list[str]:
    text = str(inspect.Signature([one.replace(annotation=one.empty) for one in fields]))[1:-1]
    return [text] if text else []


def check_has_methods(cls: type[object], protocol: object, undecorated: Sequence[str]) -> None:
    """Raise `TypeError` if `cls` says that it takes its own methods, but all of them are `undecorated`."""
    owners = [get_args(one)[0] for one in alternatives(protocol) if get_origin(one) is Call]
    names_itself = any(type(one) is ForwardRef and one.__forward_arg__ == cls.__name__ for one in owners)
    if names_itself and undecorated and not methods_of(cls):
        raise TypeError(
            f'{cls.__qualname__} takes Call["{cls.__name__}"], but none of its methods is a message. Put @method above'
            f" each method that others send, such as {undecorated[0]}, or remove Call from the header."
        )
