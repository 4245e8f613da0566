"""The `@method` and `@batched` decorators."""

import inspect
from collections.abc import Callable, Coroutine, Sequence
from copy import copy
from functools import partial
from typing import (
    TYPE_CHECKING,
    Any,
    Concatenate,
    Generic,
    NoReturn,
    ParamSpec,
    Protocol,
    TypeVar,
    cast,
    final,
    overload,
)
lazy from datetime import timedelta

import trio

from actors._model.core._execution import PLAIN
from actors._model.core._message import Request
from actors._model.core._raises import ErrorClasses, check_raises, declare
from lifecycle._util._annotation_reader import evaluate_if_possible, read_signature
from lifecycle._util._annotations import base_arguments, runtime_class
from lifecycle._util._callables import name_of
lazy from actors._model.core._reply import DeferredReply

from ._message_class import Call, derive, fields_of
lazy from ._options import batch_options, execution_for, item_field, method_options

A_contra = TypeVar("A_contra", contravariant=True)
P = ParamSpec("P")
R = TypeVar("R")
T_co = TypeVar("T_co", covariant=True)


if TYPE_CHECKING:
    type _Async[T] = Coroutine[Any, Any, T]
    type _Reply[T] = T | DeferredReply[T]

    class MethodCall(Call[A_contra], Request[R], Generic[A_contra, P, R]):
        """The message of a method, as type checkers see it."""

        def __init__(self, *args: P.args, **kwargs: P.kwargs) -> None: ...

    class _Decorator(Protocol):
        def __call__[**P, R](self, fn: Callable[Concatenate[Any, P], R], /) -> Method[P, R]: ...

    class BatchedMethod[T, R, Returned]:
        """The result of `@batched`, as type checkers see it."""

        @overload
        def __get__[A](self, actor: None, owner: type[A]) -> type[MethodCall[A, [T], R]]: ...
        @overload
        def __get__(self, actor: object, owner: object) -> Callable[[list[T]], Returned]: ...
        def __get__(self, actor: object, owner: object) -> Any: ...

    class _BatchDecorator(Protocol):
        @overload
        def __call__[T](
            self, fn: Callable[[Any, list[T]], _Async[None]], /
        ) -> BatchedMethod[T, None, _Async[None]]: ...
        @overload
        def __call__[T](self, fn: Callable[[Any, list[T]], None], /) -> BatchedMethod[T, None, None]: ...
        @overload
        def __call__[T, R](
            self, fn: Callable[[Any, list[T]], _Async[Sequence[Exception | R]]], /
        ) -> BatchedMethod[T, R, _Async[Sequence[Any]]]: ...
        @overload
        def __call__[T, R](
            self, fn: Callable[[Any, list[T]], Sequence[Exception | R]], /
        ) -> BatchedMethod[T, R, Sequence[Any]]: ...

else:
    _Decorator = _BatchDecorator = Callable[[Callable[..., Any]], Any]


