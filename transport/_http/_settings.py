"""HTTP server settings and their validation."""

import ipaddress
from collections.abc import Iterator

import attrs

from lifecycle._util._address import is_ip_address, resolve_localhost, split_host_port
from lifecycle._util._durations import to_seconds
from lifecycle._util._validation import is_integer, is_number
from transport._errors import HttpSettingsInvalid


@attrs.frozen
class HttpSettings:
    """The address and limits of an HTTP server. Raises `HttpSettingsInvalid`, listing every invalid field."""

    host: str = attrs.field(default="127.0.0.1", converter=resolve_localhost)
    """The IP address to listen on, or `localhost`. A non-loopback address exposes the server and its admin token."""

    port: int = 0
    """The TCP port. 0 selects a free one; see `HttpServer.address`."""

    connections: int = 64
    """Maximum concurrent connections, 1 to 4096. Further ones wait in the listen backlog."""

    request_bytes: int = 2048
    """Maximum request size including headers, 256 to 1048576 bytes. A larger request gets status 431 or 413."""

    read_timeout: float = attrs.field(default=2.0, converter=to_seconds)
    """Seconds allowed to receive the request. A slower client gets status 408."""

    write_timeout: float = attrs.field(default=2.0, converter=to_seconds)
    """Seconds allowed to send the response."""

    def __attrs_post_init__(self) -> None:
        mistakes = tuple(_validate(self))
        if mistakes:
            raise HttpSettingsInvalid(mistakes)

    @property
    def loopback(self) -> bool:
        """Whether only this machine can connect."""
        return ipaddress.ip_address(self.host).is_loopback

    @classmethod
    def at(cls, address: str) -> HttpSettings:
        """Return settings for an address such as `127.0.0.1:8080` or `[::1]:8080`. Raises `HttpSettingsInvalid`."""
        parts = split_host_port(address)
        if parts is None or not is_ip_address(resolve_localhost(parts[0])):
            raise HttpSettingsInvalid(("address must be IP:PORT, such as 127.0.0.1:8080 or [::1]:8080",))
        return cls(*parts)


def _validate(settings: HttpSettings) -> Iterator[str]:
    values: dict[str, object] = {field.name: getattr(settings, field.name) for field in attrs.fields(HttpSettings)}
    host = values["host"]
    if not isinstance(host, str) or not is_ip_address(host):
        yield "host must be an IP address, such as 127.0.0.1 or ::1, or localhost"
    for name, minimum, maximum in (("port", 0, 65535), ("connections", 1, 4096), ("request_bytes", 256, 1048576)):
        value = values[name]
        if not is_integer(value, minimum, maximum):
            yield f"{name} must be an integer from {minimum} to {maximum}"
    for name in ("read_timeout", "write_timeout"):
        value = values[name]
        if not is_number(value) or value <= 0:
            yield f"{name} must be a finite number of seconds above 0"


def without_brackets(host: str) -> str:
    """Remove the brackets from an IPv6 literal, if present."""
    return host[1:-1] if host.startswith("[") and host.endswith("]") else host
