"""Derive a message class from the signature of a method."""

from __future__ import annotations

import inspect
import sys
from collections.abc import Awaitable, Coroutine
from contextlib import suppress
from types import GenericAlias, new_class
from typing import TYPE_CHECKING, Any, Final, ForwardRef, Never, NoReturn, Union, get_args

import attrs

from actors._core._message import Request
from actors._core._reply import DeferredReply
from lifecycle._util._annotations import DEFINED_IN, base_arguments, evaluate, runtime_class, union_members

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

_RESERVED_FIELDS: Final = ("self", "stored_name", "removed_fields")
"""The message's constructor or the entity store would mistake a field with one of these names for its own."""


class MethodMessage:
    """The base class of the messages that `@method` defines."""

    __slots__ = ()

    @classmethod
    def __tenure_reply__(cls) -> object:
        """Return the type of the reply, for serialization. Raises whatever evaluating the return annotation raises."""
        ((returned,),) = base_arguments(cls, Request, evaluate)
        return _delivered(returned)

    if not TYPE_CHECKING:  # Type checkers must go on rejecting the `await`.

        def __await__(self) -> NoReturn:
            call = f"{type(self).__qualname__.rpartition('<locals>.')[2]}(...)"
            raise TypeError(
                f"Cannot await {call}, which only creates a message. Send it with `await ref.ask({call})`. Within the"
                f" actor, call `self.{type(self).__name__}(...)`."
            )


def read_signature(fn: Callable[..., object]) -> inspect.Signature:
    """Return the signature of `fn` without evaluating its annotations, which may name later classes."""
    if sys.version_info >= (3, 14):
        from annotationlib import Format

        return inspect.signature(fn, annotation_format=Format.FORWARDREF)
    return inspect.signature(fn)


def fields_of(name: str, signature: inspect.Signature, options: Mapping[str, object]) -> list[inspect.Parameter]:
    """Return the parameters after `self` of the method `name`. Raise `TypeError` unless each can be a field."""
    parameters = list(signature.parameters.values())
    for one in parameters:
        if one.kind in (one.VAR_POSITIONAL, one.VAR_KEYWORD):
            shown = one.replace(annotation=one.empty)
            raise TypeError(
                f"{name} cannot take {shown}, because each parameter becomes a named field of its message. Take a list"
                " or a dict instead. If this is the signature of a decorator, give that decorator @functools.wraps."
            )
    if not parameters or parameters[0].kind is inspect.Parameter.KEYWORD_ONLY:
        raise TypeError(f"{name} has no parameter for the actor. Add `self` as its first parameter.")
    for one in parameters[1:]:
        if one.name in _RESERVED_FIELDS or one.name in options:
            raise TypeError(f"{name} cannot take {one.name!r}, because its message uses that name. Rename it.")
    return parameters[1:]


def derive(
    owner: type[object], name: str, fields: Sequence[inspect.Parameter], reply: object, attributes: Mapping[str, object]
) -> type[object]:
    """Return a frozen message class that is known as `name` in `owner`, and has the class attributes `attributes`."""
    body: dict[str, Any] = {
        "__module__": owner.__module__,
        "__qualname__": f"{owner.__qualname__}.{name}",
        "__annotations__": {one.name: _field_type(one.annotation) for one in fields},
        DEFINED_IN: owner,
        **attributes,
    }
    for one in fields:
        default = attrs.NOTHING if one.default is one.empty else one.default
        # Without the alias, attrs would strip a leading underscore from the constructor's parameter.
        body[one.name] = attrs.field(default=default, kw_only=one.kind is one.KEYWORD_ONLY, alias=one.name)
    bases = (MethodMessage, GenericAlias(Request, (_or_any(reply),)))
    return attrs.frozen(new_class(name, bases, exec_body=lambda namespace: namespace.update(body)))


def _field_type(annotation: object) -> object:
    # cattrs would evaluate a string itself, with the fields in scope instead of the actor's attributes
    # (`test_on_another_node`).
    if isinstance(annotation, str):
        with suppress(SyntaxError):  # Any text is allowed until the message has to be serialized.
            return ForwardRef(annotation)
    return _or_any(annotation)


def _or_any(annotation: object) -> object:
    return Any if annotation is inspect.Parameter.empty else annotation


def _delivered(returned: object) -> object:
    """Return the type that the caller gets, if a method has this return annotation, such as `DeferredReply[int]`."""
    members = union_members(returned)
    replies = [_delivered_member(one) for one in members]
    return returned if replies == members else Union[tuple(replies)]  # noqa: UP007


def _delivered_member(returned: Any) -> object:
    if runtime_class(returned) in (DeferredReply, Awaitable, Coroutine):
        return _delivered((Any, *get_args(returned))[-1])
    return type(None) if returned in (Never, NoReturn) else returned