@final
class Method(Generic[P, T_co]):
    """The result of `@method`: a message class when read from its class, and a bound method on an instance."""

    def __init__(
        self,
        fn: Any,
        *,
        raises: ErrorClasses | None,
        shield: bool | None,
        options: dict[str, object],
        execution_options: dict[str, Any],
    ) -> None:
        _check_function(fn)
        self.fn: Any = fn
        self.title: str = name_of(fn, qualified=True)
        """The name in errors, such as `Counter.add`."""
        self._signature = read_signature(fn)
        self.fields: list[inspect.Parameter] = fields_of(self.title, self._signature, options)
        if "batch_size" in execution_options:
            self.fields = [item_field(self.title, self.fields)]
        self.execution_options: dict[str, Any] = execution_options
        """The arguments for its `Execution`."""
        self._execution = execution_for(self.title, fn, execution_options)
        self.declared_raises: ErrorClasses | None = raises
        """The argument `raises` of this method, or else of the one whose message it shares."""
        self.shield: bool | None = shield
        """The argument `shield`, which is None if it was omitted."""
        self.options: dict[str, object] = options
        """The class attributes of the message."""
        self.name: str = ""
        """The attribute's name. It is empty until Python has created the class, as `message` is None."""
        self.message: Any = None
        self._owners: list[type[object]] = []
        self.__doc__ = fn.__doc__
        self.__module__ = fn.__module__  # doctest skips what belongs to another module.
        # To add slots, attrs creates the class again. It finds the cell that `super()` reads through this attribute.
        self.__closure__: object = getattr(fn, "__closure__", None)
        if inspect.isfunction(fn):
            # The message loop is protected from KeyboardInterrupt so that it loses no message; user code is not.
            trio.lowlevel.disable_ki_protection(fn)

    @property
    def raises(self) -> ErrorClasses:
        """The exceptions that fail only the request."""
        return self.declared_raises or ()

    def __set_name__(self, owner: type[object], name: str) -> None:
        self._owners.append(owner)
        if self.message is not None:  # An alias, or a class that `slots=True` creates twice.
            return
        base = next((one for one in defined_in(owner.__mro__[1:]) if one.name == name), None)
        self.name = name
        if base is None:
            attributes = {"__doc__": self.__doc__, **self.options}
            if self._execution is not PLAIN:
                attributes["execution_"] = self._execution
            self.message = derive(self._owners, name, self.fields, self._signature.return_annotation, attributes)
        else:  # An override shares the message, so that a caller need not know which class its actor has.
            self.message = base.message
            if self.declared_raises is None:
                self.declared_raises = base.declared_raises
        if self.raises:
            declare(self.message, self.raises)
        if hasattr(self.fn.__class__, "__set_name__"):  # Python calls it only for the outermost decorator.
            self.fn.__set_name__(owner, name)
            if (replacement := vars(owner).get(name, self)) is not self:  # as a decorator that only registers does
                self.fn = replacement
                setattr(owner, name, self)

    def overridden_by(self, fn: Any) -> Method[Any, Any]:
        """Return the method for an override that has no `@method` of its own."""
        override = copy(self)
        override._owners = []
        override.fn, override.__closure__ = trio.lowlevel.disable_ki_protection(fn), fn.__closure__
        override.__doc__, override.__module__ = fn.__doc__, fn.__module__
        vars(override).pop("__isabstractmethod__", None)  # from an `@abstractmethod` above `@method`
        return override

    def annotation_in(self, kind: object) -> object:
        """Return the message class with the type arguments that `kind` gives to the class that defined the method."""
        if not self.message.__parameters__:
            return self.message
        # After `slots=True`, the defining class in `kind` is a copy of the one that the message knows.
        classes = reversed((runtime_class(kind) or object).__mro__)
        owner = next(cls for cls in classes if any(one.message is self.message for one in defined_in((cls,))))
        arguments = base_arguments(kind, owner, evaluate_if_possible)
        return self.message[arguments[0]] if arguments else self.message

    # The class comes from `owner`. As a type parameter of `Method`, it would make pyright reject every override.
    @overload
    def __get__[R, A](
        self: Method[P, _Async[DeferredReply[R]]], actor: None, owner: type[A]
    ) -> type[MethodCall[A, P, R]]: ...
    @overload
    def __get__[R, A](self: Method[P, _Async[_Reply[R]]], actor: None, owner: type[A]) -> type[MethodCall[A, P, R]]: ...
    @overload
    def __get__[R, A](self: Method[P, DeferredReply[R]], actor: None, owner: type[A]) -> type[MethodCall[A, P, R]]: ...
    @overload
    def __get__[R, A](self: Method[P, _Reply[R]], actor: None, owner: type[A]) -> type[MethodCall[A, P, R]]: ...
    @overload
    def __get__(self, actor: object, owner: object) -> Callable[P, T_co]: ...
    def __get__(self, actor: object, owner: object = None) -> Any:
        if actor is not None:
            return self.fn.__get__(actor, owner)
        if self.message is None:
            raise TypeError(f"{self.title} was added to a finished class. Use @method in the body of the class.")
        return self.message

    def misplaced(self) -> TypeError:
        """Return the error for a method that another decorator has hidden from its class."""
        return TypeError(f"Put @method above the other decorators of {self.title}, in the body of its class.")

    if not TYPE_CHECKING:

        def __call__(self, *_args: object, **_kwargs: object) -> NoReturn:
            raise self.misplaced()  # Only a decorator above `@method` calls this object.


