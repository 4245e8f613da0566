"""Turn the workloads' actor classes into the other two kinds of actor, so that all kinds do the same work."""

from collections.abc import Awaitable, Callable
from functools import cache, reduce
from inspect import iscoroutinefunction
from operator import or_
from typing import Any, get_type_hints

from actors import ActorContext, Inbox, Request, System, handles

type Handlers = dict[type, tuple[Callable[..., Any], bool]]
"""By message class, each handler and whether it is async."""

type Conversion = Callable[[type], Any]
"""A function that takes an actor class, and returns what to spawn instead."""


@cache
def handlers_of(body: type) -> Handlers:
    """Return the methods that have a parameter `msg`, by its annotation."""
    methods = [each for each in vars(body).values() if callable(each) and "msg" in each.__annotations__]
    return {get_type_hints(each)["msg"]: (each, iscoroutinefunction(each)) for each in methods}


@cache
def with_async_handlers(body: type) -> type:
    """Return a subclass in which every handler is an `async def`."""

    def as_async(handler: Callable[[Any, Any], object]) -> Callable[[Any, Any], Awaitable[object]]:
        async def call(self: object, msg: object) -> object:
            return handler(self, msg)

        return call

    overrides = {
        handler.__name__: handles(message_type)(as_async(handler))
        for message_type, (handler, is_async) in handlers_of(body).items()
        if not is_async
    }
    return type(body.__name__, (body,), overrides)


@cache
def as_function(body: type) -> Callable[..., Awaitable[None]]:
    """Return a function actor that calls the handlers, as a peer's task does."""
    handlers = handlers_of(body)

    async def function(inbox: Inbox[Any], *args: object) -> None:
        actor = body(*args)
        actor.context = _FunctionContext(inbox.context)
        async for msg in inbox:
            handler, is_async = handlers[type(msg)]
            value = await handler(actor, msg) if is_async else handler(actor, msg)
            if isinstance(msg, Request):
                inbox.reply(msg, value)

    # Tenure checks each message against this annotation, and an application's function has one too.
    function.__annotations__["inbox"] = Inbox[reduce(or_, handlers)]
    return function


class ConvertingSpawner:
    """Stands for a system or a context, and spawns the conversion of each class."""

    def __init__(self, spawner: System | ActorContext[Any], convert: Conversion) -> None:
        self._spawner, self._convert = spawner, convert

    def spawn(self, body: type, *args: object) -> Awaitable[Any]:
        return self._spawner.spawn(self._convert(body), *args)


class _FunctionContext(ConvertingSpawner):
    """The members of `ActorContext` that the workloads use. The children of a function actor are functions too."""

    def __init__(self, context: ActorContext[Any]) -> None:
        super().__init__(context, as_function)
        self.ref, self.stop = context.ref, context.stop
