"""Parse `host:port` addresses."""

import ipaddress
import re
from typing import Final

_SEPARATOR: Final = re.compile(r"[\s,;|]+")
_AFTER_PATH: Final = re.compile(r"[\s,;|]+(?=unix:|tcp://|[^\s,;|/]+:[0-9]+(?:$|[\s,;|]))")
"""A socket's path can contain a separator, so it ends only where another address evidently begins."""


def listed_addresses(text: str) -> list[str]:
    """Return the addresses in a text that may list several, as an environment variable does. They are not checked."""
    text = text.strip()
    return [*filter(None, (_AFTER_PATH if "unix:" in text else _SEPARATOR).split(text))]


def split_host_port(text: str, default_port: int | None = None) -> tuple[str, int] | None:
    """Split `host:port` or `[ipv6]:port` into a host without brackets and a port from 0 to 65535, or return None.

    The port follows the last colon, so `::1:80` is port 80 of `::1`. It may be omitted if there is a `default_port`.
    Callers remove schemes such as `tcp://` first, and check the host, which may be empty, against their own rules.
    Surrounding whitespace and trailing slashes are ignored. A list of addresses gives None.
    """
    text = text.strip().rstrip("/")
    host, colon, digits = text.rpartition(":")
    if _SEPARATOR.search(host):
        return None
    if not colon or text.endswith("]"):
        return None if default_port is None else (text.strip("[]"), default_port)
    try:
        port = int(digits)
    except ValueError:
        return None
    return (host.strip("[]"), port) if 0 <= port <= 65535 else None


def is_ip_address(host: str) -> bool:
    """Return whether `host` is an IPv4 or IPv6 address without brackets."""
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


def resolve_localhost(host: str) -> str:
    """Return 127.0.0.1 for `localhost`, and any other value unchanged. No resolver can redirect the result."""
    return "127.0.0.1" if str(host).lower() == "localhost" else host