def _check_function(fn: object) -> None:
    if isinstance(fn, type):
        raise TypeError(f"@method takes no message class (got {fn.__qualname__}). Use @handles({fn.__name__}) instead.")
    if isinstance(fn, Method):
        raise TypeError("A method takes only one @method. Put all its options in that one.")
    kind = type(fn)
    is_bound_to_instance = kind is not staticmethod and hasattr(kind, "__get__") and callable(fn)
    if not is_bound_to_instance:
        raise TypeError(f"@method requires a function that takes `self` (got {fn!r}). Pass its options by keyword.")
    if inspect.isgeneratorfunction(fn):
        raise TypeError(
            f"{name_of(fn, qualified=True)} cannot be a generator unless it is an `async def`, whose callers use"
            " ref.stream(). Make it one, or return a list."
        )


def defined_in(classes: tuple[type[object], ...]) -> list[Method[Any, Any]]:
    """Return the `@method`s in the bodies of these classes, in order."""
    values: list[Any] = [value for cls in classes for value in vars(cls).values()]
    return [value for value in values if type(value) is Method and value.message is not None]


def methods_of(cls: type[object]) -> list[Method[Any, Any]]:
    """Return the nearest `@method` for each message of `cls`. A subclass disables one by setting it to None."""
    nearest = {one.message: one for one in reversed(defined_in(cls.__mro__))}
    return [one for one in nearest.values() if inspect.getattr_static(cls, one.name, None) is not None]


@overload
def method[**P, R](fn: Callable[Concatenate[Any, P], R], /) -> Method[P, R]: ...
@overload
def method(
    *,
    raises: type[Exception] | tuple[type[Exception], ...] | None = None,
    shield: bool | None = None,
    control: bool = False,
    concurrent: int | None = None,
    exclusive: bool = False,
    ahead: int = 0,
    stored_name: str | None = None,
    removed_fields: tuple[str, ...] = (),
) -> _Decorator: ...
def method(
    fn: object = None,
    /,
    *,
    raises: object = None,
    shield: bool | None = None,
    control: bool = False,
    concurrent: int | None = None,
    exclusive: bool = False,
    ahead: int = 0,
    stored_name: str | None = None,
    removed_fields: tuple[str, ...] = (),
) -> object:
    """Make a method of an `Actor`, an `Entity` or a mixin into a message and its handler.

    Read from the class, the method is a frozen message class with a field for each parameter. So `Counter.add(5)` only
    creates a message, which you pass to `tell`, `send`, `ask`, a timer or anything else that takes one. The method's
    return value is the reply. To defer it, return `self.context.later(Counter.add)`. On an instance, `self.add(5)` is
    an ordinary call.

    The method can be a `def` or an `async def`, and is cancelled like any handler; see `handles`. Put `@method` above
    its other decorators, which get a required argument by position, and an optional or keyword-only one by keyword. An
    argument that has its default is omitted, so a decorator can supply it.

    An async generator is a *stream*, which callers read with `Ref.stream`. A `yield` acts like an `await`: it waits for
    the consumer, and can be cancelled, so a timeout around it also counts the consumer's time. The actor takes no other
    message until the generator has ended, unless it has `concurrent=`.

    With `concurrent=N`, up to N calls run as tasks of the actor, beside its other handlers, and begin in order. Further
    calls wait in a queue of this method, which has the limit and policy of the mailbox, and other messages pass them. A
    call may ask the actor's other methods, but asking its own raises `AskCycle`. Each call has its own copy of the
    context variables. A drain, a stop and a restart by the supervisor wait for the running calls. A crash cancels them:
    their asks raise `ActorCrashed`, their tells become dead letters, and the queued calls go to the next instance.

    A message gets its handler from the class, so an actor fails to start if its instance has a mock or another function
    in the method's place. Patching the class replaces the message too, so use a subclass or a probe in a test.

    An override shares the message of its base, so it needs the same parameters and defaults. It keeps the base's
    options, and must call the base with `super()`. An override in a mixin has a message of its own. It keeps `shield`
    and `raises`, but must repeat the others, and in an entity it needs a `stored_name` that differs from the base's.

    To let unrelated actors take the same message, define the method in a plain class, and use that as a mixin.

    Python itself reports two mistakes: `ask(Counter.add, 5)` has too many arguments, and `Counter.close()` lacks an
    argument if `close` has no `@method`.

    If an `abc.ABC` has not overridden an `abc.abstractmethod`, its message crashes the actor with
    `NotImplementedError`.

    Other nodes know the message by the names of its module, class and method, and an entity's store by the method's
    name. Both know each argument by its parameter's name, so only add parameters, and give them defaults.

    Args:
        raises: The exceptions that fail only the request, as for `handles`. Any other exception crashes the actor. By
            default there are none, or those of the overridden method. An entity cannot use this.
        shield: True lets the running method finish when its ask is cancelled, and False cancels it at once. For the
            default, see `Request.shield`; a stream is cancelled at once. An override keeps the `shield=True` of its
            base, unless it is in a mixin and passes False.
        control: Whether the message uses the mailbox's control queue, which has priority over ordinary messages.
        concurrent: The number of calls that may run at once. The method must be an `async def`.
        exclusive: Whether the method waits until all earlier concurrent calls and streams have ended. Later concurrent
            and exclusive messages then wait for it. Other messages pass it, because a running call may need one.
        ahead: The number of items that a generator may make before its consumer asks for them, which saves a round trip
            for each. Between processes, it also waits when they take about 512 KiB. The consumer can then leave without
            having got items for which the code after the `yield` has run, and a local one shares objects that may
            have changed since.
        stored_name: The message's name in an entity's store. Set it to the old name when you rename the method.
        removed_fields: Former parameters of an entity's method, whose stored arguments are discarded.

    Raises:
        TypeError: The method takes `*args` or `**kwargs`, is a generator but no `async def`, differs from the one that
            it overrides, or has the name of a hook or another part of its base class, such as `Entity.delete`.
        InvalidSetting: `concurrent`, `exclusive` or `ahead` is invalid. An entity can use none of them, and no stream.

    Example::

        class Counter(Actor):
            total = 0

            @method
            def add(self, amount: int) -> int:
                self.total += amount
                return self.total

        counter = await system.spawn(Counter)
        counter.tell(Counter.add(2))
        assert await counter.ask(Counter.add(5), timeout=1) == 7
    """
    given = {"shield": shield, "control": control, "stored_name": stored_name, "removed_fields": removed_fields}
    options: dict[str, object] = {name: value for name, value in given.items() if value not in (None, False, ())}
    declared = None if raises is None else check_raises(raises)
    execution = method_options(concurrent, exclusive, ahead, control=control)
    decorator = partial(Method[..., Any], raises=declared, shield=shield, options=options, execution_options=execution)
    return decorator if fn is None else decorator(fn)


