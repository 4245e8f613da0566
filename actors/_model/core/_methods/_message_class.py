"""`Call`, and the subclass of it that is derived from the signature of a method."""

import inspect
from collections.abc import Awaitable, Coroutine, Mapping, Sequence
from functools import update_wrapper
from types import GenericAlias, new_class
from typing import (
    TYPE_CHECKING,
    Any,
    Final,
    Generic,
    Never,
    NoReturn,
    Protocol,
    TypeVar,
    Union,
    cast,
    get_args,
    get_origin,
)

import attrs

from actors._model.core._execution import execution_of
from actors._model.core._message import Request
from actors._model.core._reply import DeferredReply
from lifecycle._util._annotation_reader import Annotation, annotate_class, evaluate
from lifecycle._util._annotations import DEFINED_IN, alternatives, base_arguments, runtime_class, union_members

lazy from ._decorator import methods_of
lazy from ._options import item_type

A_contra = TypeVar("A_contra", contravariant=True)

_RESERVED_FIELDS: Final = ("self", "execution_", "stored_name", "removed_fields")
"""The message's constructor or the entity store would mistake a field with one of these names for its own."""

_DESCRIPTION: Final = ("__module__", "__qualname__", "__doc__", "__annotations__")
"""What errors and serializers read from an initializer. By default, `update_wrapper` omits assigned annotations."""


class Call(Generic[A_contra]):
    """The type of all messages that a class defines with `@method`, as in `Ref[Call[Counter]]`.

    It stands for the union of those message classes, including the inherited ones. An actor without a header accepts
    exactly these. In a header, quote the name, because the class does not exist yet: `Actor[Call["Hub"] | Terminated]`.

    Each such message is an instance of `Call`, and of its method, as in `isinstance(msg, Counter.add)`.

    If a class has a header, type checkers give that type to the refs of its subclasses too, and so do not know the
    methods that those add. Put shared methods in a mixin instead.

    Example::

        class Greeter(Actor):
            @method
            def greet(self, name: str) -> str:
                return f"Hello, {name}!"

        greeter: Ref[Call[Greeter]] = await system.spawn(Greeter)
        assert await greeter.ask(Greeter.greet("Ada")) == "Hello, Ada!"
    """

    __slots__ = ()

    if TYPE_CHECKING:

        def __getattr__(self, parameter: str, /) -> Any: ...

    else:  # Type checkers must go on rejecting the `await`.

        def __await__(self) -> NoReturn:
            call = f"{type(self).__qualname__.rpartition('<locals>.')[2]}(...)"
            raise TypeError(
                f"Cannot await {call}, which only creates a message. Send it with `await ref.ask({call})`. Within the"
                f" actor, call `self.{type(self).__name__}(...)`."
            )

    @staticmethod
    def __tenure_alias__(owner: object) -> object:
        """Return the union that `Call[owner]` stands for. See `lifecycle._util._annotations.expand`."""
        if (cls := runtime_class(owner)) is None:
            # Its callers then treat it like any other name that cannot be resolved yet.
            raise NameError(f"Call[...] requires a class (got {owner!r})")
        messages = tuple(one.annotation_in(owner) for one in methods_of(cls))
        return Union[messages] if messages else Never  # noqa: UP007

    @staticmethod
    def __tenure_reply__(message_type: object) -> object:
        """Return the type of the reply or of a stream's items. Raises whatever evaluating the annotation raises."""
        execution = execution_of(runtime_class(message_type) or object)
        if execution.streams:
            return item_type(_returned(message_type))
        if execution.batch_size:
            values = [one for one in _batch_results(message_type) if not _is_error(one)]
            return Union[tuple(values or [None])]  # noqa: UP007
        return _returned(message_type)


def result_errors(message_type: object) -> list[type[Exception]]:
    """Return the exception classes in the results of a batched method. Raises what evaluating its annotation raises."""
    return [one for one in _batch_results(message_type) if _is_error(one)]


def _returned(message_type: object) -> object:
    ((returned,),) = base_arguments(message_type, Request, evaluate)
    return _delivered(returned)


def _batch_results(message_type: object) -> list[Any]:
    """Return the members of the union that one result of a batched method has."""
    found: list[Any] = []
    for returned in union_members(_returned(message_type)):
        result = returned if returned in (None, type(None)) else item_type(returned)
        for one in alternatives(result):  # As it is written, because its metadata may matter to the serializer.
            members = union_members(one)
            found += members if any(map(_is_error, members)) else [one]
    return found


def _is_error(kind: object) -> bool:
    return issubclass(runtime_class(kind) or object, Exception)


def is_call(message_type: object) -> bool:
    """Return whether a message class, which may have type arguments, was derived from a method."""
    return DEFINED_IN in vars(runtime_class(message_type) or object)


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


def is_optional(parameter: inspect.Parameter) -> bool:
    """Return whether a parameter has a default."""
    return parameter.default is not parameter.empty


