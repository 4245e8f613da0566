"""Call the `authorize` function of an `AdminApp`, for a request from an ASGI server or from Tenure's own."""

from collections.abc import Awaitable, Callable, MutableMapping
from inspect import isawaitable
from typing import Any, Final
from urllib.parse import unquote

import trio

from lifecycle._util._error_observers import report_caught
from lifecycle._util._logs import get_logger
lazy from transport import HttpRequest

from ._to_asyncio import run_on_asyncio

type Message = MutableMapping[str, Any]
type Authorize = Callable[[Message], bool | Awaitable[bool]]

TIMEOUT: Final = 5.0
MAX_CALLS: Final = 48
"""Limits on calls without an ASGI server. Waiting requests must leave some of the 64 connections to the probes."""

_log = get_logger("tenure.page")


async def is_accepted(result: Callable[[], object]) -> bool:
    """Return whether `result`, which calls `authorize`, returns True. An exception is logged and counts as False."""
    try:
        verdict = await _resolve(result)
        # An anonymous user object and a 401 response are truthy too.
        if verdict and verdict is not True:
            raise TypeError(f"authorize must return True or False (got {type(verdict).__qualname__})")
    except Exception as error:
        report_caught(error, "the authorize callback", excuse="possibly handled")  # It may refuse a client by raising.
        _log.exception("The authorize callback of AdminApp failed, so the request is not authorized")
        return False
    return verdict is True


async def call_without_server(scope: Message, slots: trio.CapacityLimiter, authorize: Authorize) -> object:
    """Call `authorize` from Trio, on the event loop that it is written for. Raises `TimeoutError`, and its errors."""
    if not slots.available_tokens:
        raise TimeoutError(f"{MAX_CALLS} earlier calls of authorize have not returned")
    with trio.move_on_after(TIMEOUT):
        async with slots:
            try:
                return await run_on_asyncio(_resolve(lambda: authorize(scope)))  # as under most ASGI servers
            except RuntimeError as error:
                if not any(text in str(error) for text in ("must be called from async context", "Task got bad yield")):
                    raise
            return await _resolve(lambda: authorize(scope))
    raise TimeoutError(f"authorize did not return within {TIMEOUT:g} s")


async def _resolve(function: Callable[[], object]) -> object:
    result = function()
    return await result if isawaitable(result) else result


def scope_of(request: HttpRequest, client: tuple[str, int] | None, server: tuple[str, int] | None) -> Message:
    """Build the ASGI scope of a request to Tenure's own server."""
    forwarded = b",".join(value for name, value in request.headers if name == b"x-forwarded-for")
    # As uvicorn does. Otherwise, a function that accepts local clients would accept all those of a local proxy.
    if forwarded and client is not None and client[0] in ("127.0.0.1", "::1"):
        client = forwarded.rpartition(b",")[2].strip().decode("latin-1"), 0
    return {
        "type": "http",
        "asgi": {"version": "3.0"},
        "http_version": "1.1",
        "method": request.method,
        "scheme": "http",
        "path": unquote(request.path),
        "raw_path": request.path.encode("latin-1"),
        "root_path": "",
        "query_string": request.query.encode("latin-1"),
        "headers": list(request.headers),
        "client": client,
        "server": server,
    }
