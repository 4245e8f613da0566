"""Check the arguments of `listen`, so that a mistake is raised there and not when the first client arrives."""

import inspect
from collections.abc import Sequence
from typing import Any, Final, TypeGuard, cast

import trio

from actors._errors import InvalidSetting
from actors._model.core._actor import Actor, is_actor
from actors._model.core._body import mailbox_of, takes_inbox
from actors._model.core._system import System
from lifecycle._util._callables import call_target, name_of, own_signature
from lifecycle._util._validation import is_integer
lazy from actors._mailbox._settings import Mailbox

from ._connection import Connection
from ._mailbox import check_mailbox
lazy from ._admission import Handshake
lazy from ._limits import Limits

DEFAULT_HOST: Final = "127.0.0.1"
MAX_PORT: Final = 65535


def check_system(system: object) -> None:
    """Raise `TypeError` unless `system` is a `System`."""
    if not isinstance(system, System):
        raise TypeError(
            f"The first argument of listen() must be a System (got {type(system).__qualname__}). A server is always at"
            " the top of the tree, so in an actor, pass context.system."
        )


def given_listeners(on: object) -> list[trio.abc.Listener[Any]]:
    """Return the listeners in `on`, which are none for a port. Raise `InvalidSetting` if it is neither."""
    if is_integer(on, 0, MAX_PORT):
        return []
    if _is_list_of_listeners(on):
        return list(on)
    raise _invalid_port_error(on)


def _is_list_of_listeners(on: object) -> TypeGuard[Sequence[trio.abc.Listener[Any]]]:
    if not isinstance(on, list | tuple):
        return False
    return all(isinstance(each, trio.abc.Listener) for each in cast("Sequence[object]", on))


def _invalid_port_error(on: object) -> InvalidSetting:
    remedy = ""
    if isinstance(on, str):
        remedy = " Convert it with int()." if on.strip().isdigit() else " Pass a host name as host=."
    elif isinstance(on, trio.abc.Listener):
        remedy = " Put the listener in a list."
    elif inspect.iscoroutine(on):
        on.close()
        remedy = " Await the call first."
    return InvalidSetting(
        f"listen() requires a port from 0 to {MAX_PORT}, or a list of Trio listeners (got {on!r}).{remedy}"
    )


def check_host(host: object, on: object) -> None:
    """Raise `InvalidSetting` if `host` is invalid or would have no effect."""
    if not isinstance(host, str | None):
        raise InvalidSetting(f"host must be a string, or None for all interfaces (got {host!r})")
    if host != DEFAULT_HOST and not isinstance(on, int):
        raise InvalidSetting(f"host applies only to a port (got {host!r}). Listeners have their own addresses.")


def check_connection(connection: Any, args: tuple[object, ...]) -> None:
    """Raise `TypeError` if `connection(*args)` cannot return a `Connection`. A factory's result is not known yet."""
    target = call_target(connection)
    abstract: frozenset[str] = getattr(target, "__abstractmethods__", frozenset())
    if is_actor(connection):
        raise TypeError(
            f"listen() requires a Connection class (got an instance of {type(connection).__qualname__}), because each"
            " client gets its own instance. Pass the class, followed by its arguments."
        )
    is_class = inspect.isclass(target)
    is_factory = callable(connection) and not is_class and not takes_inbox(connection)
    if not (is_factory or (is_class and issubclass(target, Connection))):
        raise TypeError(f"listen() requires a subclass of actors.net.Connection (got {connection!r})")
    if abstract:
        missing = ", ".join(f"{name}()" for name in sorted(abstract))
        raise TypeError(f"{name_of(connection)} must implement {missing} before listen() can use it")
    try:
        own_signature(connection).bind(*args)
    except TypeError as error:
        raise TypeError(
            f"listen() cannot create {name_of(connection)}: {error}. Pass its arguments by position after it, or use"
            " functools.partial."
        ) from None


def declared_handshake(connection: object, origins: object) -> Handshake | None:
    """Return the handshake of a `Connection` class. A factory has none. Raises `InvalidSetting` for bad `origins`."""
    target = call_target(connection)
    if inspect.isclass(target) and issubclass(target, Connection):
        return target.handshake_(origins)
    return Connection.handshake_(origins)


def check_websocket_settings(handshake: Handshake | None, limits: Limits) -> None:
    """Raise `InvalidSetting` if a setting for WebSockets would have no effect."""
    if handshake is None and (limits.health_path is not None or not limits.pings):
        name = "pings" if limits.health_path is None else "health_path"
        raise InvalidSetting(f"{name} applies only to a WebSocketConnection class, or a partial of one. Remove it.")


def declared_mailbox(connection: object) -> Mailbox:
    """Return the mailbox of a `Connection` class, or the default one for a factory. Raises `InvalidSetting`."""
    mailbox = mailbox_of(connection, None)
    check_mailbox(mailbox)
    return Connection.mailbox if mailbox is Actor.mailbox else mailbox