def derive(
    owners: Sequence[type[object]],
    name: str,
    fields: Sequence[inspect.Parameter],
    reply: object,
    attributes: Mapping[str, object],
) -> type[object]:
    """Return a frozen message class that is known as `name` in its owner, and has the class attributes `attributes`.

    `owners` is the defining class, to which the caller adds the copy that `slots=True` makes.
    """
    owner = owners[0]

    def refuse_actor(_message: object, _field: object, first: object) -> None:
        if owners[-1] in type(first).__mro__:
            raise TypeError(
                f"{owner.__name__}.{name}(self, ...) only creates a message. Write self.{name}(...) or"
                f" super().{name}(...) instead."
            )

    # If no parameter is optional, Python itself refuses `self` as an extra argument.
    could_take_self = any(is_optional(one) and one.kind is not one.KEYWORD_ONLY for one in fields)
    annotations = {one.name: _declared(one.annotation, owner) for one in fields}
    body: dict[str, Any] = {
        "__module__": owner.__module__,
        "__qualname__": f"{owner.__qualname__}.{name}",
        DEFINED_IN: owner,
        **attributes,
    }
    for one in fields:
        default = one.default if is_optional(one) else attrs.NOTHING
        check = refuse_actor if could_take_self and one is fields[0] else None
        # Without the alias, attrs would strip a leading underscore from the constructor's parameter.
        body[one.name] = attrs.field(
            type=cast("Any", annotations[one.name].text),  # Only `help()` shows it.
            default=default,
            kw_only=one.kind is one.KEYWORD_ONLY,
            alias=one.name,
            validator=check,
        )
    bases: list[object] = [Call, GenericAlias(Request, (_declared(reply, owner),))]
    if parameters := _type_parameters(owner):
        bases.append(cast("Any", Generic)[parameters])
    message = attrs.frozen(
        new_class(name, tuple(bases), exec_body=lambda namespace: namespace.update(body)), auto_attribs=False
    )
    annotate_class(message, annotations)  # attrs would have evaluated them.
    has_reserved_name = any(one.name.startswith("__") for one in fields)
    if fields and not (has_reserved_name or any(map(is_optional, fields))):
        _fill_slots_directly(message, fields)
    return message


def _fill_slots_directly(message: Any, fields: Sequence[inspect.Parameter]) -> None:
    """Make the initializer call the descriptor of each slot. No field may have a default or begin with `__`.

    The initializer of a frozen attrs class goes through `object.__setattr__`, which is twice as slow, and every send
    pays for it. A subclass still uses that one, because it may have replaced a slot.

    The generated text has only the names of parameters, which `inspect.Parameter` has checked to be identifiers.
    """
    positional = [one.name for one in fields if one.kind is not one.KEYWORD_ONLY]
    keywords = [one.name for one in fields if one.kind is one.KEYWORD_ONLY]
    source = f"""
def __init__({", ".join(["self", *positional, *(["*", *keywords] if keywords else [])])}):
    if __type(self) is not __message:
        return __original({", ".join(["self", *positional, *(f"{name}={name}" for name in keywords)])})
    {"; ".join(f"__set_{one.name}(self, {one.name})" for one in fields)}"""
    names: dict[str, Any] = {f"__set_{one.name}": getattr(message, one.name).__set__ for one in fields}
    names |= {"__type": type, "__message": message, "__original": message.__init__}
    exec(compile(source, "<@method>", "exec"), names)
    message.__init__ = update_wrapper(names["__init__"], message.__init__, _DESCRIPTION)


def _type_parameters(owner: type[object]) -> tuple[object, ...]:
    """Return what will be the `__parameters__` of `owner`. Python sets those after it has called `__set_name__`."""
    bases: tuple[Any, ...] = vars(owner).get("__orig_bases__", ())
    explicit = [base for base in bases if get_origin(base) in (Generic, Protocol)]
    generic = explicit or [base for base in bases if get_args(base)]
    return tuple(dict.fromkeys(one for base in generic for one in base.__parameters__))


def _declared(annotation: object, owner: type[object]) -> Annotation:
    """Return an annotation of a method of `owner`, or `Any` in place of a missing one."""
    return Annotation.of(Any if annotation is inspect.Parameter.empty else annotation, owner).within(owner)


def _delivered(returned: object) -> object:
    """Return the type that the caller gets, if a method has this return annotation, such as `DeferredReply[int]`."""
    members = union_members(returned)
    replies = [_delivered_member(one) for one in members]
    return returned if replies == members else Union[tuple(replies)]  # noqa: UP007


def _delivered_member(returned: Any) -> object:
    if runtime_class(returned) in (DeferredReply, Awaitable, Coroutine):
        return _delivered((Any, *get_args(returned))[-1])
    return type(None) if returned in (Never, NoReturn) else returned
