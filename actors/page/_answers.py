"""The responses and request decoding that the routes share, and the timeout of those that use a store."""

from collections.abc import Awaitable, Callable
from typing import Final

import msgspec
import trio

from actors._errors import InvalidSetting
from lifecycle._util._logs import get_logger
from lifecycle._util._text import describe_error, printable
from transport import HttpResponse

from ._text import MAX_TEXT
lazy from ._presenter import Presenter

STORE_TIMEOUT: Final = 9.0
"""Seconds per request. The HTTP server allows ten, and its own timeout response would not say what to do."""

_log = get_logger("tenure.page")


class Refused(Exception):
    """Ends a request with an HTTP status and one line of text."""

    def __init__(self, status: int, line: str) -> None:
        super().__init__(line)
        self.status = status


def json_answer(value: object, presenter: Presenter, *headers: tuple[str, str]) -> HttpResponse:
    """Encode a value that has passed through `presenter`. A header tells the client if it is redacted."""
    headers += (("Tenure-Redacted", "true"),) if presenter.redacted else ()
    return HttpResponse(200, "application/json", msgspec.json.encode(value), headers)


def text_answer(status: int, line: str) -> HttpResponse:
    """Return an error as one printable line. It must quote nothing but the request."""
    return HttpResponse(status, "text/plain; charset=utf-8", printable(line, MAX_TEXT).encode() + b"\n")


async def store_answer(call: Callable[[], Awaitable[object]], presenter: Presenter, failure: str) -> HttpResponse:
    """Return the result of `call` as JSON. `failure` begins the response to a store error.

    A header has the duration, by which the browser spaces its requests. Its own clock would include the network.
    """
    began = trio.current_time()
    try:
        with trio.move_on_after(STORE_TIMEOUT):
            value = await call()
            timing = "Server-Timing", f"store;dur={(trio.current_time() - began) * 1000:.0f}"
            return json_answer(value, presenter, timing)
    except Refused as refusal:
        return text_answer(refusal.status, str(refusal))
    except InvalidSetting as error:  # The store is etcd.
        return text_answer(501, str(error))
    except Exception as error:
        _log.debug("%s", failure, exc_info=error)
        return text_answer(503, f"{failure}: {presenter.present(describe_error(error))}")
    return text_answer(503, f"{failure}: the store did not finish within {STORE_TIMEOUT:g} s.")


def parse_limit(text: str, maximum: int) -> int:
    """Return the `limit` parameter of a query. Raises `Refused`."""
    if not (text.isascii() and text.isdecimal() and len(text) <= len(str(maximum)) and 1 <= int(text) <= maximum):
        raise Refused(400, f"limit must be an integer from 1 to {maximum}")
    return int(text)


def decode_body[T](body: bytes, kind: type[T], expected: str) -> T:
    """Decode a JSON body. Raises `Refused`, which names the `expected` form."""
    try:
        return msgspec.json.decode(body, type=kind)
    except (msgspec.MsgspecError, UnicodeError) as error:
        raise Refused(400, f"Invalid body, expected {expected}: {error}") from None
