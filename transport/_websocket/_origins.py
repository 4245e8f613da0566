"""The origin of a page that opens a WebSocket. Sans-I/O.

Rejected: Admitting an origin that matches the Host header. With DNS rebinding, a foreign page controls both.
"""

import re
from typing import Final

ANY_ORIGIN: Final = "*"
OPAQUE_ORIGINS: Final = ("null", "file://")
"""The origins of a page without a site, such as a local file."""

_MAX_PORT: Final = 65535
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
    return f"{scheme}://{host}:{int(port)}" if int(port) <= _MAX_PORT else None


def is_allowed(origin: str, allowed: frozenset[str]) -> bool:
    """Return whether a page of `origin` may connect. The members of `allowed` must be normalized."""
    return ANY_ORIGIN in allowed or normalize(origin) in allowed