def batched(
    size: int,
    /,
    *,
    linger: float | timedelta = 0,
    raises: type[Exception] | tuple[type[Exception], ...] | None = None,
    concurrent: int | None = None,
) -> _BatchDecorator:
    """Like `method`, for a method that takes a list of items. Each message has one item, and gets one result.

    A batch takes the calls that follow each other in the mailbox. Another message, a stop or a shutdown ends it early,
    so the order of messages is kept. With `concurrent=`, it collects from the method's own queue instead.

    The method returns None, or a list with one result for each item. Any other length crashes the actor. An exception
    in the list fails only that item's caller, and is logged if the item was told. Annotate such a result as in
    `list[Row | Exception]`. An exception keeps its class in another process if the annotation or `raises` declares it.

    A caller that leaves before the batch begins is left out. No caller cancels a running batch, so give it a timeout of
    its own. `context.sender` is None in it.

    Args:
        size: The largest number of items in a batch.
        linger: How long a batch waits for further items after its first, in seconds or as a `timedelta`. With 0, it
            takes those that are queued or being sent.
        raises: The exceptions that do not crash the actor. Every caller of the batch gets such an exception. Its told
            items count as lost messages, because one bad item would otherwise discard the good ones in silence.
        concurrent: The number of batches that may run at once; see `method`.

    Raises:
        TypeError: The method does not take exactly one parameter, which is a list, or is a generator.
        InvalidSetting: `size`, `linger` or `concurrent` is invalid.

    Example::

        class Measurer(Actor):
            @batched(100)
            def measure(self, words: list[str]) -> list[int]:
                return [len(word) for word in words]

        measurer = await system.spawn(Measurer)
        assert await measurer.ask(Measurer.measure("three")) == 5
    """
    declared = None if raises is None else check_raises(raises)
    execution = batch_options(size, linger, concurrent)
    decorator: Any = partial(Method[..., Any], raises=declared, shield=None, options={}, execution_options=execution)
    return cast("_BatchDecorator", decorator)
