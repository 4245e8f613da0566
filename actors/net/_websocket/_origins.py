"""The `origins` of `listen`: the sites whose pages may connect.

Rejected: Admitting an origin that matches the Host header. With DNS rebinding, a foreign page controls both.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final, cast

from actors._errors import InvalidSetting
from actors.net._arguments import MAX_PORT

ANY_ORIGIN: Final = "*"
OPAQUE_ORIGINS: Final = ("null", "file://")
"""The origins of a page without a site, such as a local file."""

_DEFAULT_PORTS: Final = {"http": 80, "https": 443}
_ORIGIN: Final = re.compile(r"([a-z][a-z0-9+.-]{0,63})://([\w.-]{1,253}|\[[0-9a-f:.]{2,45}\])(?::([0-9]{1,5}))?/?")


def normalize(origin: str) -> str | None:
    """Return `origin` as a browser spells it, or None if it is not an origin."""
    origin = origin.strip().lower()
    if origin in OPAQUE_ORIGINS:
        return origin
    if not origin.isascii() or (match := _ORIGIN.fullmatch(origin)) is None:
        return None
    scheme, host, port = match.groups()
    if port is None or int(port) == _DEFAULT_PORTS.get(scheme):
        return f"{scheme}://{host}"
    return f"{scheme}://{host}:{int(port)}" if int(port) <= MAX_PORT else None


def allowed_origins(origins: object) -> frozenset[str]:
    """Return the normalized `origins`. Raise `InvalidSetting` for one that no browser would send."""
    if isinstance(origins, str | bytes) or not isinstance(origins, Iterable):
        raise InvalidSetting(f'origins must be a list, such as ["https://example.com"] or ["*"] (got {origins!r})')
    return frozenset(map(_allowed_origin, cast("Iterable[object]", origins)))


def _allowed_origin(given: object) -> str:
    text = given.strip().lower() if isinstance(given, str) else ""
    if text == ANY_ORIGIN:
        return text
    if text.startswith(("ws://", "wss://")):
        remedy = "Use the http:// or https:// address of the page that connects, and not that of the WebSocket."
    elif "*" in text:
        remedy = 'Wildcards are not supported. List each site, or pass ["*"] and check self.headers in started().'
    elif not text.isascii():
        remedy = "Write an international host name in Punycode (xn--), as location.origin shows it in a browser."
    elif (origin := normalize(text)) is None:
        remedy = 'Write a scheme, a host and optionally a port, without a path, as in "https://example.com".'
    else:
        return origin
    raise InvalidSetting(f"Invalid origin {given!r} in origins. {remedy}")


def how_to_admit(origin: str) -> str:
    """Return advice for the log. It repeats only those characters of `origin` that are safe to paste."""
    normalized = normalize(origin)
    if normalized is None:
        return "It is not a valid origin, so only origins=['*'] would admit it"
    if normalized in OPAQUE_ORIGINS:
        return f"Serve the page over HTTP, because origins=[{normalized!r}] would also admit pages that are not yours"
    return f"If that site is yours, pass origins=[{normalized!r}] to listen()"
