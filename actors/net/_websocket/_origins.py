"""The `origins` of `listen`: the sites whose pages may connect."""

from collections.abc import Iterable
from typing import cast

from actors._errors import InvalidSetting
from transport._websocket._origins import ANY_ORIGIN, OPAQUE_ORIGINS, normalize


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
